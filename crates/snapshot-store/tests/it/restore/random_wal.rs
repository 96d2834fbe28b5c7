//! Repairs of random databases with one or two damaged logs, or a corrupt block of `metadata`.
//!
//! Real RocksDB writes each database, and the test notes where in which log each write ends. That
//! gives the exact rows that a repair must leave.
//!
//! `WAL_SEEDS=500` tries that many seeds, and `WAL_FIRST=77` begins with that one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::{env, fs};

use node_tables::merge::BlobInfoOperand;
use node_tables::{BlobInfo, ColumnFamily};
use rocksdb::{Options, SstFileWriter, WriteBatch};
use snapshot_format::Epoch;
use snapshot_store::Db;
use snapshot_store::restore::{Action, RestoreWarning, condition};
use snapshot_store::wal::{Manifest, read_manifest};
use test_support::sweep;

use super::model::Numbers;
use super::older_wal::{blobs_where, has_metadata_flag, keys, recovering};
use super::replace::{options, snapshot};
use super::support::{all_rows, event, names, restored};
use crate::common::{create_database, db_options};

const AGGREGATE: &str = ColumnFamily::AggregateBlobInfo.name();
const METADATA: &str = "metadata";

/// A place in the WAL.
#[derive(Clone, Copy)]
struct Position {
    log: u64,
    offset: usize,
}

/// A change of one row. Of `aggregate_blob_info`, only the marks of invalid blobs are noted.
struct Write {
    family: String,
    blob: [u8; 32],
    /// `None` for a deletion.
    value: Option<Vec<u8>>,
    /// The end of its record; `None` for an ingested row.
    end: Option<Position>,
}

/// A running node that does random work.
struct Node<'a> {
    db: Db,
    sliver_families: Vec<String>,
    random: &'a mut Numbers,
    history: Vec<Write>,
}

impl<'a> Node<'a> {
    fn create(path: &Path, random: &'a mut Numbers) -> Self {
        let mut db = create_database(path);
        db.create_cf(METADATA, &Options::default()).unwrap();
        let mut sliver_families = Vec::new();
        for shard in 0..2 + random.below(2) {
            for kind in ["primary", "secondary"] {
                let name = format!("shard-{shard}/{kind}-slivers");
                db.create_cf(&name, &Options::default()).unwrap();
                sliver_families.push(name);
            }
        }
        Self {
            db,
            sliver_families,
            random,
            history: Vec::new(),
        }
    }

    /// Does random work and stops. Returns all writes in their order.
    fn run(mut self) -> Vec<Write> {
        for _ in 0..30 + self.random.below(60) {
            // There are few blobs, so that a deleted blob is often stored again.
            let blob = [self.random.below(24) as u8; 32];
            match self.random.below(20) {
                0..=5 => self.store_metadata(blob),
                6..=10 => self.store_slivers(blob),
                11..=12 => self.delete(blob),
                13 => self.mark_new_blob_invalid(),
                14 => self.ingest_sliver(blob),
                15 => self.compact(),
                _ => self.flush(),
            }
        }
        // The WAL must have a write that can be damaged.
        self.store_metadata([100; 32]);
        self.history
    }

    fn store_metadata(&mut self, blob: [u8; 32]) {
        let value = self.new_value();
        let flag = BlobInfoOperand::MarkMetadataStored(true);
        let mut batch = WriteBatch::default();
        batch.put_cf(self.handle(METADATA), blob, &value);
        batch.merge_cf(self.handle(AGGREGATE), blob, flag.encode());
        self.db.write(batch).unwrap();
        self.note_logged(METADATA, blob, Some(value));
    }

    fn store_slivers(&mut self, blob: [u8; 32]) {
        for family in self.sliver_families.clone() {
            let value = self.new_value();
            self.db.put_cf(self.handle(&family), blob, &value).unwrap();
            self.note_logged(&family, blob, Some(value));
        }
    }

    /// Deletes a blob in one batch, as garbage collection does.
    fn delete(&mut self, blob: [u8; 32]) {
        let families = self.all_families();
        let mut batch = WriteBatch::default();
        for family in &families {
            batch.delete_cf(self.handle(family), blob);
        }
        self.db.write(batch).unwrap();
        for family in &families {
            self.note_logged(family, blob, None);
        }
    }

    fn mark_new_blob_invalid(&mut self) {
        let blob = self.random.id();
        let mark = BlobInfoOperand::MarkInvalid {
            epoch: Epoch(1),
            status_event: event(1),
        };
        self.db
            .merge_cf(self.handle(AGGREGATE), blob, mark.encode())
            .unwrap();
        self.note_logged(AGGREGATE, blob, Some(mark.encode()));
    }

