//! Sets of chunks, and decoders that go on from where another was.

use snapshot_format::{
    BlobId, ChunkError, ChunkPlan, ChunkPosition, ChunkSet, CountedHeader, Encoder, Epoch, Event,
    EventCursor, EventId, FormatVersion, Header, ObjectId, SealedHeader, Table, TransactionDigest,
    VersionedDecoder, size,
};
use test_support::rows;

/// The bytes of an accepted vector.
fn file(name: &str) -> Vec<u8> {
    crate::common::vectors::bytes(&format!("accept/{name}.bin"))
}

const HEADER: SealedHeader = SealedHeader {
    epoch: Epoch(7),
    event_cursor: EventCursor {
        event_id: None,
        element_index: 3,
    },
    prev_snapshot_blob_id: BlobId::ZERO,
    chunk: ChunkPosition { index: 0, count: 2 },
};

/// A chunk with these pools.
fn chunk(index: u32, header: SealedHeader, keys: &[u8]) -> Vec<u8> {
    let chunk = ChunkPosition {
        index,
        ..header.chunk
    };
    let header = SealedHeader { chunk, ..header };
    let mut encoder = Encoder::sealed_versioned(Vec::new(), &header, FormatVersion::V1).unwrap();
    let pool = rows::pool_row(1, 9);
    for key in keys {
        encoder
            .entry(Table::StoragePoolInfo, &[*key; 32], &pool.encode())
            .unwrap();
    }
    encoder.finish_versioned().unwrap().base.sink
}

fn join(chunks: &[Vec<u8>]) -> Result<SealedHeader, ChunkError> {
    let mut set = ChunkSet::new();
    for bytes in chunks {
        let mut refused = None;
        let mut decoder = VersionedDecoder::new();
        decoder
            .push(bytes, |item| {
                if refused.is_none() {
                    refused = set.admit_item(&item).err();
                }
            })
            .unwrap();
        if let Some(error) = refused {
            return Err(error);
        }
    }
    set.end()
}

#[test]
fn join_reconstructs_the_header_of_a_snapshot_from_its_chunks() {
    let whole = SealedHeader {
        chunk: ChunkPosition::WHOLE,
        ..HEADER
    };
    let set = [chunk(0, HEADER, &[1, 2]), chunk(1, HEADER, &[3])];
    assert_eq!(join(&set), Ok(whole));
    assert_eq!(join(&[chunk(0, whole, &[1])]), Ok(whole));
}

#[test]
fn join_fails_if_a_chunk_is_missing_repeated_or_from_another_snapshot() {
    let zero = || chunk(0, HEADER, &[1, 2]);
    let one = || chunk(1, HEADER, &[3]);
    let missing = |got| Err(ChunkError::Missing { expected: 2, got });
    assert_eq!(join(&[zero()]), missing(1));
    assert_eq!(
        join(&[]),
        Err(ChunkError::Missing {
            expected: 1,
            got: 0
        })
    );
    let index = |expected, got| Err(ChunkError::Index { expected, got });
    assert_eq!(join(&[one(), zero()]), index(0, 1));
    assert_eq!(join(&[zero(), zero()]), index(1, 0));
    let (previous, key) = (ObjectId::new([2; 32]), ObjectId::new([2; 32]));
    assert_eq!(
        join(&[zero(), chunk(1, HEADER, &[2])]),
        Err(ChunkError::KeysNotIncreasing {
            section: Table::StoragePoolInfo.into(),
            previous,
            key
        })
    );
    let others = [
        (
            "epoch",
            SealedHeader {
                epoch: Epoch(8),
                ..HEADER
            },
        ),
        (
            "event_cursor",
            SealedHeader {
                event_cursor: EventCursor::default(),
                ..HEADER
            },
        ),
        (
            "prev_snapshot_blob_id",
            SealedHeader {
                prev_snapshot_blob_id: BlobId::new([1; 32]),
                ..HEADER
            },
        ),
        (
            "chunk_count",
            SealedHeader {
                chunk: ChunkPosition { index: 0, count: 3 },
                ..HEADER
            },
        ),
    ];
    for (field, header) in others {
        let set = [zero(), chunk(1, header, &[3])];
        assert_eq!(join(&set), Err(ChunkError::Header { field }));
    }
}

