//! The merge operator of `aggregate_blob_info`, the summary of all objects of one blob ID
//! (`docs/tables.md`, "Merge operands").
//!
//! An operand that does not fit an existing row leaves it unchanged, as in a node. This hides no
//! damage: the same event also changes the row of its object, and the merge operator there returns
//! an error.

use std::num::NonZeroU32;

use snapshot_format::Epoch;

use super::{ApplyError, BlobInfoOperand, ChangeInfo, ChangeType};
use crate::aggregate::{
    BlobInfo, BlobInfoV1, BlobInfoV2, PermanentBlobInfo, ValidBlobInfoV1, ValidBlobInfoV2,
};

/// Applies `operand` to a row, or creates the row.
///
/// # Errors
///
/// If there is no row and the operand creates none, or if a count overflows.
pub fn apply(
    existing: Option<BlobInfo>,
    operand: &BlobInfoOperand,
) -> Result<BlobInfo, ApplyError> {
    let row = existing.map_or_else(|| first_row(operand), Ok)?;
    let is_pooled = matches!(
        operand,
        BlobInfoOperand::PooledBlobChangeStatus { .. } | BlobInfoOperand::PoolExpired { .. }
    );
    let row = match row {
        // Only version 2 counts pooled objects. A row of version 1 is converted first, even an
        // invalid one, in which nothing else changes.
        BlobInfo::V1(row) if is_pooled => BlobInfo::V2(row.into()),
        row => row,
    };
    let mut counts = match row {
        BlobInfo::V1(BlobInfoV1::Valid(row)) => Counts {
            row,
            pooled_total: 0,
            pooled_certified: 0,
        },
        BlobInfo::V2(BlobInfoV2::Valid(row)) => row.into(),
        // An invalid row keeps the event that reported it.
        invalid => return Ok(invalid),
    };
    if let BlobInfoOperand::MarkInvalid {
        epoch,
        status_event: event,
    } = *operand
    {
        return Ok(match row {
            BlobInfo::V1(_) => BlobInfo::V1(BlobInfoV1::Invalid { epoch, event }),
            BlobInfo::V2(_) => BlobInfo::V2(BlobInfoV2::Invalid { epoch, event }),
        });
    }
    counts.apply(operand, &row)?;
    Ok(match row {
        BlobInfo::V1(_) => BlobInfo::V1(BlobInfoV1::Valid(counts.row)),
        BlobInfo::V2(_) => BlobInfo::V2(BlobInfoV2::Valid(ValidBlobInfoV2 {
            count_pooled_refs_total: counts.pooled_total,
            count_pooled_refs_certified: counts.pooled_certified,
            ..counts.row.into()
        })),
    })
}

/// The row without objects to which the first operand of a blob ID is applied.
fn first_row(operand: &BlobInfoOperand) -> Result<BlobInfo, ApplyError> {
    let operand = match operand {
        BlobInfoOperand::MarkMetadataStored(_)
        | BlobInfoOperand::MarkInvalid { .. }
        | BlobInfoOperand::ChangeStatus {
            change_type: ChangeType::Register,
            ..
        } => {
            let row = ValidBlobInfoV1::default();
            return Ok(BlobInfo::V1(BlobInfoV1::Valid(row)));
        }
        BlobInfoOperand::PooledBlobChangeStatus {
            change_type: ChangeType::Register,
            ..
        } => {
            let row = ValidBlobInfoV2::default();
            return Ok(BlobInfo::V2(BlobInfoV2::Valid(row)));
        }
        BlobInfoOperand::ChangeStatus { .. } => "ChangeStatus other than Register",
        BlobInfoOperand::DeletableExpired { .. } => "DeletableExpired",
        BlobInfoOperand::PermanentExpired { .. } => "PermanentExpired",
        BlobInfoOperand::PooledBlobChangeStatus { .. } => {
            "PooledBlobChangeStatus other than Register"
        }
        BlobInfoOperand::PoolExpired { .. } => "PoolExpired",
    };
    Err(ApplyError::NoBlob { operand })
}

