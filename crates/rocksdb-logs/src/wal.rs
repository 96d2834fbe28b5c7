//! Checks that a database has all its write-ahead logs, and scans their contents.
//!
//! A scan reads each log once. It finds corrupt records, and *gaps*: writes that are missing
//! between valid records. It also computes where a repair must truncate the logs, and can build an
//! *extract*: a copy of the logs with only the writes of some column families.
//!
//! A repair that leaves a gap records the sizes of the logs in the manifest. The gap is then
//! *accepted*, and is not reported while the logs have those sizes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::accepted::LogSizes;
use crate::batch::Keep;
use crate::error::{WalError, io_error};
use crate::extract::{Extract, Extractor};
use crate::files::{
    OpenFile, has_only_failed_starts, log_name, opened_for_writing, reported_logs, wal_files,
};
use crate::later_logs::{LaterLogReader, LaterLogs, ValidPart};
use crate::logs::{WalSummary, WalVerifier};
use crate::manifest::{Manifest, read_manifest};

/// The write-ahead logs of a database.
#[derive(Debug)]
pub struct Wal {
    dir: PathBuf,
    logs: BTreeMap<u64, LogFile>,
}

#[derive(Debug)]
struct LogFile {
    path: PathBuf,
    /// `None` if the log is opened only while it is read.
    open: Option<OpenFile>,
}

impl LogFile {
    fn length(&self) -> Result<u64, WalError> {
        match &self.open {
            Some(open) => Ok(open.length),
            None => Ok(fs::metadata(&self.path)
                .map_err(io_error(&self.path))?
                .len()),
        }
    }

    /// Calls `read` with the contents of the log, and `on_read` with the length of each read.
    fn read_with(
        &self,
        on_read: &dyn Fn(u64) -> io::Result<()>,
        read: impl FnOnce(&mut dyn Read) -> Result<(), WalError>,
    ) -> Result<(), WalError> {
        let file = match &self.open {
            Some(open) => open,
            None => &OpenFile::open(&self.path)?,
        };
        let source = file.reader();
        read(&mut Observed { source, on_read })
    }
}

/// The results of one pass over the WAL.
#[derive(Debug)]
#[non_exhaustive]
pub struct Scan {
    /// A summary of the logs, or their first fault. [`verify_wals`] returns the same.
    pub verified: Result<WalSummary, WalError>,
    /// The writes that are dropped because a record is corrupt or incomplete.
    pub loss: Option<Loss>,
    /// The sizes of the logs without those writes.
    pub remaining: LogSizes,
    /// The remaining writes of the wanted column families. `None` if no family is wanted, or if
    /// only RocksDB can decode the logs, for example because they are compressed.
    pub extract: Option<Extract>,
}

/// The part of the WAL that is dropped, which starts with a corrupt or incomplete record.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Loss {
    /// The number of the log that has the record.
    pub log: u64,
    /// Whether the only fault is that the last record is incomplete.
    pub is_torn_tail: bool,
    /// The cuts of the damaged log and of all later logs. An intact log may keep its length.
    pub cuts: Vec<Cut>,
    /// Whether writes in later logs remain, so that the cuts leave a gap.
    pub keeps_later_writes: bool,
}

/// How to truncate a log so that it has only valid records.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Cut {
    /// The log.
    pub path: PathBuf,
    /// Its length when it was read.
    pub from: u64,
    /// Its new length.
    pub to: u64,
}

/// Where a corrupt or incomplete record starts.
#[derive(Clone, Copy)]
struct Position {
    log: u64,
    offset: u64,
}

impl Wal {
    /// Lists the logs of the database in `dir`, which no process writes to.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read, or a log has an invalid name.
    pub fn list(dir: &Path) -> Result<Self, WalError> {
        let logs = wal_files(dir)?
            .into_iter()
            .map(|(number, path)| (number, LogFile { path, open: None }))
            .collect();
        let dir = dir.to_path_buf();
        Ok(Self { dir, logs })
    }

    /// The logs of a running node, up to their present lengths.
    pub(crate) fn of_open_logs(
        dir: &Path,
        files: BTreeMap<u64, (PathBuf, File)>,
    ) -> Result<Self, WalError> {
        let mut logs = BTreeMap::new();
        // Note the length of the newest log first. Once a log has a record, all older logs are
        // complete, so this order leaves no gap between the logs.
        for (number, (path, file)) in files.into_iter().rev() {
            let open = Some(OpenFile::new(file).map_err(io_error(&path))?);
            logs.insert(number, LogFile { path, open });
        }
        let dir = dir.to_path_buf();
        Ok(Self { dir, logs })
    }

