//! Counts the objects in each storage pool, in bounded memory. The counts are exact up to
//! [`MOST_POOLS`] pools; with more pools, the possible error is known.

use std::collections::BTreeMap;

use serde::Serialize;
use snapshot_format::{Epoch, ObjectId};

/// The maximum number of pools in memory: about 10 MiB of counts.
pub const MOST_POOLS: usize = 65_536;

/// The maximum length of [`Pools::largest`].
const MAX_LARGEST: usize = 12;

/// The storage pools of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Pools {
    /// The number of pools in `storage_pool_info`.
    pub pools: u64,
    /// The pools with the most objects, the largest first.
    pub largest: Vec<PoolUse>,
    /// The number of objects in pools that `storage_pool_info` lacks; `None` if there were too many
    /// pools to find out.
    pub blobs_without_pool: Option<u64>,
    /// The first of these missing pools.
    pub first_missing: Option<ObjectId>,
    /// The number of pools without objects; `None` if there were too many pools to find out.
    pub empty: Option<u64>,
    /// The maximum error of the counts in `largest`. They are never too high.
    pub error: u64,
}

/// The number of objects in a pool, and of certified ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct PoolUse {
    pub pool: ObjectId,
    pub blobs: u64,
    pub certified: u64,
    /// The end epoch of the pool; `None` if `storage_pool_info` lacks it.
    pub end_epoch: Option<Epoch>,
}

/// Counts pools and the objects in them. Either table may come first.
#[derive(Clone, Debug, Default)]
pub(super) struct PoolTally {
    pools: u64,
    /// The end epoch is `None` until the pool itself is counted.
    by_pool: BTreeMap<ObjectId, PoolUse>,
    /// The maximum number of objects missing from a count, because its pool was dropped from memory
    /// for a time.
    error: u64,
    /// Whether any pool was dropped from memory.
    is_incomplete: bool,
}

impl PoolTally {
    pub(super) fn count_blob(&mut self, pool: ObjectId, is_certified: bool) {
        let pool = self.pool(pool);
        pool.blobs += 1;
        pool.certified += u64::from(is_certified);
    }

    pub(super) fn count_pool(&mut self, pool: ObjectId, end: Epoch) {
        self.pools += 1;
        self.pool(pool).end_epoch = Some(end);
    }

    /// The end epoch and number of objects of each pool that was counted.
    pub(super) fn ends(&self) -> impl Iterator<Item = (Epoch, u64)> {
        let pools = self.by_pool.values();
        pools.filter_map(|pool| Some((pool.end_epoch?, pool.blobs)))
    }

    /// Returns the result. Call this after the last row.
    pub(super) fn finish(self) -> Pools {
        let used = self.by_pool.values().filter(|pool| pool.blobs > 0);
        let mut largest: Vec<PoolUse> = used.clone().copied().collect();
        let empty = self.by_pool.len() - largest.len();
        largest.sort_by_key(|pool| (std::cmp::Reverse(pool.blobs), pool.pool));
        largest.truncate(MAX_LARGEST);
        let mut missing = used.filter(|pool| pool.end_epoch.is_none());
        let without_pool = missing.clone().map(|pool| pool.blobs).sum();
        // A dropped pool may have had objects, or may exist although it is not found.
        let is_known = !self.is_incomplete;
        Pools {
            pools: self.pools,
            largest,
            blobs_without_pool: is_known.then_some(without_pool),
            first_missing: missing.next().filter(|_| is_known).map(|pool| pool.pool),
            empty: is_known.then_some(empty as u64),
            error: self.error,
        }
    }

    fn pool(&mut self, pool: ObjectId) -> &mut PoolUse {
        if self.by_pool.len() >= MOST_POOLS && !self.by_pool.contains_key(&pool) {
            self.drop_the_smaller_half();
        }
        self.by_pool.entry(pool).or_insert(PoolUse {
            pool,
            blobs: 0,
            certified: 0,
            end_epoch: None,
        })
    }

    /// Drops the smaller half of the pools from memory. A dropped pool that comes again has lost at
    /// most the median count.
    fn drop_the_smaller_half(&mut self) {
        let mut counts: Vec<u64> = self.by_pool.values().map(|pool| pool.blobs).collect();
        let middle = counts.len() / 2;
        let (_, median, _) = counts.select_nth_unstable(middle);
        let median = *median;
        self.by_pool.retain(|_, pool| pool.blobs > median);
        self.error += median;
        self.is_incomplete = true;
    }
}
