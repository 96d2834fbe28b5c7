//! The command that a dry run suggests works in the shell that ran the dry run.

use std::fs;
use std::process::Command;

use crate::outputs::unwritable::set_mode;
use crate::support::real_node::Host;
use crate::support::{Outcome, cleaned, run};

const REPAIR: &str = "restore peer.bin --db db --replace-tables --wal-recovery point-in-time \
    --expect-digest 95f32702fa7b97cd";

/// A stopped node. The binary is in the directory `bin`, which is not on `PATH`.
fn host() -> Host {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    fs::create_dir(host.path("bin")).expect("created");
    let binary = env!("CARGO_BIN_EXE_blob-snapshot");
    test_support::copy_program(binary.as_ref(), &host.path("bin/blob-snapshot"));
    host
}

/// Like [`host`], but the user `nobody` owns the node. `None` unless this test may switch users.
fn host_of_nobody() -> Option<Host> {
    let host = host();
    set_mode(&host.path(""), 0o755);
    let prepared = shell(
        &host,
        "runuser -u nobody true && chown -R nobody . || exit 1",
    );
    if prepared.code != Some(0) {
        test_support::skip("this test needs root and runuser");
        return None;
    }
    Some(host)
}

fn shell(host: &Host, script: &str) -> Outcome {
    let mut shell = cleaned(Command::new("sh"));
    shell.args(["-c", script]).current_dir(host.path(""));
    shell.env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    run(shell.env_remove("SUDO_COMMAND"))
}

/// Runs `script`, in which `DRY_RUN` stands for the arguments, and returns what precedes the
/// arguments in the suggested command.
#[track_caller]
fn suggested_start(host: &Host, script: &str) -> String {
    let script = script.replace("DRY_RUN", &format!("{REPAIR} --dry-run"));
    let text = shell(host, &script).exits(0).text();
    let mut commands = text.split('`');
    let start = commands.find_map(|command| command.strip_suffix(REPAIR));
    start.expect(&text).trim_end().to_owned()
}

#[test]
fn suggested_command_has_the_path_of_a_binary_that_is_not_installed() {
    let host = host();
    let installed = "PATH=$PWD/bin:$PATH; ./bin/blob-snapshot DRY_RUN";
    assert_eq!(suggested_start(&host, installed), "blob-snapshot");

    let start = suggested_start(&host, "./bin/blob-snapshot DRY_RUN");
    assert_eq!(start, "./bin/blob-snapshot");
    shell(&host, &format!("{start} {REPAIR}")).exits(0);
}

#[test]
fn suggested_command_repeats_the_words_that_switched_the_user() {
    let Some(host) = host_of_nobody() else { return };
    for typed in [
        "runuser -u nobody -- bin/blob-snapshot",
        "runuser --user=nobody -- env PATH=bin blob-snapshot",
        "runuser -u root -- nice runuser -u nobody -- bin/blob-snapshot",
    ] {
        assert_eq!(suggested_start(&host, &format!("{typed} DRY_RUN")), typed);
    }

    let with_secret = "runuser -u nobody -- env TOKEN=secret bin/blob-snapshot";
    let start = suggested_start(&host, &format!("{with_secret} DRY_RUN"));
    assert_eq!(start, with_secret.replace("secret", "VALUE"));
}

#[test]
fn suggested_command_switches_the_user_after_su_ran_it() {
    let Some(host) = host_of_nobody() else { return };
    let start = suggested_start(&host, "su nobody -s /bin/sh -c 'bin/blob-snapshot DRY_RUN'");
    assert!(start.contains(" -u nobody "), "{start}");
    shell(&host, &format!("{start} {REPAIR}")).exits(0);
}

#[test]
fn suggested_command_does_not_switch_the_user_in_a_shell_of_that_user() {
    let Some(host) = host_of_nobody() else { return };
    for switch in ["runuser -u nobody sh", "su nobody -s /bin/sh"] {
        let script = format!("echo bin/blob-snapshot DRY_RUN | {switch}");
        assert_eq!(suggested_start(&host, &script), "bin/blob-snapshot");
    }
}
