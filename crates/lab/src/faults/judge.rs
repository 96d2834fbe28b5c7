//! Checks a command's guarantees. The files after a fault, and again after a rerun, are compared
//! with the files from a run without a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use nix::sys::signal::Signal;
use snapshot_file::RestoreRecord;
use snapshot_file::naming::ArtifactName;
use snapshot_format::Epoch;

use super::commands::{ARTIFACTS, Command, Kind, Promise, STALE, STREAM, follow};
use super::supervise::{Exit, ITSELF, Operation, Run, TIME_LIMIT};
use super::syscalls::Class;
use super::worker::{Entry, FOREIGN, Tree, Worker};
use crate::node::families::Contents;
use crate::simulation::{EventStream, Oracle};

pub(crate) type Violations = Vec<String>;

/// The result of a command without a fault.
pub(crate) struct Reference {
    before: Tree,
    after: Tree,
    /// Its file operations, reads included.
    operations: Vec<Operation>,
    /// Digest of a restored database.
    pub(crate) digest: String,
    /// The column families of the old database that are not tables of a snapshot. A restore must
    /// not change them.
    pub(crate) others: Option<Contents>,
    /// How long `restore --replace-tables` takes when no system call is intercepted.
    pub(crate) duration: Duration,
}

impl Reference {
    /// Runs a command without a fault. Also returns any violations in that run.
    pub(crate) fn new(worker: &Worker<'_>, command: &Command) -> Result<(Self, Violations)> {
        let (name, promise) = (&command.name, command.promise);
        let replaces = promise == Promise::Replaced;
        let others = || replaces.then(|| worker.others()).transpose();
        worker.begin(command)?;
        let before = worker.tree()?;
        let others_before = if command.cuts_wal() {
            Some(worker.fixtures.damaged_wal.others.clone())
        } else {
            others()?
        };
        let ran = worker.command(command, Class::ALL, None)?;
        ensure!(ran.ended == Exit::Code(0), "{name}: {}", ran.last_line());
        let mut reference = Self {
            before,
            after: worker.tree()?,
            operations: ran.operations,
            digest: match promise {
                Promise::Replaced | Promise::NewDatabase => worker.digest()?,
                _ => String::new(),
            },
            others: others()?,
            duration: Duration::ZERO,
        };
        let mut broken = Violations::new();
        if reference.others != others_before {
            broken.push("rows or files of other column families changed".to_owned());
        }
        let may_change = |path: &Path| {
            let mut outputs = command.line.split(' ').chain(["db"]);
            matches!(promise, Promise::Chunks | Promise::Hook(_))
                || outputs.any(|name| path.starts_with(name))
        };
        let changed = reference.before.changed(&reference.after);
        let changed = changed.filter(|path| !may_change(path));
        broken.extend(changed.map(|path| format!("{} changed", path.display())));
        if replaces {
            worker.begin(command)?;
            let start = Instant::now();
            let ended = worker.killed(command, TIME_LIMIT)?.ended;
            ensure!(ended == Exit::Code(0), "{name}, not watched: {ended:?}");
            reference.duration = start.elapsed();
        }
        Ok((reference, broken))
    }

    /// The number of the command's operations to which this kind of fault applies.
    pub(crate) fn operations(&self, command: &Command, kind: Kind) -> usize {
        let (classes, fault) = kind.parts();
        let place = command.place(Some(&fault));
        let counts = |operation: &&Operation| {
            classes.contains(&operation.class) && operation.path.to_string_lossy().contains(place)
        };
        self.operations.iter().filter(counts).count()
    }
}

/// A command that ran with a fault, and the violations found so far.
pub(crate) struct Trial<'a> {
    pub(crate) worker: &'a Worker<'a>,
    pub(crate) reference: &'a Reference,
    pub(crate) command: &'a Command,
    pub(crate) kind: Kind,
    pub(crate) ran: &'a Run,
    pub(crate) broken: Violations,
}

