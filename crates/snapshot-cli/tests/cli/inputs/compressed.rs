//! Zstandard in and out: the same answers as for the plain bytes, and damage that is named.

use std::fs;
use std::io::Write as _;
use std::path::Path;

#[cfg(feature = "database")]
use crate::support::databases::make_large_database;
use crate::support::{
    blob_snapshot, checkpoint, content_digest, counted_digest, cursor, fixture, fixture_bytes,
    names, run, run_with_input, sealed_digest, temp_dir,
};

/// `bytes` as `zstd` compresses them.
pub(crate) fn compressed(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 3).expect("an encoder");
    encoder.include_checksum(true).expect("a checksum");
    encoder.write_all(bytes).expect("compress");
    encoder.finish().expect("compress")
}

/// Writes the fixtures compressed into `dir`.
fn fixtures(dir: &Path) {
    for name in ["sealed.bin", "counted.bin"] {
        let path = dir.join(format!("{name}.zst"));
        fs::write(path, compressed(&fixture_bytes(name))).expect("write");
    }
}

#[test]
fn zstd_files_give_the_same_results_as_uncompressed_files() {
    let dir = temp_dir();
    fixtures(dir.path());
    // The name does not matter.
    fs::copy(dir.path().join("sealed.bin.zst"), dir.path().join("plain")).expect("copy");
    let in_dir = |args: &[&str]| run(blob_snapshot().current_dir(dir.path()).args(args));
    let text = in_dir(&["verify", "sealed.bin.zst", "counted.bin.zst", "plain"])
        .exits(0)
        .text();
    let (sealed, counted) = (sealed_digest(), counted_digest());
    let content = format!("content digest {} (epoch 11, 318 rows)", content_digest());
    assert_eq!(
        text,
        format!(
            "sealed.bin.zst: ok, {content}, file digest {sealed} (sealed)\n\
             counted.bin.zst: ok (no checksum), {content}, file digest {counted} (counted)\n\
             plain: ok, {content}, file digest {sealed} (sealed)\n"
        )
    );
    let text = in_dir(&["digest", "counted.bin.zst"]).exits(0).text();
    let expected = format!("{}  {counted}  11  counted.bin.zst\n", content_digest());
    assert_eq!(text, expected);
    let json = in_dir(&["inspect", "sealed.bin.zst", "--json"])
        .exits(0)
        .json();
    assert_eq!((&json["size"], &json["rows"]), (&41207.into(), &318.into()));
    let plain = fixture("sealed.bin");
    let plain = plain.to_str().expect("UTF-8");
    // The document begins with the name of its input.
    let prints = [plain, "sealed.bin.zst"].map(|path| {
        let text = in_dir(&["fingerprint", path]).exits(0).text();
        text.replace(path, "it")
    });
    assert_eq!(prints[0], prints[1]);
    fs::write(
        dir.path().join("print.zst"),
        compressed(prints[0].as_bytes()),
    )
    .expect("write");
    in_dir(&["compare", "print.zst", "sealed.bin.zst", plain]).exits(0);
    in_dir(&["diff", "counted.bin.zst", "counted.bin.zst", "--limit", "0"]).exits(0);
}

#[test]
fn zstd_input_is_read_from_stdin() {
    for name in ["sealed.bin", "counted.bin"] {
        let input = compressed(&fixture_bytes(name));
        let plain = run(blob_snapshot().args(["digest"]).arg(fixture(name))).exits(0);
        let digest = plain.text();
        let digest = digest.split_once(' ').expect("a digest").0;
        for command in ["digest", "verify", "inspect"] {
            let args = [command, "-"];
            let outcome = run_with_input(blob_snapshot().args(args), input.clone()).exits(0);
            assert!(outcome.text().contains(digest), "{}", outcome.text());
        }
    }
}

#[test]
fn zstd_input_with_several_frames_and_a_skippable_frame_is_read_as_one_snapshot() {
    let dir = temp_dir();
    let bytes = fixture_bytes("sealed.bin");
    let (begin, end) = bytes.split_at(1000);
    let skippable = [&0x184d_2a50_u32.to_le_bytes()[..], &[3, 0, 0, 0], b"abc"].concat();
    let path = dir.path().join("x");
    fs::write(
        &path,
        [skippable, compressed(begin), compressed(end)].concat(),
    )
    .expect("write");
    let text = run(blob_snapshot().arg("digest").arg(&path))
        .exits(0)
        .text();
    assert!(text.contains(&sealed_digest()), "{text}");
}

#[test]
fn zstd_input_is_rejected_if_truncated_or_corrupt() {
    let dir = temp_dir();
    let path = dir.path().join("x.bin.zst");
    let whole = compressed(&fixture_bytes("counted.bin"));
    let refused = |bytes: &[u8], words: &[&str]| {
        fs::write(&path, bytes).expect("write");
        run(blob_snapshot().arg("verify").arg(&path)).refused(1, &[&["x.bin.zst"], words].concat());
        run(blob_snapshot().arg("digest").arg(&path)).refused(3, &["x.bin.zst"]);
    };
    for length in [5, 100, whole.len() / 2, whole.len() - 1] {
        refused(&whole[..length], &["Zstandard", "truncated"]);
    }
    for place in [whole.len() / 2, whole.len() - 2] {
        let mut damaged = whole.clone();
        damaged[place] ^= 0x10;
        refused(&damaged, &[]);
    }
    let mut checksum = whole.clone();
    *checksum.last_mut().expect("a checksum") ^= 1;
    refused(&checksum, &["Zstandard", "corrupt"]);
    refused(&[&whole[..], b"abcd"].concat(), &["Zstandard", "corrupt"]);
    // A sound frame around what is no snapshot.
    refused(
        &compressed(&fixture_bytes("counted.bin")[..5000]),
        &["ends early"],
    );
    refused(&compressed(b"hello, world"), &["is a text file"]);
    let outcome = run_with_input(blob_snapshot().args(["verify", "-"]), whole[..900].to_vec());
    outcome.refused(1, &["standard input", "truncated"]);
}

