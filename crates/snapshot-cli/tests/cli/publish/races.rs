//! Two publishers of one epoch in a bucket. The rival runs completely between two requests of the
//! other publisher.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use snapshot_format::{BlobId, Epoch, EventId, InvalidBlob, InvalidBlobs, TransactionDigest};
use test_support::sweep;

use super::bucket::{Bucket, Files, URL, completes_upload};
use crate::prune::of_epoch;
use crate::scripted::{Request, answer};
use crate::support::{Outcome, TempDir, fixture_bytes, temp_dir};

/// The names of a snapshot and of a list of invalid blobs.
type Publisher = (&'static str, &'static str);

const RIGHT: Publisher = ("right.bin", "empty.list");
const OTHER_SNAPSHOT: Publisher = ("wrong.bin", "empty.list");
const OTHER_LIST: Publisher = ("right.bin", "other.list");

/// A directory with the publishers' files. Both snapshots have the same size.
fn with_files() -> TempDir {
    let dir = temp_dir();
    let write =
        |name: &str, bytes: &[u8]| fs::write(dir.path().join(name), bytes).expect("written");
    let mut snapshot = fixture_bytes("counted.bin");
    write("right.bin", &snapshot);
    // This changes the `registered_epoch` of the first row.
    snapshot[139] ^= 1;
    write("wrong.bin", &snapshot);

    let blob = InvalidBlob {
        blob_id: BlobId::ZERO,
        epoch: Epoch(1),
        event_id: EventId {
            tx_digest: TransactionDigest::new([1; 32]),
            event_seq: 0,
        },
    };
    for (name, blobs) in [("empty.list", vec![]), ("other.list", vec![blob])] {
        write(
            name,
            &InvalidBlobs::new(Epoch(11), blobs)
                .expect("a list")
                .encode(),
        );
    }
    dir
}

fn line((snapshot, list): Publisher) -> String {
    format!("publish {snapshot} --invalid-blobs {list} --to {URL}")
}

/// The files of a bucket to which only `publisher` has published.
fn alone(dir: &TempDir, publisher: Publisher) -> Files {
    let bucket = Bucket::default();
    bucket.run(dir.path(), &line(publisher)).exits(0);
    bucket.files()
}

/// The numbers of the requests at which a publisher is overtaken or interrupted.
fn points() -> impl Iterator<Item = usize> {
    (0..).step_by(sweep::size(3, 1))
}

/// The result of the publisher that has overtaken the other.
struct Rival {
    outcome: Outcome,
    has_changed_files: bool,
    /// The files that the bucket had when the rival ended.
    files: Files,
    /// Whether one of them was missing later, even briefly.
    has_lost_file: AtomicBool,
}

/// Runs `slow`, and runs [`RIGHT`] before the first of its requests that `is_overtaken`. Returns
/// `None` if there is no such request.
fn overtake(
    dir: &TempDir,
    bucket: &Bucket,
    slow: Publisher,
    is_overtaken: impl Fn(&Request) -> bool + Send + Sync + 'static,
) -> Option<(Outcome, Arc<OnceLock<Rival>>)> {
    let rival = Arc::new(OnceLock::new());
    let (result, shared, path) = (Arc::clone(&rival), bucket.clone(), dir.path().to_owned());
    let outcome = bucket.run_intercepted(dir.path(), &line(slow), move |request| {
        if is_overtaken(request) {
            result.get_or_init(|| {
                let before = shared.files();
                Rival {
                    outcome: shared.run(&path, &line(RIGHT)),
                    has_changed_files: shared.files() != before,
                    files: shared.files(),
                    has_lost_file: AtomicBool::new(false),
                }
            });
        }
        if let Some(rival) = result.get() {
            let files = shared.files();
            let is_missing = rival.files.keys().any(|name| !files.contains_key(name));
            rival.has_lost_file.fetch_or(is_missing, Ordering::Relaxed);
        }
        None
    });
    rival.get()?;
    Some((outcome, rival))
}

