//! The result of `restore`, and of its dry run.

use std::fmt::{self, Display, Formatter};
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path};
use std::{fs, iter};

use serde::Serialize;
use snapshot_file::filesystem;
use snapshot_format::{Epoch, EventId, Framing, Versioned};
use snapshot_store::restore;
use snapshot_store::restore::{
    Action, AggregateSummary, BlobCounts, FamilySummary, Finding, Obstacle, Preflight,
    RestoreReport, RestoreWarning, Verified,
};

use crate::error::{CliError, Result};
use crate::hint::quoted_path;
use crate::input::{ExpectArgs, Proof, Summary, writing_command_of};
use crate::output::{Escaped, Output, SnapshotReport, bytes, counted, one_line, seconds};

/// The library's report, with the format version of the snapshot.
type Report = Versioned<RestoreReport>;

fn snapshot(report: &Report) -> Summary {
    Versioned::new(report.snapshot, report.version, report.marks)
}

#[derive(Debug, Serialize)]
pub(crate) struct RestoreResult {
    #[serde(flatten)]
    snapshot: SnapshotReport,
    db: String,
    action: &'static str,
    dry_run: bool,
    /// Where the previous database is kept, or would be; `null` if it is not.
    previous_db: Option<String>,
    /// Estimated disk space.
    needed_bytes: u64,
    free_bytes: Option<u64>,
    proven_by: &'static str,
    findings: Vec<String>,
    /// `null` if nothing was done.
    restored: Option<Restored>,
    seconds: Times,
    /// The action in words, as they follow "would", or the reason why there is none.
    #[serde(skip)]
    would: &'static str,
    #[serde(skip)]
    proof: &'static str,
    #[serde(skip)]
    has_cursor: bool,
    /// The number of warnings that were printed.
    #[serde(skip)]
    warnings: usize,
}

#[derive(Debug, Serialize)]
struct Restored {
    tables: Vec<FamilySummary>,
    aggregate: AggregateSummary,
    blobs: BlobCounts,
    event_id: Option<EventId>,
    next_event_index: Option<u64>,
    ended_objects: u64,
    deleted_objects: u64,
    contradictory_objects: u64,
}

/// Seconds of each stage; 0 if it was not reached.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Times {
    /// Reading and verifying the snapshot alone, in a dry run.
    pub(crate) verify: f64,
    pub(crate) preflight: f64,
    /// Reading and verifying the snapshot, and building its tables.
    pub(crate) build: f64,
    pub(crate) aggregate: f64,
    /// Installing the tables, and verifying their digest.
    pub(crate) install: f64,
}

/// One run of a restore: what its result says besides what the library reports.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RestoreRun {
    pub(crate) dry_run: bool,
    pub(crate) keep_old: bool,
    /// What proves the snapshot, if it was proven before the restore began.
    pub(crate) proof: Option<Proof>,
    pub(crate) expect: ExpectArgs,
    /// Estimated disk space in bytes.
    pub(crate) needed: u64,
    pub(crate) free: Option<u64>,
    pub(crate) seconds: Times,
}

impl RestoreRun {
    /// What shows that the snapshot is the right one, if anything does but itself.
    fn proof(&self, report: &Report) -> Option<Proof> {
        self.proof.or_else(|| self.expect.proof(&snapshot(report)))
    }

    /// The error of a snapshot with rows that contradict themselves, unless it is proven to be the right one.
    pub(super) fn corruption(&self, name: &str, report: &Report) -> Option<CliError> {
        let rows = report.contradictory_objects;
        let is_proven = self.proof(report).is_some();
        (rows > 0 && !is_proven).then(|| {
            CliError::unexpected(format!(
                "{name}: in {}, an object was certified before it was registered, so the snapshot is probably \
                 corrupt: get it from another node, or pass other nodes' content digest with --expect-content",
                counted(rows, "row")
            ))
        })
    }

    /// Prints the result of a dry run. The exit code is that of the real run.
    pub(super) fn print_plan(
        &self,
        name: &str,
        mut plan: Verified,
        out: &mut Output,
    ) -> Result<()> {
        let report = plan.snapshot_versioned().map(|_| plan.report());
        let corruption = self.corruption(name, &report);
        let (action, findings) = (plan.preflight().action, &plan.preflight().findings);
        self.warn(&report, findings, out);
        let mut planned = RestoreResult::new(self, action, &report, BlobCounts::default());
        let database_exists = |finding: &Finding| matches!(finding, Finding::Path { what, .. } if *what == Obstacle::Exists);
        if findings.iter().any(database_exists) {
            planned.action = "nothing";
            planned.would = "it already has a database, and --replace-tables was not given";
        }
        let findings = findings.iter().map(|finding| one_line(finding));
        planned.findings = findings
            .chain(corruption.iter().map(ToString::to_string))
            .collect();
        planned.warnings = out.warning_count();
        out.result(&planned)?;
        plan.require_clear()?;
        out.require_expected(corruption)
    }

