//! Checks that the node's database has reached the node's newest snapshot.
//!
//! The snapshot file can survive when the database is lost or rolled back. The file may then agree
//! with the network, although the node no longer has those rows.

use std::io::{self, ErrorKind};

use snapshot_file::filesystem::{is_same_file, parent};

use crate::advice::mount::resolved;
use crate::advice::procedure::{LostWrites, Procedure};
use crate::advice::storage_dir::Contents;
use crate::args::SNAPSHOTS;
use crate::cmd::status::args::StatusArgs;
use crate::cmd::status::facts::DatabaseState;
use crate::cmd::status::node::database::{LazyDatabase, is_checksum_mismatch};
use crate::cmd::status::node::state_dir::StateDir;
use crate::cmd::status::node::{Node, SavedEpoch};
use crate::error::{CliError, FailureKind, Result};
use crate::input::history::{INCOMPLETE_HISTORY, RISK_IF_INCOMPLETE, advice_if_incomplete};
use crate::input::{Moment, NodeDatabase, artifacts};
use crate::interrupt::causing_signal;
use crate::output::Output;

/// Warns if the database is behind the node's newest snapshot, or is unreadable. Returns
/// `NoKnownProblem` if no problem is found, or if only the snapshots can be judged.
pub(crate) fn check(args: &StatusArgs, node: &mut Node, out: &mut Output) -> Result<DatabaseState> {
    if node.database.lost_writes.is_some() {
        return after_lost_writes(node, out);
    }
    let Some(boundary) = node.newest_boundary() else {
        return without_snapshot(args, node, out);
    };
    let Some(run_id) = node.database.run_id.clone() else {
        return Ok(without_database(args, node, out));
    };
    if !NodeDatabase::IS_SUPPORTED {
        return Ok(DatabaseState::NoKnownProblem);
    }
    if node.database.is_access_denied {
        out.note("only the snapshots are judged, because this user may not read the database");
        return Ok(DatabaseState::NoKnownProblem);
    }
    // `marks::compare` has already tried to read the database, and has reported the failure.
    if node.database.has_failed {
        return Ok(DatabaseState::Unreadable);
    }

    // A database file can be lost at any time, so this check is never cached.
    let complete = NodeDatabase::require_files(&node.db, out)
        .and_then(|()| NodeDatabase::require_tables(&node.db));
    if let Err(error) = complete {
        return Ok(unreadable(&mut node.database, error, out));
    }

    // If the result is known, do not open the database again, which would read the whole WAL.
    let mut saved = None;
    if node.present.contains_key(&boundary.epoch) {
        saved = node.saved.get_mut(&boundary.epoch);
    }
    let is_known_to_have_reached = saved
        .as_ref()
        .is_some_and(|saved| saved.is_reached_by(&node.database, &node.db));
    if is_known_to_have_reached && !node.database.needs_reading {
        return Ok(DatabaseState::NoKnownProblem);
    }

    let database = match node.database.open(&node.db, out) {
        Ok(database) => database,
        Err(error) if causing_signal(&error).is_some() => return Err(error),
        Err(error) => return Ok(unreadable(&mut node.database, error, out)),
    };
    // A node with incomplete history skips events, so its cursor can be past any snapshot.
    match check_history(database, out) {
        Ok(DatabaseState::NoKnownProblem) => {}
        Ok(state) => return Ok(state),
        Err(error) => return Ok(unreadable(&mut node.database, error, out)),
    }

    let position = database.position;
    let mut is_behind = position.is_behind(boundary);
    // A checkpoint's event cursor is normally in its file `BOUNDARY`. If that file is missing, open
    // the checkpoint to read the cursor.
    if let Some(artifact) = node.present.get(&boundary.epoch)
        && boundary.next_event.is_none()
        && let Moment::NamedCheckpoint(checkpoint_position) =
            artifacts::open(artifact, None, out)?.moment()
    {
        is_behind |= position.lacks_events_of(&checkpoint_position);
    }
    if !is_behind {
        if let Some(saved) = saved {
            saved.reached_in = Some(run_id);
            saved.database = node.db.canonicalize().ok();
        }
        return Ok(DatabaseState::NoKnownProblem);
    }

    out.warn(format_args!(
        "the database is behind the node's own snapshot, so that snapshot does not describe it: {}",
        database.advice_if_behind(&node.db)
    ));
    Ok(DatabaseState::Behind(format!(
        "its database is {position}, but its snapshot is from {boundary}"
    )))
}

/// Checks only whether the database opens, because a log that is damaged now forbids a start. Lost
/// writes explain a database that is behind, and the usual advice for that would be the wrong one.
fn after_lost_writes(node: &mut Node, out: &mut Output) -> Result<DatabaseState> {
    if node.database.has_failed {
        return Ok(DatabaseState::Unreadable);
    }
    match node.database.open(&node.db, out) {
        Ok(_) => Ok(DatabaseState::Unreadable),
        Err(error) if causing_signal(&error).is_some() => Err(error),
        Err(error) => Ok(unreadable(&mut node.database, error, out)),
    }
}

