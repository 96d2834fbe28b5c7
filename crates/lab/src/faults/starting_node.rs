//! Starts a node between two operations of a repair. Either the node finds the database locked, or
//! the repair changes nothing in it from then on. In both cases, the database stays whole.

use anyhow::Result;

use super::commands::{Command, Kind};
use super::interleave::{Action, Node};
use super::judge::{Reference, Violations};
use super::supervise::{Exit, Fault, ITSELF, Operation, Run};
use super::worker::Worker;
use crate::node::families::Contents;

/// Runs the repair `command`, and starts a node before operation number `at`. Returns the
/// violations, or `None` if the repair exited before that operation.
pub(crate) fn case(
    worker: &Worker<'_>,
    command: &Command,
    reference: &Reference,
    at: usize,
) -> Result<Option<(Run, Violations)>> {
    worker.begin(command)?;
    let mut node = None;
    let mut start = || {
        node = Some(Node::start(worker, &[Action::Wait])?);
        Ok(())
    };
    let (classes, _) = Kind::Node.parts();
    let ran = worker.command(command, classes, Some((at, Fault::Meanwhile(&mut start))))?;
    let Some(mut node) = node else {
        return Ok(None);
    };
    let has_started = node.is_running()?;
    node.finish()?;

    let mut broken = Violations::new();
    let is_refused = has_started && ran.ended == Exit::Code(3);
    if ran.ended != Exit::Code(0) && !is_refused {
        broken.push(ran.last_line());
    }
    let database = worker.case().join("db");
    let changes_database = |operation: &&Operation| {
        let path = &operation.path;
        let is_lock = path.ends_with("LOCK") || path.ends_with(".blob-snapshot-lock");
        // `LOCK` begins as an anonymous file, which changes the directory only when it is linked.
        let opens_anonymous_file =
            operation.name == "openat" && path.as_os_str() == database.join(".").as_os_str();
        path.starts_with(&database) && !is_lock && !opens_anonymous_file
    };
    if has_started && let Some(change) = ran.operations[at - 1..].iter().find(changes_database) {
        let path = change.path.display();
        broken.push(format!("{} of {path} while a node runs", change.name));
    }

    broken.extend(finish_repair(worker, command, reference)?);
    Ok(Some((ran, broken)))
}

/// Repeats the repair without a node, and returns the first flaw of the database.
fn finish_repair(
    worker: &Worker<'_>,
    command: &Command,
    reference: &Reference,
) -> Result<Option<String>> {
    let blob_snapshot = &worker.fixtures.blob_snapshot;
    for line in ["check --db db --files", &command.line, "check --db db"] {
        let ran = worker.run(blob_snapshot, line)?;
        if ran.ended != Exit::Code(0) {
            return Ok(Some(format!("afterwards, `{line}`: {}", ran.last_line())));
        }
    }
    if worker.digest()? != reference.digest {
        return Ok(Some("the tables are not the snapshot's".to_owned()));
    }
    if reference.others.as_ref().map(rows) != Some(rows(&worker.others()?)) {
        return Ok(Some("rows of other column families changed".to_owned()));
    }

    let node = worker.run(ITSELF.as_ref(), "node db write flush")?;
    let has_failed = node.ended != Exit::Code(0);
    Ok(has_failed.then(|| format!("a node does not start: {}", node.last_line())))
}

/// The hashes of the rows, without the files: a node flushes its log when it starts.
fn rows(contents: &Contents) -> Vec<&str> {
    contents
        .values()
        .filter_map(|text| text.split(' ').next())
        .collect()
}
