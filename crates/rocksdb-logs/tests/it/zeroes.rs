//! Logs that end in zeroes, as after a power failure that has preserved a file's length but not its
//! last pages.

use std::fs;

use rocksdb_logs::{Fault, WalError, WalSummary, is_killed_write, verify_wals};

use super::log_writer::{LogWriter, batch};
use super::{BLOCK, damage, verify};

const HEADER: usize = 7;
const BATCH_HEADER: usize = 12;

/// Verifies a directory with these logs, the oldest first.
fn verify_logs(logs: &[&[u8]]) -> Result<WalSummary, WalError> {
    let dir = tempfile::tempdir().unwrap();
    for (number, bytes) in (4..).zip(logs) {
        fs::write(dir.path().join(format!("{number:06}.log")), bytes).unwrap();
    }
    verify_wals(dir.path())
}

fn zeroed_from(log: &[u8], start: usize) -> Vec<u8> {
    let mut bytes = log.to_vec();
    bytes[start..].fill(0);
    bytes
}

/// A write batch with one operation, and `body` after its header.
fn batch_with(sequence: u64, body: &[u8]) -> Vec<u8> {
    [&batch(sequence, 1, 0), body].concat()
}

/// Four records. The second starts with an empty fragment, and the third fills a whole block.
fn four_records() -> LogWriter {
    let mut writer = LogWriter::default();
    let lengths = [BLOCK - 2 * HEADER - BATCH_HEADER, 50, 2 * BLOCK, 50];
    for (sequence, length) in (1..).zip(lengths) {
        writer.record(&batch_with(sequence, &vec![0xab; length]));
    }
    writer
}

#[test]
fn zeroes_at_the_end_of_the_newest_wal_are_an_incomplete_last_record() {
    let LogWriter { bytes, ends, .. } = four_records();
    let borders = [&[0, BLOCK, 2 * BLOCK, 3 * BLOCK], &ends[..]].concat();
    let near_borders = borders
        .iter()
        .flat_map(|border| border.saturating_sub(8)..(border + 9).min(bytes.len()));

    // `zeroes_that_integers_explain_count_only_if_they_fill_a_sector` covers these.
    let few_zeroes = bytes.len() - 11..=bytes.len() - 4;
    let starts = near_borders.filter(|start| !few_zeroes.contains(start));

    for start in starts.chain([4096, bytes.len() - 30]) {
        let complete_records = ends.iter().filter(|end| **end <= start).count();
        match verify_logs(&[&zeroed_from(&bytes, start)]) {
            Ok(summary) => assert_eq!(summary.batches, complete_records as u64, "{start}"),
            Err(WalError::TornTail { .. }) => assert!(!ends.contains(&start), "{start}"),
            Err(error) => panic!("zeroes from byte {start}: {error}"),
        }
    }
}

#[test]
fn zeroes_at_the_end_of_a_wal_are_recognized_in_a_write_that_contains_wal_records() {
    let inner = LogWriter::default().batch(9000, 1, 10).bytes.clone();
    let mut writer = LogWriter::default();
    writer.batch(1, 1, 10);
    writer.record(&batch_with(2, &inner.repeat(500)));
    writer.batch(3, 1, 2 * BLOCK);

    let error = verify_logs(&[&zeroed_from(&writer.bytes, 4096)]).unwrap_err();
    assert!(matches!(error, WalError::TornTail { .. }), "{error}");
}

#[test]
fn zeroes_before_an_intact_record_are_corruption() {
    let LogWriter { bytes, ends, .. } = four_records();
    let last_record = ends[2];
    for start in [0, 3, 4096, ends[1], ends[1] + 5, last_record - 1] {
        let mut with_hole = bytes.clone();
        with_hole[start..last_record].fill(0);
        with_hole.resize(bytes.len() + BLOCK, 0);
        let error = verify_logs(&[&with_hole]).unwrap_err();
        assert!(
            matches!(error, WalError::Damaged { .. }),
            "{start}: {error}"
        );
    }
}

#[test]
fn zeroes_at_the_end_of_an_older_wal_are_lost_writes() {
    let LogWriter { bytes, ends, .. } = four_records();
    let next = LogWriter::default().batch(5, 1, 10).bytes.clone();
    for start in [4096, BLOCK, ends[2], ends[2] + 3, bytes.len() - 30] {
        let error = verify_logs(&[&zeroed_from(&bytes, start), &next]).unwrap_err();
        assert!(
            matches!(
                error,
                WalError::Damaged { .. } | WalError::SequenceGap { .. }
            ),
            "{start}: {error}"
        );
    }
}

#[test]
fn zeroes_that_were_written_do_not_hide_corruption_in_the_last_record() {
    for zeroes in [1, 3, 4, 20] {
        let mut writer = LogWriter::default();
        writer.record(&batch_with(1, &[vec![0xab; 20], vec![0; zeroes]].concat()));
        let is_torn = |bytes: &[u8]| damage(verify(bytes)).1 == Fault::Overwritten;

        for bit in 0..8 * writer.bytes.len() {
            let mut flipped = writer.bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_torn(&flipped), "{zeroes} zeroes, bit {bit}");
        }
        // Only many zeroes can hide any other change.
        let mut overwritten = writer.bytes.clone();
        overwritten[20..25].fill(0x11);
        assert!(zeroes >= 12 || !is_torn(&overwritten), "{zeroes} zeroes");
    }
}

#[test]
fn zeroes_that_integers_explain_count_only_if_they_fill_a_sector() {
    const SECTOR: usize = 512;
    for zeroes in 4..12 {
        for (bytes_in_last_sector, is_torn) in [(zeroes, true), (zeroes + 1, false)] {
            let length = SECTOR + bytes_in_last_sector;
            let mut writer = LogWriter::default();
            writer.record(&batch_with(1, &vec![0xab; length - HEADER - BATCH_HEADER]));

            let (_, fault) = damage(verify(&zeroed_from(&writer.bytes, length - zeroes)));
            assert_eq!(fault == Fault::Overwritten, is_torn, "{zeroes} zeroes");
        }
    }
}

#[test]
fn zeroes_at_the_end_of_a_wal_are_excused_only_if_the_node_was_killed() {
    let (_guard, dir) = super::unpack("db_boundary_unflushed");
    let log = dir.join("000022.log");
    let bytes = fs::read(&log).unwrap();
    // The last record is a batch without operations.
    let last_payload = bytes.len() - BATCH_HEADER;
    fs::write(&log, zeroed_from(&bytes, last_payload)).unwrap();
    let error = verify_wals(&dir).unwrap_err();

    fs::write(dir.join("LOG"), "DB pointer 0x1\n").unwrap();
    assert!(is_killed_write(&dir, &error), "{error}");
    fs::write(dir.join("LOG"), "DB pointer 0x1\nShutdown complete\n").unwrap();
    assert!(!is_killed_write(&dir, &error));
}
