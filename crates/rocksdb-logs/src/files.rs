//! The files of a database directory: which are there, and which logs RocksDB's info log
//! mentions.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::error::{WalError, io_error};

/// Finds a file which shows that the database in the directory `dir` was opened for writing: no
/// checkpoint has it. `LOCK` is named only if there is no other, because a restore also locks
/// databases that it does not open.
#[must_use]
pub fn opened_for_writing(dir: &Path) -> Option<&'static str> {
    let has = |name| !matches!(dir.join(name).try_exists(), Ok(false));
    if has("IDENTITY") {
        return Some("IDENTITY");
    }
    // A node that finds the database locked writes an info log too, but changes nothing else.
    if has("LOG") && !matches!(last_run(dir), LastRun::Failed) {
        return Some("LOG");
    }
    has("LOCK").then_some("LOCK")
}

/// Whether the database in `dir` is a checkpoint or a backup that no node has opened.
#[doc(hidden)]
#[must_use]
pub fn is_checkpoint(dir: &Path) -> bool {
    matches!(opened_for_writing(dir), None | Some("LOCK"))
}

/// Whether RocksDB's info logs show that every node which started on the database in `dir` failed
/// or was killed before it had opened the database. Such a node creates `LOG` and `IDENTITY`, but
/// writes no row.
#[must_use]
pub fn has_only_failed_starts(dir: &Path) -> bool {
    let lacks_identity = matches!(dir.join("IDENTITY").try_exists(), Ok(false));
    // An empty info log shows nothing: it may have been emptied.
    let mut shows_start = false;
    for name in info_log_names(dir).iter().rev() {
        let Some((true, lines)) = info_log_lines(&dir.join(name)) else {
            return false;
        };
        for line in lines {
            let Ok(line) = line else {
                return false;
            };
            if line.contains("DB pointer") {
                return false;
            }
            // A node writes this first line before it creates `IDENTITY`.
            shows_start |= lacks_identity || line.contains("RocksDB version");
        }
    }
    shows_start
}

/// The numbers of the write-ahead logs that RocksDB's info log, the file `LOG`, mentions since the
/// database in the directory `dir` was last opened.
#[must_use]
pub fn reported_logs(dir: &Path) -> BTreeSet<u64> {
    // From `DBImpl::RecoverLogFiles` and `FlushJob::WriteLevel0Table`.
    let words = ["Recovering log #", " with next log file: "];
    numbers_in_info_log(&dir.join("LOG"), &words)
}

/// The sequence numbers that ingested table files took, according to RocksDB's info logs since the
/// database was created. RocksDB keeps older info logs as `LOG.old.*`.
pub(crate) fn ingestions_in_info_logs(dir: &Path) -> BTreeSet<u64> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let info_logs = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("LOG"));
    // From `ExternalSstFileIngestionJob::UpdateStats`.
    let numbers = info_logs.map(|entry| numbers_in_info_log(&entry.path(), &["(global_seqno="]));
    numbers.flatten().collect()
}

/// Whether the process that last had the database in the directory `dir` open was killed.
pub(crate) fn was_killed(dir: &Path) -> bool {
    matches!(last_run(dir), LastRun::Killed)
}

/// How the last process that had a database open has ended.
enum LastRun {
    Closed,
    Killed,
    /// Every info log is from a process that failed to open the database.
    Failed,
    /// An info log that would decide is missing, or cannot be read.
    Unknown,
}

/// Reads RocksDB's info logs in `dir`. An info log tells of the opening (`DBImpl::Open`), and ends
/// with the closing (`DBImpl::CloseHelper`).
fn last_run(dir: &Path) -> LastRun {
    let info_logs = info_log_names(dir);
    // An older info log says nothing about a later run, so no info log may be skipped.
    if info_logs.last().is_none_or(|newest| newest != "LOG") {
        return LastRun::Unknown;
    }
    for name in info_logs.into_iter().rev() {
        let Some((is_whole, lines)) = info_log_lines(&dir.join(name)) else {
            return LastRun::Unknown;
        };
        let (mut was_open, mut is_closed) = (!is_whole, false);
        for line in lines {
            let Ok(line) = line else {
                return LastRun::Unknown;
            };
            was_open |= line.contains("DB pointer");
            is_closed = line.contains("Shutdown complete");
        }
        // A process that failed to open the database closes it, too, so that the one before
        // decides.
        if !is_closed {
            return LastRun::Killed;
        }
        if was_open {
            return LastRun::Closed;
        }
    }
    LastRun::Failed
}

