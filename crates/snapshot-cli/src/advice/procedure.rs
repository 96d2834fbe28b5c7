//! Chooses how a node's database is recovered (`docs/recovery.md`), for the advice of all commands.
//!
//! A repair takes minutes, but a new database has to fetch terabytes of slivers. So a database is
//! discarded only after the repair's own checks have failed on it. A command that has not run them
//! names the dry run. Nothing here reads more than the names of files.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use crate::advice::hint::quoted_path;
use crate::advice::storage_dir::{Contents, may_have_manifest};
use crate::advice::verbatim::suggested;

/// What a command has already learned about the database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The checks of a repair have not run, or have failed for a cause that can be corrected.
    Inconclusive,
    /// The checks of a repair pass.
    Repairable,
    /// The checks pass if the WAL is dropped from its first unreadable record on.
    RepairableWithWalCut,
    /// `CURRENT` does not lead to a manifest.
    NoManifestNamed,
    /// The checks have found a missing or corrupt file that a repair cannot replace.
    BeyondRepair,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Procedure<'a> {
    DryRun,
    Repair,
    CutWalAndRepair,
    RewriteCurrent(&'a Path),
    FinishRestore,
    /// There is no database to lose.
    Create,
    Discard,
}

impl<'a> Procedure<'a> {
    pub(crate) fn choose(db: &'a Path, evidence: Evidence) -> Self {
        match evidence {
            Evidence::Repairable => Self::Repair,
            Evidence::RepairableWithWalCut => Self::CutWalAndRepair,
            Evidence::NoManifestNamed if may_have_manifest(db) => Self::RewriteCurrent(db),
            Evidence::NoManifestNamed | Evidence::BeyondRepair => Self::Discard,
            Evidence::Inconclusive => match Contents::of(db) {
                Contents::Database | Contents::Unreadable => Self::DryRun,
                Contents::WithoutCurrent => Self::RewriteCurrent(db),
                Contents::UnfinishedRestore => Self::FinishRestore,
                Contents::Remains | Contents::Empty | Contents::Unrelated => Self::Create,
            },
        }
    }

    /// The choice of a command that has not run the checks of a repair.
    pub(crate) fn of(db: &'a Path) -> Self {
        Self::choose(db, Evidence::Inconclusive)
    }

    /// The advice. `command` shows the operator how to run a recovery with some options.
    pub(crate) fn advice(self, command: impl Fn(&str) -> String) -> String {
        const LOST: &str = "(docs/recovery.md, \"A lost database\")";
        match self {
            Self::DryRun => format!(
                "stop the node, and try the repair that keeps its slivers (docs/recovery.md, \
                 \"Wrong tables\") with {}",
                command("--replace-tables --dry-run")
            ),
            Self::Repair => format!("replace its tables with {}", command("--replace-tables")),
            Self::CutWalAndRepair => format!(
                "discard its WAL from the first unreadable record on, and replace its tables, with \
                 {}",
                command("--replace-tables --wal-recovery point-in-time")
            ),
            Self::RewriteCurrent(db) => format!(
                "if the directory has one MANIFEST-* file, write its name and a newline to \
                 CURRENT, or else take CURRENT from a backup; before you start the node, run {}",
                suggested(&format!("blob-snapshot check {} --files", quoted_path(db)))
            ),
            Self::FinishRestore => {
                "if no restore is running, run the same `blob-snapshot restore` \
                 or `blob-snapshot bootstrap` again"
                    .to_owned()
            }
            Self::Create => format!("check storage_path, or recover the node {LOST}"),
            Self::Discard => format!(
                "no repair can keep this database: if there is no other copy, move its files aside \
                 {LOST}, or restore to a new directory"
            ),
        }
    }
}

/// The advice of a command that does not know the other options of the recovery.
impl Display for Procedure<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.advice(|options| format!("`bootstrap {options}`")))
    }
}
