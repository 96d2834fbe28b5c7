//! Tests that one passing fault of a bucket does not end a publication, but a lasting one does.

use std::process::Output;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use snapshot_format::Epoch;
use snapshot_transport::{CATALOG, Catalog};
use test_support::scripted::Request;
use test_support::{fast_clock, sweep};

use super::common::{Sample, assert_complete};
use super::faulty_bucket::{Fault, FaultyBucket, URL};
use super::program::publish_command;
use crate::for_each_parallel;
use crate::server::Files;

const SNAPSHOT: &str = "8/snapshot_epoch_8.bin";

pub(super) fn publish_to(bucket: &FaultyBucket, sample: &Sample, epoch: u32) -> Output {
    let mut command = publish_command(&sample.path, epoch, URL, &bucket.host);
    command.output().expect("started")
}

/// The files of a bucket in which `sample` is published as each of `epochs`.
pub(super) fn files_with(sample: &Sample, epochs: &[u32]) -> Files {
    let bucket = FaultyBucket::start(Files::new(), |_, _| Fault::Nothing);
    for epoch in epochs {
        assert!(publish_to(&bucket, sample, *epoch).status.success());
    }
    bucket.state().files.clone()
}

/// The epochs in the catalog of `bucket`. Asserts that each has the files of `sample`.
pub(super) fn epochs_in(bucket: &FaultyBucket, sample: &Sample) -> Vec<Epoch> {
    let files = bucket.state().files.clone();
    assert_complete(&|name| files.get(name).cloned(), &[sample])
}

/// The files of a bucket in which epoch 6 is out of order. Publishing epoch 8 deletes its marker.
pub(super) fn files_with_marker(sample: &Sample) -> Files {
    files_with(sample, &[7, 6])
}

/// Asserts that epoch 8 was published to a bucket that had [`files_with_marker`].
#[track_caller]
pub(super) fn assert_published_after_marker(bucket: &FaultyBucket, sample: &Sample) {
    assert_eq!(epochs_in(bucket, sample), [6, 7, 8].map(Epoch));
    assert!(!bucket.state().files.contains_key("6/OUT_OF_ORDER"));
}

pub(super) fn writes_catalog(request: &Request) -> bool {
    request.method == "PUT" && request.path.ends_with(CATALOG)
}

pub(super) fn is_part(request: &Request) -> bool {
    request.query.contains("partNumber")
}

pub(super) fn completes_upload(request: &Request) -> bool {
    request.method == "POST" && request.query.contains("uploadId")
}

/// Chooses the requests that have a fault.
pub(super) type IsChosen = fn(&Request) -> bool;

#[test]
fn publish_to_a_bucket_survives_one_fault_in_any_request() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let files = files_with_marker(&sample);
    let healthy = FaultyBucket::start(files.clone(), |_, _| Fault::Nothing);
    assert!(publish_to(&healthy, &sample, 8).status.success());
    let requests = healthy.state().requests.clone();

    let mut cases = Vec::new();
    for request in &requests {
        cases.extend([Fault::Reset, Fault::LostAnswer, Fault::CutBody].map(|it| (request, it)));
        // Only a request that changes something has a body that can arrive too late.
        if !["GET", "HEAD"].contains(&request.method.as_str()) {
            cases.push((request, Fault::Rejects(400, "RequestTimeout")));
            cases.push((request, Fault::GatewayTimeout));
        }
    }
    let cases: Vec<_> = cases.into_iter().step_by(sweep::size(4, 1)).collect();
    for_each_parallel(&cases, |(request, fault)| {
        let number = request.number;
        let bucket =
            FaultyBucket::with_one_fault(files.clone(), fault, move |it| it.number == number);
        let output = publish_to(&bucket, &sample, 8);
        assert!(
            output.status.success(),
            "{fault:?} in {}{output:?}",
            request.head
        );
        assert_published_after_marker(&bucket, &sample);
    });
}

