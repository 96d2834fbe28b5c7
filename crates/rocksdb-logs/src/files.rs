//! Lists and opens the files of a database directory, and searches RocksDB's info logs.
//!
//! An *info log* is the text file `LOG`, in which RocksDB describes what it does. Each process that
//! tries to open the database for writing renames it to `LOG.old.<time>`, and starts a new one. So
//! the info logs show which write-ahead logs existed, and how each process ended.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::error::{WalError, io_error};

/// Text in the first line of an info log, which RocksDB writes before it creates `IDENTITY`.
const STARTED_MESSAGE: &str = "RocksDB version";
/// Text that RocksDB logs once it has opened the database (`DBImpl::Open`).
const OPENED_MESSAGE: &str = "DB pointer";
/// Text in the last line that RocksDB logs when it closes the database (`DBImpl::CloseHelper`).
const CLOSED_MESSAGE: &str = "Shutdown complete";

/// Returns the name of a file which shows that the database in `dir` was opened for writing. A new
/// checkpoint has no such file.
///
/// `LOCK` is returned only if there is no other evidence, because a restore also locks databases
/// that it does not open.
#[must_use]
pub fn opened_for_writing(dir: &Path) -> Option<&'static str> {
    if may_exist(dir, "IDENTITY") {
        return Some("IDENTITY");
    }
    // A node that finds the database locked writes an info log too, but changes nothing else.
    if may_exist(dir, "LOG") && !matches!(last_run(dir), LastRun::Failed) {
        return Some("LOG");
    }
    if may_exist(dir, "LOCK") {
        return Some("LOCK");
    }
    None
}

/// Whether `dir` has the file `name`. After an I/O error, the listing of `dir` decides. If that
/// fails too, the file counts as present.
fn may_exist(dir: &Path, name: &str) -> bool {
    if let Ok(exists) = dir.join(name).try_exists() {
        return exists;
    }
    let Ok(mut entries) = fs::read_dir(dir) else {
        return true;
    };
    entries.any(|entry| entry.map_or(true, |entry| entry.file_name() == name))
}

/// Whether the database in `dir` is a checkpoint or a backup that no node has opened.
#[doc(hidden)]
#[must_use]
pub fn is_checkpoint(dir: &Path) -> bool {
    matches!(opened_for_writing(dir), None | Some("LOCK"))
}

/// Whether RocksDB's own repair (`ldb repair`) has run on the database in `dir`, and has moved
/// files to `lost`. `LOCK` keeps the time of the database's creation, so an older `lost` belongs to
/// an earlier database.
#[doc(hidden)]
#[must_use]
pub fn has_had_repair(dir: &Path) -> bool {
    let modified = |name: &str| fs::metadata(dir.join(name)).ok()?.modified().ok();
    let Some(lost) = modified("lost") else {
        return false;
    };
    modified("LOCK").is_none_or(|lock| lock <= lost)
}

/// Whether RocksDB's info logs show that every node which started on the database in `dir` failed
/// or was killed before it had opened the database. Such a node creates `LOG` and `IDENTITY`, but
/// writes no row.
#[must_use]
pub fn has_only_failed_starts(dir: &Path) -> bool {
    let lacks_identity = matches!(dir.join("IDENTITY").try_exists(), Ok(false));
    // A missing `OPENED_MESSAGE` is not enough, because someone may have emptied the info log.
    // Either the start of an info log must be present, or `IDENTITY` must not have been created.
    let mut shows_start = false;
    for name in info_log_names(dir).iter().rev() {
        let Some(info_log) = InfoLog::open(&dir.join(name)) else {
            return false;
        };
        if !info_log.is_read_from_start {
            return false;
        }
        for line in info_log.lines() {
            let Ok(line) = line else {
                return false;
            };
            if line.contains(OPENED_MESSAGE) {
                return false;
            }
            shows_start |= lacks_identity || line.contains(STARTED_MESSAGE);
        }
    }
    shows_start
}

/// The numbers of the write-ahead logs that RocksDB's info log, the file `LOG`, mentions since the
/// database in the directory `dir` was last opened.
#[must_use]
pub fn reported_logs(dir: &Path) -> BTreeSet<u64> {
    // From `DBImpl::RecoverLogFiles` and `FlushJob::WriteLevel0Table`.
    let prefixes = ["Recovering log #", " with next log file: "];
    numbers_in_info_log(&dir.join("LOG"), &prefixes)
}

