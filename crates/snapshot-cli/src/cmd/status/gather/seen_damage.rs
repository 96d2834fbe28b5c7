//! Remembers between runs of `status` that a log of the node's WAL was corrupt or missing.
//!
//! A node that starts on such a WAL drops writes, and its database looks intact afterwards. systemd
//! can restart the node before anyone has read the alert, so the alert must outlast that start. It
//! ends with a repair or a new database, or if the damage goes away without a loss. For example,
//! the operator may put a missing log back.
//!
//! The timer shares this record with runs by hand, because the operator answers the timer's alert
//! with such a run.

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::advice::hint::quoted_path;
use crate::advice::procedure::{LostWrites, Procedure};
use crate::advice::storage_dir::names_in;
use crate::cmd::status::node::Node;
use crate::cmd::status::node::database::tables_id;
use crate::cmd::status::node::replaced::database_identity;
use crate::cmd::status::node::state_dir::StateDir;
use crate::error::{CliError, FailureKind, Result};
use crate::output::Output;

const FILE: &str = "damaged-wal.json";

/// The damage to the node's WAL that earlier runs of `status` have recorded.
pub(super) struct SeenDamage {
    dir: StateDir,
    /// The database when its damaged log was seen. `None` if no run has seen any, or if the tables
    /// were replaced since.
    damaged: Option<DatabaseVersion>,
}

#[derive(Serialize, Deserialize)]
struct DatabaseVersion {
    /// The text of RocksDB's file `CURRENT`, which changes with each successful start.
    current: String,
    /// This changes with a repair.
    tables_id: u32,
    /// This changes with a new database, or one from a backup.
    identity: Option<String>,
    /// The total size of the logs. `None` if it could not be read.
    log_bytes: Option<u64>,
    /// The total size of the manifests, which changes with each flush.
    manifest_bytes: Option<u64>,
}

impl DatabaseVersion {
    fn of(node: &Node) -> Option<Self> {
        Some(Self {
            current: fs::read_to_string(node.db.join("CURRENT")).ok()?,
            tables_id: tables_id(&node.db)?,
            identity: database_identity(&node.db),
            log_bytes: total_size(&node.db, |name| name.ends_with(".log")),
            manifest_bytes: total_size(&node.db, |name| name.starts_with("MANIFEST-")),
        })
    }

    /// Whether someone has truncated or deleted a log between this version and the `later` one.
    /// RocksDB itself deletes a log only after it has recorded a flush in the manifest.
    fn has_more_log_bytes_than(&self, later: &Self) -> bool {
        let (Some(before), Some(after)) = (self.log_bytes, later.log_bytes) else {
            return false;
        };
        let has_flushed = self.manifest_bytes != later.manifest_bytes;
        before > after && !has_flushed
    }

    fn has_tables_of(&self, node: &Node) -> bool {
        Self::of(node)
            .is_some_and(|now| now.tables_id == self.tables_id && now.identity == self.identity)
    }
}

/// The total size of the files in `db` whose names are `wanted`.
fn total_size(db: &Path, wanted: impl Fn(&str) -> bool) -> Option<u64> {
    let mut total = 0;
    for name in names_in(db).ok()? {
        if wanted(&name) {
            total += fs::metadata(db.join(name)).ok()?.len();
        }
    }
    Some(total)
}

impl SeenDamage {
    /// Loads the record of `node`. `state` is the value of `--state`.
    pub(super) fn load(state: Option<PathBuf>, node: &Node) -> Result<Self> {
        let dir = StateDir::find_shared_with_timer(state)?;
        let saved: Option<DatabaseVersion> = dir.load(FILE, &node.key);
        let damaged = saved.filter(|saved| saved.has_tables_of(node));
        Ok(Self { dir, damaged })
    }

    /// Makes this run read the database if damage is recorded, and reports that damage if the logs
    /// can no longer show it. Call this before the database is judged.
    pub(super) fn apply(&self, node: &mut Node) {
        let (Some(damaged), Some(now)) = (&self.damaged, DatabaseVersion::of(node)) else {
            return;
        };
        node.database.needs_reading = true;
        if damaged.current != now.current {
            self.report(LostWrites::BeforeLastStart, node);
        } else if damaged.has_more_log_bytes_than(&now) {
            self.report(LostWrites::DamagedLog, node);
        }
    }

    /// Saves the damage that this run has found, or forgets damage that has gone. Call this after
    /// the database has been read, and before it is closed.
    pub(super) fn update(&self, node: &Node, out: &mut Output) -> Result<()> {
        self.dir.require_readable()?;
        let database = &node.database;
        let is_damaged = matches!(database.lost_writes, Some((LostWrites::DamagedLog, _)));
        if is_damaged
            && self.damaged.is_none()
            && let Some(now) = DatabaseVersion::of(node)
        {
            return self.dir.save(FILE, &node.key, &now, out);
        }

        // Opening fails on a damaged log, so the logs are intact again, and nothing was lost.
        if self.damaged.is_some() && database.is_open() && database.lost_writes.is_none() {
            let no_damage = None::<DatabaseVersion>;
            return self.dir.save(FILE, &node.key, &no_damage, out);
        }
        Ok(())
    }

    fn report(&self, lost_writes: LostWrites, node: &mut Node) {
        let change = match lost_writes {
            LostWrites::BeforeLastStart => "the node has started",
            LostWrites::DamagedLog => "a log has been truncated or deleted",
        };
        let message = format!(
            "the node's database may have lost writes: an earlier run found a corrupt or missing \
             log, and {change} since"
        );
        let advice = format!(
            "if you know that nothing was lost, for example because an intact log was put \
             back in time, delete {}, which the nodes of this host share; otherwise {}",
            quoted_path(&self.dir.path.join(FILE)),
            Procedure::for_lost_writes(lost_writes)
        );
        let error = CliError::new(FailureKind::Database, message).advise(advice);
        node.database.lost_writes = Some((lost_writes, error));
    }
}
