//! The log verifier against logs that no database would write, or rarely.

use std::path::Path;

use rocksdb_logs::{Fault, WalError, verify_manifest_log};
use test_support::sweep;

use super::log_writer::{FIRST, FULL, LAST, LogWriter, MIDDLE, RECYCLABLE, batch};
use super::{BLOCK, accepted_flip, damage, verify, verify_files};

/// A log of eight blocks with records inside blocks and across them, none of them so long that a
/// block is all fragment: such a block may be lost unseen, and only the replay would miss it.
fn several_blocks() -> LogWriter {
    let mut writer = LogWriter::default();
    let mut sequence = 1;
    while writer.bytes.len() < 7 * BLOCK {
        for (count, length) in [(3, 100), (0, 0), (1, 5000), (2, 25_000), (1, 11)] {
            writer.batch(sequence, count, length);
            sequence += u64::from(count);
        }
    }
    writer
}

#[test]
fn wal_with_a_lost_zeroed_repeated_or_swapped_block_is_rejected() {
    let whole = several_blocks().bytes;
    assert!(verify(&whole).is_ok());
    let blocks: Vec<&[u8]> = whole.chunks(BLOCK).collect();
    // The first block would not be missed if a record ended with it; not so here.
    for at in 0..blocks.len() {
        let mut zeroed = blocks.clone();
        let zeroes = vec![0; blocks[at].len()];
        zeroed[at] = &zeroes;
        assert!(verify(&zeroed.concat()).is_err(), "block {at} zeroed");

        let mut lost = blocks.clone();
        lost.remove(at);
        assert!(verify(&lost.concat()).is_err(), "block {at} lost");

        let mut repeated = blocks.clone();
        repeated.insert(at, blocks[at]);
        assert!(verify(&repeated.concat()).is_err(), "block {at} repeated");

        for other in at + 1..blocks.len() {
            let mut swapped = blocks.clone();
            swapped.swap(at, other);
            assert!(
                verify(&swapped.concat()).is_err(),
                "blocks {at} and {other} swapped"
            );
        }
    }
}

#[test]
fn wal_verifier_reports_a_missing_block_as_a_gap_in_the_sequence_numbers() {
    // Ten records of exactly a tenth of the room fill a block without a fragment.
    let mut writer = LogWriter::default();
    for sequence in 0..30 {
        let length = if sequence % 10 == 9 {
            32_768 - 9 * 3276
        } else {
            3276
        };
        writer.batch(sequence + 1, 1, length - 7 - 12);
    }
    assert_eq!(writer.bytes.len(), 3 * BLOCK);
    let mut bytes = writer.bytes;
    bytes.drain(BLOCK..2 * BLOCK);
    let error = verify(&bytes).unwrap_err();
    assert!(
        matches!(&error,
            WalError::SequenceGap { offset: 32_768, expected: 11, got: 21, path, previous, .. }
            if path == previous),
        "{error}"
    );
}

#[test]
fn wal_verifier_accepts_records_that_end_near_a_block_boundary() {
    for room in 0..40 {
        let mut writer = LogWriter::default();
        writer.batch(1, 1, BLOCK - 7 - 12 - room);
        assert_eq!(writer.bytes.len(), BLOCK - room);
        writer.batch(2, 5, 33).batch(7, 1, 100_000).batch(8, 0, 0);
        let summary = verify(&writer.bytes).unwrap();
        assert_eq!(
            (summary.batches, summary.operations),
            (4, 7),
            "{room} bytes left"
        );
        assert_eq!(
            (summary.first_sequence, summary.last_sequence),
            (Some(1), Some(7))
        );
        for end in &writer.ends {
            assert!(
                verify(&writer.bytes[..*end]).is_ok(),
                "{room} bytes left, {end} kept"
            );
            for length in (*end + 1..=*end + 50).filter(|length| !writer.ends.contains(length)) {
                let Some(torn) = writer.bytes.get(..length) else {
                    break;
                };
                // Padding alone is no loss.
                let is_padding = torn[*end..].iter().all(|byte| *byte == 0);
                let is_accepted = verify(torn).is_ok();
                assert_eq!(is_accepted, is_padding, "{room} bytes left, {length} kept");
            }
        }
    }
}