/// The sequence numbers of ingested table files, which bypass the WAL, according to all info logs.
pub(crate) fn ingestions_in_info_logs(dir: &Path) -> BTreeSet<u64> {
    // From `ExternalSstFileIngestionJob::UpdateStats`.
    let prefixes = ["(global_seqno="];
    let mut sequences = BTreeSet::new();
    let Ok(entries) = fs::read_dir(dir) else {
        return sequences;
    };
    for entry in entries.filter_map(Result::ok) {
        if entry.file_name().to_string_lossy().starts_with("LOG") {
            sequences.extend(numbers_in_info_log(&entry.path(), &prefixes));
        }
    }
    sequences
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

/// Reads the info logs in `dir`, newest first, until one shows how the last run ended.
fn last_run(dir: &Path) -> LastRun {
    let info_logs = info_log_names(dir);
    // An older info log says nothing about a later run, so no info log may be skipped.
    if info_logs.last().is_none_or(|newest| newest != "LOG") {
        return LastRun::Unknown;
    }

    for name in info_logs.into_iter().rev() {
        let Some(info_log) = InfoLog::open(&dir.join(name)) else {
            return LastRun::Unknown;
        };
        // If the start of a long info log is skipped, assume that it has `OPENED_MESSAGE`.
        let mut was_open = !info_log.is_read_from_start;
        let mut ends_with_close = false;
        for line in info_log.lines() {
            let Ok(line) = line else {
                return LastRun::Unknown;
            };
            was_open |= line.contains(OPENED_MESSAGE);
            ends_with_close = line.contains(CLOSED_MESSAGE);
        }

        if !ends_with_close {
            return LastRun::Killed;
        }
        if was_open {
            return LastRun::Closed;
        }
        // This process shut down after it failed to open the database, so look at the previous one.
    }
    LastRun::Failed
}

/// The names of RocksDB's info logs in `dir`, the oldest first.
fn info_log_names(dir: &Path) -> Vec<String> {
    let Ok(entries) = fs::read_dir(dir) else {
        return Vec::new();
    };
    let mut names: Vec<_> = entries
        .filter_map(Result::ok)
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .filter(|name| name.starts_with("LOG"))
        .collect();
    // The names `LOG.old.<time>` sort by time. `LOG` is the newest, so it goes last.
    names.sort_by_key(|name| (name == "LOG", name.clone()));
    names
}

/// An open info log. If its process was killed, the last lines may be missing.
struct InfoLog {
    file: File,
    /// `false` if the file is so long that only its end is read.
    is_read_from_start: bool,
}

impl InfoLog {
    /// How much to read from the end of the file. This covers the last hours of a node with a
    /// thousand column families, whose statistics RocksDB logs every ten minutes.
    const MAX_BYTES: i64 = 32 << 20;

    fn open(path: &Path) -> Option<Self> {
        let mut file = File::open(path).ok()?;
        // If the file is shorter, seeking fails and the file is read from its start.
        let is_read_from_start = file.seek(SeekFrom::End(-Self::MAX_BYTES)).is_err();
        Some(Self {
            file,
            is_read_from_start,
        })
    }

    fn lines(self) -> impl Iterator<Item = io::Result<String>> {
        BufReader::new(self.file)
            .split(b'\n')
            .map(|line| Ok(String::from_utf8_lossy(&line?).into_owned()))
    }
}

/// The numbers that follow one of the `prefixes` in the info log at `path`. The prefixes in this
/// module are the same in RocksDB 8.10 and 11.8.
fn numbers_in_info_log(path: &Path, prefixes: &[&str]) -> BTreeSet<u64> {
    let Some(info_log) = InfoLog::open(path) else {
        return BTreeSet::new();
    };
    info_log
        .lines()
        .map_while(Result::ok)
        .filter_map(|line| number_after_prefix(&line, prefixes))
        .collect()
}

fn number_after_prefix(line: &str, prefixes: &[&str]) -> Option<u64> {
    let (_, rest) = prefixes.iter().find_map(|prefix| line.split_once(prefix))?;
    let digit_count = rest.bytes().take_while(u8::is_ascii_digit).count();
    rest[..digit_count].parse().ok()
}

/// The write-ahead logs in `dir`, in the order of their numbers.
pub(crate) fn wal_files(dir: &Path) -> Result<BTreeMap<u64, PathBuf>, WalError> {
    let mut files = BTreeMap::new();
    for (digits, path) in numbered_files(dir, ".log")? {
        let Some(number) = parse_file_number(&digits) else {
            // RocksDB would take `4.log` for log 4, but then try to open `000004.log`.
            let padded = digits.parse::<u64>().map(|number| format!("{number:06}"));
            let expected = padded.unwrap_or_else(|_| "six digits".to_owned()) + ".log";
            return Err(WalError::FileName { path, expected });
        };
        files.insert(number, path);
    }
    Ok(files)
}

/// Lists the files in `dir` that are named `<digits><extension>`, as pairs of digits and path.
pub(crate) fn numbered_files(
    dir: &Path,
    extension: &str,
) -> Result<Vec<(String, PathBuf)>, WalError> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error(dir))? {
        let name = entry.map_err(io_error(dir))?.file_name();
        let Some(stem) = name.to_str().and_then(|name| name.strip_suffix(extension)) else {
            continue;
        };
        if !stem.is_empty() && stem.bytes().all(|byte| byte.is_ascii_digit()) {
            files.push((stem.to_owned(), dir.join(&name)));
        }
    }
    Ok(files)
}

/// Parses the number in a file name. Accepts only the form that RocksDB writes, which is padded
/// with zeroes to six digits.
pub(crate) fn parse_file_number(digits: &str) -> Option<u64> {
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
