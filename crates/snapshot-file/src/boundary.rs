//! The file `BOUNDARY` in a node's checkpoint, which says at which epoch boundary the checkpoint
//! was taken (`docs/hook.md`, "Modes"). The node's hook writes it, and RocksDB ignores it.
//!
//! The file is needed because the database's own event cursor does not identify the boundary: that
//! cursor can lag behind, by a different amount on each node.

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
    /// The event that begins the epoch.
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
        let Some(content) = read_record::<Value>(&checkpoint.join(Self::FILE))? else {
            return Ok(None);
        };
        require_not_newer(&content)?;

        let stored = Stored::deserialize(&content)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let version = stored.format_version.unwrap_or_default();
        Ok(Some((stored.record, version)))
    }

    /// The content of the file, for a snapshot of `version`.
    ///
    /// # Errors
    ///
    /// Never fails, because all fields can be serialized.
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

/// Fails if the `content` of a `BOUNDARY` file has an unknown format version or field. Neither can
/// be ignored, because it may change which rows belong in the checkpoint's snapshot.
fn require_not_newer(content: &Value) -> io::Result<()> {
    // Check the version first, because a newer version may have other fields.
    if let Some(number) = content["format_version"].as_u64()
        && is_newer_version(number)
    {
        return Err(newer_software_error(format_args!(
            "format version {number}"
        )));
    }

    // Only the names of these fields matter, not their values.
    let required_fields = json!({
        "epoch": null,
        "event_id": { "tx_digest": null, "event_seq": null },
        "event_index": null,
    });
    let lacks_required_field = extra_field(&required_fields, content).is_some();
    if lacks_required_field {
        // The file is corrupt rather than newer: an unknown field may be the missing field with a
        // damaged name. Deserialization reports the error.
        return Ok(());
    }

    let mut known_fields = required_fields;
    known_fields["format_version"] = Value::Null;
    if let Some(name) = extra_field(content, &known_fields) {
        return Err(newer_software_error(format_args!("field {name:?}")));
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

fn newer_software_error(unknown: fmt::Arguments<'_>) -> io::Error {
    let message = format!("it has the unknown {unknown}, so newer software wrote it");
    io::Error::new(io::ErrorKind::Unsupported, message)
}

/// Reads the small JSON file at `path`; `None` if there is none.
pub(crate) fn read_record<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    /// The maximum length in bytes that is read. A record has about 150.
    const MAX_LEN: u64 = 4096;

    let Some(metadata) = if_exists(fs::metadata(path))? else {
        return Ok(None);
    };
    // Opening a FIFO blocks until somebody writes to it.
    if !metadata.is_file() {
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
        let epoch = self.epoch;
        let index = self.event_index;
        write!(f, "epoch {epoch}, event {index}, {}", self.event_id)
    }
}
