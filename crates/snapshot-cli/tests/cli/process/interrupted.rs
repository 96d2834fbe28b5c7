//! A command that is killed leaves no file that looks finished, and the next one is not disturbed.
//! One that is interrupted removes what it began.

use std::fs;
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use test_support::sweep;

use crate::support::databases::{database_with_wal, make_large_database};
use crate::support::{
    blob_snapshot, can_trace_or_skip, checkpoint, cleaned, expecting, fixture_bytes, limited,
    names, run, temp_dir,
};

#[test]
fn create_leaves_no_file_behind_if_the_output_exceeds_the_file_size_limit() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_2");
    make_large_database(&db, 20_000);
    let out = dir.path().join("out");
    fs::create_dir(&out).expect("mkdir");
    let output = out.join("o.bin");
    // In units of 1 KiB; the file has about 2600.
    for limit in ["1", "100", "1000", "2000"] {
        run(&mut limited(limit, &mut create(&db, &output))).refused(3, &["ulimit -f", "o.bin"]);
        assert!(names(&out).is_empty(), "limit {limit}");
        let mut chunks = create(&db, &output);
        chunks.args(["--max-chunk-size", "1500KiB"]);
        if limit != "2000" {
            run(&mut limited(limit, &mut chunks)).refused(3, &["ulimit -f", "o.chunk-"]);
            assert!(names(&out).is_empty(), "limit {limit}");
        }
    }
    run(&mut create(&db, &output)).exits(0);
    assert_eq!(names(&out), ["o.bin"]);
}

#[test]
fn create_killed_while_writing_leaves_no_partial_file() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_2");
    make_large_database(&db, 200_000);
    let whole = run(&mut create(&db, Path::new("-"))).exits(0).stdout;
    let out = dir.path().join("out");
    let output = out.join("o.bin");
    let mut in_the_middle = 0;
    let rounds = sweep::size(6, 20);
    for round in 0..rounds {
        fs::create_dir(&out).expect("mkdir");
        let mut command = create(&db, &output);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn().expect("the binary starts");
        // Until it has the file open, or is done.
        while !has_open(child.id(), &out) && child.try_wait().expect("a child").is_none() {
            std::thread::yield_now();
        }
        let signal = if round % 2 == 0 { "-KILL" } else { "-TERM" };
        let mut kill = cleaned(Command::new("kill"));
        run(kill.arg(signal).arg(child.id().to_string())).exits(0);
        child.wait().expect("a child");
        match names(&out).iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [] => in_the_middle += 1,
            ["o.bin"] => assert_eq!(fs::read(&output).expect("read"), whole),
            ref names => panic!("{names:?}"),
        }
        fs::remove_dir_all(&out).expect("remove");
    }
    println!("killed while it wrote: {in_the_middle} of {rounds}");
    assert!(in_the_middle > 0, "the kill never came in time");
}

/// The signals that Ctrl-C and `kill` send.
const INT: i32 = 2;
const TERM: i32 = 15;

fn kill(child: &Child, signal: &str) {
    let mut kill = cleaned(Command::new("kill"));
    run(kill.arg(signal).arg(child.id().to_string())).exits(0);
}

/// Starts `command`, and stops it once it has begun to make something, which is when it catches
/// signals.
fn stopped_at_work(command: &mut Command) -> Child {
    let command = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the binary starts");
    let catches = |pid: u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
        let mut lines = status.lines();
        let caught = lines.find_map(|line| line.strip_prefix("SigCgt:"));
        let caught = caught.map_or(0, |mask| u64::from_str_radix(mask.trim(), 16).expect("hex"));
        caught >> (TERM - 1) & 1 == 1
    };
    while !catches(child.id()) && child.try_wait().expect("a child").is_none() {
        std::thread::yield_now();
    }
    kill(&child, "-STOP");
    child
}

/// How a command ended that was sent `signals` while it worked, and what it said.
fn interrupted(command: &mut Command, signals: &[&str]) -> (Option<i32>, String) {
    let child = stopped_at_work(command);
    for signal in signals {
        kill(&child, signal);
    }
    kill(&child, "-CONT");
    let output = child.wait_with_output().expect("a child");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    (output.status.signal(), said)
}

