//! Recognizes the errors that are evidence of lost writes. `advice/procedure.rs` decides what the
//! operator should do about them.

use std::error::Error;
use std::fmt::{self, Display, Formatter};
use std::iter;
use std::path::PathBuf;

use node_tables::merge::MergeError;
use snapshot_store::wal::{DamagedPart, Fault, WalError};
use snapshot_store::{OpenError, ScanError};

/// A running node writes to a deleted log, of which `path` is only an earlier copy.
#[derive(Debug)]
pub(crate) struct ReplacedLog {
    pub(crate) path: PathBuf,
}

impl Display for ReplacedLog {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} lacks the node's later writes, because the node has a deleted file of that name \
             open",
            self.path.display()
        )
    }
}

impl Error for ReplacedLog {}

/// Whether `error` or one of its sources is about a corrupt or missing log.
pub(crate) fn has_damaged_log(error: &(dyn Error + 'static)) -> bool {
    causes_of(error).any(|cause| {
        cause.is::<ReplacedLog>() || cause.downcast_ref().is_some_and(shows_damaged_log)
    })
}

/// Whether `error` or one of its sources is about a row that has a change without the write that
/// created the row. That remains after a node has started on a damaged WAL.
pub(crate) fn lacks_earlier_write(error: &(dyn Error + 'static)) -> bool {
    causes_of(error).any(|cause| {
        let merge_error = match cause.downcast_ref() {
            Some(ScanError::Merge { failure, .. }) => Some(&failure.cause),
            _ => cause.downcast_ref::<MergeError>(),
        };
        merge_error.is_some_and(MergeError::suggests_lost_writes)
    })
}

fn causes_of<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&cause| cause.source())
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
