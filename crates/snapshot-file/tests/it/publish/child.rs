//! Runs a scenario, such as "hold the lock", in a child process that a test can kill or restrict.
//!
//! The child is this test binary. It reports to its parent with messages on standard output.

use std::env;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

#[cfg(target_os = "linux")]
use nix::libc;
#[cfg(target_os = "linux")]
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};
use snapshot_file::publish::{AtomicFile, Destination, Replace};
use snapshot_file::with_causes;

/// The environment variable with the name of the scenario.
const SCENARIO_VAR: &str = "SNAPSHOT_STORE_TEST_PART";
/// The environment variable with the path that the scenario uses.
const PATH_VAR: &str = "SNAPSHOT_STORE_TEST_TARGET";
/// Distinguishes the messages for the parent from the output of the test harness.
const MESSAGE_PREFIX: &str = "child says: ";

/// A command that runs `scenario` on `path`. `wrapper` is a program with its arguments that starts
/// the child, such as `unshare`. It may be empty.
pub(crate) fn command(wrapper: &[&str], scenario: &str, path: &Path) -> Command {
    command_of(&env::current_exe().unwrap(), wrapper, scenario, path)
}

/// Like [`command`], but runs `binary`, which is a copy of this test binary.
pub(crate) fn command_of(binary: &Path, wrapper: &[&str], scenario: &str, path: &Path) -> Command {
    let mut command = test_support::child_via(
        wrapper,
        binary,
        "publish::child::subprocess_helper_for_the_file_writing_and_locking_tests",
    );
    command
        .env(SCENARIO_VAR, scenario)
        .env(PATH_VAR, path)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    command
}

/// A child process that is running a scenario.
pub(crate) struct Running {
    pub(crate) child: Child,
    output: BufReader<ChildStdout>,
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let mut child = command.spawn().unwrap();
        let output = BufReader::new(child.stdout.take().unwrap());
        Self { child, output }
    }

    /// Waits for the child's next message. Returns `None` if the child exits first.
    pub(crate) fn next_message(&mut self) -> Option<String> {
        for line in self.output.by_ref().lines() {
            let line = line.unwrap();
            // The test harness may have printed the start of the line.
            if let Some((_, message)) = line.split_once(MESSAGE_PREFIX) {
                return Some(message.to_owned());
            }
        }
        None
    }

    /// Closes the child's standard input, and asserts that the child exits successfully.
    pub(crate) fn finish(mut self) {
        drop(self.child.stdin.take());
        assert!(self.child.wait().unwrap().success());
    }
}

fn report(message: &str) {
    println!("{MESSAGE_PREFIX}{message}");
}

fn wait_until_stdin_closes() {
    io::stdin().read_to_end(&mut Vec::new()).unwrap();
}

/// The entry point of the child. In an ordinary test run, no scenario is set and it does nothing.
#[test]
fn subprocess_helper_for_the_file_writing_and_locking_tests() {
    let Ok(scenario) = env::var(SCENARIO_VAR) else {
        return;
    };
    let path = PathBuf::from(env::var_os(PATH_VAR).unwrap());
    match scenario.as_str() {
        "write and hang" => {
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.append(&vec![7; 10 << 20]).unwrap();
            report("written");
            wait_until_stdin_closes();
        }
        "write under a fixed name and hang" => {
            let tmp = path.with_file_name("out.bin.tmp");
            let mut file = AtomicFile::create_as(&path, &tmp, Replace::Refuse).unwrap();
            file.append(&vec![7; 10 << 20]).unwrap();
            report("written");
            wait_until_stdin_closes();
        }
        "write 1 MiB" => {
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.reserve(1 << 20).unwrap();
            report(&with_causes(&file.append(&vec![7; 1 << 20]).unwrap_err()));
        }
        #[cfg(target_os = "linux")]
        "write without links" => {
            fail_syscalls(&[libc::SYS_linkat], libc::EPERM);
            fail_syscalls(&[libc::SYS_renameat2], libc::EINVAL);
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.append(b"whole").unwrap();
            report("written");
            wait_until_stdin_closes();
            match file.commit() {
                Ok(_) => report("published"),
                Err(error) => report(&with_causes(&error)),
            }
        }
        #[cfg(target_os = "linux")]
        "write at an offset after a sync" => {
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.sync().unwrap();
            file.write_at(b"late", 0).unwrap();
            fail_syscalls(&[libc::SYS_fsync], libc::EIO);
            report(&format!("{:?}", file.commit()));
        }
        "exchange a set" => super::set::exchange(&path),
        "fill the disk" => fill_disk(&path),
        "create" => match AtomicFile::create(&path, Replace::Refuse) {
            Ok(_) => report("created"),
            Err(error) => report(&with_causes(&error)),
        },
        "name the destination" => report(&format!("{:?}", Destination::of(&path).unwrap())),
        "hold the lock" => {
            let _file = lock(&path);
            report("locked");
            wait_until_stdin_closes();
        }
        "ask for the holder" => report(&format!("{:?}", snapshot_file::lock::holder(&path))),
        other => panic!("no such scenario: {other}"),
    }
}

/// Makes these system calls fail with `errno` from now on, to simulate a limited or failing file
/// system.
#[cfg(target_os = "linux")]
fn fail_syscalls(calls: &[i64], errno: i32) {
    let rules = calls.iter().map(|call| (*call, Vec::new())).collect();
    let action = SeccompAction::Errno(errno.unsigned_abs());
    let architecture = env::consts::ARCH.try_into().unwrap();
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, action, architecture).unwrap();
    let filter: BpfProgram = filter.try_into().unwrap();
    seccompiler::apply_filter(&filter).unwrap();
}

/// Writes to `path` until its file system of 1 MiB is full, and reports each error.
fn fill_disk(path: &Path) {
    let mut file = AtomicFile::create(path, Replace::Refuse).unwrap();
    report(&with_causes(&file.reserve(3 << 20).unwrap_err()));
    file.reserve(100 << 10).unwrap();
    let error = loop {
        if let Err(error) = file.append(&[7; 4096]) {
            break error;
        }
    };
    report(&with_causes(&error));
    report(&with_causes(&file.append(b"x").unwrap_err()));
    report(&with_causes(&file.commit().unwrap_err()));
    let left = fs::read_dir(path.parent().unwrap()).unwrap().count();
    report(&format!("{left} files left"));
}

/// Takes the lock file at `path` as RocksDB does.
pub(crate) fn lock(path: &Path) -> File {
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(path)
        .unwrap();
    rustix::fs::fcntl_lock(&file, rustix::fs::FlockOperation::NonBlockingLockExclusive).unwrap();
    file
}
