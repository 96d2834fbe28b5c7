//! Tests two publishers of one epoch in a directory. The rival runs completely between two of the
//! other publisher's operations, at each point where the catalog's lock allows that.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::{fmt, fs};

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::{
    CATALOG, Catalog, Files, Options, Snapshot, Staged, Store, StoreError, publish, publish_with,
};

use super::common::{NO_REPLACE, Sample, assert_complete, empty_store, with_list};
use crate::invalid_blobs::list;

/// The epoch of [`list`].
const EPOCH: Epoch = Epoch(9);

const REPLACE: Options = Options {
    replace: Replace::Allow,
    dry_run: false,
};

/// A store that calls `before` ahead of each operation, except while it holds the lock.
struct Watched<'a> {
    store: &'a dyn Store,
    before: &'a dyn Fn(),
    is_locked: Cell<bool>,
}

impl Watched<'_> {
    fn next(&self) -> &dyn Store {
        if !self.is_locked.get() {
            (self.before)();
        }
        self.store
    }
}

impl fmt::Display for Watched<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.store, f)
    }
}

impl Store for Watched<'_> {
    fn read(&self, name: &str, limit: usize) -> Result<Option<Vec<u8>>, StoreError> {
        self.next().read(name, limit)
    }

    fn holds(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<bool, StoreError> {
        self.next().holds(name, snapshot)
    }

    fn send(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<(), StoreError> {
        self.next().send(name, snapshot)
    }

    fn stage<'s>(
        &'s self,
        name: &'s str,
        snapshot: &'s Snapshot<'_>,
    ) -> Result<Staged<'s>, StoreError> {
        self.next().stage(name, snapshot)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        self.next().put(name, bytes)
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        self.next().remove(name)
    }

    fn list(&self) -> Result<Vec<(String, u64)>, StoreError> {
        self.next().list()
    }

    fn update(
        &self,
        change: &mut dyn FnMut(&mut Catalog) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let store = self.next();
        self.is_locked.set(true);
        let updated = store.update(change);
        self.is_locked.set(false);
        updated
    }

    fn has_lock(&self) -> bool {
        self.store.has_lock()
    }
}

#[derive(Clone, Copy)]
struct Publisher<'a>(&'a Sample, &'a InvalidBlobs, Options);

impl Publisher<'_> {
    /// Returns whether it has succeeded. The only accepted failure is a conflict.
    fn run(self, store: &dyn Store) -> bool {
        let Self(sample, list, options) = self;
        match publish_with(store, &sample.parcel(EPOCH.0), with_list(list), options) {
            Ok(_) => true,
            Err(error) if error.is_verdict() => false,
            Err(error) => panic!("{error}"),
        }
    }

    #[track_caller]
    fn assert_published(self, store: &dyn Store) {
        let Self(sample, list, _) = self;
        let files = contents(store);
        let get = |name: &str| files.get(name).cloned();
        assert_eq!(assert_complete(&get, &[sample]), [EPOCH]);
        assert_eq!(get(&Files::of(EPOCH).list), Some(list.encode()));
        let catalog = store.catalog().expect("a catalog");
        assert_eq!(catalog.invalid_blobs(EPOCH), Some(list.digest()));
    }
}

fn contents(store: &dyn Store) -> BTreeMap<String, Vec<u8>> {
    let names = store
        .list()
        .expect("listed")
        .into_iter()
        .map(|(name, _)| name);
    let with_bytes = |name: String| {
        let bytes = store.read(&name, usize::MAX).expect("read")?;
        Some((name, bytes))
    };
    names
        .chain([CATALOG.to_owned()])
        .filter_map(with_bytes)
        .collect()
}

/// Lets `rival` overtake `slow` at each point. `slow` must then succeed or fail as `slow_succeeds`
/// says, and the store must have the files of the last publisher that has succeeded.
fn race(slow: Publisher<'_>, rival: Publisher<'_>, slow_succeeds: bool) {
    let progress = Progress::new();
    for point in 0.. {
        let dir = tempfile::tempdir().expect("a directory");
        let store = empty_store(dir.path().join("store"), &progress);
        let operations = Cell::new(0);
        let after_rival = Cell::new(None);
        let before = || {
            if operations.replace(operations.get() + 1) == point {
                assert!(rival.run(&store), "at {point}");
                after_rival.set(Some(contents(&store)));
            }
        };
        let has_succeeded = slow.run(&Watched {
            store: &store,
            before: &before,
            is_locked: Cell::new(false),
        });

        let Some(after_rival) = after_rival.take() else {
            assert!(point > 5, "{point} operations");
            return;
        };
        assert_eq!(has_succeeded, slow_succeeds, "at {point}");
        if slow_succeeds {
            slow.assert_published(&store);
        } else {
            rival.assert_published(&store);
            assert!(contents(&store) == after_rival, "at {point}");
        }
    }
}

#[test]
fn publish_race_in_a_directory_is_won_by_one_snapshot_and_list() {
    let dir = tempfile::tempdir().expect("a directory");
    let [first, second] = [1, 2].map(|seed| Sample::new(dir.path(), 1000, seed));
    let [one, two] = [1, 2].map(list);
    let rival = Publisher(&first, &one, NO_REPLACE);

    for (slow, slow_succeeds) in [
        (rival, true),
        (Publisher(&second, &one, NO_REPLACE), false),
        (Publisher(&first, &two, NO_REPLACE), false),
        (Publisher(&second, &two, REPLACE), true),
        (Publisher(&first, &two, REPLACE), true),
    ] {
        race(slow, rival, slow_succeeds);
    }
}

#[test]
fn publish_replaces_a_snapshot_of_which_only_the_metadata_is_left() {
    let dir = tempfile::tempdir().expect("a directory");
    let [first, second] = [1, 2].map(|seed| Sample::new(dir.path(), 1000, seed));
    let progress = Progress::new();
    let root = dir.path().join("store");
    let store = empty_store(root.clone(), &progress);
    let list = list(1);
    assert!(Publisher(&first, &list, NO_REPLACE).run(&store));
    fs::remove_file(root.join(Files::of(EPOCH).snapshot)).expect("removed");

    // Removing the old files also removes the directory in which the new snapshot is staged.
    let replacement = Publisher(&second, &list, REPLACE);
    assert!(replacement.run(&store));
    replacement.assert_published(&store);
}

/// Release 0.15.2 could leave such a store after a race.
#[test]
fn publish_with_force_drops_the_list_of_an_epoch_whose_files_contradict_the_catalog() {
    let dir = tempfile::tempdir().expect("a directory");
    let [listed, stored] = [1, 2].map(|seed| Sample::new(dir.path(), 1000, seed));
    let progress = Progress::new();
    let files = Files::of(EPOCH);

    for (name, chosen) in [("listed", &listed), ("stored", &stored)] {
        let root = dir.path().join(name);
        let store = empty_store(root.clone(), &progress);
        assert!(Publisher(&listed, &list(1), NO_REPLACE).run(&store));
        fs::copy(&stored.path, root.join(&files.snapshot)).expect("copied");
        fs::write(root.join(&files.metadata), stored.metadata.to_bytes()).expect("written");

        publish(&store, &chosen.parcel(EPOCH.0), REPLACE).expect("published");

        let read = |name: &str| fs::read(root.join(name)).ok();
        assert_eq!(assert_complete(&read, &[chosen]), [EPOCH]);
        let catalog = store.catalog().expect("a catalog");
        assert_eq!(catalog.invalid_blobs(EPOCH), None, "{name}");
        assert_eq!(read(&files.list), None, "{name}");
    }
}
