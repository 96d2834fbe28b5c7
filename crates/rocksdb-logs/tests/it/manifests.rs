//! What a manifest says of its database: the column families, and which table files belong to it.

use std::fs;
use std::path::Path;

use rocksdb_logs::{
    Fault, LiveFile, Manifest, TableFiles, WalError, compare_table_files, read_manifest,
    read_manifest_log,
};

use super::log_writer::LogWriter;
use super::{damage, unpack};

/// Appends intact records to the manifest of the checkpoint among the fixtures.
fn append(path: &Path, record: &[u8]) {
    let mut writer = LogWriter {
        bytes: fs::read(path).unwrap(),
        ..LogWriter::default()
    };
    writer.record(record);
    fs::write(path, writer.bytes).unwrap();
}

#[test]
fn read_manifest_returns_the_column_family_names() {
    let (_guard, dir) = unpack("checkpoint_epoch_11");
    let manifest = read_manifest(&dir).unwrap();
    assert_eq!(manifest.path, dir.join("MANIFEST-000005"));
    assert_eq!(manifest.number, 5);
    let names = manifest.families.values().map(|family| &*family.name);
    let names: Vec<&str> = names.collect();
    for name in ["default", "storage_pool_info"] {
        assert!(names.contains(&name), "{names:?}");
        assert_eq!(manifest.family(name).unwrap().name, name);
    }
    assert_eq!(manifest.family("storage_pool"), None);
}

#[test]
fn manifest_check_reports_sst_files_that_the_manifest_never_mentions() {
    let (_guard, dir) = unpack("checkpoint_epoch_11");
    let manifest = dir.join("MANIFEST-000005");
    let compared = |unreferenced| TableFiles::Compared {
        manifest: manifest.clone(),
        unreferenced,
    };
    assert_eq!(compare_table_files(&dir).unwrap(), compared(Vec::new()));
    // The first was compacted away; the last three are not called as RocksDB calls a table file.
    for name in [
        "000009.sst",
        "000099.sst",
        "1000000.sst",
        "99.sst",
        "x.sst",
        "000098.sst.tmp",
    ] {
        fs::write(dir.join(name), b"").unwrap();
    }
    let unknown = vec![dir.join("000099.sst"), dir.join("1000000.sst")];
    assert_eq!(
        compare_table_files(&dir).unwrap(),
        compared(unknown.clone())
    );

    // A field of a newer RocksDB that may be passed over: the comparison goes on.
    append(&manifest, b"\xe7\x47\x02xy");
    assert_eq!(compare_table_files(&dir).unwrap(), compared(unknown));
    // One that may not: nothing is said about the files.
    append(&manifest, b"\xcc\x01\x01");
    let expected = TableFiles::NotCompared { manifest, tag: 204 };
    assert_eq!(compare_table_files(&dir).unwrap(), expected);
}

#[test]
fn manifest_reader_reports_an_undecodable_record_as_corruption() {
    let (_guard, dir) = unpack("checkpoint_epoch_11");
    // The deletion of no file.
    append(&dir.join("MANIFEST-000005"), b"\x06\x00");
    let fault = Fault::VersionEdit { tag: 6 };
    assert_eq!(damage(compare_table_files(&dir)), (5973, fault));
}

// Edits written by hand: each is tags and their fields.

fn read(edits: &[&[u8]]) -> Result<Manifest, WalError> {
    let mut log = LogWriter::default();
    for edit in edits {
        log.record(edit);
    }
    read_manifest_log(Path::new("MANIFEST-000005"), &log.bytes[..])
}

/// A file as each of RocksDB's four tags writes it: level 2, number 300, size 5, keys "ab" and "c".
const NEW_FILES: [&[u8]; 4] = [
    b"\x07\x02\xac\x02\x05\x02ab\x01c",
    b"\x64\x02\xac\x02\x05\x02ab\x01c\x08\x09",
    b"\x66\x02\xac\x02\x00\x05\x02ab\x01c\x08\x09",
    // Fields 13 and 6, then the end.
    b"\x67\x02\xac\x02\x05\x02ab\x01c\x08\x09\x0d\x01\x07\x06\x02\x80\x01\x01",
];

