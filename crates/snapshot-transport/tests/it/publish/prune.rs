//! Tests what pruning removes, and what it must keep.

use std::fs;
use std::num::NonZeroUsize;
use std::path::Path;

use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_transport::{CATALOG, Files, PIN, Store as _, prune, publish};

use super::common::{NO_REPLACE, Sample, assert_complete, empty_store};
use crate::snapshots::make;

/// A snapshot of `epoch` in `dir`, and its certificate.
fn certified_sample(dir: &Path, epoch: u32) -> (Sample, Vec<u8>) {
    let mut made = make(epoch, 20);
    let path = dir.join("snapshot.bin");
    fs::write(&path, &made.bytes).expect("written");
    let certificate = made.files.remove(&Files::of(Epoch(epoch)).certificate);
    (Sample::of(path), certificate.expect("a certificate"))
}

#[test]
fn prune_keeps_recent_snapshots_pinned_snapshots_and_the_last_certified_one() {
    let dir = tempfile::tempdir().expect("a directory");
    let (sample, certificate) = certified_sample(dir.path(), 4);
    let root = dir.path().join("store");
    let progress = Progress::new();
    let store = empty_store(root.clone(), &progress);
    for epoch in 1..=8 {
        publish(&store, &sample.parcel(epoch), NO_REPLACE).expect("published");
    }
    fs::write(root.join("2").join(PIN), "").expect("pinned");
    // The certificate of epoch 3 is of another snapshot, and that of epoch 5 was cut, or is of a
    // later version.
    for (epoch, document) in [
        (3, &certificate[..]),
        (4, &certificate),
        (5, &certificate[..99]),
    ] {
        let name = Files::of(Epoch(epoch)).certificate;
        store.put(&name, document).expect("written");
    }
    fs::write(root.join("1/notes.txt"), "mine").expect("written");

    let keep = NonZeroUsize::new(3).expect("not 0");
    let would = prune(&store, keep, true).expect("read");
    assert_eq!(store.catalog().expect("read").entries().count(), 8);
    let pruned = prune(&store, keep, false).expect("pruned");
    assert_eq!(pruned, would);
    assert_eq!(pruned.kept, [2, 4, 5, 6, 7, 8].map(Epoch));
    let removed: Vec<Epoch> = pruned.removed.keys().copied().collect();
    assert_eq!(removed, [1, 3].map(Epoch));
    let read = |name: &str| store.read(name, usize::MAX).expect("read");
    assert_eq!(assert_complete(&read, &[&sample]), pruned.kept);
    // Foreign files stay, and empty directories are removed.
    let mut names: Vec<_> = fs::read_dir(&root)
        .expect("a directory")
        .map(|entry| {
            entry
                .expect("an entry")
                .file_name()
                .into_string()
                .expect("UTF-8")
        })
        .collect();
    names.sort();
    assert_eq!(names, ["1", "2", "4", "5", "6", "7", "8", CATALOG]);
    assert!(
        prune(&store, keep, false)
            .expect("pruned")
            .removed
            .is_empty()
    );
}

#[test]
fn prune_keeps_an_older_certified_snapshot_if_the_newest_is_corrupt() {
    let names = Files::of(Epoch(9));
    let made = [6, 7, 8, 9].map(|epoch| make(epoch, 2000));
    for name in [&names.snapshot, &names.metadata] {
        let dir = tempfile::tempdir().expect("a directory");
        let progress = Progress::new();
        let store = empty_store(dir.path().join("store"), &progress);
        for (name, bytes) in made.iter().flat_map(|made| &made.files) {
            if name != CATALOG {
                store.put(name, bytes).expect("written");
            }
        }
        // Lists them all.
        let all = NonZeroUsize::new(4).expect("not 0");
        let pruned = prune(&store, all, false).expect("pruned");
        assert_eq!(pruned.kept, [6, 7, 8, 9].map(Epoch));

        let whole = &made[3].files[name];
        let mut bytes = whole[..whole.len() / 2].to_vec();
        if *name == names.snapshot {
            bytes.resize(whole.len(), 0);
        }
        store.put(name, &bytes).expect("written");
        let pruned = prune(&store, NonZeroUsize::MIN, false).expect("pruned");
        assert_eq!(pruned.kept, [8, 9].map(Epoch), "{name}");
        assert_eq!(pruned.damaged, [Epoch(9)], "{name}");

        // Published again, it is enough.
        store.put(name, whole).expect("written");
        let pruned = prune(&store, NonZeroUsize::MIN, false).expect("pruned");
        assert_eq!(pruned.kept, [Epoch(9)], "{name}");
        assert!(pruned.damaged.is_empty(), "{name}");
    }
}

#[test]
fn prune_keeps_the_newest_snapshots_even_after_the_catalog_was_lost() {
    let dir = tempfile::tempdir().expect("a directory");
    let (sample, certificate) = certified_sample(dir.path(), 2);
    let progress = Progress::new();
    let certified = Files::of(Epoch(2)).certificate;
    // The catalog is lost at different times, before or after newer snapshots were published.
    for lost in 2..=5 {
        let root = dir.path().join(format!("store-{lost}"));
        let store = empty_store(root.clone(), &progress);
        for epoch in 1..=5 {
            publish(&store, &sample.parcel(epoch), NO_REPLACE).expect("published");
            if epoch == 2 {
                store.put(&certified, &certificate).expect("written");
            }
            // The catalog is missing, or empty, as a full disk can leave it.
            if epoch == lost && lost % 2 == 0 {
                fs::remove_file(root.join(CATALOG)).expect("removed");
            } else if epoch == lost {
                fs::write(root.join(CATALOG), "").expect("emptied");
            }
        }
        let pruned = prune(&store, NonZeroUsize::new(2).expect("not 0"), false).expect("pruned");
        assert_eq!(pruned.kept, [2, 4, 5].map(Epoch), "{lost}");
        assert!(pruned.incomplete.is_empty(), "{pruned:?}");
        let read = |name: &str| store.read(name, usize::MAX).expect("read");
        assert_eq!(assert_complete(&read, &[&sample]), pruned.kept);
        assert!(read(&certified).is_some() && !root.join("1").exists());
    }
}

#[test]
fn prune_does_not_count_missing_or_truncated_snapshots_toward_the_number_to_keep() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let root = dir.path().join("store");
    let progress = Progress::new();
    let store = empty_store(root.clone(), &progress);
    for epoch in 1..=4 {
        publish(&store, &sample.parcel(epoch), NO_REPLACE).expect("published");
    }
    fs::remove_dir_all(root.join("4")).expect("removed");
    fs::write(root.join(Files::of(Epoch(3)).snapshot), "").expect("emptied");
    let pruned = prune(&store, NonZeroUsize::MIN, false).expect("pruned");
    assert_eq!(pruned.kept, [2, 3, 4].map(Epoch));
    assert_eq!(pruned.incomplete, [3, 4].map(Epoch));
    assert!(root.join(Files::of(Epoch(2)).snapshot).exists());
    assert!(!root.join("1").exists());
}
