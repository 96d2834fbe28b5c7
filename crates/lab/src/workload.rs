//! A random but valid stream of events: the same for the same seed, on any machine.
//!
//! The generator knows which objects and pools are alive, so the network could have sent every event: nothing is certified
//! twice, extended after its end, deleted if permanent, or put into a pool that has ended. It knows no table and no node.

use std::collections::HashSet;

use rand::{Rng as _, RngCore as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, TransactionDigest};

use crate::node::event::{BlobObject, Event, EventKind, PooledBlobObject};

/// The epoch in which a stream begins.
pub const FIRST_EPOCH: Epoch = Epoch(1);

/// How many random objects are looked at to find a deletable one. Without success, an object is registered instead.
const ATTEMPTS: usize = 8;

/// Events that one transaction emits.
const EVENTS_PER_TRANSACTION: u64 = 3;

/// How often each operation occurs in a [`Workload`]: first, the weight of each operation in relation to the others.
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

impl Default for Mix {
    fn default() -> Self {
        Self::NETWORK
    }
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

/// Computes identifiers from serial numbers, so that 32 bytes for each object need not be kept.
#[derive(Clone, Debug)]
struct Ids(ChaCha8Rng);

impl Ids {
    /// 32-bit words of the random stream that one identifier takes.
    const WORDS: u128 = 8;

    /// The identifiers of one kind, from a random stream of their own. Stream 0 of the seed decides what happens.
    fn new(seed: u64, stream: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(stream);
        Self(rng)
    }

    /// The same serial number gives the same identifier at any time.
    fn get(&mut self, serial: u64) -> [u8; 32] {
        self.0.set_word_pos(u128::from(serial) * Self::WORDS);
        let mut bytes = [0; 32];
        self.0.fill_bytes(&mut bytes);
        bytes
    }
}

/// A live blob object that owns its storage. Objects, blobs and pools are named by serial numbers.
#[derive(Clone, Copy, Debug, Default)]
struct Owned {
    serial: u32,
    blob: u32,
    end_epoch: u32,
    deletable: bool,
}

/// A live blob object in a pool.
#[derive(Clone, Copy, Debug, Default)]
struct Pooled {
    serial: u32,
    blob: u32,
    pool: u32,
}

#[derive(Clone, Copy, Debug)]
struct Pool {
    serial: u32,
    end_epoch: u32,
    /// Live objects in it.
    objects: u64,
}

/// Live objects of one kind. An index counts through the registered objects first, and then through the certified ones.
#[derive(Clone, Debug, Default)]
struct Objects<T> {
    registered: Vec<T>,
    certified: Vec<T>,
}

impl<T> Objects<T> {
    const fn len(&self) -> usize {
        self.registered.len() + self.certified.len()
    }

    fn iter(&self) -> impl Iterator<Item = &T> {
        self.registered.iter().chain(&self.certified)
    }

    fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.registered.retain(&mut keep);
        self.certified.retain(&mut keep);
    }

    /// Makes the registered object at `index` a certified one.
    fn certify(&mut self, index: usize) {
        self.certified.push(self.registered.swap_remove(index));
    }

    /// Removes the object at `index`, and says whether it was certified.
    fn remove(&mut self, index: usize) -> (T, bool) {
        match index.checked_sub(self.registered.len()) {
            None => (self.registered.swap_remove(index), false),
            Some(index) => (self.certified.swap_remove(index), true),
        }
    }
}

/// Something that can happen next; `None` if it is impossible at the moment.
type Operation = fn(&mut Workload) -> Option<EventKind>;

