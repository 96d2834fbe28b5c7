//! Rebuilds a row of `aggregate_blob_info` from the objects of its blob ID (`docs/tables.md`,
//! "`aggregate_blob_info` after a restore").
//!
//! The row does not depend on the order in which objects are added.

use std::cmp::Ordering;
use std::num::NonZeroU32;

use snapshot_format::{
    BlobId, CommonFields, Epoch, EventId, ObjectId, PerObjectBlobInfo, PerObjectPooledBlobInfo,
    SectionId, Table,
};

use crate::aggregate::{
    BlobInfo, BlobInfoV1, BlobInfoV2, PermanentBlobInfo, ValidBlobInfoV1, ValidBlobInfoV2,
};

/// A blob object, as it counts in the `aggregate_blob_info` row of its blob ID. The epoch of
/// certification is `None` if it is not certified, and `end_epoch` is the first one in which it is
/// no longer stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub enum BlobObject {
    /// An object that owns its storage, and that its owner may delete.
    Deletable {
        certified_epoch: Option<Epoch>,
        end_epoch: Epoch,
    },
    /// An object that owns its storage, and that nobody can delete before its end epoch.
    Permanent(PermanentObject),
    /// An object whose storage belongs to a pool.
    Pooled { certified_epoch: Option<Epoch> },
}

/// A permanent blob object, with the epochs of [`BlobObject`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct PermanentObject {
    pub object_id: ObjectId,
    pub registered_epoch: Epoch,
    pub certified_epoch: Option<Epoch>,
    pub end_epoch: Epoch,
    /// The last event about the object.
    pub event: EventId,
}

impl BlobObject {
    /// The blob ID and object in a row of any variant; `None` if the row is not an object, or is
    /// marked as deleted.
    #[inline]
    #[must_use]
    pub fn of(object_id: ObjectId, row: &CommonFields) -> Option<(BlobId, Self)> {
        let blob_id = row.blob_id?;
        if row.deleted == Some(true) {
            return None;
        }

        let certified_epoch = row.certified_epoch;
        let object = match row.end_epoch {
            None => Self::Pooled { certified_epoch },
            Some(end_epoch) if row.deletable == Some(true) => Self::Deletable {
                certified_epoch,
                end_epoch,
            },
            Some(end_epoch) => Self::Permanent(PermanentObject {
                object_id,
                registered_epoch: row.registered_epoch?,
                certified_epoch,
                end_epoch,
                event: row.event?,
            }),
        };
        Some((blob_id, object))
    }

    /// As [`Self::of`], for the first variant of a row of `per_object_blob_info`.
    #[must_use]
    pub fn owned(object_id: ObjectId, row: &PerObjectBlobInfo) -> Option<(BlobId, Self)> {
        let section = SectionId::Table(Table::PerObjectBlobInfo);
        let row = CommonFields::read(section, &row.encode());
        Self::of(object_id, &row.expect("an encoded value is canonical"))
    }

    /// The blob ID and object of a row of `per_object_pooled_blob_info`.
    #[must_use]
    pub const fn pooled(row: &PerObjectPooledBlobInfo) -> (BlobId, Self) {
        let PerObjectPooledBlobInfo::V1(row) = row;
        let certified_epoch = row.certified_epoch;
        (row.blob_id, Self::Pooled { certified_epoch })
    }

    /// The epoch of certification; `None` if the object is not certified.
    #[must_use]
    pub const fn certified_epoch(&self) -> Option<Epoch> {
        match self {
            Self::Deletable {
                certified_epoch, ..
            }
            | Self::Pooled { certified_epoch }
            | Self::Permanent(PermanentObject {
                certified_epoch, ..
            }) => *certified_epoch,
        }
    }
}

/// A blob ID has more objects than the u32 counts of its row can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a blob ID has {count} objects, more than a node can count")]
pub struct TooManyObjects {
    /// Number of objects.
    pub count: u64,
}

