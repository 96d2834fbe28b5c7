//! The *baseline*, with which the benchmark compares this project's code: a reimplementation of how
//! Walrus's node writes and reads a snapshot, and a loader in the same style.
//!
//! The baseline deliberately works as Walrus does, on one thread. A writer decodes each row with
//! `bcs`, encodes it again with two allocations, and passes it through a 1 MiB `BufWriter`. The
//! reader allocates and decodes each entry.
//!
//! `write_at_boundary` writes the counted framing, with all the steps of Walrus's node.
//!
//! [`create`] writes the sealed framing, like the code that it is compared with. It omits two of
//! the node's steps: reading the file again for its digest, and renaming the file.
//!
//! [`load`] puts a sealed snapshot into a database with write batches. Unlike Walrus's reader, it
//! does not collect all rows first.

use std::fs::{self, File};
use std::hash::Hasher as _;
use std::io::{self, BufWriter, Read as _, Seek as _, Write};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use node_tables::{ColumnFamily, StoredEventCursor};
use rocksdb::{ColumnFamilyDescriptor, Options, WriteBatch};
use snapshot_file::filesystem::{parent, sync_dir};
use snapshot_format::{CountedHeader, Framing, ObjectId, Record, SealedHeader, Table};
use snapshot_store::Db;
use snapshot_store::merge::MergeFailures;
use snapshot_store::options::writer_options;
use twox_hash::XxHash64;

use crate::node::tables::Tables;

const WRITE_BUFFER_BYTES: usize = 1 << 20;

const ROWS_PER_BATCH: usize = 10_000;

// Constants of the file format (`docs/format.md`).
pub(super) const MAGIC: u32 = 0xb10b_1f05;
const VERSION: u32 = 1;
const ENTRY_MARKER: u8 = 1;
const SECTION_END_MARKER: u8 = 0;

type FamilyOptions = fn(ColumnFamily, &MergeFailures) -> Options;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// xxhash64 of all bytes before the checksum.
    pub digest: u64,
    pub rows: u64,
}

/// Opens the database in `dir` with a node's own options, read-only.
pub fn open(dir: &Path) -> Result<Db> {
    open_with(dir, &Table::ALL.map(ColumnFamily::from), writer_options)
}

pub(super) fn open_with(
    dir: &Path,
    families: &[ColumnFamily],
    options: FamilyOptions,
) -> Result<Db> {
    let families = families.iter().map(|&family| descriptor(family, options));
    let error_if_wal_exists = false;
    Ok(Db::open_cf_descriptors_read_only(
        &Options::default(),
        dir,
        families,
        error_if_wal_exists,
    )?)
}

/// Creates an empty database with a node's own options.
pub(super) fn create_database(dir: &Path, families: &[ColumnFamily]) -> Result<Db> {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let families = families
        .iter()
        .map(|&family| descriptor(family, writer_options));
    Ok(Db::open_cf_descriptors(&options, dir, families)?)
}

pub(super) fn family_handle(
    db: &Db,
    family: impl Into<ColumnFamily>,
) -> Result<&rocksdb::ColumnFamily> {
    db.cf_handle(family.into().name())
        .context("a column family was not opened")
}

fn descriptor(family: ColumnFamily, options: FamilyOptions) -> ColumnFamilyDescriptor {
    ColumnFamilyDescriptor::new(family.name(), options(family, &MergeFailures::new()))
}

/// Writes a snapshot of `db` to the file `path` and syncs it.
pub fn create(db: &Db, header: &SealedHeader, path: &Path) -> Result<Outcome> {
    let file = HashingFile {
        file: File::create(path)?,
        hasher: XxHash64::with_seed(0),
    };
    let mut out = BufWriter::with_capacity(WRITE_BUFFER_BYTES, file);
    out.write_all(&MAGIC.to_be_bytes())?;
    out.write_all(&VERSION.to_be_bytes())?;
    write_sealed_field(&mut out, &bcs::to_bytes(header)?)?;

    let mut rows = 0;
    for (tag, table) in (1..).zip(Table::ALL) {
        rows += write_table(db, table, tag, &mut out)?;
    }

    out.flush()?;
    let digest = out.get_ref().hasher.finish();
    out.write_all(&digest.to_be_bytes())?;
    out.flush()?;
    out.get_ref().file.sync_all()?;
    Ok(Outcome { digest, rows })
}