#[test]
fn sigint_or_sigterm_makes_commands_remove_their_unfinished_output() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_2");
    make_large_database(&db, 200_000);
    let file = dir.path().join("s.bin");
    run(&mut create(&db, &file)).exits(0);
    let out = dir.path().join("out");
    fs::create_dir(&out).expect("mkdir");
    let old = database_with_wal(&out);
    let before = names(&old);
    let command = |args: &[&str]| {
        // If a script runs the tests in the background, they inherit an ignored SIGINT.
        let mut command = cleaned(Command::new("env"));
        command.arg("--default-signal=INT");
        command.arg(blob_snapshot().get_program());
        command.current_dir(&out).args(args);
        command
    };
    let restore = ["restore", "../s.bin", "--db", "new"];
    let replace = [
        "restore",
        "../s.bin",
        "--db",
        "db_boundary_unflushed",
        "--replace-tables",
        "--without-cursor",
    ];
    for args in [
        &[
            "create",
            "--db",
            "../checkpoint_epoch_2",
            "--output",
            "o.bin",
        ][..],
        &[
            "convert",
            "../s.bin",
            "--framing=sealed",
            "--output",
            "o.bin.zst",
        ],
        &[
            "split",
            "../s.bin",
            "--max-chunk-size",
            "1MiB",
            "--output",
            "o.bin",
        ],
        &["dump", "../s.bin", "--output", "o.csv"],
        &[
            "bench-blob-info-snapshot",
            "--db-path",
            "../checkpoint_epoch_2",
        ],
        &[
            "report",
            "../checkpoint_epoch_2",
            "../s.bin",
            "--output",
            "o.html",
            "--n-shards=10",
        ],
        &["diff", "../s.bin", "../checkpoint_epoch_2"],
        &restore,
        &replace,
    ] {
        for (name, signal) in [("-INT", INT), ("-TERM", TERM)] {
            let (ended_by, said) = interrupted(&mut command(args), &[name]);
            assert_eq!(ended_by, Some(signal), "{args:?}: {said}");
            assert!(
                said.contains("interrupted: unfinished output was removed"),
                "{args:?}: {said}"
            );
            assert_eq!(names(&out), ["db_boundary_unflushed"], "{args:?}");
        }
    }
    assert_eq!(names(&old), before);

    // Two threads can take one signal each at the same moment, and then neither is the second.
    let at_once = (0..20).any(|_| {
        let (ended_by, said) = interrupted(&mut command(&restore), &["-INT", "-TERM"]);
        assert!(matches!(ended_by, Some(INT | TERM)), "{ended_by:?}");
        !said.contains("interrupted")
    });
    assert!(at_once, "the second signal never ended it");
    assert!(!out.join("new/CURRENT").exists());
    run(command(&restore).arg("--without-cursor")).exits(0);
    assert_eq!(names(&out), ["db_boundary_unflushed", "new"]);
}

#[test]
fn interrupted_restore_reports_that_it_has_already_changed_the_database() {
    if !can_trace_or_skip() {
        return;
    }
    let dir = temp_dir();
    let db = database_with_wal(dir.path())
        .canonicalize()
        .expect("it exists");
    let file = dir.path().join("s.bin");
    fs::write(&file, fixture_bytes("counted-v2.bin")).expect("written");

    let logs = names(&db).into_iter().filter(|name| name.ends_with(".log"));
    let log = db.join(logs.max().expect("a log"));
    let mut corrupt = fs::read(&log).expect("read");
    *corrupt.last_mut().expect("a record") ^= 1;
    fs::write(&log, &corrupt).expect("written");

    // The repair cuts the log. The rename that would switch the tables then fails, with a signal.
    let mut command = cleaned(Command::new("strace"));
    command.args(["-fo/dev/null", "-etrace=/^rename"]);
    command.arg("-einject=/^rename:error=EIO:signal=TERM");
    command
        .arg("-P")
        .arg(db.join(".blob-snapshot-restore/CURRENT"));
    command.arg(env!("CARGO_BIN_EXE_blob-snapshot"));
    command.arg("restore").arg(&file).arg("--db").arg(&db);
    command.args(["--replace-tables", "--wal-recovery=point-in-time"]);
    command.arg(expecting(&file));
    let output = command.output().expect("it starts");

    let stderr = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.signal(), Some(TERM), "{stderr}");
    assert!(fs::read(&log).unwrap_or_default().len() < corrupt.len());
    assert!(
        stderr.contains("interrupted after the database was changed"),
        "{stderr}"
    );
}

#[test]
fn create_ignores_sigint_if_its_parent_process_ignored_it() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_2");
    make_large_database(&db, 200_000);
    let output = dir.path().join("o.bin");
    let command = create(&db, &output);
    // As a shell starts what runs in the background.
    let mut shell = cleaned(Command::new("bash"));
    shell.args(["-c", "trap '' INT && exec \"$0\" \"$@\""]);
    shell.arg(command.get_program()).args(command.get_args());
    let (ended_by, said) = interrupted(&mut shell, &["-INT"]);
    assert_eq!(
        (ended_by, said.contains("interrupted")),
        (None, false),
        "{said}"
    );
    assert!(output.is_file());
}

/// Whether the process has a file in `dir` open.
fn has_open(pid: u32, dir: &Path) -> bool {
    let Ok(descriptors) = fs::read_dir(format!("/proc/{pid}/fd")) else {
        return false;
    };
    let mut targets = descriptors
        .flatten()
        .filter_map(|entry| fs::read_link(entry.path()).ok());
    targets.any(|target| target.starts_with(dir) && target != dir)
}