    fn ingest_sliver(&mut self, blob: [u8; 32]) {
        let family = choose(self.random, &self.sliver_families);
        let value = self.new_value();
        let file = self.db.path().with_file_name("ingested.sst");
        let options = Options::default();
        let mut writer = SstFileWriter::create(&options);
        writer.open(&file).unwrap();
        writer.put(blob, &value).unwrap();
        writer.finish().unwrap();

        self.db
            .ingest_external_file_cf(self.handle(&family), vec![file])
            .unwrap();
        self.history.push(Write {
            family,
            blob,
            value: Some(value),
            end: None,
        });
    }

    fn compact(&mut self) {
        let family = self.any_family();
        self.db
            .compact_range_cf::<&[u8], &[u8]>(self.handle(&family), None, None);
    }

    fn flush(&mut self) {
        let family = self.any_family();
        self.db.flush_cf(self.handle(&family)).unwrap();
    }

    /// A value that no other write has. Some values span several blocks of a log.
    fn new_value(&mut self) -> Vec<u8> {
        let is_large = self.random.below(16) == 0;
        let repetitions = 1 + self.random.below(if is_large { 2500 } else { 20 });
        self.random.id().repeat(repetitions as usize)
    }

    fn note_logged(&mut self, family: &str, blob: [u8; 32], value: Option<Vec<u8>>) {
        let (log, path) = logs(self.db.path()).pop().unwrap();
        let offset = path.metadata().unwrap().len() as usize;
        self.history.push(Write {
            family: family.to_owned(),
            blob,
            value,
            end: Some(Position { log, offset }),
        });
    }

    fn all_families(&self) -> Vec<String> {
        let mut families = self.sliver_families.clone();
        families.extend([AGGREGATE, METADATA].map(str::to_owned));
        families
    }

    fn any_family(&mut self) -> String {
        let families = self.all_families();
        choose(self.random, &families)
    }

    fn handle(&self, family: &str) -> &rocksdb::ColumnFamily {
        self.db.cf_handle(family).unwrap()
    }
}

fn choose<T: Clone>(random: &mut Numbers, items: &[T]) -> T {
    items[random.below(items.len() as u32) as usize].clone()
}

/// The logs of `db` with their numbers, oldest first.
fn logs(db: &Path) -> Vec<(u64, PathBuf)> {
    let numbered = |name: &String| Some((name.strip_suffix(".log")?.parse().ok()?, db.join(name)));
    names(db).iter().filter_map(numbered).collect()
}

/// Damages one or two logs, and returns the first changed byte of each.
fn damage_logs(db: &Path, random: &mut Numbers) -> Vec<Position> {
    let mut candidates = logs(db);
    candidates.retain(|(_, path)| path.metadata().unwrap().len() > 0);
    let count = candidates.len().min(1 + random.below(2) as usize);

    let mut damaged = Vec::new();
    for _ in 0..count {
        let (log, path) = candidates.remove(random.below(candidates.len() as u32) as usize);
        let intact = fs::read(&path).unwrap();
        let mut bytes = intact.clone();
        let at = random.below(bytes.len() as u32) as usize;
        let kind = choose(
            random,
            &[
                "bit",
                "bit",
                "zeroed page",
                "zeroed end",
                "truncated",
                "empty",
                "missing",
            ],
        );
        println!("{}: {kind} at {at} of {}", path.display(), bytes.len());
        match kind {
            "bit" => bytes[at] ^= 1 << random.below(8),
            "zeroed page" => bytes.chunks_mut(4096).nth(at / 4096).unwrap().fill(0),
            "zeroed end" => bytes[at..].fill(0),
            "truncated" => bytes.truncate(at),
            _ => bytes.clear(),
        }
        fs::write(&path, &bytes).unwrap();
        if kind == "missing" {
            fs::remove_file(&path).unwrap();
        }

        let offset = intact
            .iter()
            .zip(&bytes)
            .take_while(|(old, new)| old == new)
            .count();
        damaged.push(Position { log, offset });
    }
    damaged
}

/// Whether the write is in an SST file, or in a log before any damage of that log.
fn is_intact(write: &Write, manifest: &Manifest, damaged: &[Position]) -> bool {
    let Some(end) = write.end else {
        return true;
    };
    let is_flushed = manifest.family(&write.family).unwrap().log_number > end.log;
    let is_after_damage = damaged
        .iter()
        .any(|damage| damage.log == end.log && damage.offset < end.offset);
    is_flushed || !is_after_damage
}

/// The rows that these writes leave in `family`.
fn rows_after(writes: &[Write], family: &str) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut rows = BTreeMap::new();
    for write in writes.iter().filter(|write| write.family == family) {
        match &write.value {
            Some(value) => rows.insert(write.blob.to_vec(), value.clone()),
            None => rows.remove(&write.blob[..]),
        };
    }
    rows
}

