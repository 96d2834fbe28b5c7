//! `verify`: yes or no, and what was expected.

use std::path::Path;

use snapshot_format::{ChunkPosition, Encoder, Epoch, FormatVersion, SealedHeader};

use crate::support::{
    Outcome, blob_snapshot, checkpoint, content_digest, counted_digest, fixture, fixture_bytes,
    run, run_with_input, sealed_digest, temp_dir,
};

fn verify(args: &[&str]) -> Outcome {
    run(blob_snapshot()
        .current_dir(fixture(""))
        .arg("verify")
        .args(args))
}

/// Writes a valid chunk without rows, whose header calls it chunk 1 of 3.
pub(crate) fn write_chunk(path: &Path) {
    let header = SealedHeader {
        chunk: ChunkPosition { index: 1, count: 3 },
        ..SealedHeader::offline(Epoch(11))
    };
    let encoder =
        Encoder::sealed_versioned(Vec::new(), &header, FormatVersion::V1).expect("a header");
    let encoded = encoder.finish_versioned().expect("no entries");
    std::fs::write(path, encoded.base.sink).expect("write");
}

#[test]
fn verify_prints_one_line_per_valid_file() {
    let outcome = verify(&["sealed.bin", "counted.bin"]).exits(0);
    let (sealed, counted) = (sealed_digest(), counted_digest());
    let content = format!("content digest {} (epoch 11, 318 rows)", content_digest());
    let expected = format!(
        "sealed.bin: ok, {content}, file digest {sealed} (sealed)\n\
         counted.bin: ok (no checksum), {content}, file digest {counted} (counted)\n"
    );
    assert_eq!(outcome.text(), expected);
    assert!(
        outcome
            .stderr
            .starts_with("note: counted.bin is a counted file")
    );
    assert_eq!(
        outcome.stderr.lines().count(),
        1,
        "nothing of the sealed one"
    );
}

#[test]
fn verify_json_has_an_object_per_file() {
    let json = verify(&["sealed.bin", "info.txt", "nothing", "--json"])
        .exits(3)
        .json();
    assert_eq!(json["ok"], false);
    let files = json["files"].as_array().expect("an array");
    assert_eq!(
        (&files[0]["ok"], &files[0]["sound"]),
        (&true.into(), &true.into())
    );
    assert_eq!(files[0]["digest"], sealed_digest());
    assert_eq!(files[0]["content"], content_digest());
    assert_eq!(files[0]["problems"], serde_json::json!([]));
    assert_eq!(
        (&files[1]["ok"], &files[1]["sound"]),
        (&false.into(), &false.into())
    );
    assert!(
        files[1]["problems"][0]
            .as_str()
            .is_some_and(|it| it.contains("is a text file, not a snapshot")),
        "{json}"
    );
    assert_eq!(files[2]["sound"], serde_json::Value::Null);
}

#[test]
fn verify_reads_stdin() {
    let mut command = blob_snapshot();
    let outcome = run_with_input(command.args(["verify", "-"]), fixture_bytes("sealed.bin"));
    assert!(
        outcome
            .exits(0)
            .text()
            .starts_with("-: ok, content digest ")
    );

    let mut cut = fixture_bytes("sealed.bin");
    cut.pop();
    let outcome = run_with_input(blob_snapshot().args(["verify", "-"]), cut);
    outcome.refused(1, &["standard input", "ends early"]);
    verify(&["-", "-"]).refused(2, &["only once"]);
}

#[test]
fn verify_checks_expected_digest_epoch_and_framing() {
    let (sealed, counted) = (sealed_digest(), counted_digest());
    let args = [
        "sealed.bin",
        "--expect-digest",
        &sealed,
        "--expect-epoch",
        "11",
    ];
    verify(&[&args[..], &["--expect-framing", "sealed"]].concat()).exits(0);
    verify(&["sealed.bin", "--expect-digest", &counted])
        .refused(1, &["sealed.bin", &sealed, "expected", &counted]);
    verify(&["sealed.bin", "--expect-epoch", "12"]).refused(1, &["epoch is 11, expected 12"]);
    verify(&["sealed.bin", "--expect-framing", "counted"])
        .refused(1, &["framing is sealed, expected counted"]);
    // All that is wrong is said at once.
    let args = [
        "sealed.bin",
        "--expect-digest",
        &counted,
        "--expect-epoch",
        "12",
    ];
    verify(&args).refused(1, &["digest is", "epoch is"]);
    verify(&["sealed.bin", "--expect-digest", &content_digest()]).exits(0);
    verify(&["sealed.bin", "--expect-digest", "123"])
        .refused(2, &["64 hex digits", "`blob-snapshot digest --files`"]);
}

#[test]
fn verify_checks_the_expected_content_digest_in_both_framings() {
    let content = content_digest();
    let args = ["sealed.bin", "counted.bin", "--expect-content", &content];
    let outcome = verify(&args).exits(0);
    let text = outcome.text();
    assert!(
        text.contains("counted.bin: ok (rows as expected), "),
        "{text}"
    );
    assert!(
        outcome.stderr.contains("its rows have the expected digest"),
        "{}",
        outcome.stderr
    );
    let json = verify(&[&args[..], &["--json"]].concat()).exits(0).json();
    assert_eq!(json["files"][1]["proof"], "expected_content");

    let dir = temp_dir();
    let mut bytes = fixture_bytes("counted.bin");
    // The lowest byte of the first object's `registered_epoch`.
    bytes[4 + 4 + 1 + 54 + 1 + 8 + 1 + 32 + 1 + 1 + 32] ^= 1;
    let path = dir.path().join("changed.bin");
    std::fs::write(&path, bytes).expect("write");
    let path = path.to_str().expect("UTF-8");
    verify(&[path]).exits(0);
    verify(&[path, "--expect-content", &content])
        .refused(1, &["changed.bin: content digest is", "expected", &content]);
    verify(&[path, "--expect-content", "0123"]).refused(2, &["64 hex digits"]);
}

#[test]
fn verify_fails_for_one_bad_file_but_checks_the_others() {
    let outcome = verify(&["sealed.bin", "info.txt", "counted.bin"]).refused(1, &["info.txt"]);
    assert_eq!(outcome.text().lines().count(), 2);
    verify(&["nothing", "info.txt", "sealed.bin"]).refused(3, &["nothing", "info.txt"]);
}

#[test]
fn verify_accepts_a_chunk_only_with_the_chunk_option() {
    let dir = temp_dir();
    let path = dir.path().join("chunk.bin");
    write_chunk(&path);
    let path = path.to_str().expect("UTF-8");
    verify(&[path]).refused(1, &[path, "chunk 1 of 3", "--chunk"]);
    let outcome = verify(&[path, "--chunk"]).exits(0);
    assert!(
        outcome.text().contains("chunk 1 of 3"),
        "{}",
        outcome.text()
    );
}

#[test]
fn verify_rejects_a_database_directory() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    verify(&[db.to_str().expect("UTF-8")]).refused(3, &["is a database directory", "digest"]);
}
