//! Reads the new tables back from the working copy, before the database is switched to them.

use std::num::NonZeroUsize;
use std::{io, thread};

use snapshot_file::{Progress, SnapshotSummary};
use snapshot_format::Versioned;

use super::aggregate::Rebuilt;
use super::error::{RestoreError, cannot};
use super::report::CHECKING;
use super::source::Counts;
use crate::check::{
    CheckError, CheckOptions, CheckReport, Violation, check_pools_and_cursors, check_rows,
};
use crate::database::{Database, OpenError};
use crate::limits;
use crate::objects::Checksum;
use crate::scan::TableView as _;
use crate::writer::{CreateOptions, MAX_THREADS, create_versioned};

/// Creates a snapshot from `database`, and fails unless it has the digest of `snapshot`. In version 2 that covers the
/// marks.
pub(super) fn require_digest(
    database: &Database,
    snapshot: &Versioned<SnapshotSummary>,
    progress: &Progress,
) -> Result<(), RestoreError> {
    // With more threads than CPUs, some scan while others wait for the disk.
    let options = CreateOptions {
        threads: NonZeroUsize::new(MAX_THREADS),
        ..CreateOptions::default()
    };
    let (header, version) = (&snapshot.header, snapshot.version);
    let created = create_versioned(
        database,
        header,
        version,
        io::sink(),
        None,
        &options,
        progress,
    );
    let got = created.map_err(RestoreError::ReadBack)?.digest;
    let expected = snapshot.digest;
    if got != expected {
        return Err(RestoreError::InstalledDiffers { expected, got });
    }
    Ok(())
}

/// As [`require_digest`], and returns the result of a full check of `database` without sorting its objects again.
///
/// The rows of `per_object_blob_info` were checked while they were written, and the digest shows that the table has
/// exactly these rows. The rows of `aggregate_blob_info` were derived from the objects, so their checksum shows that they
/// agree with them. The full check runs only to list violations.
pub(super) fn check(
    database: &Database,
    snapshot: &Versioned<SnapshotSummary>,
    (counts, rebuilt): (&Counts, &Rebuilt),
    options: &CheckOptions,
    progress: &Progress,
    on_violation: &mut dyn FnMut(&Violation),
) -> Result<CheckReport, RestoreError> {
    thread::scope(|scope| {
        let aggregate = || require_aggregate(database, rebuilt.checksum, progress);
        let mut threads = limits::spawn_up_to(scope, 1, aggregate).map_err(OpenError::from)?;
        require_digest(database, snapshot, progress)?;
        let joined = threads.pop().and_then(|thread| thread.join().ok());
        joined.unwrap_or(Err(RestoreError::Thread))
    })?;
    progress.enter(CHECKING, 0);
    let rest = check_pools_and_cursors(database, options, progress)?;
    if counts.violations + rest.violations > 0 {
        return Ok(check_rows(
            database,
            options,
            snapshot.version,
            progress,
            on_violation,
        )?);
    }
    Ok(CheckReport {
        rows: snapshot.counts,
        content: snapshot.content,
        aggregate_rows: rebuilt.checksum.items,
        invalid_rows: rebuilt.blobs.invalid,
        awaiting_collection: rebuilt.blobs.without_objects,
        ..rest
    })
}

/// Fails unless the rows of `aggregate_blob_info` have the checksum `written`.
fn require_aggregate(
    database: &Database,
    written: Checksum,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let unreadable = |source| {
        let path = database.path().to_path_buf();
        CheckError::Scan { path, source }
    };
    let failed = cannot("verify aggregate_blob_info in", database.path());
    let mut rows = database.scan_aggregate().map_err(unreadable)?;
    let mut read = Checksum::default();
    while let Some((key, value)) = rows.next().map_err(unreadable)? {
        progress.check().map_err(&failed)?;
        read.add_row(key, value);
    }
    if read != written {
        let cause =
            "the rows differ from the rows that were written; the disk or memory may be faulty";
        return Err(failed(io::Error::other(cause)));
    }
    Ok(())
}