    pub(crate) fn drop_logs_after(&mut self, last: u64) {
        self.logs.retain(|number, _| *number <= last);
    }

    pub(crate) fn open_logs(&self) -> impl Iterator<Item = (&PathBuf, &File)> {
        let logs = self.logs.values();
        logs.filter_map(|log| Some((&log.path, &log.open.as_ref()?.file)))
    }

    /// The number of bytes that [`Self::scan`] reads. A log that cannot be read counts as empty.
    #[must_use]
    pub fn size(&self, manifest: &Manifest) -> u64 {
        let logs = self.logs.range(manifest.first_log()..);
        logs.filter_map(|(_, log)| log.length().ok()).sum()
    }

    /// Reads the logs once: verifies them as [`verify_wals`] does, and extracts the writes of the
    /// column `families`. Calls `on_read` with the length of each read, and stops if that call
    /// fails.
    ///
    /// # Errors
    ///
    /// Only [`WalError::Io`]. Faults of the logs are in [`Scan::verified`].
    pub fn scan(
        &self,
        manifest: &Manifest,
        families: &[(&str, Keep)],
        on_read: &dyn Fn(u64) -> io::Result<()>,
    ) -> Result<Scan, WalError> {
        self.scan_with(manifest, families, LaterLogs::Discard, on_read)
    }

    /// Like [`Self::scan`], but with a choice of what happens to the logs after a corrupt log.
    ///
    /// # Errors
    ///
    /// Only [`WalError::Io`]. Faults of the logs are in [`Scan::verified`].
    pub fn scan_with(
        &self,
        manifest: &Manifest,
        families: &[(&str, Keep)],
        later_logs: LaterLogs,
        on_read: &dyn Fn(u64) -> io::Result<()>,
    ) -> Result<Scan, WalError> {
        let mut pass = Pass {
            manifest,
            verifier: WalVerifier::of_database(&self.dir, manifest),
            extractor: Extractor::new(manifest, families),
            first_path: None,
            corrupt: None,
            batches: BTreeMap::new(),
        };
        let mut logs = self.logs.range(manifest.first_log()..);
        let result = logs.try_for_each(|(number, log)| {
            log.read_with(on_read, |source| pass.read_log(*number, &log.path, source))
        });
        let mut result = match result {
            Ok(()) => pass.finish(),
            Err(error @ WalError::Io { .. }) => return Err(error),
            Err(damage) => Err(damage),
        };

        // Determine which parts of the logs a repair would keep, and which it would lose.
        let mut parts = pass.valid_parts();
        if let Some(corrupt) = pass.corrupt
            && later_logs == LaterLogs::Keep
        {
            parts.extend(self.read_later_logs(&mut pass, corrupt, on_read)?);
        }
        let remaining = self.sizes_of(&parts)?;
        let is_torn_tail = matches!(result, Err(WalError::TornTail { .. }));
        let loss = pass
            .corrupt
            .map(|corrupt| self.loss(corrupt.log, &parts, is_torn_tail));

        let mut extract = pass.extractor.finish();
        if let (Some(extract), Some(corrupt)) = (&mut extract, pass.corrupt)
            && later_logs == LaterLogs::Discard
        {
            // RocksDB must notice the corruption in the extract, as it would in the original log.
            extract.end_with_torn_record(corrupt.log);
        }

        if let Some(accepted) = &manifest.accepted_logs {
            let first_log = manifest.first_log();
            if accepted.matches(&remaining, first_log) {
                // The logs are unchanged since a repair, so ignore their gaps. `result` can hold a
                // gap too, if the logs end before the last flushed write.
                pass.verifier.gap = None;
                if let Err(WalError::SequenceGap { .. }) = result {
                    result = Ok(());
                }
            } else if result.is_ok()
                && let Some(number) = accepted.find_shortened(&remaining, first_log)
            {
                // This log has lost writes since the repair. Report that instead of an earlier,
                // accepted gap.
                pass.verifier.gap = Some(self.missing_log(number, &manifest.path));
            }
        }

        // The pass continues after a gap, as RocksDB does, but stops at other faults. So if there
        // is a gap, it is the first fault.
        let verified = match pass.verifier.gap.take() {
            Some(gap) => Err(gap),
            None => result.map(|()| pass.verifier.finish()),
        };
        Ok(Scan {
            verified,
            loss: loss.transpose()?,
            remaining,
            extract,
        })
    }