/// All other tags with their fields.
const OTHERS: [&[u8]; 22] = [
    b"\x01\x03cmp",
    b"\x02\x80\x01",
    b"\x03\x80\x01",
    b"\x04\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
    b"\x05\x01\x02xy",
    b"\x06\x00\xad\x02",
    b"\x09\x00",
    b"\x0a\x05",
    b"\xc8\x01\x03",
    b"\xc9\x01\x04name",
    b"\xcb\x01\x09",
    b"\xac\x02\x00",
    b"\x90\x03\x01\x02\x03\x01m\x02vv\x05\x01z\x00",
    b"\x91\x03\x01\x02\x02\x05\x01z\x00",
    b"\x82\x40\x08\x02\x03\x00\x00\x00",
    b"\x83\x40\x08\x02\x03\x00",
    b"\x87\x40\x05\x09\x02\x80\x01\x01",
    b"\x88\x40\x01\x08",
    b"\x81\x40\x02id",
    b"\x86\x40\x01t",
    b"\xe7\x47\x00",
    // With the oldest blob file that the table refers to.
    b"\x67\x00\xae\x02\x05\x00\x00\x08\x08\x04\x01\x01\x01",
];

#[test]
fn manifest_reader_decodes_a_record_that_contains_every_known_field() {
    let record = [&OTHERS[..], &NEW_FILES[..]].concat().concat();
    let manifest = read(&[&record]).unwrap();
    assert_eq!((manifest.number, manifest.min_log_number), (5, 5));
    assert_eq!(manifest.tracked_logs, [(9, Some(128))].into());
    let family = &manifest.families[&3];
    assert_eq!((&*family.name, &*family.comparator), ("name", "cmp"));
    assert_eq!(family.log_number, 128);
    assert!(family.tables.keys().eq(&[300, 302]));
    assert_eq!(
        (family.tables[&300].level, family.tables[&300].size),
        (2, 5)
    );
    // All of the other one is garbage.
    assert!(family.blob_sizes().eq([(1, 3 + 62)]));
}

#[test]
fn manifest_reader_decodes_the_optional_fields_of_a_record_that_adds_an_sst_file() {
    let file = |edit: &[u8]| -> (LiveFile, u64) {
        let manifest = read(&[edit]).unwrap();
        (manifest.families[&0].tables[&300], manifest.min_log_number)
    };
    let (third, _) = file(b"\x66\x02\xac\x02\x03\x05\x02ab\x01c\x08\x08");
    assert_eq!((third.path_id, third.oldest_blob_file), (3, None));
    let (fourth, _) = file(b"\x67\x02\xac\x02\x05\x02ab\x01c\x08\x09\x41\x01\x03\x04\x01\x07\x01");
    assert_eq!((fourth.path_id, fourth.oldest_blob_file), (3, Some(7)));
    // Of a transaction, the first log that is still needed.
    let (_, log) = file(b"\x67\x02\xac\x02\x05\x02ab\x01c\x08\x09\x03\x08\x00\x01\0\0\0\0\0\0\x01");
    assert_eq!(log, 256);
}

