//! Control sequences and layout on a pseudoterminal that has no size.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::compare::compare_in;
use crate::diff::snapshots;
use crate::prune::of_epoch;
use crate::report::variant;
use crate::support::{blob_snapshot, cleaned, command, run, run_with_input, temp_dir};

/// Runs the binary with the words of `line` on a terminal of the type `term`, as in a CI job.
fn on_terminal(dir: &Path, term: &str, line: &str) -> String {
    let mut python = cleaned(Command::new("python3"));
    python
        .args(["-c", "import pty, sys; pty.spawn(sys.argv[1:])"])
        .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
        .args(line.split(' '))
        .envs([("TERM", term), ("CI", "true")]);
    run(python.current_dir(dir)).exits(0).text()
}

#[test]
fn dumb_terminal_gets_no_control_sequence() {
    let dir = temp_dir();
    let dir = dir.path();
    fs::create_dir(dir.join("store")).expect("created");
    of_epoch(dir, 11);
    command(dir, "publish 11.bin --to store --n-shards 10").exits(0);

    for (term, has_sequences) in [("xterm", true), ("dumb", false)] {
        let bootstrap = format!("bootstrap --peer store --db {term}");
        for line in [&bootstrap, "verify missing", "--help", "--unknown"] {
            let shown = on_terminal(dir, term, line);
            assert_eq!(shown.contains('\x1b'), has_sequences, "{term}: {shown}");
        }
    }
}

#[test]
fn output_on_a_terminal_of_unknown_width_equals_piped_output() {
    let dir = temp_dir();
    let dir = dir.path();
    fs::create_dir(dir.join("store")).expect("created");
    of_epoch(dir, 11);
    fs::write(dir.join("wrong.bin"), variant(11, Some(7))).expect("written");
    command(dir, "publish 11.bin --to store --n-shards 10").exits(0);

    for line in [
        "inspect store",
        "compare 11.bin wrong.bin",
        "bootstrap --db db --peer store --peer gone",
        "status --help",
    ] {
        let piped = command(dir, line);
        let shown = on_terminal(dir, "dumb", line).replace('\r', "");
        assert_eq!(shown, format!("{}{}", piped.stderr, piped.text()));
    }
}

#[test]
fn compare_reports_that_a_fingerprint_file_contains_stray_terminal_messages() {
    let dir = temp_dir();
    let dir = dir.path();
    snapshots(dir);
    let compare = |text: &str| {
        fs::write(dir.join("c.json"), text).expect("written");
        compare_in(dir, &["s.bin", "c.json"])
    };
    let quiet = on_terminal(dir, "xterm", "fingerprint c.bin -q");
    compare(&quiet).exits(0);

    let words = ["a terminal's messages", "with -q"];
    compare(&format!("Welcome to node-c\r\n{quiet}")).refused(3, &words);
    for text in [
        on_terminal(dir, "xterm", "fingerprint c.bin"),
        on_terminal(dir, "dumb", "fingerprint c.bin"),
        format!("{quiet}Connection to node-c closed.\r\n"),
    ] {
        compare(&text).refused(3, &words);
        let mut piped = blob_snapshot();
        piped.current_dir(dir).args(["compare", "s.bin", "-"]);
        run_with_input(&mut piped, text.into_bytes()).refused(3, &words);
    }

    let stderr = compare(&quiet.repeat(2)).exits(3).stderr;
    assert!(!stderr.contains("terminal"), "{stderr}");
}

/// A raw carriage return would let a file's name overwrite the start of the message.
#[test]
fn error_escapes_the_control_characters_of_a_path() {
    let dir = temp_dir();
    let name = "gone\rall is well\x1b[2K";
    let outcome = run(blob_snapshot().current_dir(&dir).args(["verify", name]));

    let stderr = outcome.exits(3).stderr.clone();
    assert!(stderr.contains(r"gone\rall is well\u{1b}[2K"), "{stderr:?}");
    assert!(!stderr.contains(['\r', '\x1b']), "{stderr:?}");
}
