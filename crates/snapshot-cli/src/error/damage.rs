//! Turns the [`Diagnosis`] of a damaged database into advice.

use std::error::Error;

use node_tables::merge::MergeError;
use snapshot_file::filesystem::parent;
use snapshot_format::{EntryError, RowError, ValueError};
use snapshot_store::restore::{Diagnosis, Finding, Obstacle, Opens, Remedy, RestoreError};
use snapshot_store::wal::{Fault, WalError};
use snapshot_store::{OpenError, ScanError};

use crate::advice::command_line::{has_any, quoted_command, without};
use crate::advice::hint::Advice;
use crate::advice::procedure::{Evidence, Procedure};
use crate::advice::storage_dir::may_have_manifest;

const LOSS_OF_LAST_WRITE: &str = "a repair with that option keeps all other writes \
    (docs/recovery.md, \"Wrong tables\")";
const LOSS_OF_WRITES: &str = "the node fetches lost slivers again, but the metadata of blobs can \
    be lost too, and you must then copy it from a peer (docs/recovery.md, \"Lost metadata\")";

/// The advice of a command that only reads the database.
pub(super) fn advice_for_reader(error: &OpenError) -> Advice {
    let Some(diagnosis) = Diagnosis::of(error) else {
        // A row of the node's state may be corrupt.
        return error.source().map(advice_on_rows).unwrap_or_default();
    };
    advice_on_wal(error, &diagnosis).and(procedure_for_reader(&diagnosis))
}

/// The advice of a command that judges a node's database. It says whether the node can start, which
/// may take a pass over the WAL. `None` if `error` shows no damage.
pub(crate) fn advice_for_node(error: &OpenError) -> Option<String> {
    let diagnosis = Diagnosis::of(error)?;
    let procedure = procedure_for_reader(&diagnosis);
    let steps = [
        describe_start(&diagnosis),
        search_for_log(error),
        Some(&procedure),
    ];
    let steps: Vec<&str> = steps.into_iter().flatten().collect();
    Some(steps.join("; "))
}

/// Only the checks of a repair may discard a database, so a reader names the dry run instead.
fn procedure_for_reader(diagnosis: &Diagnosis) -> String {
    let db = &diagnosis.db;
    let evidence = match diagnosis.remedy {
        Remedy::KeepOtherFiles => outside_tables(diagnosis),
        // This works for a copy too.
        Remedy::RewriteCurrent if may_have_manifest(db) => {
            return Procedure::choose(db, Evidence::NoManifestNamed).to_string();
        }
        Remedy::ReplaceTables | Remedy::CutWal | Remedy::RewriteCurrent | Remedy::NewDatabase => {
            Evidence::Inconclusive
        }
    };
    Procedure::choose(db, evidence).unless_copy(Some(db))
}

/// What the failed checks of a restore show about its database.
pub(crate) fn evidence_in(error: &RestoreError) -> Evidence {
    match diagnose_restore(error) {
        Some((_, diagnosis)) => evidence_after_checks(&diagnosis),
        None => Evidence::Inconclusive,
    }
}

fn evidence_after_checks(diagnosis: &Diagnosis) -> Evidence {
    match diagnosis.remedy {
        Remedy::CutWal => Evidence::Inconclusive,
        Remedy::RewriteCurrent => Evidence::NoManifestNamed,
        Remedy::NewDatabase => Evidence::BeyondRepair,
        // The checks ignore damage in a replaced table, so RocksDB has failed on another one.
        Remedy::KeepOtherFiles | Remedy::ReplaceTables => outside_tables(diagnosis),
    }
}

/// The advice of a restore that has failed because its database is damaged; `None` if it is not.
pub(super) fn advice_for_restore(error: &RestoreError) -> Option<Advice> {
    let Some((cause, diagnosis)) = diagnose_restore(error) else {
        return advice_without_current(error);
    };

    if diagnosis.remedy == Remedy::CutWal {
        return Some(advice_before_cut(cause, &diagnosis));
    }

    let mut start = describe_start(&diagnosis);
    if start.is_none() && matches!(cause, OpenError::UnopenableTable { .. }) {
        start = Some("after a repair, the node would open this file at startup, and fail");
    }
    let start = Advice::from(start.unwrap_or_default());
    let procedure = Procedure::choose(&diagnosis.db, evidence_after_checks(&diagnosis));
    Some(start.and(procedure.to_string()))
}

/// The ways to repair a database with a damaged WAL, from the smallest loss to the largest.
fn advice_before_cut(error: &OpenError, diagnosis: &Diagnosis) -> Advice {
    let mut advice = Advice::from(search_for_log(error).unwrap_or_default());
    if start_saves_writes(error, diagnosis) {
        advice = advice.and(
            "to lose the fewest writes, first try to start the node, because RocksDB reads past \
             this damage, then stop it and run this again",
        );
    }

    let mode = recovery_mode(error);
    if let Some(mode) = mode {
        let effect = format!(
            "--wal-recovery {} {}",
            mode.value(),
            mode.effect_on_repair()
        );
        advice = advice.and(Advice::with("wal-recovery", effect));
    }
    advice = advice.and(match mode {
        Some(RecoveryMode::TornTail) => LOSS_OF_LAST_WRITE,
        Some(RecoveryMode::PointInTime) | None => LOSS_OF_WRITES,
    });

    if let Some(mode) = mode.map(RecoveryMode::value)
        && has_any(&["--replace-tables"])
    {
        let repair = without(&["--keep-old"], &["--wal-recovery"]);
        let command = quoted_command(&format!("{repair} --wal-recovery {mode} --keep-old"));
        advice = advice.and(format!(
            "to accept that loss, and keep a copy of the whole WAL, run {command}"
        ));
    }
    advice
}

