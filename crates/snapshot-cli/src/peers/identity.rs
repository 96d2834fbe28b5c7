//! Identifies nodes, so that a node with several stores gets only one vote.
//!
//! A store's index, the *catalog*, records the snapshots of each publishing node under a *key*. The
//! key is the text form of a [`NodeId`], and consists of a few optional words:
//!
//! ```text
//! cap:HASH address:HASH HOST_ID tables:HASH database:HASH
//! ```
//!
//! | word | derived from |
//! | --- | --- |
//! | `cap` | the setting `storage_node_cap`, the ID of the node's capability object on chain |
//! | `address` | the settings `public_host` and `public_port` |
//! | host ID | the machine and the database's path; release 0.3 writes only this word |
//! | `tables` | the restore that installed the node's tables |
//! | `database` | the ID of the RocksDB database that has those tables |
//!
//! Either `cap` or `address` identifies the node, and the host ID is the fallback. Only a restored
//! node writes `tables` and `database`, which are not part of the identity. Catalogs are public, so
//! every value is a hash.

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use snapshot_file::RestoreRecord;
use snapshot_transport::Catalog;

use crate::input::NodeNames;

/// The number of hex digits in a hash.
const HASH_DIGITS: usize = 32;

/// The maximum number of host IDs that are read from a key. A node writes only its oldest and its
/// current ID, and a hostile catalog must not make comparisons slow.
const MAX_HOSTS: usize = 2;

/// The parsed words of a key. Use [`Self::is_same_node`] to compare identities.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeId {
    cap: Option<String>,
    address: Option<String>,
    /// The host IDs, oldest first.
    hosts: Vec<String>,
    tables: Option<String>,
    /// Only `publish` needs this, so `status` does not save it in its state file.
    #[serde(skip)]
    database: Option<String>,
}

impl NodeId {
    /// The node with these `names` in its configuration, on the host with `host_id`.
    pub(crate) fn new(names: &NodeNames, host_id: String) -> Self {
        let cap = names.storage_node_cap.as_deref().and_then(canonical_cap);
        let host = names.public_host.as_deref().and_then(canonical_host);
        Self {
            cap: cap.map(|cap| hash(&format!("cap {cap}"))),
            address: host.map(|host| hash(&format!("address {host} {}", names.public_port))),
            hosts: vec![host_id],
            tables: None,
            database: None,
        }
    }

    /// Reads a key of a catalog. Words from later releases are ignored.
    pub(crate) fn parse(key: &str) -> Self {
        let mut id = Self::default();
        for word in key.split_whitespace() {
            match word.split_once(':') {
                Some(("cap", hash)) => id.cap = Some(hash.to_owned()),
                Some(("address", hash)) => id.address = Some(hash.to_owned()),
                Some(("tables", hash)) => id.tables = Some(hash.to_owned()),
                Some(("database", hash)) => id.database = Some(hash.to_owned()),
                Some(_) => {}
                None => id.hosts.push(word.to_owned()),
            }
        }
        id.hosts.truncate(MAX_HOSTS);
        id
    }

    /// The nodes that published the newest snapshot in `catalog`.
    ///
    /// Snapshots without a recorded publisher are ignored. If that leaves no snapshot, returns all
    /// nodes in the catalog.
    pub(super) fn publishers_of(catalog: &Catalog) -> Vec<Self> {
        let epochs_with_publisher: BTreeSet<_> = catalog
            .nodes()
            .flat_map(|(key, _)| catalog.epochs_of(key))
            .collect();
        let newest = epochs_with_publisher
            .into_iter()
            .rfind(|epoch| catalog.get(*epoch).is_some());

        catalog
            .nodes()
            .filter(|(key, _)| {
                newest.is_none_or(|newest| catalog.epochs_of(key).any(|epoch| epoch == newest))
            })
            .map(|(key, _)| Self::parse(key))
            .collect()
    }

