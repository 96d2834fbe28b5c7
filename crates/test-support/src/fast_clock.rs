//! Speeds up tests that wait for network timeouts.
//!
//! The *fast clock* divides by five the timeouts and retry pauses that `snapshot-transport` passes
//! through `net::scaled`. All other limits, such as `--timeout`, keep the real time.
//!
//! The setting is an environment variable, so the programs that the test starts inherit it. A
//! release build ignores the variable, and the test then takes the real time.

use std::ffi::OsString;
use std::process::Command;
use std::time::Duration;
use std::{env, thread};

/// `net::scaled` of `snapshot-transport` reads this variable.
const VARIABLE: &str = "BLOB_SNAPSHOT_TEST_SPEEDUP";

/// A healthy server still has four seconds for each answer, which is enough on a busy machine.
const SPEEDUP: u32 = 5;

/// Runs the calling test in a child process with the fast clock, and panics if it fails there.
/// Returns true in the parent, whose test is then finished, and false in the child.
#[must_use]
pub fn ran_in_child() -> bool {
    if env::var_os(VARIABLE).is_some() {
        return false;
    }

    let thread = thread::current();
    let test = thread.name().expect("a test's thread has the test's name");
    let output = crate::child(test)
        .env(VARIABLE, SPEEDUP.to_string())
        .output()
        .expect("the test binary runs");

    print!("{}", String::from_utf8_lossy(&output.stdout));
    eprint!("{}", String::from_utf8_lossy(&output.stderr));
    assert!(
        output.status.success(),
        "{test} failed in its child process"
    );
    true
}

/// The name and value of the environment variable, if it is set. A test that clears a program's
/// environment uses this to pass the fast clock on.
pub fn variable() -> Option<(&'static str, OsString)> {
    env::var_os(VARIABLE).map(|value| (VARIABLE, value))
}

/// Makes the clock of `command` run `speedup` times as fast as the real time. This is for timeouts
/// of several minutes, which would still take too long on the fast clock.
pub fn with_speedup(command: &mut Command, speedup: u32) -> &mut Command {
    command.env(VARIABLE, speedup.to_string())
}

/// The real time in which `duration` passes on the fast clock.
pub fn scaled(duration: Duration) -> Duration {
    if cfg!(debug_assertions) {
        duration / SPEEDUP
    } else {
        duration
    }
}

/// Simulates a slow server, which does nothing for this `duration` of the fast clock.
pub fn pause(duration: Duration) {
    #[expect(clippy::disallowed_methods, reason = "the slowness is simulated")]
    thread::sleep(scaled(duration));
}
