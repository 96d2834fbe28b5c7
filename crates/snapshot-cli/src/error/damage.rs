//! Turns the [`Diagnosis`] of a damaged database into advice.

use std::error::Error;

use node_tables::merge::MergeError;
use snapshot_file::filesystem::parent;
use snapshot_format::{EntryError, RowError, ValueError};
use snapshot_store::restore::{Diagnosis, Finding, Obstacle, Opens, Remedy, RestoreError};
use snapshot_store::wal::WalError;
use snapshot_store::{OpenError, ScanError};

use crate::advice::command_line::{cited, has_any, without};
use crate::advice::hint::Advice;
use crate::advice::procedure::{Evidence, Procedure};
use crate::advice::storage_dir::may_have_manifest;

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
        lasting_gap(error),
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

    let start = Advice::from(describe_start(&diagnosis).unwrap_or_default());
    let procedure = Procedure::choose(&diagnosis.db, evidence_after_checks(&diagnosis));
    Some(start.and(procedure.to_string()))
}

/// The ways to repair a database with a damaged WAL, from the smallest loss to the largest.
fn advice_before_cut(error: &OpenError, diagnosis: &Diagnosis) -> Advice {
    let mut advice = Advice::default();
    // RocksDB reads past some damage, at which a repair would cut the WAL. Asking it would cost a
    // second pass over the WAL. A start would make the loss of a missing log permanent.
    if matches!(error, OpenError::Log(_)) && search_for_log(error).is_none() {
        advice = advice.and(
            "to lose the fewest writes, first try to start the node, so that it recovers its log \
             as far as it can, then stop it and run this again",
        );
    }
    advice = advice.and(advice_on_wal(error, diagnosis)).and(
        "a repair with that option keeps the flushed slivers, and the node fetches the lost ones \
         again (docs/recovery.md, \"Wrong tables\")",
    );

    if let Some((mode, _)) = recovery_mode(error)
        && has_any(&["--replace-tables"])
    {
        let repair = without(&["--keep-old"], &["--wal-recovery"]);
        let command = cited(&format!("{repair} --wal-recovery {mode} --keep-old"));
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
        Opens::Yes => Some("a node can still start on this database, but may lack data"),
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
    let Some((mode, effect)) = recovery_mode(error) else {
        return advice;
    };
    advice.and(Advice::with(
        "wal-recovery",
        format!("--wal-recovery {mode} {effect}"),
    ))
}

/// The value of `--wal-recovery` that accepts a WAL with this `error`, and its effect.
const fn recovery_mode(error: &OpenError) -> Option<(&'static str, &'static str)> {
    match error {
        OpenError::Log(WalError::TornTail { .. }) => {
            Some(("tolerate-torn-tail", "drops that record, with a warning"))
        }
        OpenError::AheadOfLogs { torn: true, .. } => Some((
            "tolerate-torn-tail",
            "drops only the incomplete last record",
        )),
        // RocksDB has refused the logs in spite of that option.
        OpenError::AheadOfLogs { .. } => None,
        _ => Some((
            "point-in-time",
            "drops all writes from that point on, with a warning",
        )),
    }
}

/// A node would start without a missing log, and its last writes would be lost.
const fn search_for_log(error: &OpenError) -> Option<&'static str> {
    if let OpenError::Log(WalError::NoLog { .. } | WalError::MissingLog { .. }) = error {
        return Some(
            "first look for the log in a `wal_dir` or a backup, because it has the last writes",
        );
    }
    None
}

/// A repair keeps the logs after a gap, because the node replays their slivers.
const fn lasting_gap(error: &OpenError) -> Option<&'static str> {
    if let OpenError::Log(WalError::MissingLog { .. } | WalError::SequenceGap { .. }) = error {
        return Some("if a repair has succeeded, start the node, which ends this report");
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
