//! The directory in which `status` keeps its results and downloads between runs.

use std::env;
use std::fs::{DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::PathBuf;

use serde::Serialize;
use serde::de::DeserializeOwned;
use snapshot_file::filesystem::{create_dirs, require_writable_dir};
use snapshot_file::publish::Replace;

use crate::error::{CliError, Result};
use crate::hint::chown;
use crate::output::{Destination, ForceArg, Output};

const STATE_FILE: &str = "status.json";
/// The maximum size of the state file in bytes. One node needs less than 1 MiB.
const MAX_STATE: u64 = 64 << 20;

pub(crate) struct StateDir(PathBuf);

impl StateDir {
    pub(crate) fn find(given: Option<PathBuf>) -> Result<Self> {
        let variable = |name| env::split_paths(&env::var_os(name)?).find(|it| it.is_absolute());
        if let Some(dir) = given.or_else(|| variable("STATE_DIRECTORY")) {
            return Ok(Self(dir));
        }
        let home = env::home_dir().filter(|it| it.is_dir());
        let base = variable("XDG_STATE_HOME").or(home.map(|it| it.join(".local/state")));
        let is_writable = |dir: &PathBuf| create_dirs(dir).and(require_writable_dir(dir)).is_ok();
        let dir = base.map(|it| it.join("blob-snapshot")).filter(is_writable);
        dir.map_or_else(homeless_state_dir, Ok).map(Self)
    }

    /// The path of a file in the state directory, which is created if necessary.
    pub(crate) fn file(&self, name: &str) -> Result<PathBuf> {
        let dir = &self.0;
        create_dirs(dir)
            .and_then(|()| require_writable_dir(dir))
            .map_err(|error| {
                // The tool's own state directory holds nothing else, so its owner can be changed.
                let is_ours =
                    dir.ends_with("blob-snapshot") && dir.exists() || dir.join(STATE_FILE).exists();
                let is_denied = error.kind() == ErrorKind::PermissionDenied;
                let mut error = CliError::scratch("write to the state directory", dir, error);
                if is_ours && is_denied {
                    let dir = dir.canonicalize().unwrap_or_else(|_| dir.clone());
                    error = error.advise(format!("change its owner with {}", chown(&dir)));
                }
                error.advice = error.advice.and("--state selects another directory");
                error
            })?;
        Ok(dir.join(name))
    }

    pub(crate) fn write(&self, name: &str, text: &str, out: &mut Output) -> Result<()> {
        let replace = Replace::Allow;
        Destination::of(self.file(name)?).write_whole(text.as_bytes(), ForceArg { replace }, out)
    }

    /// The saved state. A missing or corrupt file counts as empty.
    pub(crate) fn load<T: DeserializeOwned + Default>(&self) -> T {
        let state = |file: File| serde_json::from_reader(BufReader::new(file.take(MAX_STATE))).ok();
        let file = File::open(self.0.join(STATE_FILE)).ok();
        file.and_then(state).unwrap_or_default()
    }

    pub(crate) fn save(&self, state: &impl Serialize, out: &mut Output) -> Result<()> {
        let json = serde_json::to_string(state).map_err(io::Error::from)?;
        self.write(STATE_FILE, &json, out)
    }
}

/// The state directory of a user without a writable home directory, such as the node's user in the official installation.
fn homeless_state_dir() -> Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let lasting = Some(PathBuf::from("/var/tmp")).filter(|it| require_writable_dir(it).is_ok());
    let dir = (lasting.unwrap_or_else(env::temp_dir)).join(format!("blob-snapshot-{user}"));
    let _ = DirBuilder::new().mode(0o700).create(&dir);
    // Any user can create a file with this name.
    match dir.symlink_metadata() {
        Ok(found) if !found.is_dir() || found.uid() != user => Err(CliError::usage(format!(
            "this user has no writable home directory, and {} is not a directory that this user owns: pass --state DIR",
            dir.display()
        ))),
        _ => Ok(dir),
    }
}
