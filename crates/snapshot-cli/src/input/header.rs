//! The header of a snapshot made from a database: from the options, from what a node recorded in
//! its checkpoint, and the epoch from the name of the directory (`docs/lifecycle.md`, "Offline
//! serialization of a checkpoint").

use std::path::Path;

use clap::Args;
use snapshot_file::BoundaryRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{
    BlobId, CountedHeader, Epoch, EventCursor, EventId, FormatVersion, Framing, Header,
    SealedHeader, TransactionDigest,
};

use crate::args::{format_version, framing};
use crate::error::{CliError, Result};
use crate::output::{Escaped, Output, one_line};

#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Header options")]
pub(crate) struct HeaderArgs {
    /// Framing of the snapshot [default: sealed; for `convert`: the other framing]
    #[arg(long, value_parser = framing())]
    pub(crate) framing: Option<Framing>,
    /// Format version [default: the version of the input files or in the checkpoint's BOUNDARY
    /// file, or else 1]
    #[arg(long, value_name = "VERSION", value_parser = format_version())]
    pub(crate) format_version: Option<FormatVersion>,
    /// Epoch at whose start the snapshot is taken [default: from the directory name,
    /// checkpoint_epoch_<N>]
    #[arg(long, value_name = "N")]
    pub(crate) epoch: Option<Epoch>,
    #[command(flatten)]
    pub(crate) cursor: CursorArgs,
    /// Blob ID of the previous snapshot (sealed framing only)
    // URL-safe base64 may begin with a hyphen.
    #[arg(long, value_name = "BLOB_ID", allow_hyphen_values = true)]
    pub(crate) prev_snapshot_blob_id: Option<BlobId>,
}

/// The event cursor, from which a node resumes.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(crate) struct CursorArgs {
    /// Event cursor: transaction digest of the event that started the epoch
    #[arg(long, value_name = "BASE58", requires = "event_seq")]
    event_tx_digest: Option<TransactionDigest>,
    /// Event cursor: sequence number of that event in its transaction
    #[arg(long, value_name = "N", requires = "event_tx_digest")]
    event_seq: Option<u64>,
    /// Event cursor: index of the next event to process
    #[arg(long, value_name = "N")]
    pub(crate) next_event_index: Option<u64>,
}

impl CursorArgs {
    fn new(event: Option<EventId>, next_event_index: Option<u64>) -> Self {
        Self {
            event_tx_digest: event.map(|event| event.tx_digest),
            event_seq: event.map(|event| event.event_seq),
            next_event_index,
        }
    }

    pub(crate) fn event_id(&self) -> Option<EventId> {
        // clap requires both options or neither.
        Some(EventId {
            tx_digest: self.event_tx_digest?,
            event_seq: self.event_seq?,
        })
    }

    pub(crate) const fn is_given(&self) -> bool {
        self.event_seq.is_some() || self.next_event_index.is_some()
    }
}

impl HeaderArgs {
    /// Refuses options that contradict each other, before anything is opened.
    pub(crate) fn check(&self) -> Result<()> {
        let may_be_recorded = !self.cursor.is_given() && self.prev_snapshot_blob_id.is_none();
        if self.framing == Some(Framing::Counted) && may_be_recorded {
            // The counted format requires an event cursor, which the node may have recorded in its
            // checkpoint.
            return Ok(());
        }
        self.header(Epoch::default()).map(drop)
    }

    pub(crate) const fn is_given(&self) -> bool {
        self.framing.is_some()
            || self.format_version.is_some()
            || self.epoch.is_some()
            || self.cursor.is_given()
            || self.prev_snapshot_blob_id.is_some()
    }

    /// The format version of a snapshot of the database at `path`. `like` is the newest version
    /// among the inputs that the database is compared with.
    pub(crate) fn version(&self, path: &Path, like: Option<FormatVersion>) -> FormatVersion {
        self.format_version
            .or_else(|| recorded_version(path).max(like))
            .unwrap_or_default()
    }

    /// The header of a snapshot of the database at `path`. Warnings say what is doubtful about it.
    pub(crate) fn resolve(&self, path: &Path, out: &mut Output) -> Result<Header> {
        if !path.join("CURRENT").exists() {
            // There is no database, which is the error to report. Warnings about its header would
            // distract from it.
            return self.header(self.epoch.unwrap_or_default());
        }
        let record_path = path.join(BoundaryRecord::FILE);
        let file = Escaped(record_path.display());
        let record = BoundaryRecord::read_versioned(path).unwrap_or_else(|error| {
            out.warn(format_args!(
                "{file}: {}; its event cursor and format version are not used",
                one_line(&error)
            ));
            None
        });
        let record = record.map(|(record, _)| record);
        let epoch = self.epoch_of(path, record.as_ref(), out);
        let mut fields = *self;
        match record.filter(|_| !self.cursor.is_given()) {
            Some(record) if record.epoch == epoch => {
                let index = record.event_cursor().element_index;
                fields.cursor = CursorArgs::new(Some(record.event_id), Some(index));
            }
            Some(record) => out.warn(format_args!(
                "{file} is for epoch {}, so its event cursor is not used for epoch {epoch}",
                record.epoch
            )),
            None => {}
        }
        fields.header(epoch)
    }