/// Counts the objects of one blob ID.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    total: ObjectCounts,
    certified: ObjectCounts,
    /// The smallest epoch of certification.
    initial_certified_epoch: Option<Epoch>,
}

/// The counts of all objects, or of the certified ones.
#[derive(Clone, Copy, Debug, Default)]
struct ObjectCounts {
    deletable: u64,
    /// The latest end epoch of a deletable object.
    deletable_end: Option<Epoch>,
    permanent: Option<PermanentCount>,
    pooled: u64,
}

/// The number of permanent objects, and the one whose end epoch and event the row shows: the object
/// that ends last; among several, the one registered first; among several of these, the one with
/// the smallest ID.
#[derive(Clone, Copy, Debug)]
struct PermanentCount {
    count: u64,
    last: PermanentObject,
    /// Whether another object has the same end epoch as `last`.
    tied: bool,
}

/// The fields in which every correct row of a blob ID agrees with the objects, as opposed to those
/// in [`Doubts`]. Each is given for all objects and for the certified ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exact {
    /// The counts, in the order of [`Self::COUNTS`].
    pub counts: [u64; 4],
    /// Count and end epoch of permanent objects, in the order of [`Self::PERMANENT`].
    pub permanent: [Option<(u64, Epoch)>; 2],
}

/// Fields of a rebuilt row that may differ from the row of a node that processed all events. The
/// objects do not show every such difference; `docs/tables.md` lists the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Doubts {
    /// The event in `permanent_total`. A node has the event of the registration or extension that
    /// set the end epoch there; a certified object shows only its last event, which may be its
    /// certification.
    pub permanent_total_event: bool,
    /// The event in `permanent_certified`, because several certified objects end in the same epoch.
    pub permanent_certified_event: bool,
}

impl Exact {
    /// The names of the fields in [`Self::counts`].
    pub const COUNTS: [&str; 4] = [
        "count_deletable_total",
        "count_deletable_certified",
        "count_pooled_refs_total",
        "count_pooled_refs_certified",
    ];
    /// The names of the fields in [`Self::permanent`].
    pub const PERMANENT: [&str; 2] = ["permanent_total", "permanent_certified"];

    /// Whether any object is certified.
    #[must_use]
    pub const fn any_certified(&self) -> bool {
        let [_, deletable, _, pooled] = self.counts;
        let [_, permanent] = self.permanent;
        deletable > 0 || pooled > 0 || permanent.is_some()
    }
}

impl Tally {
    /// Adds an object.
    pub fn add(&mut self, object: &BlobObject) {
        self.total.add(object);
        if let Some(epoch) = object.certified_epoch() {
            self.certified.add(object);
            let since = self.initial_certified_epoch.unwrap_or(epoch);
            self.initial_certified_epoch = Some(since.min(epoch));
        }
    }

    /// The number of objects.
    #[must_use]
    pub fn objects(&self) -> u64 {
        let permanent = self.total.permanent.map_or(0, |permanent| permanent.count);
        self.total.deletable + permanent + self.total.pooled
    }

    /// The fields that the row of the blob ID must have in any node.
    #[must_use]
    pub fn exact(&self) -> Exact {
        let (total, certified) = (&self.total, &self.certified);
        let count_and_end = |permanent: PermanentCount| (permanent.count, permanent.last.end_epoch);
        Exact {
            counts: [
                total.deletable,
                certified.deletable,
                total.pooled,
                certified.pooled,
            ],
            permanent: [total, certified].map(|counts| counts.permanent.map(count_and_end)),
        }
    }

