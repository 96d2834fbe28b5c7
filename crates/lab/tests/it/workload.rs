//! Tests that the event stream is the same for the same seed, and that a second, plain account of
//! live objects finds every event legal.

use std::collections::{HashMap, HashSet};

use lab::event::{Event, EventKind, Storage};
use lab::workload::{FIRST_EPOCH, Mix, Workload};
use node_tables::merge::{ChangeType, StoragePoolOperand};
use snapshot_format::{BlobId, Epoch, EventId, ObjectId};

use crate::support::stream;

#[test]
fn event_generator_produces_the_same_events_for_the_same_seed() {
    let events = stream(7, 4, 500);
    assert_eq!(events, stream(7, 4, 500));
    assert_ne!(events, stream(8, 4, 500));
}

/// A plain account of live objects and pools.
#[derive(Default)]
struct Chain {
    epoch: u32,
    objects: HashMap<ObjectId, Object>,
    pools: HashMap<ObjectId, Epoch>,
    invalid: HashSet<BlobId>,
    object_ids: HashSet<ObjectId>,
    event_ids: HashSet<EventId>,
}

struct Object {
    blob_id: BlobId,
    storage: Storage,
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
            EventKind::Object(ChangeType::Register, blob) => {
                let object = Object {
                    blob_id: blob.blob_id,
                    storage: blob.storage,
                    certified: false,
                };
                self.objects.insert(blob.object_id, object);
                self.object_ids.insert(blob.object_id)
                    && !self.invalid.contains(&blob.blob_id)
                    && blob.epoch == now
                    && is_alive(blob.storage, now, &self.pools)
            }
            EventKind::Object(ChangeType::Certify, blob) => {
                let object = self.objects.get_mut(&blob.object_id)?;
                let was_certified = std::mem::replace(&mut object.certified, true);
                (object.blob_id, object.storage) == (blob.blob_id, blob.storage)
                    && (blob.epoch, was_certified) == (now, false)
            }
            EventKind::Object(ChangeType::Extend, blob) => {
                let object = self.objects.get_mut(&blob.object_id)?;
                let (old_end, was_deletable) =
                    own(std::mem::replace(&mut object.storage, blob.storage))?;
                let (end_epoch, deletable) = own(blob.storage)?;
                (object.blob_id, was_deletable, object.certified) == (blob.blob_id, deletable, true)
                    && blob.epoch == now
                    && end_epoch > old_end
            }
            EventKind::Object(ChangeType::Delete { was_certified }, blob) => {
                let object = self.objects.remove(&blob.object_id)?;
                (object.blob_id, object.storage) == (blob.blob_id, blob.storage)
                    && (blob.epoch, object.certified) == (now, was_certified)
                    && own(object.storage).is_none_or(|(_, deletable)| deletable)
            }
            EventKind::InvalidBlobId(blob_id, epoch) => {
                self.invalid.insert(blob_id) && epoch == now
            }
            EventKind::Pool(
                id,
                StoragePoolOperand::Create {
                    start_epoch,
                    end_epoch,
                },
            ) => {
                self.pools.insert(id, end_epoch);
                self.object_ids.insert(id) && start_epoch <= now && end_epoch > now
            }
            EventKind::Pool(id, StoragePoolOperand::Extend { end_epoch }) => {
                end_epoch > self.pools.insert(id, end_epoch)?
            }
            EventKind::EpochChangeStart(epoch) => {
                self.epoch += 1;
                self.pools.retain(|_, end| *end > epoch);
                self.objects
                    .retain(|_, object| is_alive(object.storage, epoch, &self.pools));
                epoch == Epoch(self.epoch)
            }
        })
    }

    fn rows(&self) -> usize {
        self.objects.len() + self.pools.len()
    }
}

/// The end of an object that owns its storage, and whether it is deletable.
fn own(storage: Storage) -> Option<(Epoch, bool)> {
    match storage {
        Storage::Own {
            end_epoch,
            deletable,
        } => Some((end_epoch, deletable)),
        Storage::Pool(_) => None,
    }
}

fn is_alive(storage: Storage, now: Epoch, pools: &HashMap<ObjectId, Epoch>) -> bool {
    match storage {
        Storage::Own { end_epoch, .. } => end_epoch > now,
        Storage::Pool(id) => pools.contains_key(&id),
    }
}

fn kind(event: &Event) -> String {
    match event.kind {
        EventKind::Object(change, blob) if own(blob.storage).is_some() => change.to_string(),
        EventKind::Object(change, _) => format!("{change} pooled"),
        EventKind::Pool(_, StoragePoolOperand::Create { .. }) => "create pool".to_owned(),
        EventKind::Pool(..) => "extend pool".to_owned(),
        EventKind::InvalidBlobId(..) => "invalidate".to_owned(),
        EventKind::EpochChangeStart(_) => "begin epoch".to_owned(),
    }
}

/// Follows some epochs of a workload, and returns the kinds of events seen.
fn follow(seed: u64, mix: Mix) -> HashSet<String> {
    let mut workload = Workload::new(seed, mix);
    let mut chain = Chain {
        epoch: FIRST_EPOCH.0,
        ..Chain::default()
    };
    let mut seen = HashSet::new();
    for round in 0..2000 {
        let begin = round % 250 == 249;
        let survivors = workload.rows_after(1);
        let event = if begin {
            workload.begin_epoch()
        } else {
            workload.next_event()
        };
        assert_eq!(event.index, round);
        chain.follow(&event);
        seen.insert(kind(&event));
        if let EventKind::Pool(_, StoragePoolOperand::Create { start_epoch, .. }) = event.kind
            && start_epoch < workload.epoch()
        {
            seen.insert("create pool from older storage".to_owned());
        }
        assert_eq!(
            workload.rows_after(0),
            chain.rows() as u64,
            "after {event:?}"
        );
        assert_eq!(workload.epoch(), Epoch(chain.epoch));
        if begin {
            assert_eq!(chain.rows() as u64, survivors, "after {event:?}");
        }
    }
    seen
}

#[test]
fn event_generator_produces_a_valid_stream_with_every_kind_of_event() {
    for seed in 0..test_support::sweep::size(5, 20) {
        let seen = follow(seed, Mix::NETWORK);
        assert_eq!(seen.len(), 12, "seed {seed} misses a kind of event");
    }
}

#[test]
fn event_generator_produces_a_valid_stream_even_with_extreme_event_probabilities() {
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
        ..Mix::NETWORK
    };
    let short = Mix {
        max_lifetime: 1,
        max_extension: 1,
        ..Mix::NETWORK
    };
    let churn = Mix {
        register: 10,
        delete: 900,
        delete_pooled: 900,
        ..Mix::NETWORK
    };
    let pooled = Mix {
        register_pooled: 5,
        certify_pooled: 5,
        ..nothing
    };
    let shared = Mix {
        known_blob_percent: 100,
        invalidate: 50,
        ..Mix::NETWORK
    };
    for mix in [nothing, short, churn, pooled, shared] {
        assert!(follow(3, mix).len() > 1, "{mix:?}");
    }
}
