//! Chooses the header of a snapshot that is created from a database, or converted from a file.
//!
//! Options take precedence. For a database, the epoch otherwise comes from the name of its
//! directory, or else from the `BOUNDARY` file that a node writes into a checkpoint. That file also
//! has the event cursor and the format version (`docs/lifecycle.md`, "Offline serialization of a
//! checkpoint"). A conversion keeps the values of the original header.

use std::io;
use std::path::Path;

use clap::Args;
use snapshot_file::BoundaryRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{
    BlobId, CountedHeader, Epoch, EventCursor, EventId, FormatVersion, Framing, Header,
    SealedHeader, TransactionDigest,
};

use crate::args::{format_version, framing};
use crate::error::{CliError, FailureKind, Result};
use crate::hint::advice_on_access;
use crate::output::{Escaped, Output, one_line};
use crate::short_help::ShortHelp as _;

#[derive(Clone, Copy, Debug, Default, Args)]
#[command(next_help_heading = "Header options")]
pub(crate) struct HeaderArgs {
    /// Framing of the snapshot [default: sealed; for `convert`: the other framing]
    #[arg(long, value_parser = framing(), short_help = "Framing of the snapshot")]
    pub(crate) framing: Option<Framing>,
    /// Format version [default: the version of the input files or in the checkpoint's BOUNDARY
    /// file, or else 1]
    #[arg(long, value_name = "VERSION", value_parser = format_version())]
    #[arg(short_help = "Format version")]
    pub(crate) format_version: Option<FormatVersion>,
    /// Epoch at whose start the snapshot is taken [default: from the directory name,
    /// checkpoint_epoch_<N>]
    #[arg(long, value_name = "N")]
    #[arg(short_help = "Epoch at whose start the snapshot is taken")]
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

    /// These options, completed with the cursor `found` in a header. Fails if the two contradict
    /// each other.
    fn merged_with(&self, found: EventCursor) -> Result<Self> {
        // An index of 0 without an event means that the cursor is unknown, as in a snapshot that
        // was created offline.
        let is_known = found != EventCursor::default();
        let found_index = is_known.then_some(found.element_index);

        let event = reconcile("--event-tx-digest", self.event_id(), found.event_id)?;
        let index = reconcile("--next-event-index", self.next_event_index, found_index)?;
        Ok(Self::new(event, index))
    }
}

impl HeaderArgs {
    /// Refuses options that contradict each other, before anything is opened.
    pub(crate) fn check(&self) -> Result<()> {
        let only_cursor_is_missing = self.framing == Some(Framing::Counted)
            && !self.cursor.is_given()
            && self.prev_snapshot_blob_id.is_none();
        if only_cursor_is_missing {
            // The counted format requires an event cursor, which the node may have recorded in its
            // checkpoint.
            return Ok(());
        }

        // Building a header validates the options. The epoch does not affect that.
        self.header(Epoch::default())?;
        Ok(())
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

        let record = read_boundary(path, out)?;
        let epoch = self.epoch_of(path, record.as_ref(), out);

        if let (Some(given), Some(recorded)) = (self.format_version, recorded_version(path))
            && given < recorded
        {
            out.warn(format_args!(
                "{} is a checkpoint for format version {recorded}: dropping everything that \
                 version {given} cannot hold",
                Escaped(path.display())
            ));
        }

        if let Some(record) = record
            && record.epoch == epoch
            && self.cursor.is_given()
            && self.cursor.event_id() != Some(record.event_id)
        {
            out.warn(format_args!(
                "the event cursor options override the event {} in {}",
                record.event_id,
                Escaped(path.join(BoundaryRecord::FILE).display())
            ));
        }

        let mut fields = *self;
        if !self.cursor.is_given()
            && let Some(record) = record
        {
            if record.epoch == epoch {
                let index = record.event_cursor().element_index;
                fields.cursor = CursorArgs::new(Some(record.event_id), Some(index));
            } else {
                out.warn(format_args!(
                    "{} is for epoch {}, so its event cursor is not used for epoch {epoch}",
                    Escaped(path.join(BoundaryRecord::FILE).display()),
                    record.epoch
                ));
            }
        }
        fields.header(epoch)
    }

    /// The header that these options describe. Fails if they do not fit the framing.
    fn header(&self, epoch: Epoch) -> Result<Header> {
        match self.framing {
            Some(Framing::Counted) => self.counted_header(epoch).map(Header::Counted),
            Some(Framing::Sealed) | None => self.sealed_header(epoch).map(Header::Sealed),
        }
    }

    fn sealed_header(&self, epoch: Epoch) -> Result<SealedHeader> {
        let event_id = self.cursor.event_id();
        let index = self.cursor.next_event_index;
        if event_id.is_some() && index.is_none() {
            return Err(CliError::usage(
                "--event-tx-digest and --event-seq require --next-event-index: an event cursor \
                 consists of all three",
            ));
        }

        Ok(SealedHeader {
            event_cursor: EventCursor {
                event_id,
                element_index: index.unwrap_or_default(),
            },
            prev_snapshot_blob_id: self.prev_snapshot_blob_id.unwrap_or(BlobId::ZERO),
            ..SealedHeader::offline(epoch)
        })
    }

