//! Counts the blob objects in each storage pool, in bounded memory.
//!
//! The counts are exact for up to [`MOST_POOLS`] pools. Beyond that, the smaller pools are dropped
//! from memory, and the count of each pool may be too low by at most [`Pools::error`].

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
    /// The maximum amount by which a count in `largest` may be too low. No count is too high.
    pub error: u64,
}

/// The number of objects in a pool, and of certified ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct PoolUse {
    pub pool: ObjectId,
    pub blobs: u64,
    pub certified: u64,
    /// The end epoch of the pool; `None` if `storage_pool_info` lacks it. With more than
    /// [`MOST_POOLS`] pools, it may also be `None` because the pool was dropped from memory.
    pub end_epoch: Option<Epoch>,
}

/// Counts pools and the objects in them. A pool may be counted before or after its objects.
#[derive(Clone, Debug, Default)]
pub(super) struct PoolTally {
    pools: u64,
    /// The end epoch is `None` until the pool itself is counted.
    by_pool: BTreeMap<ObjectId, PoolUse>,
    /// The maximum number of objects missing from a count, because its pool was dropped from memory
    /// for a time.
    error: u64,
    /// Whether any pool was dropped from memory.
    has_dropped_pools: bool,
}

impl PoolTally {
    pub(super) fn count_blob(&mut self, pool: ObjectId, is_certified: bool) {
        let counts = self.entry(pool);
        counts.blobs += 1;
        counts.certified += u64::from(is_certified);
    }

    pub(super) fn count_pool(&mut self, pool: ObjectId, end: Epoch) {
        self.pools += 1;
        self.entry(pool).end_epoch = Some(end);
    }

    /// The end epoch and number of objects of each pool that was counted and is still in memory.
    pub(super) fn ends(&self) -> impl Iterator<Item = (Epoch, u64)> {
        let pools = self.by_pool.values();
        pools.filter_map(|pool| Some((pool.end_epoch?, pool.blobs)))
    }

    /// Returns the result. Call this after the last row.
    pub(super) fn finish(self) -> Pools {
        let non_empty_pools = || self.by_pool.values().filter(|pool| pool.blobs > 0);
        let mut largest: Vec<PoolUse> = non_empty_pools().copied().collect();
        let empty_pools = self.by_pool.len() - largest.len();
        largest.sort_by_key(|pool| (std::cmp::Reverse(pool.blobs), pool.pool));
        largest.truncate(MAX_LARGEST);

        let mut result = Pools {
            pools: self.pools,
            largest,
            blobs_without_pool: None,
            first_missing: None,
            empty: None,
            error: self.error,
        };
        // A pool that was dropped from memory could wrongly appear to be empty or missing.
        if self.has_dropped_pools {
            return result;
        }

        let missing_pools = || non_empty_pools().filter(|pool| pool.end_epoch.is_none());
        result.blobs_without_pool = Some(missing_pools().map(|pool| pool.blobs).sum());
        result.first_missing = missing_pools().next().map(|pool| pool.pool);
        result.empty = Some(empty_pools as u64);
        result
    }

    /// Returns the counts of `pool`, and adds the pool if necessary.
    fn entry(&mut self, pool: ObjectId) -> &mut PoolUse {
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

    /// Drops all pools with at most the median number of objects. If such a pool appears again, its
    /// count restarts at 0, and so is too low by at most that median.
    fn drop_the_smaller_half(&mut self) {
        let mut counts: Vec<u64> = self.by_pool.values().map(|pool| pool.blobs).collect();
        let middle = counts.len() / 2;
        let (_, median, _) = counts.select_nth_unstable(middle);
        let median = *median;
        self.by_pool.retain(|_, pool| pool.blobs > median);
        self.error += median;
        self.has_dropped_pools = true;
    }
}
