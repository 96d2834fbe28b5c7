//! Decodes any bytes as a value, a mark, a merge operand or a header. The result must be that of serde, and encode to the same bytes.
#![no_main]

use fuzz as _;
use libfuzzer_sys::fuzz_target;
use node_tables::merge::{
    BlobInfoOperand, CursorOperand, PerObjectOperand, PooledOperand, StoragePoolOperand,
};
use node_tables::{BlobInfo, StoredEventCursor};
use snapshot_format::{
    BlobId, Encoder, Epoch, EventId, InvalidBlob, ObjectId, PerObjectBlobInfo,
    PerObjectPooledBlobInfo, Record, SealedHeader, StoragePoolInfo, Table, validate,
};

fuzz_target!(|data: &[u8]| {
    let Some((kind, bytes)) = data.split_first() else {
        return;
    };
    macro_rules! check {
        ($type:ty) => {
            check!($type, |_| true)
        };
        ($type:ty, $is_sound:expr) => {{
            let read = <$type>::decode(bytes).ok();
            let expected = bcs::from_bytes::<$type>(bytes).ok().filter($is_sound);
            assert_eq!(read, expected);
            if let Some(read) = &read {
                assert_eq!(read.encode(), bytes);
            }
            read
        }};
    }
    match kind % 11 {
        _ if *kind >= 254 => mark(bytes),
        0 => in_table(Table::PerObjectBlobInfo, bytes, || {
            check!(PerObjectBlobInfo).map(Record::PerObjectBlobInfo)
        }),
        1 => in_table(Table::PerObjectPooledBlobInfo, bytes, || {
            check!(PerObjectPooledBlobInfo).map(Record::PerObjectPooledBlobInfo)
        }),
        2 => in_table(Table::StoragePoolInfo, bytes, || {
            check!(StoragePoolInfo).map(Record::StoragePoolInfo)
        }),
        3 => drop(check!(BlobInfo)),
        4 => drop(check!(StoredEventCursor)),
        5 => drop(check!(PerObjectOperand)),
        6 => drop(check!(PooledOperand)),
        7 => drop(check!(StoragePoolOperand)),
        8 => drop(check!(BlobInfoOperand)),
        9 => drop(check!(CursorOperand)),
        _ => drop(check!(SealedHeader, |header| header.chunk.index
            < header.chunk.count)),
    }
});

fn mark(value: &[u8]) {
    let read = InvalidBlob::decode(BlobId::ZERO, value).ok();
    let expected = bcs::from_bytes::<(u8, Epoch, EventId)>(value).ok();
    let fields = read.map(|mark| (0, mark.epoch, mark.event_id));
    assert_eq!(fields, expected.filter(|(variant, ..)| *variant == 0));
    assert!(read.is_none_or(|mark| mark.value() == value));
}

/// Requires that a table accepts exactly the bytes that decode to a record, and that both give the same snapshot.
fn in_table(table: Table, value: &[u8], typed: impl FnOnce() -> Option<Record>) {
    let record = typed();
    assert_eq!(validate(table, value).is_ok(), record.is_some());
    assert_eq!(Record::decode(table, value).ok(), record);
    let encoder = || Encoder::sealed(Vec::new(), &SealedHeader::offline(Epoch(7)));
    let key = ObjectId::new([7; 32]);
    let mut raw = encoder().expect("a sound header");
    let accepted = raw.entry(table, key.as_bytes(), value);
    assert_eq!(accepted.is_ok(), record.is_some());
    if let Some(record) = record {
        let mut typed = encoder().expect("a sound header");
        typed.record(&key, &record).expect("a sound row");
        let [raw, typed] = [raw, typed].map(|encoder| encoder.finish().expect("one row"));
        assert_eq!((raw.sink, raw.digest), (typed.sink, typed.digest));
    }
}
