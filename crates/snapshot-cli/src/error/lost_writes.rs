//! Recognizes the errors that are evidence of lost writes. `advice/procedure.rs` decides what the
//! operator should do about them.

use std::error::Error;
use std::iter;

use node_tables::merge::MergeError;
use snapshot_store::wal::{DamagedPart, Fault, WalError};
use snapshot_store::{OpenError, ScanError};

use crate::advice::procedure::LostWrites;

/// The evidence of lost writes in `error` or in one of its sources.
pub(crate) fn lost_writes_in(error: &(dyn Error + 'static)) -> Option<LostWrites> {
    for cause in iter::successors(Some(error), |&cause| cause.source()) {
        if cause.downcast_ref().is_some_and(shows_damaged_log) {
            return Some(LostWrites::DamagedLog);
        }

        let merge_error = match cause.downcast_ref() {
            Some(ScanError::Merge { failure, .. }) => Some(&failure.cause),
            _ => cause.downcast_ref::<MergeError>(),
        };
        if merge_error.is_some_and(MergeError::suggests_lost_writes) {
            return Some(LostWrites::BeforeLastStart);
        }
    }
    None
}

fn shows_damaged_log(error: &OpenError) -> bool {
    match error {
        // An incomplete last record is normal after a crash.
        OpenError::Log(WalError::TornTail { .. }) | OpenError::AheadOfLogs { torn: true, .. } => {
            false
        }
        // RocksDB does not read the padding of a block, and a newer RocksDB may know the type.
        OpenError::Log(WalError::Damaged {
            fault: Fault::Padding | Fault::UnknownType { .. },
            ..
        }) => false,

        OpenError::Log(error) => matches!(error.damaged_part(), Some((_, DamagedPart::Wal))),
        OpenError::AheadOfLogs { .. } | OpenError::UnrecoverableWal { .. } => true,
        _ => false,
    }
}
