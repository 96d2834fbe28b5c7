//! Runs a step of `cargo xtask test` in another process, at the lowest priority.
//!
//! Tests spend about a quarter of their time waiting for disks and servers. A step that only
//! computes can use that time.

use std::env;
use std::fs::File;
use std::io;
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use xshell::{Shell, TempDir, cmd};

/// The file that collects the output, so that it does not mix with the output of other steps.
const LOG: &str = "log";

/// A running step. Dropping it stops the step after its current command.
pub(super) struct Background {
    process: Child,
    directory: TempDir,
}

impl Background {
    pub(super) fn start_step(sh: &Shell, name: &str) -> Result<Self> {
        let xtask = env::current_exe()?;
        let command = cmd!(sh, "nice -n 19 {xtask} test --background-step {name}");
        Self::start(sh, command.into()).with_context(|| format!("cannot start the step {name}"))
    }

    fn start(sh: &Shell, mut command: Command) -> Result<Self> {
        let directory = sh.create_temp_dir()?;
        let log = File::create(directory.path().join(LOG))?;
        let process = command
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Self { process, directory })
    }

    /// Waits for the step, and copies its output to `output`.
    pub(super) fn finish(mut self, output: &mut impl io::Write) -> Result<()> {
        let status = self.process.wait()?;
        io::copy(&mut File::open(self.directory.path().join(LOG))?, output)?;
        ensure!(status.success(), "{status}");
        Ok(())
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_runner_reports_the_output_and_result_of_a_background_command() {
        let sh = Shell::new().unwrap();
        for code in [0, 1] {
            let script = format!("echo a; echo b >&2; echo c; exit {code}");
            let step = Background::start(&sh, cmd!(sh, "sh -c {script}").into()).unwrap();

            let mut output = Vec::new();
            assert_eq!(step.finish(&mut output).is_ok(), code == 0);
            assert_eq!(output, b"a\nb\nc\n");
        }
    }
}
