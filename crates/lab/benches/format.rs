//! Measures encoder and decoder of both framings, on one core and in memory: the least time that create and verify can take.
//!
//! Throughput is in bytes of the snapshot file. The decoder gets the file in slices of the size that the store reads, and the
//! encoder's sink discards the bytes.

use std::convert::Infallible;
use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use lab::node::bench_db::{BenchPlan, Rows};
use snapshot_format::{
    CountedHeader, Decoder, Encoded, Encoder, Epoch, Event, EventId, Framing, PerTable,
    SealedHeader, Sink, Table, TransactionDigest,
};

const TABLE: Table = Table::PerObjectBlobInfo;

/// Rows of that table: about 25 MiB, far more than any cache.
const ROWS: u64 = 200_000;

/// Bytes fed to the decoder at once.
const SLICE: usize = 256 * 1024;

/// Keys and encoded values, in key order.
fn generate() -> Vec<([u8; 32], Vec<u8>)> {
    let mut rows = Rows::new(&BenchPlan::new(ROWS, 1));
    let rows = (0..ROWS).map(|number| rows.row(TABLE, number));
    rows.map(|row| (row.key, row.compacted_value().expect("all are")))
        .collect()
}

fn encode<S>(rows: &[([u8; 32], Vec<u8>)], framing: Framing, sink: S) -> Encoded<S>
where
    S: Sink<Error = Infallible>,
{
    let counted = CountedHeader {
        epoch: Epoch(61),
        event_id: EventId {
            tx_digest: TransactionDigest::new([7; 32]),
            event_seq: 0,
        },
        next_event_index: 1_000_000,
    };
    let mut counts = PerTable::default();
    counts[TABLE] = ROWS;
    let mut encoder = match framing {
        Framing::Sealed => Encoder::sealed(sink, &SealedHeader::offline(Epoch(61))),
        Framing::Counted => Encoder::counted(sink, &counted, counts),
    }
    .expect("a vector takes all bytes");
    for (key, value) in rows {
        encoder.entry(TABLE, key, value).expect("valid rows");
    }
    encoder.finish().expect("the counts are those of the rows")
}

/// A sink that discards all bytes.
struct Nowhere;

impl Sink for Nowhere {
    type Error = Infallible;

    fn write(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        black_box(bytes);
        Ok(())
    }
}

fn decode(file: &[u8]) -> u64 {
    let mut decoder = Decoder::new();
    let mut entries = 0;
    for slice in file.chunks(SLICE) {
        decoder
            .push(slice, |event| {
                entries += u64::from(matches!(event, Event::Entry(_)));
            })
            .expect("the file is sound");
    }
    let decoded = decoder.end().expect("the file is sound");
    assert_eq!(decoded.counts.total(), entries);
    entries
}

fn benches(criterion: &mut Criterion) {
    let rows = generate();
    for framing in [Framing::Sealed, Framing::Counted] {
        let file = encode(&rows, framing, Vec::new()).sink;
        let mut group = criterion.benchmark_group(framing.name());
        group.throughput(Throughput::Bytes(file.len() as u64));
        group.bench_function("encode", |bencher| {
            bencher.iter(|| encode(&rows, framing, Nowhere).digest);
        });
        group.bench_function("decode", |bencher| {
            bencher.iter(|| decode(black_box(&file)));
        });
        group.finish();
    }
}

criterion_group!(format, benches);
criterion_main!(format);
