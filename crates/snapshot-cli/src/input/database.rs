//! Databases that are open for reading.

use std::fs::File;
use std::io::Write;
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use snapshot_file::{Hashing, Progress};
use snapshot_format::{FormatVersion, Header, Table};
use snapshot_store::{CreateOptions, OpenOptions, WalRecovery, create_versioned};

use crate::args::{OpenArgs, WalMode};
use crate::error::Result;
use crate::input::Summary;
use crate::interrupt::clean_up_on_signals;
use crate::output::{OUTPUT_DISK, Output};

pub(crate) struct Database {
    pub(crate) opened: snapshot_store::Database,
    /// The format version that the database is serialized in.
    pub(crate) version: FormatVersion,
    threads: Option<NonZeroUsize>,
}

/// Opens the tables of a database that a snapshot of `version` needs, and prints its warnings.
pub(crate) fn open_database(
    path: &Path,
    version: FormatVersion,
    args: &OpenArgs,
    out: &mut Output,
) -> Result<Database> {
    let mut families = Table::ALL.map(ColumnFamily::from).to_vec();
    if version.has_marks() {
        families.push(ColumnFamily::AggregateBlobInfo);
    }
    Ok(Database {
        opened: open_families(path, &families, args, out)?,
        version,
        threads: args.threads,
    })
}

/// As [`open_database`], for the column families given.
pub(crate) fn open_families(
    path: &Path,
    families: &[ColumnFamily],
    args: &OpenArgs,
    out: &mut Output,
) -> Result<snapshot_store::Database> {
    // Opening may create a temporary directory of links.
    clean_up_on_signals();
    let options = OpenOptions {
        wal_recovery: args.wal_recovery.into(),
        allow_live: args.allow_live,
    };
    let spare = OUTPUT_DISK.get().map(PathBuf::as_path);
    let opened = snapshot_store::Database::open_observed(path, families, &options, spare, |_| {})?;
    for warning in opened.warnings() {
        out.warn(format_args!("{}: {warning}", path.display()));
    }
    Ok(opened)
}

impl Database {
    /// Writes a snapshot to `sink`. `file` is the file that has exactly the bytes written to `sink`, if there is one.
    pub(crate) fn write(
        &self,
        header: &Header,
        sink: impl Write,
        file: Option<&File>,
        hashing: Hashing,
        progress: &Progress,
    ) -> Result<Summary> {
        let options = CreateOptions {
            threads: self.threads,
            content: hashing == Hashing::FileAndContent,
            ..CreateOptions::default()
        };
        let file = file.map(|file| file as &dyn FileExt);
        let (view, version) = (&self.opened, self.version);
        let created = create_versioned(view, header, version, sink, file, &options, progress);
        Ok(created?)
    }
}

impl From<WalMode> for WalRecovery {
    fn from(mode: WalMode) -> Self {
        match mode {
            WalMode::Absolute => Self::Absolute,
            WalMode::TolerateTornTail => Self::TolerateTornTail,
            WalMode::PointInTime => Self::PointInTime,
        }
    }
}