#[test]
fn verify_suggests_decompressing_a_zstd_file_by_hand_if_it_needs_too_much_memory() {
    let dir = temp_dir();
    let path = dir.path().join("long.bin.zst");
    let mut encoder = zstd::stream::write::Encoder::new(Vec::new(), 3).expect("an encoder");
    encoder.window_log(27).expect("a window");
    encoder
        .write_all(&fixture_bytes("sealed.bin"))
        .expect("compress");
    fs::write(&path, encoder.finish().expect("compress")).expect("write");
    run(blob_snapshot().arg("verify").arg(&path))
        .refused(3, &["long.bin.zst", "zstd -dc -M2048MB"]);
}

#[test]
fn zstd_bomb_is_rejected_at_its_first_bytes() {
    let dir = temp_dir();
    let path = dir.path().join("bomb.zst");
    // 64 frames of 16 MiB make 1 GiB.
    let frame = zstd::bulk::compress(&vec![0; 16 << 20], 1).expect("compress");
    fs::write(&path, frame.repeat(64)).expect("write");
    run(blob_snapshot().arg("verify").arg(&path))
        .refused(1, &["bomb.zst", "starts with zero bytes"]);
}

#[cfg(feature = "database")]
#[test]
fn zstd_output_is_reported_with_compressed_and_uncompressed_size() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let snapshot = fixture("sealed.bin");
    let snapshot = snapshot.to_str().expect("UTF-8");
    for (args, output) in [
        (&["create", "--db", "checkpoint_epoch_11"][..], "a.bin.zst"),
        (&["convert", snapshot, "--framing=sealed"], "b.bin.zst"),
        (&["split", snapshot, "--max-chunk-size=1MiB"], "c.bin.zst"),
    ] {
        let tool = |more: &[&str]| {
            let mut command = blob_snapshot();
            command.current_dir(dir.path()).args(args);
            run(command.args(["--output", output, "--force"]).args(more)).exits(0)
        };
        let text = tool(&[]).text();
        let length = fs::metadata(dir.path().join(output)).expect("there").len();
        assert!(
            text.contains(&format!("wrote {output}: {length} bytes (")),
            "{text}"
        );
        assert!(text.contains("), 41207 uncompressed"), "{text}");
        let json = tool(&["--json"]).json();
        let file = if args[0] == "split" {
            &json["chunks"][0]
        } else {
            &json
        };
        assert_eq!(
            (&file["written_bytes"], &file["size"]),
            (&length.into(), &41207.into())
        );
    }
}

#[cfg(feature = "database")]
#[test]
fn create_compresses_an_output_with_a_zst_suffix() {
    let dir = temp_dir();
    checkpoint(dir.path());
    let cursor = cursor();
    let mut args = vec!["--framing", "counted"];
    args.extend(cursor.iter().map(String::as_str));
    for (fixture, args, digest) in [
        ("sealed.bin", &[][..], sealed_digest()),
        ("counted.bin", &args, counted_digest()),
    ] {
        let outcome = run(blob_snapshot()
            .current_dir(dir.path())
            .args([
                "create",
                "--db",
                "checkpoint_epoch_11",
                "-o",
                "o.bin.zst",
                "--force",
            ])
            .args(args))
        .exits(0);
        let text = outcome.text();
        assert!(text.contains(&format!("file digest {digest} ")), "{text}");
        let proof = if text.contains("(sealed") {
            "read back and verified in"
        } else {
            "; read back in"
        };
        assert!(text.contains(proof), "{text}");
        let file = fs::read(dir.path().join("o.bin.zst")).expect("read");
        assert!(file.starts_with(&[0x28, 0xb5, 0x2f, 0xfd]), "compressed");
        let inside = zstd::stream::decode_all(&file[..]).expect("decompress");
        assert_eq!(inside, fixture_bytes(fixture));
    }
    assert_eq!(names(dir.path()), ["checkpoint_epoch_11", "o.bin.zst"]);
}

#[cfg(feature = "database")]
#[test]
fn restore_reads_compressed_files() {
    let dir = temp_dir();
    make_large_database(&dir.path().join("checkpoint_epoch_7"), 60_000);
    let in_dir = |args: &[&str]| run(blob_snapshot().current_dir(dir.path()).args(args));
    let create = [
        "create",
        "--db",
        "checkpoint_epoch_7",
        "--json",
        "-o",
        "s.bin.zst",
    ];
    let json = in_dir(&create).exits(0).json();
    let [content, digest] =
        ["content", "digest"].map(|name| json[name].as_str().expect("a digest").to_owned());
    for threads in ["1", "3"] {
        let db = format!("db-{threads}");
        let restore = ["restore", "s.bin.zst", "--db", &db, "--threads", threads];
        let options = ["--expect-digest", &digest, "--without-cursor"];
        let outcome = in_dir(&[&restore[..], &options].concat()).exits(0);
        assert!(outcome.text().contains("60000 rows"), "{}", outcome.text());
        let text = in_dir(&["digest", &db, "--epoch", "7"]).exits(0).text();
        assert!(text.starts_with(&content), "{text}");
    }
}