    fn header(&self, epoch: Epoch) -> Result<Header> {
        let (event_id, index) = (self.cursor.event_id(), self.cursor.next_event_index);
        if self.framing != Some(Framing::Counted) {
            if event_id.is_some() && index.is_none() {
                return Err(CliError::usage(
                    "--event-tx-digest and --event-seq require --next-event-index: an event cursor \
                     consists of all three",
                ));
            }
            return Ok(Header::Sealed(SealedHeader {
                event_cursor: EventCursor {
                    event_id,
                    element_index: index.unwrap_or_default(),
                },
                prev_snapshot_blob_id: self.prev_snapshot_blob_id.unwrap_or(BlobId::ZERO),
                ..SealedHeader::offline(epoch)
            }));
        }
        if self.prev_snapshot_blob_id.is_some() {
            return Err(CliError::usage(
                "a counted file cannot store the previous snapshot's blob ID: omit \
                 --prev-snapshot-blob-id, or use --framing sealed",
            ));
        }
        let missing = match (event_id, index) {
            (Some(event_id), Some(next_event_index)) => {
                return Ok(Header::Counted(CountedHeader {
                    epoch,
                    event_id,
                    next_event_index,
                }));
            }
            (Some(_), None) => "--next-event-index",
            (None, Some(_)) => "--event-tx-digest, --event-seq",
            (None, None) => "--event-tx-digest, --event-seq, --next-event-index",
        };
        Err(CliError::usage(format!(
            "a counted file requires the event cursor: add {missing}, or use --framing sealed"
        )))
    }

    /// The header for the content of the snapshot `from`: with what the options add, and by default
    /// in the other framing.
    pub(crate) fn converted(&self, from: &Header) -> Result<Header> {
        let cursor = from.event_cursor();
        // An index of 0 without an event is that of a snapshot made offline, whose cursor is
        // unknown.
        let index = (cursor != EventCursor::default()).then_some(cursor.element_index);
        let event = reconcile("--event-tx-digest", self.cursor.event_id(), cursor.event_id)?;
        let index = reconcile("--next-event-index", self.cursor.next_event_index, index)?;
        reconcile("--epoch", self.epoch, Some(from.epoch()))?;
        let given = self.prev_snapshot_blob_id;
        let (other, recorded) = match from {
            Header::Sealed(header) => (Framing::Counted, header.prev_snapshot_blob_id),
            Header::Counted(_) => (Framing::Sealed, BlobId::ZERO),
        };
        let known = Some(recorded).filter(|recorded| *recorded != BlobId::ZERO);
        let previous = reconcile("--prev-snapshot-blob-id", given, known)?;
        let framing = self.framing.unwrap_or(other);
        Self {
            framing: Some(framing),
            cursor: CursorArgs::new(event, index),
            // The counted format drops the blob ID that `from` has, and refuses one that an option
            // gives.
            prev_snapshot_blob_id: match framing {
                Framing::Sealed => previous,
                Framing::Counted => given,
            },
            ..*self
        }
        .header(from.epoch())
    }

    fn epoch_of(&self, path: &Path, record: Option<&BoundaryRecord>, out: &mut Output) -> Epoch {
        let shown = Escaped(path.display());
        let named = epoch_from_name(path).or(record.map(|record| record.epoch));
        match (self.epoch, named) {
            (Some(given), Some(named)) if given != named => out.warn(format_args!(
                "--epoch {given} overrides epoch {named} of {shown}"
            )),
            (None, None) => out.warn(format_args!(
                "cannot infer the epoch from the directory name {shown} (expected \
                 checkpoint_epoch_<N>): using epoch 0; set --epoch to compare it with other nodes"
            )),
            _ => {}
        }
        self.epoch.or(named).unwrap_or_default()
    }
}

/// The value that `option` gives, or the one found in the header. They must not contradict each
/// other.
fn reconcile<T: PartialEq + std::fmt::Display>(
    option: &'static str,
    given: Option<T>,
    found: Option<T>,
) -> Result<Option<T>> {
    match (given, found) {
        (Some(given), Some(found)) if given != found => Err(CliError::usage(format!(
            "{option} {given} contradicts the snapshot's header, which has {found}: omit the option"
        ))),
        (given, found) => Ok(given.or(found)),
    }
}

/// The format version that the node recorded in its checkpoint.
pub(crate) fn recorded_version(path: &Path) -> Option<FormatVersion> {
    let (_, version) = BoundaryRecord::read_versioned(path).ok()??;
    Some(version)
}

/// The note for a database whose format version was neither given nor recorded.
pub(crate) const ASSUMED_VERSION: &str = "databases are read as format version 1; to compare with \
    a version 2 snapshot, pass --format-version 2";

/// The epoch of a checkpoint, by its name or by what the node recorded in it.
pub(crate) fn epoch_of_checkpoint(path: &Path) -> Option<Epoch> {
    let recorded = || BoundaryRecord::read_versioned(path).ok().flatten();
    epoch_from_name(path).or_else(|| Some(recorded()?.0.epoch))
}

/// The epoch in the name of a checkpoint. As `.`, `..` and links have none, it can also come from
/// the canonical path.
fn epoch_from_name(path: &Path) -> Option<Epoch> {
    let epoch = |path: &Path| {
        let name = ArtifactName::parse(path.file_name()?.to_str()?)?;
        (name.kind == ArtifactKind::Checkpoint && !name.unfinished).then_some(name.epoch)
    };
    epoch(path).or_else(|| epoch(&path.canonicalize().ok()?))
}
