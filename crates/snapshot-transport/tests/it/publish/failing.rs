//! Tests publishing and pruning in a store that fails at each of its operations in turn. The
//! catalog must stay true, and the same call must complete the work.

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::{fmt, io};

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::{
    Catalog, DirectoryStore, Files, Options, Snapshot, Store, StoreError, prune, publish,
    publish_with,
};

use super::common::{NO_REPLACE, Sample, assert_complete, empty_store, with_list};

/// A store that does `left` more operations, and then fails.
struct Failing<'a> {
    store: &'a dyn Store,
    left: Cell<usize>,
}

impl Failing<'_> {
    fn count(&self) -> Result<(), StoreError> {
        match self.left.get().checked_sub(1) {
            Some(left) => {
                self.left.set(left);
                Ok(())
            }
            None => Err(StoreError::Io {
                action: "reach",
                name: self.to_string(),
                source: io::ErrorKind::BrokenPipe.into(),
            }),
        }
    }
}

impl fmt::Display for Failing<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.store, f)
    }
}

impl Store for Failing<'_> {
    fn read(&self, name: &str, limit: usize) -> Result<Option<Vec<u8>>, StoreError> {
        self.count().and_then(|()| self.store.read(name, limit))
    }

    fn holds(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<bool, StoreError> {
        self.count().and_then(|()| self.store.holds(name, snapshot))
    }

    fn send(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<(), StoreError> {
        self.count().and_then(|()| self.store.send(name, snapshot))
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        self.count().and_then(|()| self.store.put(name, bytes))
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.count().and_then(|()| self.store.remove(name))
    }

    fn list(&self) -> Result<Vec<(String, u64)>, StoreError> {
        self.count().and_then(|()| self.store.list())
    }

    fn update(
        &self,
        change: &mut dyn FnMut(&mut Catalog) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.count().and_then(|()| self.store.update(change))
    }
}

/// Runs `job` in copies of a store that has the first sample as epochs 1 to 3, with a failure at
/// each operation, and then again without one.
fn with_each_failure(
    samples: &[&Sample],
    job: &dyn Fn(&dyn Store) -> Result<(), StoreError>,
) -> Vec<Epoch> {
    let progress = Progress::new();
    for operations in 0.. {
        let dir = tempfile::tempdir().expect("a directory");
        let store = DirectoryStore::open(dir.path().to_path_buf(), &progress);
        let store = store.expect("a store");
        for epoch in 1..=3 {
            publish(&store, &samples[0].parcel(epoch), NO_REPLACE).expect("published");
        }
        let read = |name: &str| store.read(name, usize::MAX).expect("read");
        let failing = Failing {
            store: &store,
            left: Cell::new(operations),
        };
        let done = job(&failing);
        assert_complete(&read, samples);
        job(&store).expect("the same again");
        let epochs = assert_complete(&read, samples);
        if done.is_ok() {
            assert!(operations > 3, "{operations} operations");
            return epochs;
        }
    }
    unreachable!("some number of operations is enough")
}

#[test]
fn publish_keeps_the_catalog_valid_if_any_operation_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let [first, second] = [1, 2].map(|seed| Sample::new(dir.path(), 3_000_000, seed));
    let samples = [&first, &second];
    let publish_second = |epoch, replace| {
        let options = Options {
            replace,
            ..NO_REPLACE
        };
        let parcel = second.parcel(epoch);
        with_each_failure(&samples, &move |store| {
            publish(store, &parcel, options).map(|_| ())
        })
    };
    let all = [1, 2, 3, 4].map(Epoch);
    assert_eq!(publish_second(4, Replace::Refuse), all);
    // The second sample replaces one of the same size.
    assert_eq!(publish_second(2, Replace::Allow), all[..3]);
}

#[test]
fn publish_removes_the_invalid_blob_list_of_a_replaced_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let [first, second] = [1, 2].map(|seed| Sample::new(dir.path(), 1000, seed));
    let progress = Progress::new();
    let store = empty_store(dir.path().join("store"), &progress);
    let list = InvalidBlobs::new(Epoch(1), Vec::new()).expect("a list");
    publish_with(&store, &first.parcel(1), with_list(&list), NO_REPLACE).expect("published");
    let name = Files::of(Epoch(1)).list;
    let is_there = || store.read(&name, usize::MAX).expect("read").is_some();
    publish(&store, &first.parcel(1), NO_REPLACE).expect("published again");
    assert!(is_there());
    let replace = Replace::Allow;
    publish(
        &store,
        &second.parcel(1),
        Options {
            replace,
            ..NO_REPLACE
        },
    )
    .expect("replaced");
    assert!(!is_there());
    let catalog = store.catalog().expect("a catalog");
    assert_eq!(catalog.invalid_blobs(Epoch(1)), None);
}

#[test]
fn prune_keeps_the_catalog_valid_if_any_operation_fails() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let prune = |store: &dyn Store| {
        prune(store, NonZeroUsize::MIN, false)?;
        Ok(())
    };
    assert_eq!(with_each_failure(&[&sample], &prune), [Epoch(3)]);
}
