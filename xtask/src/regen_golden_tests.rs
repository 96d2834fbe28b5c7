//! Tests `cargo xtask regen-golden` on copies of `golden-vectors/`. The task must never change a
//! released vector, and `--check` must report every wrong file.
//!
//! To run the task, this test program starts itself as a child process. It does not use
//! `target/debug/xtask`, because every `cargo xtask` in the checkout replaces that file with a
//! build that lacks the task.

use std::env;

use clap::Parser as _;
use test_support::golden::{self, RELEASED};
use test_support::sweep;
use xshell::{Shell, TempDir, cmd};

use crate::{Args, run};

/// The environment variable that passes the task's options to the child process.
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
        let output = test_support::child(
            "regen_golden_tests::subprocess_helper_for_the_golden_vector_tests",
        )
        .env(OPTIONS, options.join(" "))
        .env("CARGO_MANIFEST_DIR", self.root.path().join("xtask"))
        .output()
        .unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(printed)
        }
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
fn subprocess_helper_for_the_golden_vector_tests() -> anyhow::Result<()> {
    let Ok(options) = env::var(OPTIONS) else {
        return Ok(());
    };
    let line = format!("xtask regen-golden {options}");
    run(Args::try_parse_from(line.split_whitespace())?.task)
}

#[test]
fn golden_vector_check_names_missing_and_modified_files() {
    let vectors = Vectors::copy();
    let sh = &vectors.sh;
    let released = vectors.checksums();

    sh.remove_path(REJECTED).unwrap();
    sh.write_file("v1/accept/sealed-empty.txt", "x").unwrap();
    let error = vectors.regenerate(&["--check"]).unwrap_err();
    for expected in [
        "v1/accept/sealed-empty.txt differs",
        "v1/reject/counted-keys-equal-pool.bin is missing",
        ": 2 findings",
    ] {
        assert!(error.contains(expected), "{error}");
    }
    // Files that are derived from the accepted vectors come back unchanged.
    vectors.regenerate(&[]).unwrap();
    assert_eq!(vectors.checksums(), released);
}

#[test]
fn changing_or_deleting_a_released_golden_vector_requires_the_allow_break_option() {
    let vectors = Vectors::copy();
    let sh = &vectors.sh;
    for name in sweep::size(&[ACCEPTED][..], &[ACCEPTED, REJECTED]) {
        vectors.flip_a_bit(name);
        vectors.assert_needs_allow_break();
        vectors.flip_a_bit(name);
    }
    // The manifest protects a vector even if its file was deleted.
    let manifest = sh.read_file("v1/MANIFEST").unwrap();
    let with_deleted_vector = format!("{manifest}reject/sealed-gone.bin\t1\t0x0\n");
    sh.write_file("v1/MANIFEST", with_deleted_vector).unwrap();
    vectors.assert_needs_allow_break();
    vectors.regenerate(&["--allow-break"]).unwrap();
    assert_eq!(sh.read_file("v1/MANIFEST").unwrap(), manifest);
}

#[test]
fn regen_golden_names_unlisted_files_and_never_deletes_them() {
    let vectors = Vectors::copy();
    let unlisted = [
        "trust/notes.txt",
        "v1/reject/sealed-new.bin",
        "v2/accept/counted-new.bin",
    ];
    for name in unlisted {
        vectors.sh.write_file(name, "written by hand").unwrap();
    }
    let before = vectors.checksums();

    let option_sets = [&["--allow-break"][..], &["--check"], &[]];
    for options in option_sets.into_iter().take(sweep::size(1, 3)) {
        let error = vectors.regenerate(options).unwrap_err();
        let expected = format!("not listed: {}", unlisted.join(", "));
        assert!(error.contains(&expected), "{error}");
        assert!(!error.contains(RELEASED), "{error}");
        assert_eq!(vectors.checksums(), before, "something was written");
    }
}

/// If `snapshot-format` swapped two fields in both its encoder and its decoder, the bytes would not
/// change, and only the comparison with the Python decoder would fail. This test swaps the fields
/// in the Python decoder instead, because that needs no compiler.
#[test]
fn regen_golden_fails_if_the_rust_and_python_decoders_disagree_on_a_released_vector() {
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
fn adding_golden_vectors_for_a_new_format_version_needs_no_allow_break_option() {
    let vectors = Vectors::copy();
    let sh = &vectors.sh;
    let released = vectors.checksums();

    // Only the files that a contributor writes remain.
    let files = cmd!(sh, "find v2 -type f -not -path */by-hand/*").read();
    for name in files.unwrap().lines() {
        let is_accepted_vector = name.starts_with("v2/accept/") && !name.ends_with(".txt");
        // The task derives these accepted vectors from hex files or from version 1.
        let is_derived = ["by-hand", "empty", "no-marks"]
            .iter()
            .any(|part| name.contains(part));
        if !is_accepted_vector || is_derived {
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
fn regen_golden_fails_if_a_golden_snapshot_has_an_unknown_section() {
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