fn unreadable(database: &mut LazyDatabase, error: CliError, out: &mut Output) -> DatabaseState {
    let effect = "only the node's snapshot is judged, because its database cannot be read";
    database.report(effect, error, out);
    DatabaseState::Unreadable
}

/// Checks the database of a node that has no snapshot. Such a node is behind in any case, but its
/// database may show why.
fn without_snapshot(args: &StatusArgs, node: &mut Node, out: &mut Output) -> Result<DatabaseState> {
    if args.as_watch {
        return Ok(DatabaseState::NoKnownProblem);
    }
    if let Err(error) = NodeDatabase::require_tables(&node.db) {
        return Ok(unreadable(&mut node.database, error, out));
    }

    let database = node.database.open(&node.db, out);
    match database.and_then(|database| check_history(database, out)) {
        Ok(state) => Ok(state),
        Err(error) if causing_signal(&error).is_some() => Err(error),
        Err(error) if is_checksum_mismatch(&error) || error.lost_writes().is_some() => {
            Ok(unreadable(&mut node.database, error, out))
        }
        Err(_) => Ok(DatabaseState::NoKnownProblem),
    }
}

/// Warns if the node lacks earlier events. Fails if its storage pools are corrupt.
fn check_history(database: &NodeDatabase, out: &mut Output) -> Result<DatabaseState> {
    if database.position.has_incomplete_history {
        out.warn(format_args!(
            "the node lacks earlier events, so {RISK_IF_INCOMPLETE}: {}",
            advice_if_incomplete()
        ));
        return Ok(DatabaseState::Behind(format!("it {INCOMPLETE_HISTORY}")));
    }

    let Some(cause) = database.unknown_pool()? else {
        return Ok(DatabaseState::NoKnownProblem);
    };
    // The repair after lost writes also cures incomplete history.
    out.warn(format_args!(
        "the node lacks the event that created a storage pool, because it has lost writes or has \
         started on an empty database: {}",
        Procedure::for_lost_writes(LostWrites::BeforeLastStart)
    ));
    Ok(DatabaseState::Behind(cause))
}

/// Handles snapshots without a database. If the database was lost, the node is behind. If the
/// directory has only ever held copies of snapshots, they are judged on their own.
fn without_database(args: &StatusArgs, node: &Node, out: &mut Output) -> DatabaseState {
    // A directory that `--snapshot-dir` names need not be inside a database.
    let is_path_from_config = args.snapshot_dir.is_none();
    let snapshots = &args.installation.snapshots;
    let storage_path = if is_path_from_config {
        &node.db
    } else {
        parent(snapshots)
    };

    // Look for a database that an earlier run of `status` has read here. The state of release 0.7
    // shows that a database was read, but lacks its path.
    let has_usual_name = snapshots.ends_with(SNAPSHOTS);
    let had_database = node.saved.values().any(|saved| match &saved.database {
        Some(db) => is_same_file(db, storage_path) || is_same_file(db, &snapshots.join("..")),
        None => has_usual_name && saved.reached_in.is_some(),
    });

    let contents = Contents::of(storage_path);
    if had_database || (is_path_from_config && contents.is_of_node()) {
        out.warn(format_args!(
            "storage_path has no database that a node can open, so the snapshots there may not \
             describe the node: {}",
            Procedure::of(storage_path)
        ));
        let cause = match contents {
            Contents::WithoutCurrent => "its database has no file CURRENT",
            _ => "its database is missing",
        };
        return DatabaseState::Behind(cause.to_owned());
    }
    if is_path_from_config {
        out.warn("storage_path has no database, so only the snapshots there are judged");
    }
    DatabaseState::NoKnownProblem
}

/// Whether `error` means that the node's disk has neither snapshots nor a database. A storage path
/// that is missing, or that has unrelated files, may be a mistake in the configuration, unless an
/// earlier run has read a database there.
pub(crate) fn is_disk_emptied(args: &StatusArgs, error: &CliError) -> bool {
    let lacks_snapshots = matches!(error.kind, FailureKind::Snapshot)
        && error.cause().map(io::Error::kind) == Some(ErrorKind::NotFound);
    if !lacks_snapshots || args.snapshot_dir.is_some() {
        return false;
    }

    let dir = &args.installation.db;
    let contents = Contents::of(dir);
    let had_database = StateDir::find(args.state.clone()).is_ok_and(|state| {
        let key = resolved(&dir.join(SNAPSHOTS)).display().to_string();
        let records = state.load_records::<SavedEpoch>(&key);
        records.values().any(|saved| saved.reached_in.is_some())
    });
    contents == Contents::Empty || contents.is_of_node() || had_database
}
