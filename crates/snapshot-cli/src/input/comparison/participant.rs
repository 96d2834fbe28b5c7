//! What `compare`, `report` and `digest` know about an input before they vote: the moment of its
//! rows, and the node that it is from.

use std::path::{Path, PathBuf};

use snapshot_file::RestoreRecord;
use snapshot_file::filesystem::parent;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{ChunkPosition, Epoch, Header};
use snapshot_tools::fingerprint::{InputKind, VersionedFingerprint};
use snapshot_tools::header::{HeaderFacts, Origin};

use crate::args::SNAPSHOTS;
use crate::input::database::moment::Moment;
use crate::input::node::artifacts::RENAMED_BY_RESTORE;
use crate::source::InputPath;

/// A snapshot, a database or a fingerprint that was read and is to be compared.
#[derive(Clone, Debug)]
pub(crate) struct Participant {
    pub(super) name: String,
    pub(super) header: Header,
    /// The epoch that the input claims to start. A node's database claims none, and neither does a
    /// file with the placeholder epoch 0.
    pub(crate) epoch: Option<Epoch>,
    pub(super) moment: Moment,
    pub(super) home: Option<Home>,
    /// Whether a fingerprint was left out because it may be this input's own.
    pub(crate) may_be_two_nodes: bool,
}

/// The place of an input among the files of its node.
#[derive(Clone, Debug)]
pub(super) struct Home {
    /// The directory in which the node keeps its snapshots and checkpoints.
    pub(super) dir: PathBuf,
    pub(super) form: Form,
    /// False for the path in a fingerprint, because most nodes use the same paths.
    pub(super) is_certain: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Snapshot,
    Checkpoint,
    Database,
}

impl Participant {
    /// A snapshot or database on this machine.
    pub(crate) fn new(source: &InputPath, header: Header, moment: Moment) -> Self {
        let (origin, home) = match source {
            InputPath::Database(path) => (Origin::Assumed, Home::of(path, true)),
            InputPath::File(path) => (Origin::Found, Home::of(path, false)),
            InputPath::Stdin | InputPath::Special(_) => (Origin::Found, None),
        };
        Self {
            name: source.name(),
            epoch: HeaderFacts::new(&header, origin).epoch(),
            header,
            moment,
            home,
            may_be_two_nodes: false,
        }
    }

    /// A fingerprint that was read from `source`.
    pub(crate) fn of_document(source: &InputPath, document: &VersionedFingerprint) -> Self {
        let is_database = document.kind == InputKind::Database;
        let origin = if is_database {
            Origin::Assumed
        } else {
            Origin::Found
        };

        // A relative path may start in the document's directory, or in the current directory.
        let mut path = source.path().with_file_name(&document.input);
        if !path.exists() {
            path = PathBuf::from(&document.input);
        }
        let home = Home::of(&path, is_database).map(|home| Home {
            is_certain: false,
            ..home
        });

        Self {
            name: source.name(),
            header: document.header,
            epoch: HeaderFacts::new(&document.header, origin).epoch(),
            moment: Moment::of_snapshot((&document.header).into()),
            home,
            may_be_two_nodes: false,
        }
    }

    pub(super) fn chunk(&self) -> ChunkPosition {
        self.header.chunk()
    }

    /// The epoch that a node's database records.
    pub(super) fn recorded_epoch(&self) -> Option<Epoch> {
        match self.moment {
            Moment::Database(position) => position.epoch(),
            _ => None,
        }
    }
}

impl Home {
    /// `None` for a file whose name a node does not use, because it may be any node's.
    fn of(path: &Path, is_database: bool) -> Option<Self> {
        // The target of a symlink shows the node better than the directory of the link.
        let target = resolved(path);
        let by_name = [target.as_path(), path]
            .into_iter()
            .find_map(|path| Some((parent(path), form_by_name(path)?)));

        let (dir, form) = match by_name {
            Some((dir, form)) => (resolved(dir), form),
            None if is_database => (resolved(&target.join(SNAPSHOTS)), Form::Database),
            None => return None,
        };
        Some(Self {
            dir,
            form,
            is_certain: true,
        })
    }
}

/// The canonical path, or `path` itself if it does not exist on this machine.
fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// The form of `path`, if it has a name that a node or a restore gives to its files.
fn form_by_name(path: &Path) -> Option<Form> {
    let name = path.file_name()?.to_str()?;
    if name == RestoreRecord::SNAPSHOT {
        return Some(Form::Snapshot);
    }

    let name = name.strip_suffix(".zst").unwrap_or(name);
    let original = name.split(RENAMED_BY_RESTORE).next()?;
    match ArtifactName::parse(original)?.kind {
        ArtifactKind::Snapshot => Some(Form::Snapshot),
        ArtifactKind::Checkpoint => Some(Form::Checkpoint),
        ArtifactKind::Attestation => None,
    }
}