    /// Prints the warnings of a restore that has succeeded, and returns its result.
    pub(crate) fn installed(
        &self,
        report: &Report,
        blobs: BlobCounts,
        out: &mut Output,
    ) -> RestoreResult {
        out.completed("the tables are in the database; only the summary could not be printed");
        self.warn(report, &[], out);
        RestoreResult::new(self, report.action, report, blobs)
    }

    /// The result of a restore that changed nothing because of `finding`.
    pub(crate) fn rejected(&self, report: &Report, finding: String) -> RestoreResult {
        RestoreResult {
            findings: vec![finding],
            ..RestoreResult::new(self, Action::Nothing, report, BlobCounts::default())
        }
    }

    /// Prints warnings about the database and the restored tables. `findings` are what prevents the restore.
    fn warn(&self, report: &Report, findings: &[Finding], out: &mut Output) {
        if report.contradictory_objects > 0 && self.proof(report).is_some() {
            out.warn(format_args!(
                "in {}, an object was certified before it was registered, so the snapshot is probably corrupt: get it \
                 from another node, and compare the content digests of several nodes",
                counted(report.contradictory_objects, "row")
            ));
        }
        for warning in &report.warnings {
            warn_of(warning, report.snapshot.header.epoch(), self.dry_run, out);
        }
        // A missing event cursor may be one of the findings.
        if findings.is_empty() && report.next_event_index.is_none() {
            out.warn(
                "a node cannot resume from these tables: the snapshot has no event cursor, so event_cursor and \
                 latest_handled_event_index are empty; restore with --event-tx-digest, --event-seq and \
                 --next-event-index, or use a snapshot that a node wrote",
            );
        }
        if report.ended_objects > 0 {
            out.warn(format_args!(
                "{} had ended when epoch {} started: the snapshot was not taken directly after garbage \
                 collection, or has the wrong epoch",
                counted(report.ended_objects, "object"),
                report.snapshot.header.epoch()
            ));
        }
        if report.deleted_objects > 0 {
            out.warn(format_args!(
                "the snapshot has {} marked as deleted, so it was not taken directly after garbage collection; \
                 aggregate_blob_info does not count such objects",
                counted(report.deleted_objects, "object")
            ));
        }
    }
}

/// The last line of a dry run that succeeds.
pub(crate) fn preflight_passed(warnings: usize) -> String {
    match warnings {
        0 => "preflight passed".to_owned(),
        _ => format!(
            "preflight passed with {}",
            counted(warnings as u64, "warning")
        ),
    }
}

/// Warns if a new database in `db` will belong to root by accident. It gets the owner of its directory, and the root
/// directory of a new file system belongs to root.
pub(crate) fn warn_of_root(db: &Path, preflight: &Preflight, out: &mut Output) {
    let target = &preflight.target;
    let dir = if target.exists() {
        target
    } else {
        filesystem::parent(target)
    };
    let owner = |path: &Path| fs::metadata(path).ok().map(|it| (it.uid(), it.gid()));
    // Root owns `/proc/self` if this process runs as root.
    let is_root = |path: &Path| owner(path).is_some_and(|(uid, _)| uid == 0);
    if preflight.action != Action::Create || !is_root(dir) || !is_root("/proc/self".as_ref()) {
        return;
    }
    let given = path::absolute(db).unwrap_or_default();
    let above = given.ancestors().chain(iter::once(filesystem::parent(dir)));
    let user = match above.filter_map(owner).find(|(uid, _)| *uid != 0) {
        Some((uid, gid)) => format!("{uid}:{gid}"),
        None if filesystem::is_mount_point(dir).unwrap_or(false) => "walrus:walrus".to_owned(),
        None => return,
    };
    out.warn(format_args!(
        "the new database will belong to root, like {}, so a node that runs as another user cannot open it: before you \
         start such a node, run `sudo chown -R {user} {}`",
        Escaped(dir.display()),
        Escaped(quoted_path(target)),
    ));
}

