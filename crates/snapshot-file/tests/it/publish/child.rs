//! Parts that a second process plays: this test binary, started again for one of them.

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

const PART: &str = "SNAPSHOT_STORE_TEST_PART";
const TARGET: &str = "SNAPSHOT_STORE_TEST_TARGET";
/// Starts a line of the child that is meant for its parent.
const MARK: &str = "child says: ";

/// A command that plays `part` on `path`, by way of `program` and its arguments if there are any.
pub(crate) fn command(wrapper: &[&str], part: &str, path: &Path) -> Command {
    command_of(&env::current_exe().unwrap(), wrapper, part, path)
}

/// The same with another copy of this binary.
pub(crate) fn command_of(binary: &Path, wrapper: &[&str], part: &str, path: &Path) -> Command {
    let mut command = test_support::child_via(wrapper, binary, "publish::child::plays_its_part");
    command
        .env(PART, part)
        .env(TARGET, path)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    command
}

/// A child that plays its part until its standard input is closed or it is killed.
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

    /// Waits for the next thing the child says; `None` if it ends without another word.
    pub(crate) fn said(&mut self) -> Option<String> {
        for line in self.output.by_ref().lines() {
            let line = line.unwrap();
            // The test harness may have begun the line.
            if let Some((_, said)) = line.split_once(MARK) {
                return Some(said.to_owned());
            }
        }
        None
    }

    /// Lets the child end by itself.
    pub(crate) fn finish(mut self) {
        drop(self.child.stdin.take());
        assert!(self.child.wait().unwrap().success());
    }
}

fn say(what: &str) {
    println!("{MARK}{what}");
}

fn until_parent_closes() {
    io::stdin().read_to_end(&mut Vec::new()).unwrap();
}

/// Without a part to play, as in every ordinary run, there is nothing to do here.
#[test]
fn plays_its_part() {
    let Ok(part) = env::var(PART) else {
        return;
    };
    let path = PathBuf::from(env::var_os(TARGET).unwrap());
    match part.as_str() {
        "write and hang" => {
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.append(&vec![7; 10 << 20]).unwrap();
            say("written");
            until_parent_closes();
        }
        "write under a fixed name and hang" => {
            let tmp = path.with_file_name("out.bin.tmp");
            let mut file = AtomicFile::create_as(&path, &tmp, Replace::Refuse).unwrap();
            file.append(&vec![7; 10 << 20]).unwrap();
            say("written");
            until_parent_closes();
        }
        "write 1 MiB" => {
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.reserve(1 << 20).unwrap();
            say(&with_causes(&file.append(&vec![7; 1 << 20]).unwrap_err()));
        }
        #[cfg(target_os = "linux")]
        "write without links" => {
            forbid(&[libc::SYS_linkat], libc::EPERM);
            forbid(&[libc::SYS_renameat2], libc::EINVAL);
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.append(b"whole").unwrap();
            say("written");
            until_parent_closes();
            say(&file
                .commit()
                .map_or_else(|it| with_causes(&it), |_| "published".to_owned()));
        }
        #[cfg(target_os = "linux")]
        "write at an offset after a sync" => {
            let mut file = AtomicFile::create(&path, Replace::Refuse).unwrap();
            file.sync().unwrap();
            file.write_at(b"late", 0).unwrap();
            forbid(&[libc::SYS_fsync], libc::EIO);
            say(&format!("{:?}", file.commit()));
        }
        "exchange a set" => super::set::exchange(&path),
        "fill the disk" => fill(&path),
        "create" => match AtomicFile::create(&path, Replace::Refuse) {
            Ok(_) => say("created"),
            Err(error) => say(&with_causes(&error)),
        },
        "name the destination" => say(&format!("{:?}", Destination::of(&path).unwrap())),
        "hold the lock" => {
            let _file = lock(&path);
            say("locked");
            until_parent_closes();
        }
        "ask for the holder" => say(&format!("{:?}", snapshot_file::lock::holder(&path))),
        other => panic!("no such part: {other}"),
    }
}

/// Has these system calls fail from now on, as on a file system that does not know them.
#[cfg(target_os = "linux")]
fn forbid(calls: &[i64], errno: i32) {
    let rules = calls.iter().map(|call| (*call, Vec::new())).collect();
    let action = SeccompAction::Errno(errno.unsigned_abs());
    let architecture = env::consts::ARCH.try_into().unwrap();
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, action, architecture).unwrap();
    let filter: BpfProgram = filter.try_into().unwrap();
    seccompiler::apply_filter(&filter).unwrap();
}

/// Writes to a file system of 1 MiB more than fits there.
fn fill(path: &Path) {
    let mut file = AtomicFile::create(path, Replace::Refuse).unwrap();
    say(&with_causes(&file.reserve(3 << 20).unwrap_err()));
    file.reserve(100 << 10).unwrap();
    let error = loop {
        if let Err(error) = file.append(&[7; 4096]) {
            break error;
        }
    };
    say(&with_causes(&error));
    say(&with_causes(&file.append(b"x").unwrap_err()));
    say(&with_causes(&file.commit().unwrap_err()));
    let left = fs::read_dir(path.parent().unwrap()).unwrap().count();
    say(&format!("{left} files left"));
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
