//! The verifier against database directories: which logs there are, and which there have to be.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rocksdb_logs::{
    Family, Manifest, WalError, WalVerifier, cut_torn_tail, opened_for_writing, read_manifest,
    require_logs, verify_manifest, verify_wals,
};

use super::BLOCK;
use super::log_writer::{FIRST, LogWriter};

// All logs of a directory.

/// A database directory with the given log files.
fn directory(files: &[(&str, &[u8])]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (name, bytes) in files {
        fs::write(dir.path().join(name), bytes).unwrap();
    }
    dir
}

fn log_of(sequence: u64, count: u32) -> Vec<u8> {
    LogWriter::default()
        .batch(sequence, count, 30)
        .bytes
        .clone()
}

#[test]
fn wal_verifier_detects_a_missing_file_in_the_middle_of_a_series_of_wals() {
    let (first, second, third) = (log_of(1, 4), log_of(5, 6), log_of(11, 1));
    let files: [(&str, &[u8]); 4] = [
        ("000004.log", &first),
        ("000009.log", &second),
        ("000010.log", &[]),
        ("000100.log", &third),
    ];
    let dir = directory(&files);
    let summary = verify_wals(dir.path()).unwrap();
    assert_eq!(
        (summary.files, summary.operations, summary.last_sequence),
        (4, 11, Some(11))
    );

    // An empty log is no loss, nor can the loss of the first or last one be seen here.
    for (lost, operations) in [("000010.log", 11), ("000004.log", 7), ("000100.log", 10)] {
        let dir = directory(&files);
        fs::remove_file(dir.path().join(lost)).unwrap();
        assert_eq!(
            verify_wals(dir.path()).unwrap().operations,
            operations,
            "without {lost}"
        );
    }

    fs::remove_file(dir.path().join("000009.log")).unwrap();
    let error = verify_wals(dir.path()).unwrap_err();
    let path = |name: &str| dir.path().join(name).display().to_string();
    assert_eq!(
        error.to_string(),
        format!(
            "writes are missing: {} continues at byte 0 with sequence number 11, but the next \
             sequence number after {} is 5",
            path("000100.log"),
            path("000004.log")
        )
    );
}

#[test]
fn wal_verifier_accepts_a_gap_in_sequence_numbers_caused_by_ingesting_an_sst_file() {
    let verified = |report: &str| {
        let dir = directory(&[
            ("000004.log", &log_of(1, 4)),
            ("000008.log", &log_of(6, 1)),
            ("LOG.old.1", report.as_bytes()),
        ]);
        verify_wals(dir.path())
    };
    let report = |number: u64| {
        format!("External SST file a.sst was ingested in L0 (global_seqno={number})\n")
    };
    assert_eq!(verified(&report(5)).unwrap().last_sequence, Some(6));
    for other in ["".to_owned(), report(4)] {
        let error = verified(&other).unwrap_err();
        assert!(
            matches!(
                error,
                WalError::SequenceGap {
                    expected: 5,
                    got: 6,
                    ..
                }
            ),
            "{error}"
        );
    }
}

#[test]
fn wal_verifier_rejects_two_files_whose_sequence_numbers_overlap() {
    let (first, second) = (log_of(1, 4), log_of(3, 2));
    let dir = directory(&[("000004.log", &first), ("000008.log", &second)]);
    let error = verify_wals(dir.path()).unwrap_err();
    assert!(
        matches!(&error, WalError::SequenceOverlap { expected: 5, got: 3, path, .. }
            if path.ends_with("000008.log")),
        "{error}"
    );
}

