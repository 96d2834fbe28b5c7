//! Tests publishing to the S3 servers of rclone and moto.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{fs, io};

use snapshot_format::Epoch;
use tempfile::TempDir;
use test_support::sweep;

use super::common::{Read, Sample, assert_complete, exchange, get, request};
use super::program::{fetch_command, publish_command, run_publish};
use super::proxy::Proxy;
use super::servers::{Server, moto, rclone};
use crate::server::{self as web, Fault};
use crate::snapshots::made;

pub(super) const BUCKET_URL: &str = "s3://snapshots/mainnet";

/// The access key ID and the secret key, in the format of rclone's `--auth-key`.
pub(super) const KEY: Option<&str> = Some("key,secret");

/// More than two parts of an upload.
const SIZE: usize = 20 << 20;

/// An S3 server with an empty bucket, and a function that reads files under [`BUCKET_URL`].
pub(super) struct Bucket {
    pub(super) server: Server,
    read: Box<Read>,
    dir: TempDir,
}

impl Bucket {
    /// The directory with the buckets of [`on_disk`].
    pub(super) fn directory(&self) -> &Path {
        self.dir.path()
    }
}

/// Starts rclone's S3 server. It requires `key` if one is given, and is otherwise open to all.
pub(super) fn on_disk(key: Option<&str>) -> Option<Bucket> {
    let dir = tempfile::tempdir().expect("a directory");
    let bucket = dir.path().join("snapshots");
    fs::create_dir(&bucket).expect("created");
    let server = rclone("s3", key, dir.path())?;
    let read = move |name: &str| match fs::read(bucket.join("mainnet").join(name)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        read => Some(read.expect("read")),
    };
    Some(Bucket {
        server,
        read: Box::new(read),
        dir,
    })
}

fn in_memory() -> Option<Bucket> {
    let server = moto()?;
    let (status, _) = request("PUT", &server.address, "/snapshots");
    assert_eq!(status, 200);
    let address = server.address.clone();
    let read = move |name: &str| get(&address, &format!("/snapshots/mainnet/{name}"));
    Some(Bucket {
        server,
        read: Box::new(read),
        dir: tempfile::tempdir().expect("a directory"),
    })
}

#[test]
fn publish_to_s3_uploads_a_snapshot_only_once() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), SIZE, 1);
    for bucket in [on_disk(KEY), in_memory()].into_iter().flatten() {
        let publish = || {
            run_publish(&mut publish_command(
                &sample.path,
                7,
                BUCKET_URL,
                &bucket.server.address,
            ))
        };
        assert_eq!(publish(), 3);
        assert_eq!(assert_complete(&bucket.read, &[&sample]), [Epoch(7)]);
        assert_eq!(publish(), 0);
    }
}

#[test]
fn publish_to_s3_tells_caches_to_revalidate() {
    let Some(bucket) = in_memory() else {
        return;
    };
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let address = &bucket.server.address;
    run_publish(&mut publish_command(&sample.path, 7, BUCKET_URL, address));

    for name in [
        "catalog.json",
        "7/snapshot_epoch_7.bin",
        "7/snapshot_epoch_7.meta",
    ] {
        let (head, _) = exchange("GET", address, &format!("/snapshots/mainnet/{name}"));
        let head = head.to_lowercase();
        assert!(head.contains("cache-control: no-cache"), "{name}: {head}");
    }
}

#[test]
fn publish_to_s3_writes_a_marker_file_if_an_epoch_is_published_out_of_order() {
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    for bucket in [on_disk(KEY), in_memory()].into_iter().flatten() {
        for (epoch, is_marked) in [(11, false), (10, true), (12, false)] {
            run_publish(&mut publish_command(
                &sample.path,
                epoch,
                BUCKET_URL,
                &bucket.server.address,
            ));
            assert_eq!((bucket.read)("10/OUT_OF_ORDER").is_some(), is_marked);
        }
    }
}

#[test]
fn fetch_from_s3_returns_the_published_snapshot() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, fetched) = (dir.path().join("made"), dir.path().join("fetched"));
    fs::write(&path, &made().bytes).expect("written");
    for bucket in [on_disk(KEY), in_memory()].into_iter().flatten() {
        run_publish(&mut publish_command(
            &path,
            9,
            BUCKET_URL,
            &bucket.server.address,
        ));
        let ended = fetch_command(BUCKET_URL, &fetched, &bucket.server.address).status();
        assert!(ended.expect("started").success());
        assert!(fs::read(&fetched).expect("read") == made().bytes);
        fs::remove_file(&fetched).expect("removed");
    }
}