/// The names of RocksDB's info logs in `dir`, the oldest first.
fn info_log_names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut info_logs: Vec<_> = names.filter(|name| name.starts_with("LOG")).collect();
    // Each process renames the info log `LOG` of the one before to `LOG.old.` and the time.
    info_logs.sort_by_key(|name| (name == "LOG", name.clone()));
    info_logs
}

/// The last lines of an info log, and whether these are all; `None` if it cannot be opened. An info
/// log lacks what a killed process had not written yet.
fn info_log_lines(
    info_log: &Path,
) -> Option<(bool, impl Iterator<Item = io::Result<String>> + use<>)> {
    /// Enough for the last hours of a node with a thousand column families, which are reported on
    /// every ten minutes.
    const BYTES: i64 = 32 << 20;

    let mut file = File::open(info_log).ok()?;
    // If the file is shorter, seeking fails and the file is read from its start.
    let is_whole = file.seek(SeekFrom::End(-BYTES)).is_err();
    let lines = BufReader::new(file).split(b'\n');
    let lines = lines.map(|line| Ok(String::from_utf8_lossy(&line?).into_owned()));
    Some((is_whole, lines))
}

/// The numbers that follow one of `words` in an info log. RocksDB 8.10 and 11.8 use the same words.
fn numbers_in_info_log(info_log: &Path, words: &[&str]) -> BTreeSet<u64> {
    let lines = info_log_lines(info_log).map(|(_, lines)| lines.map_while(Result::ok));
    let numbers = lines.into_iter().flatten().filter_map(|line| {
        let (_, rest) = words.iter().find_map(|words| line.split_once(words))?;
        let end = rest.find(|it: char| !it.is_ascii_digit());
        rest[..end.unwrap_or(rest.len())].parse().ok()
    });
    numbers.collect()
}

/// The write-ahead logs in `dir`, in the order of their numbers.
pub(crate) fn wal_files(dir: &Path) -> Result<BTreeMap<u64, PathBuf>, WalError> {
    let mut files = BTreeMap::new();
    for (digits, path) in numbered_files(dir, ".log")? {
        let Some(number) = number(&digits) else {
            // RocksDB takes the number from this name, and then opens the file that has that number
            // in six digits.
            let digits = digits.parse::<u64>().map(|number| format!("{number:06}"));
            let expected = digits.unwrap_or_else(|_| "six digits".to_owned()) + ".log";
            return Err(WalError::FileName { path, expected });
        };
        files.insert(number, path);
    }
    Ok(files)
}

/// The files in `dir` that are called by digits and `extension`, with the digits.
pub(crate) fn numbered_files(
    dir: &Path,
    extension: &str,
) -> Result<Vec<(String, PathBuf)>, WalError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error(dir))? {
        let name = entry.map_err(io_error(dir))?.file_name();
        let digits = name.to_str().and_then(|name| name.strip_suffix(extension));
        let digits = digits.filter(|it| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit()));
        files.extend(digits.map(|digits| (digits.to_owned(), dir.join(&name))));
    }
    Ok(files)
}

/// The number of a file whose name RocksDB gave it.
pub(crate) fn number(digits: &str) -> Option<u64> {
    let number = digits.parse::<u64>().ok()?;
    (format!("{number:06}") == digits).then_some(number)
}

pub(crate) fn log_name(number: u64) -> String {
    format!("{number:06}.log")
}

/// An open file with the length that it had at one moment. Later bytes are not read.
#[derive(Debug)]
pub(crate) struct OpenFile {
    pub(crate) file: File,
    pub(crate) length: u64,
}

impl OpenFile {
    pub(crate) fn new(file: File) -> io::Result<Self> {
        let length = file.metadata()?.len();
        Ok(Self { file, length })
    }

    pub(crate) fn open(path: &Path) -> Result<Self, WalError> {
        File::open(path).and_then(Self::new).map_err(io_error(path))
    }

    /// Reads the file from its start. Reading fails if the file has become shorter.
    pub(crate) const fn reader(&self) -> impl Read {
        Reader {
            open: self,
            offset: 0,
        }
    }
}

struct Reader<'a> {
    open: &'a OpenFile,
    offset: u64,
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = (self.open.length - self.offset).min(buffer.len() as u64);
        let buffer = &mut buffer[..length as usize];
        self.open.file.read_exact_at(buffer, self.offset)?;
        self.offset += length;
        Ok(buffer.len())
    }
}
