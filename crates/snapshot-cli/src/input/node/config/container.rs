//! Guesses whether a configuration's paths belong to another file system, as a container's do on
//! its host.
//!
//! The sign is a file that the node needs to start, and that is near the configuration instead of
//! at its configured path. A backup on a new host looks the same, so the guess may only cause a
//! warning. No such file is opened: they hold private keys.

use std::fs;
use std::path::{Path, PathBuf};

use snapshot_file::RestoreRecord;
use snapshot_file::filesystem::{is_mount_point, is_same_file};

use super::yaml::Document;
use crate::advice::mount::resolved;
use crate::advice::storage_dir::has_database;

/// The settings that name files without which the node does not start.
const REQUIRED_FILES: [[&str; 2]; 3] = [
    ["protocol_key_pair", "path"],
    ["network_key_pair", "path"],
    ["sui", "wallet_config"],
];

/// A file that the node sees at one path, and this process at another.
#[derive(Debug)]
pub(super) struct MovedFile {
    pub(super) configured: PathBuf,
    pub(super) found: PathBuf,
}

/// The sign, if there is any, that `storage_path` is not the node's directory here.
pub(super) fn suspect(yaml: &Document, config: &Path, storage_path: &Path) -> Option<MovedFile> {
    // A file without keys was written for the host, and only has a copy of the section `sui`.
    let lacks = |setting| matches!(yaml.text(&[setting]), Ok(None));
    if lacks("protocol_key_pair") && lacks("network_key_pair") {
        return None;
    }

    REQUIRED_FILES
        .iter()
        .filter_map(|setting| yaml.text(setting).ok().flatten())
        .map(Path::new)
        // A file on the database's disk is lost with that disk.
        .filter(|file| file.is_absolute() && !file.starts_with(storage_path))
        .find_map(|file| MovedFile::find(file, config))
        .filter(|moved| moved.discredits(storage_path))
}

impl MovedFile {
    /// Looks for a missing file in the directory of `config`, and in the directory above.
    fn find(configured: &Path, config: &Path) -> Option<Self> {
        if !is_missing(configured) {
            return None;
        }

        let config = resolved(config);
        for volume in config.ancestors().skip(1).take(2) {
            for mount_point in configured.ancestors().skip(1) {
                let found = volume.join(configured.strip_prefix(mount_point).ok()?);
                if found.is_file() {
                    let configured = configured.to_owned();
                    return Some(Self { configured, found });
                }
            }
        }
        None
    }

    /// Whether `storage_path` is wrong too. It is right in a copy of the configuration that was
    /// edited for the host, and if the volume has the same path on both sides.
    fn discredits(&self, storage_path: &Path) -> bool {
        let here = resolved(storage_path);
        let shared_with_host = common_depth(&here, &self.found);
        let shared_with_container = common_depth(&here, &resolved(&self.configured));
        if shared_with_host > shared_with_container || is_mount_point(&here).unwrap_or(false) {
            return false;
        }
        if is_missing(storage_path) {
            return true;
        }

        // An operator may have created the directory, and an earlier run a database in it.
        let is_empty = fs::read_dir(storage_path).is_ok_and(|mut entries| entries.next().is_none());
        match self.counterpart_of(storage_path) {
            Some(other) if is_same_file(&other, storage_path) => false,
            _ if is_restored_but_unused(storage_path) => true,
            Some(other) => is_empty || has_database(&other),
            None => is_empty && shared_with_container > shared_with_host,
        }
    }

    /// The existing directory that the node would see as `path`, if that has moved with this file.
    pub(super) fn counterpart_of(&self, path: &Path) -> Option<PathBuf> {
        let mut pairs = self.configured.ancestors().zip(self.found.ancestors());
        let counterpart = pairs.find_map(|(inside, outside)| {
            let below = path.strip_prefix(inside).ok()?;
            Some(outside.join(below))
        });
        counterpart.filter(|directory| directory.is_dir())
    }
}

/// Whether a restore has created the database `db`, and no node has started on it.
fn is_restored_but_unused(db: &Path) -> bool {
    let created_by_node = ["events", "event_blob_writer"];
    db.join(RestoreRecord::FILE).exists()
        && created_by_node
            .iter()
            .all(|name| is_missing(&db.join(name)))
}

/// A path that this user may not look at is not missing.
fn is_missing(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

/// The number of leading components that two paths share.
fn common_depth(a: &Path, b: &Path) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}