#[test]
fn s3_credentials_are_read_from_aws_profile_files() {
    let dir = tempfile::tempdir().expect("a directory");
    let (path, fetched) = (dir.path().join("made"), dir.path().join("fetched"));
    fs::write(&path, &made().bytes).expect("written");
    let [home, empty] = ["home", "empty"].map(|name| dir.path().join(name));
    let aws = home.join(".aws");
    fs::create_dir_all(&aws).expect("created");
    let keys = "aws_access_key_id = key\r\naws_secret_access_key = secret\r\n";
    fs::write(aws.join("credentials"), format!("[default]\r\n{keys}")).expect("written");
    let config = format!(
        "[profile wrong]\naws_access_key_id=a\naws_secret_access_key=b\n[profile right]\n{keys}"
    );
    fs::write(aws.join("config"), config).expect("written");

    let locked = on_disk(KEY);
    let cases = [
        (&locked, &home, None, true),
        (&locked, &home, Some(("AWS_PROFILE", "right")), true),
        (&locked, &home, Some(("AWS_PROFILE", "wrong")), false),
        (&locked, &empty, None, false),
        (&on_disk(None), &empty, None, true),
    ];
    for (bucket, home, variable, expected) in cases {
        let Some(bucket) = bucket else { continue };
        let address = &bucket.server.address;
        run_publish(&mut publish_command(&path, 9, BUCKET_URL, address));
        let mut fetching = fetch_command(BUCKET_URL, &fetched, address);
        for name in ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"] {
            fetching.env_remove(name);
        }
        fetching.env("HOME", home).envs(variable);
        let ended = fetching.output().expect("started");
        let case = format!("{variable:?} in {}: {ended:?}", home.display());
        assert_eq!(ended.status.success(), expected, "{case}");
        if expected {
            assert!(fs::read(&fetched).expect("read") == made().bytes, "{case}");
            fs::remove_file(&fetched).expect("removed");
        }
    }
}

#[test]
fn s3_permanent_error_is_explained_and_not_retried() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("made");
    fs::write(&path, &made().bytes).expect("written");
    for (answer, expected) in [
        (
            Fault::Says(
                "400 Bad Request",
                "<Error><Code>ExpiredToken</Code></Error>",
            ),
            "log in again for a new session token",
        ),
        (
            Fault::Says(
                "400 Bad Request",
                "<Error><Code>AuthorizationHeaderMalformed</Code></Error>",
            ),
            "set AWS_REGION to the region of the bucket",
        ),
        (
            Fault::Says(
                "301 Moved Permanently",
                "<Error><Code>PermanentRedirect</Code></Error>",
            ),
            "set AWS_REGION to it",
        ),
        (
            Fault::Says("404 Not Found", "<Error><Code>NoSuchBucket</Code></Error>"),
            "check the bucket name",
        ),
    ] {
        let provider = web::Server::start(web::Files::new(), move |_| answer);
        let address = &provider.address;
        // Each command has the largest total of requests that is permitted after it.
        for (mut command, most) in [
            (publish_command(&path, 9, BUCKET_URL, address), 1),
            (
                fetch_command(BUCKET_URL, &dir.path().join("fetched"), address),
                3,
            ),
        ] {
            let ended = command.output().expect("started");
            let stderr = String::from_utf8_lossy(&ended.stderr);
            assert!(
                !ended.status.success() && stderr.contains(expected),
                "{stderr}"
            );
            let before = provider.requests().len();
            assert!(before <= most, "{expected}: {before} requests");
        }
    }
}

#[test]
fn publish_to_s3_keeps_the_catalog_entries_of_all_concurrent_publishers() {
    let Some(bucket) = in_memory() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), 1000, 1);
    let epochs = 1..=6;
    let start =
        |epoch| publish_command(&sample.path, epoch, BUCKET_URL, &bucket.server.address).spawn();
    let running: Vec<_> = epochs
        .clone()
        .map(|epoch| start(epoch).expect("started"))
        .collect();
    for mut publisher in running {
        assert!(publisher.wait().expect("ended").success());
    }
    let epochs: Vec<Epoch> = epochs.map(Epoch).collect();
    assert_eq!(assert_complete(&bucket.read, &[&sample]), epochs);
}

#[test]
fn publish_to_s3_leaves_a_valid_catalog_even_if_the_process_is_killed() {
    // Like S3, moto discards a truncated request. rclone 1.73 stores it as the object.
    let Some(bucket) = in_memory() else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let sample = Sample::new(dir.path(), SIZE, 1);
    // The first publication also looks for files that the empty catalog may lack.
    let address = &bucket.server.address;
    run_publish(&mut publish_command(&sample.path, 1, BUCKET_URL, address));
    let all = Proxy::new(address, u64::MAX);
    run_publish(&mut publish_command(
        &sample.path,
        2,
        BUCKET_URL,
        &all.address,
    ));
    let total = all.passed.load(Ordering::SeqCst);
    // The snapshot has most of the bytes, and most requests come after it.
    let during = (0..4).map(|part| total * part / 4 + 100);
    let after = (1..12).map(|step| total - step * 500);
    let limits = during.chain(after).step_by(sweep::size(3, 1));
    for (epoch, limit) in (3..).zip(limits) {
        let proxy = Proxy::new(&bucket.server.address, limit);
        let mut killed = publish_command(&sample.path, epoch, BUCKET_URL, &proxy.address)
            .spawn()
            .expect("started");
        let stopped = proxy.stopped.recv_timeout(Duration::from_secs(120));
        killed.kill().expect("killed");
        killed.wait().expect("ended");
        assert!(stopped.is_ok(), "{limit} of {total} bytes were never sent");
        assert_complete(&bucket.read, &[&sample]);
        run_publish(&mut publish_command(
            &sample.path,
            epoch,
            BUCKET_URL,
            &bucket.server.address,
        ));
        assert!(assert_complete(&bucket.read, &[&sample]).contains(&Epoch(epoch)));
    }
}