/// The first cause of `error` that shows damage. Its diagnosis covers all files.
fn diagnose_restore(error: &RestoreError) -> Option<(&OpenError, Diagnosis)> {
    if let RestoreError::Open(cause) = error {
        return Some((cause, Diagnosis::of(cause)?));
    }
    findings_in(error).iter().find_map(|finding| {
        let Finding::Database(cause) = finding else {
            return None;
        };
        Some((&**cause, Diagnosis::of(cause)?))
    })
}

/// A restore does not try to open a directory without `CURRENT`, so it has no error to diagnose.
fn advice_without_current(error: &RestoreError) -> Option<Advice> {
    for finding in findings_in(error) {
        if let Finding::Path { path, what } = finding
            && *what == Obstacle::NoCurrent
        {
            let procedure = Procedure::choose(parent(path), Evidence::NoManifestNamed);
            return Some(procedure.to_string().into());
        }
    }
    None
}

fn findings_in(error: &RestoreError) -> &[Finding] {
    if let RestoreError::Refused { findings } = error {
        return findings;
    }
    &[]
}

fn outside_tables(diagnosis: &Diagnosis) -> Evidence {
    let families = diagnosis.unrepairable_families();
    Evidence::OutsideTables(families.map(str::to_owned).collect())
}

fn describe_start(diagnosis: &Diagnosis) -> Option<&'static str> {
    match diagnosis.opens() {
        Opens::Yes => Some("a node can still start on this database, but may lack data or crash"),
        Opens::No => Some("no node can open the database as it is"),
        Opens::Unknown => None,
    }
}

/// How to continue without the damaged part of the WAL.
fn advice_on_wal(error: &OpenError, diagnosis: &Diagnosis) -> Advice {
    if !diagnosis.is_wal_damaged {
        return Advice::default();
    }

    let advice = Advice::from(search_for_log(error).unwrap_or_default());
    let Some(mode) = recovery_mode(error) else {
        return advice;
    };
    let effect = format!(
        "--wal-recovery {} {}",
        mode.value(),
        mode.effect_on_reader()
    );
    advice.and(Advice::with("wal-recovery", effect))
}

/// A value of `--wal-recovery` that accepts damage.
#[derive(Clone, Copy)]
enum RecoveryMode {
    TornTail,
    PointInTime,
}

impl RecoveryMode {
    const fn value(self) -> &'static str {
        match self {
            Self::TornTail => "tolerate-torn-tail",
            Self::PointInTime => "point-in-time",
        }
    }

    const fn effect_on_reader(self) -> &'static str {
        match self {
            Self::TornTail => "drops that record, with a warning",
            Self::PointInTime => "drops all writes from that point on, with a warning",
        }
    }

    const fn effect_on_repair(self) -> &'static str {
        match self {
            Self::TornTail => self.effect_on_reader(),
            Self::PointInTime => {
                "gives up the missing writes and the rest of a corrupt log, and keeps the intact \
                 logs"
            }
        }
    }
}

/// The mode that accepts a WAL with this `error`.
const fn recovery_mode(error: &OpenError) -> Option<RecoveryMode> {
    match error {
        OpenError::Log(WalError::TornTail { .. }) | OpenError::AheadOfLogs { torn: true, .. } => {
            Some(RecoveryMode::TornTail)
        }
        // RocksDB has refused the logs in spite of that option.
        OpenError::AheadOfLogs { .. } => None,
        _ => Some(RecoveryMode::PointInTime),
    }
}

/// Whether a node starts on the database, and keeps writes that a repair would cut off.
///
/// RocksDB does not read the padding of a block, so that damage costs a node nothing. After any
/// other damage, a start loses writes too, and erases the evidence that a repair needs to correct
/// `is_metadata_stored`.
fn start_saves_writes(error: &OpenError, diagnosis: &Diagnosis) -> bool {
    let OpenError::Log(WalError::Damaged { fault, .. }) = error else {
        return false;
    };
    *fault == Fault::Padding && diagnosis.opens() == Opens::Yes
}

/// RocksDB opens a database without a missing log, and its writes are then lost for good.
const fn search_for_log(error: &OpenError) -> Option<&'static str> {
    if let OpenError::Log(WalError::NoLog { .. } | WalError::MissingLog { .. }) = error {
        return Some(
            "first look for the log in a `wal_dir` or a backup, because it has the last writes",
        );
    }
    None
}

/// The advice if the cause of `error` is a corrupt block or row. Commands read only tables that a
/// repair replaces.
pub(super) fn advice_on_rows(error: &(dyn Error + 'static)) -> Advice {
    if let Some(error) = error.downcast_ref() {
        return advice_for_reader(error);
    }
    if let Some(ScanError::Merge { failure, .. }) = error.downcast_ref() {
        return advice_on_rows(&failure.cause);
    }

    let is_corruption = if let Some(error) = error.downcast_ref::<ValueError>() {
        // An unknown variant calls for a newer program, and not for a repair.
        !matches!(error, ValueError::UnknownVariant { .. })
    } else if let Some(ScanError::LaterTable { source, .. }) = error.downcast_ref() {
        source.is::<snapshot_store::rocksdb::Error>()
    } else {
        matches!(error.downcast_ref(), Some(ScanError::RocksDb { .. }))
            || matches!(error.downcast_ref(), Some(EntryError::KeyLength { .. }))
            || matches!(error.downcast_ref(), Some(RowError::KeyLength))
            || matches!(error.downcast_ref(), Some(MergeError::Apply { .. }))
    };
    if is_corruption {
        return Procedure::DryRun.unless_copy(None).into();
    }
    error.source().map(advice_on_rows).unwrap_or_default()
}
