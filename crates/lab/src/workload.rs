//! A random but valid stream of events: the same for the same seed, on any machine.
//!
//! The generator knows which objects and pools are alive, so the network could have sent every
//! event: nothing is certified twice, extended after its end, deleted if permanent, or put into a
//! pool that has ended. It knows no table and no node.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::RangeInclusive;

use node_tables::merge::{ChangeType, StoragePoolOperand};
use rand::{Rng as _, RngCore as _};
use rand_chacha::ChaCha8Rng;
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, TransactionDigest};

pub use crate::event::FIRST_EPOCH;
use crate::event::{BlobObject, Event, EventKind, Storage};

/// How many random objects are looked at to find a deletable one. Without success, an object is
/// registered instead.
const ATTEMPTS: usize = 8;

/// Events that one transaction emits.
const EVENTS_PER_TRANSACTION: u64 = 3;

/// How often each operation occurs in a [`Workload`]: first, the weight of each operation in
/// relation to the others.
///
/// An operation that is impossible at the moment (nothing to delete) gives way to a registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mix {
    pub register: u32,
    pub certify: u32,
    pub extend: u32,
    pub delete: u32,
    pub invalidate: u32,
    /// Declares any blob invalid, even one that has no object or is invalid already.
    pub invalidate_any: u32,
    pub register_pooled: u32,
    pub certify_pooled: u32,
    pub delete_pooled: u32,
    pub create_pool: u32,
    pub extend_pool: u32,
    /// Of 100 registrations, how many are of a deletable object.
    pub deletable_percent: u32,
    /// Of 100 registrations, how many are of a blob that another live object has already.
    pub known_blob_percent: u32,
    /// Most epochs from a registration, or the creation of a pool, to its end. At least 1.
    pub max_lifetime: u32,
    /// Most epochs that one extension adds. At least 1.
    pub max_extension: u32,
}

impl Mix {
    /// Two thirds of the objects own their storage, nine in ten get certified, and the live set
    /// grows by about one in three events.
    pub const NETWORK: Self = Self {
        register: 330,
        certify: 290,
        extend: 60,
        delete: 70,
        invalidate: 2,
        invalidate_any: 0,
        register_pooled: 120,
        certify_pooled: 100,
        delete_pooled: 25,
        create_pool: 7,
        extend_pool: 7,
        deletable_percent: 50,
        known_blob_percent: 25,
        max_lifetime: 8,
        max_extension: 5,
    };
}

/// The random streams of identifiers. Stream 0 of the seed decides what happens.
#[derive(Clone, Copy)]
enum Ids {
    Objects = 1,
    Blobs,
    Transactions,
}

/// The lists of registered objects with their own storage and in pools. The next list has the
/// certified objects of each kind.
const OWNED: usize = 0;
const POOLED: usize = 2;

/// Something that can happen next; `None` if it is impossible at the moment.
type Operation = fn(&mut Workload) -> Option<EventKind>;

/// An endless stream of events.
///
/// The caller decides when an epoch ends: [`next_event`](Self::next_event) stays within the epoch,
/// [`begin_epoch`](Self::begin_epoch) begins the next one.
#[derive(Clone, Debug)]
pub struct Workload {
    seed: u64,
    rng: ChaCha8Rng,
    mix: Mix,
    /// The live objects, in the lists that [`OWNED`] and [`POOLED`] describe.
    objects: [Vec<BlobObject>; 4],
    live_pools: Vec<ObjectId>,
    /// Each pool's end epoch, and the number of rows that expire then: the pool's row and its
    /// objects' rows.
    pools: HashMap<ObjectId, (Epoch, i64)>,
    /// How many rows end with each epoch.
    ending: BTreeMap<Epoch, i64>,
    invalid: HashSet<BlobId>,
    epoch: Epoch,
    next_index: u64,
    next_object: u32,
    next_blob: u32,
}

impl Workload {
    /// A stream that begins with event 0 in [`FIRST_EPOCH`].
    pub fn new(seed: u64, mix: Mix) -> Self {
        Self {
            seed,
            rng: crate::random(seed, 0),
            mix,
            objects: Default::default(),
            live_pools: Vec::new(),
            pools: HashMap::new(),
            ending: BTreeMap::new(),
            invalid: HashSet::new(),
            epoch: FIRST_EPOCH,
            next_index: 0,
            next_object: 0,
            next_blob: 0,
        }
    }

    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// How many of the rows in a node's three tables would be left after `epochs` more boundaries.
    pub fn rows_after(&self, epochs: u32) -> u64 {
        let later = self.ending.range(Epoch(self.epoch.0 + epochs + 1)..);
        later.map(|(_, rows)| rows.unsigned_abs()).sum()
    }

