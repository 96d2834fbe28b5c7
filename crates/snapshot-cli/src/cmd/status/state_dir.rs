//! The directory in which `status` keeps its results and downloads between runs.

use std::env;
use std::fs::{DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Read as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use snapshot_file::filesystem::{create_dirs, require_writable_dir};
use snapshot_file::publish::Replace;

use crate::error::{CliError, Result};
use crate::hint::chown;
use crate::output::{ForceArg, Output, OutputPath};

pub(super) const STATE_FILE: &str = "status.json";
/// The maximum size of the state file in bytes. One node needs less than 1 MiB.
const MAX_STATE: u64 = 64 << 20;

pub(super) struct StateDir(PathBuf);

impl StateDir {
    pub(super) fn find(given: Option<PathBuf>) -> Result<Self> {
        let dir = given
            .or_else(|| directory_in_variable("STATE_DIRECTORY"))
            .or_else(user_state_dir);
        match dir {
            Some(dir) => Ok(Self(dir)),
            None => homeless_state_dir().map(Self),
        }
    }

    /// The path of a file in the state directory, which is created if necessary.
    pub(super) fn file(&self, name: &str) -> Result<PathBuf> {
        prepare(&self.0).map_err(|error| self.unwritable(error))?;
        Ok(self.0.join(name))
    }

    fn unwritable(&self, cause: io::Error) -> CliError {
        let dir = &self.0;
        let is_denied = cause.kind() == ErrorKind::PermissionDenied;
        let mut error = CliError::scratch("write to the state directory", dir, cause);

        // The tool's own state directory holds nothing else, so its owner can be changed.
        let is_ours =
            (dir.ends_with("blob-snapshot") && dir.exists()) || dir.join(STATE_FILE).exists();
        if is_ours && is_denied {
            let dir = dir.canonicalize().unwrap_or_else(|_| dir.clone());
            error = error.advise(format!("change its owner with {}", chown(&dir)));
        }
        error.advice = error.advice.and("--state selects another directory");
        error
    }

    pub(super) fn write(&self, name: &str, text: &str, out: &mut Output) -> Result<()> {
        let replace = Replace::Allow;
        OutputPath::of(self.file(name)?).write_whole(text.as_bytes(), ForceArg { replace }, out)
    }

    /// The state in the file `name`. A missing or corrupt file counts as empty.
    pub(super) fn load<T: DeserializeOwned + Default>(&self, name: &str) -> T {
        let Ok(file) = File::open(self.0.join(name)) else {
            return T::default();
        };
        serde_json::from_reader(BufReader::new(file.take(MAX_STATE))).unwrap_or_default()
    }

    pub(super) fn save(&self, name: &str, state: &impl Serialize, out: &mut Output) -> Result<()> {
        let json = serde_json::to_string(state).map_err(io::Error::from)?;
        self.write(name, &json, out)
    }
}

/// Creates `dir` if necessary, and fails unless it is writable.
fn prepare(dir: &Path) -> io::Result<()> {
    create_dirs(dir)?;
    require_writable_dir(dir)
}

/// The first absolute path in an environment variable. systemd may list several.
fn directory_in_variable(name: &str) -> Option<PathBuf> {
    env::split_paths(&env::var_os(name)?).find(|path| path.is_absolute())
}

/// The state directory that the XDG specification gives this user, if it is writable.
fn user_state_dir() -> Option<PathBuf> {
    let base = match directory_in_variable("XDG_STATE_HOME") {
        Some(base) => base,
        None => env::home_dir()
            .filter(|home| home.is_dir())?
            .join(".local/state"),
    };
    let dir = base.join("blob-snapshot");
    prepare(&dir).ok()?;
    Some(dir)
}

/// The state directory of a user without a writable home directory, such as the node's user in the
/// official installation.
fn homeless_state_dir() -> Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    // Unlike /tmp, this directory survives a reboot.
    let mut base = PathBuf::from("/var/tmp");
    if require_writable_dir(&base).is_err() {
        base = env::temp_dir();
    }

    let dir = base.join(format!("blob-snapshot-{user}"));
    let _ = DirBuilder::new().mode(0o700).create(&dir);
    // Any user can create a file with this name.
    match dir.symlink_metadata() {
        Ok(found) if !found.is_dir() || found.uid() != user => Err(CliError::usage(format!(
            "this user has no writable home directory, and {} is not a directory that this user \
             owns: pass --state DIR",
            dir.display()
        ))),
        _ => Ok(dir),
    }
}
