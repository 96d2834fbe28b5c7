//! Databases that are open for reading.

use std::fs::File;
use std::io::Write;
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use snapshot_file::{Hashing, Progress};
use snapshot_format::{BlobId, FormatVersion, Header, InvalidBlob, ObjectId, Record, Table};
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
    families.extend(
        version
            .has_marks()
            .then_some(ColumnFamily::AggregateBlobInfo),
    );
    Ok(Database {
        version,
        ..open_families(path, &families, args, out)?
    })
}

/// As [`open_database`], for the column families given.
pub(crate) fn open_families(
    path: &Path,
    families: &[ColumnFamily],
    args: &OpenArgs,
    out: &mut Output,
) -> Result<Database> {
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
    let threads = args.threads;
    Ok(Database {
        opened,
        version: FormatVersion::V1,
        threads,
    })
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
        Ok(create_versioned(
            &self.opened,
            header,
            self.version,
            sink,
            file,
            &options,
            progress,
        )?)
    }

    pub(crate) fn mark(&self, blob_id: &BlobId) -> Result<Option<InvalidBlob>> {
        Ok(snapshot_store::mark(&self.opened, blob_id)?)
    }

    pub(crate) fn row(&self, table: Table, key: &ObjectId) -> Result<Option<Record>> {
        Ok(snapshot_store::row(&self.opened, table, key)?)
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
