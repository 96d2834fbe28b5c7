//! Remembers between runs of `status` that a log of the node's WAL was corrupt or missing.
//!
//! A node that starts on such a WAL drops writes, and its database looks intact afterwards. systemd
//! can restart the node before anyone has read the alert, so the alert must outlast that start. It
//! ends with a repair or a new database, or if the damage goes away without a loss. For example,
//! the operator may put a missing log back, or the running node may flush its writes.
//!
//! The timer shares this record with runs by hand, because the operator answers the timer's alert
//! with such a run.

use std::fs;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::advice::hint::quoted_path;
use crate::advice::procedure::Procedure;
use crate::advice::storage_dir::names_in;
use crate::cmd::status::node::Node;
use crate::cmd::status::node::database::tables_id;
use crate::cmd::status::node::identity::Identity;
use crate::cmd::status::node::reading::Reading;
use crate::cmd::status::node::state_dir::StateDir;
use crate::error::{CliError, FailureKind, Result};
use crate::output::Output;

const FILE: &str = "damaged-wal.json";

/// The state of a database's files at one moment. [`FILE`] has this for a damaged log.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct FileState {
    /// The text of RocksDB's file `CURRENT`, which changes with each successful start.
    current: String,
    /// This changes with a repair.
    tables_id: u32,
    identity: Option<Identity>,
    /// The total size of the logs. `None` if it could not be read.
    log_bytes: Option<u64>,
    /// The total size of the manifests, which changes with each flush.
    manifest_bytes: Option<u64>,
}

impl FileState {
    pub(super) fn of(db: &Path) -> Option<Self> {
        Some(Self {
            current: fs::read_to_string(db.join("CURRENT")).ok()?,
            tables_id: tables_id(db)?,
            identity: Identity::of(db),
            log_bytes: total_size(db, |name| name.ends_with(".log")),
            manifest_bytes: total_size(db, |name| name.starts_with("MANIFEST-")),
        })
    }

    /// Whether `later` is this database or a copy of it, with the same tables. A backup from before
    /// this moment does not count.
    fn continues_in(&self, later: &Self) -> bool {
        let has_same_origin = match (&self.identity, &later.identity) {
            (Some(earlier), Some(later)) => earlier.has_origin_of(later),
            (earlier, later) => earlier == later,
        };
        let is_copy = self.identity != later.identity;
        let is_earlier_backup = is_copy && later.manifest_number() < self.manifest_number();
        has_same_origin && self.tables_id == later.tables_id && !is_earlier_backup
    }

    /// RocksDB gives the manifest a higher number at each start.
    fn manifest_number(&self) -> Option<u64> {
        let name = self.current.trim_end();
        name.strip_prefix("MANIFEST-")?.parse().ok()
    }

    /// Names what has happened between this state and the `later` one that hides a damaged log.
    fn hiding_change(&self, later: &Self) -> Option<&'static str> {
        if self.current != later.current {
            return Some("the node has started");
        }

        // RocksDB itself deletes a log only after it has recorded a flush in the manifest.
        let has_flushed = self.manifest_bytes != later.manifest_bytes;
        if later.log_bytes? < self.log_bytes? && !has_flushed {
            return Some("a log has been truncated or deleted");
        }
        None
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

/// A damaged log that an earlier run has seen, and that the files no longer show.
pub(super) struct HiddenDamage {
    /// What has hidden the damage.
    change: &'static str,
    /// Whether the damage was seen in other files, of which this database is a copy. The copy may
    /// have been made before the damage.
    pub(super) is_in_copy: bool,
    /// The file that remembers the damage.
    record: PathBuf,
}

impl HiddenDamage {
    pub(super) fn to_error(&self) -> CliError {
        let place = if self.is_in_copy {
            " in the database from which this one was copied"
        } else {
            ""
        };
        let message = format!(
            "the node's database may have lost writes: an earlier run found a corrupt or missing \
             log{place}, and {} since",
            self.change
        );
        let advice = format!(
            "if you know that nothing was lost, for example because an intact log was put \
             back in time, delete {}, which the nodes of this host share; otherwise {}",
            quoted_path(&self.record),
            Procedure::DryRun
        );
        CliError::new(FailureKind::Database, message).advise(advice)
    }
}

/// The damage to the node's WAL that earlier runs of `status` have recorded.
pub(super) struct SeenDamage {
    dir: StateDir,
    /// The files when the damaged log was seen. `None` if no run has seen any in these tables.
    damaged: Option<FileState>,
    /// Whether `damaged` was recorded for another path, from which the database has moved.
    has_moved: bool,
    /// The files after this run's reading. A node that has started during the reading has hidden
    /// the damage from it, and only a later look at the files shows that start.
    after_reading: Option<FileState>,
}

impl SeenDamage {
    /// Loads the record of `node`, whose database has been read. `state` is the value of `--state`.
    pub(super) fn load(state: Option<PathBuf>, node: &Node) -> Result<Self> {
        let dir = StateDir::find_shared_with_timer(state)?;
        let after_reading = FileState::of(&node.db);

        // An entry of `null` says that the damage has gone, so no other entry is considered then.
        let own_entry: Option<Option<FileState>> = dir.load(FILE, &node.key);
        let has_moved = own_entry.is_none();
        let candidates = match own_entry {
            Some(entry) => Vec::from_iter(entry),
            None => dir.load_all(FILE),
        };
        let damaged = candidates.into_iter().find(|damaged: &FileState| {
            let is_recognizable = !has_moved || damaged.identity.is_some();
            let now = after_reading.as_ref();
            is_recognizable && now.is_some_and(|now| damaged.continues_in(now))
        });
        Ok(Self {
            dir,
            damaged,
            has_moved,
            after_reading,
        })
    }

    pub(super) fn hidden(&self) -> Option<HiddenDamage> {
        let damaged = self.damaged.as_ref()?;
        let now = self.after_reading.as_ref()?;
        Some(HiddenDamage {
            change: damaged.hiding_change(now)?,
            is_in_copy: damaged.identity != now.identity,
            record: self.dir.path.join(FILE),
        })
    }

    /// Saves the damage that this run has found, or forgets damage that has gone.
    ///
    /// The record is the state `before_reading`. A later state could already include the start that
    /// hides the damage, and the next run would not notice that start.
    pub(super) fn save(
        &self,
        node: &Node,
        before_reading: Option<FileState>,
        out: &mut Output,
    ) -> Result<()> {
        self.dir.require_readable()?;
        let mut save = |entry: Option<&FileState>| self.dir.save(FILE, &node.key, &entry, out);

        let identity = before_reading.as_ref().map(|files| &files.identity);
        let is_recorded =
            !self.has_moved && self.damaged.as_ref().map(|damaged| &damaged.identity) == identity;
        if node.database.has_damaged_log() && before_reading.is_some() && !is_recorded {
            return save(before_reading.as_ref());
        }

        let Some(damaged) = &self.damaged else {
            return Ok(());
        };
        // The logs are intact again, and nothing has hidden a loss.
        if matches!(node.database, Reading::Readable(_)) && self.hidden().is_none() {
            return save(None);
        }
        // The entry of the former path is dropped once that path is gone.
        if self.has_moved {
            return save(Some(damaged));
        }
        Ok(())
    }
}
