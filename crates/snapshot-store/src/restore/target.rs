//! The directory to which a snapshot is restored: its lock, and the database that is in it. Nothing
//! here writes.

use std::path::{Path, PathBuf};
use std::time::Instant;
use std::{fs, io};

use node_tables::{ColumnFamily, StoredEventCursor};
use rocksdb_logs::{Extract, Loss};
use snapshot_file::filesystem::is_immutable;
use snapshot_file::lock::HeldLock;
use snapshot_file::{Progress, SnapshotSummary, filesystem, lock};
use snapshot_format::{InvalidBlob, Versioned};

use super::error::{Finding, Obstacle, RestoreError, cannot};
use super::options::{MAX_THREADS, RestoreOptions};
use super::preflight::Preflight;
use super::previous::Previous;
use super::report::{Action, COMPARING, RestoreWarning};
use super::sample::BlobSample;
use super::state::{self, BYTEWISE, REVERSE};
use super::{logs, staging};
use crate::check::{CheckOptions, check_versioned};
use crate::database::{self, Database, Logs, OpenError, OpenOptions, OpenWarning, WalRecovery};
use crate::files::{exists, if_exists};

#[derive(Debug)]
pub(super) struct Target {
    pub(super) path: PathBuf,
    /// The caller's options, with the recovery mode that the logs of this database need.
    pub(super) options: RestoreOptions,
    /// The lock of the database. It is taken before the database is examined.
    pub(super) lock: Option<HeldLock>,
    /// The database, if its tables can be replaced.
    pub(super) previous: Option<Previous>,
    pub(super) sample: BlobSample,
    /// The number of shards whose status is replaced.
    shards: usize,
    /// The end of the WAL that the restore cuts off.
    pub(super) loss: Option<Loss>,
    /// Whether the WAL is corrupt or incomplete, and the options tolerate that.
    has_corrupt_wal: bool,
    /// The unflushed writes of the column families that are read. It saves a pass over the WAL.
    extract: Option<Extract>,
}

impl Target {
    /// Locks and examines the target of `preflight`, and records the results there.
    pub(super) fn examine(
        options: &RestoreOptions,
        preflight: &mut Preflight,
        progress: &Progress,
    ) -> Result<Self, RestoreError> {
        let mut target = Self {
            path: preflight.target.clone(),
            options: options.clone(),
            lock: None,
            previous: None,
            sample: BlobSample::default(),
            shards: 0,
            loss: None,
            has_corrupt_wal: false,
            extract: None,
        };
        target.check_directory(preflight, progress)?;
        // Each thread has a file of sorted objects and an SST file open, and each new column family
        // has its directory open.
        let files = 2 * options.threads().max(MAX_THREADS) + target.shards;
        preflight.note(database::require_open_files(
            &target.path,
            database::OTHER_FILES + files as u64,
        ));
        preflight.findings.extend(unfinished_wipe(&target.path));
        preflight.check_space();
        if preflight.action == Action::Replace && preflight.findings.is_empty() {
            let previous = Previous::open(&target.path, &target.logs(), &mut preflight.warnings);
            target.previous = preflight.note(previous);
        }
        if !target
            .previous
            .as_ref()
            .is_some_and(Previous::is_catching_up)
        {
            // The database was not just restored, so `open_restored` is not called.
            target.extract = None;
        }
        if preflight.action == Action::Replace && !options.replace_tables {
            (preflight.work_findings).push(Obstacle::Exists.at(&target.path));
        }
        if let Some(previous) = &target.previous
            && options.replace_tables
            && previous
                .has_external_slivers()
                .map_err(cannot("read sliver_store_backend in", &target.path))?
        {
            preflight.findings.push(Obstacle::Strata.at(&target.path));
        }
        Ok(target)
    }

    /// The database, if it has the state that a restore writes for a node that resumes at `resume`.
    pub(super) fn restored_at(&self, resume: Option<StoredEventCursor>) -> Option<&Previous> {
        self.previous.as_ref().filter(|it| it.has_state(resume))
    }

    /// Whether the database is already what a restore of `snapshot` with the `listed` invalid blobs
    /// would build.
    pub(super) fn holds(
        &self,
        snapshot: &Versioned<SnapshotSummary>,
        listed: &[InvalidBlob],
        resume: Option<StoredEventCursor>,
        progress: &Progress,
    ) -> bool {
        self.restored_at(resume)
            .is_some_and(|it| it.has_marks(listed))
            && !self.has_corrupt_wal
            && self
                .open_restored()
                .is_ok_and(|database| holds_tables(&database, snapshot, progress))
    }