/// A stream of events without end. Memory is about 16 bytes per live object.
///
/// The caller decides when an epoch ends: [`next_event`](Self::next_event) stays within the epoch,
/// [`begin_epoch`](Self::begin_epoch) begins the next one.
#[derive(Clone, Debug)]
pub struct Workload {
    rng: ChaCha8Rng,
    mix: Mix,
    object_ids: Ids,
    blob_ids: Ids,
    transactions: Ids,
    owned: Objects<Owned>,
    pooled: Objects<Pooled>,
    /// Sorted by serial number, for binary search.
    pools: Vec<Pool>,
    invalid: HashSet<u32>,
    epoch: u32,
    next_index: u64,
    next_object: u32,
    next_blob: u32,
    surviving: u64,
}

impl Workload {
    /// A stream that begins with event 0 in [`FIRST_EPOCH`].
    pub fn new(seed: u64, mix: Mix) -> Self {
        Self {
            rng: ChaCha8Rng::seed_from_u64(seed),
            mix,
            object_ids: Ids::new(seed, 1),
            blob_ids: Ids::new(seed, 2),
            transactions: Ids::new(seed, 3),
            owned: Objects::default(),
            pooled: Objects::default(),
            pools: Vec::new(),
            invalid: HashSet::new(),
            epoch: FIRST_EPOCH.0,
            next_index: 0,
            next_object: 0,
            next_blob: 0,
            surviving: 0,
        }
    }

    pub const fn epoch(&self) -> Epoch {
        Epoch(self.epoch)
    }

    /// How many rows the three tables of a node have that has followed the stream so far.
    pub const fn live_rows(&self) -> u64 {
        (self.owned.len() + self.pooled.len() + self.pools.len()) as u64
    }

    /// How many of them would be left by the garbage collection of an epoch that begins now.
    pub const fn surviving_rows(&self) -> u64 {
        self.surviving
    }

    /// The next event within the epoch.
    pub fn next_event(&mut self) -> Event {
        let mix = self.mix;
        let operations: [(u32, Operation); 11] = [
            (mix.register, |_| None),
            (mix.certify, Self::certify),
            (mix.extend, Self::extend),
            (mix.delete, Self::delete),
            (mix.invalidate, Self::invalidate),
            (mix.invalidate_any, Self::invalidate_any),
            (mix.register_pooled, Self::register_pooled),
            (mix.certify_pooled, Self::certify_pooled),
            (mix.delete_pooled, Self::delete_pooled),
            (mix.create_pool, Self::create_pool),
            (mix.extend_pool, Self::extend_pool),
        ];
        let total: u64 = operations
            .iter()
            .map(|&(weight, _)| u64::from(weight))
            .sum();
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
        self.epoch += 1;
        let epoch = self.epoch;
        self.pools.retain(|pool| pool.end_epoch > epoch);
        self.owned.retain(|object| object.end_epoch > epoch);
        let pools = &self.pools;
        self.pooled.retain(|object| {
            let found = pools.binary_search_by_key(&object.pool, |pool| pool.serial);
            found.is_ok()
        });
        let owned = self.owned.iter();
        let owned = owned.filter(|object| self.survives(object.end_epoch));
        let pools = self.pools.iter();
        let pools = pools.filter(|pool| self.survives(pool.end_epoch));
        self.surviving = owned.count() as u64 + pools.map(|pool| pool.objects + 1).sum::<u64>();
        self.event(EventKind::EpochChangeStart {
            epoch: self.epoch(),
        })
    }

    fn event(&mut self, kind: EventKind) -> Event {
        let index = self.next_index;
        self.next_index += 1;
        let transaction = self.transactions.get(index / EVENTS_PER_TRANSACTION);
        let id = EventId {
            tx_digest: TransactionDigest::new(transaction),
            event_seq: index % EVENTS_PER_TRANSACTION,
        };
        Event { index, id, kind }
    }

    fn register(&mut self) -> EventKind {
        let object = Owned {
            serial: self.new_object(),
            blob: self.blob_to_register(),
            end_epoch: self.new_end_epoch(),
            deletable: self.percent(self.mix.deletable_percent),
        };
        self.owned.registered.push(object);
        self.surviving += u64::from(self.survives(object.end_epoch));
        EventKind::BlobRegistered {
            blob: self.blob_object(object),
            deletable: object.deletable,
        }
    }