    fn counted_header(&self, epoch: Epoch) -> Result<CountedHeader> {
        if self.prev_snapshot_blob_id.is_some() {
            return Err(CliError::usage(
                "a counted file cannot store the previous snapshot's blob ID: omit \
                 --prev-snapshot-blob-id, or use --framing sealed",
            ));
        }

        let add = |missing: &str| {
            Err(CliError::usage(format!(
                "a counted file requires the event cursor: add {missing}, or use --framing sealed"
            )))
        };
        match (self.cursor.event_id(), self.cursor.next_event_index) {
            (Some(event_id), Some(next_event_index)) => Ok(CountedHeader {
                epoch,
                event_id,
                next_event_index,
            }),
            (Some(_), None) => add("--next-event-index"),
            (None, Some(_)) => add("--event-tx-digest, --event-seq"),
            (None, None) => add("--event-tx-digest, --event-seq, --next-event-index"),
        }
    }

    /// The header for a conversion of the snapshot with the header `from`, by default to the other
    /// framing. Options may add values that `from` lacks, but must not contradict it.
    pub(crate) fn converted(&self, from: &Header) -> Result<Header> {
        let cursor = self.cursor.merged_with(from.event_cursor())?;
        reconcile("--epoch", self.epoch, Some(from.epoch()))?;
        let given_id = self.prev_snapshot_blob_id;
        let merged_id = reconcile("--prev-snapshot-blob-id", given_id, previous_blob_id(from))?;

        let other_framing = match from {
            Header::Sealed(_) => Framing::Counted,
            Header::Counted(_) => Framing::Sealed,
        };
        let framing = self.framing.unwrap_or(other_framing);
        // A counted file cannot store the ID. The ID in `from` is dropped, but an ID from the
        // option is passed on, so that `header` rejects it.
        let prev_snapshot_blob_id = match framing {
            Framing::Sealed => merged_id,
            Framing::Counted => given_id,
        };

        let fields = Self {
            framing: Some(framing),
            cursor,
            prev_snapshot_blob_id,
            ..*self
        };
        fields.header(from.epoch())
    }

    /// The epoch for the database at `path`. Warns if the option overrides it. An unknown epoch is
    /// reported once the database is open, because that may record one.
    fn epoch_of(&self, path: &Path, record: Option<&BoundaryRecord>, out: &mut Output) -> Epoch {
        let found = epoch_from_name(path).or(record.map(|record| record.epoch));
        if let (Some(given), Some(found)) = (self.epoch, found)
            && given != found
        {
            out.warn(format_args!(
                "--epoch {given} overrides epoch {found} of {}",
                Escaped(path.display())
            ));
        }
        self.epoch.or(found).unwrap_or_default()
    }
}

/// The record in the `BOUNDARY` file of the checkpoint at `path`. A corrupt file causes a warning.
/// Fails if the file may be intact, but cannot be read or is newer than this release.
pub(super) fn read_boundary(path: &Path, out: &mut Output) -> Result<Option<BoundaryRecord>> {
    let error = match BoundaryRecord::read_versioned(path) {
        Ok(found) => return Ok(found.map(|(record, _version)| record)),
        Err(error) => error,
    };

    let file = path.join(BoundaryRecord::FILE);
    if error.kind() == io::ErrorKind::InvalidData {
        // The file is read both for the header and for the database's labels.
        out.warn_once(format!(
            "{}: {}; its event cursor and format version are not used",
            Escaped(file.display()),
            one_line(&error)
        ));
        return Ok(None);
    }

    let advice = match error.kind() {
        io::ErrorKind::Unsupported if error.raw_os_error().is_none() => {
            "upgrade blob-snapshot".to_owned()
        }
        kind => advice_on_access(&file, kind),
    };
    Err(CliError::new(FailureKind::Database, error)
        .context(format_args!("cannot read {}", file.display()))
        .advise(advice))
}

/// The previous snapshot's blob ID, if `header` has one. Zero means that it is unknown.
fn previous_blob_id(header: &Header) -> Option<BlobId> {
    match header {
        Header::Sealed(header) if header.prev_snapshot_blob_id != BlobId::ZERO => {
            Some(header.prev_snapshot_blob_id)
        }
        _ => None,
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

/// The format version that the node recorded in its checkpoint. If the record cannot be read,
/// opening the database fails.
pub(crate) fn recorded_version(path: &Path) -> Option<FormatVersion> {
    let (_, version) = BoundaryRecord::read_versioned(path).ok()??;
    Some(version)
}

/// The note for a database whose format version was neither given nor recorded.
pub(crate) const ASSUMED_VERSION: &str = "databases are read as format version 1, which omits the \
    marks of invalid blobs; to include them, or to compare with a version 2 snapshot, pass \
    --format-version 2";

/// The epoch of a checkpoint, by its name or by what the node recorded in it.
pub(crate) fn epoch_of_checkpoint(path: &Path) -> Option<Epoch> {
    if let Some(epoch) = epoch_from_name(path) {
        return Some(epoch);
    }
    let (record, _) = BoundaryRecord::read_versioned(path).ok()??;
    Some(record.epoch)
}

/// The epoch in the name of a checkpoint. As `.`, `..` and links have none, it can also come from
/// the canonical path.
pub(super) fn epoch_from_name(path: &Path) -> Option<Epoch> {
    let epoch = |path: &Path| {
        let name = ArtifactName::parse(path.file_name()?.to_str()?)?;
        (name.kind == ArtifactKind::Checkpoint && !name.unfinished).then_some(name.epoch)
    };
    epoch(path).or_else(|| epoch(&path.canonicalize().ok()?))
}
