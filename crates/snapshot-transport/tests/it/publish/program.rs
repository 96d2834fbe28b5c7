//! Publishes to buckets and fetches from them in a process of its own, which reads its settings
//! from the environment and can be killed.

use std::env;
use std::path::Path;
use std::process::{Command, Stdio};

use snapshot_file::Progress;
use snapshot_format::Epoch;
use snapshot_transport::{BucketStore, Location, publish, verify_daily};

use super::common::{NEW, Sample};
use super::walrus::send_file;
use crate::snapshots::made;
use crate::{fetch_to, options};

const TO: &str = "TEST_PUBLISH_TO";
const FILE: &str = "TEST_PUBLISH_FILE";
const EPOCH: &str = "TEST_PUBLISH_EPOCH";
const FETCH: &str = "TEST_FETCH_TO";
const FROM: &str = "TEST_FETCH_FROM";

/// Publishes `file` to a bucket of the S3 at `endpoint`, or to a publisher of Walrus.
pub(crate) fn publishing(file: &Path, epoch: u32, to: &str, endpoint: &str) -> Command {
    let mut command = with_bucket("publishes_what_the_environment_says", endpoint);
    command.env(TO, to).env(FILE, file);
    command.env(EPOCH, epoch.to_string()).stdout(Stdio::piped());
    command
}

/// Fetches [`made`] from a bucket of the S3 at `endpoint`.
pub(crate) fn fetching(from: &str, path: &Path, endpoint: &str) -> Command {
    let mut command = with_bucket("fetches_what_the_environment_says", endpoint);
    command.env(FROM, from).env(FETCH, path);
    command
}

/// Verifies the snapshot of `epoch` in a bucket of the S3 at `endpoint`, if that is due.
pub(crate) fn verifying(epoch: u32, bucket: &str, endpoint: &str) -> Command {
    let mut command = with_bucket("verifies_what_the_environment_says", endpoint);
    command.env(TO, bucket).env(EPOCH, epoch.to_string());
    command
}

/// Runs this test program with only the test `name`, and with the settings of a bucket.
fn with_bucket(name: &str, endpoint: &str) -> Command {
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

/// Runs the command, and returns the number of files that were sent.
#[track_caller]
pub(crate) fn sent(command: &mut Command) -> usize {
    let output = command.output().expect("started");
    let text = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}{errors}");
    let (_, rest) = text.split_once("sent=").expect("a number");
    rest.split_whitespace()
        .next()
        .and_then(|it| it.parse().ok())
        .expect("a number")
}

/// This tests nothing by itself: it is what [`publishing`] runs.
#[test]
fn publishes_what_the_environment_says() {
    let (Ok(to), Ok(file), Ok(epoch)) = (env::var(TO), env::var(FILE), env::var(EPOCH)) else {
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
    let published = publish(&store, &parcel, NEW).expect("published");
    println!("sent={}", published.sent.len());
}

/// This tests nothing by itself: it is what [`fetching`] runs.
#[test]
fn fetches_what_the_environment_says() {
    let (Ok(from), Ok(path)) = (env::var(FROM), env::var(FETCH)) else {
        return;
    };
    let (fetched, lost) = fetch_to(&options(&[from], made().pinned()), path.as_ref());
    fetched.expect("fetched");
    assert!(lost.is_empty(), "{lost:?}");
}

/// This tests nothing by itself: it is what [`verifying`] runs.
#[test]
fn verifies_what_the_environment_says() {
    let (Ok(bucket), Ok(epoch)) = (env::var(TO), env::var(EPOCH)) else {
        return;
    };
    let progress = Progress::new();
    let store = BucketStore::open(&bucket.parse().expect("a URL"), &progress, &|_| {});
    let epoch = Epoch(epoch.parse().expect("a number"));
    let is_intact = verify_daily(&store.expect("settings"), epoch, false).expect("read");
    println!("intact={is_intact}");
}
