//! The ID with which `publish --config` marks a store, so that the node does not take its own store for a peer's.

use std::fs;
use std::path::Path;

use snapshot_transport::Catalog;

/// The ID of the node with the database `db` on this host. It survives a repair and a new disk. It is public, so it is a hash.
pub(crate) fn node_id(db: &Path) -> String {
    let read = |path: &Path| fs::read(path).unwrap_or_default();
    let host = match read("/etc/machine-id".as_ref()) {
        // A container usually has no machine ID.
        id if id.is_empty() => read(&db.join("IDENTITY")),
        // Hosts that were cloned from one image may share it.
        id => [id, read("/proc/sys/kernel/hostname".as_ref())].concat(),
    };
    let db = db.canonicalize().unwrap_or_else(|_| db.to_owned());
    let mut hasher = blake3::Hasher::new_derive_key("walrus blob info snapshots: node ID 1");
    hasher.update(&host);
    hasher.update(db.as_os_str().as_encoded_bytes());
    hasher.finalize().to_hex()[..32].to_owned()
}

/// Whether the node with the database `db` publishes to the store with this catalog.
pub(crate) fn is_own_store(db: &Path, catalog: &Catalog) -> bool {
    catalog.origins(&node_id(db)).is_some()
}