    /// Opens all tables of the examined database. Few files are open at a time.
    pub(super) fn open_restored(&self) -> Result<Database, OpenError> {
        database::require_finished(&self.path)?;
        database::require_files(&self.path, &ColumnFamily::ALL)?;
        Database::open_with_logs(&self.path, &self.logs(), &ColumnFamily::ALL)
    }

    fn logs(&self) -> Logs<'static> {
        Logs::from_extract(&self.path, self.extract.as_ref())
    }

    /// Whether the caller allows changes to the directory when the restore does `action`.
    pub(super) fn may_change(&self, action: Action) -> bool {
        action == Action::Create || self.options.replace_tables
    }

    /// Checks that the target can take a new database, or that its tables can be replaced.
    fn check_directory(
        &mut self,
        preflight: &mut Preflight,
        progress: &Progress,
    ) -> Result<(), RestoreError> {
        let target = self.path.clone();
        let parent = filesystem::parent(&target);
        let found = &mut preflight.findings;
        let unreadable = cannot("read", &target);
        let metadata = |path: &Path| if_exists(fs::metadata(path)).map_err(&unreadable);
        for above in parent.ancestors() {
            if metadata(&above.join("CURRENT"))?.is_some_and(|it| it.is_file()) {
                found.push(Obstacle::IsDatabase.at(above));
                break;
            }
        }
        if target.to_str().is_none() {
            found.push(Obstacle::NotUtf8.at(&target));
            return Ok(());
        }
        let has_current = exists(&target.join("CURRENT"));
        if matches!(has_current, Ok(true)) {
            preflight.action = Action::Replace;
        }
        // The directory in which the restore makes its first file or directory.
        let dir = match exists(&target).map_err(&unreadable)? {
            true => target.as_path(),
            false => parent,
        };
        let obstacle = match metadata(dir)?.map(|it| it.is_dir()) {
            None if dir == target => Some(Obstacle::Dangling),
            Some(false) if dir == target => Some(Obstacle::NotADirectory),
            None | Some(false) => Some(Obstacle::NoParent),
            Some(true) if is_immutable(dir) => Some(Obstacle::Immutable),
            Some(true) => match filesystem::require_writable_dir(dir).map_err(|it| it.kind()) {
                Err(io::ErrorKind::ReadOnlyFilesystem) => Some(Obstacle::ReadOnly),
                Err(_) => Some(Obstacle::NoPermission),
                Ok(()) => staging::is_held(&target)?.then_some(Obstacle::Busy),
            },
        };
        if let Some(obstacle) = obstacle {
            found.push(obstacle.at(dir));
        } else if let Some(leftover) = staging::find_foreign_leftover(&target) {
            found.push(leftover);
        } else if has_current.map_err(&unreadable)? {
            let checked = self.check_database(preflight, progress);
            // A cancelled pass over the WAL is not an obstacle.
            progress.check().map_err(&unreadable)?;
            preflight.note(checked);
        } else {
            let other = staging::find_obstacle(&target).map_err(&unreadable)?;
            found.extend(match other {
                None
                | Some(Finding::Path {
                    what: Obstacle::NotEmpty,
                    ..
                }) if self.options.replace_tables => Some(Obstacle::NothingToReplace.at(&target)),
                other => other,
            });
        }
        Ok(())
    }

    /// Checks the database in the target, after taking its lock.
    fn check_database(
        &mut self,
        preflight: &mut Preflight,
        progress: &Progress,
    ) -> Result<(), OpenError> {
        let path = self.path.clone();
        match lock::hold(&path)? {
            Ok(held) => self.lock = Some(held),
            Err(pid) => return Err(OpenError::InUse { path, pid }),
        }
        let reading = OpenOptions {
            wal_recovery: self.options.wal_recovery,
            ..OpenOptions::default()
        };
        let mut warnings = Vec::new();
        let wanted = Previous::families();
        let start = Instant::now();
        let examined = database::examine(&path, &reading, &wanted, progress, &mut warnings)?;
        preflight.wal_time = start.elapsed();
        preflight.wal_bytes = examined.bytes;

        self.loss = examined.loss;
        self.extract = examined.extract;
        self.has_corrupt_wal = warnings
            .iter()
            .any(|warning| matches!(warning, OpenWarning::DamagedWal { .. }));

        if examined.damage.is_torn_tail && self.options.wal_recovery == WalRecovery::Absolute {
            // The node was killed in the midst of a write. The restore cuts the incomplete record
            // off, which the node drops.
            self.options.wal_recovery = WalRecovery::TolerateTornTail;
        }
        let warnings = warnings.into_iter().map(RestoreWarning::Database);
        preflight.warnings.extend(warnings);
        if self.options.replace_tables {
            self.check_replacement(preflight)?;
        }
        Ok(())
    }

    fn check_replacement(&mut self, preflight: &mut Preflight) -> Result<(), OpenError> {
        let path = &self.path;
        let current = path.join("CURRENT");
        if is_immutable(&current) {
            preflight.findings.push(Obstacle::Immutable.at(&current));
        }
        if self.options.keep_old {
            let copied = staging::bytes_to_keep(path, &mut preflight.work_findings);
            preflight.needed += copied.map_err(database::unreadable(path))?;
        }
        let manifest = rocksdb_logs::read_manifest(path)?;
        if let Some(loss) = &self.loss {
            preflight
                .findings
                .extend(logs::find_obstacle(path, &manifest, loss));
        }
        let mut newest_format = 0;
        for family in manifest.families.into_values() {
            self.shards += usize::from(state::is_shard_status(&family.name));
            match database::require_family_files(path, &family) {
                // The restore replaces this column family, so its files are not needed.
                Err(
                    OpenError::MissingFile { .. }
                    | OpenError::WrongSize { .. }
                    | OpenError::CutTable { .. },
                ) if state::is_replaced(&family.name) => {}
                found => newest_format = newest_format.max(preflight.note(found).unwrap_or(0)),
            }
            let known = ["", BYTEWISE, REVERSE].contains(&family.comparator.as_str())
                || state::is_replaced(&family.name);
            if !known && self.options.other_families.of(&family.name).is_none() {
                preflight.findings.push(Finding::Comparator {
                    path: path.to_path_buf(),
                    family: family.name,
                    comparator: family.comparator,
                });
            }
        }
        preflight.note(database::require_known_format(path, newest_format));
        Ok(())
    }
}