#[test]
fn conditional_write_is_not_repeated_if_it_has_taken_effect() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    // The condition is that the catalog is still missing, or that it is unchanged.
    for files in [Files::new(), files_with(&sample, &[7])] {
        let writes_despite = |fault| {
            let bucket = FaultyBucket::with_one_fault(files.clone(), fault, writes_catalog);
            let output = publish_to(&bucket, &sample, 8);
            assert!(output.status.success(), "{fault:?}: {output:?}");
            assert!(epochs_in(&bucket, &sample).contains(&Epoch(8)));
            bucket.count(writes_catalog)
        };

        let usual = writes_despite(Fault::Nothing);
        assert_eq!(writes_despite(Fault::GatewayTimeout), usual);
        assert_eq!(writes_despite(Fault::LostAnswer), usual);
        assert_eq!(writes_despite(Fault::Reset), usual + 1);
    }
}

#[test]
fn conditional_write_is_not_repeated_if_another_writer_has_come_first() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let others_files = files_with(&sample, &[6, 7]);
    let bucket = FaultyBucket::start(files_with(&sample, &[6]), move |request, files| {
        let catalog = Catalog::from_json(&files[CATALOG]).expect("a catalog");
        if !writes_catalog(request) || catalog.get(Epoch(7)).is_some() {
            return Fault::Nothing;
        }
        files.extend(others_files.clone());
        Fault::Reset
    });

    let output = publish_to(&bucket, &sample, 8);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(epochs_in(&bucket, &sample), [6, 7, 8].map(Epoch));
    // A store that ignores conditions would have accepted the outdated catalog.
    let state = bucket.state();
    let writes = state.requests.iter().filter(|it| writes_catalog(it));
    let conditions: Vec<_> = writes.map(|it| it.header("if-match")).collect();
    assert_ne!(conditions[0], conditions[1]);
}

#[test]
fn publish_fails_if_the_catalog_write_is_always_reset() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let bucket = FaultyBucket::start(Files::new(), |request, _| match writes_catalog(request) {
        true => Fault::Reset,
        false => Fault::Nothing,
    });

    let output = publish_to(&bucket, &sample, 8);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("reset"),
        "{error}"
    );
    assert_eq!(bucket.count(writes_catalog), 7);
}

#[test]
fn retries_of_a_request_to_a_busy_bucket_span_nine_seconds() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let cases: [IsChosen; 4] = [|_| true, is_part, completes_upload, writes_catalog];
    for_each_parallel(&cases, |is_chosen| {
        let (sender, arrivals) = mpsc::channel();
        let bucket = FaultyBucket::start(Files::new(), move |request, _| {
            if !is_chosen(request) {
                return Fault::Nothing;
            }
            sender.send(Instant::now()).expect("the test listens");
            Fault::Rejects(503, "SlowDown")
        });
        assert!(!publish_to(&bucket, &sample, 8).status.success());

        // A busy machine can only make the pauses longer.
        let arrivals: Vec<Instant> = arrivals.try_iter().collect();
        let pauses: Vec<Duration> = arrivals.windows(2).map(|two| two[1] - two[0]).collect();
        let shortest = fast_clock::scaled(Duration::from_secs(9)) / 6;
        assert_eq!(pauses.len(), 6);
        assert!(pauses.iter().all(|pause| *pause >= shortest), "{pauses:?}");
    });
}

#[test]
fn publish_compares_the_stored_file_if_the_answer_to_a_completion_is_lost() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    for_each_parallel(&[400, 404], |status| {
        let bucket = FaultyBucket::start(Files::new(), move |request, files| {
            if !completes_upload(request) {
                Fault::Nothing
            } else if files.contains_key(SNAPSHOT) {
                Fault::Rejects(status, "NoSuchUpload")
            } else {
                Fault::LostAnswer
            }
        });

        let output = publish_to(&bucket, &sample, 8);
        assert!(output.status.success(), "{status}: {output:?}");
        assert_eq!(epochs_in(&bucket, &sample), [Epoch(8)]);
        assert_eq!(bucket.count(is_part), 1);
    });
}

#[test]
fn publish_fails_if_its_upload_is_gone_and_the_bucket_has_other_bytes() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let bucket = FaultyBucket::start(Files::new(), |request, files| {
        if !completes_upload(request) {
            return Fault::Nothing;
        }
        files.insert(SNAPSHOT.to_owned(), vec![0; 1000]);
        Fault::Rejects(404, "NoSuchUpload")
    });

    let output = publish_to(&bucket, &sample, 8);
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains("NoSuchUpload"),
        "{error}"
    );
    assert_eq!(epochs_in(&bucket, &sample), []);
}