#[test]
fn wal_verifier_rejects_malformed_wal_file_names_but_ignores_unrelated_files() {
    let log = log_of(1, 1);
    let dir = directory(&[
        ("LOG", b"x"),
        ("a.log", b"x"),
        (".log", b"x"),
        ("000004.log.bak", b"x"),
    ]);
    fs::create_dir(dir.path().join("archive")).unwrap();
    fs::write(dir.path().join("archive/000002.log"), b"x").unwrap();
    fs::write(dir.path().join("123456789.log"), &log).unwrap();
    assert_eq!(verify_wals(dir.path()).unwrap().files, 1);

    for (name, expected) in [("4.log", "000004.log"), ("0000004.log", "000004.log")] {
        let dir = directory(&[(name, &log)]);
        let error = verify_wals(dir.path()).unwrap_err();
        assert!(
            matches!(&error, WalError::FileName { expected: e, .. } if e == expected),
            "{error}"
        );
    }
    let dir = directory(&[("99999999999999999999.log", &log)]);
    assert!(matches!(
        verify_wals(dir.path()),
        Err(WalError::FileName { .. })
    ));
}

#[test]
fn wal_read_error_is_not_treated_as_the_end_of_the_log() {
    struct Failing<'a>(&'a [u8]);
    impl Read for Failing<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            match self.0.read(buffer)? {
                0 => Err(io::Error::other("bad sector")),
                length => Ok(length),
            }
        }
    }
    let log = log_of(1, 1);
    let read = WalVerifier::new().file(Path::new("000004.log"), 4, Failing(&log));
    assert!(
        matches!(&read, Err(WalError::Io { source, .. }) if source.to_string() == "bad sector"),
        "{read:?}"
    );

    let dir = tempfile::tempdir().unwrap();
    assert!(matches!(
        verify_wals(&dir.path().join("no")),
        Err(WalError::Io { .. })
    ));
    fs::create_dir(dir.path().join("000004.log")).unwrap();
    assert!(matches!(verify_wals(dir.path()), Err(WalError::Io { .. })));
    assert!(matches!(
        verify_manifest(dir.path()),
        Err(WalError::Io { .. })
    ));
}

#[test]
fn manifest_verification_fails_if_the_file_named_current_is_malformed() {
    let mut log = LogWriter::default();
    let log = log.record(b"edit").bytes.clone();
    let current = |content: &str| {
        let dir = directory(&[
            ("MANIFEST-000005", &log),
            ("MANIFEST-5", &log),
            ("other", &log),
        ]);
        fs::write(dir.path().join("CURRENT"), content).unwrap();
        verify_manifest(dir.path())
    };
    assert_eq!(current("MANIFEST-000005\n").unwrap().records, 1);
    let long = format!("MANIFEST-000005\n{}", "x".repeat(1_000_000));
    for content in [
        "",
        "\n",
        "MANIFEST-000005",
        "MANIFEST-000005\n\n",
        "MANIFEST-5\n",
        "other\n",
        &long,
    ] {
        assert!(
            matches!(current(content), Err(WalError::Current { .. })),
            "{content:.20}"
        );
    }
    assert!(matches!(
        current("MANIFEST-000006\n"),
        Err(WalError::Io { .. })
    ));
}

// Incomplete last records.

#[test]
fn wal_verifier_reports_a_truncated_record_as_corruption_except_in_the_newest_wal() {
    let log = log_of(1, 4);
    let torn = &log[..log.len() - 1];
    let next = log_of(5, 1);
    let dir = directory(&[("000004.log", torn), ("000008.log", &next)]);
    let middle = verify_wals(dir.path()).unwrap_err();
    assert!(matches!(middle, WalError::Damaged { .. }), "{middle}");
    cut_torn_tail(dir.path()).unwrap();
    assert_eq!(fs::read(dir.path().join("000004.log")).unwrap(), torn);

    fs::remove_file(dir.path().join("000008.log")).unwrap();
    let last = verify_wals(dir.path()).unwrap_err();
    assert!(
        matches!(&last, WalError::TornTail { path, offset: 0, .. } if path.ends_with("000004.log")),
        "{last}"
    );

    // Damage that is no end stays damage in the last log, too.
    let mut flipped = log.clone();
    flipped[20] ^= 1;
    let dir = directory(&[("000004.log", &flipped)]);
    let error = verify_wals(dir.path()).unwrap_err();
    assert!(matches!(error, WalError::Damaged { .. }), "{error}");
    cut_torn_tail(dir.path()).unwrap();
    assert_eq!(fs::read(dir.path().join("000004.log")).unwrap(), flipped);
}