/// The counts of a row of either version, so that both always count alike.
struct Counts {
    /// Version 2 has no `latest_seen` epochs. They start empty there, and are dropped in the end.
    row: ValidBlobInfoV1,
    /// The objects in storage pools, which only version 2 has.
    pooled_total: u32,
    pooled_certified: u32,
}

impl From<ValidBlobInfoV2> for Counts {
    fn from(row: ValidBlobInfoV2) -> Self {
        Self {
            row: ValidBlobInfoV1 {
                is_metadata_stored: row.is_metadata_stored,
                count_deletable_total: row.count_deletable_total,
                count_deletable_certified: row.count_deletable_certified,
                permanent_total: row.permanent_total,
                permanent_certified: row.permanent_certified,
                initial_certified_epoch: row.initial_certified_epoch,
                ..ValidBlobInfoV1::default()
            },
            pooled_total: row.count_pooled_refs_total,
            pooled_certified: row.count_pooled_refs_certified,
        }
    }
}

impl Counts {
    /// Applies an operand. `before` is the row that these are the counts of.
    fn apply(&mut self, operand: &BlobInfoOperand, before: &BlobInfo) -> Result<(), ApplyError> {
        match *operand {
            // The function `apply` above replaces the whole row.
            BlobInfoOperand::MarkInvalid { .. } => {}
            BlobInfoOperand::MarkMetadataStored(stored) => self.row.is_metadata_stored = stored,
            BlobInfoOperand::ChangeStatus {
                change_type,
                change_info: info,
            } => match change_type {
                ChangeType::Register => self.register(&info)?,
                ChangeType::Certify => {
                    if self.certify(&info)? {
                        self.set_certified(info.epoch, before);
                    }
                }
                ChangeType::Extend => self.extend(&info),
                ChangeType::Delete { was_certified } if info.deletable => {
                    self.remove_deletable(was_certified);
                }
                // A permanent object cannot be deleted.
                ChangeType::Delete { .. } => {}
            },
            BlobInfoOperand::DeletableExpired { was_certified } => {
                self.remove_deletable(was_certified);
            }
            BlobInfoOperand::PermanentExpired { was_certified } => {
                self.remove_permanent(was_certified);
            }
            BlobInfoOperand::PooledBlobChangeStatus {
                change_type,
                change_info: info,
            } => match change_type {
                ChangeType::Register => {
                    increment(&mut self.pooled_total, "count_pooled_refs_total")?;
                }
                ChangeType::Certify => {
                    if self.pooled_total > self.pooled_certified {
                        self.pooled_certified += 1;
                        self.set_certified(info.epoch, before);
                    }
                }
                // A pooled object ends with its pool, whose end epoch is in `storage_pool_info`.
                ChangeType::Extend => {}
                ChangeType::Delete { was_certified } => self.remove_pooled(was_certified),
            },
            BlobInfoOperand::PoolExpired { was_certified, .. } => self.remove_pooled(was_certified),
        }
        Ok(())
    }

    fn register(&mut self, info: &ChangeInfo) -> Result<(), ApplyError> {
        if !info.deletable {
            let total = &mut self.row.permanent_total;
            return add_permanent(total, info, "permanent_total.count");
        }
        let row = &mut self.row;
        increment(&mut row.count_deletable_total, "count_deletable_total")?;
        raise(&mut row.latest_seen_deletable_registered_end_epoch, info);
        Ok(())
    }

    /// Counts a certified object. Returns `false`, and changes nothing, if no registered object is
    /// left to certify.
    fn certify(&mut self, info: &ChangeInfo) -> Result<bool, ApplyError> {
        let row = &mut self.row;
        if info.deletable {
            if row.count_deletable_total <= row.count_deletable_certified {
                return Ok(false);
            }
            row.count_deletable_certified += 1;
            raise(&mut row.latest_seen_deletable_certified_end_epoch, info);
            return Ok(true);
        }
        let certified = row.permanent_certified.map_or(0, |it| it.count.get());
        let fits = row.permanent_total.is_some_and(|total| {
            info.end_epoch <= total.end_epoch && certified < total.count.get()
        });
        if fits {
            let certified = &mut row.permanent_certified;
            add_permanent(certified, info, "permanent_certified.count")?;
        }
        Ok(fits)
    }