pub(crate) fn warn_of(warning: &RestoreWarning, epoch: Epoch, dry_run: bool, out: &mut Output) {
    match warning {
        RestoreWarning::TakenLate { objects } => out.warn(format_args!(
            "the snapshot has {} from after the epoch began: it was taken too late, so a node that resumes from it \
             processes some events twice and may crash; use a snapshot that was taken at the epoch boundary",
            counted(*objects, "object")
        )),
        RestoreWarning::Owner { path } => out.warn(format_args!(
            "cannot set the owner and group of the new files in {}, because this user is not permitted to: run \
             `sudo chown -R walrus:walrus {}`, with the node's user and group",
            Escaped(path.display()),
            Escaped(quoted_path(path))
        )),
        RestoreWarning::Database(warning) => out.warn(warning),
        RestoreWarning::Unread {
            family: "metadata",
            cause,
        } => out.warn(format_args!(
            "metadata of the previous database cannot be read completely either ({cause}): the node will not delete the \
             data of some expired blobs, and may fail when it reads metadata, which a restore does not replace; if it \
             fails, restore to a new directory",
        )),
        RestoreWarning::Unread { family, cause } => out.warn(format_args!(
            "{family} of the previous database cannot be read completely ({cause}): the node's blobs were listed from \
             the metadata column family instead, and its marks of invalid blobs are lost unless the snapshot or \
             --invalid-blobs has them",
        )),
        RestoreWarning::GoesBack { database, snapshot } => out.warn(format_args!(
            "the snapshot is from epoch {snapshot}, but the node was in epoch {database}: the node goes back by {}, and \
             must replay all later events before it is Active; use the snapshot of epoch {database} to avoid this",
            counted(database.0.saturating_sub(snapshot.0).into(), "epoch")
        )),
        RestoreWarning::NoInvalidBlobs => out.warn(format_args!(
            "no list of invalid blobs was given, and a version 1 snapshot does not record them: the node will keep requesting \
             their slivers, may not become active until they expire, and will differ from other nodes once format \
             version 2 is active; any healthy node's operator can create the list with `{}`",
            writing_command_of(epoch)
        )),
        RestoreWarning::OtherBlobs { known, found } => out.warn(format_args!(
            "only {found} of {known} sampled blobs of the node's database are in the snapshot, which may be from another \
             network: compare its content digest with other nodes before you start this node"
        )),
        RestoreWarning::StaleArtifact { path, renamed } => out.warn(format_args!(
            "{} {} renamed to {}, so that the node does not use it: it may come from wrong tables; remove it when the node \
             is Active",
            Escaped(path.display()),
            if dry_run { "would be" } else { "is" },
            Escaped(renamed.display())
        )),
        _ => {}
    }
}

/// What shows that a snapshot is the right one: a word for `--json`, and a sentence.
const fn describe_proof(proof: Option<Proof>, framing: Framing) -> (&'static str, &'static str) {
    match (proof, framing) {
        (Some(Proof::ExpectedBlobId), _) => (
            "blob_id",
            "every byte of the snapshot matches the expected blob ID",
        ),
        (Some(Proof::Certificate), _) => (
            "certificate",
            "every byte of the snapshot matches the blob ID certified by the committee",
        ),
        (Some(Proof::Chain), _) => (
            "chain",
            "every byte of the snapshot matches the blob ID certified on chain",
        ),
        (Some(Proof::ExpectedDigest), _) => ("digest", "the snapshot has the expected digest"),
        (Some(_), Framing::Sealed) => ("content", "the snapshot has the expected content digest"),
        (Some(_), Framing::Counted) => (
            "content",
            "the snapshot has the expected content digest, which covers its rows, but not its epoch and event cursor",
        ),
        (None, Framing::Sealed) => (
            "checksum",
            "the snapshot's checksum is valid, but no expected digest was given, so its origin is unknown",
        ),
        (None, Framing::Counted) => (
            "nothing",
            "the snapshot has no checksum and no expected digest was given, so corrupt values cannot be detected; compare \
             its content digest with other nodes",
        ),
    }
}

impl RestoreResult {
    /// The result of a restore that did `action`, or would do it in a dry run.
    fn new(run: &RestoreRun, action: Action, report: &Report, blobs: BlobCounts) -> Self {
        let (word, would) = match action {
            Action::Create => ("create", "create the database"),
            Action::Replace => ("replace", "replace the blob info tables of"),
            _ => ("nothing", "it already has these tables"),
        };
        let snapshot = &snapshot(report);
        let proof = run.proof(report);
        let (proven_by, mut described) = describe_proof(proof, snapshot.header.framing());
        let expect = &run.expect;
        if proof.is_none() && (expect.expect_digest.is_some() || expect.expect_content.is_some()) {
            described = "the snapshot does not have the expected digest";
        }
        let kept = restore::kept(&report.target);
        // After an interrupted run replaced the tables, this one only finds the database that was kept.
        let is_kept = run.keep_old && (action == Action::Replace || kept.exists());
        let is_restored = !run.dry_run && action != Action::Nothing;
        Self {
            snapshot: snapshot.into(),
            db: report.target.display().to_string(),
            action: word,
            dry_run: run.dry_run,
            previous_db: is_kept.then(|| kept.display().to_string()),
            needed_bytes: run.needed,
            free_bytes: run.free,
            proven_by,
            findings: Vec::new(),
            restored: is_restored.then(|| Restored {
                tables: report.families.clone(),
                aggregate: report.aggregate,
                blobs,
                event_id: report.event_id,
                next_event_index: report.next_event_index,
                ended_objects: report.ended_objects,
                deleted_objects: report.deleted_objects,
                contradictory_objects: report.contradictory_objects,
            }),
            seconds: run.seconds,
            would,
            proof: described,
            has_cursor: report.next_event_index.is_some(),
            warnings: 0,
        }
    }

