//! Registers the merge operators of [`node_tables`] with RocksDB, and records the rows that cannot
//! be merged.
//!
//! An operator can only tell RocksDB that it failed. The read then fails with a corruption status
//! that names neither row nor cause, so the operators record both in [`MergeFailures`]. No panic
//! may leave an operator, since its caller is C++.

use std::any::Any;
use std::cell::Cell;
use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

#[doc(hidden)]
pub use node_tables::merge::{
    ApplyError, BlobInfoOperand, ChangeInfo, ChangeType, CursorOperand, MergeError,
    PerObjectOperand, PooledInfo, PooledOperand, StoragePoolOperand, aggregate, cursor, per_object,
    pooled, storage_pool,
};
use node_tables::{AnyFamily, ColumnFamily};
use rocksdb::{MergeOperands, Options};
use snapshot_file::with_causes;
use snapshot_format::ObjectId;

/// Gives `options` the merge operator of `column_family`, if it has one. Rows that cannot be merged
/// are recorded in `failures`.
pub fn register(options: &mut Options, column_family: ColumnFamily, failures: &MergeFailures) {
    register_any(options, column_family.into(), failures);
}

pub(crate) fn register_any(
    options: &mut Options,
    column_family: AnyFamily,
    failures: &MergeFailures,
) {
    set(options, column_family, failures.clone(), move |old, new| {
        column_family.merge(old, new)
    });
}

/// As [`register`], but a row that cannot be merged has an empty value, for readers that need the
/// keys of all rows.
pub(crate) fn register_for_keys(options: &mut Options, column_family: AnyFamily) {
    let merge = move |old: Option<&[u8]>, new: &MergeOperands| {
        Ok(column_family.merge(old, new).unwrap_or_default())
    };
    set(options, column_family, MergeFailures::new(), merge);
}

fn set<F>(options: &mut Options, column_family: AnyFamily, failures: MergeFailures, merge: F)
where
    F: Fn(Option<&[u8]>, &MergeOperands) -> Result<Vec<u8>, MergeError> + Send + Sync + 'static,
{
    let Some(name) = column_family.merge_operator_name() else {
        return;
    };
    let full_merge = move |key: &[u8], existing: Option<&[u8]>, operands: &MergeOperands| {
        // A merge shares nothing with the next one, so a panic leaves nothing half done.
        let merged = catch_unwind(AssertUnwindSafe(|| merge(existing, operands)));
        let merged = merged.unwrap_or_else(|panic| {
            let message = message(&*panic);
            Err(MergeError::Panicked { message })
        });
        let record = |cause| {
            failures.record(AnyMergeFailure {
                column_family,
                key: key.to_vec(),
                cause,
            });
        };
        merged.map_err(record).ok()
    };
    // Operands cannot be merged with each other without the row, so the partial merge always
    // declines.
    options.set_merge_operator(name, full_merge, |_, _, _| None);
}

fn message(panic: &(dyn Any + Send)) -> String {
    let literal = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    literal
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "no message".to_owned())
}

/// A row of any column family that could not be merged.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot merge the row {}", column_family.key_text(key))]
pub(crate) struct AnyMergeFailure {
    column_family: AnyFamily,
    key: Vec<u8>,
    #[source]
    cause: MergeError,
}

impl AnyMergeFailure {
    /// The released form, which exists for every column family that [`register`] takes.
    pub(crate) fn closed(&self) -> Option<MergeFailure> {
        Some(MergeFailure {
            column_family: self.column_family.closed()?,
            key: self.key.clone(),
            cause: self.cause.clone(),
        })
    }
}

/// A row that could not be merged.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct MergeFailure {
    pub column_family: ColumnFamily,
    pub key: Vec<u8>,
    pub cause: MergeError,
}

impl MergeFailure {
    /// A node panics whenever it reads such a row.
    pub(crate) const fn extends_unknown_pool(&self) -> bool {
        matches!(
            self.cause,
            MergeError::Apply {
                source: ApplyError::NoPool,
                ..
            }
        )
    }
}

impl fmt::Display for MergeFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (family, cause) = (self.column_family, with_causes(&self.cause));
        write!(f, "{} of {family}: {cause}", family.key_text(&self.key))
    }
}

/// Collects the failures of the merge operators of one database. Clones share them: the options of
/// each column family have one clone, and the reader has another.
#[derive(Clone, Debug, Default)]
pub struct MergeFailures {
    kept: Arc<Mutex<VecDeque<AnyMergeFailure>>>,
}

