//! The write-ahead logs of one database: whether one is missing, and one pass over all of them.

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

    /// Calls `read` with the contents of the log, and reports each piece to `on_read`.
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
    /// The contents of the logs, or their first fault, as from [`verify_wals`].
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
        // The newest log comes first. Once it has a record, all older logs are complete.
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
    /// column `families`. Calls `on_read` with the length of each piece, and ends if that fails.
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

    /// As [`Self::scan`], with a choice of what happens to the logs after a corrupt log.
    ///
    /// # Errors
    ///
    /// As [`Self::scan`].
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
        let read = logs.try_for_each(|(number, log)| {
            log.read_with(on_read, |source| pass.read_log(*number, &log.path, source))
        });
        let mut read = match read {
            Err(error @ WalError::Io { .. }) => return Err(error),
            read => read.and_then(|()| pass.finish()),
        };

        let mut parts = pass.valid_parts();
        if let Some(corrupt) = pass.corrupt
            && later_logs == LaterLogs::Keep
        {
            parts.extend(self.read_later_logs(&mut pass, corrupt, on_read)?);
        }
        let remaining = self.sizes_of(&parts)?;
        let is_torn_tail = matches!(read, Err(WalError::TornTail { .. }));
        let loss = pass
            .corrupt
            .map(|corrupt| self.loss(corrupt.log, &parts, is_torn_tail));

        let mut extract = pass.extractor.finish();
        if let (Some(extract), Some(corrupt)) = (&mut extract, pass.corrupt)
            && later_logs == LaterLogs::Discard
        {
            extract.end_with_torn_record(corrupt.log);
        }

        if let Some(accepted) = &manifest.accepted_logs {
            let first = manifest.first_log();
            if accepted.matches(&remaining, first) {
                pass.verifier.gap = None;
                // `Pass::finish` reports a gap between the last log and the table files in this
                // way.
                if let Err(WalError::SequenceGap { .. }) = read {
                    read = Ok(());
                }
            } else if read.is_ok()
                && let Some(number) = accepted.find_shortened(&remaining, first)
            {
                // This is the new damage. An accepted gap before it would be misleading.
                pass.verifier.gap = Some(WalError::MissingLog {
                    path: self.dir.join(log_name(number)),
                    manifest: manifest.path.clone(),
                });
            }
        }

        // The pass continues after a gap, as RocksDB does, so a gap precedes any other fault.
        let verified = match pass.verifier.gap.take() {
            Some(gap) => Err(gap),
            None => read.map(|()| pass.verifier.finish()),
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

    /// Whether the logs have the lengths with which a repair has left them.
    fn has_accepted_lengths(&self, manifest: &Manifest) -> Result<bool, WalError> {
        let Some(accepted) = &manifest.accepted_logs else {
            return Ok(false);
        };
        let mut present = LogSizes::default();
        for (number, log) in &self.logs {
            present.insert(*number, log.length()?, 0);
        }
        Ok(accepted.matches_lengths(&present, manifest.first_log()))
    }

    /// As [`require_logs`]. `mentioned` has the logs that RocksDB's info log mentions.
    pub(crate) fn require(
        &self,
        manifest: &Manifest,
        mentioned: &BTreeSet<u64>,
    ) -> Result<(), WalError> {
        if self.has_accepted_lengths(manifest)? {
            return Ok(());
        }

        let dir = &self.dir;
        let missing = |number, witness: &Path| WalError::MissingLog {
            path: dir.join(log_name(number)),
            manifest: witness.to_path_buf(),
        };
        for (number, synced) in &manifest.tracked_logs {
            // A log that was never synced may be gone after a crash (`WalSet::CheckWals`).
            let Some(expected) = *synced else { continue };
            let log = self.logs.get(number);
            let log = log.ok_or_else(|| missing(*number, &manifest.path))?;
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

        let newest = self.logs.keys().next_back().copied();
        let mut needed = manifest.needed_logs(newest.unwrap_or(0));
        let shows_writes = |name: &&str| *name != "LOCK" && !has_only_failed_starts(dir);
        match opened_for_writing(dir).filter(shows_writes) {
            Some(witness) if newest.is_none() => {
                let dir = dir.clone();
                return Err(WalError::NoLog { dir, witness });
            }
            Some(_) => {}
            // A checkpoint omits empty logs (`WalManager::GetSortedWalsOfType`), such as the last.
            None => {
                needed = needed.split_off(&(manifest.number + 1));
                needed.pop_last();
            }
        }
        // A number below the manifest's own may stand for a later log: see `needed_logs`.
        let is_missing = |number: &u64| {
            let mut numbers = self.logs.range(*number..=manifest.number.max(*number));
            numbers.next().is_none()
        };
        if let Some(number) = needed.into_iter().find(is_missing) {
            return Err(missing(number, &manifest.path));
        }

        let mut mentioned = mentioned.range(manifest.first_log()..);
        match mentioned.find(|number| !self.logs.contains_key(number)) {
            Some(number) => Err(missing(*number, &dir.join("LOG"))),
            None => Ok(()),
        }
    }
}

/// The state of a pass between two logs.
struct Pass<'a> {
    manifest: &'a Manifest,
    verifier: WalVerifier,
    extractor: Extractor<'a>,
    first_path: Option<PathBuf>,
    /// The last corrupt record. It is harmless if a later log continues the record before it.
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
        let mut unfinished = None;
        let batches = self.batches.entry(number).or_default();
        self.extractor.start_log(number);
        let read = self.verifier.read(path, number, source, |fragment| {
            unfinished = (!fragment.is_last).then_some(fragment.record.offset);
            *batches += u64::from(fragment.is_last);
            self.extractor.push(fragment);
        });
        let verifier = &mut self.verifier;
        if verifier.summary.uneven_ends > before.uneven_ends && verifier.damage.is_none() {
            // This log continues the record before the corrupt record.
            self.corrupt = None;
        }

        let is_empty = verifier.summary.batches == before.batches;
        match read {
            Err(error @ WalError::Damaged { offset, .. }) if self.corrupt.is_none() => {
                self.corrupt = Some(Position {
                    log: number,
                    offset: unfinished.unwrap_or(offset),
                });
                verifier.damage = Some(error);
            }
            Ok(()) if is_empty && manifest.is_followed(number, is_first) => {
                if let Some(damage) = verifier.damage.take() {
                    return Err(damage);
                }
                verifier.gap.get_or_insert_with(|| missing(path));
            }
            read => read?,
        }

        // If the first batch of all does not continue the tables, the first log had those between.
        if !is_first
            && before.batches == 0
            && let Some(last) = manifest.last_in_tables
            && let Some(first) = verifier.summary.first_sequence
            && first > last + 1
        {
            verifier.gap.get_or_insert_with(|| missing(first_path));
        }
        Ok(())
    }

    /// The logs up to the corrupt record, if there is one.
    fn valid_parts(&self) -> BTreeMap<u64, ValidPart> {
        let mut parts = BTreeMap::new();
        for (&number, &batches) in &self.batches {
            let corrupt = self.corrupt.filter(|corrupt| corrupt.log == number);
            let end = corrupt.map(|corrupt| corrupt.offset);
            parts.insert(number, ValidPart { batches, end });
            if corrupt.is_some() {
                break;
            }
        }
        parts
    }

    /// Checks the end of the last log.
    fn finish(&mut self) -> Result<(), WalError> {
        match self.verifier.damage.take() {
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
/// Every file must be whole, and every batch must begin with the sequence number behind the batch
/// before it, in the same file or an earlier one. The logs must reach the last write that a flush
/// put into a table file, and none may have been emptied. Files may end in zeroes, or with the rest
/// of the older file they were recycled from. Damage is accepted if the next log begins with the
/// number that is missing: the database was recovered up to there and then written to again
/// (`DBImpl::RecoverLogFiles`). A directory without logs, such as a checkpoint, passes with an
/// empty summary.
///
/// # Errors
///
/// [`WalError`] for the first byte, in the order of the file numbers, that breaks this, or if the
/// directory or a file cannot be read.
pub fn verify_wals(dir: &Path) -> Result<WalSummary, WalError> {
    scan_directory(dir)?.verified
}

fn scan_directory(dir: &Path) -> Result<Scan, WalError> {
    // A manifest that cannot be read is reported by `read_manifest`.
    let manifest = read_manifest(dir).unwrap_or_default();
    Wal::list(dir)?.scan(&manifest, &[], &|_| Ok(()))
}

/// Cuts an incomplete last record off the last log in the directory `dir`, a copy of a database's,
/// so that all logs are whole. Other damage stays.
///
/// # Errors
///
/// If a file cannot be read or cut.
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
    // WAL files that the info log mentions now exist before the directory is listed.
    let mentioned = reported_logs(dir);
    Wal::list(dir)?.require(manifest, &mentioned)
}
