//! `blob-id`, and `verify` with an expected blob ID: the IDs are those that released software
//! computes.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use snapshot_trust::BlobMetadata;

use crate::certify::BLOB_ID as COUNTED_FOR_TEN;
use crate::support::{
    Outcome, blob_snapshot, fixture, fixture_bytes, names, run, run_with_input, temp_dir,
};

/// Of the counted fixture, for 1000 shards.
const COUNTED: &str = "CCY2Fy53ovbxPXTl9mFw3t6jDpG8YT6mJwTDyMVSU2w";
const EMPTY: &str = "3GPQL3HZNnFhN_F7l5Aa-X1VOtAKwIsg9zuWk8R81v4";

fn command(name: &str, dir: &Path, args: &[&str]) -> Outcome {
    run(blob_snapshot().current_dir(dir).arg(name).args(args))
}

fn for_ten(name: &str, dir: &Path, args: &[&str]) -> Outcome {
    command(name, dir, &[args, &["--n-shards=10"]].concat())
}

#[test]
fn blob_id_command_computes_the_same_id_as_walrus() {
    let dir = temp_dir();
    fs::write(dir.path().join("empty"), "").expect("written");
    fs::write(dir.path().join("text"), "some other string").expect("written");
    let text = command("blob-id", dir.path(), &["empty", "text"])
        .exits(0)
        .text();
    let expected = format!("{EMPTY}  empty\nM4hsZGQ1oCktdzegB6HnI6Mi28S2nqOPHxK-W7_4BUk  text\n");
    assert_eq!(text, expected);

    let json = command("blob-id", dir.path(), &["text", "--json"])
        .exits(0)
        .json();
    let number = "33029388974007764889800497995325165905902854956237990162315138693239164143667";
    assert_eq!(json["files"][0]["decimal"], number);
    assert_eq!(
        (&json["n_shards"], &json["files"][0]["size"]),
        (&1000.into(), &17.into())
    );

    let mut piped = blob_snapshot();
    piped.args(["blob-id", "-"]);
    let outcome = run_with_input(&mut piped, fixture_bytes("counted.bin")).exits(0);
    assert_eq!(outcome.text(), format!("{COUNTED}  -\n"));
}

#[test]
fn blob_id_command_computes_the_id_for_the_given_number_of_shards() {
    for (count, expected) in [
        ("4", "I0iosHfdoV2z4PjhMYP4ajp00QfIN5ozN8v_dNr7_FA"),
        ("10", "T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U"),
        ("1000", COUNTED),
    ] {
        let args = ["counted.bin", "--n-shards", count];
        let text = command("blob-id", &fixture(""), &args).exits(0).text();
        assert_eq!(text, format!("{expected}  counted.bin\n"));
    }
    for count in ["0", "3", "65535", "65536", "many"] {
        let args = ["counted.bin", "--n-shards", count];
        command("blob-id", &fixture(""), &args).refused(2, &["--n-shards"]);
    }
}

#[test]
fn blob_id_command_decompresses_a_snapshot_before_computing_the_id() {
    let dir = temp_dir();
    let compressed = zstd::encode_all(fixture_bytes("counted.bin").as_slice(), 3).expect("zstd");
    fs::write(dir.path().join("c.bin.zst"), &compressed).expect("written");
    let outcome = for_ten("blob-id", dir.path(), &["c.bin.zst"]).exits(0);
    assert_eq!(outcome.text(), format!("{COUNTED_FOR_TEN}  c.bin.zst\n"));
    assert!(outcome.stderr.contains("--as-is"), "{}", outcome.stderr);
    for_ten(
        "verify",
        dir.path(),
        &["c.bin.zst", "--expect-blob-id", COUNTED_FOR_TEN],
    )
    .exits(0);

    let as_is = for_ten("blob-id", dir.path(), &["c.bin.zst", "--as-is"]).exits(0);
    assert!(!as_is.text().contains(COUNTED_FOR_TEN) && as_is.stderr.is_empty());
    let mut piped = blob_snapshot();
    let piped = run_with_input(
        piped.args(["blob-id", "-", "--as-is", "--n-shards=10"]),
        compressed,
    )
    .exits(0);
    assert_eq!(
        piped.text().split(' ').next(),
        as_is.text().split(' ').next()
    );
}

#[test]
fn blob_id_command_can_write_the_metadata_of_the_blob_to_a_file() {
    let dir = temp_dir();
    let file = fixture("counted.bin").display().to_string();
    command("blob-id", dir.path(), &[&file, "--metadata", "m.bcs"]).exits(0);
    let bytes = fs::read(dir.path().join("m.bcs")).expect("written");
    assert_eq!(bytes.len(), 66_044);
    let blob_id = COUNTED.parse().expect("a blob ID");
    BlobMetadata::from_bytes(&bytes, blob_id).expect("metadata of this blob");

    let again = command("blob-id", dir.path(), &[&file, "--metadata", "m.bcs"]);
    again.refused(3, &["m.bcs", "--force"]);
    let args = [&file, &file, "--metadata", "n.bcs"];
    command("blob-id", dir.path(), &args).refused(2, &["exactly one input file"]);
    assert_eq!(names(dir.path()), ["m.bcs"]);
}

#[test]
fn blob_id_command_continues_with_the_next_file_if_one_is_unreadable() {
    let outcome = for_ten("blob-id", &fixture(""), &["missing", ".", "counted.bin"]);
    let outcome = outcome.refused(3, &["missing", "is a directory"]);
    assert_eq!(outcome.text(), format!("{COUNTED_FOR_TEN}  counted.bin\n"));
}

