//! Resolves which node a command is about: its configuration, directories, identity and peers.
//!
//! Each default is applied here, once, so it makes no difference how the operator names the node.

use std::path::{Path, PathBuf};

use snapshot_transport::Location;

use super::network::chain::ChainArgs;
use super::network::peers_file::PeersFile;
use super::node::config::{NodeConfig, NodeNames};
use crate::advice::storage_dir::{Contents, has_database};
use crate::advice::verbatim::remember_path;
use crate::args::SNAPSHOTS;
use crate::error::Result;
use crate::output::Output;

/// A node as the options and its files describe it. Its directories may not exist.
#[derive(Debug, Default)]
pub(crate) struct Installation {
    /// The chain's options, with the configuration that applies.
    pub(crate) chain: ChainArgs,
    /// Empty if it is unknown, which only `fetch` allows.
    pub(crate) db: PathBuf,
    /// Whether the operator was warned that `db` may be a container's path.
    pub(crate) has_container_warning: bool,
    pub(crate) snapshots: PathBuf,
    pub(crate) names: NodeNames,
    /// Empty until [`Self::read_peers`] has succeeded.
    pub(crate) peers: Vec<Location>,
    pub(crate) peers_file: PeersFile,
}

impl Installation {
    /// The node of the configuration in `chain`, or else of the official installation.
    pub(crate) fn of_config(chain: &ChainArgs, out: &mut Output) -> Result<Self> {
        let chain = chain.or_default_node();
        let config = chain.config()?.expect("there is a default");
        let db = config.storage_path(out)?.to_owned();
        let has_container_warning = config.known_storage_path().is_none();
        Ok(Self {
            has_container_warning,
            ..Self::new(chain, db)?
        })
    }

    /// The same node, with the database above its snapshots if the storage path only links to them.
    pub(crate) fn with_linked_database(mut self) -> Self {
        if !Contents::of(&self.db).is_of_node()
            && let Ok(above) = self.snapshots.join("..").canonicalize()
            && Contents::of(&above).is_database()
        {
            remember_path(&above);
            self.db = above;
        }
        self
    }

    /// The node with these `snapshots`. They may be copies, so no configuration is assumed.
    pub(crate) fn of_snapshots(chain: &ChainArgs, snapshots: &Path) -> Result<Self> {
        // These differ if the path is a symlink to another disk, or `.`.
        let mut candidates = vec![snapshots.with_file_name("."), snapshots.join("..")];
        candidates.extend(chain.config()?.and_then(NodeConfig::known_storage_path));

        let found = candidates.into_iter().find(|db| has_database(db));
        let db = found.unwrap_or_else(|| snapshots.join(".."));
        Ok(Self {
            snapshots: snapshots.to_owned(),
            ..Self::new(chain.clone(), db.components().collect())?
        })
    }

    /// The node for which a snapshot is downloaded. Its database is `db`, or else the configured
    /// one. The official installation is assumed only if the download `needs_network`.
    pub(crate) fn of_download(
        chain: &ChainArgs,
        db: Option<&Path>,
        needs_network: bool,
    ) -> Result<Self> {
        let chain = if needs_network {
            chain.or_default_network()
        } else {
            chain.clone()
        };
        let db = match db {
            Some(db) => Some(db.to_owned()),
            None => chain.config()?.and_then(NodeConfig::known_storage_path),
        };
        Self::new(chain, db.unwrap_or_default())
    }

    fn new(chain: ChainArgs, db: PathBuf) -> Result<Self> {
        remember_path(&db);
        let names = chain.config()?.map(|config| config.names.clone());
        Ok(Self {
            names: names.unwrap_or_default(),
            snapshots: db.join(SNAPSHOTS),
            has_container_warning: false,
            peers: Vec::new(),
            peers_file: PeersFile::next_to(chain.config_path()),
            chain,
            db,
        })
    }

    /// Takes the peers that are `given` with `--peer`, or else the lines of the peers file.
    pub(crate) fn read_peers(&mut self, given: &[Location], out: &Output) -> Result<()> {
        self.peers = match self.chain.config_path() {
            Some(config) => self.peers_file.read(config, given, out)?,
            None => given.to_vec(),
        };
        for peer in &self.peers {
            if let Location::Directory(path) = peer {
                remember_path(path);
            }
        }
        Ok(())
    }

    pub(crate) fn has_database(&self) -> bool {
        !self.db.as_os_str().is_empty() && has_database(&self.db)
    }
}
