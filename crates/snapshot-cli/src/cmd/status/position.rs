//! Checks that the node's database has reached the node's newest snapshot.
//!
//! The snapshot stays when the database is lost or rolled back. It may then agree with the network,
//! and say nothing about the rows that the node has.

use std::fs;

use super::args::StatusArgs;
use super::facts::DatabaseState;
use super::node::Node;
use crate::args::SNAPSHOTS;
use crate::error::Result;
use crate::input::{ADVICE_IF_BEHIND, NodeDatabase};
use crate::interrupt::signal_behind;
use crate::output::{Output, one_line};

/// Compares the database with the node's newest snapshot, and warns unless it has reached that.
pub(super) fn check(args: &StatusArgs, node: &mut Node, out: &mut Output) -> Result<DatabaseState> {
    let Some(boundary) = node.newest_boundary() else {
        return Ok(DatabaseState::Unsuspected);
    };
    let Some(run) = node.database.run.clone() else {
        return Ok(without_database(args, node, out));
    };
    if !NodeDatabase::IS_SUPPORTED {
        return Ok(DatabaseState::Unsuspected);
    }
    // The failure was reported together with the marks.
    if node.database.has_failed {
        return Ok(DatabaseState::Unreadable);
    }

    // A database only moves forward during one run of the node, so its WAL need not be read again.
    let kept = node.kept.get_mut(&boundary.epoch);
    if kept
        .as_ref()
        .is_some_and(|kept| kept.reached_in.as_ref() == Some(&run))
    {
        return Ok(DatabaseState::Unsuspected);
    }

    let position = match node.database.open(&node.db, out) {
        Ok(database) => database.position,
        Err(error) if signal_behind(&error).is_some() => return Err(error),
        Err(error) => {
            let problem = format!(
                "only the node's snapshot is judged, because its database cannot be read: {}",
                one_line(&error)
            );
            out.warn_with_hint(&problem, &error);
            return Ok(DatabaseState::Unreadable);
        }
    };
    if !position.is_behind(boundary) {
        if let Some(kept) = kept {
            kept.reached_in = Some(run);
        }
        return Ok(DatabaseState::Unsuspected);
    }

    out.warn(format_args!(
        "the database is behind the node's own snapshot, so that snapshot does not describe it: \
         {ADVICE_IF_BEHIND}"
    ));
    Ok(DatabaseState::Behind(format!(
        "its database is {position}, but its snapshot is from {boundary}"
    )))
}

/// Tells a lost database from a directory that has only ever had copies of snapshots, which are
/// judged on their own.
fn without_database(args: &StatusArgs, node: &Node, out: &mut Output) -> DatabaseState {
    // A directory that `--snapshot-dir` names need not be inside a database.
    let is_storage_path = args.snapshot_dir.is_none();
    let was_read = node.kept.values().any(|kept| kept.reached_in.is_some());
    if !is_storage_path && !was_read {
        return DatabaseState::Unsuspected;
    }

    out.warn(
        "storage_path has no database, so the snapshots that are left there may not describe the \
         node: check storage_path, or recover the node (docs/recovery.md, \"A lost database\")",
    );
    if was_read || has_more_than_snapshots(node) {
        return DatabaseState::Behind("its database is missing".to_owned());
    }
    DatabaseState::Unsuspected
}

/// Whether a node has left other files in the storage path, such as its directory `events`.
fn has_more_than_snapshots(node: &Node) -> bool {
    let mut entries = fs::read_dir(&node.db).into_iter().flatten().flatten();
    entries.any(|entry| entry.file_name() != SNAPSHOTS)
}
