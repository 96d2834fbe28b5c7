//! Outputs and options are checked before the work. Each input here is broken, so a command that
//! read it first would report that error instead.

use std::fs;

use crate::support::{TempDir, command, fixture_bytes, names, temp_dir};

/// A directory with truncated snapshots, and an empty directory in place of a database.
fn with_broken_inputs() -> TempDir {
    let dir = temp_dir();
    for name in ["sealed.bin", "counted.bin"] {
        fs::write(dir.path().join(name), &fixture_bytes(name)[..1000]).expect("written");
    }
    fs::create_dir(dir.path().join("db")).expect("created");
    dir
}

#[test]
fn commands_check_the_output_before_they_read_the_input() {
    let dir = with_broken_inputs();
    let dir = dir.path();
    fs::write(dir.join("taken"), "precious").expect("written");
    let before = names(dir);

    for line in [
        "attest sealed.bin --key absent --network testnet -o",
        "bench db -o",
        "blob-id db --metadata",
        "certify absent --committee absent -o",
        "convert sealed.bin -o",
        "create db -o",
        "dump db -o",
        "invalid-blobs db -o",
        "join sealed.bin -o",
        "report sealed.bin -o",
    ] {
        command(dir, &format!("{line} nowhere/new")).refused(3, &["nowhere/new"]);
        command(dir, &format!("{line} taken")).refused(3, &["taken", "--force"]);
    }

    // These commands can succeed although a file with the output's name exists.
    for line in [
        "create db --max-chunk-size 10KiB",
        "split sealed.bin --max-chunk-size 10KiB",
        &format!(
            "fetch --dry-run --from db --expect-blob-id {}",
            "A".repeat(43)
        ),
    ] {
        command(dir, &format!("{line} -o nowhere/new")).refused(3, &["nowhere/new"]);
    }
    assert_eq!(names(dir), before);
}

#[test]
fn commands_check_their_options_before_they_read_the_rows() {
    let dir = with_broken_inputs();
    let refused = |line: &str, code, cause| command(dir.path(), line).refused(code, &[cause]);

    let get = format!("get --blob-id {}", "A".repeat(43));
    for name in ["dump", "fingerprint", &get] {
        refused(
            &format!("{name} sealed.bin --table invalid_blobs"),
            2,
            "has no table",
        );
    }
    refused("convert counted.bin -o new --epoch 3", 2, "--epoch");
    refused(
        "convert counted.bin -o new --format-version 2",
        2,
        "version 2",
    );
    refused(
        "split counted.bin -o new --max-chunk-size 10KiB",
        2,
        "only sealed",
    );
    refused(
        "split sealed.bin -o new --max-chunk-size 10",
        2,
        "--max-chunk-size",
    );
    refused(
        "publish sealed.bin --to db --invalid-blobs absent",
        3,
        "absent",
    );
    refused("invalid-blobs db -o new --snapshot absent", 3, "absent");
}
