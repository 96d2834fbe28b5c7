//! Installs finished SST files as the tables of a new database, or of one whose other column
//! families stay.
//!
//! 1. [`WorkingCopy::ingest`] creates a *working copy* of the database, which starts with the
//!    manifest alone. RocksDB ingests the SST files there, into new column families. The old ones
//!    are dropped from the copy's manifest.
//! 2. [`WorkingCopy::open`] lets the caller read the new tables back.
//! 3. [`WorkingCopy::switch`] moves the copy's files into the database's directory, and one rename
//!    of `CURRENT` switches to them (ADR 0008). If the database's WAL ends in a torn record, or in
//!    corruption that the caller tolerates, it also [cuts that end off](logs). This is the only
//!    change to the database that can come before the switch.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::Hash;
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use rocksdb::{ColumnFamilyDescriptor, IngestExternalFileOptions, Options};
use rocksdb_logs::{Family, Manifest};

use super::record;
use crate::database::{Damage, Database, Logs, OpenError, REPLAYING_WAL, explain};
use crate::files::{copy_file, if_exists};
use crate::options::scan_options;
use crate::restore::build::sst::SstFile;
use crate::restore::error::{RestoreError, cannot};
use crate::restore::examine::target::Target;
use crate::restore::family_options::existing_family_options;
use crate::restore::logs;
use crate::restore::options::RestoreOptions;
use crate::restore::report::{Action, RestoreWarning};
use crate::restore::state;
use crate::restore::workdir::staging::{OLD, Staging};
use crate::rocks::{Db, limit_open_files, options_with};
use node_tables::AnyFamily;
use snapshot_file::{Progress, RestoreRecord, filesystem};
use snapshot_format::FormatVersion;

/// The working copy of a database, with the new tables in it.
pub(in crate::restore) struct WorkingCopy<'a> {
    path: PathBuf,
    target: &'a Target,
    manifest: Manifest,
    /// The format version of the snapshot, which decides the tables.
    version: FormatVersion,
}

impl<'a> WorkingCopy<'a> {
    /// Creates the working copy of `target` in `staging`, and ingests `files` as its tables.
    /// `content` tells them from the tables of other restores.
    pub(in crate::restore) fn ingest(
        target: &'a Target,
        action: Action,
        staging: &Staging,
        version: FormatVersion,
        files: &[SstFile],
        content: impl Hash,
        progress: &Progress,
    ) -> Result<Self, RestoreError> {
        let options = &target.options;
        let dir = target.path.as_path();
        let copy = staging.path.join("db");

        // `before` and `after` are the manifests of the database and of the finished copy.
        let before = match action {
            Action::Replace => Some(rocksdb_logs::read_manifest(dir).map_err(OpenError::from)?),
            _ => None,
        };
        let copied = copy_manifest(before.as_ref(), &copy, staging.first);
        copied.map_err(cannot("write into", &copy))?;
        let mut new_families = families_to_create(before.as_ref(), version);
        record::shuffle(&mut new_families, content);
        replace_families(
            dir,
            before.as_ref(),
            &copy,
            files,
            &new_families,
            options,
            progress,
        )?;

        // RocksDB has rewritten the manifest, without what an earlier repair had recorded there.
        if target.wal.is_corrupt || before.as_ref().is_some_and(Manifest::has_accepted_logs) {
            rocksdb_logs::accept_logs(&copy, target.wal.remaining())
                .map_err(cannot("record the remaining logs in", &copy))?;
        }

        let after = rocksdb_logs::read_manifest(&copy).map_err(OpenError::from)?;
        if let Some(before) = &before {
            require_same_others(&copy, before, &after)?;
            logs::sync(staging.lock())?;
        }
        link_default_family(dir, &copy, &after).map_err(cannot("read", dir))?;
        Ok(Self {
            path: copy,
            target,
            manifest: after,
            version,
        })
    }

    /// Opens the ingested tables for reading as the node will, with its write-ahead logs.
    pub(in crate::restore) fn open(&self) -> Result<Database, RestoreError> {
        // RocksDB rejects a damaged log next to newer tables.
        if self.target.wal.cuts().is_some() {
            return self.open_with(&Logs::Own);
        }
        self.open_with(&Logs::Of(&self.target.path))
    }

    fn open_with(&self, logs: &Logs<'_>) -> Result<Database, RestoreError> {
        Ok(Database::open_with_logs(
            &self.path,
            Some(&self.path),
            logs,
            &AnyFamily::restored_from(self.version),
        )?)
    }