    fn write_plan(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (db, needed) = (Escaped(&self.db), bytes(self.needed_bytes));
        let free = self.free_bytes.map_or_else(|| "unknown".to_owned(), bytes);
        let would = self.would;
        if self.action == "nothing" {
            writeln!(f, "would change nothing in {db}: {would}")?;
        } else {
            writeln!(f, "would {would} {db}: about {needed} needed, {free} free")?;
        }
        if let Some(kept) = &self.previous_db {
            let kept = Escaped(kept);
            writeln!(f, "the previous database would be kept as {kept}")?;
        } else if self.action == "replace" {
            writeln!(
                f,
                "its previous tables would be removed when the node starts; --keep-old keeps the previous database"
            )?;
        }
        let passed = preflight_passed(self.warnings);
        match (self.findings.is_empty(), self.has_cursor) {
            (true, true) => f.write_str(&passed),
            (true, false) => write!(f, "{passed}, but no node can resume from the result"),
            (false, _) => f.write_str("preflight failed"),
        }
    }

    fn write_restored(&self, restored: &Restored, f: &mut Formatter<'_>) -> fmt::Result {
        for family in &restored.tables {
            let noun = if family.rows == 1 { "row" } else { "rows" };
            writeln!(f, "  {:27} {:>12} {noun}", family.name, family.rows)?;
        }
        let objects = counted(restored.aggregate.objects, "object");
        writeln!(f, "aggregate_blob_info: rebuilt from {objects}")?;
        let (blobs, old) = (&restored.blobs, restored.blobs.without_objects);
        write!(
            f,
            "blobs: {} certified, whose missing slivers the node will fetch; {} known to be invalid",
            blobs.certified, blobs.invalid
        )?;
        if old > 0 {
            write!(
                f,
                "; {old} only in the previous database (expired, or newer than the snapshot)"
            )?;
        }
        writeln!(f)?;
        if let (Some(event), Some(next)) = (restored.event_id, restored.next_event_index) {
            let (seq, tx) = (event.event_seq, event.tx_digest);
            writeln!(
                f,
                "event cursor: the node resumes at event index {next} and replays the epoch change (event ID {tx}:{seq})"
            )?;
        }
        let times = &self.seconds;
        let total = times.preflight + times.build + times.aggregate + times.install;
        writeln!(
            f,
            "restored {} in {}: read and built in {}, aggregated in {}, installed and read back in {}",
            Escaped(&self.db),
            seconds(total),
            seconds(times.build),
            seconds(times.aggregate),
            seconds(times.install),
        )?;
        f.write_str(if self.has_cursor {
            "next: start the node, wait until its status is Active (`nodeStatus` in https://<NODE>:9185/v1/health), and \
             run `blob-snapshot status` after the next epoch boundary"
        } else {
            "next: to make a node resume from these tables, restore again with --replace-tables and the event cursor"
        })
    }
}

impl Display for RestoreResult {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n{}", self.snapshot, self.proof)?;
        if let Some(marks) = self.snapshot.counts.invalid_blobs {
            writeln!(f, "the snapshot records {}", counted(marks, "invalid blob"))?;
        }
        if let (false, Some(kept)) = (self.dry_run, &self.previous_db) {
            let kept = Escaped(kept);
            match self.restored {
                Some(_) => writeln!(
                    f,
                    "the previous database is kept as {kept}; delete it when the node is Active, because it uses more disk space every day"
                ),
                None => writeln!(
                    f,
                    "{kept} existed before this run: check what it contains before you go back to it"
                ),
            }?;
        }
        match &self.restored {
            _ if self.dry_run => self.write_plan(f),
            Some(restored) => self.write_restored(restored, f),
            None => write!(
                f,
                "{} already has exactly these tables; nothing was changed",
                Escaped(&self.db)
            ),
        }
    }
}