    /// Continues the `pass` after the log that is `corrupt`. Returns the parts that can be kept.
    fn read_later_logs(
        &self,
        pass: &mut Pass<'_>,
        corrupt: Position,
        on_read: &dyn Fn(u64) -> io::Result<()>,
    ) -> Result<BTreeMap<u64, ValidPart>, WalError> {
        let extractor = &mut pass.extractor;
        let mut reader = LaterLogReader::new(pass.verifier.summary.last_sequence);
        for (number, log) in self.logs.range(corrupt.log..).skip(1) {
            log.read_with(on_read, |source| {
                reader.read(*number, &log.path, source, extractor)
            })?;
        }

        if let Some(parts) = reader.finish()
            && extractor.has_extract()
        {
            return Ok(parts);
        }
        extractor.discard_after(corrupt.log);
        Ok(BTreeMap::new())
    }

    /// The length of the log `number` if only these `parts` of the logs remain.
    fn remaining_length(
        &self,
        number: u64,
        parts: &BTreeMap<u64, ValidPart>,
    ) -> Result<u64, WalError> {
        match parts.get(&number) {
            None => Ok(0),
            Some(ValidPart { end: Some(end), .. }) => Ok(*end),
            Some(ValidPart { end: None, .. }) => self.logs[&number].length(),
        }
    }

    fn sizes_of(&self, parts: &BTreeMap<u64, ValidPart>) -> Result<LogSizes, WalError> {
        let mut sizes = LogSizes::default();
        for (number, part) in parts {
            let bytes = self.remaining_length(*number, parts)?;
            sizes.insert(*number, bytes, part.batches);
        }
        Ok(sizes)
    }

    /// The loss if the log `corrupt` and all later logs are reduced to these `parts`.
    fn loss(
        &self,
        corrupt: u64,
        parts: &BTreeMap<u64, ValidPart>,
        is_torn_tail: bool,
    ) -> Result<Loss, WalError> {
        let mut cuts = Vec::new();
        for (number, log) in self.logs.range(corrupt..) {
            cuts.push(Cut {
                path: log.path.clone(),
                from: log.length()?,
                to: self.remaining_length(*number, parts)?,
            });
        }

        let keeps_later_writes = parts
            .iter()
            .any(|(number, part)| *number > corrupt && part.batches > 0);
        Ok(Loss {
            log: corrupt,
            is_torn_tail,
            cuts,
            keeps_later_writes,
        })
    }

    /// Whether the logs have the lengths that a repair recorded in the `manifest`.
    fn has_accepted_lengths(&self, manifest: &Manifest) -> Result<bool, WalError> {
        let Some(accepted) = &manifest.accepted_logs else {
            return Ok(false);
        };
        let mut current = LogSizes::default();
        for (number, log) in &self.logs {
            // Only lengths are compared, so the number of batches does not matter.
            current.insert(*number, log.length()?, 0);
        }
        Ok(accepted.matches_lengths(&current, manifest.first_log()))
    }

    /// Fails if a log is missing that the `manifest` needs, or that is among the `mentioned_logs`
    /// of RocksDB's info log, the text file `LOG`.
    pub(crate) fn require_complete(
        &self,
        manifest: &Manifest,
        mentioned_logs: &BTreeSet<u64>,
    ) -> Result<(), WalError> {
        if self.has_accepted_lengths(manifest)? {
            return Ok(());
        }

        self.require_tracked_logs(manifest)?;
        self.require_needed_logs(manifest)?;
        for number in mentioned_logs.range(manifest.first_log()..) {
            if !self.logs.contains_key(number) {
                return Err(self.missing_log(*number, &self.dir.join("LOG")));
            }
        }
        Ok(())
    }

    /// Fails if a log whose synced size the `manifest` records is missing or shorter.
    fn require_tracked_logs(&self, manifest: &Manifest) -> Result<(), WalError> {
        for (number, synced_size) in &manifest.tracked_logs {
            // A log that was never synced may be gone after a crash (`WalSet::CheckWals`).
            let Some(expected) = *synced_size else {
                continue;
            };
            let Some(log) = self.logs.get(number) else {
                return Err(self.missing_log(*number, &manifest.path));
            };
            let got = log.length()?;
            if got < expected {
                return Err(WalError::ShortLog {
                    path: log.path.clone(),
                    manifest: manifest.path.clone(),
                    expected,
                    got,
                });
            }
        }
        Ok(())
    }