#[test]
fn wal_repair_removes_all_fragments_of_an_incomplete_last_record() {
    let mut writer = LogWriter::default();
    writer.batch(1, 4, 30).batch(5, 1, 100_000);
    let [first, whole] = writer.ends[..] else {
        panic!("two records");
    };
    let mut fragment = writer.clone();
    fragment.physical(FIRST, b"half");
    // Within a header, within a fragment, behind a whole fragment.
    for torn in [
        &writer.bytes[..first + 3],
        &writer.bytes[..whole - 1],
        &writer.bytes[..2 * BLOCK],
    ] {
        let dir = directory(&[("000004.log", torn)]);
        cut_torn_tail(dir.path()).unwrap();
        let left = fs::read(dir.path().join("000004.log")).unwrap();
        assert_eq!(left.len(), first, "of {}", torn.len());
        assert_eq!(verify_wals(dir.path()).unwrap().last_sequence, Some(4));
    }
    let dir = directory(&[("000004.log", &fragment.bytes)]);
    cut_torn_tail(dir.path()).unwrap();
    assert_eq!(
        fs::read(dir.path().join("000004.log")).unwrap(),
        writer.bytes
    );
    assert!(cut_torn_tail(&dir.path().join("no")).is_err());
}

// Logs that have to be there.

#[test]
fn database_is_recognized_as_previously_opened_for_writing_if_it_has_a_lock_file() {
    assert_eq!(
        opened_for_writing(directory(&[("CURRENT", b"")]).path()),
        None
    );
    for name in ["LOCK", "IDENTITY", "LOG"] {
        let dir = directory(&[("CURRENT", b""), (name, b"")]);
        assert_eq!(opened_for_writing(dir.path()), Some(name));
    }
}

/// A manifest, number 5, with the log numbers of its column families.
fn manifest(log_numbers: &[u64]) -> Manifest {
    let mut manifest = Manifest::default();
    manifest.number = 5;
    for (id, log_number) in (0..).zip(log_numbers) {
        let mut family = Family::default();
        family.log_number = *log_number;
        manifest.families.insert(id, family);
    }
    manifest
}

