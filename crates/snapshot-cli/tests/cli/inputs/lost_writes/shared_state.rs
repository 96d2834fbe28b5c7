//! Overlapping runs of `status` lose no record in the state directory that they share.

use std::fs::{self, File};
use std::process::Command;
use std::thread;

use serde_json::Value;

use super::alarm::RECORD;
use super::{STATUS, assert_quiet_success, corrupt_log, stopped_node};
use crate::support::real_node::Host;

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

#[test]
fn shared_state_keeps_the_records_of_all_nodes_whose_runs_overlap() {
    const NODES: usize = 8;

    let host = &stopped_node();
    corrupt_log(host);
    let mut commands = Vec::new();
    for node in 0..NODES {
        let db = format!("node-{node}");
        let mut copy = Command::new("cp");
        let copied = copy
            .args(["-R", "db", &db])
            .current_dir(host.path(""))
            .status();
        assert!(copied.expect("cp runs").success());
        let config = format!("storage_path: {}{db}\n", host.prefix());
        fs::write(host.path(&format!("{db}.yaml")), config).expect("written");
        commands.push(STATUS.replace("node.yaml", &format!("{db}.yaml")));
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