#[test]
fn wal_with_nonzero_padding_at_the_end_of_a_block_is_rejected() {
    let mut writer = LogWriter::default();
    writer.batch(1, 1, BLOCK - 7 - 12 - 5);
    assert!(verify(&writer.bytes).is_ok());
    writer.pad();
    assert!(verify(&writer.bytes).is_ok());
    writer.batch(2, 1, 10);
    assert!(verify(&writer.bytes).is_ok());
    writer.bytes[BLOCK - 1] = 1;
    assert_eq!(damage(verify(&writer.bytes)), (32_763, Fault::Padding));
}

#[test]
fn wal_verifier_accepts_trailing_zeroes_only_after_a_complete_record() {
    let mut writer = LogWriter::default();
    writer.batch(1, 1, 10).batch(2, 1, 100_000);
    let whole = writer.bytes.len();
    for zeroes in [1, 6, 7, 4096, 3 * BLOCK] {
        let mut bytes = writer.bytes.clone();
        bytes.resize(whole + zeroes, 0);
        let summary = verify(&bytes).unwrap();
        let found = (summary.batches, summary.bytes, summary.uneven_ends);
        assert_eq!(found, (2, whole as u64, 1), "{zeroes} zeroes");
        // The last record was not written to its end.
        bytes[whole - 9..].fill(0);
        let (offset, fault) = damage(verify(&bytes));
        assert_eq!(fault, Fault::Overwritten, "{zeroes} zeroes");
        assert!(offset < whole as u64 - 9);
        // Something was written behind a hole.
        bytes.resize(whole + 4 * BLOCK, 0);
        bytes.extend(log_of(3));
        assert!(!matches!(damage(verify(&bytes)).1, Fault::Overwritten));
    }
}

fn log_of(sequence: u64) -> Vec<u8> {
    LogWriter::default().batch(sequence, 1, 10).bytes.clone()
}

#[test]
fn wal_verifier_recognizes_a_torn_write_even_if_its_payload_looks_like_wal_records() {
    const PAGE: usize = 4096;

    // With one of these paddings, a record inside the write ends exactly with the page.
    let inner = log_of(2);
    for padding in 0..inner.len() {
        let mut writer = LogWriter::default();
        writer.batch(1, 1, 10);
        writer.record(&[batch(2, 1, padding), inner.repeat(2000)].concat());

        let inside_inner_record = writer.bytes.len() - 1;
        for length in [PAGE, BLOCK + PAGE, inside_inner_record] {
            let (_, fault) = damage(verify(&writer.bytes[..length]));
            let is_unfinished = matches!(fault, Fault::TruncatedPayload { .. });
            assert!(is_unfinished, "{padding}, {length}: {fault}");
        }
    }
}

#[test]
fn wal_verifier_does_not_mistake_a_corrupt_record_header_for_a_torn_write() {
    let mut writer = LogWriter::default();
    writer.batch(1, 1, 10).batch(2, 1, 10).batch(3, 1, 10);
    // Both the checksum and the length are wrong.
    let second = writer.ends[0];
    writer.bytes[second..second + 6].fill(0x11);

    let (_, fault) = damage(verify(&writer.bytes));
    assert!(matches!(fault, Fault::WrongLength { .. }), "{fault}");
}

#[test]
fn wal_verifier_detects_a_corrupt_record_header_even_if_the_file_ends_in_a_torn_write() {
    const PAGE: usize = 4096;

    // The damage is in the first record or a later one. It may also cover the sequence number.
    for (record, length) in [(0, 6), (5, 6), (5, 20), (5, 200)] {
        let mut writer = LogWriter::default();
        for sequence in 1..200 {
            writer.batch(sequence, 1, 10);
        }
        let start = writer.ends[0] * record;
        writer.bytes[start..start + length].fill(0x11);

        let (_, fault) = damage(verify(&writer.bytes[..PAGE]));
        assert!(
            matches!(fault, Fault::WrongLength { .. }),
            "{record}, {length}: {fault}"
        );
    }
}

