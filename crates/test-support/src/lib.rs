//! The harness that the tests of several crates share. No library or released program depends on
//! it.

#![expect(
    missing_docs,
    clippy::missing_errors_doc,
    reason = "names are enough for most items"
)]

pub mod changes;
pub mod example;
pub mod fast_clock;
pub mod golden;
pub mod plain_blob_id;
pub mod released;
pub mod rows;
pub mod scripted;
pub mod server;
pub mod sweep;

use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::Command;
use std::{env, fs, thread};

use tempfile::TempDir;

/// The environment variable that names the file in which `cargo xtask test` collects skipped tests.
pub const SKIP_LOG: &str = "XTASK_SKIP_LOG";

/// Reports that the calling test leaves out some or all of its checks, because a prerequisite is
/// missing. In CI, every test must run.
#[track_caller]
pub fn skip(reason: &str) {
    let thread = thread::current();
    let test = thread.name().expect("a test's thread has the test's name");
    let reason = reason.lines().next().unwrap_or_default();

    if let Some(log) = env::var_os(SKIP_LOG) {
        let mut log = fs::File::options()
            .append(true)
            .open(log)
            .expect("the log exists");
        // A single write keeps the lines of concurrent tests apart.
        let line = format!("{test}\t{reason}\n");
        log.write_all(line.as_bytes()).expect("the log is writable");
        return;
    }

    let is_ci = env::var_os("CI").is_some();
    assert!(!is_ci, "this test must run in CI, but {reason}");
    // The harness would hide the output of `eprintln!`.
    let _ = writeln!(io::stderr(), "skipped {test}: {reason}");
}

/// Whether the test runs as root. If not, this reports that the checks for root are skipped.
#[must_use]
#[track_caller]
pub fn is_root_or_skip() -> bool {
    let user = Command::new("id").arg("-u").output().expect("`id` runs");
    let is_root = user.stdout == b"0\n";
    if !is_root {
        skip("this test needs root");
    }
    is_root
}

/// Whether a recent rclone is installed. If not, this reports that the test is skipped.
#[must_use]
#[track_caller]
pub fn has_rclone_or_skip() -> bool {
    /// The oldest version that the tests have passed with. Debian 12's 1.60 cannot serve S3, and
    /// even 1.69 does not print the address of its HTTP server.
    const MINIMUM: (u32, u32) = (1, 72);

    let (major, minor) = MINIMUM;
    let needed = format!("this test needs rclone {major}.{minor} or later");
    let Ok(output) = Command::new("rclone").arg("--version").output() else {
        skip(&needed);
        return false;
    };

    let text = String::from_utf8_lossy(&output.stdout);
    let installed = text.lines().next().unwrap_or_default();
    let is_recent = rclone_version(installed).is_some_and(|version| version >= MINIMUM);
    if !is_recent {
        skip(&format!("{needed}, but found `{installed}`"));
    }
    is_recent
}

/// The major and minor version in a line such as `rclone v1.60.1-DEV`.
fn rclone_version(line: &str) -> Option<(u32, u32)> {
    let version = line.strip_prefix("rclone ")?.trim_start_matches('v');
    let mut numbers = version.split(['.', '-']);
    let major = numbers.next()?.parse().ok()?;
    let minor = numbers.next()?.parse().ok()?;
    Some((major, minor))
}

/// A directory on another file system than the usual temporary directories. If there is none, this
/// reports that the test is skipped.
#[must_use]
#[track_caller]
pub fn other_file_system_or_skip() -> Option<TempDir> {
    let device = |path: &Path| fs::metadata(path).expect("the directory exists").dev();
    let usual = device(&env::temp_dir());
    let other = ["/dev/shm", "/var/tmp"]
        .into_iter()
        .filter_map(|parent| tempfile::tempdir_in(parent).ok())
        .find(|dir| device(dir.path()) != usual);
    if other.is_none() {
        skip("there is only one file system");
    }
    other
}

/// Unpacks a `.tar.zst` file into `dir`.
pub fn unpack(archive: &Path, dir: &Path) {
    let unpacked = fs::File::open(archive)
        .and_then(zstd::Decoder::new)
        .and_then(|tar| tar::Archive::new(tar).unpack(dir));
    unpacked.unwrap_or_else(|error| panic!("cannot unpack {}: {error}", archive.display()));
}

/// Copies a program to a place where every user can run it.
///
/// Another process writes the file. If this process did, a child of another test could inherit the
/// descriptor, and the kernel refuses to run a file that is open for writing.
pub fn copy_program(from: &Path, to: &Path) {
    let mut install = Command::new("install");
    let status = install.args(["-m", "755"]).arg(from).arg(to).status();
    assert!(status.expect("`install` runs").success());
}

/// A command that runs one test of this binary in a child process.
pub fn child(test: &str) -> Command {
    child_via(&[], &env::current_exe().expect("this binary"), test)
}

/// A command that runs one test of `binary`. `wrapper` is a program and its arguments, which
/// precede `binary` on the command line. It may be empty.
pub fn child_via(wrapper: &[&str], binary: &Path, test: &str) -> Command {
    // A test binary succeeds if the name matches no test, so check that the test exists.
    let mut list = Command::new(binary);
    let listed = list.args(["--list", "--exact", test]).output();
    let listed = listed.expect("the binary runs").stdout;
    assert!(listed.starts_with(test.as_bytes()), "no test {test}");

    let mut words = wrapper.iter().map(Path::new).chain([binary]);
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words).args(["--exact", test, "--nocapture"]);
    command
}