impl Trial<'_> {
    /// Checks the command's guarantees, and returns the violations.
    pub(crate) fn judge(mut self) -> Result<Violations> {
        self.judge_end();
        match self.command.promise {
            Promise::Files | Promise::Chunks => self.judge_files()?,
            Promise::NewDatabase | Promise::Replaced => self.judge_database()?,
            Promise::Hook(mode) => self.judge_hook(mode)?,
            // `interleave` checks commands that only read.
            Promise::Answer => {}
        }
        Ok(self.broken)
    }

    fn require(&mut self, holds: bool, words: impl FnOnce() -> String) {
        self.broken.extend((!holds).then(words));
    }

    /// Reports a violation for each of these paths.
    fn forbid<'p>(&mut self, paths: impl Iterator<Item = &'p Path>, what: &str) {
        let words = paths.map(|path| format!("{} {what}", path.display()));
        self.broken.extend(words);
    }

    /// Requires a documented exit code, no panic, and no success after a sync of an output failed.
    fn judge_end(&mut self) {
        let (ran, kills) = (self.ran, self.kind.kills());
        let hook = matches!(self.command.promise, Promise::Hook(_));
        let is_known = match ran.ended {
            Exit::Signal(Signal::SIGKILL) => kills,
            Exit::Hangs => self.kind == Kind::Random,
            Exit::Code(0) => true,
            Exit::Code(3) => !hook,
            _ => false,
        };
        let panics = ["panicked at", "terminate called", "core dumped"];
        let panics = panics.iter().any(|words| ran.stderr.contains(words));
        let is_refused = self.is_refused();
        self.require(is_known || is_refused, || ran.last_line());
        self.require(!panics, || format!("panic: {}", ran.last_line()));
        if let Some(Operation {
            name: "fsync" | "fdatasync",
            path,
            inode: Some(inode),
            ..
        }) = &ran.hit
            && !(kills || hook)
            && ran.ended == Exit::Code(0)
        {
            // A restore is complete without the snapshot that it keeps, and warns if that is lost.
            // The sync of `db` makes a new directory for that snapshot durable.
            let is_kept_snapshot =
                path.ends_with("db") || path.ancestors().any(|dir| dir.ends_with(STALE));
            let is_warned = is_kept_snapshot && ran.stderr.contains("cannot keep the snapshot")
                // The cleanup begins when the switch is durable.
                || ran.stderr.contains("the cleanup failed");
            let is_output = self.is_output(*inode) && !is_warned;
            self.require(!is_output, || {
                format!("success although the sync of {} failed", path.display())
            });
        }
    }

    /// Whether the hook failed to start after an injected EACCES. That is allowed, because it tests
    /// for hard links at startup.
    fn is_refused(&self) -> bool {
        let refusal = "cannot make the hook for blob info snapshots";
        let is_refused = self.ran.ended == Exit::Code(1) && self.ran.stderr.contains(refusal);
        self.kind == Kind::Eacces && is_refused
    }

    /// Whether the file with this inode number is an output of the command, or the output's
    /// directory.
    fn is_output(&self, inode: u64) -> bool {
        let case = self.worker.case();
        let paths = self.reference.after.0.keys();
        let mut paths = paths.map(|path| case.join(path)).chain([case.clone()]);
        paths.any(|path| {
            let found = path.symlink_metadata();
            found.is_ok_and(|found| found.ino() == inode)
        })
    }

    /// Requires that each output is complete or unchanged, and that a rerun creates all outputs.
    fn judge_files(&mut self) -> Result<()> {
        let Reference { before, after, .. } = self.reference;
        let (now, ran) = (self.worker.tree()?, self.ran);
        let outputs: BTreeSet<&Path> = before.differences(after).collect();
        let is_set = self.command.promise == Promise::Chunks;
        let others = before.changed(&now).filter(|path| !outputs.contains(path));
        self.forbid(others, "changed");
        for &output in &outputs {
            let found = now.0.get(output);
            let is_new = found == after.0.get(output);
            let is_old = found == before.0.get(output) || is_set && found.is_none();
            // If `report` cannot read an input, it still writes a complete page that names the
            // input.
            let is_page = |page: &[u8]| page.trim_ascii_end().ends_with(b"</html>");
            let names_input = self.kind == Kind::Read
                && ran.ended == Exit::Code(3)
                && now.bytes(output).is_some_and(is_page);
            let output = output.display();
            self.require(is_new || is_old || names_input, || match found {
                Some(_) => format!("{output} is neither the old one nor the new one"),
                None => format!("{output} is gone"),
            });
            self.require(is_new || ran.ended != Exit::Code(0), || {
                format!("success without {output}")
            });
        }
        if is_set {
            self.judge_mixture(&now)?;
            let is_whole = holds(&now, before, &outputs) || holds(&now, after, &outputs);
            self.require(is_whole, || {
                "neither the old set nor the new one is there in whole, whatever the names".into()
            });
        }
        if now == *before || now == *after {
            return Ok(());
        }
        let exists = outputs.iter().any(|output| now.0.contains_key(*output));
        let mut line = self.command.line.clone();
        if exists && !line.contains(" --force") {
            line += " --force";
        }
        let program = &self.worker.fixtures.blob_snapshot;
        if self.succeeds("the same command again", program, &line)? {
            let what = "is left, missing or wrong after the same command again";
            self.forbid(self.worker.tree()?.differences(after), what);
        }
        Ok(())
    }

    /// Runs a program that must succeed, and returns whether it did.
    fn succeeds(&mut self, what: &str, program: &Path, line: &str) -> Result<bool> {
        let ran = self.worker.run(program, line)?;
        let succeeded = ran.ended == Exit::Code(0);
        self.require(succeeded, || format!("{what}: {}", ran.last_line()));
        Ok(succeeded)
    }

    /// Requires that `join` rejects every set that mixes old and new chunks.
    fn judge_mixture(&mut self, now: &Tree) -> Result<()> {
        // Group the chunks by the total in their names, such as 3 in `out.chunk-0-of-3.bin`.
        let mut sets: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for name in now.0.keys().filter_map(|path| path.to_str()) {
            if let Some((_, place)) = name.split_once("chunk-")
                && let Some((_, count)) = place.split_once("-of-")
                && !name.contains('/')
            {
                sets.entry(count).or_default().push(name);
            }
        }
        for (count, set) in sets {
            let is_of = |tree: &Tree| {
                let mut paths = set.iter().map(Path::new);
                paths.all(|path| now.0.get(path) == tree.0.get(path))
            };
            if is_of(&self.reference.before) || is_of(&self.reference.after) {
                continue;
            }
            let join = format!("join {} -o ../joined.bin -f", set.join(" "));
            let program = &self.worker.fixtures.blob_snapshot;
            let joins = self.worker.run(program, &join)?.ended == Exit::Code(0);
            self.require(!joins, || {
                format!("the chunks of {count} join to a snapshot that is neither")
            });
        }
        Ok(())
    }

    /// Requires that the database is complete or unchanged, and that a rerun completes it.
    fn judge_database(&mut self) -> Result<()> {
        let Reference { before, after, .. } = self.reference;
        let (worker, replaces) = (self.worker, self.command.promise == Promise::Replaced);
        let now = worker.tree()?;
        let (db, current) = (Path::new("db"), Path::new("db/CURRENT"));
        let is_old = now.0.get(current) == before.0.get(current);
        let damaged = &worker.fixtures.damaged_wal;
        let cuts_wal = self.command.cuts_wal();
        let is_cut = cuts_wal && now.bytes(&damaged.log) == Some(&damaged.intact_part);
        let is_failure = self.ran.ended != Exit::Code(0);
        if is_old {
            self.require(is_failure, || "success, and nothing was done".into());
            self.require(!is_cut, || {
                "a node can start on old tables and a gap".into()
            });
        } else if cuts_wal && !is_cut {
            // The cut follows the switch. Until then, RocksDB must keep a node from starting.
            self.require(is_failure, || "success, and the log is not cut".into());
            let is_refused = worker.others().is_err();
            self.require(is_refused, || "RocksDB accepts the corrupt log".into());
        } else {
            self.judge_rows("the database that is there");
        }
        let is_stale = |path: &&Path| path.parent() == Some(STALE.as_ref());
        let stale = before
            .0
            .keys()
            .map(PathBuf::as_path)
            .filter(is_stale)
            .collect();
        self.require(holds(&now, before, &stale), || {
            "a stale snapshot is lost".into()
        });
        let kept = stale
            .into_iter()
            .filter(|path| !is_old && now.0.contains_key(*path));
        self.forbid(kept, "is stale, but has its name next to the new tables");
        // After a power failure either `CURRENT` can be the durable one, so the files of both
        // databases must stay: only a node may remove old ones.
        let must_stay = |path: &&Path| *path != current && (replaces || !path.starts_with(db));
        let is_cut_log = |path: &&Path| is_cut && *path == damaged.log;
        let changed = before
            .changed(&now)
            .filter(|path| !is_stale(path) && !is_cut_log(path));
        self.forbid(changed.filter(must_stay), "changed");
        if now == *before {
            return Ok(());
        }
        let again = worker.command(self.command, &[Class::Sync], None)?;
        let succeeds = again.ended == Exit::Code(0);
        self.require(succeeds, || {
            format!("the same command again: {}", again.last_line())
        });
        if !succeeds {
            return Ok(());
        }
        if let Some(hit) = &self.ran.hit
            && (hit.class == Class::Sync && hit.path.is_dir())
            && !(is_old || self.kind.kills())
        {
            let is_synced = again.operations.iter().any(|sync| sync.path == hit.path);
            self.require(is_synced, || {
                format!("the same command again did not sync {}", hit.path.display())
            });
        }
        self.judge_rows("after the same command again the database");
        // Files outside the database must match the run without a fault, and no temporary file may
        // be left.
        let is_wrong = |path: &&Path| {
            let is_left = path.to_string_lossy().contains("restore");
            !path.starts_with(db) || *path == db || is_left || is_stale(path)
        };
        let interrupted = now;
        let now = worker.tree()?;
        let what = "is left or changed after the same command again";
        // The copy of the restore's record must exist, but it contains the time of its run.
        let is_record_in_both = |path: &&Path| {
            path.to_string_lossy().contains(RestoreRecord::FILE)
                && now.0.contains_key(*path)
                && after.0.contains_key(*path)
        };
        // A rerun that finds the log uncut replaces the tables once more, so they get other IDs.
        let has_other_ids = cuts_wal && !is_old && !is_cut;
        let is_renamed = |path: &&Path| has_other_ids && name_without_ids(path).is_some();
        let differences = now.differences(after).filter(is_wrong);
        let differences = differences.filter(|path| !is_record_in_both(path) && !is_renamed(path));
        self.forbid(differences, what);
        if has_other_ids {
            let expected: BTreeSet<_> = before.differences(after).map(name_without_ids).collect();
            let found: BTreeSet<_> = (interrupted.differences(&now))
                .filter(|path| now.0.contains_key(*path))
                .map(name_without_ids)
                .collect();
            self.require(found == expected, || {
                format!("the same command again recorded {found:?}, not {expected:?}")
            });
        }
        self.succeeds("check", &worker.fixtures.blob_snapshot, "check --db db")?;
        if replaces {
            let line = "node db write flush";
            self.succeeds("a node does not start", ITSELF.as_ref(), line)?;
        }
        Ok(())
    }

    /// Requires that the database has the snapshot's digest, and that its other column families are
    /// unchanged.
    fn judge_rows(&mut self, what: &str) {
        let Reference { digest, others, .. } = self.reference;
        let found = self.worker.digest();
        let is_right = found.as_ref().is_ok_and(|found| found == digest);
        self.require(is_right, || {
            format!("{what} has digest {found:?}, not {digest}")
        });
        if let Some(expected) = others {
            let found = self.worker.others();
            let is_same = found.as_ref().is_ok_and(|found| found == expected);
            self.require(is_same, || {
                format!("{what} has other column families than before: {found:?}, not {expected:?}")
            });
        }
    }

    /// Requires that the node reaches its last event, that a valid artifact stays until a newer one
    /// is complete, and that all artifacts are as the model expects after a restart.
    fn judge_hook(&mut self, mode: &str) -> Result<()> {
        let may_end = self.kind.kills() || self.is_refused();
        let has_ended = self.ran.stdout.contains(r#""what":"ended""#);
        self.require(may_end || has_ended, || {
            "the node did not get to its last event".into()
        });
        let now = self.worker.tree()?;
        let (good, found) = (finished(&self.reference.before), finished(&now));
        for (name, content) in &good {
            let is_replaced = found.keys().any(|found| found.epoch > name.epoch);
            self.require(is_replaced || found.get(name) == Some(content), || {
                format!("{name} is gone or changed, and nothing newer is there")
            });
        }
        let epochs = good.keys().chain(found.keys()).map(|name| name.epoch);
        let newest = epochs.max().unwrap_or(Epoch(0));
        let stream = EventStream {
            epochs: STREAM.epochs + 2,
            ..STREAM
        };
        let oracle = Oracle::new(stream).map_err(|error| anyhow!("{error}"))?;
        // First the node only starts again. Then it also processes one more epoch.
        for (epochs, least) in [(0, newest), (stream.epochs, Epoch(newest.0 + 1))] {
            let started = format!("started again with {epochs} epochs");
            let program = &self.worker.fixtures.reference_node;
            if !self.succeeds(&started, program, &follow(mode, epochs, "node"))? {
                return Ok(());
            }
            match oracle.check(&self.worker.case().join("node")) {
                Err(finding) => self.require(false, || format!("{started}: {finding}")),
                Ok(names) => self.require(names.iter().any(|name| name.epoch >= least), || {
                    format!("{started}, only {names:?} is there")
                }),
            }
            let foreign = self.worker.case().join(ARTIFACTS).join(FOREIGN);
            self.require(foreign.exists(), || {
                "a file of somebody else is gone".into()
            });
        }
        Ok(())
    }
}