    /// The next event within the epoch.
    pub fn next_event(&mut self) -> Event {
        let mix = self.mix;
        let operations: [(u32, Operation); 11] = [
            (mix.register, |_| None),
            (mix.certify, |it| it.certify(OWNED)),
            (mix.extend, Self::extend),
            (mix.delete, |it| it.delete(OWNED)),
            (mix.invalidate, Self::invalidate),
            (mix.invalidate_any, Self::invalidate_any),
            (mix.register_pooled, Self::register_pooled),
            (mix.certify_pooled, |it| it.certify(POOLED)),
            (mix.delete_pooled, |it| it.delete(POOLED)),
            (mix.create_pool, Self::create_pool),
            (mix.extend_pool, Self::extend_pool),
        ];
        let total: u64 = operations.iter().map(|it| u64::from(it.0)).sum();
        // Draws an operation with a probability in proportion to its weight.
        let mut point = self.rng.random_range(0..total.max(1));
        let chosen = operations.iter().find(|&&(weight, _)| {
            let rest = point.checked_sub(weight.into());
            point = rest.unwrap_or(point);
            rest.is_none()
        });
        let kind = chosen.and_then(|(_, operation)| operation(self));
        let kind = kind.unwrap_or_else(|| self.register());
        self.event(kind)
    }

    /// Ends the epoch, and returns the event that begins the next one.
    pub fn begin_epoch(&mut self) -> Event {
        self.epoch.0 += 1;
        let (epoch, pools) = (self.epoch, &self.pools);
        self.live_pools.retain(|pool| pools[pool].0 > epoch);
        for objects in &mut self.objects {
            objects.retain(|object| match object.storage {
                Storage::Own { end_epoch, .. } => end_epoch > epoch,
                Storage::Pool(pool) => pools[&pool].0 > epoch,
            });
        }
        self.event(EventKind::EpochChangeStart(epoch))
    }

    fn event(&mut self, kind: EventKind) -> Event {
        let index = self.next_index;
        self.next_index += 1;
        let transaction = self.id(Ids::Transactions, index / EVENTS_PER_TRANSACTION);
        let id = EventId {
            tx_digest: TransactionDigest::new(transaction),
            event_seq: index % EVENTS_PER_TRANSACTION,
        };
        Event { index, id, kind }
    }

    fn register(&mut self) -> EventKind {
        let blob_id = self.blob_to_register();
        let storage = Storage::Own {
            end_epoch: self.later(self.epoch, self.mix.max_lifetime),
            deletable: self.percent(self.mix.deletable_percent),
        };
        self.add(OWNED, blob_id, storage)
    }

    /// Without a pool, this creates the first one.
    fn register_pooled(&mut self) -> Option<EventKind> {
        let Some(index) = self.random_index(self.live_pools.len()) else {
            return self.create_pool();
        };
        let blob_id = self.blob_to_register();
        Some(self.add(POOLED, blob_id, Storage::Pool(self.live_pools[index])))
    }

    fn add(&mut self, list: usize, blob_id: BlobId, storage: Storage) -> EventKind {
        let object = BlobObject {
            object_id: self.new_object(),
            blob_id,
            epoch: self.epoch,
            storage,
        };
        self.objects[list].push(object);
        self.count(storage, 1);
        EventKind::Object(ChangeType::Register, object)
    }

    /// An invalid blob is never certified: no node confirms to store it.
    fn certify(&mut self, list: usize) -> Option<EventKind> {
        let (_, index, object) = self.pick(list..=list)?;
        if self.invalid.contains(&object.blob_id) {
            return None;
        }
        self.objects[list].swap_remove(index);
        self.objects[list + 1].push(object);
        Some(EventKind::Object(ChangeType::Certify, object))
    }

    fn extend(&mut self) -> Option<EventKind> {
        let (list, index, mut object) = self.pick(OWNED + 1..=OWNED + 1)?;
        self.count(object.storage, -1);
        if let Storage::Own { end_epoch, .. } = &mut object.storage {
            *end_epoch = self.later(*end_epoch, self.mix.max_extension);
        }
        self.count(object.storage, 1);
        self.objects[list][index] = object;
        Some(EventKind::Object(ChangeType::Extend, object))
    }

    fn delete(&mut self, registered: usize) -> Option<EventKind> {
        let is_permanent = |it| matches!(it, Storage::Own { deletable, .. } if !deletable);
        let mut picked = (0..ATTEMPTS).filter_map(|_| self.pick(registered..=registered + 1));
        let (list, index, object) = picked.find(|(.., object)| !is_permanent(object.storage))?;
        self.objects[list].swap_remove(index);
        self.count(object.storage, -1);
        let was_certified = list != registered;
        Some(EventKind::Object(
            ChangeType::Delete { was_certified },
            object,
        ))
    }

