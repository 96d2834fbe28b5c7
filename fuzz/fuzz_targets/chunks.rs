//! Compares `ChunkSet` with a plain rule for any chunks in any order.
#![no_main]

use fuzz::Choices;
use libfuzzer_sys::fuzz_target;
use snapshot_format::{
    BlobId, ChunkPosition, ChunkSet, Entry, Epoch, Event, FormatVersion, Header, InvalidBlob, Item,
    ObjectId, SealedHeader, Table,
};

fuzz_target!(init: fuzz::init(), |data: &[u8]| {
    let mut choices = Choices::new(data);
    let version = FormatVersion::ALL[usize::from(choices.byte()) * FormatVersion::ALL.len() / 256];
    join(&mut choices, version);
});

/// Requires that a set is accepted exactly if it has all chunks of one snapshot in order, and their
/// entries ascend. Marks count as the entries of a fourth table.
fn join(choices: &mut Choices<'_>, version: FormatVersion) {
    let (mut headers, mut entries, mut versions) = (Vec::new(), Vec::new(), Vec::new());
    let mut set = ChunkSet::new();
    let mut accepted = true;
    while !choices.is_empty() && accepted {
        let choice = choices.byte();
        let event = if choice < 128 {
            let mut header = SealedHeader::offline(Epoch(u32::from(choice / 126)));
            header.event_cursor.element_index = u64::from(choice / 127);
            header.chunk = ChunkPosition {
                index: u32::from(choice % 4),
                count: 1 + u32::from(choice / 4 % 4),
            };
            headers.push(header);
            let version = if choice / 16 == 6 {
                FormatVersion::V1
            } else {
                version
            };
            versions.push(version);
            set.admit_item(&Item::Version(version))
                .and_then(|()| set.admit(&Event::Header(&Header::Sealed(header))))
        } else if version.has_marks() && choice >= 224 {
            let mut value = [0; InvalidBlob::VALUE_LEN];
            value[5] = 32;
            let mark =
                InvalidBlob::decode(BlobId::new([choice; 32]), &value).expect("a valid mark");
            entries.push((3, mark.key()));
            set.admit_item(&Item::Mark(mark))
        } else {
            let table = Table::ALL[usize::from(choice % 3)];
            let key = ObjectId::new([choice / 3; 32]);
            entries.push((choice % 3, key));
            set.admit(&Event::Entry(Entry {
                table,
                key,
                value: &[],
            }))
        };
        accepted = event.is_ok();
    }
    let count = headers.first().map_or(1, |first| first.chunk.count);
    let whole = |header: &SealedHeader| SealedHeader {
        chunk: ChunkPosition::WHOLE,
        ..*header
    };
    let is_next = |(index, header): (u32, &SealedHeader)| {
        header.chunk == ChunkPosition { index, count } && whole(header) == whole(&headers[0])
    };
    let fits = (0..).zip(&headers).all(is_next)
        && entries.is_sorted_by(|a, b| a < b)
        && versions.is_sorted_by(|a, b| a == b);
    assert_eq!(accepted, fits, "{headers:?} {entries:?}");
    if accepted {
        let expected = headers.first().filter(|_| headers.len() == count as usize);
        assert_eq!(set.end().ok(), expected.map(whole));
    }
}