/// Whether `now` contains each file that `other` has at one of these paths, possibly under another
/// name.
fn holds(now: &Tree, other: &Tree, outputs: &BTreeSet<&Path>) -> bool {
    let mut wanted = outputs.iter().filter_map(|path| other.bytes(path));
    wanted.all(|wanted| now.0.keys().any(|path| now.bytes(path) == Some(wanted)))
}

/// The entries of a directory that have the name of a finished checkpoint or snapshot, each with
/// its files.
fn finished(tree: &Tree) -> BTreeMap<ArtifactName, Vec<(&PathBuf, &Entry)>> {
    let mut finished: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (path, entry) in &tree.0 {
        let below = path.strip_prefix(ARTIFACTS).ok();
        let name = below.and_then(|below| below.iter().next()?.to_str());
        let name = name.and_then(ArtifactName::parse);
        if let Some(name) = name.filter(|name| !name.unfinished) {
            finished.entry(name).or_default().push((path, entry));
        }
    }
    finished
}

/// For a record of a restore whose name ends with the IDs of column families, the name's start.
fn name_without_ids(path: &Path) -> Option<&str> {
    let name = path.strip_prefix(STALE).ok()?.to_str()?;
    let (start, _ids) = name.split_once('-')?;
    [RestoreRecord::FILE, "MARKS_MISSING"]
        .contains(&start)
        .then_some(start)
}
