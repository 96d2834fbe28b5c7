//! Reads the new tables back from the working copy, before the database is switched to them.

use std::io;
use std::sync::atomic::AtomicBool;

use snapshot_file::{OutputError, Progress, SnapshotSummary};
use snapshot_format::{Digest, Versioned};

use crate::check::{
    AnyViolation, CheckOptions, CheckReport, Violation, check_pools_and_cursors, check_rows,
};
use crate::create_error::CreateError;
use crate::database::Database;
use crate::marks::Marks;
use crate::objects::Checksum;
use crate::restore::build::aggregate::Rebuilt;
use crate::restore::error::{RestoreError, cannot};
use crate::restore::report::CHECKING;
use crate::restore::source::Counts;
use crate::writer::{CreateOptions, create_versioned, digest_like};

/// Verifies that `database` contains the rows that the restore wrote, and reads each row once.
///
/// A snapshot of `database` must have the file digest of `snapshot`, which in format version 2 also
/// covers the marks. The rows of `aggregate_blob_info` must have the checksum `aggregate`.
pub(in crate::restore) fn require_written(
    database: &Database,
    snapshot: &Versioned<SnapshotSummary>,
    aggregate: Checksum,
    threads: usize,
    progress: &Progress,
) -> Result<(), RestoreError> {
    // One scan of `aggregate_blob_info` yields both its checksum and the marks.
    let mut read = Checksum::default();
    let scan_marks = |stop: &AtomicBool| {
        let marks = Marks::scan(database, progress, stop, |key, value| {
            read.add_row(key, value);
        })?;
        if snapshot.version.has_marks() {
            Ok(marks)
        } else {
            Ok(Marks::default())
        }
    };
    let digest = match digest_like(database, snapshot, threads, scan_marks, progress) {
        // The number of rows differs. The error names the digest, which takes another pass.
        Err(CreateError::Output(OutputError::Encode(_))) => {
            digest_with_own_counts(database, snapshot, progress)
        }
        digest => digest,
    };

    let expected = snapshot.digest;
    let got = digest.map_err(RestoreError::ReadBack)?;
    if got != expected {
        return Err(RestoreError::InstalledDiffers { expected, got });
    }

    if read != aggregate {
        let failed = cannot("verify aggregate_blob_info in", database.path());
        let cause =
            "the rows differ from the rows that were written; the disk or memory may be faulty";
        return Err(failed(cause));
    }
    Ok(())
}

/// The file digest of the rows in `database` under the header of `snapshot`, however many they are.
fn digest_with_own_counts(
    database: &Database,
    snapshot: &Versioned<SnapshotSummary>,
    progress: &Progress,
) -> Result<Digest, CreateError> {
    let created = create_versioned(
        database,
        &snapshot.header,
        snapshot.version,
        io::sink(),
        None,
        &CreateOptions::default(),
        progress,
    )?;
    Ok(created.digest)
}

/// The result of a full check of `database`, which has passed [`require_written`], without sorting
/// its objects again.
///
/// The rows of `per_object_blob_info` were checked while they were written, and the digest shows
/// that the table has exactly these rows. The rows of `aggregate_blob_info` were derived from the
/// objects, so their checksum shows that they agree with them. The full check runs only to list
/// violations.
pub(in crate::restore) fn check(
    database: &Database,
    snapshot: &Versioned<SnapshotSummary>,
    counts: &Counts,
    rebuilt: &Rebuilt,
    options: &CheckOptions,
    progress: &Progress,
    on_violation: &mut dyn FnMut(&Violation),
) -> Result<CheckReport, RestoreError> {
    progress.enter(CHECKING, 0);
    let rest = check_pools_and_cursors(database, options, progress)?;
    if counts.violations + rest.violations > 0 {
        let mut on_any = |violation: AnyViolation| violation.pass_closed(on_violation);
        let checked = check_rows(database, options, snapshot.version, progress, &mut on_any)?;
        return Ok(checked.base);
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
