//! The rules by which `aggregate_blob_info` is rebuilt, against a second implementation, and each
//! broken rule found out. Each by hand is in `node-tables`.

use std::collections::BTreeMap;

use node_tables::{BlobInfo, BlobInfoV1, BlobInfoV2, ColumnFamily, ValidBlobInfoV2};
use snapshot_format::BlobId;
use snapshot_store::restore::RestoreOptions;

use super::model::{self, BROKEN, Numbers};
use super::support::{restored, rows, snapshot_file};

/// The rows that a restore makes of generated tables are those of the model, and each broken rule
/// gives others on at least one of the tables.
#[test]
fn restored_aggregate_blob_info_matches_a_reference_implementation_on_random_tables() {
    let mut caught: BTreeMap<String, u32> = BTreeMap::new();
    for seed in 0..12 {
        let mut numbers = Numbers(seed);
        let size = 1 + numbers.below(120);
        let objects = model::objects(&mut numbers, size);
        let dir = tempfile::tempdir().unwrap();
        let target = dir.path().join("db");
        let file = snapshot_file(dir.path(), 5, &objects);
        let report = restored(&file, &target, &RestoreOptions::default()).unwrap();
        let found: BTreeMap<BlobId, BlobInfo> = rows(&target, ColumnFamily::AggregateBlobInfo)
            .into_iter()
            .map(|(key, value)| {
                let id = <[u8; 32]>::try_from(key).expect("a blob ID");
                (BlobId::new(id), BlobInfo::decode(&value).expect("a row"))
            })
            .collect();
        let expected = model::rebuild(&objects, None);
        assert_eq!(found, expected, "seed {seed}");
        assert_eq!(report.aggregate.rows, expected.len() as u64);
        for (blob_id, row) in &found {
            assert_invariants(blob_id, row);
        }
        for broken in BROKEN {
            let differs = found != model::rebuild(&objects, Some(broken));
            *caught.entry(format!("{broken:?}")).or_default() += u32::from(differs);
        }
    }
    assert_eq!(caught.len(), BROKEN.len());
    let missed: Vec<_> = caught.iter().filter(|(_, times)| **times == 0).collect();
    assert!(missed.is_empty(), "not caught: {missed:?}");
}

fn assert_invariants(blob_id: &BlobId, row: &BlobInfo) {
    let row: ValidBlobInfoV2 = match row {
        BlobInfo::V1(BlobInfoV1::Valid(row)) => (*row).into(),
        BlobInfo::V2(BlobInfoV2::Valid(row)) => *row,
        other => panic!("{blob_id}: {other:?}"),
    };
    assert!(
        row.count_deletable_certified <= row.count_deletable_total,
        "{blob_id}"
    );
    assert!(
        row.count_pooled_refs_certified <= row.count_pooled_refs_total,
        "{blob_id}"
    );
    if let Some(certified) = row.permanent_certified {
        let total = row.permanent_total.expect("all of them");
        assert!(certified.count <= total.count && certified.end_epoch <= total.end_epoch);
    }
    let certified = row.count_deletable_certified > 0
        || row.count_pooled_refs_certified > 0
        || row.permanent_certified.is_some();
    assert_eq!(
        row.initial_certified_epoch.is_some(),
        certified,
        "{blob_id}"
    );
}

/// More objects than one run and one part hold, many of them of one blob ID.
#[test]
fn restored_aggregate_blob_info_matches_a_reference_implementation_on_large_tables() {
    let mut numbers = Numbers(3);
    let mut objects = model::objects(&mut numbers, 300_000);
    let crowd = model::objects(&mut numbers, 1).remove(0).1;
    objects.extend((0..100_000).map(|_| (numbers.id(), crowd)));
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("db");
    let file = snapshot_file(dir.path(), 5, &objects);
    let report = restored(&file, &target, &RestoreOptions::default()).unwrap();
    let expected: Vec<(Vec<u8>, Vec<u8>)> = model::rebuild(&objects, None)
        .into_iter()
        .map(|(blob_id, row)| (blob_id.as_bytes().to_vec(), row.encode()))
        .collect();
    assert!(rows(&target, ColumnFamily::AggregateBlobInfo) == expected);
    let family = report
        .families
        .iter()
        .find(|family| family.name == "aggregate_blob_info");
    let files = family.map_or(0, |family| family.files);
    assert!(files > 1, "{files} files");
}