    /// Whether both IDs stand for one node.
    pub(crate) fn is_same_node(&self, other: &Self) -> bool {
        let both_have_cap = self.cap.is_some() && other.cap.is_some();
        let both_have_address = self.address.is_some() && other.address.is_some();

        // Hosts that were cloned from one image can share a host ID, so it is the last resort.
        if !both_have_cap && !both_have_address {
            return self.shares_host_with(other);
        }
        let is_same_cap = both_have_cap && self.cap == other.cap;
        let is_same_address = both_have_address && self.address == other.address;
        is_same_cap || is_same_address
    }

    pub(crate) fn shares_host_with(&self, other: &Self) -> bool {
        self.hosts.iter().any(|host| other.hosts.contains(host))
    }

    /// Whether the ID has nothing from a configuration, like all IDs of release 0.3.
    pub(crate) const fn is_host_only(&self) -> bool {
        self.cap.is_none() && self.address.is_none()
    }

    /// Sets `tables` from the `record` of the node's restore, or clears it if there is no record.
    pub(crate) fn with_tables(mut self, record: Option<&RestoreRecord>) -> Self {
        // The time only tells two restores of one snapshot apart. It need not be right.
        self.tables = record.map(|record| {
            let since_1970 = record.time.duration_since(std::time::UNIX_EPOCH);
            let nanos = since_1970.unwrap_or_default().as_nanos();
            hash(&format!(
                "tables {} {} {nanos}",
                record.epoch, record.content
            ))
        });
        self
    }

    /// The hash of the restore that installed the tables; `None` if they were never restored.
    pub(crate) fn tables(&self) -> Option<&str> {
        self.tables.as_deref()
    }

    /// Sets `database` from `identity`, the content of RocksDB's file `IDENTITY`.
    pub(crate) fn with_database(mut self, identity: &str) -> Self {
        self.database = Some(hash(&format!("database {identity}")));
        self
    }

    /// The hash of the database's ID; `None` if it is unknown.
    pub(crate) fn database(&self) -> Option<&str> {
        self.database.as_deref()
    }

    /// Adds the oldest host ID of the node's `previous` key. A lagging mirror of the node's store
    /// may still have only that ID, and must be recognized as the same node.
    pub(crate) fn with_oldest_host_of(mut self, previous: &Self) -> Self {
        if let Some(oldest) = previous.hosts.first()
            && !self.hosts.contains(oldest)
        {
            self.hosts.insert(0, oldest.clone());
        }
        self
    }
}

/// Writes the key for a catalog.
impl Display for NodeId {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut words = Vec::new();
        words.extend(self.cap.iter().map(|hash| format!("cap:{hash}")));
        words.extend(self.address.iter().map(|hash| format!("address:{hash}")));
        words.extend(self.hosts.iter().cloned());
        if let Some(tables) = &self.tables {
            words.push(format!("tables:{tables}"));
            words.extend(self.database.iter().map(|hash| format!("database:{hash}")));
        }
        f.write_str(&words.join(" "))
    }
}

fn hash(text: &str) -> String {
    let mut hasher = blake3::Hasher::new_derive_key("walrus blob info snapshots: node ID 2");
    hasher.update(text.as_bytes());
    hasher.finalize().to_hex()[..HASH_DIGITS].to_owned()
}

/// Normalizes the object ID in `storage_node_cap`. Returns `None` for zero or an invalid ID.
fn canonical_cap(text: &str) -> Option<String> {
    let text = text.trim().to_ascii_lowercase();
    let digits = text.trim_start_matches("0x").trim_start_matches('0');
    let is_id = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| digits.to_owned())
}

/// Normalizes the name or IP address in `public_host`. Returns `None` for a placeholder such as
/// `0.0.0.0` or `<HOST>`, which many nodes may share.
fn canonical_host(text: &str) -> Option<String> {
    let host = text.trim().trim_end_matches('.').to_lowercase();
    if let Ok(address) = host.trim_matches(['[', ']']).parse::<IpAddr>() {
        let address = address.to_canonical();
        let is_placeholder = address.is_unspecified() || address.is_loopback();
        if is_placeholder {
            return None;
        }
        return Some(address.to_string());
    }

    let is_allowed = |c: char| c.is_alphanumeric() || "-._".contains(c);
    let is_name = !host.is_empty() && host.chars().all(is_allowed);
    if !is_name || host == "localhost" {
        return None;
    }
    Some(host)
}