impl MergeFailures {
    /// The number of failures that are kept, the latest ones. A reader stops at one, and a few more
    /// show whether it is the only one. A damaged column family must not fill the memory.
    pub const CAPACITY: usize = 16;

    /// An empty collection.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// The latest failure.
    #[must_use]
    pub fn last(&self) -> Option<MergeFailure> {
        self.lock().back()?.closed()
    }

    /// The latest failure in one column family.
    #[must_use]
    pub fn last_in(&self, column_family: ColumnFamily) -> Option<MergeFailure> {
        self.last_in_any(column_family.into())?.closed()
    }

    pub(crate) fn last_in_any(&self, column_family: AnyFamily) -> Option<AnyMergeFailure> {
        self.lock()
            .iter()
            .rfind(|failure| failure.column_family == column_family)
            .cloned()
    }

    /// Removes and returns the kept failures, each row once, the latest last.
    #[must_use]
    pub fn take(&self) -> Vec<MergeFailure> {
        let kept = std::mem::take(&mut *self.lock());
        kept.iter().filter_map(AnyMergeFailure::closed).collect()
    }

    /// Keeps a failure. RocksDB may try a row several times; the row is kept once.
    fn record(&self, failure: AnyMergeFailure) {
        let is_same_row = |earlier: &AnyMergeFailure| {
            earlier.column_family == failure.column_family && earlier.key == failure.key
        };
        let mut kept = self.lock();
        kept.retain(|earlier| !is_same_row(earlier));
        if kept.len() >= Self::CAPACITY {
            kept.pop_front();
        }
        kept.push_back(failure);
    }

    /// Locks the list, also after a panic: no panic leaves it half changed.
    fn lock(&self) -> MutexGuard<'_, VecDeque<AnyMergeFailure>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

thread_local! {
    /// The operand that was skipped last. RocksDB merges on the thread that reads, so only the
    /// cursor of that thread sees it.
    static SKIPPED: Cell<Option<Box<SkippedOperand>>> = const { Cell::new(None) };
}

/// An operand that a node's own merge operator skipped because it could not be read or applied. The
/// row then differs from that of other nodes, and the digest of a snapshot alone would not show
/// why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SkippedOperand {
    /// The key of the row; empty if it is unknown.
    pub key: Vec<u8>,
    /// Why it was skipped.
    pub cause: String,
}

impl fmt::Display for SkippedOperand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match <[u8; ObjectId::LEN]>::try_from(self.key.as_slice()) {
            Ok(key) => write!(f, "row {}: {}", ObjectId::new(key), self.cause),
            Err(_) if self.key.is_empty() => write!(f, "row unknown: {}", self.cause),
            Err(_) => write!(f, "row {:02x?}: {}", self.key, self.cause),
        }
    }
}

/// To be called by a node's own merge operator whenever it skips an operand of the row `key`. A
/// snapshot of this row then fails and names it. Without this call, the snapshot would have a wrong
/// row.
pub fn note_skipped(key: &[u8], cause: impl fmt::Display) {
    let key = key.to_vec();
    let cause = cause.to_string();
    SKIPPED.set(Some(Box::new(SkippedOperand { key, cause })));
}

/// As [`note_skipped`], for callers that do not know the row's key. The reader adds the key if it
/// can.
pub fn note_skipped_operand(cause: impl fmt::Display) {
    note_skipped(&[], cause);
}

/// Takes the operand that was noted on this thread since the last call.
pub(crate) fn take_skipped() -> Option<Box<SkippedOperand>> {
    SKIPPED.take()
}

#[cfg(test)]
mod tests {
    use rocksdb::DB;

    use super::*;

    /// No operator can be made to panic from outside, so this one is made for it.
    #[test]
    fn a_panic_fails_the_row_and_stops_there() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let failures = MergeFailures::new();
        let mut options = Options::default();
        options.create_if_missing(true);
        options.set_max_file_opening_threads(1);
        let panics = |_: Option<&[u8]>, operands: &MergeOperands| {
            let text = operands.iter().map(String::from_utf8_lossy).collect();
            std::panic::panic_any::<String>(text)
        };
        let family = ColumnFamily::StoragePoolInfo;
        set(&mut options, family.into(), failures.clone(), panics);
        let db = DB::open(&options, dir.path()).expect("the database opens");
        db.merge(b"row", b"out of ").expect("the merge is written");
        db.merge(b"row", b"luck").expect("the merge is written");
        let read = db.get(b"row");
        assert!(read.is_err(), "{read:?}");
        let cause = MergeError::Panicked {
            message: "out of luck".to_owned(),
        };
        assert_eq!(failures.last().map(|failure| failure.cause), Some(cause));
    }
}