    /// An invalid blob is never certified: no node confirms to store it.
    fn certify(&mut self) -> Option<EventKind> {
        let index = self.random_index(self.owned.registered.len())?;
        let object = self.owned.registered[index];
        if self.invalid.contains(&object.blob) {
            return None;
        }
        self.owned.certify(index);
        Some(EventKind::BlobCertified {
            blob: self.blob_object(object),
            deletable: object.deletable,
            is_extension: false,
        })
    }

    fn extend(&mut self) -> Option<EventKind> {
        let index = self.random_index(self.owned.certified.len())?;
        let more = self.rng.random_range(1..=self.mix.max_extension.max(1));
        let object = &mut self.owned.certified[index];
        let old_end = object.end_epoch;
        object.end_epoch = old_end.saturating_add(more);
        let object = *object;
        self.surviving += u64::from(!self.survives(old_end) && self.survives(object.end_epoch));
        Some(EventKind::BlobCertified {
            blob: self.blob_object(object),
            deletable: object.deletable,
            is_extension: true,
        })
    }

    fn delete(&mut self) -> Option<EventKind> {
        let index = (0..ATTEMPTS).find_map(|_| {
            let index = self.random_index(self.owned.len())?;
            self.owned.iter().nth(index)?.deletable.then_some(index)
        })?;
        let (object, was_certified) = self.owned.remove(index);
        self.surviving -= u64::from(self.survives(object.end_epoch));
        let blob = self.blob_object(object);
        Some(EventKind::BlobDeleted {
            blob,
            was_certified,
        })
    }

    fn invalidate(&mut self) -> Option<EventKind> {
        let blob = self.live_blob()?;
        self.invalid.insert(blob).then(|| EventKind::InvalidBlobId {
            blob_id: self.blob_id(blob),
            epoch: self.epoch(),
        })
    }

    fn invalidate_any(&mut self) -> Option<EventKind> {
        // The new blob is never registered.
        self.next_blob += 1;
        let blob = match self.percent(30) {
            true => self.next_blob - 1,
            false => self.rng.random_range(0..self.next_blob),
        };
        self.invalid.insert(blob);
        let (blob_id, epoch) = (self.blob_id(blob), self.epoch());
        Some(EventKind::InvalidBlobId { blob_id, epoch })
    }

    /// Without a pool, this creates the first one.
    fn register_pooled(&mut self) -> Option<EventKind> {
        let Some(index) = self.random_index(self.pools.len()) else {
            return self.create_pool();
        };
        self.pools[index].objects += 1;
        let pool = self.pools[index];
        let object = Pooled {
            serial: self.new_object(),
            blob: self.blob_to_register(),
            pool: pool.serial,
        };
        self.pooled.registered.push(object);
        self.surviving += u64::from(self.survives(pool.end_epoch));
        let blob = self.pooled_object(object);
        Some(EventKind::PooledBlobRegistered { blob })
    }

    fn certify_pooled(&mut self) -> Option<EventKind> {
        let index = self.random_index(self.pooled.registered.len())?;
        let object = self.pooled.registered[index];
        if self.invalid.contains(&object.blob) {
            return None;
        }
        self.pooled.certify(index);
        let blob = self.pooled_object(object);
        Some(EventKind::PooledBlobCertified { blob })
    }

    fn delete_pooled(&mut self) -> Option<EventKind> {
        let index = self.random_index(self.pooled.len())?;
        let (object, was_certified) = self.pooled.remove(index);
        let pool = self
            .pools
            .binary_search_by_key(&object.pool, |pool| pool.serial);
        let pool = &mut self.pools[pool.ok()?];
        pool.objects -= 1;
        let end_epoch = pool.end_epoch;
        self.surviving -= u64::from(self.survives(end_epoch));
        let blob = self.pooled_object(object);
        Some(EventKind::PooledBlobDeleted {
            blob,
            was_certified,
        })
    }

