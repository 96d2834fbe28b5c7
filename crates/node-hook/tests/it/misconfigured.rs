//! The hook reports a configuration error at startup, rather than at the first boundary up to two
//! weeks later. The node still starts.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::common::{Node, build, config, database_options, families, metric, names};
use node_hook::{BlobInfoSnapshotConfig, Mode, NodeStore, SnapshotHook};
use prometheus::Registry;
use rocksdb::{ColumnFamilyDescriptor, DB, Options};
use snapshot_file::with_causes;
use snapshot_store::node::RocksDbStore;
use tempfile::TempDir;

const MODES: [Mode; 3] = [Mode::Checkpoint, Mode::Snapshot, Mode::Live];

/// Like [`config_error`], with the default configuration of `mode`.
pub(crate) fn mode_error(mode: Mode, storage: &Path, store: &Arc<dyn NodeStore>) -> String {
    config_error(config(mode), storage, store)
}

/// Returns the error message for a faulty configuration. Asserts that the hook can still be built,
/// and that it counts one error.
pub(crate) fn config_error(
    config: BlobInfoSnapshotConfig,
    storage: &Path,
    store: &Arc<dyn NodeStore>,
) -> String {
    let off = BlobInfoSnapshotConfig {
        enabled: false,
        ..config
    };
    build(off, storage, Arc::clone(store)).expect("it has nothing to do");
    let checked = build(config, storage, Arc::clone(store));
    let registry = Registry::new();
    let hook = SnapshotHook::builder(config, storage, &registry, Arc::clone(store)).build();
    let _hook = hook.expect("the node starts all the same");
    let error_counter = "blob_info_snapshot_error_total{stage=\"start\"}";
    assert_eq!(metric(&registry, error_counter), Some(1.0));
    with_causes(&checked.expect_err("misconfigured"))
}

#[test]
fn hook_setup_rejects_a_storage_path_that_is_not_a_directory() {
    let node = Node::new();
    let file = node.storage().join("file");
    fs::write(&file, "a file").expect("written");
    for mode in MODES {
        for path in [&file, &node.storage().join("missing")] {
            let text = mode_error(mode, path, &node.store());
            assert!(text.contains(&*path.to_string_lossy()), "{text}");
        }
        build(config(mode), node.storage(), node.store()).expect("all is well");
        assert_eq!(names(node.storage()), ["db", "file"], "nothing is left");
    }
    // The directory of the hook itself.
    fs::write(node.directory(), "a file").expect("written");
    let text = mode_error(Mode::Live, node.storage(), &node.store());
    assert!(
        text.contains(&*node.directory().to_string_lossy()),
        "{text}"
    );
}

/// A store over a new database with these column families.
fn store(
    families: Vec<ColumnFamilyDescriptor>,
    options: &Options,
) -> (TempDir, Arc<dyn NodeStore>) {
    let storage = tempfile::tempdir().expect("a directory");
    let db = DB::open_cf_descriptors(options, storage.path().join("db"), families);
    let store = RocksDbStore::new(Arc::new(db.expect("opened")));
    (storage, Arc::new(store))
}

#[test]
fn hook_setup_rejects_a_database_with_a_missing_table() {
    for missing in [
        "latest_handled_event_index",
        "per_object_blob_info",
        "per_object_pooled_blob_info",
        "storage_pool_info",
    ] {
        let others = families()
            .into_iter()
            .filter(|family| family.name() != missing);
        let (storage, store) = store(others.collect(), &database_options());
        for mode in MODES {
            let text = mode_error(mode, storage.path(), &store);
            assert!(text.contains(&format!("{missing} is not open")), "{text}");
        }
    }
}

#[test]
fn hook_setup_rejects_live_mode_if_rocksdb_in_place_updates_are_enabled() {
    let mut options = database_options();
    options.set_allow_concurrent_memtable_write(false);
    let mut in_place = Options::default();
    in_place.set_inplace_update_support(true);
    let mut families = families();
    families.push(ColumnFamilyDescriptor::new("updated_in_place", in_place));
    let (storage, store) = store(families, &options);
    let text = mode_error(Mode::Live, storage.path(), &store);
    assert!(text.contains("inplace_update_support"), "{text}");
    build(config(Mode::Checkpoint), storage.path(), store).expect("a checkpoint needs no view");
}
