//! Selects the artifacts that were written from the node's present tables.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use snapshot_file::RestoreRecord;
use snapshot_file::filesystem::{is_io_failure, is_same_file};
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use crate::args::SNAPSHOTS;
use crate::cmd::status::facts::Facts;
use crate::error::{CliError, FailureKind, Result};
use crate::input::artifacts::changed;

/// Fails if the chain has not reached any of the node's epochs.
pub(super) fn require_same_network(
    present: &BTreeMap<Epoch, PathBuf>,
    facts: &Facts,
) -> Result<()> {
    if let Some(oldest) = present.keys().next()
        && !facts.is_possible(*oldest)
    {
        let message = format!("the chain has not reached epoch {oldest} of the node's snapshot");
        return Err(CliError::new(FailureKind::Chain, message)
            .advise("check that the node and the chain options are for the same Walrus network"));
    }
    Ok(())
}

pub(super) fn is_own_dir(dir: &Path, db: &Path) -> bool {
    let own_dir = db.join(SNAPSHOTS);
    dir == own_dir || is_same_file(dir, &own_dir)
}

/// Corrects `present`, the artifacts in `dir`, so that it has exactly the artifacts that were
/// written from the present tables of `db`.
pub(super) fn select_artifacts_of_present_tables(
    present: &mut BTreeMap<Epoch, PathBuf>,
    dir: &Path,
    db: &Path,
    restored: Option<RestoreRecord>,
) -> Result<()> {
    let is_own_dir = is_own_dir(dir, db);
    if is_own_dir {
        add_prematurely_renamed(present, dir, db)?;
    }

    let Some(restore) = restored else {
        return Ok(());
    };
    // The node may have written the restored epoch again since the restore, which `precedes`
    // checks. That check holds only in the node's own directory, because a restore renames stale
    // files only there.
    present.retain(|&epoch, _| epoch > restore.epoch || (is_own_dir && restore.precedes(epoch)));
    Ok(())
}

/// A restore renames the node's stale snapshots just before its switch. If it was killed between
/// the two, those snapshots still describe the tables, so this adds them under their new names.
fn add_prematurely_renamed(
    present: &mut BTreeMap<Epoch, PathBuf>,
    dir: &Path,
    db: &Path,
) -> Result<()> {
    let renames = match RestoreRecord::premature_renames(db) {
        Err(error) if is_io_failure(&error) => {
            return Err(CliError::new(FailureKind::Database, error).context(db.display()));
        }
        renames => renames.unwrap_or_default(),
    };

    for (old_name, new_name) in renames {
        if let Some(name) = ArtifactName::parse(&old_name)
            && name.kind == ArtifactKind::Snapshot
        {
            present.entry(name.epoch).or_insert(dir.join(new_name));
        }
    }
    Ok(())
}

pub(super) fn written_at(artifact: &Path) -> Option<SystemTime> {
    // A checkpoint that was unpacked from an archive has an old modification time.
    if artifact.is_dir() {
        return changed(artifact);
    }
    artifact.metadata().ok()?.modified().ok()
}
