//! The advice for an address that is written as other tools write it can be followed.

use std::fs;

use crate::prune::of_epoch;
use crate::support::ten_shards::command;
use crate::support::{names, temp_dir};

const WRITERS: [&str; 2] = ["publish 11.bin --to", "prune --keep 1"];
const READER: &str = "fetch -o got.bin --peer";

#[test]
fn address_of_a_bucket_or_ssh_server_is_not_called_a_directory_or_web_server() {
    let dir = temp_dir();
    of_epoch(dir.path(), 11);
    for (address, advice) in [
        ("s3:bucket/prefix", "write s3://bucket/prefix"),
        ("az:/container", "write az://container"),
        ("gs:bucket:/prefix", "write gs://BUCKET/PREFIX"),
        ("s3:s3.invalid/bucket", "write s3://BUCKET/PREFIX"),
        ("user@b.invalid:/srv/store", "mount the store"),
        ("user@b:store", "mount the store"),
        ("file:/srv/store", "write /srv/store"),
    ] {
        for start in WRITERS.iter().chain([&READER]) {
            let outcome = command(dir.path(), &format!("{start} {address}"));
            let stderr = outcome.refused(3, &[advice]).stderr;
            for wrong in ["no such directory", "create the directory", "https://"] {
                assert!(!stderr.contains(wrong), "{stderr}");
            }
        }
    }
    assert_eq!(names(dir.path()), ["11.bin"]);
}

#[test]
fn address_of_a_web_server_is_not_suggested_for_writing() {
    let dir = temp_dir();
    of_epoch(dir.path(), 11);
    for address in ["b.invalid/store", "https:/b.invalid"] {
        for start in WRITERS {
            let outcome = command(dir.path(), &format!("{start} {address}"));
            let stderr = outcome.refused(3, &["is read-only"]).stderr;
            assert!(!stderr.contains("https://"), "{stderr}");
        }
    }
}

#[test]
fn address_with_a_colon_is_a_store_if_the_directory_exists() {
    let dir = temp_dir();
    of_epoch(dir.path(), 11);
    fs::create_dir(dir.path().join("disk:2")).expect("created");
    command(dir.path(), "publish 11.bin --to disk:2").exits(0);
    command(dir.path(), &format!("{READER} disk:2")).exits(0);
}
