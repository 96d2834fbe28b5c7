//! Publishes, fetches and verifies in a child process, so that a test can set its environment or
//! kill it. The child is this test binary, which runs one of the `child_process_` tests.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_transport::{BucketStore, Location, publish, verify_daily};

use super::common::{NO_REPLACE, Sample};
use super::walrus::send_file;
use crate::snapshots::made;
use crate::{fetch_to, options};

// These environment variables pass the arguments to the child.
const STORE_VAR: &str = "TEST_PUBLISH_TO";
const FILE_VAR: &str = "TEST_PUBLISH_FILE";
const EPOCH_VAR: &str = "TEST_PUBLISH_EPOCH";
const OUTPUT_VAR: &str = "TEST_FETCH_TO";
const SOURCE_VAR: &str = "TEST_FETCH_FROM";

/// A command that publishes `file`. `to` is a bucket of the S3 server at `endpoint`, or a Walrus
/// publisher.
pub(crate) fn publish_command(file: &Path, epoch: u32, to: &str, endpoint: &str) -> Command {
    let mut command = child_command(
        "subprocess_helper_for_the_snapshot_publishing_tests",
        endpoint,
    );
    command.env(STORE_VAR, to).env(FILE_VAR, file);
    command
        .env(EPOCH_VAR, epoch.to_string())
        .stdout(Stdio::piped());
    command
}

/// A command that fetches the snapshot [`made`] to `path`. If `from` is a bucket, `endpoint` is its
/// S3 server.
pub(crate) fn fetch_command(from: &str, path: &Path, endpoint: &str) -> Command {
    let mut command = child_command(
        "subprocess_helper_for_the_snapshot_download_tests",
        endpoint,
    );
    command.env(SOURCE_VAR, from).env(OUTPUT_VAR, path);
    command
}

/// A command that runs [`verify_daily`] on a bucket of the S3 server at `endpoint`.
pub(crate) fn verify_command(epoch: u32, bucket: &str, endpoint: &str) -> Command {
    let mut command = child_command(
        "subprocess_helper_for_the_snapshot_verification_tests",
        endpoint,
    );
    command
        .env(STORE_VAR, bucket)
        .env(EPOCH_VAR, epoch.to_string());
    command
}

/// A command that runs only the test `name`, with the settings for the S3 server at `endpoint`.
fn child_command(name: &str, endpoint: &str) -> Command {
    let mut command = test_support::child(&format!("publish::program::{name}"));
    command
        .env("AWS_ENDPOINT_URL", format!("http://{endpoint}"))
        .env("AWS_ACCESS_KEY_ID", "key")
        .env("AWS_SECRET_ACCESS_KEY", "secret")
        // No test may ask the metadata service of its machine.
        .env("AWS_EC2_METADATA_DISABLED", "true")
        .env("AWS_METADATA_ENDPOINT", format!("http://{endpoint}"));
    command
}

/// Runs a [`publish_command`], asserts that it succeeds, and returns the number of uploaded files.
#[track_caller]
pub(crate) fn run_publish(command: &mut Command) -> usize {
    let output = command.output().expect("started");
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stdout}{stderr}");
    let (_, rest) = stdout.split_once("sent=").expect("a number");
    rest.split_whitespace()
        .next()
        .and_then(|count| count.parse().ok())
        .expect("a number")
}

/// The entry point for [`publish_command`]. It does nothing in an ordinary test run.
#[test]
fn subprocess_helper_for_the_snapshot_publishing_tests() {
    let (Ok(to), Ok(file), Ok(epoch)) =
        (env::var(STORE_VAR), env::var(FILE_VAR), env::var(EPOCH_VAR))
    else {
        return;
    };
    let sample = Sample::of(file.into());
    let to: Location = to.parse().expect("a location");
    let Location::Bucket(bucket) = to else {
        let stored = send_file(&to, &sample).expect("stored");
        return println!("sent={}", u8::from(stored.is_new));
    };
    let progress = Progress::new();
    let store = BucketStore::open(&bucket, &progress, &|_| {}).expect("settings");
    let parcel = sample.parcel(epoch.parse().expect("a number"));
    let published = publish(&store, &parcel, NO_REPLACE).expect("published");
    println!("sent={}", published.sent.len());
}

/// The entry point for [`fetch_command`]. It does nothing in an ordinary test run.
#[test]
fn subprocess_helper_for_the_snapshot_download_tests() {
    let (Ok(from), Ok(path)) = (env::var(SOURCE_VAR), env::var(OUTPUT_VAR)) else {
        return;
    };
    let (fetched, lost) = fetch_to(&options(&[from], made().pinned()), path.as_ref());
    fetched.expect("fetched");
    assert!(lost.is_empty(), "{lost:?}");
}

/// The entry point for [`verify_command`]. It does nothing in an ordinary test run.
#[test]
fn subprocess_helper_for_the_snapshot_verification_tests() {
    let (Ok(bucket), Ok(epoch)) = (env::var(STORE_VAR), env::var(EPOCH_VAR)) else {
        return;
    };
    let progress = Progress::new();
    let store = BucketStore::open(&bucket.parse().expect("a URL"), &progress, &|_| {});
    let epoch = Epoch(epoch.parse().expect("a number"));
    let is_intact = verify_daily(&store.expect("settings"), epoch, false).expect("read");
    println!("intact={is_intact}");
}
