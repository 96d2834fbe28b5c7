//! The errors of reading a table. Their constructors take any column family, and choose the
//! released variant if it can name that family.

use std::error::Error;

use node_tables::{AnyFamily, ColumnFamily};
use snapshot_format::ObjectId;

use crate::limits::LimitError;
use crate::merge::{AnyMergeFailure, MergeFailure, SkippedOperand};
use crate::rocks::{is_checksum_mismatch, missing_compression, without_compression};

/// Why a table could not be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum ScanError {
    #[error("table {table} was not opened")]
    NotOpened { table: ColumnFamily },
    #[error("cannot merge the row {failure}; {}", likely_cause(failure))]
    Merge {
        table: ColumnFamily,
        failure: Box<MergeFailure>,
    },
    /// The row differs from that of other nodes, as the node's own merge operator skipped an
    /// operand.
    #[error("{}", about_skipped(table.name(), operand))]
    Skipped {
        table: ColumnFamily,
        operand: Box<SkippedOperand>,
    },
    #[error(transparent)]
    Limit(#[from] LimitError),
    #[error("a scanning thread panicked; this is a bug, please report it")]
    Thread,
    #[error("cannot read {table}: {}", without_compression(method))]
    Compression { table: ColumnFamily, method: String },
    #[error(
        "cannot read {table} {}; {}",
        after.map_or_else(|| "from its start".to_owned(), |key| format!("after key {key}")),
        if source.to_string().contains("Input/output error") {
            "the disk has reported an error"
        } else {
            "the database is corrupt"
        }
    )]
    RocksDb {
        table: ColumnFamily,
        after: Option<ObjectId>,
        /// RocksDB's error. It is boxed because the node's hook, whose interface has no type of
        /// RocksDB, passes it on.
        source: Box<dyn Error + Send + Sync>,
    },
    /// Any of these failures, in a table that [`ColumnFamily`] cannot name.
    #[error("cannot read {table}")]
    LaterTable {
        table: &'static str,
        source: Box<dyn Error + Send + Sync>,
    },
}

fn about_skipped(table: &str, operand: &SkippedOperand) -> String {
    format!(
        "the node's merge operator skipped an operand of {table}, {operand}; its tables are \
         corrupt, or newer software wrote them"
    )
}

fn likely_cause(failure: &MergeFailure) -> &'static str {
    if failure.extends_unknown_pool() {
        return "the node lacks the event that created this pool, as after a start on an empty \
            database when the first events had expired";
    }
    "the database is corrupt, or newer software wrote it"
}

impl ScanError {
    /// Whether a block was read completely, and does not match its checksum. Unlike a missing or
    /// short file, this cannot result from a running node that deletes the file.
    #[doc(hidden)]
    #[must_use]
    pub fn is_checksum_mismatch(&self) -> bool {
        let (Self::RocksDb { source, .. } | Self::LaterTable { source, .. }) = self else {
            return false;
        };
        source.downcast_ref().is_some_and(is_checksum_mismatch)
    }

    pub(crate) fn not_opened(family: AnyFamily) -> Self {
        match family.closed() {
            Some(table) => Self::NotOpened { table },
            None => Self::later(
                family,
                "the database lacks it, or it was not opened; use an older format version",
            ),
        }
    }

    #[cold]
    pub(crate) fn skipped(family: AnyFamily, operand: Box<SkippedOperand>) -> Self {
        match family.closed() {
            Some(table) => Self::Skipped { table, operand },
            None => Self::later(family, about_skipped(family.name(), &operand)),
        }
    }

    pub(crate) fn merge(family: AnyFamily, failure: AnyMergeFailure) -> Self {
        match failure.closed() {
            Some(failure) => Self::Merge {
                table: failure.column_family,
                failure: Box::new(failure),
            },
            None => Self::later(family, failure),
        }
    }

    pub(crate) fn from_rocksdb(family: AnyFamily, source: rocksdb::Error) -> Self {
        match (family.closed(), missing_compression(&source)) {
            (Some(table), Some(method)) => Self::Compression { table, method },
            (Some(table), None) => Self::RocksDb {
                table,
                after: None,
                source: source.into(),
            },
            (None, Some(method)) => Self::later(family, without_compression(&method)),
            (None, None) => Self::later(family, source),
        }
    }

    fn later(family: AnyFamily, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::LaterTable {
            table: family.name(),
            source: source.into(),
        }
    }

    /// Adds the last key that was read, unless the error has one.
    #[must_use]
    pub(crate) fn after(mut self, key: Option<ObjectId>) -> Self {
        if let Self::RocksDb { after, .. } = &mut self {
            *after = after.or(key);
        }
        self
    }
}
