//! `split` and `join`: sets of chunks.

use std::fs;
use std::path::Path;

use crate::convert::prepared;
use crate::support::{checkpoint, content_digest, fixture_bytes, names, run_in, sealed_digest};

/// The chunks in `dir`.
pub(crate) fn chunks(dir: &Path) -> Vec<String> {
    let names = names(dir).into_iter();
    names.filter(|name| name.contains(".chunk-")).collect()
}

#[test]
fn split_and_join_reject_invalid_input_and_write_nothing() {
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

#[cfg(feature = "database")]
#[test]
fn split_then_join_reproduces_the_snapshot_for_several_chunk_size_limits() {
    let dir = prepared();
    checkpoint(dir.path());
    for limit in ["300", "5000", "10KiB", "41206"] {
        let split = [
            "split",
            "sealed.bin",
            "--max-chunk-size",
            limit,
            "-o",
            "s.bin",
        ];
        let outcome = run_in(dir.path(), &split).exits(0);
        assert!(
            outcome
                .text()
                .starts_with(&format!("content digest {} ", content_digest()))
        );
        let chunks = chunks(dir.path());
        assert!(chunks.len() > 1, "{chunks:?}");
        let limit = if limit == "10KiB" {
            10240
        } else {
            limit.parse().expect("a number")
        };
        let sizes: Vec<u64> = chunks
            .iter()
            .map(|name| fs::metadata(dir.path().join(name)).expect("a chunk").len())
            .collect();
        for (index, size) in sizes.iter().enumerate() {
            assert!(*size <= limit, "{sizes:?}");
            // The longest entry takes 156 bytes: with one more, all but the last are full.
            assert!(index + 1 == sizes.len() || size + 156 > limit, "{sizes:?}");
        }
        let mut args = vec!["join", "-o", "joined.bin", "--force"];
        // The order does not matter.
        args.extend(chunks.iter().rev().map(String::as_str));
        run_in(dir.path(), &args).exits(0);
        let joined = fs::read(dir.path().join("joined.bin")).expect("read");
        assert_eq!(joined, fixture_bytes("sealed.bin"));
        // `create` cuts at the same places.
        let before: Vec<_> = chunks
            .iter()
            .map(|name| fs::read(dir.path().join(name)).expect("read"))
            .collect();
        let limit = limit.to_string();
        let create = [
            "create",
            "--db",
            "checkpoint_epoch_11",
            "-o",
            "s.bin",
            "--force",
        ];
        run_in(
            dir.path(),
            &[&create[..], &["--max-chunk-size", &limit]].concat(),
        )
        .exits(0);
        for (name, before) in chunks.iter().zip(before) {
            let path = dir.path().join(name);
            assert_eq!(fs::read(&path).expect("read"), before);
            fs::remove_file(path).expect("remove");
        }
    }
}

#[cfg(feature = "database")]
#[test]
fn split_writes_numbered_chunks_only_if_the_snapshot_exceeds_the_size_limit() {
    let dir = prepared();
    let split = |limit: &str, output: &str| {
        let args = [
            "split",
            "sealed.bin.zst",
            "--max-chunk-size",
            limit,
            "-o",
            output,
        ];
        run_in(dir.path(), &args).exits(0)
    };
    split("41207", "one.bin");
    let one = fs::read(dir.path().join("one.bin")).expect("read");
    assert_eq!(one, fixture_bytes("sealed.bin"));
    split("3KiB", "s.bin.zst");
    let chunks = chunks(dir.path());
    let (first, count) = (&chunks[0], chunks.len());
    assert_eq!(*first, format!("s.chunk-00-of-{count}.bin.zst"));
    let mut args = vec!["restore", "--db", "db", "--without-cursor"];
    args.extend(chunks.iter().map(String::as_str));
    let digest = sealed_digest();
    args.extend(["--expect-digest", &digest]);
    run_in(dir.path(), &args).exits(0);
}