    /// Fails if a log is missing that RocksDB must replay according to the `manifest`.
    fn require_needed_logs(&self, manifest: &Manifest) -> Result<(), WalError> {
        let newest_log = self.logs.keys().next_back().copied();
        let mut needed = manifest.needed_logs(newest_log.unwrap_or(0));
        if let Some(evidence) = evidence_of_writes(&self.dir) {
            if self.logs.is_empty() {
                return Err(WalError::NoLog {
                    dir: self.dir.clone(),
                    witness: evidence,
                });
            }
        } else {
            // This is a checkpoint, which omits empty logs (`WalManager::GetSortedWalsOfType`). The
            // last log may have been empty, and so may a log that is older than the manifest.
            needed = needed.split_off(&(manifest.number + 1));
            needed.pop_last();
        }

        for number in needed {
            // A number below the manifest's file number is only a lower bound: any log between the
            // two numbers satisfies it. `Manifest::needed_logs` says why.
            let candidates = number..=manifest.number.max(number);
            if self.logs.range(candidates).next().is_none() {
                return Err(self.missing_log(number, &manifest.path));
            }
        }
        Ok(())
    }

    /// The error for the missing log `number`, which the file `mentioned_in` refers to.
    fn missing_log(&self, number: u64, mentioned_in: &Path) -> WalError {
        WalError::MissingLog {
            path: self.dir.join(log_name(number)),
            manifest: mentioned_in.to_path_buf(),
        }
    }
}

/// The name of a file which shows that a node has written to the database in `dir`.
fn evidence_of_writes(dir: &Path) -> Option<&'static str> {
    let name = opened_for_writing(dir)?;
    // A restore creates `LOCK` even in a database that it does not open.
    if name == "LOCK" || has_only_failed_starts(dir) {
        return None;
    }
    Some(name)
}

/// The state that a scan carries from one log to the next.
struct Pass<'a> {
    manifest: &'a Manifest,
    verifier: WalVerifier,
    extractor: Extractor<'a>,
    /// The path of the first log that was read.
    first_path: Option<PathBuf>,
    /// The last corrupt record. It is harmless if a later log starts with the next sequence number:
    /// RocksDB then recovered up to this record, and continued in that log.
    corrupt: Option<Position>,
    /// The number of valid batches in each log that was read.
    batches: BTreeMap<u64, u64>,
}

impl Pass<'_> {
    /// Reads the next log. An error ends the pass.
    fn read_log(&mut self, number: u64, path: &Path, source: impl Read) -> Result<(), WalError> {
        let manifest = self.manifest;
        let is_first = self.first_path.is_none();
        let first_path = self.first_path.get_or_insert_with(|| path.to_path_buf());
        let missing = |path: &Path| WalError::MissingLog {
            path: path.to_path_buf(),
            manifest: manifest.path.clone(),
        };

        let before = self.verifier.summary.clone();
        // The start of a record whose last fragment was not read.
        let mut unfinished_start = None;
        let batches = self.batches.entry(number).or_default();
        self.extractor.start_log(number);
        let result = self.verifier.read(path, number, source, |fragment| {
            unfinished_start = fragment.unfinished_record_start();
            *batches += u64::from(fragment.is_last);
            self.extractor.push(fragment);
        });

        // If this log proves the earlier damage harmless, the verifier clears that damage and
        // counts it in `uneven_ends`.
        let verifier = &mut self.verifier;
        let is_damage_resolved =
            verifier.summary.uneven_ends > before.uneven_ends && verifier.pending_damage.is_none();
        if is_damage_resolved {
            self.corrupt = None;
        }

        let is_empty = verifier.summary.batches == before.batches;
        match result {
            // Defer the error, because a later log may prove the damage harmless.
            Err(error @ WalError::Damaged { offset, .. }) if self.corrupt.is_none() => {
                let valid_bytes = unfinished_start.unwrap_or(offset);
                self.corrupt = Some(Position {
                    log: number,
                    offset: valid_bytes,
                });
                verifier.pending_damage = Some(error);

                // The verifier counts only intact logs, so add the valid part of this log.
                verifier.summary.files += 1;
                verifier.summary.bytes += valid_bytes;
                verifier.summary.batches += *batches;
            }
            // The log was emptied.
            Ok(()) if is_empty && manifest.log_must_have_record(number, is_first) => {
                if let Some(damage) = verifier.pending_damage.take() {
                    return Err(damage);
                }
                verifier.gap.get_or_insert_with(|| missing(path));
            }
            Ok(()) => {}
            Err(error) => return Err(error),
        }

        // If all earlier logs are empty, this log must continue where the table files end.
        // Otherwise the first log has lost the writes in between.
        let follows_empty_logs = !is_first && before.batches == 0;
        if follows_empty_logs
            && let Some(max_table_sequence) = manifest.max_table_sequence
            && let Some(first_in_logs) = verifier.summary.first_sequence
            && first_in_logs > max_table_sequence + 1
        {
            verifier.gap.get_or_insert_with(|| missing(first_path));
        }
        Ok(())
    }

    /// The valid part of each log, by number. Logs after a corrupt record are omitted.
    fn valid_parts(&self) -> BTreeMap<u64, ValidPart> {
        let mut parts = BTreeMap::new();
        for (&number, &batches) in &self.batches {
            if let Some(corrupt) = self.corrupt
                && corrupt.log == number
            {
                let end = Some(corrupt.offset);
                parts.insert(number, ValidPart { batches, end });
                break;
            }
            parts.insert(number, ValidPart { batches, end: None });
        }
        parts
    }

    /// Checks the end of the last log.
    fn finish(&mut self) -> Result<(), WalError> {
        match self.verifier.pending_damage.take() {
            None => self.verifier.require_flushed(self.manifest),
            Some(WalError::Damaged {
                path,
                offset,
                fault,
                ..
            }) if fault.is_end_of_file() => Err(WalError::TornTail {
                path,
                offset,
                fault,
            }),
            Some(damage) => Err(damage),
        }
    }
}

