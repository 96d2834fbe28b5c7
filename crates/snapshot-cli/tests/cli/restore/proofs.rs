//! `restore` with a blob ID or a certificate: the right bytes are restored from any source, and
//! nothing is touched for others.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::process::Command;
use std::thread;

use snapshot_format::{Epoch, InvalidBlobs};

use crate::certify::attested;
use crate::support::{
    blob_snapshot, cleaned, command, fixture, fixture_bytes, names, run_unjudged, run_with_input,
    temp_dir,
};

/// The blob ID of a file in `dir`, for 10 shards.
fn blob_id(dir: &Path, name: &str) -> String {
    let text = command(dir, &format!("blob-id {name} --n-shards 10"))
        .exits(0)
        .text();
    text.split(' ').next().expect("an ID").to_owned()
}

#[test]
fn restore_accepts_the_expected_blob_id_for_every_kind_of_input() {
    let dir = temp_dir();
    let dir = dir.path();
    fs::copy(fixture("sealed.bin"), dir.join("s.bin")).expect("copied");
    let bytes = fixture_bytes("sealed.bin");
    let compressed = zstd::encode_all(bytes.as_slice(), 3).expect("zstd");
    fs::write(dir.join("s.bin.zst"), compressed).expect("written");
    command(dir, "split s.bin --max-chunk-size 9KiB --output part.bin").exits(0);
    let chunks = names(dir)
        .into_iter()
        .filter(|name| name.starts_with("part."));
    let chunks = chunks.collect::<Vec<_>>().join(" ");
    let id = blob_id(dir, "s.bin");
    for (index, snapshot) in ["s.bin", "s.bin.zst", &chunks, "-"].into_iter().enumerate() {
        let line = format!("restore {snapshot} --db db{index} --n-shards 10 --expect-blob-id={id}");
        let mut restore = blob_snapshot();
        restore.current_dir(dir).args(line.split(' '));
        restore.arg("--without-cursor");
        let outcome = run_with_input(&mut restore, bytes.clone()).exits(0);
        assert!(
            outcome.text().contains("matches the expected blob ID"),
            "{}",
            outcome.text()
        );
        let create = format!("create db{index} --epoch 11 --output -");
        assert_eq!(command(dir, &create).exits(0).stdout, bytes, "{snapshot}");
    }
}

#[test]
fn restore_and_create_work_without_a_writable_temporary_directory() {
    // The usual directory may be under one of the mounts below.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let dir = dir.path();
    fs::copy(fixture("sealed.bin"), dir.join("s.bin")).expect("copied");
    // Nobody can create a file in /proc.
    // RocksDB would delete the file `000001.sst.trash`, so that the database is read through links.
    let script = "set -e; for dir in /var/tmp /dev/shm; do mount -t tmpfs -o ro none $dir || exit \
        77; done; cd /proc; export TMPDIR=/proc; \"$0\" restore \"$1/s.bin\" --db \"$1/db\" \
        --without-cursor --n-shards 10 --expect-blob-id=\"$2\"; \
        touch \"$1/db/000001.sst.trash\"; mkdir \"$1/out\"; \"$0\" create \
        \"$1/db\" --epoch 11 -o \"$1/out/new.bin\"; ls \"$1/db/000001.sst.trash\"; \"$0\" restore \
        \"$1/s.bin\" --db \"$1/db\" --replace-tables";
    let mut command = cleaned(Command::new("unshare"));
    let binary = env!("CARGO_BIN_EXE_blob-snapshot");
    command.args(["--mount", "--map-root-user", "sh", "-c", script, binary]);
    let outcome = run_unjudged(command.arg(dir).arg(blob_id(dir, "s.bin")));
    if outcome.code == Some(77) || outcome.stderr.contains("unshare") {
        test_support::skip(&format!("mounting is not permitted: {}", outcome.stderr));
        return;
    }
    outcome.exits(0);
    assert_eq!(names(&dir.join("out")), ["new.bin"]);
}

#[test]
fn restore_creates_nothing_if_the_blob_id_or_certificate_check_fails() {
    let dir = temp_dir();
    let dir = dir.path();
    attested(dir);
    command(
        dir,
        "certify a0.json a1.json --committee committee.json -o ok.json",
    )
    .exits(0);
    let id = blob_id(dir, "c.bin");
    let before = names(dir);
    let certified = "--certificate ok.json --committee committee.json";
    for more in ["", " --dry-run"] {
        let restore = |rest: &str| command(dir, &format!("restore {rest}{more} --db db"));
        restore(&format!("other.bin {certified}")).refused(1, &["not the certified file"]);
        restore(&format!("other.bin --n-shards 10 --expect-blob-id={id}"))
            .refused(1, &["blob ID is", &id]);
        restore("c.bin --certificate a0.json --committee committee.json")
            .refused(1, &["4 of 10 shards"]);
        assert_eq!(names(dir), before);
    }
    let json = command(dir, &format!("restore c.bin --db db {certified} --json"));
    assert_eq!(json.exits(0).json()["proven_by"], "certificate");
}

#[test]
fn restore_warns_if_the_snapshot_is_not_authenticated() {
    let dir = temp_dir();
    fs::copy(fixture("counted.bin"), dir.path().join("c.bin")).expect("copied");
    let digest = command(dir.path(), "digest c.bin").exits(0).text();
    let mut digests = digest.split("  ");
    let mut next = || digests.next().expect("a digest").to_owned();
    let (content, file) = (next(), next());
    for (expected, warning) in [
        (String::new(), "the snapshot's origin is unknown"),
        (
            format!(" --expect-digest {file}"),
            "does not protect against forgery",
        ),
        (format!(" --expect-content {content}"), ""),
    ] {
        let line = format!("restore c.bin --db db --dry-run{expected}");
        let outcome = command(dir.path(), &line).exits(0);
        let warnings = usize::from(!warning.is_empty()) + 1;
        assert_eq!(
            outcome.stderr.lines().count(),
            warnings,
            "{}",
            outcome.stderr
        );
        assert!(outcome.stderr.contains("no list of invalid blobs"));
        assert!(outcome.stderr.contains(warning), "{}", outcome.stderr);
    }
}

#[test]
fn restore_installs_nothing_if_the_file_changes_after_verification() {
    let dir = temp_dir();
    let dir = dir.path();
    let bytes = test_support::rows::snapshot(Epoch(9), 100);
    let snapshot = dir.join("s.bin");
    fs::write(&snapshot, &bytes).expect("written");
    let id = blob_id(dir, "s.bin");

    // `restore` opens the list between the proof and the rows, and waits there for a writer.
    let list = dir.join("list");
    let created = Command::new("mkfifo").arg(&list).status();
    assert!(created.expect("mkfifo runs").success());
    let writer = thread::spawn(move || {
        let open = |path| fs::File::options().write(true).open(path).expect("opened");
        let mut list = open(list);

        // Only zeroes and the tags of empty sections follow the last row's end epoch.
        let end_epoch = bytes.iter().rposition(|&byte| byte > 9).expect("a row");
        let changed = open(snapshot).write_all_at(&[99], end_epoch as u64);
        changed.expect("written");

        let empty = InvalidBlobs::new(Epoch(9), Vec::new()).expect("a list");
        list.write_all(&empty.encode()).expect("written");
    });

    let line = format!(
        "restore s.bin --db db --n-shards 10 --expect-blob-id={id} --invalid-blobs list \
         --unproven-invalid-blobs"
    );
    let outcome = command(dir, &line);
    assert!(!dir.join("db").exists(), "{outcome:?}");
    outcome.refused(3, &["s.bin changed"]);
    writer.join().expect("no panic");
}