fn assert_repair(seed: u64) {
    println!("WAL_FIRST={seed} WAL_SEEDS=1");
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    let mut random = Numbers(seed);
    let mut writes = Node::create(&db, &mut random).run();

    let manifest = read_manifest(&db).unwrap();
    let damaged = damage_logs(&db, &mut random);
    writes.retain(|write| is_intact(write, &manifest, &damaged));

    // If only the last writes are missing, the files can be a valid database of an earlier moment.
    let is_damage_visible = condition(&db).is_err();
    let report = restored(&snapshot(dir.path()), &db, &recovering()).unwrap();
    let has_warned = report.warnings.contains(&RestoreWarning::MetadataAtRisk);
    assert_eq!(has_warned, is_damage_visible, "{:?}", report.warnings);
    condition(&db).unwrap();

    if random.below(2) == 0 {
        let repeated = restored(&snapshot(dir.path()), &db, &recovering()).unwrap();
        assert_eq!(repeated.action, Action::Nothing);
    }

    // The node starts, which flushes the WAL.
    drop(create_database(&db));
    for (family, rows) in all_rows(&db) {
        if family == METADATA || family.ends_with("-slivers") {
            let expected = rows_after(&writes, &family);
            assert!(rows.into_iter().eq(expected), "{family} has other rows");
        }
    }
    let marks: Vec<_> = rows_after(&writes, AGGREGATE).into_keys().collect();
    assert_eq!(blobs_where(&db, BlobInfo::is_invalid), marks);
    assert!(
        blobs_where(&db, has_metadata_flag) == keys(&db, METADATA),
        "a flag is wrong"
    );
}

/// Gives many blobs a random flag and, independently, a row of `metadata` that fills a block.
/// Returns the SST file that then has all metadata.
fn store_metadata_with_wrong_flags(db: &Path, random: &mut Numbers) -> PathBuf {
    let node = create_database(db);
    let [metadata, aggregate] = [METADATA, AGGREGATE].map(|name| node.cf_handle(name).unwrap());
    for _ in 0..60 {
        let blob = random.id();
        let flag = BlobInfoOperand::MarkMetadataStored(random.below(2) == 0);
        node.merge_cf(aggregate, blob, flag.encode()).unwrap();
        if random.below(3) > 0 {
            let value: Vec<u8> = (0..160).flat_map(|_| random.id()).collect();
            node.put_cf(metadata, blob, value).unwrap();
        }
    }
    node.compact_range_cf::<&[u8], &[u8]>(metadata, None, None);
    drop(node);

    let manifest = read_manifest(db).unwrap();
    let files = &manifest.family(METADATA).unwrap().tables;
    let (number, _) = files.iter().max_by_key(|(_, file)| file.size).unwrap();
    db.join(format!("{number:06}.sst"))
}

fn assert_repair_with_corrupt_metadata(seed: u64) {
    println!("WAL_FIRST={seed} WAL_SEEDS=1");
    let dir = tempfile::tempdir().unwrap();
    let db = dir.path().join("db");
    let file = snapshot(dir.path());
    let mut random = Numbers(seed);
    Node::create(&db, &mut random).run();
    if random.below(2) == 0 {
        // The tables then match the snapshot, and only the flags need a repair.
        restored(&file, &db, &options(true)).unwrap();
    }
    let table = store_metadata_with_wrong_flags(&db, &mut random);
    let mut expected = keys(&db, AGGREGATE);
    let flagged_before = blobs_where(&db, has_metadata_flag);

    let intact = fs::read(&table).unwrap();
    let mut corrupt = intact.clone();
    // The file ends with its index and properties, without which it cannot be opened.
    let data_bytes = intact.len() as u32 * 9 / 10;
    for bit in 0..=random.below(3) {
        corrupt[random.below(data_bytes) as usize] ^= 1 << bit;
    }
    fs::write(&table, corrupt).unwrap();

    let reader = Db::open_cf_for_read_only(&db_options(), &db, [METADATA], false).unwrap();
    let metadata = reader.cf_handle(METADATA).unwrap();
    expected.retain(|blob| match reader.get_cf(metadata, blob) {
        Ok(row) => row.is_some(),
        Err(_) => flagged_before.contains(blob),
    });
    drop(reader);

    for action in [Action::Replace, Action::Nothing] {
        let report = restored(&file, &db, &recovering()).unwrap();
        assert_eq!(report.action, action);
        let warnings = format!("{:?}", report.warnings);
        assert!(
            warnings.contains(r#"Unread { family: "metadata""#),
            "{warnings}"
        );
    }

    // The helper reads all column families, so it needs the intact file.
    fs::write(&table, intact).unwrap();
    assert!(
        blobs_where(&db, has_metadata_flag) == expected,
        "a flag is wrong"
    );
}

fn seeds() -> Range<u64> {
    let number = |name, default| env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("WAL_FIRST", 0);
    first..first + number("WAL_SEEDS", sweep::size(8, 40))
}

#[test]
fn repair_of_random_wal_damage_keeps_the_writes_before_the_damage_in_each_file() {
    seeds().for_each(assert_repair);
}

#[test]
fn repair_with_random_corrupt_metadata_blocks_corrects_only_the_flags_of_readable_rows() {
    seeds().for_each(assert_repair_with_corrupt_metadata);
}
