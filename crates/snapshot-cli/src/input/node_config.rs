//! Reads the storage path and the chain from a node's `walrus-node.yaml`.
//!
//! The file can hold private keys and tokens, so no error quotes it, not even through the parser's message.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use snapshot_trust::{Network, plain_text};

use crate::error::{CliError, Result};

/// The longest file that is read, in bytes. A real one has about 10 KiB.
const MAX_LEN: u64 = 1 << 20;

pub(crate) struct NodeConfig {
    pub(crate) storage_path: PathBuf,
    /// `None` if the file has no `sui.system_object`.
    pub(super) network: Option<Network>,
    pub(super) endpoints: Vec<String>,
}

/// The keys that are read. Each release of the node changes some of the others.
#[derive(Deserialize)]
struct Keys {
    storage_path: Option<PathBuf>,
    sui: Option<SuiKeys>,
}

#[derive(Default, Deserialize)]
struct SuiKeys {
    rpc: Option<String>,
    additional_rpc_endpoints: Option<Vec<String>>,
    system_object: Option<String>,
}

impl NodeConfig {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let unusable = |cause: String| {
            CliError::new("config", cause).context(format_args!(
                "cannot use the node's configuration {}",
                path.display()
            ))
        };
        let mut bytes = Vec::new();
        let owner = File::open(path)
            .and_then(|file| {
                (&file).take(MAX_LEN + 1).read_to_end(&mut bytes)?;
                Ok(file.metadata()?.uid())
            })
            .map_err(|error| {
                unusable(error.to_string()).advise("run this as the node's user, or name the node's walrus-node.yaml with --config")
            })?;
        if bytes.len() as u64 > MAX_LEN {
            return Err(unusable("it exceeds the limit of 1 MiB".to_owned()));
        }
        let keys: Keys = serde_yaml_ng::from_slice(&plain_text(&bytes)).map_err(|error| {
            let line = error.location().map_or(1, |location| location.line());
            unusable(format!(
                "line {line} is not valid YAML, or has a value of the wrong type"
            ))
        })?;
        let storage_path = keys
            .storage_path
            .filter(|path| !path.as_os_str().is_empty());
        let mut storage_path =
            storage_path.ok_or_else(|| unusable("it has no storage_path".to_owned()))?;
        if let Ok(below) = storage_path.strip_prefix("~") {
            let home = home_of(owner).ok_or_else(|| {
                unusable("storage_path begins with ~, and the home directory of the node's user is unknown: write the full path".to_owned())
            })?;
            storage_path = home.join(below);
        }
        let sui = keys.sui.unwrap_or_default();
        let network = sui.system_object.map(|id| id.parse()).transpose();
        Ok(Self {
            storage_path,
            network: network.map_err(|_| {
                unusable("sui.system_object is not 0x and 64 hex digits".to_owned())
            })?,
            endpoints: sui
                .rpc
                .into_iter()
                .chain(sui.additional_rpc_endpoints.unwrap_or_default())
                .collect(),
        })
    }
}

/// The home directory of the node's user, who is the user of this command. For root, the file's `owner` stands in.
fn home_of(owner: u32) -> Option<PathBuf> {
    if owner == 0 || !rustix::process::geteuid().is_root() {
        return std::env::home_dir();
    }
    fs::read_to_string("/etc/passwd")
        .ok()?
        .lines()
        .find_map(|line| {
            let mut columns = line.split(':');
            (columns.nth(2)?.parse() == Ok(owner))
                .then(|| columns.nth(2))?
                .map(PathBuf::from)
        })
}
