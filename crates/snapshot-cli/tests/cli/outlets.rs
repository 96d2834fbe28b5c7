//! Outputs and inputs that are no plain files or not what their name says: standard output by
//! another name, pipes, an input as output, names that promise another format, temporary files.

use std::fs;
use std::os::unix::fs::symlink;

use crate::common::{
    TempDir, blob_snapshot, content_digest, counted_digest, cursor, fixture, fixture_bytes, names,
    run_in, temp_dir,
};

/// The fixtures `a.bin`, sealed, and `counted.bin` in a new directory.
pub(crate) fn prepared() -> TempDir {
    let dir = temp_dir();
    fs::copy(fixture("sealed.bin"), dir.path().join("a.bin")).expect("copy");
    fs::copy(fixture("counted.bin"), dir.path().join("counted.bin")).expect("copy");
    dir
}

#[test]
fn an_output_that_is_an_input_is_refused_and_untouched() {
    let dir = prepared();
    symlink("a.bin", dir.path().join("link")).expect("link");
    fs::hard_link(dir.path().join("a.bin"), dir.path().join("hard")).expect("link");
    let before = names(dir.path());
    let commands: [&[&str]; 5] = [
        &["report", "counted.bin", "a.bin"],
        &["dump", "a.bin"],
        &["convert", "a.bin", "--framing", "sealed"],
        &["join", "a.bin"],
        &["split", "a.bin", "--max-chunk-size", "1MiB"],
    ];
    for (command, output) in commands
        .iter()
        .flat_map(|c| ["a.bin", "./a.bin", "link", "hard"].map(|o| (c, o)))
    {
        let args = [command, &["-o", output, "--force"][..]].concat();
        run_in(dir.path(), &args).refused(2, &["a.bin", "would overwrite"]);
        assert_eq!(
            fs::read(dir.path().join("a.bin")).expect("read"),
            fixture_bytes("sealed.bin")
        );
        assert_eq!(names(dir.path()), before, "{args:?}");
    }
    // By redirection: appended to, it would grow while it is read.
    let append = fs::OpenOptions::new()
        .append(true)
        .open(dir.path().join("a.bin"))
        .expect("open");
    let mut command = blob_snapshot();
    command
        .current_dir(dir.path())
        .args(["dump", "a.bin"])
        .stdout(append);
    assert_eq!(command.status().expect("starts").code(), Some(2));
    let mut command = blob_snapshot();
    command
        .current_dir(dir.path())
        .args(["report", "-", "-o", "a.bin", "-f"]);
    command.stdin(fs::File::open(dir.path().join("a.bin")).expect("open"));
    assert_eq!(command.status().expect("starts").code(), Some(2));
    assert_eq!(
        fs::read(dir.path().join("a.bin")).expect("read"),
        fixture_bytes("sealed.bin")
    );
}

#[test]
fn the_case_of_a_name_does_not_matter() {
    let dir = prepared();
    let read = |name: &str| fs::read(dir.path().join(name)).expect("read");
    let unpacked = |name: &str| zstd::stream::decode_all(&read(name)[..]).expect("compressed");
    for name in ["r.csv", "R.CSV", "r.Csv.ZST", "r.jsonl", "R.JSONL.Zst"] {
        run_in(dir.path(), &["dump", "a.bin", "-o", name]).exits(0);
    }
    assert_eq!(read("R.CSV"), read("r.csv"));
    assert_eq!(unpacked("r.Csv.ZST"), read("r.csv"));
    assert_eq!(unpacked("R.JSONL.Zst"), read("r.jsonl"));
    run_in(dir.path(), &["join", "a.bin", "-o", "S.BIN.ZST"]).exits(0);
    assert_eq!(unpacked("S.BIN.ZST"), fixture_bytes("sealed.bin"));
    run_in(dir.path(), &["report", "a.bin", "-o", "page.html.zst"]).exits(0);
    assert!(unpacked("page.html.zst").starts_with(b"<!"));
    let split = [
        "split",
        "a.bin",
        "--max-chunk-size",
        "30KiB",
        "-o",
        "C.BIN.ZST",
    ];
    run_in(dir.path(), &split).exits(0);
    assert!(!unpacked("C.chunk-0-of-2.BIN.ZST").is_empty());
}