/// Lets [`RIGHT`] overtake `slow` at each of the [`points`]. The bucket must end as if only the
/// winner had run. Returns the pairs of exit codes that have occurred. The first code in a
/// pair belongs to `slow`.
fn race(slow: Publisher) -> Vec<(i32, i32)> {
    let dir = with_files();
    let [if_slow_wins, if_rival_wins] = [slow, RIGHT].map(|publisher| alone(&dir, publisher));
    let mut codes = Vec::new();
    for point in points() {
        let bucket = Bucket::default();
        let is_overtaken = move |request: &Request| request.number == point;
        let Some((outcome, rival)) = overtake(&dir, &bucket, slow, is_overtaken) else {
            break;
        };
        let rival = rival.get().expect("it has run");
        let context = format!("at request {point}: {outcome:?}, {:?}", rival.outcome);

        let has_rival_won = rival.outcome.code == Some(0);
        let expected = if has_rival_won {
            &if_rival_wins
        } else {
            &if_slow_wins
        };
        assert!(bucket.files() == *expected, "{context}");
        assert!(has_rival_won || !rival.has_changed_files, "{context}");
        assert!(!rival.has_lost_file.load(Ordering::Relaxed), "{context}");
        assert!(!bucket.has_unfinished_upload(), "{context}");
        codes.extend(outcome.code.zip(rival.outcome.code));
    }
    codes.dedup();
    codes
}

#[test]
fn publish_race_in_a_bucket_lets_publishers_of_the_same_files_succeed() {
    assert_eq!(race(RIGHT), [(0, 0)]);
}

#[test]
fn publish_race_in_a_bucket_is_won_by_one_snapshot() {
    assert_eq!(race(OTHER_SNAPSHOT), [(1, 0), (0, 1)]);
}

#[test]
fn publish_race_in_a_bucket_is_won_by_one_list() {
    assert_eq!(race(OTHER_LIST), [(1, 0), (0, 1)]);
}

#[test]
fn publish_race_in_a_bucket_survives_the_loss_of_parts_only_if_the_snapshot_has_arrived() {
    let dir = with_files();
    for (has_rival, code) in [(true, 0), (false, 3)] {
        let bucket = Bucket::default();
        let (shared, path) = (bucket.clone(), dir.path().to_owned());
        let outcome = bucket.run_intercepted(dir.path(), &line(RIGHT), move |request| {
            if !completes_upload(request) {
                return None;
            }
            if has_rival {
                shared.run(&path, &line(RIGHT)).exits(0);
            }
            // Azure answers this if another upload of the file has been completed.
            Some(answer(400, "<Error><Code>InvalidBlockList</Code></Error>"))
        });
        outcome.exits(code);
        assert_eq!(bucket.files() == alone(&dir, RIGHT), has_rival);
    }
}

/// Runs `line`, and denies its request number `point` and all later ones. Returns whether the
/// command has noticed that.
fn interrupt(dir: &TempDir, bucket: &Bucket, line: &str, point: usize) -> bool {
    let deny = move |request: &Request| (request.number >= point).then(|| answer(403, ""));
    bucket.run_intercepted(dir.path(), line, deny).code != Some(0)
}

#[test]
fn publish_to_a_bucket_can_be_resumed_or_overridden_after_any_request() {
    let dir = with_files();
    let expected = alone(&dir, RIGHT);
    let forced = format!("{} --force", line(RIGHT));
    for (first, second) in [(RIGHT, line(RIGHT)), (("wrong.bin", "other.list"), forced)] {
        for point in points() {
            let bucket = Bucket::default();
            let was_interrupted = interrupt(&dir, &bucket, &line(first), point);
            bucket.run(dir.path(), &second).exits(0);
            assert!(bucket.files() == expected, "{second} after request {point}");
            if !was_interrupted {
                break;
            }
        }
    }
}

#[test]
fn prune_removes_the_reservation_of_an_old_epoch() {
    let dir = with_files();
    let bucket = Bucket::default();
    let deny_commit = |request: &Request| completes_upload(request).then(|| answer(403, ""));
    bucket
        .run_intercepted(dir.path(), &line(RIGHT), deny_commit)
        .exits(3);
    of_epoch(dir.path(), 12);
    bucket
        .run(dir.path(), &format!("publish 12.bin --to {URL}"))
        .exits(0);
    assert!(bucket.catalog()["reservations"]["11"].is_object());

    bucket
        .run(dir.path(), &format!("prune {URL} --keep 1"))
        .exits(0);
    assert!(bucket.catalog()["reservations"].is_null());
}
