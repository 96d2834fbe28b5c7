//! Renaming and dropping column families in a manifest.

use std::collections::BTreeMap;
use std::fs;

use rocksdb_logs::{copy_manifest_renaming, drop_column_families, read_manifest};

use super::log_writer::LogWriter;
use super::{BLOCK, unpack};

/// A record of `length` bytes with one field that readers skip: its tag, its length in three bytes,
/// and zeroes.
fn padding(length: usize) -> Vec<u8> {
    let [low, middle, high] = [0, 7, 14].map(|shift| ((length - 5) >> shift) as u8 & 0x7f);
    let mut record = vec![0xe3, 0x40, low | 0x80, middle | 0x80, high];
    record.resize(length, 0);
    record
}

#[test]
fn manifest_stays_valid_after_column_families_are_dropped_from_it() {
    let (_guard, dir) = unpack("checkpoint_epoch_11");
    let path = dir.join("MANIFEST-000005");
    let original = fs::read(&path).unwrap();
    let mut expected = read_manifest(&dir).unwrap().families;
    expected.retain(|id, _| ![1, 2].contains(id));
    for room in 0..30 {
        let mut writer = LogWriter {
            bytes: original.clone(),
            ..LogWriter::default()
        };
        writer.record(&padding(BLOCK - room - original.len() - 7));
        assert_eq!(writer.bytes.len(), BLOCK - room);
        fs::write(&path, &writer.bytes).unwrap();

        drop_column_families(&dir, [1, 2]).unwrap();
        writer.record(&[0xc8, 1, 1, 0xca, 1]);
        writer.record(&[0xc8, 1, 2, 0xca, 1]);
        assert!(
            fs::read(&path).unwrap() == writer.bytes,
            "{room} bytes left"
        );
        assert_eq!(read_manifest(&dir).unwrap().families, expected);
    }
}

#[test]
fn renaming_a_column_family_in_a_copy_of_the_manifest_changes_nothing_else() {
    let (_guard, dir) = unpack("checkpoint_epoch_11");
    let (path, copy) = (dir.join("MANIFEST-000005"), dir.join("copy"));
    let mut writer = LogWriter {
        bytes: fs::read(&path).unwrap(),
        ..LogWriter::default()
    };
    writer.record(&padding(3 * BLOCK));
    fs::write(&path, &writer.bytes).unwrap();
    copy_manifest_renaming(&path, &copy, &BTreeMap::new()).unwrap();
    assert!(fs::read(&copy).unwrap() == writer.bytes);

    let mut expected = read_manifest(&dir).unwrap().families;
    expected.get_mut(&2).unwrap().name = "renamed".to_owned();
    fs::remove_file(&copy).unwrap();
    copy_manifest_renaming(&path, &copy, &[(2, "renamed".to_owned())].into()).unwrap();
    fs::rename(&copy, &path).unwrap();
    assert_eq!(read_manifest(&dir).unwrap().families, expected);
}
