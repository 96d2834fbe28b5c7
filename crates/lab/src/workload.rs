//! Generates a random but valid stream of chain events. A seed gives the same stream on any
//! machine.
//!
//! The generator tracks which objects and pools are live, so the network could have sent every
//! event: nothing is certified twice, extended after its end, deleted if permanent, or put into a
//! pool that has ended. The generator does not read any node's tables.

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
const DELETE_ATTEMPTS: usize = 8;

/// Events that one transaction emits.
const EVENTS_PER_TRANSACTION: u64 = 3;

/// The settings of a [`Workload`]. The fields from `register` to `extend_pool` are relative
/// weights, which decide how often each operation occurs.
///
/// If the chosen operation is impossible, such as a deletion without any objects, an object is
/// registered instead.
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
    /// The maximum initial lifetime of an object or a pool, in epochs. At least 1.
    pub max_lifetime: u32,
    /// The maximum number of epochs that one extension adds. At least 1.
    pub max_extension: u32,
}

impl Mix {
    /// Two thirds of the objects own their storage, nine in ten get certified, and the live set
    /// grows by about one object for every three events.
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

/// The number of the random stream from which each kind of ID is taken. Stream 0 is for all other
/// random choices.
#[derive(Clone, Copy)]
enum IdStream {
    Objects = 1,
    Blobs,
    Transactions,
}

// Indexes of the lists in `Workload::objects`. An object either owns its storage or is in a pool,
// and it is either only registered or also certified.
const OWNED_REGISTERED: usize = 0;
const OWNED_CERTIFIED: usize = 1;
const POOLED_REGISTERED: usize = 2;
const POOLED_CERTIFIED: usize = 3;

/// A randomly chosen object, which is at `Workload::objects[list][index]`.
struct Picked {
    list: usize,
    index: usize,
    /// A copy of the object, with the current epoch, for use in an event.
    object: BlobObject,
}

#[derive(Clone, Copy, Debug)]
struct Pool {
    end_epoch: Epoch,
    /// The number of rows that expire with the pool: its own row and its objects' rows.
    rows: i64,
}

/// Generates one kind of event. Returns `None` if that event is impossible at the moment.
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
    /// The live objects, in the four lists from [`OWNED_REGISTERED`] to [`POOLED_CERTIFIED`].
    objects: [Vec<BlobObject>; 4],
    live_pools: Vec<ObjectId>,
    /// All pools, including those that have ended.
    pools: HashMap<ObjectId, Pool>,
    /// How many rows of a node's three tables expire at the start of each epoch.
    rows_by_end_epoch: BTreeMap<Epoch, i64>,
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
            rows_by_end_epoch: BTreeMap::new(),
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
        let later = self
            .rows_by_end_epoch
            .range(Epoch(self.epoch.0 + epochs + 1)..);
        later.map(|(_, rows)| rows.unsigned_abs()).sum()
    }

    /// The next event within the epoch.
    pub fn next_event(&mut self) -> Event {
        let kind = self
            .choose_operation()
            .and_then(|operation| operation(self))
            .unwrap_or_else(|| self.register());
        self.new_event(kind)
    }

    /// Draws an operation with a probability in proportion to its weight. Returns `None` if all
    /// weights are zero.
    fn choose_operation(&mut self) -> Option<Operation> {
        let mix = self.mix;
        let operations: [(u32, Operation); 11] = [
            (mix.register, |workload| Some(workload.register())),
            (mix.certify, |workload| {
                workload.certify(OWNED_REGISTERED, OWNED_CERTIFIED)
            }),
            (mix.extend, Self::extend),
            (mix.delete, |workload| {
                workload.delete(OWNED_REGISTERED, OWNED_CERTIFIED)
            }),
            (mix.invalidate, Self::invalidate),
            (mix.invalidate_any, Self::invalidate_any),
            (mix.register_pooled, Self::register_pooled),
            (mix.certify_pooled, |workload| {
                workload.certify(POOLED_REGISTERED, POOLED_CERTIFIED)
            }),
            (mix.delete_pooled, |workload| {
                workload.delete(POOLED_REGISTERED, POOLED_CERTIFIED)
            }),
            (mix.create_pool, Self::create_pool),
            (mix.extend_pool, Self::extend_pool),
        ];

        let total: u64 = operations
            .iter()
            .map(|&(weight, _)| u64::from(weight))
            .sum();
        let drawn = self.rng.random_range(0..total.max(1));
        let mut cumulative_weight = 0;
        for (weight, operation) in operations {
            cumulative_weight += u64::from(weight);
            if drawn < cumulative_weight {
                return Some(operation);
            }
        }
        None
    }

    /// Ends the epoch, and returns the event that begins the next one.
    pub fn begin_epoch(&mut self) -> Event {
        self.epoch.0 += 1;
        let epoch = self.epoch;
        let pools = &self.pools;
        self.live_pools.retain(|pool| pools[pool].end_epoch > epoch);
        for objects in &mut self.objects {
            objects.retain(|object| match object.storage {
                Storage::Own { end_epoch, .. } => end_epoch > epoch,
                Storage::Pool(pool) => pools[&pool].end_epoch > epoch,
            });
        }
        self.new_event(EventKind::EpochChangeStart(epoch))
    }

    fn new_event(&mut self, kind: EventKind) -> Event {
        let index = self.next_index;
        self.next_index += 1;
        let transaction = self.id(IdStream::Transactions, index / EVENTS_PER_TRANSACTION);
        let id = EventId {
            tx_digest: TransactionDigest::new(transaction),
            event_seq: index % EVENTS_PER_TRANSACTION,
        };
        Event { index, id, kind }
    }

    fn register(&mut self) -> EventKind {
        let blob_id = self.blob_to_register();
        let storage = Storage::Own {
            end_epoch: self.random_epoch_after(self.epoch, self.mix.max_lifetime),
            deletable: self.chance(self.mix.deletable_percent),
        };
        self.add_object(OWNED_REGISTERED, blob_id, storage)
    }

    /// Registers an object in a random pool. If no pool is live, creates a pool instead.
    fn register_pooled(&mut self) -> Option<EventKind> {
        let Some(index) = self.random_index(self.live_pools.len()) else {
            return self.create_pool();
        };
        let blob_id = self.blob_to_register();
        Some(self.add_object(
            POOLED_REGISTERED,
            blob_id,
            Storage::Pool(self.live_pools[index]),
        ))
    }

    fn add_object(&mut self, list: usize, blob_id: BlobId, storage: Storage) -> EventKind {
        let object = BlobObject {
            object_id: self.new_object_id(),
            blob_id,
            epoch: self.epoch,
            storage,
        };
        self.objects[list].push(object);
        self.add_expiring_rows(storage, 1);
        EventKind::Object(ChangeType::Register, object)
    }

    /// Moves a random object from the list `registered` to the list `certified`.
    fn certify(&mut self, registered: usize, certified: usize) -> Option<EventKind> {
        let Picked { index, object, .. } = self.pick(registered..=registered)?;
        // An invalid blob is never certified, because no node confirms that it stores the blob.
        if self.invalid.contains(&object.blob_id) {
            return None;
        }
        self.objects[registered].swap_remove(index);
        self.objects[certified].push(object);
        Some(EventKind::Object(ChangeType::Certify, object))
    }

    fn extend(&mut self) -> Option<EventKind> {
        let Picked {
            list,
            index,
            mut object,
        } = self.pick(OWNED_CERTIFIED..=OWNED_CERTIFIED)?;
        self.add_expiring_rows(object.storage, -1);
        if let Storage::Own { end_epoch, .. } = &mut object.storage {
            *end_epoch = self.random_epoch_after(*end_epoch, self.mix.max_extension);
        }
        self.add_expiring_rows(object.storage, 1);
        self.objects[list][index] = object;
        Some(EventKind::Object(ChangeType::Extend, object))
    }

    /// Deletes a random deletable object from the adjacent lists `registered` and `certified`.
    fn delete(&mut self, registered: usize, certified: usize) -> Option<EventKind> {
        let is_deletable = |storage| match storage {
            Storage::Own { deletable, .. } => deletable,
            Storage::Pool(_) => true,
        };
        let Picked {
            list,
            index,
            object,
        } = (0..DELETE_ATTEMPTS)
            .filter_map(|_| self.pick(registered..=certified))
            .find(|picked| is_deletable(picked.object.storage))?;

        self.objects[list].swap_remove(index);
        self.add_expiring_rows(object.storage, -1);
        let was_certified = list == certified;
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
        // In 30% of the cases, use a new blob, which is never registered. Otherwise, choose among
        // all blobs so far.
        let mut blob_id = self.new_blob_id();
        if !self.chance(30) {
            let serial: u32 = self.rng.random_range(0..self.next_blob);
            blob_id = BlobId::new(self.id(IdStream::Blobs, serial.into()));
        }
        self.invalid.insert(blob_id);
        Some(EventKind::InvalidBlobId(blob_id, self.epoch))
    }

    fn create_pool(&mut self) -> Option<EventKind> {
        let id = self.new_object_id();
        // One pool in four is made from storage that was bought two epochs earlier, and starts with
        // it. The ID decides that, because it is random already.
        let has_older_storage = id.as_bytes()[0].is_multiple_of(4) && self.epoch.0 > 2;
        let storage_age = if has_older_storage { 2 } else { 0 };
        let start_epoch = Epoch(self.epoch.0 - storage_age);
        let end_epoch = self.random_epoch_after(self.epoch, self.mix.max_lifetime);
        self.live_pools.push(id);
        self.pools.insert(id, Pool { end_epoch, rows: 0 });
        self.add_expiring_rows(Storage::Pool(id), 1);
        let operand = StoragePoolOperand::Create {
            start_epoch,
            end_epoch,
        };
        Some(EventKind::Pool(id, operand))
    }

    fn extend_pool(&mut self) -> Option<EventKind> {
        let index = self.random_index(self.live_pools.len())?;
        let id = self.live_pools[index];
        let Pool {
            end_epoch: old_end,
            rows,
        } = self.pools[&id];
        let end_epoch = self.random_epoch_after(old_end, self.mix.max_extension);

        // Move the pool's rows from the old end epoch to the new one.
        self.add_expiring_rows(Storage::Pool(id), -rows);
        self.pools.insert(id, Pool { end_epoch, rows: 0 });
        self.add_expiring_rows(Storage::Pool(id), rows);
        Some(EventKind::Pool(
            id,
            StoragePoolOperand::Extend { end_epoch },
        ))
    }

    /// Adds `rows`, which may be negative, to the number of rows that expire with `storage`.
    fn add_expiring_rows(&mut self, storage: Storage, rows: i64) {
        let end_epoch = match storage {
            Storage::Own { end_epoch, .. } => end_epoch,
            Storage::Pool(id) => {
                let pool = self.pools.get_mut(&id).expect("a known pool");
                pool.rows += rows;
                pool.end_epoch
            }
        };
        *self.rows_by_end_epoch.entry(end_epoch).or_default() += rows;
    }

    /// Returns `true` with a probability of `percent` in 100.
    fn chance(&mut self, percent: u32) -> bool {
        self.rng.random_range(0..100) < percent
    }

    /// Returns an epoch that is 1 to `max_distance` epochs after `epoch`.
    fn random_epoch_after(&mut self, epoch: Epoch, max_distance: u32) -> Epoch {
        let distance = self.rng.random_range(1..=max_distance.max(1));
        Epoch(epoch.0.saturating_add(distance))
    }

    fn new_object_id(&mut self) -> ObjectId {
        self.next_object += 1;
        ObjectId::new(self.id(IdStream::Objects, (self.next_object - 1).into()))
    }

    fn new_blob_id(&mut self) -> BlobId {
        self.next_blob += 1;
        BlobId::new(self.id(IdStream::Blobs, (self.next_blob - 1).into()))
    }

    /// A new blob, or a valid one that a live object has already.
    fn blob_to_register(&mut self) -> BlobId {
        if self.chance(self.mix.known_blob_percent)
            && let Some(blob_id) = self.live_blob()
            && !self.invalid.contains(&blob_id)
        {
            return blob_id;
        }
        self.new_blob_id()
    }

    /// The blob of some live object.
    fn live_blob(&mut self) -> Option<BlobId> {
        let picked = self.pick(OWNED_REGISTERED..=POOLED_CERTIFIED)?;
        Some(picked.object.blob_id)
    }

    /// Chooses a random object from `lists`. Returns `None` if they are all empty.
    fn pick(&mut self, lists: RangeInclusive<usize>) -> Option<Picked> {
        let count = self.objects[lists.clone()].iter().map(Vec::len).sum();
        let mut list = *lists.start();
        let mut index = self.random_index(count)?;
        while index >= self.objects[list].len() {
            index -= self.objects[list].len();
            list += 1;
        }
        let object = BlobObject {
            epoch: self.epoch,
            ..self.objects[list][index]
        };
        Some(Picked {
            list,
            index,
            object,
        })
    }

    /// A random index into a list of `len` elements, if it has any.
    ///
    /// Drawn as a u64, because `usize` would make the stream depend on the machine.
    fn random_index(&mut self, len: usize) -> Option<usize> {
        (len > 0).then(|| self.rng.random_range(0..len as u64) as usize)
    }

    /// Returns the ID at position `serial` of `stream`. The result does not depend on earlier
    /// calls.
    fn id(&self, stream: IdStream, serial: u64) -> [u8; 32] {
        let mut rng = crate::random(self.seed, stream as u64);
        let mut bytes = [0; 32];
        // An identifier takes eight 32-bit words of the stream.
        rng.set_word_pos(u128::from(serial) * 8);
        rng.fill_bytes(&mut bytes);
        bytes
    }
}
