//! Which hashes in the reference file stand for a snapshot.
//!
//! `status` and `bootstrap` answer that differently on purpose. A value that prevents a download
//! must certainly be of other rows, and a value that confirms the node's own file must cover every
//! byte of it.

use std::fs;
use std::process::Command;

use serde_json::Value;
use snapshot_file::SnapshotReader;

use self::Hash::{BlobId, Content, FileDigest, Other, Sha256};
use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT, real_fixture};
use crate::support::{Outcome, run};

const REFERENCE: &str = "blob-snapshot-reference";
const STATUS: &str = "status --config node.yaml --state state --n-shards 10";
const CONTRADICTED: &str = "2 of the reference's 2 values for epoch 6 have another snapshot";

// Files with the same rows. The first two have format version 2.
const COUNTED: &str = "counted.bin";
const SEALED: &str = "sealed.bin";
const VERSION_1: &str = "v1.bin";

/// A hash of the named file, as another operator sends it.
#[derive(Clone, Copy, Debug)]
enum Hash {
    Sha256(&'static str),
    BlobId(&'static str),
    Content(&'static str),
    FileDigest(&'static str),
    /// 64 digits that belong to none of the files.
    Other,
}

/// What the repair from the node's own file makes of two equal lines.
#[derive(Clone, Copy, Debug, PartialEq)]
enum OwnFile {
    Confirmed,
    Unconfirmed,
    Refused,
}

/// The downloads that are installed despite two equal lines.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Installed {
    All,
    OnlySealed,
    None,
    /// The counted and the sealed file, but not the file without an event cursor.
    WithCursor,
}

/// The hash in two lines, the verdict about a node that has written [`COUNTED`], the verdict about
/// a node that was restored from it, the repair from the own file, and the downloads.
#[rustfmt::skip]
const TABLE: [(Hash, &str, &str, OwnFile, Installed); 11] = [
    (Sha256(COUNTED),       "agrees",  "pending", OwnFile::Confirmed,   Installed::All),
    (BlobId(COUNTED),       "agrees",  "pending", OwnFile::Confirmed,   Installed::All),
    (Content(COUNTED),      "agrees",  "pending", OwnFile::Unconfirmed, Installed::All),
    (FileDigest(SEALED),    "agrees",  "pending", OwnFile::Unconfirmed, Installed::WithCursor),
    (Sha256(VERSION_1),     "differs", "pending", OwnFile::Refused,     Installed::All),
    (FileDigest(VERSION_1), "differs", "pending", OwnFile::Refused,     Installed::All),
    (Content(VERSION_1),    "differs", "pending", OwnFile::Refused,     Installed::None),
    (BlobId(VERSION_1),     "differs", "pending", OwnFile::Refused,     Installed::None),
    (Sha256(SEALED),        "differs", "differs", OwnFile::Refused,     Installed::OnlySealed),
    (BlobId(SEALED),        "differs", "differs", OwnFile::Refused,     Installed::OnlySealed),
    (Other,                 "differs", "differs", OwnFile::Refused,     Installed::None),
];

impl Hash {
    fn on(self, host: &Host) -> String {
        let outcome = match self {
            Self::Sha256(file) => run(Command::new("sha256sum").arg(host.path(file))),
            Self::BlobId(file) => host.run(&format!("blob-id {file}")),
            Self::Content(file) => host.run(&format!("digest {file}")),
            Self::FileDigest(file) => host.run(&format!("digest --files {file}")),
            Self::Other => return "ab".repeat(32),
        };
        let text = outcome.exits(0).text();
        text.split_whitespace().next().expect("a hash").to_owned()
    }
}

/// A host with the three files, but no database.
fn host_with_files() -> Host {
    let host = Host::without_peer(2);
    host.copy_snapshot_to(COUNTED);
    host.run(&format!("convert {COUNTED} -o {SEALED}")).exits(0);
    fs::copy(real_fixture("snapshot.bin"), host.path(VERSION_1)).expect("copied");
    host
}

fn publish(host: &Host, file: &str, store: &str) {
    fs::create_dir(host.path(store)).expect("created");
    host.run(&format!("publish {file} --to {store}")).exits(0);
}

/// Publishes the rows of [`COUNTED`] without an event cursor, in the store `cursorless`.
fn publish_without_cursor(host: &Host) {
    host.run(&format!("restore {COUNTED} --db rows")).exits(0);
    host.run("create rows --epoch 6 --format-version 2 -o cursorless.bin")
        .exits(0);
    publish(host, "cursorless.bin", "cursorless");
}

/// The options for the snapshot's event cursor, with its index too high by `error`.
pub(crate) fn cursor_options(error: u64) -> String {
    let snapshot = SnapshotReader::open(&real_fixture("snapshot.bin")).expect("a snapshot");
    let cursor = snapshot.header().event_cursor();
    let event = cursor.event_id.expect("a node has written it");
    format!(
        "--event-tx-digest {} --event-seq {} --next-event-index {}",
        event.tx_digest,
        event.event_seq,
        cursor.element_index + error
    )
}

fn write_two_lines(host: &Host, value: &str) {
    fs::write(host.path(REFERENCE), format!("6 {value}\n").repeat(2)).expect("written");
}

fn report(host: &Host) -> Value {
    host.run(&format!("{STATUS} --json")).json()
}

fn own_file(host: &Host) -> OwnFile {
    let dry_run = host.run("bootstrap --config node.yaml --replace-tables --n-shards 10 --dry-run");
    if dry_run.code == Some(0) {
        return OwnFile::Confirmed;
    }
    if dry_run.stderr.contains("line 1 has another snapshot") {
        return OwnFile::Refused;
    }
    let needs_lines = dry_run.stderr.contains("from two other operators");
    assert!(needs_lines, "{dry_run:?}");
    OwnFile::Unconfirmed
}

/// Creates a database from a download, and deletes it again.
fn download(host: &Host, options: &str) -> Outcome {
    let line = format!("bootstrap --config node.yaml --db new --n-shards 10 {options}");
    let outcome = host.run(&line);
    assert_eq!(host.path("new/CURRENT").exists(), outcome.code == Some(0));
    if outcome.code == Some(0) {
        fs::remove_dir_all(host.path("new")).expect("removed");
    }
    outcome
}

#[track_caller]
fn is_installed(host: &Host, options: &str) -> bool {
    let outcome = download(host, options);
    if outcome.code == Some(0) {
        assert!(!outcome.stderr.contains("reference"), "{outcome:?}");
        return true;
    }
    outcome.refused(1, &[CONTRADICTED]);
    false
}

#[test]
fn reference_values_count_for_status_and_bootstrap_as_the_table_says() {
    let host = host_with_files();
    host.unpack("healthy", "db");
    host.copy_snapshot_to(SNAPSHOT);
    publish(&host, COUNTED, "counted");
    publish(&host, SEALED, "sealed");
    publish_without_cursor(&host);
    let cursorless = format!("--peer cursorless {}", cursor_options(0));

    let restored = Host::without_peer(2);
    restored.copy_snapshot_to(COUNTED);
    restored.run(&format!("restore {COUNTED} --db db")).exits(0);

    for (hash, verdict, restored_verdict, own, installed) in TABLE {
        let value = hash.on(&host);
        write_two_lines(&host, &value);
        write_two_lines(&restored, &value);

        assert_eq!(report(&host)["status"], verdict, "{hash:?}");
        assert_eq!(report(&restored)["status"], restored_verdict, "{hash:?}");
        assert_eq!(own_file(&host), own, "{hash:?}");

        let downloads = ["--peer counted", "--peer sealed", &cursorless];
        let expected = match installed {
            Installed::All => [true, true, true],
            Installed::WithCursor => [true, true, false],
            Installed::OnlySealed => [false, true, false],
            Installed::None => [false, false, false],
        };
        let found = downloads.map(|options| is_installed(&host, options));
        assert_eq!(found, expected, "{hash:?}");
    }
}

#[test]
fn reference_refuses_a_wrong_given_cursor_and_warns_if_there_is_no_cursor_at_all() {
    let host = host_with_files();
    publish_without_cursor(&host);

    write_two_lines(&host, &Sha256(COUNTED).on(&host));
    let wrong_cursor = format!("--peer cursorless {}", cursor_options(1));
    assert!(!is_installed(&host, &wrong_cursor));

    let stderr = download(&host, "--peer cursorless --without-cursor")
        .exits(0)
        .stderr;
    let warning = "warning: the snapshot is not compared with the chain or the reference";
    assert!(stderr.contains(warning), "{stderr}");
}

/// A node that keeps only checkpoints, and two lines with the SHA-256 of the other nodes' file.
fn node_with_checkpoint() -> Host {
    let host = host_with_files();
    host.unpack("healthy", "db");
    host.take_checkpoint(CHECKPOINT);
    host.write_boundary(CHECKPOINT, 2);
    write_two_lines(&host, &Sha256(COUNTED).on(&host));
    host
}

/// Makes the state like the one of release 0.19.0, which did not save the counted file's SHA-256.
fn forget_counted_sha256(host: &Host) {
    let path = host.path("state/status.json");
    let state = fs::read_to_string(&path).expect("saved");
    assert!(state.contains("counted_sha256"), "{state}");
    fs::write(path, state.replace("counted_sha256", "unknown")).expect("written");
}

#[test]
fn sha256_of_the_counted_file_matches_a_checkpoint_or_a_sealed_file_even_with_an_old_state() {
    let host = node_with_checkpoint();
    let assert_matches = || {
        let report = report(&host);
        assert_eq!(report["status"], "agrees", "{report}");
        assert_eq!(report["comparisons"][0]["kind"], "SHA-256", "{report}");
    };
    assert_matches();
    forget_counted_sha256(&host);
    assert_matches();

    for dir in [CHECKPOINT, "state"] {
        fs::remove_dir_all(host.path(dir)).expect("removed");
    }
    fs::copy(host.path(SEALED), host.path(SNAPSHOT)).expect("copied");
    assert_matches();
    forget_counted_sha256(&host);
    assert_matches();
}

#[test]
fn sha256_does_not_differ_from_a_deleted_checkpoint_whose_old_record_lacks_it() {
    let host = node_with_checkpoint();
    assert_eq!(report(&host)["status"], "agrees");
    fs::remove_dir_all(host.path(CHECKPOINT)).expect("removed");
    let mut next = fs::read(host.path(COUNTED)).expect("a snapshot");
    // The epoch is the first field of the header.
    next[9] = 7;
    fs::write(host.path(&SNAPSHOT.replace('6', "7")), next).expect("written");
    assert_eq!(report(&host)["status"], "pending");

    forget_counted_sha256(&host);
    assert_eq!(report(&host)["status"], "unchecked");
}

#[test]
fn sha256_or_content_digest_that_differs_is_not_called_one_of_the_two() {
    let host = node_with_checkpoint();
    let other = Other.on(&host);
    write_two_lines(&host, &other);

    let text = host.run(STATUS).exits(1).text();
    let words = format!("has the content digest or SHA-256 {other}");
    assert!(text.contains(&words), "{text}");
}
