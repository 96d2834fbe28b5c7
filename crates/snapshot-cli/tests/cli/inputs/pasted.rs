//! Values, links and archives as other people send them.

use std::fs;
use std::process::Command;

use test_support::server::{Fault, Server};

use super::wrong_kind::shell;
use crate::invalid_blobs::list;
use crate::support::ten_shards::command;
use crate::support::{
    Outcome, TempDir, blob_snapshot, content_digest, fixture_bytes, run, run_in, run_with_input,
    temp_dir,
};

/// A directory with the snapshot `s.bin`.
fn with_snapshot() -> TempDir {
    let dir = temp_dir();
    fs::write(dir.path().join("s.bin"), fixture_bytes("counted.bin")).expect("written");
    dir
}

fn is_installed_or_skip(program: &str) -> bool {
    let is_installed = Command::new(program).arg("--help").output().is_ok();
    if !is_installed {
        test_support::skip(&format!("{program} is not installed"));
    }
    is_installed
}

/// Runs the commands in the hint of `outcome`, which must create the snapshot as `file`.
#[track_caller]
fn assert_hint_creates(dir: &TempDir, outcome: &Outcome, file: &str) {
    for printed in outcome.stderr.split('`').skip(1).step_by(2) {
        shell(dir.path(), printed);
    }
    let path = dir.path().join(file);
    let is_snapshot = fs::read(&path).is_ok_and(|bytes| bytes == fixture_bytes("counted.bin"));
    assert!(is_snapshot, "{}", outcome.stderr);
    fs::remove_file(path).expect("removed");
}

#[test]
fn error_for_a_tar_or_zip_input_suggests_a_command_that_unpacks_it() {
    for (program, names) in [
        ("cat", ["my a.tar", "09:00.tar"]),
        ("gzip", ["a.tar.gz", "a.tgz"]),
        ("bzip2", ["a.tar.bz2", "a.tbz2"]),
        ("xz", ["a.tar.xz", "a.txz"]),
        ("zstd", ["a.tar.zst", "download"]),
        ("lz4", ["my a.tar.lz4", "misnamed.tar.gz"]),
    ] {
        if !is_installed_or_skip(program) {
            continue;
        }
        for name in names {
            let dir = with_snapshot();
            shell(
                dir.path(),
                &format!("tar -cf - s.bin | {program} > '{name}'; rm s.bin"),
            );
            assert_hint_creates(&dir, &run_in(dir.path(), &["digest", name]), "s.bin");
        }
    }

    if is_installed_or_skip("zip") && is_installed_or_skip("unzip") {
        let dir = with_snapshot();
        shell(dir.path(), "zip -m a.tar.zip s.bin");
        assert_hint_creates(&dir, &command(dir.path(), "digest a.tar.zip"), "s.bin");
    }
}

#[test]
fn commands_suggest_a_download_if_given_a_url_or_a_store_instead_of_a_file() {
    let dir = with_snapshot();
    fs::create_dir(dir.path().join("store")).expect("created");
    command(dir.path(), "publish s.bin --to store").exits(0);
    let served = [
        "catalog.json",
        "11/snapshot_epoch_11.bin",
        "11/snapshot_epoch_11.meta",
    ]
    .map(|name| {
        let bytes = fs::read(dir.path().join("store").join(name)).expect("published");
        (name.to_owned(), bytes)
    });
    let server = Server::start(served.into(), |_| Fault::Nothing);
    let store = server.url();
    let file = format!("{store}/11/snapshot_epoch_11.bin");

    for line in [
        "verify X",
        "digest X",
        "dump X",
        "blob-id X",
        "fingerprint X",
        "diff s.bin X",
        "compare s.bin X",
        "get X --blob-id 1",
        "report X -o page.html --force",
        "convert X -o out.bin",
        "split X -o out.bin --max-chunk-size 1MiB",
        "join X -o out.bin",
        "restore X --db new",
        "publish X --to store",
        "create X",
        "check X",
    ] {
        for (input, words) in [
            ("store", ["is a store, not", "fetch --peer store"]),
            (&file, ["is a URL, not", "curl "]),
        ] {
            command(dir.path(), &line.replace('X', input)).refused(3, &words);
        }
    }
    for line in [
        "inspect X",
        "restore s.bin --db new --invalid-blobs X",
        "verify s.bin --certificate X --committee X",
        "status --snapshot-dir store/11 --n-shards 10 --state state --reference X",
    ] {
        command(dir.path(), &line.replace('X', &file)).refused(3, &["curl "]);
    }
    assert!(server.requests().is_empty());

    let verify = |input: &str| run_in(dir.path(), &["verify", input]);
    for input in ["store", "store/catalog.json", &store] {
        assert_hint_creates(&dir, &verify(input), "snapshot.bin");
    }
    if is_installed_or_skip("curl") {
        fs::write(dir.path().join("snapshot_epoch_11.bin"), "kept").expect("written");
        assert_hint_creates(&dir, &verify(&file), "snapshot_epoch_11.bin.out");
    }

    for input in [&store, &file] {
        let with_secrets = input.replace("://", "://user:SECRET'!@") + "?token=SECRET'$";
        let stderr = verify(&with_secrets).stderr;
        assert!(!stderr.contains("SECRET"), "{stderr}");
    }
}