/// Reports each read of `source` to `on_read`.
struct Observed<'a, R> {
    source: R,
    on_read: &'a dyn Fn(u64) -> io::Result<()>,
}

impl<R: Read> Read for Observed<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        (self.on_read)(length as u64)?;
        Ok(length)
    }
}

/// Verifies the write-ahead logs of the database directory `dir` that RocksDB replays. Logs below
/// the smallest number that the manifest needs are ignored.
///
/// The rules are:
///
/// - Every record is intact. A file may end with zeroes, or with the rest of an older log whose
///   file RocksDB has reused.
/// - Every batch continues the sequence numbers of the previous batch, even across files.
/// - The logs reach the last write that was flushed to a table file, and no log was emptied.
///
/// A corrupt record is tolerated if the next log continues the sequence numbers of the last valid
/// batch: the database was recovered up to there and then written to again
/// (`DBImpl::RecoverLogFiles`). A directory without logs, such as a checkpoint, passes with an
/// empty summary.
///
/// # Errors
///
/// [`WalError`] for the first violation of these rules, or if the directory or a file cannot be
/// read.
pub fn verify_wals(dir: &Path) -> Result<WalSummary, WalError> {
    scan_directory(dir)?.verified
}

fn scan_directory(dir: &Path) -> Result<Scan, WalError> {
    // Without a readable manifest, all logs are scanned. Callers check the manifest separately.
    let manifest = read_manifest(dir).unwrap_or_default();
    let ignore_progress = |_| Ok(());
    Wal::list(dir)?.scan(&manifest, &[], &ignore_progress)
}

/// Removes an incomplete last record (a *torn tail*) from the last log in `dir`, which must be a
/// copy of a database. Other damage stays.
///
/// # Errors
///
/// If a file cannot be read or truncated.
pub fn cut_torn_tail(dir: &Path) -> Result<(), WalError> {
    let scan = match scan_directory(dir) {
        Ok(scan) => scan,
        Err(error @ WalError::Io { .. }) => return Err(error),
        Err(_) => return Ok(()),
    };
    if let Err(WalError::TornTail { .. }) = scan.verified
        && let Some(cut) = scan.loss.as_ref().and_then(|loss| loss.cuts.first())
    {
        let file = File::options().write(true).open(&cut.path);
        file.and_then(|file| file.set_len(cut.to))
            .map_err(io_error(&cut.path))?;
    }
    Ok(())
}

/// Refuses the database directory `dir` if it lacks a write-ahead log that `manifest` needs or that
/// RocksDB's info log mentions. [`verify_wals`] finds gaps between the logs that are there.
///
/// # Errors
///
/// [`WalError`] with what is missing, or if the directory cannot be read.
pub fn require_logs(dir: &Path, manifest: &Manifest) -> Result<(), WalError> {
    // Read the info log first. Otherwise it could mention a log that was created after the listing,
    // and that log would seem to be missing.
    let mentioned_logs = reported_logs(dir);
    Wal::list(dir)?.require_complete(manifest, &mentioned_logs)
}