#[test]
fn wal_with_record_fragments_out_of_order_is_rejected() {
    let whole = batch(1, 1, 50);
    let (head, tail) = whole.split_at(4);
    let log = |records: &[(u8, &[u8])]| {
        let mut writer = LogWriter::default();
        for (type_byte, payload) in records {
            writer.physical(*type_byte, payload);
        }
        damage(verify(&writer.bytes))
    };
    assert_eq!(log(&[(LAST, tail)]), (0, Fault::OrphanFragment));
    assert_eq!(
        log(&[(FULL, &whole), (MIDDLE, tail)]),
        (69, Fault::OrphanFragment)
    );
    assert_eq!(
        log(&[(FIRST, head)]),
        (11, Fault::Unfinished { started: 0 })
    );
    assert_eq!(
        log(&[(FIRST, head), (MIDDLE, tail)]),
        (76, Fault::Unfinished { started: 0 })
    );
    assert_eq!(
        log(&[(FIRST, head), (FULL, &whole)]),
        (11, Fault::Interrupted { started: 0 })
    );
    assert_eq!(
        log(&[(FIRST, head), (FIRST, head)]),
        (11, Fault::Interrupted { started: 0 })
    );
    assert_eq!(
        log(&[(FIRST, head), (10, &[])]),
        (11, Fault::Interrupted { started: 0 })
    );

    // The batch header may be spread over fragments, however small.
    let mut writer = LogWriter::default();
    writer
        .physical(FIRST, head)
        .physical(MIDDLE, &[])
        .physical(LAST, tail);
    assert_eq!(verify(&writer.bytes).unwrap().last_sequence, Some(1));
}

#[test]
fn wal_verifier_rejects_a_record_with_an_invalid_length_or_sequence_number() {
    let mut short = LogWriter::default();
    short.record(&[0; 11]);
    let fault = Fault::ShortBatch {
        expected: 12,
        got: 11,
    };
    assert_eq!(damage(verify(&short.bytes)), (0, fault));

    let mut large = LogWriter::default();
    large.batch(1 << 56, 1, 0);
    assert_eq!(
        damage(verify(&large.bytes)),
        (0, Fault::SequenceTooLarge { got: 1 << 56 })
    );
    let mut largest = LogWriter::default();
    largest.batch((1 << 56) - 1, 1, 0);
    let summary = verify(&largest.bytes).unwrap();
    assert_eq!(summary.last_sequence, Some((1 << 56) - 1));

    let mut without_operations = LogWriter::default();
    without_operations.batch(5, 0, 0);
    let summary = verify(&without_operations.bytes).unwrap();
    assert_eq!(
        (summary.first_sequence, summary.last_sequence),
        (None, None)
    );

    let mut record = LogWriter::default();
    record.batch(1, 1, 10);
    let header_says = |length: u16| {
        let mut bytes = record.bytes.clone();
        bytes[4..6].copy_from_slice(&length.to_le_bytes());
        damage(verify(&bytes))
    };
    assert_eq!(
        header_says(40),
        (
            0,
            Fault::WrongLength {
                expected: 40,
                got: 22
            }
        )
    );
    let fault = Fault::LengthPastBlock {
        length: 32_762,
        room: 32_761,
    };
    assert_eq!(header_says(32_762), (0, fault));

    // A log number takes four bytes more.
    let mut numbered = LogWriter::recyclable(7);
    numbered.batch(1, 1, 10).bytes[4..6].copy_from_slice(&32_758_u16.to_le_bytes());
    let fault = Fault::LengthPastBlock {
        length: 32_758,
        room: 32_757,
    };
    assert_eq!(damage(verify(&numbered.bytes)), (0, fault));

    // Behind another record there is less room.
    let first = record.bytes.len();
    let mut bytes = record.bytes.repeat(2);
    bytes[first + 4..first + 6].copy_from_slice(&32_761_u16.to_le_bytes());
    let fault = Fault::LengthPastBlock {
        length: 32_761,
        room: 32_761 - first,
    };
    assert_eq!(damage(verify(&bytes)), (first as u64, fault));
}