#[test]
fn every_row_has_the_same_columns() {
    let dir = prepared();
    let text = run_in(dir.path(), &["dump", "a.bin"]).exits(0).text();
    let columns = |line: &str| {
        let row: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(line).expect("an object");
        row.keys().cloned().collect::<Vec<_>>()
    };
    let first = columns(text.lines().next().expect("a row"));
    assert_eq!(first.len(), 12, "{first:?}");
    assert!(text.contains("storage_pool_info"));
    for line in text.lines() {
        assert_eq!(columns(line), first, "{line}");
    }
}

#[test]
fn a_counted_file_is_sealed_by_its_digest_or_with_a_warning() {
    let dir = prepared();
    let seal = |args: &[&str]| {
        run_in(
            dir.path(),
            &[&["convert", "counted.bin", "-o", "s.bin"], args].concat(),
        )
    };
    seal(&["--expect-digest", "0123456789abcdef"])
        .refused(1, &["0123456789abcdef", &counted_digest()]);
    assert!(!dir.path().join("s.bin").exists());
    let outcome = seal(&["--expect-digest", &counted_digest()]).exits(0);
    assert_eq!(outcome.stderr, "");
    for former in [&["--force"][..], &["--without-digest", "--force"]] {
        let warned = seal(former).exits(0);
        assert!(
            warned.stderr.contains("warning: ")
                && warned
                    .stderr
                    .contains("existing corruption would go unnoticed"),
            "{}",
            warned.stderr
        );
    }
    // Damage that follows the rules.
    let mut damaged = fixture_bytes("counted.bin");
    let row = damaged.len() - 1;
    damaged[row] ^= 1;
    fs::write(dir.path().join("counted.bin"), damaged).expect("write");
    seal(&["--expect-digest", &counted_digest(), "-f"]).refused(1, &["digest is"]);
    seal(&["--expect-content", &content_digest(), "-f"]).refused(1, &["content digest is"]);
    // A checksum is not made, or was there: no digest is asked for.
    let cursor = cursor();
    let cursor: Vec<&str> = cursor.iter().map(String::as_str).collect();
    run_in(
        dir.path(),
        &[&["convert", "a.bin", "-o", "c.bin"], &cursor[..]].concat(),
    )
    .exits(0);
    run_in(
        dir.path(),
        &["convert", "a.bin", "--framing", "sealed", "-o", "again.bin"],
    )
    .exits(0);
}

#[test]
fn what_was_not_proven_of_a_counted_file_is_said() {
    let dir = prepared();
    let commands: [&[&str]; 6] = [
        &["verify", "counted.bin"],
        &["inspect", "counted.bin"],
        &["dump", "counted.bin"],
        &["fingerprint", "counted.bin"],
        &["diff", "a.bin", "counted.bin", "--limit", "0"],
        &["report", "counted.bin", "-o", "-"],
    ];
    for args in commands {
        let stderr = run_in(dir.path(), args).stderr;
        assert!(
            stderr.contains("counted.bin is a counted file, which has no checksum"),
            "{args:?}: {stderr}"
        );
    }
    let proof = |args: &[&str]| {
        let json = run_in(dir.path(), args).exits(0).json();
        json.get("files")
            .map_or(json["proof"].clone(), |files| files[0]["proof"].clone())
    };
    let digest = counted_digest();
    assert_eq!(proof(&["verify", "a.bin", "--json"]), "checksum");
    assert_eq!(proof(&["verify", "counted.bin", "--json"]), "rules");
    let expected = [
        "verify",
        "counted.bin",
        "--json",
        "--expect-digest",
        &digest,
    ];
    assert_eq!(proof(&expected), "expected_digest");
    assert_eq!(proof(&["inspect", "counted.bin", "--json"]), "rules");
    let told = ["verify", "counted.bin", "--expect-digest", &digest];
    assert_eq!(run_in(dir.path(), &told).exits(0).stderr, "");
}
