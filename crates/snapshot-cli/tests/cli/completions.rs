//! Completions and manual pages.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::{TempDir, blob_snapshot, cleaned, names, run, run_with_input, temp_dir};

const COMMANDS: [&str; 5] = ["verify", "report", "split", "convert", "compare"];

/// What is typed before the tabulator key, and what stands there after it: a command, an option of
/// a command, one of the values of an option, and files.
const TYPED: [(&str, &str); 5] = [
    ("fing", "fingerprint"),
    ("verify --expect-fr", "verify --expect-framing"),
    (
        "digest --wal-recovery tol",
        "digest --wal-recovery tolerate-torn-tail",
    ),
    ("inspect snapshot_ep", "inspect snapshot_epoch_11.bin"),
    (
        "convert snapshot_epoch_11.bin --expect-ep",
        "convert snapshot_epoch_11.bin --expect-epoch",
    ),
];

/// A directory with a snapshot's name and the completions of `shell` in `file`.
fn completed(shell: &str, file: &str) -> TempDir {
    let dir = temp_dir();
    let script = run(blob_snapshot().args(["completions", shell])).exits(0);
    fs::write(dir.path().join(file), script.stdout).expect("written");
    fs::write(dir.path().join("snapshot_epoch_11.bin"), "").expect("written");
    dir
}

/// The command, at home in `dir`, if it is installed.
fn shell(name: &str, dir: &Path) -> Option<Command> {
    if Command::new(name).arg("--version").output().is_err() {
        test_support::skip(&format!("{name} is not installed"));
        return None;
    }
    let mut command = cleaned(Command::new(name));
    command
        .current_dir(dir)
        .env("HOME", dir)
        .env("TERM", "dumb");
    Some(command)
}

/// The keys that type each of `TYPED`, complete it, and have the shell write it to the file
/// `typed`.
fn keys() -> String {
    let line =
        |(typed, _): (&str, &str)| format!("blob-snapshot {typed}\t\u{1}echo \u{5} >>typed\n");
    TYPED.map(line).concat()
}

fn assert_completed(dir: &Path) {
    let expected = TYPED.map(|(_, completed)| format!("blob-snapshot {completed}\n"));
    let typed = fs::read_to_string(dir.join("typed")).expect("the shell wrote it");
    assert_eq!(typed, expected.concat());
}

#[test]
fn completions_work_in_bash() {
    let dir = completed("bash", "completions.bash");
    let mut bash = shell("bash", dir.path()).expect("bash is always there");
    bash.args(["--norc", "--noprofile", "-i"]);
    let input = format!("source ./completions.bash\n{}exit\n", keys());
    run_with_input(&mut bash, input.into_bytes()).exits(0);
    assert_completed(dir.path());
}

#[test]
fn completions_work_in_zsh() {
    let dir = completed("zsh", "_blob-snapshot");
    let Some(mut zsh) = shell("zsh", dir.path()) else {
        return;
    };
    // Its line editor wants a terminal, which it can make. Keys that come at once are taken for
    // pasted text, in which nothing is completed, unless it is told otherwise.
    let script = "zmodload zsh/zpty; zpty shell zsh -f -i
        zpty -w shell 'fpath=($PWD $fpath); autoload -Uz compinit; compinit -u -D'
        zpty -w shell \"zstyle ':completion:*' insert-tab false\"
        zpty -w -n shell \"$KEYS\"; zpty -w shell exit
        while zpty -r shell line; do :; done";
    run(zsh.args(["-f", "-c", script]).env("KEYS", keys()));
    assert_completed(dir.path());
}

#[test]
fn completions_work_in_fish() {
    let dir = completed("fish", "completions.fish");
    let Some(mut fish) = shell("fish", dir.path()) else {
        return;
    };
    let script =
        "source completions.fish; for typed in $argv; complete -C \"blob-snapshot $typed\"; end";
    fish.args(["--no-config", "-c", script]);
    let outcome = run(fish.args(TYPED.map(|(typed, _)| typed))).exits(0);
    let text = outcome.text();
    // What the last word becomes, and what it means.
    let words = text.lines().map(|line| line.split('\t').next());
    let expected = TYPED
        .iter()
        .map(|(_, completed)| completed.rsplit(' ').next());
    assert!(words.eq(expected), "{text}");
}

#[test]
fn completions_are_generated_for_elvish_and_powershell() {
    for shell in ["elvish", "powershell"] {
        let script = run(blob_snapshot().args(["completions", shell]))
            .exits(0)
            .text();
        for word in COMMANDS {
            assert!(script.contains(word), "{shell}: no {word}");
        }
    }
    run(blob_snapshot().args(["completions", "bahs"])).refused(2, &["bash"]);
}

#[test]
fn man_command_writes_the_same_man_pages_on_every_run() {
    let dir = temp_dir();
    let man = || run(blob_snapshot().arg("man").arg("--out").arg(dir.path())).exits(0);
    man();
    let pages = names(dir.path());
    assert!(pages.contains(&"blob-snapshot.1".to_owned()), "{pages:?}");
    for command in COMMANDS {
        let page = dir.path().join(format!("blob-snapshot-{command}.1"));
        let before = std::fs::read_to_string(&page).expect("a page");
        assert!(before.contains(".SH SYNOPSIS"), "{before}");
        assert!(before.contains(".SH EXAMPLES\n  "), "{before}");
        assert!(before.contains(".SH \"EXIT STATUS\"\n  0  "), "{before}");
        man();
        assert_eq!(std::fs::read_to_string(&page).expect("a page"), before);
    }
    let missing = dir.path().join("missing");
    run(blob_snapshot().arg("man").arg("--out").arg(&missing))
        .refused(3, &["missing", "create it"]);
}

#[test]
fn prune_and_publish_refuse_to_keep_snapshots_for_zero_epochs() {
    for line in [
        "prune store --keep 0",
        "publish s.bin --to store --epochs 0",
    ] {
        run(blob_snapshot().args(line.split(' '))).refused(2, &["a whole number of at least 1"]);
    }
}
