//! The digest of the rows: the vector of `docs/fingerprint.md`, and that only rows show in it.

use crate::common::strategies::{content, counted_header, sealed_header};
use crate::common::{Content, decode_slices};
use proptest::prelude::*;
use snapshot_format::{
    ContentDigest, ContentHasher, Framing, Header, ObjectId, PerTable, RangeHasher, Table,
};

/// The digest of the rows in a file, whether they are handed out by a decoder or found in slices of it.
fn digest(file: &[u8]) -> ContentDigest {
    let [mut rows, mut slices] = [ContentHasher::new(), ContentHasher::new()];
    decode_slices([file], |event| rows.event(&event)).expect("a snapshot");
    file.chunks(100).for_each(|slice| slices.file(slice));
    let digest = rows.finish();
    assert_eq!(slices.finish(), digest);
    digest
}

#[test]
fn the_documented_vector() {
    let mut second = [0xab; ObjectId::LEN];
    second[31] = 0xac;
    let rows = [
        ([0xab; ObjectId::LEN], "000100000009000000"),
        (second, "000200000008000000"),
    ];
    let mut hasher = ContentHasher::new();
    for (key, value) in rows {
        let value = hex::decode(value).expect("hex");
        hasher.row(Table::StoragePoolInfo, &ObjectId::new(key), &value);
    }
    let expected = "2e0abc380709963af0aa003c635b040f77360c56fccb57210d01b0895fd99de9";
    assert_eq!(hasher.finish().to_string(), expected);
    let parsed: ContentDigest = expected.parse().expect("64 hex digits");
    assert_eq!(parsed.to_string(), expected);
    expected[1..]
        .parse::<ContentDigest>()
        .expect_err("63 hex digits");
}

// Rows are hashed as they pass, in pieces of their own length.
#[test]
fn many_rows_have_the_digest_of_all_their_bytes() {
    let (mut hasher, mut rows) = (ContentHasher::new(), Vec::new());
    let count = 6_000_u32;
    for number in 0..count {
        let mut key = [0; ObjectId::LEN];
        key[..4].copy_from_slice(&number.to_be_bytes());
        hasher.row(Table::StoragePoolInfo, &key.into(), &[0; 9]);
        rows.extend(key);
        rows.extend([0, 0, 0, 9]);
        rows.extend([0; 9]);
    }
    let tables = PerTable::from_fn(|table| {
        let mut all = RangeHasher::new(table, &[]);
        let is_full = table == Table::StoragePoolInfo;
        all.update(if is_full { &rows } else { &[] });
        (u64::from(count) * u64::from(is_full), all.finalize())
    });
    assert_eq!(hasher.finish(), ContentDigest::of_tables(&tables));
    let mut at_once = ContentHasher::new();
    at_once.rows(Table::StoragePoolInfo, count.into(), &rows);
    assert_eq!(at_once.finish(), ContentDigest::of_tables(&tables));
}

/// The file without the counts in front of its sections.
fn without_counts(content: &Content) -> Vec<u8> {
    let mut file = content.bytes();
    let mut start = file.len();
    for table in Framing::Counted.tables().iter().rev() {
        for (_, value) in &content.tables[*table] {
            start -= 1 + ObjectId::LEN + 1 + value.encode().len();
        }
        start -= 8;
        file[start..start + 8].fill(0);
        start -= 1;
    }
    file
}

proptest! {
    #[test]
    fn counts_that_are_missing_do_not_show(content in content(), counted in counted_header()) {
        let counted = Content { header: Header::Counted(counted), ..content };
        let mut hasher = ContentHasher::new();
        without_counts(&counted).chunks(100).for_each(|slice| hasher.file(slice));
        prop_assert_eq!(hasher.finish(), digest(&counted.bytes()));
    }

    #[test]
    fn framing_and_header_do_not_show(
        content in content(), sealed in sealed_header(), counted in counted_header(),
    ) {
        let sealed = Content { header: Header::Sealed(sealed), ..content.clone() };
        let counted = Content { header: Header::Counted(counted), ..content };
        prop_assert_eq!(digest(&sealed.bytes()), digest(&counted.bytes()));
    }

    #[test]
    fn any_row_shows(content in content(), row in any::<prop::sample::Index>(), in_table in any::<prop::sample::Index>()) {
        let table = Table::ALL[in_table.index(Table::ALL.len())];
        let mut other = content.clone();
        prop_assume!(!other.tables[table].is_empty());
        let at = row.index(other.tables[table].len());
        other.tables[table].remove(at);
        prop_assert_ne!(digest(&content.bytes()), digest(&other.bytes()));
    }
}
