//! Remembers between runs of `status` that a log of the node's WAL was corrupt or missing.
//!
//! A node that starts on such a WAL drops writes, and its database looks intact afterwards. systemd
//! can restart the node before anyone has read the alert, so the alert must outlast that start. It
//! ends if the tables are replaced, or if the WAL is intact again before the start. For example,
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
    /// The number of logs. Release 0.14 did not record it.
    #[serde(default)]
    logs: Option<usize>,
    /// The total size of the manifests, which changes with each flush.
    manifest_bytes: Option<u64>,
}

impl FileState {
    pub(super) fn of(db: &Path) -> Option<Self> {
        let log_sizes = sizes_of(db, |name| name.ends_with(".log"));
        let manifest_sizes = sizes_of(db, |name| name.starts_with("MANIFEST-"));
        Some(Self {
            current: fs::read_to_string(db.join("CURRENT")).ok()?,
            tables_id: tables_id(db)?,
            identity: Identity::of(db),
            log_bytes: log_sizes.as_ref().map(|sizes| sizes.iter().sum()),
            logs: log_sizes.as_ref().map(Vec::len),
            manifest_bytes: manifest_sizes.map(|sizes| sizes.iter().sum()),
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
        if has_flushed {
            return None;
        }

        let bytes_before = self.log_bytes?;
        let bytes_after = later.log_bytes?;
        if bytes_after < bytes_before {
            return Some("a log has been truncated or deleted");
        }
        if bytes_after == bytes_before && later.logs? > self.logs? {
            return Some("an empty log has been added");
        }
        None
    }
}

/// The sizes of the files in `db` whose names are `wanted`.
fn sizes_of(db: &Path, wanted: impl Fn(&str) -> bool) -> Option<Vec<u64>> {
    let mut sizes = Vec::new();
    for name in names_in(db).ok()? {
        if wanted(&name) {
            sizes.push(fs::metadata(db.join(name)).ok()?.len());
        }
    }
    Some(sizes)
}

/// A damaged log that an earlier run has seen, and that the files no longer show.
pub(super) struct HiddenDamage {
    /// The change to the database that has hidden the damage.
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

        let own_entry: Option<Option<FileState>> = dir.load(FILE, &node.key);
        // An entry of `null` says that the damage has gone.
        let is_cleared = matches!(own_entry, Some(None));

        let mut damaged = None;
        let mut has_moved = false;
        if let Some(now) = &after_reading {
            damaged = own_entry.flatten().filter(|own| own.continues_in(now));
            if damaged.is_none() {
                damaged = find_at_other_path(&dir, now, is_cleared);
                has_moved = damaged.is_some();
            }
        }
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
        before_reading: Option<&FileState>,
        out: &mut Output,
    ) -> Result<()> {
        self.dir.require_readable()?;
        let mut save = |entry: Option<&FileState>| self.dir.save(FILE, &node.key, &entry, out);

        if node.database.has_damaged_log()
            && let Some(files) = before_reading
            && !self.is_saved_for(files)
        {
            return save(Some(files));
        }

        let Some(damaged) = &self.damaged else {
            return Ok(());
        };
        // The logs are intact again, and nothing has hidden a loss.
        if matches!(node.database, Reading::Readable(_)) && self.hidden().is_none() {
            return save(None);
        }
        // Save it under the new path, because the old path's entry will be dropped.
        if self.has_moved {
            return save(Some(damaged));
        }
        Ok(())
    }

    /// Whether the node's own entry already records damage in this very database. That earlier
    /// record must stay, because only it shows a start in between.
    fn is_saved_for(&self, files: &FileState) -> bool {
        if self.has_moved {
            return false;
        }

        let saved = self.damaged.as_ref();
        saved.is_some_and(|saved| saved.identity == files.identity)
    }
}

/// Finds the damage that was recorded for the database `now`, or for its original, while that was
/// at another path. If this path's alarm `is_cleared`, the original of a copy no longer counts.
fn find_at_other_path(dir: &StateDir, now: &FileState, is_cleared: bool) -> Option<FileState> {
    // Without an identity, the entries of other nodes would match too.
    now.identity.as_ref()?;

    let entries: Vec<FileState> = dir.load_all(FILE);
    entries.into_iter().find(|entry| {
        let is_original_of_copy = entry.identity != now.identity;
        entry.continues_in(now) && !(is_cleared && is_original_of_copy)
    })
}