    /// The row of the blob ID; `None` without objects.
    ///
    /// # Errors
    ///
    /// If a count exceeds a u32.
    pub fn row(&self) -> Result<Option<BlobInfo>, TooManyObjects> {
        if self.objects() == 0 {
            return Ok(None);
        }
        let (total, certified) = (&self.total, &self.certified);
        let v1 = ValidBlobInfoV1 {
            is_metadata_stored: false,
            count_deletable_total: to_u32(total.deletable)?,
            count_deletable_certified: to_u32(certified.deletable)?,
            permanent_total: total.permanent_info()?,
            permanent_certified: certified.permanent_info()?,
            initial_certified_epoch: self.initial_certified_epoch,
            latest_seen_deletable_registered_end_epoch: total.deletable_end,
            latest_seen_deletable_certified_end_epoch: certified.deletable_end,
        };
        if total.pooled == 0 {
            return Ok(Some(BlobInfo::V1(BlobInfoV1::Valid(v1))));
        }
        let v2 = ValidBlobInfoV2 {
            count_pooled_refs_total: to_u32(total.pooled)?,
            count_pooled_refs_certified: to_u32(certified.pooled)?,
            ..v1.into()
        };
        Ok(Some(BlobInfo::V2(BlobInfoV2::Valid(v2))))
    }

    /// The row of a blob whose data the node may still store. Such a blob needs a row even without
    /// objects, because garbage collection deletes only the data of blobs that have one. If the
    /// blob was reported as invalid, `invalid` is the epoch and event of that report.
    ///
    /// # Errors
    ///
    /// If a count exceeds a u32.
    pub fn row_of_known(
        &self,
        invalid: Option<(Epoch, EventId)>,
    ) -> Result<BlobInfo, TooManyObjects> {
        let counted = self.row()?;
        Ok(match (invalid, counted) {
            (Some((epoch, event)), Some(BlobInfo::V2(_))) => {
                BlobInfo::V2(BlobInfoV2::Invalid { epoch, event })
            }
            (Some((epoch, event)), _) => BlobInfo::V1(BlobInfoV1::Invalid { epoch, event }),
            (None, Some(counted)) => counted,
            (None, None) => BlobInfo::V1(BlobInfoV1::Valid(ValidBlobInfoV1::default())),
        })
    }

    /// The fields of [`Self::row`] that may differ from those of a node that processed all events.
    #[must_use]
    pub fn doubts(&self) -> Doubts {
        let (total, certified) = (self.total.permanent, self.certified.permanent);
        Doubts {
            permanent_total_event: total
                .is_some_and(|permanent| permanent.last.certified_epoch.is_some()),
            permanent_certified_event: certified.is_some_and(|permanent| permanent.tied),
        }
    }
}

impl ObjectCounts {
    fn add(&mut self, object: &BlobObject) {
        match object {
            BlobObject::Deletable { end_epoch, .. } => {
                self.deletable += 1;
                // `None` is below every epoch.
                self.deletable_end = self.deletable_end.max(Some(*end_epoch));
            }
            BlobObject::Permanent(object) => match &mut self.permanent {
                Some(permanent) => permanent.add(object),
                None => {
                    self.permanent = Some(PermanentCount {
                        count: 1,
                        last: *object,
                        tied: false,
                    });
                }
            },
            BlobObject::Pooled { .. } => self.pooled += 1,
        }
    }

    fn permanent_info(&self) -> Result<Option<PermanentBlobInfo>, TooManyObjects> {
        let Some(PermanentCount { count, last, .. }) = self.permanent else {
            return Ok(None);
        };
        let count = NonZeroU32::new(to_u32(count)?);
        Ok(count.map(|count| PermanentBlobInfo {
            count,
            end_epoch: last.end_epoch,
            event: last.event,
        }))
    }
}

impl PermanentCount {
    fn add(&mut self, object: &PermanentObject) {
        self.count += 1;
        match object.end_epoch.cmp(&self.last.end_epoch) {
            Ordering::Less => {}
            Ordering::Equal => {
                self.tied = true;
                let rank = |object: &PermanentObject| (object.registered_epoch, object.object_id);
                if rank(object) < rank(&self.last) {
                    self.last = *object;
                }
            }
            Ordering::Greater => {
                self.last = *object;
                self.tied = false;
            }
        }
    }
}

fn to_u32(count: u64) -> Result<u32, TooManyObjects> {
    u32::try_from(count).map_err(|_| TooManyObjects { count })
}