fn write_table(db: &Db, table: Table, tag: u8, out: &mut impl Write) -> Result<u64> {
    let mut iterator = db.raw_iterator_cf(family_handle(db, table)?);
    iterator.seek_to_first();
    out.write_all(&[tag])?;

    let mut count = 0_u64;
    let mut previous = None;
    while let Some((key, value)) = iterator.item() {
        let key: ObjectId = bcs::from_bytes(key)?;
        let record = decode(table, value)?;
        ensure!(previous < Some(key), "keys do not increase");
        previous = Some(key);
        out.write_all(&[ENTRY_MARKER])?;
        write_sealed_field(out, &bcs::to_bytes(&key)?)?;
        write_sealed_field(out, &bcs::to_bytes(&record)?)?;
        count += 1;
        iterator.next();
    }
    iterator.status()?;

    out.write_all(&[SECTION_END_MARKER])?;
    out.write_all(&count.to_be_bytes())?;
    Ok(count)
}

/// Writes a field of the sealed framing: a 4-byte length, and the bytes.
fn write_sealed_field(out: &mut impl Write, bytes: &[u8]) -> Result<()> {
    out.write_all(&u32::try_from(bytes.len())?.to_be_bytes())?;
    out.write_all(bytes)?;
    Ok(())
}

/// Writes the counted snapshot of a running node as Walrus's event handler does: it syncs the file,
/// reads it again for its digest, renames it, and syncs the directory. Returns the digest.
pub(super) fn write_at_boundary(
    tables: &Tables,
    header: &CountedHeader,
    path: &Path,
) -> Result<u64> {
    let temporary = path.with_extension("tmp");
    let mut out = BufWriter::with_capacity(WRITE_BUFFER_BYTES, File::create(&temporary)?);
    out.write_all(&MAGIC.to_be_bytes())?;
    out.write_all(&VERSION.to_be_bytes())?;
    let cursor = StoredEventCursor::V1 {
        event_id: header.event_id,
        next_event_index: header.next_event_index,
    };
    write_counted_field(&mut out, &bcs::to_bytes(&(header.epoch, cursor))?)?;

    let view = tables.database().snapshot();
    for (tag, table) in (1..).zip(Framing::Counted.tables()) {
        out.write_all(&[tag])?;
        // Reserve space for the number of rows, which is filled in after the scan.
        let count_offset = out.stream_position()?;
        out.write_all(&[0; 8])?;

        let mut rows = view.raw_iterator_cf(&tables.family(table.name())?);
        rows.seek_to_first();
        let mut count = 0_u64;
        let mut previous = None;
        while let Some((key, value)) = rows.item() {
            let key: ObjectId = bcs::from_bytes(key)?;
            let record = decode(table, value)?;
            ensure!(previous < Some(key), "keys do not increase");
            previous = Some(key);
            write_counted_field(&mut out, &bcs::to_bytes(&key)?)?;
            write_counted_field(&mut out, &bcs::to_bytes(&record)?)?;
            count += 1;
            rows.next();
        }
        rows.status()?;
        out.flush()?;
        out.get_ref()
            .write_all_at(&count.to_be_bytes(), count_offset)?;
    }
    out.get_ref().sync_all()?;

    let digest = hash_file(&temporary)?;
    fs::rename(&temporary, path)?;
    sync_dir(parent(path))?;
    Ok(digest)
}

/// Writes a field of the counted framing: a ULEB128 length, and the bytes. All fields are shorter
/// than 128 bytes, which the conversion to `i8` checks, so the length takes one byte.
fn write_counted_field(out: &mut impl Write, bytes: &[u8]) -> Result<()> {
    out.write_all(&i8::try_from(bytes.len())?.to_le_bytes())?;
    Ok(out.write_all(bytes)?)
}