    /// Cuts a damaged WAL, moves the new files into the database, renames the node's stale
    /// snapshots, which the preflight's `warnings` name, and then renames `CURRENT`. Returns
    /// whether all files got the right owner.
    pub(in crate::restore) fn switch(
        self,
        staging: &mut Staging,
        record: Option<RestoreRecord>,
        warnings: &[RestoreWarning],
        progress: &Progress,
    ) -> Result<bool, RestoreError> {
        self.target.wal.lengths.require_unchanged(staging.lock())?;
        let Some(cuts) = self.target.wal.cuts() else {
            return self.move_and_switch(staging, record, warnings, progress);
        };
        let dir = &self.target.path;
        progress.enter(REPLAYING_WAL, 0);
        progress.check().map_err(cannot("read", dir))?;
        logs::detach_from_backups(staging.lock(), cuts, &staging.path, progress)?;

        // If the cut came first, an interruption would let a node start on its old tables, with a
        // gap in its writes. It would be `Active`, and never fetch the slivers that were cut. In
        // this order, RocksDB refuses the database until the repair is repeated.
        if self.target.wal.keeps_writes_after_cut() {
            let has_owner = self.move_and_switch(staging, record, warnings, progress)?;
            logs::cut(staging.lock(), cuts).map_err(|error| RestoreError::WalNotTruncated {
                path: dir.clone(),
                source: Box::new(error),
            })?;
            return Ok(has_owner);
        }

        let mut complete_logs = Vec::new();
        if self.target.options.keep_old {
            complete_logs = logs::keep_complete(staging.lock(), cuts, &staging.path.join(OLD))?;
            staging.remove_after_switch(complete_logs.clone());
        }

        // A node starts on this database, and drops the same writes. If the switch came first, an
        // interruption would keep it from starting.
        let mut cut_and_switch = || {
            logs::cut(staging.lock(), cuts)?;
            drop(self.open_with(&Logs::Of(dir))?);
            // A cancelled restore claims that it has changed nothing, so this one must finish.
            self.move_and_switch(staging, record, warnings, &Progress::new())
        };
        cut_and_switch().map_err(|error| match error {
            RestoreError::NotDurable { .. } => error,
            error => RestoreError::WalTruncated {
                path: dir.clone(),
                complete_logs,
                source: Box::new(error),
            },
        })
    }

    fn move_and_switch(
        &self,
        staging: &mut Staging,
        record: Option<RestoreRecord>,
        warnings: &[RestoreWarning],
        progress: &Progress,
    ) -> Result<bool, RestoreError> {
        let names = made_files(&self.manifest);
        let has_owner = staging.add_files(&self.path, &names, progress)?;
        staging.switch(&manifest_name(&self.manifest), record, warnings)?;
        Ok(has_owner)
    }
}

/// Creates the working copy `copy` with the files that RocksDB needs to continue the manifest
/// `before`. `first` is a file number that is higher than every number in the database.
fn copy_manifest(before: Option<&Manifest>, copy: &Path, first: u64) -> io::Result<()> {
    filesystem::create_dirs(copy)?;
    // The copy's new files will move into the database, so their numbers must be free there.
    // RocksDB continues after the highest number in the directory, and then deletes this decoy.
    File::create_new(copy.join(format!("{first:06}.sst")))?;

    if let Some(before) = before {
        let dir = filesystem::parent(&before.path);
        let to = copy.join(manifest_name(before));
        rocksdb_logs::copy_manifest_renaming(&before.path, &to, &old_names(before))?;
        copy_file(&dir.join("CURRENT"), &copy.join("CURRENT"))?;
        if_exists(copy_file(&dir.join("IDENTITY"), &copy.join("IDENTITY")))?;
    }
    Ok(())
}

/// The names that the replaced column families have in the working copy until they are dropped, by
/// ID.
///
/// Each `drop_cf` and `create_cf` rewrites the options of all column families, which takes time
/// quadratic in the number of shards. With the old names free, opening the copy creates all new
/// column families at once.
fn old_names(before: &Manifest) -> BTreeMap<u32, String> {
    let replaced = before
        .families
        .iter()
        .filter(|(_, it)| state::is_replaced(&it.name));
    replaced
        .map(|(id, _)| (*id, format!("replaced-by-restore-{id}")))
        .collect()
}