    fn invalidate(&mut self) -> Option<EventKind> {
        let blob_id = self.live_blob()?;
        let is_new = self.invalid.insert(blob_id);
        is_new.then_some(EventKind::InvalidBlobId(blob_id, self.epoch))
    }

    fn invalidate_any(&mut self) -> Option<EventKind> {
        // The new blob is never registered.
        let mut blob_id = self.new_blob();
        if !self.percent(30) {
            let serial: u32 = self.rng.random_range(0..self.next_blob);
            blob_id = BlobId::new(self.id(Ids::Blobs, serial.into()));
        }
        self.invalid.insert(blob_id);
        Some(EventKind::InvalidBlobId(blob_id, self.epoch))
    }

    fn create_pool(&mut self) -> Option<EventKind> {
        let (id, start_epoch) = (self.new_object(), self.epoch);
        let end_epoch = self.later(start_epoch, self.mix.max_lifetime);
        self.live_pools.push(id);
        self.pools.insert(id, (end_epoch, 0));
        self.count(Storage::Pool(id), 1);
        let operand = StoragePoolOperand::Create {
            start_epoch,
            end_epoch,
        };
        Some(EventKind::Pool(id, operand))
    }

    fn extend_pool(&mut self) -> Option<EventKind> {
        let index = self.random_index(self.live_pools.len())?;
        let id = self.live_pools[index];
        let (old_end, rows) = self.pools[&id];
        let end_epoch = self.later(old_end, self.mix.max_extension);
        self.count(Storage::Pool(id), -rows);
        self.pools.insert(id, (end_epoch, 0));
        self.count(Storage::Pool(id), rows);
        Some(EventKind::Pool(
            id,
            StoragePoolOperand::Extend { end_epoch },
        ))
    }

    /// Adds to the number of rows that end with `storage`.
    fn count(&mut self, storage: Storage, rows: i64) {
        let end_epoch = match storage {
            Storage::Own { end_epoch, .. } => end_epoch,
            Storage::Pool(id) => {
                let (end_epoch, of_pool) = self.pools.get_mut(&id).expect("a known pool");
                *of_pool += rows;
                *end_epoch
            }
        };
        *self.ending.entry(end_epoch).or_default() += rows;
    }

    fn percent(&mut self, percent: u32) -> bool {
        self.rng.random_range(0..100) < percent
    }

    /// An epoch that is at least 1 and at most `most` epochs after `epoch`.
    fn later(&mut self, epoch: Epoch, most: u32) -> Epoch {
        let more = self.rng.random_range(1..=most.max(1));
        Epoch(epoch.0.saturating_add(more))
    }

    fn new_object(&mut self) -> ObjectId {
        self.next_object += 1;
        ObjectId::new(self.id(Ids::Objects, (self.next_object - 1).into()))
    }

    fn new_blob(&mut self) -> BlobId {
        self.next_blob += 1;
        BlobId::new(self.id(Ids::Blobs, (self.next_blob - 1).into()))
    }

    /// A new blob, or a valid one that a live object has already.
    fn blob_to_register(&mut self) -> BlobId {
        let is_known = self.percent(self.mix.known_blob_percent);
        let known = is_known.then(|| self.live_blob()).flatten();
        let valid = known.filter(|blob_id| !self.invalid.contains(blob_id));
        valid.unwrap_or_else(|| self.new_blob())
    }

    /// The blob of some live object.
    fn live_blob(&mut self) -> Option<BlobId> {
        Some(self.pick(OWNED..=POOLED + 1)?.2.blob_id)
    }

    /// A random object of these lists: its list, its index there, and the object as an event of
    /// this epoch has it.
    fn pick(&mut self, lists: RangeInclusive<usize>) -> Option<(usize, usize, BlobObject)> {
        let count = self.objects[lists.clone()].iter().map(Vec::len).sum();
        let (mut list, mut index) = (*lists.start(), self.random_index(count)?);
        while index >= self.objects[list].len() {
            index -= self.objects[list].len();
            list += 1;
        }
        let (epoch, object) = (self.epoch, self.objects[list][index]);
        Some((list, index, BlobObject { epoch, ..object }))
    }

    /// A random index into a list of `len` elements, if it has any.
    ///
    /// Drawn as a u64, because `usize` would make the stream depend on the machine.
    fn random_index(&mut self, len: usize) -> Option<usize> {
        (len > 0).then(|| self.rng.random_range(0..len as u64) as usize)
    }

    /// The same serial number gives the same identifier at any time.
    fn id(&self, ids: Ids, serial: u64) -> [u8; 32] {
        let (mut rng, mut bytes) = (crate::random(self.seed, ids as u64), [0; 32]);
        // An identifier takes eight 32-bit words of the stream.
        rng.set_word_pos(u128::from(serial) * 8);
        rng.fill_bytes(&mut bytes);
        bytes
    }
}
