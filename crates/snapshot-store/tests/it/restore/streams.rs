//! Snapshots that can be read once only, and runs that are cancelled.

use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use snapshot_file::compression::OutputFile;
use snapshot_file::publish::Replace;
use snapshot_file::{Cancelled, Progress};
use snapshot_store::restore::{
    Condition, Finding, Plan, RestoreError, RestoreOptions, RestoreReport, Source, condition,
};

use super::model::{self, Numbers};
use super::replace::{assert_replaced, contents, node_database, options, snapshot};
use super::support::{all_rows, names, restored, snapshot_file};

/// Restores from a pipe into which `bytes` are written.
fn piped(
    bytes: &[u8],
    target: &Path,
    options: &RestoreOptions,
) -> Result<RestoreReport, RestoreError> {
    let (reader, mut writer) = io::pipe().unwrap();
    thread::scope(|scope| {
        scope.spawn(move || {
            // Whoever refuses it does not read on.
            let _ = writer.write_all(bytes);
        });
        let path = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
        let done = restored(&path, target, options);
        drop(reader);
        done
    })
}

#[test]
fn restore_reads_plain_and_compressed_snapshots_from_a_pipe() {
    let dir = tempfile::tempdir().unwrap();
    // Several batches of rows.
    let file = snapshot_file(dir.path(), 5, &model::objects(&mut Numbers(9), 9000));
    let bytes = fs::read(&file).unwrap();
    let expected = restored(&file, &dir.path().join("file"), &options(false)).unwrap();
    let rows = all_rows(&dir.path().join("file"));
    let zst = dir.path().join("snapshot.bin.zst");
    let mut out = OutputFile::create(&zst, Replace::Refuse).unwrap();
    out.write_all(&bytes).unwrap();
    out.commit().unwrap();
    let compressed = fs::read(&zst).unwrap();
    assert!(compressed.len() < bytes.len());
    for (name, bytes) in [("plain", bytes), ("compressed", compressed)] {
        let target = dir.path().join(name);
        let report = piped(&bytes, &target, &options(false)).unwrap();
        assert_eq!(report.snapshot, expected.snapshot);
        assert_eq!(report.aggregate, expected.aggregate);
        assert_eq!(all_rows(&target), rows);
        fs::write(dir.path().join("s"), &bytes).unwrap();
        restored(
            &dir.path().join("s"),
            &dir.path().join("again"),
            &options(false),
        )
        .unwrap();
        assert_eq!(all_rows(&dir.path().join("again")), rows);
        fs::remove_dir_all(dir.path().join("again")).unwrap();
    }
}

#[test]
fn restore_changes_nothing_if_the_last_byte_of_a_piped_snapshot_is_wrong_or_missing() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    node_database(&target);
    let before = contents(&target);
    let bytes = fs::read(snapshot(dir.path())).unwrap();
    let mut flipped = bytes.clone();
    *flipped.last_mut().unwrap() ^= 1;
    let cut = &bytes[..bytes.len() - 1];
    let new = dir.path().join("new");
    for (target, options) in [(&target, options(true)), (&new, options(false))] {
        for broken in [cut, flipped.as_slice()] {
            let error = piped(broken, target, &options).unwrap_err();
            assert!(error.is_verdict(), "{error}");
        }
        let unexpected = RestoreOptions {
            expect_digest: Some(snapshot_format::Digest(1)),
            ..options
        };
        let error = piped(&bytes, target, &unexpected).unwrap_err();
        assert!(
            matches!(&error, RestoreError::Refused { findings }
                if matches!(findings[..], [Finding::Unexpected { what: "digest", .. }])),
            "{error}"
        );
    }
    assert_eq!(contents(&target), before);
    assert_eq!(names(dir.path()), ["db", "snapshot.bin"]);
    piped(&bytes, &target, &options(true)).unwrap();
    assert_replaced(&target);
}

#[test]
fn restore_can_be_cancelled_in_every_stage() {
    static CANCELLED: AtomicBool = AtomicBool::new(false);
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    node_database(&target);
    let (before, file) = (contents(&target), snapshot(dir.path()));
    for stage in 0..4 {
        CANCELLED.store(false, Ordering::Relaxed);
        let progress = Progress::cancelled_when(|| CANCELLED.load(Ordering::Relaxed));
        let cancel_at = |at| CANCELLED.store(stage == at, Ordering::Relaxed);
        let run = || -> Result<RestoreReport, RestoreError> {
            let source = Source::open(std::slice::from_ref(&file))?;
            let plan = Plan::new(source, &target, &options(true))?.allowing_other_blobs();
            cancel_at(0);
            let tables = plan.build(&progress)?;
            assert_eq!(progress.stage().unwrap().name, "building");
            cancel_at(1);
            let built = tables.build_aggregate(&progress)?;
            assert_eq!(progress.stage().unwrap().name, "aggregating");
            assert_eq!(progress.done(), progress.total());
            cancel_at(2);
            built.install(&progress)
        };
        let done = run();
        if stage == 3 {
            done.unwrap();
            assert_replaced(&target);
        } else {
            let error = done.unwrap_err();
            assert!(Cancelled::is_cause_of(&error), "{stage}: {error:?}");
            assert_eq!(contents(&target), before);
        }
        assert_eq!(names(dir.path()), ["db", "snapshot.bin"]);
    }
}

#[test]
fn database_file_check_tells_whether_a_database_is_absent_half_restored_or_complete() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    assert!(matches!(condition(&target), Ok(Condition::Absent)));
    let file = snapshot(dir.path());
    let source = Source::open(std::slice::from_ref(&file)).unwrap();
    let plan = Plan::new(source, &target, &options(false)).unwrap();
    let tables = plan.build(&Progress::new()).unwrap();
    assert!(matches!(condition(&target), Ok(Condition::Restoring)));
    drop(tables);
    assert!(matches!(condition(&target), Ok(Condition::Absent)));
    restored(&file, &target, &options(false)).unwrap();
    let before = contents(&target);
    assert!(matches!(condition(&target), Ok(Condition::Whole { .. })));
    assert_eq!(contents(&target), before);

    // Killed between two renames.
    let staging = dir.path().join("db.restore.tmp");
    fs::create_dir(&staging).unwrap();
    let successor = staging.join("db");
    fs::rename(&target, &successor).unwrap();
    let old = staging.join("old");
    fs::create_dir(&old).unwrap();
    let inode = |path: &Path| std::os::unix::fs::MetadataExt::ino(&fs::metadata(path).unwrap());
    let marker = format!("{} {} remove\n", inode(&old), inode(&successor));
    fs::write(staging.join("RESTORE-UNFINISHED"), marker).unwrap();
    assert!(matches!(condition(&target), Ok(Condition::Unnamed)));
    fs::rename(&successor, &target).unwrap();
    assert!(matches!(condition(&target), Ok(Condition::Whole { .. })));

    // Any file of any column family.
    let table = names(&target).into_iter().find(|it| it.ends_with(".sst"));
    fs::remove_file(target.join(table.unwrap())).unwrap();
    assert!(matches!(condition(&target), Err(RestoreError::Open(_))));
}