#[test]
fn create_keeps_the_old_output_file_if_killed_while_writing_the_new_one() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_2");
    make_large_database(&db, 200_000);
    let out = dir.path().join("out");
    fs::create_dir(&out).expect("mkdir");
    let output = out.join("o.bin");
    let killed_in_time = (0..20).any(|_| {
        fs::write(&output, "precious").expect("write");
        let mut child = create(&db, &output)
            .arg("--force")
            .stdout(Stdio::null())
            .spawn()
            .expect("the binary starts");
        while !has_written(child.id(), &out) && child.try_wait().expect("a child").is_none() {
            std::thread::yield_now();
        }
        child.kill().expect("a child");
        let status = child.wait().expect("a child");
        let is_unchanged = fs::read(&output).expect("read") == b"precious";
        if !is_unchanged {
            run(blob_snapshot().arg("verify").arg(&output)).exits(0);
        }
        is_unchanged && status.signal() == Some(9)
    });
    assert!(killed_in_time, "the file was always replaced");
}

/// Whether the process has written to a file without a name in `dir`.
fn has_written(pid: u32, dir: &Path) -> bool {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))
        .into_iter()
        .flatten();
    descriptors.flatten().any(|entry| {
        fs::read_link(entry.path()).is_ok_and(|target| target.parent() == Some(dir))
            && fs::metadata(entry.path()).is_ok_and(|file| file.len() > 0)
    })
}

/// Sends each signal to a command that is blocked on the named pipe `pipe`, which delivers the
/// start of a snapshot.
fn assert_signals_end_blocked_command(wrapper: &[&str], lines: &[&str]) {
    for (line, (name, signal)) in lines
        .iter()
        .flat_map(|it| [(it, ("-INT", INT)), (it, ("-TERM", TERM))])
    {
        // Each command gets a new pipe. A pipe keeps its unread bytes while any process has it
        // open, and that includes a child of another test between `fork` and `exec`.
        let dir = temp_dir();
        let pipe = dir.path().join("pipe");
        run(cleaned(Command::new("mkfifo")).arg(&pipe)).exits(0);

        let mut command = cleaned(Command::new("env"));
        command
            .arg("--default-signal")
            .args(wrapper)
            .arg(env!("CARGO_BIN_EXE_blob-snapshot"));
        command.args(line.split(' ')).current_dir(dir.path());
        let child = command.stderr(Stdio::piped()).spawn().expect("it starts");
        // Opening returns when the command has opened the pipe too.
        let mut writer = fs::File::create(&pipe).expect("a pipe");
        writer
            .write_all(&fixture_bytes("counted.bin")[..5000])
            .expect("written");
        let parent = child.id().to_string();
        let children =
            fs::read_to_string(format!("/proc/{parent}/task/{parent}/children")).expect("/proc");
        let pid = children.split_whitespace().next().unwrap_or(&parent);
        run(cleaned(Command::new("kill")).args([name, pid])).exits(0);
        let output = child.wait_with_output().expect("a child");
        let code = output
            .status
            .code()
            .or(output.status.signal().map(|it| 128 + it));
        assert_eq!(
            code,
            Some(128 + signal),
            "{line}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        assert_eq!(names(dir.path()), ["pipe"], "{line}");
    }
}

#[test]
fn commands_exit_on_a_termination_signal_even_when_running_as_pid_1() {
    let unshare = [
        "unshare",
        "--map-root-user",
        "--pid",
        "--fork",
        "--mount-proc",
    ];
    if !Command::new("env")
        .args(unshare)
        .arg("true")
        .status()
        .expect("env")
        .success()
    {
        return test_support::skip("no permission to create a PID namespace");
    }
    let lines = [
        "verify pipe",
        "digest pipe",
        "blob-id pipe",
        "restore pipe --db db --dry-run",
        "dump pipe --output rows.csv",
        "report pipe --output page.html",
        "status --config pipe",
    ];
    assert_signals_end_blocked_command(&unshare, &lines);
}

#[test]
fn sigterm_ends_create_even_while_it_is_blocked_opening_a_named_pipe() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let pipe = dir.path().join("pipe");
    run(cleaned(Command::new("mkfifo")).arg(&pipe)).exits(0);
    // The output has no reader, so opening it blocks forever.
    let (ended_by, _) = interrupted(&mut create(&db, &pipe), &["-TERM"]);
    assert_eq!(ended_by, Some(TERM));
}

#[test]
fn create_keeps_the_old_output_file_if_the_new_one_exceeds_the_file_size_limit() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let output = dir.path().join("o.bin");
    fs::write(&output, "precious").expect("write");
    run(&mut limited("8", create(&db, &output).arg("--force"))).refused(3, &["ulimit -f"]);
    assert_eq!(fs::read(&output).expect("read"), b"precious");
    run(create(&db, &output).arg("--force")).exits(0);
    assert_eq!(
        fs::read(&output).expect("read"),
        fixture_bytes("sealed.bin")
    );
}

fn create(db: &Path, output: &Path) -> Command {
    let mut command = blob_snapshot();
    command
        .args(["create", "--db"])
        .arg(db)
        .arg("--output")
        .arg(output);
    command
}
