//! Reads the storage path and the chain from a node's `walrus-node.yaml`.
//!
//! The file can hold private keys and tokens, so no error quotes it, not even through the parser's message.

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use snapshot_trust::{Network, plain_text};

use crate::error::{CliError, Result};
use crate::file_kind::{FileKind, read_limited};
use crate::hint::passwd_field;

/// The longest file that is read, in bytes. A real one has about 10 KiB.
const MAX_LEN: usize = 1 << 20;
/// The time that the parser needs grows with the square of the nesting depth. A real file has about ten brackets.
const MAX_BRACKETS: usize = 1000;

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
            let context = format!("cannot use the node's configuration {}", path.display());
            (CliError::new("config", cause).context(context)).expecting(path, FileKind::NodeConfig)
        };
        let file = File::open(path).map_err(|error| {
            unusable(error.to_string()).advise(
                "run this as the node's user, or pass the node's walrus-node.yaml with --config",
            )
        })?;
        let bytes = read_limited(&file, MAX_LEN, FileKind::NodeConfig)
            .map_err(|error| unusable(error.to_string()))?;
        if bytes.iter().filter(|byte| b"[{".contains(byte)).count() > MAX_BRACKETS {
            return Err(unusable(format!(
                "it has more than {MAX_BRACKETS} opening brackets, the limit for a node's configuration"
            )));
        }
        let text = plain_text(&bytes);
        let keys: Keys = serde_yaml_ng::from_slice(&text)
            .map_err(|error| unusable(syntax_error(&text, &error)))?;
        let storage_path = keys
            .storage_path
            .filter(|path| !path.as_os_str().is_empty());
        let mut storage_path =
            storage_path.ok_or_else(|| unusable("it has no storage_path".to_owned()))?;
        if let Ok(below) = storage_path.strip_prefix("~") {
            let home = home_of(file.metadata().map_or(0, |it| it.uid())).ok_or_else(|| {
                unusable("storage_path begins with ~, and the home directory of the node's user is unknown: write the full path".to_owned())
            })?;
            storage_path = home.join(below);
        }
        if storage_path.to_string_lossy().contains('\u{a0}') && !storage_path.exists() {
            return Err(unusable(
                "storage_path has a no-break space: remove it".to_owned(),
            ));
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

/// Describes `error`. Editors and web pages leave characters that are hard to see, and the parser may fail at another line.
fn syntax_error(text: &[u8], error: &serde_yaml_ng::Error) -> String {
    let text = String::from_utf8_lossy(text);
    let found = text.lines().zip(1..).find_map(|(line, number)| {
        let is_control = |c: char| c.is_control() && !"\t\r".contains(c);
        let problem = match line.split('#').next()?.trim_matches(' ') {
            // These two are errors in a comment too.
            _ if line.contains(['\0', '\u{fffd}']) => "is not UTF-8: save the file as UTF-8",
            _ if line.contains(is_control) => "has a control character: remove it",
            line if line.starts_with('\t') => "is indented with a tab: use spaces",
            line if line.starts_with("```") => "is a Markdown fence: remove it",
            line if line.contains('\u{a0}') => "has a no-break space: replace it with a space",
            _ => return None,
        };
        Some(format!("line {number} {problem}"))
    });
    let line = error.location().map_or(1, |location| location.line());
    let message = error.to_string();
    let keys = [
        "storage_path",
        "sui",
        "rpc",
        "additional_rpc_endpoints",
        "system_object",
    ];
    let is_repeated = |key: &&str| message.contains(&format!("duplicate field `{key}`"));
    let repeated = keys.into_iter().find(is_repeated);
    let repeated = repeated.map(|key| format!("it has the key {key} twice: remove one"));
    found.or(repeated).unwrap_or_else(|| {
        format!("line {line} is not valid YAML, or has a value of the wrong type")
    })
}

/// The home directory of the node's user, who is the user of this command. For root, the file's `owner` stands in.
fn home_of(owner: u32) -> Option<PathBuf> {
    if owner == 0 || !rustix::process::geteuid().is_root() {
        return std::env::home_dir();
    }
    passwd_field(owner, 5).map(PathBuf::from)
}