/// The name of the log that is missing, or why the logs do not do otherwise.
fn missing(files: &[&str], manifest: &Manifest) -> Option<String> {
    let files: Vec<(&str, &[u8])> = files.iter().map(|name| (*name, &b"12345678"[..])).collect();
    match require_logs(directory(&files).path(), manifest) {
        Ok(()) => None,
        Err(WalError::MissingLog { path, .. }) => {
            Some(path.file_name().unwrap().to_str().unwrap().to_owned())
        }
        Err(WalError::NoLog { witness, .. }) => Some(format!("all, says {witness}")),
        Err(WalError::ShortLog { expected, got, .. }) => Some(format!("{got} of {expected} bytes")),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn wal_verifier_reports_a_missing_wal_that_the_manifest_still_needs() {
    let both = manifest(&[9, 12]);
    assert_eq!(both.max_log_number(), 12);
    // A checkpoint has all but an empty last one, also after a restore took its lock.
    let first = Some("000009.log".to_owned());
    assert_eq!(missing(&[], &both), first);
    assert_eq!(missing(&["LOCK", "000012.log"], &both), first);
    assert_eq!(missing(&["LOCK", "000009.log"], &both), None);
    assert_eq!(missing(&[], &manifest(&[3, 12])), None);
    let expected = Some("all, says IDENTITY".to_owned());
    assert_eq!(missing(&["IDENTITY"], &both), expected);
    assert_eq!(
        missing(&["IDENTITY", "000009.log", "000012.log"], &both),
        None
    );
    let expected = Some("000012.log".to_owned());
    assert_eq!(missing(&["IDENTITY", "000009.log"], &both), expected);
    let expected = Some("000009.log".to_owned());
    assert_eq!(missing(&["IDENTITY", "000012.log"], &both), expected);
    assert_eq!(missing(&["IDENTITY", "000013.log"], &both), expected);

    // Numbers up to the manifest's own may stand for a later log that is older than the manifest.
    assert_eq!(missing(&["IDENTITY", "000005.log"], &manifest(&[3])), None);
    let expected = Some("000003.log".to_owned());
    assert_eq!(
        missing(&["IDENTITY", "000006.log"], &manifest(&[3])),
        expected
    );
    // Those below the minimum are not needed.
    let expected = Some("000006.log".to_owned());
    assert_eq!(
        missing(&["IDENTITY", "000012.log"], &manifest(&[6, 12])),
        expected
    );
    let mut later = both;
    later.min_log_number = 9;
    let expected = Some("000009.log".to_owned());
    assert_eq!(missing(&["IDENTITY", "000012.log"], &later), expected);
    later.min_log_number = 12;
    assert_eq!(missing(&["IDENTITY", "000012.log"], &later), None);
}

#[test]
fn wal_shorter_than_the_synced_size_recorded_in_the_manifest_is_rejected() {
    let tracked = |synced| {
        let mut manifest = manifest(&[]);
        manifest.tracked_logs = BTreeMap::from([(7, synced)]);
        missing(&["000007.log"], &manifest)
    };
    assert_eq!(tracked(None), None);
    assert_eq!(tracked(Some(7)), None);
    assert_eq!(tracked(Some(8)), None);
    assert_eq!(tracked(Some(9)), Some("8 of 9 bytes".to_owned()));
    // One that was never synced need not be there.
    let other = |synced| {
        let mut manifest = manifest(&[]);
        manifest.tracked_logs = BTreeMap::from([(8, synced)]);
        missing(&["000007.log"], &manifest)
    };
    assert_eq!(other(None), None);
    assert_eq!(other(Some(1)), Some("000008.log".to_owned()));
}

#[test]
fn wal_statistics_include_the_valid_records_before_a_torn_write() {
    let mut first = LogWriter::default();
    first.batch(1, 4, 30).batch(5, 2, 30);
    let torn = &first.bytes[..first.bytes.len() - 1];
    let second = log_of(5, 1);
    let dir = directory(&[("000004.log", torn), ("000009.log", &second)]);

    let summary = verify_wals(dir.path()).unwrap();
    assert_eq!(summary.files, 2);
    assert_eq!(summary.batches, 2);
    assert_eq!(summary.operations, 5);
    assert_eq!(summary.bytes, (first.ends[0] + second.len()) as u64);
}

#[test]
fn wal_verifier_accepts_a_corrupt_last_record_if_the_next_wal_shows_no_lost_writes() {
    let mut first = LogWriter::default();
    first.batch(1, 4, 30).batch(5, 2, 30);
    let verify = |bytes: &[u8], next: u64| {
        let dir = directory(&[
            ("000004.log", bytes),
            ("000008.log", b""),
            ("000009.log", &log_of(next, 1)),
        ]);
        verify_wals(dir.path())
    };
    let torn = &first.bytes[..first.bytes.len() - 1];
    let mut flipped = first.bytes.clone();
    flipped[first.ends[0] + 20] ^= 1;
    for damaged in [torn, &flipped] {
        let summary = verify(damaged, 5).unwrap();
        assert_eq!((summary.last_sequence, summary.uneven_ends), (Some(5), 1));
        for other in [4, 6, 7] {
            let error = verify(damaged, other).unwrap_err();
            assert!(matches!(error, WalError::Damaged { .. }), "{error}");
        }
    }
}

/// A database of which one column family was never flushed, so that it needs the logs 6, 8 and 10,
/// and another was flushed twice: first the operations 1 to 4, which log 6 has, then 7 and 8 of the
/// four in log 8. Log 10 is empty.
fn flushed_twice() -> tempfile::TempDir {
    let mut manifest = LogWriter::default();
    for edit in [
        &b"\x02\x06\xc8\x01\x01"[..],
        b"\x02\x06",
        b"\x02\x08\x0a\x06\x64\x00\x07\x05\x00\x00\x01\x04",
        b"\x02\x0a\x0a\x06\x64\x00\x09\x05\x00\x00\x07\x08",
    ] {
        manifest.record(edit);
    }
    let mut second = LogWriter::default();
    second.batch(5, 2, 30).batch(7, 2, 30);
    directory(&[
        ("CURRENT", b"MANIFEST-000005\n"),
        ("MANIFEST-000005", &manifest.bytes),
        ("IDENTITY", b""),
        ("000006.log", &log_of(1, 4)),
        ("000008.log", &second.bytes),
        ("000010.log", b""),
    ])
}

/// The log that is missing or was emptied, by the witness of another file.
fn lost(dir: &Path) -> Option<(String, String)> {
    let name = |path: PathBuf| path.file_name().unwrap().to_str().unwrap().to_owned();
    let manifest = read_manifest(dir).unwrap();
    match require_logs(dir, &manifest).and_then(|()| verify_wals(dir)) {
        Ok(_) => None,
        Err(WalError::MissingLog { path, manifest }) => Some((name(path), name(manifest))),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn wal_verifier_detects_a_lost_wal_even_if_all_later_wals_are_empty() {
    let manifest = "MANIFEST-000005";
    for log in ["000006.log", "000008.log"] {
        let expected = Some((log.to_owned(), manifest.to_owned()));
        let dir = flushed_twice();
        assert_eq!(lost(dir.path()), None);
        fs::write(dir.path().join(log), b"").unwrap();
        assert_eq!(lost(dir.path()), expected, "emptied");
        fs::remove_file(dir.path().join(log)).unwrap();
        assert_eq!(lost(dir.path()), expected, "removed");
    }
}

#[test]
fn wal_verifier_detects_that_the_oldest_wal_was_truncated_to_zero_bytes() {
    let mut manifest = LogWriter::default();
    // Log 6 is the first that is needed, and no table file had a sequence number above 4.
    manifest.record(b"\x02\x06\x04\x04");
    let lost_before = |next: u64| {
        let dir = directory(&[
            ("CURRENT", b"MANIFEST-000005\n"),
            ("MANIFEST-000005", &manifest.bytes),
            ("000006.log", b""),
            ("000008.log", &log_of(next, 1)),
        ]);
        lost(dir.path()).map(|(log, _)| log)
    };
    assert_eq!(lost_before(4), None);
    assert_eq!(lost_before(5), None);
    assert_eq!(lost_before(6).as_deref(), Some("000006.log"));
}

#[test]
fn wal_verifier_detects_a_truncated_wal_if_the_manifest_records_later_writes() {
    let dir = flushed_twice();
    let path = dir.path().join("000008.log");
    let whole = fs::read(&path).unwrap();
    fs::write(&path, &whole[..whole.len() / 2]).unwrap();
    let error = verify_wals(dir.path()).unwrap_err();
    assert!(
        matches!(&error, WalError::SequenceGap { path: manifest, expected: 7, got: 9, previous, .. }
            if manifest.ends_with("MANIFEST-000005") && *previous == path),
        "{error}"
    );
}

#[test]
fn wal_verifier_detects_a_lost_wal_that_only_the_rocksdb_info_log_mentions() {
    let dir = flushed_twice();
    let report = |text: &str| {
        fs::write(dir.path().join("LOG"), text).unwrap();
        lost(dir.path()).map(|(log, witness)| format!("{log} by {witness}"))
    };
    let recovered = "2026/12/24-11:00:00.000000 7 Recovering log #";
    assert_eq!(
        report(&format!("{recovered}4 mode 2\n{recovered}6 mode 2\n")),
        None
    );
    assert_eq!(
        report(&format!("{recovered}7 mode 2\n")),
        Some("000007.log by LOG".to_owned())
    );
    let flushing = "\u{fffd}\n[default] [JOB 3] Flushing memtable with next log file: 12";
    assert_eq!(report(flushing), Some("000012.log by LOG".to_owned()));
}