#[test]
fn wal_verifier_rejects_unknown_record_types_unless_they_are_safe_to_skip() {
    let typed = |type_byte: u8| {
        let mut writer = LogWriter::default();
        if type_byte >= 10 && type_byte % 2 == 1 {
            writer.number = Some(7);
        }
        writer.physical(type_byte, &[1, 2, 3]).batch(1, 1, 10);
        writer.bytes
    };
    // Timestamp sizes, the predecessor of a log, and one that does not exist yet.
    for type_byte in [10, 11, 130, 131, 200, 201] {
        assert_eq!(
            verify(&typed(type_byte)).unwrap().batches,
            1,
            "type {type_byte}"
        );
    }
    for type_byte in [0, 12, 13, 127] {
        let fault = Fault::UnknownType { got: type_byte };
        assert_eq!(damage(verify(&typed(type_byte))), (0, fault));
    }
}

#[test]
fn manifest_is_rejected_if_it_is_empty_or_has_a_record_type_that_only_wals_use() {
    let manifest = |bytes: &[u8]| verify_manifest_log(Path::new("MANIFEST-000005"), bytes);
    let mut plain = LogWriter::default();
    plain.record(b"edit").record(&[7; 70_000]).record(&[]);
    assert_eq!(manifest(&plain.bytes).unwrap().records, 3);
    assert!(matches!(manifest(&[]), Err(WalError::EmptyManifest { .. })));
    for type_byte in [FULL + RECYCLABLE, 9, 10, 130] {
        let number = (type_byte == FULL + RECYCLABLE).then_some(0);
        let mut writer = LogWriter {
            number,
            ..LogWriter::default()
        };
        writer.physical(type_byte, b"edit");
        let fault = Fault::UnknownType { got: type_byte };
        assert_eq!(damage(manifest(&writer.bytes)), (0, fault));
    }
}

// Recycled and compressed files.

#[test]
fn wal_verifier_ignores_old_records_at_the_end_of_a_reused_file() {
    let mut writer = LogWriter::recyclable(7);
    writer.batch(1, 2, 50_000).batch(3, 1, 10);
    let own = writer.bytes.len() as u64;
    assert_eq!(verify(&writer.bytes).unwrap().recycled_tails, 0);
    writer.number = Some(5);
    writer.batch(90, 1, 10);
    writer
        .bytes
        .extend_from_slice(b"the rest of whatever was there");
    let summary = verify(&writer.bytes).unwrap();
    assert_eq!(
        (summary.batches, summary.bytes, summary.recycled_tails),
        (2, own, 1)
    );
    assert_eq!(summary.last_sequence, Some(3));

    // Every flip in its own records is seen.
    let sensitive = usize::try_from(own).unwrap();
    for at in (0..sensitive).filter(|at| *at < 200 || at + 200 > sensitive || at % 977 == 0) {
        for bit in sweep::size(at % 8..at % 8 + 1, 0..8) {
            let mut bytes = writer.bytes.clone();
            bytes[at] ^= 1 << bit;
            assert!(verify(&bytes).is_err(), "byte {at}, bit {bit}");
        }
    }
}

