//! The result of `digest` for one input: its line of text, and its JSON object.

use std::collections::BTreeMap;

use serde::Serialize;
use snapshot_format::{ContentDigest, Epoch, FormatVersion, InvalidBlobs};

use crate::input::{InputPath, ListReport, Participant};
use crate::output::{Escaped, SnapshotReport};

/// One input after it was read. Exactly one of `snapshot`, `invalid_blobs` and `error` is set.
#[derive(Debug, Default, Serialize)]
pub(super) struct InputReport {
    pub(super) path: String,
    pub(super) kind: &'static str,
    #[serde(skip)]
    pub(super) is_database: bool,
    /// Whether the input is a database whose event cursor is neither recorded nor given.
    #[serde(skip)]
    pub(super) is_cursor_unknown: bool,
    #[serde(flatten)]
    pub(super) snapshot: Option<SnapshotReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) invalid_blobs: Option<ListReport>,
    pub(super) error: Option<String>,
    /// The digest that is printed first, and compared: the content digest, the file digest with
    /// `--files`, or the digest of a list.
    #[serde(skip)]
    pub(super) digest: String,
    /// `None` for a database if neither its name nor an option has the epoch.
    #[serde(skip)]
    pub(super) epoch: Option<Epoch>,
    /// The epoch and event that decide which other inputs this input is compared with. `None`
    /// unless the input is a snapshot or a database.
    #[serde(skip)]
    pub(super) participant: Option<Participant>,
    /// The content digest in each format version up to the input's own. Older versions are left
    /// out if no comparison needs them.
    #[serde(skip)]
    pub(super) content_digests: BTreeMap<FormatVersion, ContentDigest>,
    /// A second report on the same checkpoint, in the counted framing. It is set if `--files`
    /// compares the checkpoint with inputs of both framings.
    #[serde(skip)]
    pub(super) as_counted: Option<Box<Self>>,
}

impl InputReport {
    /// A report that only names `source`.
    pub(super) fn new(source: &InputPath) -> Self {
        Self {
            path: source.name(),
            kind: source.kind(),
            is_database: matches!(source, InputPath::Database(_)),
            ..Self::default()
        }
    }

    pub(super) fn of_list(source: &InputPath, list: &InvalidBlobs) -> Self {
        Self {
            invalid_blobs: Some(list.into()),
            digest: list.digest().to_string(),
            epoch: Some(list.epoch()),
            ..Self::new(source)
        }
    }

    pub(super) fn failed(source: &InputPath, error: String) -> Self {
        Self {
            error: Some(error),
            ..Self::new(source)
        }
    }

    pub(super) fn version(&self) -> Option<FormatVersion> {
        self.snapshot.map(|snapshot| snapshot.version)
    }

    /// The content digest in `version`, which must not be newer than the input's own.
    pub(super) fn content_in(&self, version: FormatVersion) -> String {
        match self.content_digests.get(&version) {
            Some(content) => content.to_string(),
            // `--files` computes no content digest if all inputs can be compared by their bytes.
            // The file digest then takes its place.
            None => self.digest.clone(),
        }
    }

    /// The content digest in the input's own version.
    pub(super) fn content(&self) -> String {
        self.content_in(self.version().unwrap_or_default())
    }

    /// Whether the tables that both inputs have are equal.
    pub(super) fn has_same_rows_as(&self, other: &Self) -> bool {
        let older_version = self.version().min(other.version()).unwrap_or_default();
        self.content_in(older_version) == other.content_in(older_version)
    }

    /// The names and values of the header fields that are known.
    pub(super) fn header_fields(&self) -> Vec<(&'static str, String)> {
        let Some(snapshot) = &self.snapshot else {
            return Vec::new();
        };
        let mut known = Vec::new();
        for (name, value) in snapshot.versioned_header().fields() {
            if let Some(value) = value {
                known.push((name, value));
            }
        }
        known
    }

    /// The input's line with `--files`: the digest and the path.
    pub(super) fn short_line(&self) -> String {
        format!("{}  {}", self.digest, Escaped(&self.path))
    }

    /// The input's line without `--files`: the digest, the file digest, the epoch and the path.
    pub(super) fn line(&self) -> String {
        let digest = &self.digest;
        let name = Escaped(&self.path);
        let file_digest = match &self.snapshot {
            Some(snapshot) if !self.is_database => snapshot.digest.to_string(),
            _ => "-".to_owned(),
        };
        let epoch = match self.epoch {
            Some(epoch) => epoch.to_string(),
            None => "-".to_owned(),
        };
        format!("{digest}  {file_digest}  {epoch}  {name}")
    }
}
