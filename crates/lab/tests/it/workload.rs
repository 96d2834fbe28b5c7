//! Tests that the event stream is the same for the same seed, and that a second, plain account of live objects finds every
//! event legal.

use std::collections::{HashMap, HashSet};
use std::mem::{Discriminant, discriminant};

use lab::node::event::{Event, EventKind};
use lab::workload::{FIRST_EPOCH, Mix, Workload};
use snapshot_format::{BlobId, Epoch, EventId, ObjectId};

use crate::support::stream;

#[test]
fn a_seed_decides_the_stream() {
    let events = stream(7, 4, 500);
    assert_eq!(events, stream(7, 4, 500));
    assert_ne!(events, stream(8, 4, 500));
}

/// A plain account of live objects and pools.
#[derive(Default)]
struct Chain {
    epoch: u32,
    objects: HashMap<ObjectId, Object>,
    pooled: HashMap<ObjectId, Pooled>,
    pools: HashMap<ObjectId, Epoch>,
    invalid: HashSet<BlobId>,
    object_ids: HashSet<ObjectId>,
    event_ids: HashSet<EventId>,
}

struct Object {
    blob_id: BlobId,
    end_epoch: Epoch,
    deletable: bool,
    certified: bool,
}

struct Pooled {
    blob_id: BlobId,
    pool: ObjectId,
    certified: bool,
}

impl Chain {
    /// Applies an event, which must be one that the network could have seen.
    fn follow(&mut self, event: &Event) {
        let is_new = self.event_ids.insert(event.id);
        assert!(is_new && self.admit(&event.kind) == Some(true), "{event:?}");
    }

    /// Whether the event is legal, or `None` if its object or pool is not alive.
    fn admit(&mut self, event: &EventKind) -> Option<bool> {
        let now = Epoch(self.epoch);
        Some(match *event {
            EventKind::BlobRegistered { blob, deletable } => {
                let object = Object {
                    blob_id: blob.blob_id,
                    end_epoch: blob.end_epoch,
                    deletable,
                    certified: false,
                };
                self.objects.insert(blob.object_id, object);
                self.object_ids.insert(blob.object_id)
                    && !self.invalid.contains(&blob.blob_id)
                    && blob.epoch == now
                    && blob.end_epoch > now
            }
            EventKind::BlobCertified {
                blob,
                deletable,
                is_extension,
            } => {
                let object = self.objects.get_mut(&blob.object_id)?;
                let before = (object.blob_id, object.deletable, object.certified);
                let end_epoch = std::mem::replace(&mut object.end_epoch, blob.end_epoch);
                object.certified = true;
                before == (blob.blob_id, deletable, is_extension)
                    && blob.epoch == now
                    && (blob.end_epoch > end_epoch) == is_extension
                    && blob.end_epoch >= end_epoch
            }
            EventKind::BlobDeleted {
                blob,
                was_certified,
            } => {
                let object = self.objects.remove(&blob.object_id)?;
                (object.blob_id, object.end_epoch) == (blob.blob_id, blob.end_epoch)
                    && (blob.epoch, object.certified) == (now, was_certified)
                    && object.deletable
            }
            EventKind::InvalidBlobId { blob_id, epoch } => {
                self.invalid.insert(blob_id) && epoch == now
            }
            EventKind::PooledBlobRegistered { blob } => {
                let object = Pooled {
                    blob_id: blob.blob_id,
                    pool: blob.storage_pool_id,
                    certified: false,
                };
                self.pooled.insert(blob.object_id, object);
                self.object_ids.insert(blob.object_id)
                    && self.pools.contains_key(&blob.storage_pool_id)
                    && !self.invalid.contains(&blob.blob_id)
            }
            EventKind::PooledBlobCertified { blob } => {
                let object = self.pooled.get_mut(&blob.object_id)?;
                let was_certified = std::mem::replace(&mut object.certified, true);
                (object.blob_id, object.pool) == (blob.blob_id, blob.storage_pool_id)
                    && (blob.epoch, was_certified) == (now, false)
            }
            EventKind::PooledBlobDeleted {
                blob,
                was_certified,
            } => {
                let object = self.pooled.remove(&blob.object_id)?;
                (object.blob_id, object.pool) == (blob.blob_id, blob.storage_pool_id)
                    && (blob.epoch, object.certified) == (now, was_certified)
            }
            EventKind::StoragePoolCreated {
                storage_pool_id,
                start_epoch,
                end_epoch,
            } => {
                self.pools.insert(storage_pool_id, end_epoch);
                self.object_ids.insert(storage_pool_id) && start_epoch == now && end_epoch > now
            }
            EventKind::StoragePoolExtended {
                storage_pool_id,
                end_epoch,
            } => end_epoch > self.pools.insert(storage_pool_id, end_epoch)?,
            EventKind::EpochChangeStart { epoch } => {
                self.epoch += 1;
                self.pools.retain(|_, end| *end > epoch);
                self.objects.retain(|_, object| object.end_epoch > epoch);
                let pools = &self.pools;
                self.pooled
                    .retain(|_, object| pools.contains_key(&object.pool));
                epoch == Epoch(self.epoch)
            }
        })
    }

    fn rows(&self) -> usize {
        self.objects.len() + self.pooled.len() + self.pools.len()
    }
}

/// Follows some epochs of a workload, and returns the kinds of events seen.
fn follow(seed: u64, mix: Mix) -> HashSet<Discriminant<EventKind>> {
    let mut workload = Workload::new(seed, mix);
    let mut chain = Chain {
        epoch: FIRST_EPOCH.0,
        ..Chain::default()
    };
    let mut seen = HashSet::new();
    for round in 0..2000 {
        let begin = round % 250 == 249;
        let survivors = workload.surviving_rows();
        let event = if begin {
            workload.begin_epoch()
        } else {
            workload.next_event()
        };
        assert_eq!(event.index, round);
        chain.follow(&event);
        seen.insert(discriminant(&event.kind));
        assert_eq!(workload.live_rows(), chain.rows() as u64, "after {event:?}");
        assert_eq!(workload.epoch(), Epoch(chain.epoch));
        if begin {
            assert_eq!(chain.rows() as u64, survivors, "after {event:?}");
        }
    }
    seen
}

#[test]
fn every_event_is_legal() {
    for seed in 0..20 {
        let seen = follow(seed, Mix::default());
        assert_eq!(seen.len(), 10, "seed {seed} misses a kind of event");
    }
}

#[test]
fn every_event_of_an_odd_mix_is_legal() {
    let nothing = Mix {
        register: 0,
        certify: 0,
        extend: 0,
        delete: 0,
        invalidate: 0,
        register_pooled: 0,
        certify_pooled: 0,
        delete_pooled: 0,
        create_pool: 0,
        extend_pool: 0,
        ..Mix::default()
    };
    let short = Mix {
        max_lifetime: 1,
        max_extension: 1,
        ..Mix::default()
    };
    let churn = Mix {
        register: 10,
        delete: 900,
        delete_pooled: 900,
        ..Mix::default()
    };
    let pooled = Mix {
        register_pooled: 5,
        certify_pooled: 5,
        ..nothing
    };
    let shared = Mix {
        known_blob_percent: 100,
        invalidate: 50,
        ..Mix::default()
    };
    for mix in [nothing, short, churn, pooled, shared] {
        assert!(follow(3, mix).len() > 1, "{mix:?}");
    }
}
