//! Runs `cargo xtask regen-golden` on copies of the vectors: released vectors never change, and
//! `--check` finds what is wrong.
//!
//! The task runs in a child of this test program. `target/debug/xtask` is not used, because every
//! `cargo xtask` in the checkout replaces it with a build that lacks the task.

use std::env;

use clap::Parser as _;
use test_support::golden::{self, RELEASED};
use xshell::{Shell, TempDir, cmd};

use crate::{Args, run};

/// The variable that gives the child its options.
const OPTIONS: &str = "XTASK_TEST_OPTIONS";

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
const ACCEPTED: &str = "v1/accept/counted-typical.bin";
const REJECTED: &str = "v1/reject/counted-keys-equal-pool.bin";

/// A shell in a copy of `golden-vectors/`.
struct Vectors {
    sh: Shell,
    root: TempDir,
}

impl Vectors {
    fn copy() -> Self {
        let sh = Shell::new().unwrap();
        let root = sh.create_temp_dir().unwrap();
        let to = root.path();
        golden::explain_failure();
        let copy = cmd!(sh, "cp -r {ROOT}/golden-vectors {ROOT}/tools {to}");
        copy.quiet().run().unwrap();
        sh.change_dir(to.join("golden-vectors"));
        Self { sh, root }
    }

    /// Runs the task. The error has everything that it printed.
    fn regenerate(&self, options: &[&str]) -> Result<(), String> {
        let output = test_support::child("regen_golden_tests::child_runs_the_task")
            .env(OPTIONS, options.join(" "))
            .env("CARGO_MANIFEST_DIR", self.root.path().join("xtask"))
            .output()
            .unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        output.status.success().then_some(()).ok_or(printed)
    }

    #[track_caller]
    fn assert_needs_allow_break(&self) {
        let before = self.checksums();
        let error = self.regenerate(&[]).unwrap_err();
        assert!(error.contains("--allow-break"), "{error}");
        assert!(error.contains(RELEASED), "{error}");
        assert_eq!(self.checksums(), before, "something was written");
    }

    fn checksums(&self) -> String {
        let list = "find . -type f -exec cksum {} + | sort";
        cmd!(self.sh, "sh -c {list}").read().unwrap()
    }

    fn flip_a_bit(&self, name: &str) {
        let mut bytes = self.sh.read_binary_file(name).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        self.sh.write_file(name, bytes).unwrap();
    }
}

/// This tests nothing by itself: it is what [`Vectors::regenerate`] runs.
#[test]
fn child_runs_the_task() -> anyhow::Result<()> {
    let Ok(options) = env::var(OPTIONS) else {
        return Ok(());
    };
    let line = format!("xtask regen-golden {options}");
    run(Args::try_parse_from(line.split_whitespace())?.task)
}

#[test]
fn check_names_missing_unwanted_and_different_files() {
    let vectors = Vectors::copy();
    let (sh, released) = (&vectors.sh, vectors.checksums());
    sh.remove_path(REJECTED).unwrap();
    sh.write_file("v1/accept/sealed-empty.txt", "x").unwrap();
    sh.write_file("trust/stray.txt", "x").unwrap();
    let error = vectors.regenerate(&["--check"]).unwrap_err();
    for expected in [
        "trust/stray.txt is not wanted",
        "v1/accept/sealed-empty.txt differs",
        "v1/reject/counted-keys-equal-pool.bin is missing",
        ": 3 findings",
    ] {
        assert!(error.contains(expected), "{error}");
    }
    // Files that are derived from the accepted vectors come back unchanged.
    vectors.regenerate(&[]).unwrap();
    assert_eq!(vectors.checksums(), released);
}

#[test]
fn released_vector_neither_changes_nor_disappears() {
    let vectors = Vectors::copy();
    let sh = &vectors.sh;
    for name in [ACCEPTED, REJECTED] {
        vectors.flip_a_bit(name);
        vectors.assert_needs_allow_break();
        vectors.flip_a_bit(name);
    }
    // The manifest protects a vector even if its file was deleted.
    let manifest = sh.read_file("v1/MANIFEST").unwrap();
    let gone = format!("{manifest}reject/sealed-gone.bin\t1\t0x0\n");
    sh.write_file("v1/MANIFEST", gone).unwrap();
    vectors.assert_needs_allow_break();
    sh.write_file("v1/MANIFEST", manifest).unwrap();

    let stray = "v1/reject/sealed-of-old.bin";
    sh.write_file(stray, "x").unwrap();
    vectors.assert_needs_allow_break();
    vectors.regenerate(&["--allow-break"]).unwrap();
    assert!(!sh.path_exists(stray));
}

/// A mistake that `snapshot-format` makes in both directions keeps the bytes. The test makes it in
/// the second decoder instead, which it can change without a compiler.
#[test]
fn released_vector_keeps_its_meaning() {
    let vectors = Vectors::copy();
    let path = "../tools/snapshot_decoder.py";
    let decoder = vectors.sh.read_file(path).unwrap();
    let released = vectors.checksums();

    let start = r#""start_epoch": fields.u32("start_epoch")"#;
    let end = r#""end_epoch": fields.u32("end_epoch")"#;
    let swapped = decoder.replace(&format!("{start}, {end}"), &format!("{end}, {start}"));
    assert_ne!(swapped, decoder);
    vectors.sh.write_file(path, swapped).unwrap();

    for options in [&[][..], &["--allow-break"]] {
        let error = vectors.regenerate(options).unwrap_err();
        for expected in [
            "disagree about the meaning of v1/",
            "storage_pool_info[0].end_epoch is ",
            RELEASED,
        ] {
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(vectors.checksums(), released, "something was written");
    }
}

#[test]
fn new_version_is_added_without_allow_break() {
    let vectors = Vectors::copy();
    let (sh, released) = (&vectors.sh, vectors.checksums());
    // Only the files that a contributor writes remain.
    let files = cmd!(sh, "find v2 -type f -not -path */by-hand/*").read();
    for name in files.unwrap().lines() {
        let is_derived = ["by-hand", "empty", "no-marks"].map(|part| name.contains(part));
        if !name.starts_with("v2/accept/") || name.ends_with(".txt") || is_derived.contains(&true) {
            sh.remove_path(name).unwrap();
        }
    }
    vectors.regenerate(&[]).unwrap();
    assert_eq!(vectors.checksums(), released);

    // Once written, its vectors are protected too.
    vectors.flip_a_bit("v2/accept/counted-typical.bin");
    vectors.assert_needs_allow_break();
}

#[test]
fn new_section_in_a_vector_is_named_and_not_called_corrupt() {
    let vectors = Vectors::copy();
    for framing in ["counted", "sealed"] {
        let name = format!("v1/accept/{framing}-typical.bin");
        let with_new_section = format!("v2/reject/{framing}-marks-in-version-1.bin");
        vectors.sh.copy_file(with_new_section, &name).unwrap();

        let error = vectors.regenerate(&[]).unwrap_err();
        let expected = format!("{name} has a section with tag 4, which does not exist");
        assert!(error.contains(&expected), "{error}");
        assert!(!error.contains(RELEASED), "{error}");
    }
}
