//! Tests that a silent bucket is asked again soon, and that a slow upload is not taken for silence.

use std::fs;
use std::io::BufReader;
use std::process::Command;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use snapshot_format::Epoch;
use snapshot_transport::CATALOG;
use test_support::fast_clock;
use test_support::scripted::{Request, Scripted, answer, listen};
use test_support::server::read_slowly;

use super::common::Sample;
use super::faulty_bucket::{Fault, FaultyBucket, URL};
use super::passing_faults::{
    assert_published_after_marker, epochs_in, files_with_marker, publish_to, writes_catalog,
};
use super::program::{fetch_command, publish_command, run_publish};
use crate::for_each_parallel;
use crate::server::Files;
use crate::snapshots::made;

/// On this clock, the ten minutes of a Walrus publisher take four seconds.
const PUBLISHER_SPEEDUP: u32 = 150;

type IsChosen = fn(&Request) -> bool;

fn is_part(request: &Request) -> bool {
    request.query.contains("partNumber")
}

/// Runs `command`, and returns whether it has succeeded, and its standard error. Panics if it takes
/// far longer than the timeouts on the fast clock.
fn run_in_time(mut command: Command) -> (bool, String) {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(command.output()));
    let output = receiver.recv_timeout(fast_clock::scaled(Duration::from_secs(250)));
    let output = output.expect("it still waits").expect("started");
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.success(), stderr)
}

#[test]
fn fetch_asks_a_bucket_again_if_it_goes_silent_within_an_answer() {
    if fast_clock::ran_in_child() {
        return;
    }

    let is_piece = |request: &Request| request.range.is_some_and(|(start, _)| start > 1);
    let bucket = FaultyBucket::with_one_fault(made().files.clone(), Fault::SilentInBody, is_piece);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");

    let (has_succeeded, error) = run_in_time(fetch_command(URL, &path, &bucket.host));
    assert!(has_succeeded, "{error}");
    assert!(fs::read(&path).expect("there") == made().bytes);
}

#[test]
fn publish_asks_a_bucket_again_if_it_goes_silent() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let files = files_with_marker(&sample);
    let cases: [(Fault, IsChosen); 6] = [
        (Fault::Silent, |request| request.number == 0),
        (Fault::Silent, is_part),
        (Fault::Silent, writes_catalog),
        (Fault::Silent, |request| request.method == "DELETE"),
        (Fault::SilentInBody, |request| {
            request.path.ends_with(CATALOG)
        }),
        (Fault::SilentInBody, |request| request.method == "POST"),
    ];
    for_each_parallel(&cases, |(fault, is_chosen)| {
        let bucket = FaultyBucket::with_one_fault(files.clone(), fault, is_chosen);
        let command = publish_command(&sample.path, 8, URL, &bucket.host);
        let (has_succeeded, error) = run_in_time(command);
        assert!(has_succeeded && bucket.count(is_chosen) > 0, "{error}");
        assert_published_after_marker(&bucket, &sample);
    });
}

#[test]
fn publish_gives_up_after_two_timeouts_if_a_bucket_has_never_answered() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let bucket = FaultyBucket::start(Files::new(), |_, _| Fault::Silent);

    let (has_succeeded, error) = run_in_time(publish_command(&sample.path, 8, URL, &bucket.host));
    assert!(!has_succeeded && error.contains("timed out"), "{error}");
    assert_eq!(bucket.count(|_| true), 2);
}

#[test]
fn upload_to_a_bucket_is_not_cut_while_it_makes_progress() {
    if fast_clock::ran_in_child() {
        return;
    }

    // One part, which is larger than the buffers of a connection.
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 8 << 20, 1);
    let slow = Fault::SlowReading(Duration::from_secs(40));
    let bucket = FaultyBucket::with_one_fault(Files::new(), slow, is_part);

    let output = publish_to(&bucket, &sample, 8);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(bucket.count(is_part), 1);
}

#[test]
fn upload_to_a_bucket_gets_more_time_if_buffers_hide_its_progress() {
    if fast_clock::ran_in_child() {
        return;
    }

    // The connection takes this part at once.
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let bucket = FaultyBucket::start(Files::new(), |request, _| match is_part(request) {
        true => Fault::SlowReading(Duration::from_secs(25)),
        false => Fault::Nothing,
    });

    let output = publish_to(&bucket, &sample, 8);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(epochs_in(&bucket, &sample), [Epoch(8)]);
}

#[test]
fn upload_to_a_walrus_publisher_is_not_cut_while_it_makes_progress() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 16 << 20, 1);
    let blob_id = sample.metadata.blob_id();
    let host = listen(move |client| {
        let mut reader = BufReader::new(&client);
        let length = Request::read(&mut reader)?
            .header("content-length")?
            .parse()
            .ok()?;
        let duration = Duration::from_secs(15 * 60) / PUBLISHER_SPEEDUP;
        read_slowly(&mut reader, &mut vec![0; length], duration).ok()?;
        let reply = format!(r#"{{"alreadyCertified":{{"blobId":"{blob_id}"}}}}"#);
        answer(200, &reply).send(&mut &client)
    });

    let mut command = publish_command(&sample.path, 1, &format!("walrus+http://{host}"), "");
    run_publish(fast_clock::with_speedup(&mut command, PUBLISHER_SPEEDUP));
}

#[test]
fn upload_to_a_walrus_publisher_ends_if_the_publisher_stays_silent() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let publisher = Scripted::start(|_| answer(0, ""));

    let mut command = publish_command(&sample.path, 1, &format!("walrus+{}", publisher.url()), "");
    fast_clock::with_speedup(&mut command, PUBLISHER_SPEEDUP);
    let (has_succeeded, error) = run_in_time(command);
    assert!(
        !has_succeeded && error.contains("no answer in 10 minutes"),
        "{error}"
    );
    assert_eq!(publisher.heads().len(), 1);
}