/// Opens the working copy `copy` of the database in `target`, and replaces the tables by `files`.
///
/// The copy must not be opened for writing again. RocksDB would then find the log of the first time
/// and raise the log numbers of all column families, so that a node skipped its own logs.
fn replace_families(
    target: &Path,
    before: Option<&Manifest>,
    copy: &Path,
    files: &[SstFile],
    new_families: &[&str],
    restore: &RestoreOptions,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let options = copy_options(copy, before.is_none())?;
    let old_names = before.map(old_names).unwrap_or_default();

    // All existing column families must be opened, the replaced ones under their temporary names.
    // Their own names are then free for the new ones.
    let mut descriptors = Vec::new();
    if let Some(before) = before {
        for (id, family) in &before.families {
            let name = old_names.get(id).unwrap_or(&family.name);
            let options = existing_family_options(family, restore);
            descriptors.push(ColumnFamilyDescriptor::new(name, options));
        }
    }

    // These options only ingest files. A block cache would keep the first and the last block of
    // each.
    for name in new_families {
        descriptors.push(ColumnFamilyDescriptor::new(*name, scan_options()));
    }
    let db = Db::open_cf_descriptors(&options, copy, descriptors)
        .map_err(|source| explain(target, Damage::NONE, source))?;

    let mut ingest = IngestExternalFileOptions::default();
    ingest.set_move_files(true);
    for &name in new_families {
        progress.check().map_err(cannot("create", copy))?;
        let files = files.iter().filter(|file| file.family == name);
        let paths: Vec<&PathBuf> = files.map(|file| &file.path).collect();
        if !paths.is_empty()
            && let Some(handle) = db.cf_handle(name)
        {
            db.ingest_external_file_cf_opts(handle, &ingest, paths)
                .map_err(cannot("ingest SST files into", copy))?;
        }
    }
    drop(db);

    rocksdb_logs::drop_column_families(copy, old_names.into_keys())
        .map_err(cannot("drop the previous tables of", copy))
}

/// The column families that a restore creates: the node-wide ones, and the status of each shard
/// that the database had `before`.
fn families_to_create(before: Option<&Manifest>, version: FormatVersion) -> Vec<&str> {
    let mut names: Vec<&str> = state::created_families(version);
    // If a shard's status were overwritten in place, the node would replay an older one from its
    // write-ahead log on top of it.
    if let Some(before) = before {
        let existing = before.families.values().map(|family| family.name.as_str());
        names.extend(existing.filter(|name| state::is_shard_status(name)));
    }
    names
}

/// The options to open the working copy `copy` for writing. `is_new` if it has no manifest yet.
fn copy_options(copy: &Path, is_new: bool) -> Result<Options, RestoreError> {
    // The copy lacks the table files of the other column families, so RocksDB must not look for
    // them.
    let options_dir = copy.with_file_name("options");
    let options = filesystem::create_dirs(&options_dir)
        .and_then(|()| options_with("skip_checking_sst_file_sizes_on_db_open=true", &options_dir));
    let mut options = options.map_err(cannot("make", &options_dir))?;

    options.set_paranoid_checks(false);
    options.create_if_missing(is_new);
    options.set_skip_stats_update_on_db_open(true);
    limit_open_files(&mut options);
    options.set_max_file_opening_threads(1);
    options.create_missing_column_families(true);
    Ok(options)
}

/// Compares the manifests of the database and of its working copy. Only the replaced column
/// families may differ.
fn require_same_others(
    copy: &Path,
    before: &Manifest,
    after: &Manifest,
) -> Result<(), RestoreError> {
    let mut families = Vec::new();
    for (id, was) in &before.families {
        let is = after.families.get(id);
        let is_as_expected = if state::is_replaced(&was.name) {
            // The new column family of this name has another ID.
            is.is_none()
        } else {
            is.is_some_and(|is| is_same_family(was, is))
        };
        if !is_as_expected {
            families.push(was.name.clone());
        }
    }

    if families.is_empty() && before.min_log_number == after.min_log_number {
        return Ok(());
    }
    let path = copy.to_path_buf();
    Err(RestoreError::Differs { path, families })
}

fn is_same_family(was: &Family, is: &Family) -> bool {
    was.name == is.name
        // A node that failed while it created its database has not recorded the comparator yet.
        && (was.comparator.is_empty() || was.comparator == is.comparator)
        && was.log_number == is.log_number
        && was.tables == is.tables
        // A new manifest lacks the blob files that hold no value any more.
        && was.blob_files().eq(is.blob_files())
}

/// Links the files of the default column family into the working copy, because RocksDB always opens
/// that column family.
fn link_default_family(target: &Path, copy: &Path, manifest: &Manifest) -> io::Result<()> {
    if let Some(family) = manifest.family("default") {
        let blobs = family
            .blob_files()
            .map(|number| format!("{number:06}.blob"));
        for name in tables(family).chain(blobs) {
            symlink(target.join(&name), copy.join(&name))?;
        }
    }
    Ok(())
}

/// The names of the files that RocksDB made in the working copy: the new tables, the empty log
/// whose number the manifest has, and last the manifest, which names the others.
fn made_files(manifest: &Manifest) -> Vec<String> {
    let families = manifest.families.values();
    let replaced = families.filter(|family| state::is_replaced(&family.name));
    let log = format!("{:06}.log", manifest.max_log_number());
    let made = replaced.flat_map(tables);
    made.chain([log, manifest_name(manifest)]).collect()
}

fn tables(family: &Family) -> impl Iterator<Item = String> {
    let numbers = family.tables.keys();
    numbers.map(|number| format!("{number:06}.sst"))
}

fn manifest_name(manifest: &Manifest) -> String {
    let name = manifest.path.file_name().unwrap_or_default();
    name.to_string_lossy().into_owned()
}