    fn extend(&mut self, info: &ChangeInfo) {
        let row = &mut self.row;
        if info.deletable {
            raise(&mut row.latest_seen_deletable_registered_end_epoch, info);
            raise(&mut row.latest_seen_deletable_certified_end_epoch, info);
            return;
        }
        let permanent = [&mut row.permanent_total, &mut row.permanent_certified];
        for permanent in permanent.into_iter().flatten() {
            extend_permanent(permanent, info);
        }
    }

    fn remove_deletable(&mut self, was_certified: bool) {
        let row = &mut self.row;
        decrement(&mut row.count_deletable_total);
        if was_certified {
            decrement(&mut row.count_deletable_certified);
        }
        if row.count_deletable_total == 0 {
            row.latest_seen_deletable_registered_end_epoch = None;
        }
        // An extension may have set this epoch while no object was certified. It then stays, as in
        // a node.
        if was_certified && row.count_deletable_certified == 0 {
            row.latest_seen_deletable_certified_end_epoch = None;
        }
        self.unset_certified();
    }

    fn remove_permanent(&mut self, was_certified: bool) {
        remove_permanent(&mut self.row.permanent_total);
        if was_certified {
            remove_permanent(&mut self.row.permanent_certified);
        }
        self.unset_certified();
    }

    fn remove_pooled(&mut self, was_certified: bool) {
        if self.pooled_total == 0 {
            return;
        }
        decrement(&mut self.pooled_total);
        if was_certified {
            decrement(&mut self.pooled_certified);
        }
        self.unset_certified();
    }

    /// Updates `initial_certified_epoch` after a certification in `epoch`. The stored epoch is kept
    /// if it is earlier, unless `before` shows that the certified objects it stands for have ended
    /// by `epoch`.
    fn set_certified(&mut self, epoch: Epoch, before: &BlobInfo) {
        let since = &mut self.row.initial_certified_epoch;
        let known = since.filter(|_| before.is_certified_at(epoch));
        *since = Some(known.map_or(epoch, |since| since.min(epoch)));
    }

    /// Clears `initial_certified_epoch` after a removal, if no certified object is left.
    fn unset_certified(&mut self) {
        let row = &mut self.row;
        if row.count_deletable_certified == 0
            && row.permanent_certified.is_none()
            && self.pooled_certified == 0
        {
            row.initial_certified_epoch = None;
        }
    }
}

fn increment(count: &mut u32, field: &'static str) -> Result<(), ApplyError> {
    *count = count.checked_add(1).ok_or(ApplyError::Overflow { field })?;
    Ok(())
}

/// Subtracts 1. A count of 0 stays 0, as in a node.
fn decrement(count: &mut u32) {
    *count = count.saturating_sub(1);
}

/// Raises `end_epoch` to that of an event, if that is later.
fn raise(end_epoch: &mut Option<Epoch>, info: &ChangeInfo) {
    // `None` is below every epoch.
    *end_epoch = (*end_epoch).max(Some(info.end_epoch));
}

fn add_permanent(
    permanent: &mut Option<PermanentBlobInfo>,
    info: &ChangeInfo,
    field: &'static str,
) -> Result<(), ApplyError> {
    if let Some(permanent) = permanent {
        let count = permanent.count.checked_add(1);
        permanent.count = count.ok_or(ApplyError::Overflow { field })?;
        extend_permanent(permanent, info);
    } else {
        *permanent = Some(PermanentBlobInfo {
            count: NonZeroU32::MIN,
            end_epoch: info.end_epoch,
            event: info.status_event,
        });
    }
    Ok(())
}

/// Takes over end epoch and event, if the end epoch is later. Of several events with the same end
/// epoch the first stays.
fn extend_permanent(permanent: &mut PermanentBlobInfo, info: &ChangeInfo) {
    if info.end_epoch > permanent.end_epoch {
        permanent.end_epoch = info.end_epoch;
        permanent.event = info.status_event;
    }
}

fn remove_permanent(permanent: &mut Option<PermanentBlobInfo>) {
    *permanent = permanent.and_then(|permanent| {
        let count = NonZeroU32::new(permanent.count.get() - 1)?;
        Some(PermanentBlobInfo { count, ..permanent })
    });
}
