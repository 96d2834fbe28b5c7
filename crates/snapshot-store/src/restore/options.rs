//! The options of a restore, and where in the event stream a node resumes after it.

use std::fmt;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread;

use node_tables::StoredEventCursor;
use rocksdb::Options;
use snapshot_format::{ContentDigest, Digest, Epoch, EventId, Header};

use crate::database::WalRecovery;

/// How a snapshot is restored, and what is expected of it.
#[derive(Clone, Debug, Default)]
pub struct RestoreOptions {
    /// The expected digest of the rows.
    pub expect_content: Option<ContentDigest>,
    /// The expected digest of the file.
    pub expect_digest: Option<Digest>,
    /// The expected epoch.
    pub expect_epoch: Option<Epoch>,
    /// Whether the target is the database of a stopped node, whose blob info tables are replaced.
    /// Its other column families stay as they are.
    pub replace_tables: bool,
    /// Whether to keep the old database as `<name>.old`.
    pub keep_old: bool,
    /// What to do with damaged write-ahead logs of the target.
    pub wal_recovery: WalRecovery,
    /// The node's RocksDB options for the column families that are not replaced.
    pub other_families: OtherFamilies,
    /// The event cursor, for a snapshot that has none.
    pub cursor: ToldCursor,
    /// Whether to replace tables even if the event cursor is unknown, so that the node cannot
    /// resume from them.
    pub without_cursor: bool,
    /// The index of the first event that the node can still get.
    pub first_available_event: Option<u64>,
    /// The number of threads; by default one more than there are processors, up to [`MAX_THREADS`].
    pub threads: Option<NonZeroUsize>,
}

/// The default maximum number of threads. Each takes some MiB of memory.
pub const MAX_THREADS: usize = 4;

impl RestoreOptions {
    /// Returns the number of threads to use. The default is one more than the number of processors,
    /// because a thread that finishes a file waits for the disk.
    pub(super) fn threads(&self) -> usize {
        let processors = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let default = (processors + 1).min(MAX_THREADS);
        self.threads.map_or(default, NonZeroUsize::get)
    }
}

/// The node's own RocksDB options for column families that a restore leaves alone. Only a column
/// family with a custom comparator needs them.
#[derive(Clone, Default)]
pub struct OtherFamilies(Option<Arc<OptionsByName>>);

type OptionsByName = dyn Fn(&str) -> Option<Options> + Send + Sync;

impl OtherFamilies {
    /// Wraps the function `of`, which takes the name of a column family and returns its options, or
    /// `None` if the default options suffice.
    pub fn new(of: impl Fn(&str) -> Option<Options> + Send + Sync + 'static) -> Self {
        Self(Some(Arc::new(of)))
    }

    pub(super) fn of(&self, name: &str) -> Option<Options> {
        let options_by_name = self.0.as_ref()?;
        options_by_name(name)
    }
}

impl fmt::Debug for OtherFamilies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OtherFamilies")
    }
}

/// The parts of the event cursor that the caller supplies. They complete the cursor in the
/// snapshot's header, and must not contradict it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ToldCursor {
    /// The event that began the epoch.
    pub event_id: Option<EventId>,
    /// The index of the event after it, as in a snapshot's header.
    pub next_event_index: Option<u64>,
}

/// Why a [`ToldCursor`] cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum CursorError {
    #[error("the given event cursor differs from the snapshot's: omit it")]
    Contradicts,
    #[error("the snapshot has no event index: give the index of the next event as well")]
    NoIndex,
    #[error(
        "the snapshot has no event cursor: replacing the tables would delete the node's cursor, \
         and the node could not resume"
    )]
    Unknown,
    #[error("the snapshot has no event ID: give the event's transaction digest and number as well")]
    NoEvent,
}

impl ToldCursor {
    /// Combines this cursor with the cursor in `header`, and returns the position at which the node
    /// resumes, or `None` if that position is unknown.
    pub(super) fn resume(&self, header: &Header) -> Result<Option<StoredEventCursor>, CursorError> {
        let header_cursor = header.event_cursor();
        // In a snapshot, index 0 without an event means that the cursor is unknown.
        let is_known = header_cursor.event_id.is_some() || header_cursor.element_index > 0;
        let header_index = is_known.then_some(header_cursor.element_index);

        let event_id = combine(header_cursor.event_id, self.event_id)?;
        let next_index = combine(header_index, self.next_event_index)?;
        match (event_id, next_index) {
            // The node replays the event that began the epoch, so it resumes one event earlier.
            (Some(event_id), Some(next_index)) => Ok(Some(StoredEventCursor::V1 {
                event_id,
                next_event_index: next_index.saturating_sub(1),
            })),
            (Some(_), None) => Err(CursorError::NoIndex),
            // An index without an event is a mistake only if the caller gave it.
            (None, Some(_)) if self.next_event_index.is_some() => Err(CursorError::NoEvent),
            (None, _) => Ok(None),
        }
    }
}

/// Returns whichever value is present. Fails if both are present and differ.
fn combine<T: PartialEq>(in_header: Option<T>, given: Option<T>) -> Result<Option<T>, CursorError> {
    match (in_header, given) {
        (Some(in_header), Some(given)) if in_header != given => Err(CursorError::Contradicts),
        (in_header, given) => Ok(in_header.or(given)),
    }
}
