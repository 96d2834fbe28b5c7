//! Tests of `blob-snapshot` on the checkpoints that nodes leave behind.

mod checkpoint;
mod divergence;
mod in_place;
mod position;

use std::path::Path;
use std::process::Command;

/// Returns a command for `blob-snapshot`, which a workspace build puts next to this crate's
/// binaries.
fn blob_snapshot() -> Command {
    Command::new(Path::new(env!("CARGO_BIN_EXE_reference-node")).with_file_name("blob-snapshot"))
}

/// Runs `command`, which must end with `code`. Returns its standard output and standard error.
#[track_caller]
fn run(command: &mut Command, code: i32) -> (Vec<u8>, String) {
    let output = command.output().expect("build blob-snapshot first");
    let stderr = String::from_utf8(output.stderr).expect("text");
    assert_eq!(output.status.code(), Some(code), "{stderr}");
    (output.stdout, stderr)
}