#[test]
fn blob_id_command_fails_if_the_file_grows_while_it_is_read() {
    let dir = temp_dir();
    let path = dir.path().join("growing");
    let mut file = File::create(&path).expect("made");
    file.write_all(&fixture_bytes("counted.bin"))
        .expect("written");
    let is_read = AtomicBool::new(false);
    let outcome = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_read.load(Ordering::Relaxed) {
                file.write_all(b"more").expect("written");
            }
        });
        let outcome = command("blob-id", dir.path(), &["growing"]);
        is_read.store(true, Ordering::Relaxed);
        outcome
    });
    let outcome = outcome.refused(3, &["growing changed while it was read"]);
    assert_eq!(outcome.text(), "");
}

#[test]
fn blob_id_command_accepts_files_only_up_to_the_maximum_blob_size() {
    let dir = temp_dir();
    let sparse = |name: &str, length: u64| {
        let file = File::create(dir.path().join(name)).expect("made");
        file.set_len(length).expect("a length without bytes");
    };
    // 4 shards have a matrix of 2 by 3 symbols, 1000 one of 334 by 667.
    let few = 2 * 3 * 65_534;
    sparse("largest", few);
    sparse("larger", few + 1);
    sparse("beyond-mainnet", 334 * 667 * 65_534 + 1);
    command("blob-id", dir.path(), &["largest", "--n-shards", "4"]).exits(0);
    command("blob-id", dir.path(), &["larger", "--n-shards", "4"])
        .refused(3, &["larger", "393205 bytes is too large", "393204"]);
    // A stream is not read to an end that it may not have.
    command("blob-id", dir.path(), &["/dev/zero", "--n-shards", "4"])
        .refused(3, &["/dev/zero", "393205 bytes is too large"]);
    command("blob-id", dir.path(), &["beyond-mainnet"])
        .refused(3, &["14599533453 bytes is too large", "14599533452"]);
}

#[test]
fn verify_accepts_a_snapshot_only_if_it_has_the_blob_id_that_the_user_expects() {
    let verify = |args: &[&str]| command("verify", &fixture(""), args);
    let outcome = verify(&["counted.bin", "--expect-blob-id", COUNTED]).exits(0);
    assert!(
        outcome
            .text()
            .starts_with("counted.bin: ok (blob ID as expected), ")
    );
    assert_eq!(outcome.stderr, "");
    let args = ["counted.bin", "--expect-blob-id", COUNTED, "--json"];
    let file = &verify(&args).exits(0).json()["files"][0];
    assert_eq!(
        (&file["proof"], &file["blob_id"]),
        (&"expected_blob_id".into(), &COUNTED.into())
    );

    verify(&["counted.bin", "--expect-blob-id", EMPTY])
        .refused(1, &["counted.bin: blob ID is", COUNTED, "expected", EMPTY]);
    verify(&["sealed.bin", "--expect-blob-id", COUNTED]).refused(1, &["expected", COUNTED]);
    verify(&[
        "counted.bin",
        "--expect-blob-id",
        COUNTED,
        "--n-shards",
        "10",
    ])
    .refused(1, &[COUNTED, "--n-shards 10 may be wrong"]);

    let json = command("blob-id", &fixture(""), &["counted.bin", "--json"]).json();
    let number = json["files"][0]["decimal"]
        .as_str()
        .expect("a number")
        .to_owned();
    verify(&["counted.bin", "--expect-blob-id-decimal", &number]).exits(0);
    verify(&["counted.bin", "--expect-blob-id-decimal", "5"]).refused(1, &[COUNTED]);
    verify(&["counted.bin", "--expect-blob-id", "short"]).refused(2, &["43 characters"]);
}

#[test]
fn verify_parses_a_pasted_blob_id_that_has_padding_or_unicode_dashes() {
    let verify = |id: &str| {
        for_ten(
            "verify",
            &fixture(""),
            &["counted.bin", "--expect-blob-id", id],
        )
    };
    verify(&format!("{COUNTED_FOR_TEN}=")).exits(0);
    for dash in ["\u{2013}", "\u{2011}", "\u{2212}"] {
        verify(&EMPTY.replace('-', dash)).refused(1, &[COUNTED_FOR_TEN, EMPTY]);
    }
    let rest = &COUNTED_FOR_TEN[1..];
    verify(rest).refused(2, &["43 characters", &format!("--expect-blob-id=-{rest}")]);
    let args = ["counted.bin", "--blob-id", rest];
    command("get", &fixture(""), &args).refused(2, &[&format!("--blob-id=-{rest}")]);
}

#[test]
fn blob_id_command_notes_if_its_input_is_a_sealed_snapshot_tar_archive_or_gzip_file() {
    let gzip = std::process::Command::new("gzip")
        .arg("-c")
        .arg(fixture("counted.bin"))
        .output();
    let dir = temp_dir();
    for (bytes, kind) in [
        (fixture_bytes("sealed.bin"), "is a sealed snapshot"),
        (
            fixture_bytes("checkpoint_epoch_11.tar.zst"),
            "is a tar archive",
        ),
        (gzip.expect("gzip runs").stdout, "is compressed with gzip"),
        (fixture_bytes("counted.bin"), ""),
        (fixture_bytes("info.txt"), ""),
    ] {
        fs::write(dir.path().join("copy"), &bytes).expect("written");
        for outcome in [
            for_ten("blob-id", dir.path(), &["copy"]),
            for_ten("blob-id", dir.path(), &["copy", "--as-is"]),
            run_with_input(
                blob_snapshot().args(["blob-id", "-", "--n-shards=10"]),
                bytes,
            ),
        ] {
            let stderr = outcome.exits(0).stderr;
            assert!(
                stderr.contains(kind) && !stderr.contains("warning"),
                "{stderr}"
            );
            assert_eq!(stderr.is_empty(), kind.is_empty(), "{stderr}");
        }
    }
}
