//! The file `BOUNDARY` in a node's checkpoint, which says at which epoch boundary the checkpoint
//! was taken (`docs/lifecycle.md`, "Modes"). The node's hook writes it, and RocksDB ignores it.
//!
//! The tables do not show the boundary, because the event cursor in the database is not
//! deterministic there.

use std::fmt;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use snapshot_format::{
    BlobId, ChunkPosition, CountedHeader, Epoch, EventCursor, EventId, FormatVersion, Framing,
    Header, SealedHeader,
};

use crate::filesystem::if_exists;

/// The boundary a checkpoint was taken at.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BoundaryRecord {
    /// The epoch that begins.
    pub epoch: Epoch,
    /// The event that begins it.
    pub event_id: EventId,
    /// The index of that event.
    pub event_index: u64,
}

/// The content of the file.
#[derive(Serialize, Deserialize)]
struct Stored {
    #[serde(flatten)]
    record: BoundaryRecord,
    /// Absent for version 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    format_version: Option<FormatVersion>,
}

impl BoundaryRecord {
    /// The name of the file in the checkpoint.
    pub const FILE: &str = "BOUNDARY";

    /// Reads the record in the directory `checkpoint`, and the format version of the node's
    /// snapshot at that boundary; `None` if there is no record.
    ///
    /// # Errors
    ///
    /// If the file cannot be read; [`io::ErrorKind::InvalidData`] if it is not a record;
    /// [`io::ErrorKind::Unsupported`] if it has a format version or a field of newer software.
    pub fn read_versioned(checkpoint: &Path) -> io::Result<Option<(Self, FormatVersion)>> {
        let Some(found) = read_record::<Value>(&checkpoint.join(Self::FILE))? else {
            return Ok(None);
        };
        require_not_newer(&found)?;

        let stored = Stored::deserialize(&found)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let version = stored.format_version.unwrap_or_default();
        Ok(Some((stored.record, version)))
    }

    /// The content of the file, for a snapshot of `version`.
    ///
    /// # Errors
    ///
    /// None: the serializer cannot fail for these fields.
    pub fn encode_versioned(&self, version: FormatVersion) -> io::Result<Vec<u8>> {
        Ok(serde_json::to_vec(&Stored {
            record: *self,
            format_version: (version != FormatVersion::V1).then_some(version),
        })?)
    }

    /// The position from which a node continues: after the event that began the epoch.
    #[must_use]
    pub const fn event_cursor(&self) -> EventCursor {
        EventCursor {
            event_id: Some(self.event_id),
            element_index: self.event_index.saturating_add(1),
        }
    }

    /// The header of a snapshot that is made from the checkpoint.
    #[must_use]
    pub const fn header(&self, framing: Framing) -> Header {
        let cursor = self.event_cursor();
        match framing {
            Framing::Sealed => Header::Sealed(SealedHeader {
                epoch: self.epoch,
                event_cursor: cursor,
                prev_snapshot_blob_id: BlobId::ZERO,
                chunk: ChunkPosition::WHOLE,
            }),
            Framing::Counted => Header::Counted(CountedHeader {
                epoch: self.epoch,
                event_id: self.event_id,
                next_event_index: cursor.element_index,
            }),
        }
    }
}

/// Fails if the content `found` of a `BOUNDARY` file has an unknown format version or field. Either
/// may change which rows the snapshot of the checkpoint has.
fn require_not_newer(found: &Value) -> io::Result<()> {
    // The version comes first, because a newer one may change the other fields.
    if let Some(number) = found["format_version"].as_u64()
        && is_newer_version(number)
    {
        return Err(newer(format_args!("format version {number}")));
    }

    let mut known = json!({
        "epoch": null,
        "event_id": { "tx_digest": null, "event_seq": null },
        "event_index": null,
    });
    // An unknown field in place of a required one is a corrupt name.
    let has_required_fields = extra_field(&known, found).is_none();
    known["format_version"] = Value::Null;
    if has_required_fields && let Some(name) = extra_field(found, &known) {
        return Err(newer(format_args!("field {name:?}")));
    }
    Ok(())
}

fn is_newer_version(number: u64) -> bool {
    let mut known = FormatVersion::ALL.iter();
    known.all(|version| u64::from(version.number()) < number)
}

/// The first field of `value`, at any depth, that `other` does not have.
fn extra_field<'a>(value: &'a Value, other: &Value) -> Option<&'a str> {
    let mut fields = value.as_object()?.iter();
    fields.find_map(|(name, inner)| match other.get(name) {
        Some(other_inner) => extra_field(inner, other_inner),
        None => Some(name.as_str()),
    })
}

fn newer(unknown: fmt::Arguments<'_>) -> io::Error {
    let message = format!("it has the unknown {unknown}, so newer software wrote it");
    io::Error::new(io::ErrorKind::Unsupported, message)
}

/// Reads the small JSON file at `path`; `None` if there is none.
pub(crate) fn read_record<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    /// The maximum length in bytes that is read. A record has about 150.
    const MAX_LEN: u64 = 4096;

    let Some(found) = if_exists(fs::metadata(path))? else {
        return Ok(None);
    };
    // Opening a FIFO blocks until somebody writes to it.
    if !found.is_file() {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut text = Vec::new();
    File::open(path)?.take(MAX_LEN).read_to_end(&mut text)?;
    serde_json::from_slice(&text)
        .map(Some)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

impl fmt::Display for BoundaryRecord {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (epoch, index) = (self.epoch, self.event_index);
        write!(f, "epoch {epoch}, event {index}, {}", self.event_id)
    }
}
