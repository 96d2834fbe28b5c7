//! Chooses how a node's database is recovered (`docs/recovery.md`), for the advice of all commands.
//!
//! A repair takes minutes, but a new database has to fetch terabytes of slivers. So a database is
//! discarded only after the repair's own checks have failed on it. A command that has not run them
//! names the dry run. Nothing here reads more than the names of files.

use std::fmt::{self, Display, Formatter};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use snapshot_file::filesystem::is_same_file;

use crate::advice::command_line::{as_node_user, as_this_user, quoted_command};
use crate::advice::hint::quoted_path;
use crate::advice::storage_dir::{Contents, may_have_manifest};
use crate::advice::verbatim::suggested;

/// The node that the running command is about. Advice is mostly chosen where an error is converted,
/// far from the command's options.
static NODE: OnceLock<KnownNode> = OnceLock::new();

struct KnownNode {
    db: PathBuf,
    bootstrap: String,
}

/// Records that `db` is a node's own database, and the `bootstrap` command that recovers it.
pub(crate) fn remember_node(db: &Path, bootstrap: &str) {
    NODE.get_or_init(|| KnownNode {
        db: db.to_owned(),
        bootstrap: bootstrap.trim_end().to_owned(),
    });
}

/// The command that recovers the node with these `options`, as advice quotes it.
pub(crate) fn bootstrap_with(options: &str) -> String {
    let bootstrap = match NODE.get() {
        Some(node) => node.bootstrap.clone(),
        None => format!("{} bootstrap --config CONFIG", as_node_user()),
    };
    quoted_command(&format!("{bootstrap} {options}"))
}

/// What a command has already learned about the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The checks of a repair have not run, or have failed for a cause that can be corrected.
    Inconclusive,
    /// The checks of a repair pass.
    Repairable,
    /// The checks pass if the damaged part of the WAL is given up.
    RepairableWithWalCut,
    /// `CURRENT` does not lead to a manifest.
    NoManifestNamed,
    /// A repair does not replace these damaged column families. Empty if their names are unknown.
    OutsideTables(Vec<String>),
    /// The checks have found that the manifest is unusable.
    BeyondRepair,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Procedure<'a> {
    DryRun,
    Repair,
    CutWalAndRepair,
    RewriteCurrent(&'a Path),
    FinishRestore,
    /// With the damaged column families.
    KeepOtherFiles(Vec<String>),
    /// There is no database to lose.
    Create,
    Discard,
}

impl<'a> Procedure<'a> {
    pub(crate) fn choose(db: &'a Path, evidence: Evidence) -> Self {
        match evidence {
            Evidence::Repairable => Self::Repair,
            Evidence::RepairableWithWalCut => Self::CutWalAndRepair,
            Evidence::OutsideTables(families) => Self::KeepOtherFiles(families),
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

    /// The advice for a damaged database that may be only a copy. Some errors do not name its path.
    pub(crate) fn unless_copy(&self, db: Option<&Path>) -> String {
        match (NODE.get(), db) {
            (Some(node), Some(db)) if is_same_file(&node.db, db) => self.to_string(),
            (Some(_), None) => format!("if this is the node's own database, {self}"),
            _ => format!(
                "if this is a copy or a checkpoint, take a new one, into an empty directory and \
                 with all .log files; if it is a node's own database, {self}"
            ),
        }
    }

    /// The advice. `command` shows the operator how to run a recovery with some options.
    pub(crate) fn advice(&self, command: impl Fn(&str) -> String) -> String {
        const LOST: &str = "(docs/recovery.md, \"A lost database\")";
        match self {
            Self::DryRun => format!(
                "stop the node, and try the repair that keeps its slivers (docs/recovery.md, \
                 \"Wrong tables\") with {}",
                command("--replace-tables --dry-run")
            ),
            Self::Repair => format!("replace its tables with {}", command("--replace-tables")),
            Self::CutWalAndRepair => format!(
                "give up the damaged part of its WAL, which can lose the metadata of blobs \
                 (docs/recovery.md, \"Lost metadata\"), and replace its tables, with {}",
                command("--replace-tables --wal-recovery point-in-time --keep-old")
            ),
            Self::RewriteCurrent(db) => format!(
                "if the directory has one MANIFEST-* file, write its name and a newline to \
                 CURRENT, or else take CURRENT from a backup, or ask the Walrus team; before you \
                 start the node, run {}",
                suggested(&format!(
                    "{} check {} --files",
                    as_this_user(),
                    quoted_path(db)
                ))
            ),
            Self::FinishRestore => {
                "if no restore is running, run the same `blob-snapshot restore` \
                 or `blob-snapshot bootstrap` again"
                    .to_owned()
            }
            Self::KeepOtherFiles(families) => format!(
                "keep all files, and ask the Walrus team (docs/recovery.md, \"Damage outside the \
                 tables\"): this tool does not repair {}, but the other files still hold the \
                 node's data",
                name_families(families)
            ),
            Self::Create => format!("check storage_path, or recover the node {LOST}"),
            Self::Discard => format!(
                "no repair can keep this database: if there is no other copy, move its files aside \
                 {LOST}, or restore to a new directory"
            ),
        }
    }
}

fn name_families(families: &[String]) -> String {
    /// A failing disk can hit every shard.
    const NAMED: usize = 5;

    if families.is_empty() {
        return "the damaged column family".to_owned();
    }
    let (named, others) = families.split_at(families.len().min(NAMED));
    if others.is_empty() {
        return named.join(", ");
    }
    format!("{} and {} more", named.join(", "), others.len())
}

impl Display for Procedure<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&self.advice(bootstrap_with))
    }
}
