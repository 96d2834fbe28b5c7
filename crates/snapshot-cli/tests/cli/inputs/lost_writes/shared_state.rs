//! Overlapping runs of `status` lose no record in the state directory that they share.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::thread;

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::Value;

use super::alarm::RECORD;
use super::{STATUS, assert_quiet_success, corrupt_log, stopped_node};
use crate::support::real_node::Host;
use crate::support::{can_trace_or_skip, cleaned, names, run, words};

const STATE: &str = "state/status.json";

fn read_json(host: &Host, name: &str) -> Value {
    let text = fs::read_to_string(host.path(name)).expect("a file");
    serde_json::from_str(&text).expect("JSON")
}

/// Runs `status`, and calls `action` when that run has read the database and loads its state. The
/// run finds no state.
fn during_status(host: &Host, action: impl FnOnce() + Send) {
    let state = host.path(STATE);
    fs::create_dir_all(host.path("state")).expect("created");
    let created = Command::new("mkfifo").arg(&state).status();
    assert!(created.expect("mkfifo runs").success());

    thread::scope(|scope| {
        scope.spawn(|| {
            let pipe = File::create(&state).expect("opened");
            fs::remove_file(&state).expect("removed");
            action();
            drop(pipe);
        });
        host.run(STATUS);
    });
}

/// Copies the node to the directory `db`, and returns the `status` command for that copy.
fn copy_node(host: &Host, db: &str) -> String {
    let mut copy = Command::new("cp");
    run(copy.args(["-R", "db", db]).current_dir(host.path(""))).exits(0);
    let config = format!("storage_path: {}{db}\n", host.prefix());
    fs::write(host.path(&format!("{db}.yaml")), config).expect("written");
    STATUS.replace("node.yaml", &format!("{db}.yaml"))
}

/// The command `status`, with this `fault` in the system `call`, in the notation of strace.
fn status_with_fault(host: &Host, call: &str, fault: &str) -> Command {
    let mut traced = cleaned(Command::new("strace"));
    traced
        .arg(format!("-etrace={call}"))
        .arg(format!("-einject={call}:{fault}"))
        .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
        .args(words(STATUS))
        .current_dir(host.path(""));
    traced
}

#[test]
fn shared_state_keeps_the_records_of_a_suspended_run_and_of_the_next_run() {
    if !can_trace_or_skip() {
        return;
    }
    let host = stopped_node();
    corrupt_log(&host);
    let other_status = copy_node(&host, "other");

    // The run stops when it has read the file of alarms, and has almost replaced it.
    let mut suspended = status_with_fault(&host, "fsync", "signal=STOP:when=1");
    suspended.stdout(Stdio::null()).stderr(Stdio::piped());
    let mut suspended = suspended.process_group(0).spawn().expect("strace runs");
    let stderr = BufReader::new(suspended.stderr.take().expect("a pipe"));
    let mut trace = stderr.lines().map_while(Result::ok);
    assert!(trace.any(|line| line.contains("stopped by SIGSTOP")));

    let other = host.run(&other_status);
    kill_process_group(Pid::from_child(&suspended), Signal::CONT).expect("resumed");
    let rest: Vec<String> = trace.collect();
    assert_eq!(suspended.wait().expect("ended").code(), Some(3), "{rest:?}");
    other.exits(3);

    let alarms = read_json(&host, RECORD);
    assert_eq!(alarms.as_object().expect("entries").len(), 2, "{alarms}");
    let files = names(&host.path("state"));
    assert!(files.iter().all(|name| !name.starts_with('.')), "{files:?}");
}

#[test]
fn shared_state_is_saved_on_a_file_system_without_locks() {
    if !can_trace_or_skip() {
        return;
    }
    let host = stopped_node();
    run(&mut status_with_fault(&host, "flock", "error=ENOLCK")).exits(0);
    assert_eq!(read_json(&host, STATE).as_object().expect("JSON").len(), 1);
}

#[test]
fn shared_state_keeps_the_records_of_all_nodes_whose_runs_overlap() {
    const NODES: usize = 8;

    let host = &stopped_node();
    corrupt_log(host);
    let mut commands = Vec::new();
    for node in 0..NODES {
        commands.push(copy_node(host, &format!("node-{node}")));
    }

    for _ in 0..3 {
        thread::scope(|scope| {
            for command in &commands {
                scope.spawn(|| host.run(command).exits(3));
            }
        });
        for name in [RECORD, STATE, "state/peers.json"] {
            let entries = read_json(host, name);
            assert_eq!(entries.as_object().expect("entries").len(), NODES, "{name}");
        }
        fs::remove_dir_all(host.path("state")).expect("removed");
    }
}

#[test]
fn shared_state_keeps_an_alarm_that_is_newer_than_the_reading_of_a_slow_run() {
    let host = stopped_node();
    during_status(&host, || {
        corrupt_log(&host);
        host.run(STATUS).exits(3);
    });

    drop(host.open("db"));
    host.run(STATUS).refused(3, &["has started since"]);
}

#[test]
fn shared_state_keeps_an_epoch_that_another_run_has_added() {
    let host = stopped_node();
    assert_quiet_success(&host, STATUS);
    let key = host.path("db/blob_info_snapshots").display().to_string();
    let mut state = read_json(&host, STATE);
    state[&key]["7"] = state[&key]["6"].clone();
    fs::remove_file(host.path(STATE)).expect("removed");

    during_status(&host, || {
        fs::write(host.path(STATE), state.to_string()).expect("written");
    });
    assert_eq!(read_json(&host, STATE)[&key]["7"], state[&key]["7"]);
}

/// A file can only be renamed within its file system, so its draft must be next to the target.
#[test]
fn status_saves_its_state_through_a_dangling_symlink_to_another_file_system() {
    let Some(other_disk) = test_support::other_file_system_or_skip() else {
        return;
    };
    let host = stopped_node();
    let target = other_disk.path().join("status.json");
    fs::create_dir(host.path("state")).expect("created");
    std::os::unix::fs::symlink(&target, host.path(STATE)).expect("linked");

    assert_quiet_success(&host, STATUS);
    assert!(target.is_file() && host.path(STATE).is_symlink());
}
