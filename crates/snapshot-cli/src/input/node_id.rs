//! The ID with which `publish --config` marks a store, so that the node does not take its own store for a peer's.

use std::fs;
use std::path::Path;

use crate::mount::resolved;

/// The ID of the node with the database `db` on this host. It survives a repair and a new disk. It is public, so it is a hash.
pub(crate) fn node_id(db: &Path) -> String {
    let read = |path: &Path| fs::read(path).unwrap_or_default();
    let host = match read("/etc/machine-id".as_ref()) {
        // A container usually has no machine ID.
        id if id.is_empty() => read(&db.join("IDENTITY")),
        // Hosts that were cloned from one image may share it.
        id => [id, read("/proc/sys/kernel/hostname".as_ref())].concat(),
    };
    let mut hasher = blake3::Hasher::new_derive_key("walrus blob info snapshots: node ID 1");
    hasher.update(&host);
    hasher.update(resolved(db).as_os_str().as_encoded_bytes());
    hasher.finalize().to_hex()[..32].to_owned()
}