/// Whether `database` has exactly the tables that a restore of this snapshot builds. That is so if
/// a run was killed after the switch, and is repeated. Nothing is written.
fn holds_tables(
    database: &Database,
    summary: &Versioned<SnapshotSummary>,
    progress: &Progress,
) -> bool {
    progress.enter(COMPARING, summary.counts.total());
    let options = CheckOptions {
        epoch: None,
        // A restore needs space here anyway, and the system's temporary directory may be missing.
        scratch: database.path().to_path_buf(),
    };

    // Other violations do not count, because the snapshot itself can have them.
    let mut has_wrong_aggregate = false;
    let checked = check_versioned(database, &options, summary.version, progress, |violation| {
        has_wrong_aggregate |= violation.family == ColumnFamily::AggregateBlobInfo;
    });
    !has_wrong_aggregate && checked.is_ok_and(|checked| checked.content == summary.content)
}

/// The obstacle if the node's own tool is wiping the database in `path`, or was interrupted while
/// it did.
#[must_use]
pub fn unfinished_wipe(path: &Path) -> Option<Finding> {
    let marker = path.join("wipe-in-progress");
    // Opening the database reports a directory that cannot be read.
    exists(&marker)
        .unwrap_or(false)
        .then(|| Obstacle::Wiping.at(&marker))
}

/// Resolves the links in the path of the target, so that files made beside the target are on its
/// file system.
pub(super) fn resolve(target: &Path) -> Result<PathBuf, RestoreError> {
    match target.canonicalize() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let parent = filesystem::parent(target).canonicalize();
            Ok(match (parent, target.file_name()) {
                (Ok(parent), Some(name)) => parent.join(name),
                // `check_directory` reports a missing parent as an obstacle.
                _ => target.to_path_buf(),
            })
        }
        other => other.map_err(|error| {
            // The deepest directory whose metadata can be read is the one that may not be entered.
            let closed = target.ancestors().find(|it| fs::metadata(it).is_ok());
            cannot("enter", closed.unwrap_or(target))(error)
        }),
    }
}
