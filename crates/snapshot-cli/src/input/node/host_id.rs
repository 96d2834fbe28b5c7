//! Derives an ID for a node from its host and the path of its database. This ID identifies the node
//! in stores even if its configuration has no identifying settings.

use std::fs;
use std::path::Path;

use crate::advice::mount::resolved;

/// The ID of the node with the database `db` on this host. The ID is published, so its inputs are
/// hashed.
///
/// Stores that release 0.3 wrote have only this ID, so its value must not change.
pub(crate) fn host_id(db: &Path) -> String {
    let read = |path: &Path| fs::read(path).unwrap_or_default();
    let machine_id = read("/etc/machine-id".as_ref());
    let host = if machine_id.is_empty() {
        // A container usually has no machine ID, so RocksDB's ID of the database is used.
        read(&db.join("IDENTITY"))
    } else {
        // Hosts that were cloned from one image may share a machine ID.
        let hostname = read("/proc/sys/kernel/hostname".as_ref());
        [machine_id, hostname].concat()
    };

    let mut hasher = blake3::Hasher::new_derive_key("walrus blob info snapshots: node ID 1");
    hasher.update(&host);
    hasher.update(resolved(db).as_os_str().as_encoded_bytes());
    hasher.finalize().to_hex()[..32].to_owned()
}