#[test]
fn wal_verifier_accepts_a_partly_overwritten_old_record_in_a_reused_file() {
    let mut older = LogWriter::recyclable(5);
    while older.bytes.len() < 3 * BLOCK {
        older.batch(90, 3, 700);
    }
    for length in (0..2 * BLOCK).step_by(997).chain([BLOCK - 7 - 12 - 5]) {
        let mut writer = LogWriter::recyclable(7);
        writer.batch(1, 1, 10).batch(2, 1, length);
        let own = writer.bytes.len();
        let mut bytes = older.bytes.clone();
        bytes[..own].copy_from_slice(&writer.bytes);
        let summary = verify(&bytes).unwrap();
        let found = (summary.batches, summary.bytes, summary.recycled_tails);
        assert_eq!(found, (2, own as u64, 1), "{length}");
        // The last record was written in part.
        bytes[own - 3..own].copy_from_slice(&older.bytes[own - 3..own]);
        if bytes[..own] != writer.bytes {
            assert_eq!(damage(verify(&bytes)).1, Fault::Overwritten, "{length}");
        }
    }
}

#[test]
fn wal_verifier_rejects_a_record_from_another_wal_unless_the_file_was_reused() {
    let mut plain = LogWriter::default();
    plain.batch(1, 1, 10);
    let at = plain.bytes.len() as u64;
    plain.number = Some(5);
    plain.batch(90, 1, 10);
    let fault = |got| Fault::ForeignRecord { expected: 7, got };
    assert_eq!(
        damage(verify(&plain.bytes)),
        (at, fault(5)),
        "a log that is not recyclable"
    );

    let mut unused = LogWriter::recyclable(5);
    unused.batch(1, 1, 10);
    let summary = verify(&unused.bytes).unwrap();
    assert_eq!((summary.batches, summary.recycled_tails), (0, 1));

    let mut torn = LogWriter::recyclable(7);
    torn.physical(FIRST + RECYCLABLE, &batch(1, 1, 10));
    let at = torn.bytes.len() as u64;
    torn.number = Some(5);
    torn.batch(90, 1, 10);
    assert_eq!(
        damage(verify(&torn.bytes)),
        (at, Fault::Unfinished { started: 0 })
    );

    let mut mixed = LogWriter::recyclable(7);
    mixed.batch(1, 1, 10);
    let at = mixed.bytes.len() as u64;
    mixed.number = None;
    mixed.batch(2, 1, 10);
    assert_eq!(damage(verify(&mixed.bytes)), (at, Fault::MixedHeaders));
}

#[test]
fn wal_verifier_reports_a_flipped_bit_in_the_record_type_as_a_checksum_error() {
    let mut writer = LogWriter::default();
    writer.batch(1, 1, 10).batch(2, 1, 10).batch(3, 1, 10);
    let at = writer.ends[0];
    writer.bytes[at + 6] ^= RECYCLABLE;
    let (offset, fault) = damage(verify(&writer.bytes));
    assert_eq!(offset, at as u64);
    assert!(matches!(fault, Fault::Checksum { .. }), "{fault}");
}

#[test]
fn wal_verifier_checks_the_checksums_but_not_the_sequence_numbers_of_a_compressed_wal() {
    let mut plain = LogWriter::default();
    plain.batch(1, 1, 10);
    let mut packed = LogWriter::default();
    packed
        .physical(9, &7_u32.to_le_bytes())
        .record(b"packed")
        .record(&[1; 40_000]);
    let mut later = LogWriter::default();
    later.batch(90, 2, 10);
    let files = [
        (4, &plain.bytes[..]),
        (8, &packed.bytes[..]),
        (12, &later.bytes[..]),
    ];
    let summary = verify_files(&files).unwrap();
    assert_eq!(
        (summary.files, summary.batches, summary.unsequenced_files),
        (3, 4, 1)
    );
    assert_eq!(
        (summary.first_sequence, summary.last_sequence),
        (Some(1), Some(91))
    );

    let up_to_first_batch = packed.bytes[..packed.ends[0]].to_vec();
    assert!(verify(&up_to_first_batch).is_ok());
    assert_eq!(
        accepted_flip(up_to_first_batch, |bytes| verify(bytes).is_ok()),
        None
    );
    let at = plain.bytes.len() as u64;
    plain.physical(9, &7_u32.to_le_bytes());
    assert_eq!(damage(verify(&plain.bytes)), (at, Fault::LateCompression));
}
