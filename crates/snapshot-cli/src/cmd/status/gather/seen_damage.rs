//! Remembers between runs of `status` that a log of the node's WAL was corrupt or missing.
//!
//! A node that starts on such a WAL drops writes, and its database looks intact afterwards. systemd
//! can restart the node before anyone has read the alert, so the alert must outlast that start. It
//! ends with a repair or a new database, or if the damage goes away without a start. For example,
//! the operator may put a missing log back.

use std::fs;

use serde::{Deserialize, Serialize};

use crate::advice::hint::quoted_path;
use crate::advice::procedure::{LostWrites, Procedure};
use crate::cmd::status::node::Node;
use crate::cmd::status::node::database::tables_id;
use crate::cmd::status::node::replaced::database_identity;
use crate::error::{CliError, FailureKind, Result};
use crate::output::Output;

const FILE: &str = "damaged-wal.json";

/// The state of the database when its damaged log was seen.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SeenDamage {
    /// The text of RocksDB's file `CURRENT`, which changes with each successful start.
    current: String,
    /// These two change with a repair, and with a new database or a backup.
    tables_id: u32,
    identity: Option<String>,
}

impl SeenDamage {
    /// The damage that an earlier run has seen, unless the node's tables were replaced since.
    pub(super) fn load(node: &Node) -> Option<Self> {
        let seen: Self = node.state_dir.load(FILE, &node.key)?;
        let now = Self::of_present_database(node)?;
        (seen.tables_id == now.tables_id && seen.identity == now.identity).then_some(seen)
    }

    fn of_present_database(node: &Node) -> Option<Self> {
        Some(Self {
            current: fs::read_to_string(node.db.join("CURRENT")).ok()?,
            tables_id: tables_id(&node.db)?,
            identity: database_identity(&node.db),
        })
    }
}

/// Saves the damage that this run has found, or applies the damage that was `seen` earlier. Call
/// this after the database has been read, and before it is closed.
pub(super) fn update(seen: Option<SeenDamage>, node: &mut Node, out: &mut Output) -> Result<()> {
    let is_damaged = matches!(node.database.lost_writes, Some((LostWrites::DamagedLog, _)));
    if !is_damaged && seen.is_none() {
        return Ok(());
    }
    let Some(now) = SeenDamage::of_present_database(node) else {
        return Ok(());
    };
    let Some(seen) = seen else {
        return node.state_dir.save(FILE, &node.key, &now, out);
    };

    let has_started_since = seen != now;
    if has_started_since && node.database.lost_writes.is_none() {
        let error = error_after_start(node);
        node.database.lost_writes = Some((LostWrites::BeforeLastStart, error));
    }

    // An open database has intact logs.
    if !has_started_since && node.database.is_open() {
        let no_damage = None::<SeenDamage>;
        return node.state_dir.save(FILE, &node.key, &no_damage, out);
    }
    Ok(())
}

fn error_after_start(node: &Node) -> CliError {
    let message = "the node's database may have lost writes: an earlier run found a corrupt or \
        missing log, and the node has started since";
    let advice = format!(
        "if the intact log was put back before that start, delete {}; otherwise {}",
        quoted_path(&node.state_dir.path.join(FILE)),
        Procedure::for_lost_writes(LostWrites::BeforeLastStart)
    );
    CliError::new(FailureKind::Database, message).advise(advice)
}
