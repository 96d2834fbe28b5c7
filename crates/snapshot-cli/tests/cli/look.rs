//! Looking inside: `convert`, `split`, `join`, `get` and `dump`, over every kind of input.

use std::fs;
use std::path::Path;

use crate::common::{fixture, fixture_bytes, names, run_in, temp_dir};
use crate::zst::compressed;

/// The fixtures, plain and compressed, in a new directory.
pub(crate) fn prepared() -> tempfile::TempDir {
    let dir = temp_dir();
    for name in ["sealed.bin", "counted.bin"] {
        fs::copy(fixture(name), dir.path().join(name)).expect("copy");
        let packed = compressed(&fixture_bytes(name));
        fs::write(dir.path().join(format!("{name}.zst")), packed).expect("write");
    }
    dir
}

#[test]
fn convert_refuses_what_it_cannot_know_and_what_contradicts() {
    let dir = prepared();
    let before = names(dir.path());
    let refused = |args: &[&str], code, words: &[&str]| {
        run_in(dir.path(), &[&["convert"], args].concat()).refused(code, words);
        assert_eq!(names(dir.path()), before, "nothing is written");
    };
    refused(
        &["sealed.bin", "-o", "x"],
        2,
        &["--event-tx-digest", "--next-event-index"],
    );
    refused(
        &[
            "counted.bin",
            "-o",
            "x",
            "--epoch",
            "12",
            "--without-digest",
        ],
        2,
        &["--epoch 12", "11"],
    );
    refused(
        &[
            "counted.bin",
            "-o",
            "x",
            "--next-event-index",
            "1",
            "--without-digest",
        ],
        2,
        &["--next-event-index 1"],
    );
    refused(
        &["counted.bin", "-o", "sealed.bin", "--without-digest"],
        3,
        &["sealed.bin", "--force"],
    );
    fs::write(
        dir.path().join("cut.bin"),
        &fixture_bytes("counted.bin")[..9000],
    )
    .expect("write");
    run_in(
        dir.path(),
        &["convert", "cut.bin", "-o", "x", "--without-digest"],
    )
    .refused(3, &["cut.bin", "ends early"]);
    fs::remove_file(dir.path().join("cut.bin")).expect("remove");
    assert_eq!(names(dir.path()), before);
}

/// The chunks in `dir`.
pub(crate) fn chunks(dir: &Path) -> Vec<String> {
    let names = names(dir).into_iter();
    names.filter(|name| name.contains(".chunk-")).collect()
}

#[test]
fn sets_that_are_not_whole_are_refused_and_nothing_appears() {
    let dir = prepared();
    run_in(
        dir.path(),
        &[
            "split",
            "sealed.bin",
            "--max-chunk-size",
            "15000",
            "-o",
            "s.bin",
        ],
    )
    .exits(0);
    let chunks = chunks(dir.path());
    let [a, b, c] = [&chunks[0], &chunks[1], &chunks[2]].map(String::as_str);
    let before = names(dir.path());
    let join = |args: &[&str], code, words: &[&str]| {
        run_in(dir.path(), &[&["join", "-o", "x.bin"], args].concat()).refused(code, words);
        assert_eq!(names(dir.path()), before);
    };
    join(&[a, b], 1, &["only 2 of the snapshot's 3 chunks"]);
    join(&[b, c], 1, &["chunk 1", "expected chunk 0"]);
    join(&[a, b, b, c], 1, &["chunk"]);
    join(&["counted.bin"], 1, &["counted"]);
    join(&[a, b, "nowhere"], 3, &["nowhere"]);
    let split = |args: &[&str], words: &[&str]| {
        run_in(dir.path(), &[&["split", "-o", "y.bin"], args].concat()).refused(2, words);
        assert_eq!(names(dir.path()), before);
    };
    split(
        &["counted.bin", "--max-chunk-size", "9KiB"],
        &["counted", "convert"],
    );
    split(&["sealed.bin", "--max-chunk-size", "200"], &["200 bytes"]);
    split(&["sealed.bin", "--max-chunk-size", "many"], &["many"]);
}

#[test]
fn a_dump_of_what_is_not_sound_leaves_no_file() {
    let dir = prepared();
    let mut damaged = fixture_bytes("sealed.bin");
    let last = damaged.len() - 1;
    damaged[last] ^= 1;
    fs::write(dir.path().join("bad.bin"), damaged).expect("write");
    for output in ["x.csv", "x.jsonl.zst"] {
        let args = ["dump", "bad.bin", "-o", output];
        run_in(dir.path(), &args).refused(3, &["bad.bin", "checksum"]);
        assert!(!dir.path().join(output).exists(), "{output}");
    }
    let key = format!("0x{}", "00".repeat(32));
    run_in(dir.path(), &["get", "bad.bin", "--object-id", &key]).refused(3, &["checksum"]);
    run_in(dir.path(), &["dump", "sealed.bin", "-o", "counted.bin"]).refused(3, &["--force"]);
}
