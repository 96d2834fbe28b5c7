//! Tests which operations the supervisor sees, and what each kind of fault does to a program.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Writes a file, syncs it, and gives it its name.
const PROGRAM: &str = "printf 12345678 > a && sync a && mv a b";

/// Runs the program in `dir` under the supervisor, and returns what that prints.
fn watch(dir: &Path, arguments: &[&str], program: &str) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_fault-injection"))
        .args(["watch", "--below", "."])
        .args(arguments)
        .args(["--", "sh", "-c", program])
        .current_dir(dir)
        .output()
        .expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

/// Returns the names of the operations that were counted, and how the program ended.
fn run(dir: &Path, arguments: &[&str]) -> (Vec<String>, String) {
    let printed = watch(dir, arguments, PROGRAM);
    let (mut names, mut ended) = (Vec::new(), String::new());
    for line in printed.lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            [number, name, _] if number.parse::<u32>().is_ok() => names.push(name.to_owned()),
            _ if ended.is_empty() => line.clone_into(&mut ended),
            _ => {}
        }
    }
    (names, ended)
}

fn content(path: &Path) -> Option<String> {
    fs::read_to_string(path).ok()
}

#[test]
fn fault_injector_sees_the_file_system_calls_of_all_child_processes() {
    let dir = tempfile::tempdir().unwrap();
    let (names, ended) = run(dir.path(), &["--kind", "kill"]);
    assert_eq!(names, ["openat", "write", "fsync", "renameat2"]);
    assert_eq!(ended, "Code(0)");
    assert_eq!(content(&dir.path().join("b")).as_deref(), Some("12345678"));
}

#[test]
fn injected_kill_ends_the_program_before_the_chosen_system_call_takes_effect() {
    for (at, a, b) in [
        (1, None, None),
        (2, Some(""), None),
        (4, Some("12345678"), None),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let (_, ended) = run(dir.path(), &["--kind", "kill", "--at", &at.to_string()]);
        assert_eq!(ended, "Signal(SIGKILL)");
        assert_eq!(content(&dir.path().join("a")).as_deref(), a, "{at}");
        assert_eq!(content(&dir.path().join("b")).as_deref(), b, "{at}");
    }
}

#[test]
fn injected_torn_write_stores_only_the_first_half_of_its_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let (names, ended) = run(dir.path(), &["--kind", "torn", "--at", "1"]);
    assert_eq!(
        (&*names, &*ended),
        (&["write".to_owned()][..], "Signal(SIGKILL)")
    );
    assert_eq!(content(&dir.path().join("a")).as_deref(), Some("1234"));
}

#[test]
fn injected_io_error_fails_the_chosen_system_call_without_executing_it() {
    let dir = tempfile::tempdir().unwrap();
    let printed = watch(dir.path(), &["--kind", "eio", "--at", "4"], PROGRAM);
    assert!(printed.contains("Input/output error"), "{printed}");
    assert!(dir.path().join("a").exists() && !dir.path().join("b").exists());
}

#[test]
fn simulated_full_disk_keeps_rejecting_writes_after_the_first_failure() {
    let dir = tempfile::tempdir().unwrap();
    let program = "printf 12345678 > a; printf 1 > b; rm a; echo done";
    let printed = watch(dir.path(), &["--kind", "full", "--at", "2"], program);
    assert!(printed.contains("No space left"), "{printed}");
    assert!(printed.contains("done"), "{printed}");
    assert!(!dir.path().join("a").exists() && !dir.path().join("b").exists());
}

#[test]
fn injected_read_error_can_make_opening_a_file_fail() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a"), "text").unwrap();
    let all = watch(dir.path(), &["--kind", "read"], "cat a");
    let open = all
        .lines()
        .find(|line| line.contains(" openat "))
        .expect("it opens the file");
    let (number, _) = open.split_once(' ').expect("a number");
    let printed = watch(dir.path(), &["--kind", "read", "--at", number], "cat a");
    assert!(printed.contains("Input/output error"), "{printed}");
}