fn hash_file(path: &Path) -> Result<u64> {
    let mut file = File::open(path)?;
    let mut hasher = XxHash64::with_seed(0);
    let mut buffer = vec![0; 64 << 10];
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hasher.finish()),
            length => hasher.write(&buffer[..length]),
        }
    }
}

pub(super) fn decode(table: Table, value: &[u8]) -> Result<Record> {
    Ok(match table {
        Table::PerObjectBlobInfo => Record::PerObjectBlobInfo(bcs::from_bytes(value)?),
        Table::PerObjectPooledBlobInfo => Record::PerObjectPooledBlobInfo(bcs::from_bytes(value)?),
        Table::StoragePoolInfo => Record::StoragePoolInfo(bcs::from_bytes(value)?),
    })
}

/// Loads the snapshot `path` into a new database in `dir` with write batches, and flushes it.
pub fn load(path: &Path, dir: &Path) -> Result<Outcome> {
    let db = create_database(dir, &Table::ALL.map(ColumnFamily::from))?;
    let mut batch = WriteBatch::default();
    let outcome = read_rows(path, |table, key, record| {
        let family = family_handle(&db, table)?;
        batch.put_cf(family, bcs::to_bytes(key)?, bcs::to_bytes(record)?);
        if batch.len() >= ROWS_PER_BATCH {
            db.write(std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    db.write(batch)?;
    for table in Table::ALL {
        db.flush_cf(family_handle(&db, table)?)?;
    }
    Ok(outcome)
}

/// Checks the checksum, and then calls `on_row` with each row.
fn read_rows(
    path: &Path,
    mut on_row: impl FnMut(Table, &ObjectId, &Record) -> Result<()>,
) -> Result<Outcome> {
    let bytes = fs::read(path)?;
    let (mut input, checksum) = bytes
        .split_last_chunk::<8>()
        .context("the file is too short")?;
    let digest = XxHash64::oneshot(0, input);
    let checksum_matches = digest == u64::from_be_bytes(*checksum);
    ensure!(checksum_matches, "the checksum does not match");

    let preamble = [read_number::<4>(&mut input)?, read_number::<4>(&mut input)?];
    let is_snapshot = preamble == [MAGIC, VERSION].map(u64::from);
    ensure!(is_snapshot, "the file is not a version 1 snapshot");
    bcs::from_bytes::<SealedHeader>(&read_sealed_field(&mut input)?)?;

    let mut rows = 0;
    for (tag, table) in (1..).zip(Table::ALL) {
        ensure!(read_number::<1>(&mut input)? == tag, "a section is missing");
        let mut count = 0;
        let mut previous = None;
        while read_number::<1>(&mut input)? == u64::from(ENTRY_MARKER) {
            let key: ObjectId = bcs::from_bytes(&read_sealed_field(&mut input)?)?;
            let record = decode(table, &read_sealed_field(&mut input)?)?;
            ensure!(previous < Some(key), "keys do not increase");
            previous = Some(key);
            on_row(table, &key, &record)?;
            count += 1;
        }
        let count_matches = read_number::<8>(&mut input)? == count;
        ensure!(count_matches, "the count does not match");
        rows += count;
    }
    ensure!(input.is_empty(), "bytes follow the last section");
    Ok(Outcome { digest, rows })
}

/// Reads a length and that many bytes, into a new vector as Walrus's node does.
fn read_sealed_field(input: &mut &[u8]) -> Result<Vec<u8>> {
    let len = read_number::<4>(input)? as usize;
    let field = input.split_off(..len);
    Ok(field.context("the file ends early")?.to_vec())
}

/// Reads a big-endian number of `LEN` bytes.
pub(super) fn read_number<const LEN: usize>(input: &mut &[u8]) -> Result<u64> {
    let bytes = input.split_off(..LEN).context("the file ends early")?;
    let append_byte = |number, byte: &u8| number << 8 | u64::from(*byte);
    Ok(bytes.iter().fold(0, append_byte))
}

/// A file, and the digest of all bytes written to it.
struct HashingFile {
    file: File,
    hasher: XxHash64,
}

impl Write for HashingFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.hasher.write(bytes.get(..written).unwrap_or(bytes));
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