#[test]
fn join_fails_if_a_chunk_is_not_sealed_or_the_tables_are_out_of_order() {
    let header = Header::Counted(CountedHeader {
        epoch: Epoch(7),
        event_id: EventId {
            tx_digest: TransactionDigest::new([1; 32]),
            event_seq: 1,
        },
        next_event_index: 3,
    });
    let mut set = ChunkSet::new();
    assert_eq!(set.admit(&Event::Header(&header)), Err(ChunkError::Counted));

    // All tables, and once more.
    let bytes = file("sealed-typical");
    let mut set = ChunkSet::new();
    let mut errors = Vec::new();
    for _ in 0..2 {
        let mut decoder = VersionedDecoder::new();
        decoder
            .push(&bytes, |item| {
                if let Some(event @ Event::Entry(_)) = item.event() {
                    errors.extend(set.admit(&event).err());
                }
            })
            .unwrap();
    }
    assert_eq!(
        errors.first(),
        Some(&ChunkError::SectionOrder {
            section: Table::PerObjectBlobInfo.into(),
            previous: Table::StoragePoolInfo.into()
        })
    );
}

#[test]
fn cloned_snapshot_decoder_continues_where_the_original_stopped() {
    for name in ["sealed-typical", "counted-typical"] {
        let bytes = file(name);
        let mut whole = Vec::new();
        let mut decoder = VersionedDecoder::new();
        decoder
            .push(&bytes, |item| whole.push(format!("{item:?}")))
            .unwrap();
        let decoded = decoder.end().unwrap();
        for cut in 0..=bytes.len() {
            let (front, back) = bytes.split_at(cut);
            let mut first = VersionedDecoder::new();
            let mut items = Vec::new();
            first
                .push(front, |item| items.push(format!("{item:?}")))
                .unwrap();
            let mut second = first.clone();
            assert_eq!(second.received(), cut as u64);
            second
                .push(back, |item| items.push(format!("{item:?}")))
                .unwrap();
            assert_eq!(second.end().unwrap(), decoded);
            assert_eq!(items, whole, "{name} cut at {cut}");
        }
    }
}

#[test]
fn split_starts_a_new_chunk_when_the_next_row_would_exceed_the_chunk_size_limit() {
    // How many chunks there will be is not known yet.
    let header = SealedHeader {
        chunk: ChunkPosition { index: 0, count: 0 },
        ..HEADER
    };
    let size = |values: &[usize]| size(&Header::Sealed(header), values.iter().copied());
    assert_eq!(size(&[]), chunk(0, HEADER, &[]).len() as u64);
    assert_eq!(size(&[9, 9]), chunk(0, HEADER, &[1, 2]).len() as u64);
    let values = [9, 89, 85, 115, 9, 9, 111];
    for limit in size(&[115])..=size(&values) {
        let mut plan = ChunkPlan::new_versioned(&header, FormatVersion::V1, limit).unwrap();
        let (mut chunk, mut chunks) = (Vec::new(), 1);
        for value in values {
            chunk.push(value);
            let begins = size(&chunk) > limit;
            if begins {
                chunk = vec![value];
                chunks += 1;
            }
            assert_eq!(plan.admit(value), Ok(begins), "{limit}");
            assert_eq!(plan.chunks(), chunks);
        }
    }
    for values in [&[][..], &[115]] {
        let needed = size(values);
        let plan = |limit| {
            let mut plan = ChunkPlan::new_versioned(&header, FormatVersion::V1, limit)?;
            values
                .iter()
                .try_for_each(|value| plan.admit(*value).map(drop))
        };
        assert_eq!(plan(needed), Ok(()));
        let limit = needed - 1;
        assert_eq!(plan(limit), Err(ChunkError::Limit { limit, needed }));
    }
}