#[test]
fn manifest_reader_rejects_truncated_fields_and_oversized_varints() {
    for edit in OTHERS.iter().chain(&NEW_FILES) {
        assert!(read(&[edit]).is_ok(), "{edit:x?}");
        let (length, tag) = match edit {
            [low @ 128..=255, high, ..] => (2, u32::from(low & 127) + (u32::from(*high) << 7)),
            [low, ..] => (1, u32::from(*low)),
            [] => unreachable!("no tag"),
        };
        for kept in 1..edit.len() {
            let tag = if kept < length { 0 } else { tag };
            let fault = Fault::VersionEdit { tag };
            assert_eq!(
                damage(read(&[&edit[..kept]])),
                (0, fault),
                "{edit:x?} cut to {kept}"
            );
        }
    }
    // More than 64 bits, and a tag of more than 32.
    let long = b"\x02\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02";
    assert_eq!(damage(read(&[long])).1, Fault::VersionEdit { tag: 2 });
    let tag = b"\x80\x80\x80\x80\x10";
    assert_eq!(damage(read(&[tag])).1, Fault::VersionEdit { tag: 0 });
}

#[test]
fn manifest_reader_reports_an_unknown_field_tag_as_unknown_instead_of_corrupt() {
    let unknown: [(&[u8], u32); 5] = [
        (b"\x00", 0),
        (b"\x08\x01", 8),
        (b"\xcc\x01\x01", 204),
        (b"\x84\x40\x01\x01", 8196),
        (b"\x85\x40\x01", 8197),
    ];
    for (edit, expected) in unknown {
        let error = read(&[edit]).unwrap_err();
        assert!(
            matches!(error, WalError::UnknownField { tag, .. } if tag == expected),
            "{error}"
        );
    }
}

#[test]
fn manifest_reader_replays_additions_and_deletions_to_list_the_live_sst_files() {
    let added = |number| [7, 0, number, 5, 0, 0];
    let deleted = |number| [6, 0, number];
    let tables = |edits: &[Vec<u8>]| {
        let edits: Vec<&[u8]> = edits.iter().map(Vec::as_slice).collect();
        let families = read(&edits).unwrap().families.into_values();
        let mut tables: Vec<u64> = families
            .flat_map(|family| family.tables.into_keys())
            .collect();
        tables.sort_unstable();
        tables
    };
    let first = [added(1), added(2)].concat();
    let other = [&added(3)[..], b"\xc8\x01\x07"].concat();
    // The last file changes its level.
    let moved = [&deleted(4)[..], &added(4)].concat();
    let edits = [first, other, [&deleted(1)[..], &added(4)].concat(), moved];
    assert_eq!(tables(&edits), [2, 3, 4]);
    let dropped = b"\xc8\x01\x07\xca\x01".to_vec();
    assert_eq!(tables(&[&edits[..], &[dropped]].concat()), [2, 4]);

    // An atomic group counts when it is complete.
    let before = added(1).to_vec();
    let in_group = [&deleted(1)[..], &added(2), b"\xac\x02\x01"].concat();
    let last = [&added(3)[..], b"\xc8\x01\x07\xac\x02\x00"].concat();
    assert_eq!(tables(&[before.clone(), in_group.clone()]), [1]);
    assert_eq!(tables(&[before, in_group, last]), [2, 3]);
}

#[test]
fn manifest_reader_omits_a_rocksdb_blob_file_that_contains_only_garbage() {
    let blob_files = |garbage: &[u8]| {
        let blobs = [(3, 9), (4, 9), (5, 9), (6, 0)];
        let blobs = blobs.map(|(number, bytes)| [0x90, 3, number, 1, bytes, 0, 0, 0]);
        let table = b"\x67\x00\x01\x05\x00\x00\x08\x08\x04\x01\x04\x01";
        let garbage = garbage.iter().map(|more| [0x91, 3, 5, 1, *more, 0]);
        let edit = [
            &table[..],
            blobs.as_flattened(),
            &garbage.collect::<Vec<_>>().concat(),
        ];
        let manifest = read(&[&edit.concat()]).unwrap();
        manifest.families[&0].blob_files().collect::<Vec<_>>()
    };
    assert_eq!(blob_files(&[4, 4]), [4, 5]);
    assert_eq!(blob_files(&[4, 5]), [4]);
    assert_eq!(blob_files(&[127, 127]), [4]);
}
