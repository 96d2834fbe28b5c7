//! Tests that a silent bucket is asked again, and that a slow or queued write is not cut.

use std::fs;
use std::io::{BufReader, Read as _};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use snapshot_format::{BlobId, Epoch};
use snapshot_transport::CATALOG;
use test_support::fast_clock;
use test_support::scripted::{Request, Scripted, answer, listen};
use test_support::server::{read_after_pause, read_slowly};

use super::common::Sample;
use super::faulty_bucket::{Fault, FaultyBucket, URL};
use super::passing_faults::{
    IsChosen, assert_published_after_marker, completes_upload, epochs_in, files_with_marker,
    is_part, writes_catalog,
};
use super::program::{fetch_command, publish_command, run_publish};
use crate::for_each_parallel;
use crate::server::Files;
use crate::snapshots::made;
use crate::sockets::limit_receive_buffer;

/// On this clock, the ten minutes of a Walrus publisher take four seconds.
const PUBLISHER_SPEEDUP: u32 = 150;

/// On this clock, the five minutes of a write to a bucket take 15 seconds.
const WRITE_SPEEDUP: u32 = 20;

/// A command that publishes `sample` as epoch 8, on the clock of [`WRITE_SPEEDUP`].
fn publish_on_write_clock(bucket: &FaultyBucket, sample: &Sample) -> Command {
    let mut command = publish_command(&sample.path, 8, URL, &bucket.host);
    fast_clock::with_speedup(&mut command, WRITE_SPEEDUP);
    command
}

/// Starts a Walrus publisher that reports `blob_id` as stored, once `read_body` has filled its
/// buffer with the request's body. Returns the publisher's URL.
fn publisher_with(
    blob_id: BlobId,
    read_body: impl Fn(&mut BufReader<&TcpStream>, &mut [u8]) -> Option<()> + Send + Sync + 'static,
) -> String {
    let host = listen(move |client| {
        limit_receive_buffer(&client).ok()?;
        let mut reader = BufReader::new(&client);
        let request = Request::read(&mut reader)?;
        let length = request.header("content-length")?.parse().ok()?;
        read_body(&mut reader, &mut vec![0; length])?;

        let reply = format!(r#"{{"alreadyCertified":{{"blobId":"{blob_id}"}}}}"#);
        answer(200, &reply).send(&mut &client)
    });
    format!("walrus+http://{host}")
}

/// Runs `command`, and returns whether it has succeeded, and its standard error. Panics if it takes
/// far longer than the timeouts on the fast clock.
fn run_in_time(mut command: Command) -> (bool, String) {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || sender.send(command.output()));
    let output = receiver.recv_timeout(fast_clock::scaled(Duration::from_secs(500)));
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
        let (has_succeeded, error) = run_in_time(publish_on_write_clock(&bucket, &sample));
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
fn write_to_a_bucket_may_be_silent_for_minutes() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    // The connection takes each of these bodies at once, as a buffering proxy does.
    let silence = Fault::Queued(Duration::from_secs(130) / WRITE_SPEEDUP);
    let cases: [IsChosen; 3] = [completes_upload, is_part, writes_catalog];
    for_each_parallel(&cases, |is_chosen| {
        let requests_despite = |fault| {
            let bucket = FaultyBucket::with_one_fault(Files::new(), fault, is_chosen);
            run_publish(&mut publish_on_write_clock(&bucket, &sample));
            assert_eq!(epochs_in(&bucket, &sample), [Epoch(8)]);
            bucket.count(is_chosen)
        };
        assert_eq!(requests_despite(silence), requests_despite(Fault::Nothing));
    });
}

#[test]
fn read_from_a_bucket_keeps_its_short_limit_on_silence() {
    if fast_clock::ran_in_child() {
        return;
    }

    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let silence = Fault::Queued(fast_clock::scaled(Duration::from_secs(200)));
    let is_later_read = |request: &Request| request.number > 0 && request.method == "GET";
    let reads_despite = |fault| {
        let bucket = FaultyBucket::with_one_fault(Files::new(), fault, is_later_read);
        run_publish(&mut publish_command(&sample.path, 8, URL, &bucket.host));
        bucket.count(is_later_read)
    };
    assert!(reads_despite(silence) > reads_despite(Fault::Nothing));
}

#[test]
fn write_to_a_bucket_that_is_never_answered_fails_after_three_attempts() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let cases: [IsChosen; 2] = [is_part, writes_catalog];
    for_each_parallel(&cases, |is_chosen| {
        let bucket =
            FaultyBucket::start(Files::new(), move |request, _| match is_chosen(request) {
                true => Fault::Silent,
                false => Fault::Nothing,
            });

        let (has_succeeded, error) = run_in_time(publish_on_write_clock(&bucket, &sample));
        assert!(!has_succeeded && error.contains("timed out"), "{error}");
        assert_eq!(bucket.count(is_chosen), 3);
    });
}

#[test]
fn upload_to_a_bucket_is_not_cut_while_it_makes_progress() {
    // One part, which is larger than the buffers of a connection.
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 8 << 20, 1);
    let slow = Fault::SlowReading(Duration::from_secs(330) / WRITE_SPEEDUP);
    let bucket = FaultyBucket::with_one_fault(Files::new(), slow, is_part);

    run_publish(&mut publish_on_write_clock(&bucket, &sample));
    assert_eq!(bucket.count(is_part), 1);
}

#[test]
fn upload_to_a_walrus_publisher_is_not_cut_while_it_makes_progress() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 16 << 20, 1);
    let publisher = publisher_with(sample.metadata.blob_id(), |reader, body| {
        // The client cannot see how fast the last bytes leave its buffer.
        let (visible, buffered) = body.split_at_mut(12 << 20);
        let duration = Duration::from_secs(15 * 60) / PUBLISHER_SPEEDUP;
        read_slowly(reader, visible, duration).ok()?;
        reader.read_exact(buffered).ok()
    });

    let mut command = publish_command(&sample.path, 1, &publisher, "");
    run_publish(fast_clock::with_speedup(&mut command, PUBLISHER_SPEEDUP));
}

#[test]
fn upload_is_not_cut_while_it_waits_in_the_queue_of_a_publisher_or_bucket() {
    // The limit to outlast is the kernel's, so no test clock can shorten it.
    const TIME_IN_QUEUE: Duration = Duration::from_secs(36);

    // The sample is larger than the buffers of a connection.
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 8 << 20, 1);
    let uploads = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&uploads);
    let publisher = publisher_with(sample.metadata.blob_id(), move |reader, body| {
        let is_first = counter.fetch_add(1, Ordering::Relaxed) == 0;
        if is_first {
            return read_after_pause(reader, body, TIME_IN_QUEUE).ok();
        }
        reader.read_exact(body).ok()
    });
    let bucket = FaultyBucket::with_one_fault(Files::new(), Fault::Queued(TIME_IN_QUEUE), is_part);

    for_each_parallel(&[publisher.as_str(), URL], |store| {
        run_publish(&mut publish_command(&sample.path, 8, store, &bucket.host));
    });
    assert_eq!(
        (uploads.load(Ordering::Relaxed), bucket.count(is_part)),
        (1, 1)
    );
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
