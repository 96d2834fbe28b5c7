//! Tests when a snapshot in a store is verified, and that a corrupt one is replaced.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_transport::{DirectoryStore, Files, Store as _, publish, verify_daily};

use super::buckets::{BUCKET_URL, KEY, on_disk};
use super::common::{NO_REPLACE, Sample, assert_complete, empty_store};
use super::program::{publish_command, run_publish, verify_command};

const EPOCH: Epoch = Epoch(7);
const HOUR: Duration = Duration::from_secs(60 * 60);

fn corrupt(path: &Path) {
    let file = File::options().write(true).open(path).expect("a file");
    file.write_all_at(b"corrupt", 500).expect("written");
}

fn set_modified(path: &Path, time: SystemTime) {
    let file = File::open(path).expect("a file");
    file.set_modified(time).expect("set");
}

fn modified(path: &Path) -> SystemTime {
    let metadata = fs::metadata(path).expect("a file");
    metadata.modified().expect("a time")
}

#[test]
fn published_snapshot_is_not_verified_again_if_it_was_verified_recently() {
    let dir = tempfile::tempdir().expect("a directory");
    let (root, progress) = (dir.path().join("store"), Progress::new());
    let store = empty_store(root.clone(), &progress);
    publish(
        &store,
        &Sample::new(dir.path(), 1000, 1).parcel(EPOCH.0),
        NO_REPLACE,
    )
    .expect("published");
    let metadata = root.join(Files::of(EPOCH).metadata);

    // Each read of a snapshot checks for cancellation, so this store fails if it reads one.
    let cancelled = Progress::cancelled_when(|| true);
    let unreadable = DirectoryStore::open(root, &cancelled).expect("a store");
    let is_due = || verify_daily(&unreadable, EPOCH, true).is_err();
    assert!(!is_due());

    for time in [SystemTime::now() - 24 * HOUR, SystemTime::now() + HOUR] {
        set_modified(&metadata, time);
        assert!(is_due());

        let before = modified(&metadata);
        assert!(verify_daily(&store, EPOCH, true).expect("read"));
        assert_eq!(modified(&metadata), before, "a dry run wrote");

        assert!(verify_daily(&store, EPOCH, false).expect("read"));
        assert!(!is_due());
    }
}

#[test]
fn published_snapshot_is_verified_again_ahead_of_schedule_if_the_file_was_modified() {
    let dir = tempfile::tempdir().expect("a directory");
    let (root, progress) = (dir.path().join("store"), Progress::new());
    let store = empty_store(root.clone(), &progress);
    let sample = Sample::new(dir.path(), 1000, 1);
    publish(&store, &sample.parcel(EPOCH.0), NO_REPLACE).expect("published");

    // A copy can keep the time of modification.
    let files = Files::of(EPOCH);
    corrupt(&root.join(&files.snapshot));
    set_modified(&root.join(&files.snapshot), SystemTime::now() - 2 * HOUR);
    set_modified(&root.join(&files.metadata), SystemTime::now() - HOUR);

    assert!(!verify_daily(&store, EPOCH, true).expect("read"));
    assert!(root.join(&files.metadata).exists(), "a dry run removed it");
    assert!(!verify_daily(&store, EPOCH, false).expect("read"));
    assert_eq!(store.catalog().expect("a catalog").get(EPOCH), None);
    publish(&store, &sample.parcel(EPOCH.0), NO_REPLACE).expect("published");
    assert!(verify_daily(&store, EPOCH, false).expect("read"));
    assert_complete(&move |name| fs::read(root.join(name)).ok(), &[&sample]);
}

#[test]
fn store_verification_detects_a_silently_corrupted_snapshot_in_a_bucket_after_a_day() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let files = Files::of(EPOCH);

    for (age, is_found) in [(22 * HOUR, false), (24 * HOUR, true)] {
        let Some(bucket) = on_disk(KEY) else {
            return;
        };
        // The files are in place before the server first lists them, because it caches times.
        let root = bucket.directory().join("snapshots/mainnet");
        let progress = Progress::new();
        let store = empty_store(root.clone(), &progress);
        publish(&store, &sample.parcel(EPOCH.0), NO_REPLACE).expect("published");
        corrupt(&root.join(&files.snapshot));
        let published = SystemTime::now() - age;
        set_modified(&root.join(&files.snapshot), published);
        set_modified(&root.join(&files.metadata), published);

        let address = &bucket.server.address;
        let output = verify_command(EPOCH.0, BUCKET_URL, address)
            .output()
            .expect("started");
        let expected = format!("intact={}", !is_found);
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(stdout.contains(&expected), "{output:?}");

        if is_found {
            run_publish(&mut publish_command(
                &sample.path,
                EPOCH.0,
                BUCKET_URL,
                address,
            ));
            assert_complete(&move |name| fs::read(root.join(name)).ok(), &[&sample]);
        }
    }
}