#[test]
fn digest_mismatch_error_says_when_the_user_passed_the_sha256_of_the_file() {
    let dir = with_snapshot();
    let bytes = fixture_bytes("counted.bin");
    let compressed = zstd::encode_all(&bytes[..], 1).expect("compressed");
    fs::write(dir.path().join("s.bin.zst"), compressed).expect("written");
    fs::write(dir.path().join("list"), list(11).encode()).expect("written");
    let sum_of =
        |file| run(Command::new("sha256sum").current_dir(&dir).arg(file)).text()[..64].to_owned();

    for (line, hashed) in [
        ("verify s.bin --expect-content", "s.bin"),
        ("verify s.bin.zst --expect-content", "s.bin"),
        ("digest s.bin.zst --expect-digest", "s.bin.zst"),
        ("convert s.bin -o out.bin --expect-content", "s.bin"),
        ("restore s.bin --db new --expect-content", "s.bin"),
        ("restore s.bin --db new --dry-run --expect-content", "s.bin"),
    ] {
        let outcome = command(dir.path(), &format!("{line} {}", sum_of(hashed))).refused(
            1,
            &["is its SHA-256", &format!("pass {}", content_digest())],
        );
        let printed = outcome.text() + &outcome.stderr;
        assert!(!printed.contains("get the expected snapshot"), "{printed}");
    }

    let of_list = sum_of("list");
    command(
        dir.path(),
        &format!("verify list --expect-invalid-blobs {of_list}"),
    )
    .refused(1, &["is its SHA-256"]);
    let other = command(
        dir.path(),
        &format!("verify s.bin --expect-content {of_list}"),
    )
    .exits(1);
    assert!(!other.stderr.contains("SHA-256"), "{}", other.stderr);

    let from_pipe = ["verify", "-", "--expect-content", &sum_of("s.bin")];
    run_with_input(blob_snapshot().args(from_pipe), bytes)
        .refused(1, &["if the expected value is a SHA-256"]);
}

#[test]
fn commands_accept_a_blob_id_in_base64_or_in_decimal() {
    let dir = with_snapshot();
    fs::write(dir.path().join("v2.bin"), fixture_bytes("counted-v2.bin")).expect("written");
    let report = command(dir.path(), "blob-id s.bin --json").json();
    let form = |name: &str| report["files"][0][name].as_str().expect("text");

    for (line, code) in [
        ("get s.bin --blob-id", 1),
        ("verify s.bin --expect-blob-id", 0),
        ("verify s.bin --n-shards 10 --expect-blob-id-decimal", 0),
        ("fingerprint v2.bin --table invalid_blobs --prefix", 0),
        ("convert s.bin -o - --prev-snapshot-blob-id", 0),
    ] {
        let with = |id: &str| command(dir.path(), &format!("{line}={id}")).exits(code);
        let expected = with(form("blob_id"));
        for id in [form("decimal"), &format!("\"{}=\"", form("blob_id"))] {
            let outcome = with(id);
            assert_eq!(outcome.stdout, expected.stdout, "{line}");
            assert!(code == 0 || outcome.stderr == expected.stderr, "{line}");
        }
    }
}

#[test]
#[cfg(feature = "database")]
fn digest_mismatch_names_the_format_version() {
    let dir = with_snapshot();
    let dir = dir.path();
    crate::support::checkpoint(dir);
    let in_version_2 = "digest checkpoint_epoch_11 --format-version 2 --json";
    let report = command(dir, in_version_2).exits(0).json();

    for kind in ["content", "digest"] {
        let digest = report["inputs"][0][kind].as_str().expect("a digest");
        let expect = format!("--quiet --expect-{kind} {digest}");
        command(dir, &format!("digest checkpoint_epoch_11 {expect}"))
            .refused(1, &["read in format version 1", "--format-version"]);
        command(dir, &format!("verify s.bin {expect}")).refused(1, &["has format version 1"]);
        command(dir, &format!("{in_version_2} {expect}")).exits(0);
    }
}
