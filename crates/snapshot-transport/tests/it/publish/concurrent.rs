//! Tests that runs which change the catalog of one directory at the same time lose no entry.

use std::sync::Barrier;
use std::thread;

use snapshot_file::Progress;
use snapshot_format::{BlobId, Epoch};
use snapshot_transport::{CatalogEntry, Store as _};

use super::common::empty_store;

const WRITERS: u32 = 6;

#[test]
fn catalog_in_a_local_store_keeps_the_entries_of_all_concurrent_writers() {
    let dir = tempfile::tempdir().expect("a directory");
    let progress = Progress::new();
    let store = empty_store(dir.path().join("store"), &progress);
    let add = |epoch, under_lock: &dyn Fn()| {
        let updated = store.update(&mut |catalog| {
            under_lock();
            catalog.insert(CatalogEntry {
                epoch: Epoch(epoch),
                size: 1,
                blob_id: BlobId::ZERO,
                n_shards: 10,
                certified: false,
            });
            Ok(())
        });
        updated.expect("updated");
    };

    // The other writers start while the first one has the lock.
    let is_locked = &Barrier::new(WRITERS as usize);
    thread::scope(|scope| {
        for epoch in 2..=WRITERS {
            scope.spawn(move || {
                is_locked.wait();
                add(epoch, &thread::yield_now);
            });
        }
        add(1, &|| {
            is_locked.wait();
            thread::yield_now();
        });
    });

    let catalog = store.catalog().expect("readable");
    let epochs: Vec<u32> = catalog.entries().map(|entry| entry.epoch.0).collect();
    assert_eq!(epochs, [1, 2, 3, 4, 5, 6]);
}
