//! Reads the storage path, the chain and the node's names from a node's `walrus-node.yaml`.
//!
//! The file can hold private keys and tokens, so no error quotes it, not even through the parser's
//! message.

mod yaml;

use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use snapshot_trust::{Network, plain_text};

use self::yaml::{Document, YamlError};
use crate::error::{CliError, Result};
use crate::file_kind::{FileKind, read_limited};
use crate::hint::{Advice, passwd_field};

/// The longest file that is read, in bytes. A real one has about 10 KiB.
const MAX_LEN: usize = 1 << 20;

/// The node's default for `storage_path`.
const DEFAULT_STORAGE_PATH: &str = "/opt/walrus/db";

/// The node's default for `public_port`.
const DEFAULT_PUBLIC_PORT: u16 = 9185;

/// The settings that tell one node from another. Each may be a placeholder.
#[derive(Clone, Debug, Default)]
pub(crate) struct NodeNames {
    pub(crate) storage_node_cap: Option<String>,
    pub(crate) public_host: Option<String>,
    pub(crate) public_port: u16,
}

impl NodeNames {
    /// A value of the wrong type names nothing. It is not an error, because most commands do not
    /// need these settings.
    fn read(yaml: &Document) -> Self {
        let text = |key| yaml.text(&[key]).ok().flatten();
        let port = text("public_port").and_then(|port| port.parse().ok());
        Self {
            storage_node_cap: text("storage_node_cap").map(str::to_owned),
            public_host: text("public_host").map(str::to_owned),
            public_port: port.unwrap_or(DEFAULT_PUBLIC_PORT),
        }
    }
}

/// The keys that are read. Each release of the node changes some of the others.
#[derive(Debug)]
pub(crate) struct NodeConfig {
    path: PathBuf,
    storage_path: PathBuf,
    /// `None` if the file has no `sui.system_object`.
    pub(super) network: Option<Network>,
    pub(super) endpoints: Vec<String>,
    names: NodeNames,
}

impl NodeConfig {
    pub(super) fn read(path: &Path) -> Result<Self> {
        let unusable = |cause: &str| unusable(path, cause).expecting(path, FileKind::NodeConfig);
        let file = File::open(path).map_err(|error| {
            unusable(&error.to_string()).advise(
                "run this as the node's user, or pass the node's walrus-node.yaml with --config",
            )
        })?;
        let bytes = read_limited(&file, MAX_LEN, FileKind::NodeConfig)
            .map_err(|error| unusable(&error.to_string()))?;
        let bytes = plain_text(&bytes);
        let text = String::from_utf8_lossy(&bytes);
        let invalid = |error| unusable(&explain(&text, &error));
        // The node rejects these characters, and this parser does not.
        if str::from_utf8(&bytes).is_err() || text.contains(is_control) {
            return Err(invalid(YamlError::Line(1)));
        }
        let yaml = Document::parse(text.to_string()).map_err(invalid)?;
        let storage_path = yaml.text(&["storage_path"]).map_err(invalid)?;
        let network = yaml.text(&["sui", "system_object"]).map_err(invalid)?;
        let rpc = yaml.text(&["sui", "rpc"]).map_err(invalid)?;
        let others = yaml.texts(&["sui", "additional_rpc_endpoints"]);
        let endpoints = rpc.into_iter().chain(others.map_err(invalid)?);
        // Any other YAML file would stand for the default database.
        if storage_path.or(network).or(rpc).is_none() {
            return Err(unusable("it has no storage_path and no sui section"));
        }
        let mut storage_path = PathBuf::from(storage_path.unwrap_or(DEFAULT_STORAGE_PATH));
        if let Ok(below) = storage_path.strip_prefix("~")
            && let Some(home) = home_of(file.metadata().map_or(0, |it| it.uid()))
        {
            storage_path = home.join(below);
        }
        let network = network.map(str::parse).transpose();
        Ok(Self {
            path: path.to_owned(),
            storage_path,
            network: network
                .map_err(|_| unusable("sui.system_object is not 0x and 64 hex digits"))?,
            endpoints: endpoints.map(str::to_owned).collect(),
            names: NodeNames::read(&yaml),
        })
    }

    pub(super) const fn names(&self) -> &NodeNames {
        &self.names
    }

    /// The node's storage directory. Fails if the file does not say where that is.
    pub(crate) fn storage_path(&self) -> Result<&Path> {
        let path = &self.storage_path;
        let cause = if path.to_string_lossy().contains('\u{a0}') && !path.exists() {
            "storage_path has a no-break space: remove it"
        } else if path.starts_with("~") {
            "storage_path begins with ~, and the home directory of the node's user is unknown"
        } else if path.is_relative() {
            "storage_path is relative, and the node resolves it against its own working directory, \
             which is unknown"
        } else {
            return Ok(path);
        };
        let snapshots = "or pass its blob_info_snapshots directory with --snapshot-dir";
        let advice = Advice::from("write the full path in storage_path")
            .and(Advice::with("db", "or pass the node's database with --db"))
            .and(Advice::with("snapshot-dir", snapshots));
        Err(unusable(&self.path, cause).advise(advice))
    }
}

fn unusable(path: &Path, cause: &str) -> CliError {
    let context = format!("cannot use the node's configuration {}", path.display());
    CliError::new("config", cause).context(context)
}

fn is_control(c: char) -> bool {
    c.is_control() && !"\t\r\n\u{85}".contains(c)
}

/// Describes `error`. Editors and web pages leave characters that are hard to see, and the parser
/// may fail at another line.
fn explain(text: &str, error: &YamlError) -> String {
    let found = text.lines().zip(1..).find_map(|(line, number)| {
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
    found.unwrap_or_else(|| match error {
        YamlError::RepeatedKey(key) => format!("it has the key {key} twice: remove one"),
        YamlError::Line(line) => {
            format!("line {line} is not valid YAML, or has a value of the wrong type")
        }
    })
}

/// The home directory of the node's user, who is the user of this command. For root, the file's
/// `owner` stands in.
fn home_of(owner: u32) -> Option<PathBuf> {
    if owner == 0 || !rustix::process::geteuid().is_root() {
        return std::env::home_dir();
    }
    passwd_field(owner, 5).map(PathBuf::from)
}