    fn create_pool(&mut self) -> Option<EventKind> {
        let pool = Pool {
            serial: self.new_object(),
            end_epoch: self.new_end_epoch(),
            objects: 0,
        };
        self.pools.push(pool);
        self.surviving += u64::from(self.survives(pool.end_epoch));
        Some(EventKind::StoragePoolCreated {
            storage_pool_id: self.object_id(pool.serial),
            start_epoch: self.epoch(),
            end_epoch: Epoch(pool.end_epoch),
        })
    }

    fn extend_pool(&mut self) -> Option<EventKind> {
        let index = self.random_index(self.pools.len())?;
        let more = self.rng.random_range(1..=self.mix.max_extension.max(1));
        let pool = &mut self.pools[index];
        let old_end = pool.end_epoch;
        pool.end_epoch = old_end.saturating_add(more);
        let pool = *pool;
        if !self.survives(old_end) && self.survives(pool.end_epoch) {
            self.surviving += pool.objects + 1;
        }
        Some(EventKind::StoragePoolExtended {
            storage_pool_id: self.object_id(pool.serial),
            end_epoch: Epoch(pool.end_epoch),
        })
    }

    /// Whether what ends with `end_epoch` outlives the next garbage collection.
    const fn survives(&self, end_epoch: u32) -> bool {
        end_epoch > self.epoch + 1
    }

    fn percent(&mut self, percent: u32) -> bool {
        self.rng.random_range(0..100) < percent
    }

    fn new_end_epoch(&mut self) -> u32 {
        let lifetime = self.rng.random_range(1..=self.mix.max_lifetime.max(1));
        self.epoch.saturating_add(lifetime)
    }

    fn new_object(&mut self) -> u32 {
        self.next_object += 1;
        self.next_object - 1
    }

    /// A new blob, or a valid one that a live object has already.
    fn blob_to_register(&mut self) -> u32 {
        if self.percent(self.mix.known_blob_percent)
            && let Some(blob) = self.live_blob()
            && !self.invalid.contains(&blob)
        {
            return blob;
        }
        self.next_blob += 1;
        self.next_blob - 1
    }

    /// The blob of some live object.
    fn live_blob(&mut self) -> Option<u32> {
        let index = self.random_index(self.owned.len() + self.pooled.len())?;
        match index.checked_sub(self.owned.len()) {
            None => self.owned.iter().nth(index).map(|object| object.blob),
            Some(index) => self.pooled.iter().nth(index).map(|object| object.blob),
        }
    }

    /// A random index into a list of `len` elements, if it has any.
    ///
    /// Drawn as a u64, because `usize` would make the stream depend on the machine.
    fn random_index(&mut self, len: usize) -> Option<usize> {
        let len = u64::try_from(len).ok().filter(|&len| len > 0)?;
        usize::try_from(self.rng.random_range(0..len)).ok()
    }

    fn object_id(&mut self, serial: u32) -> ObjectId {
        ObjectId::new(self.object_ids.get(serial.into()))
    }

    fn blob_id(&mut self, serial: u32) -> BlobId {
        BlobId::new(self.blob_ids.get(serial.into()))
    }

    fn blob_object(&mut self, object: Owned) -> BlobObject {
        BlobObject {
            object_id: self.object_id(object.serial),
            blob_id: self.blob_id(object.blob),
            epoch: self.epoch(),
            end_epoch: Epoch(object.end_epoch),
        }
    }

    fn pooled_object(&mut self, object: Pooled) -> PooledBlobObject {
        PooledBlobObject {
            object_id: self.object_id(object.serial),
            blob_id: self.blob_id(object.blob),
            epoch: self.epoch(),
            storage_pool_id: self.object_id(object.pool),
        }
    }
}
