//! A database to a snapshot: the bytes a node's own code wrote, whatever the number of threads.

use std::num::NonZeroUsize;
use std::path::Path;
use std::{fs, io};

use crate::common::{Fixture, create_file_v1, create_v1, epoch_row, pool_row, write_database};
use proptest::prelude::*;
use snapshot_file::publish::Replace;
use snapshot_file::{OutputError, Progress, SnapshotSummary, verify_file_versioned, with_causes};
use snapshot_format::{
    ContentHasher, CountedHeader, Encoder, Epoch, EventId, FormatVersion, Header, SealedHeader,
    Table, TransactionDigest, VersionedDecoder,
};
use snapshot_store::{CreateError, CreateOptions, Database, OpenOptions, ScanError};

fn threads(n: usize) -> CreateOptions {
    CreateOptions {
        threads: NonZeroUsize::new(n),
        content: true,
        ..CreateOptions::default()
    }
}

fn open(path: &Path) -> Database {
    Database::open(path, &OpenOptions::default()).expect("the database is whole")
}

fn bytes(database: &Database, header: &Header, options: &CreateOptions) -> Vec<u8> {
    let mut bytes = Vec::new();
    let summary = create_v1(database, header, &mut bytes, options).expect("the rows are sound");
    assert_eq!(summary.size, bytes.len() as u64);
    let mut decoder = VersionedDecoder::new();
    let mut content = ContentHasher::new();
    decoder
        .push(&bytes, |item| content.item(&item))
        .expect("a snapshot");
    let expected = options.content.then(|| content.finish());
    assert_eq!(summary.content, expected);
    assert_eq!(
        decoder.end().expect("a whole snapshot").digest,
        summary.digest
    );
    bytes
}

#[test]
fn snapshot_creation_writes_the_same_bytes_as_a_real_node() {
    let fixture = Fixture::node_b();
    let sealed = Header::Sealed(SealedHeader::offline(fixture.epoch));
    let counted = Header::Counted(CountedHeader {
        epoch: fixture.epoch,
        event_id: fixture.event_id,
        next_event_index: fixture.next_event_index,
    });
    for path in [fixture.checkpoint(), fixture.unflushed()] {
        let database = open(&path);
        for n in [1, 2, 3, 8] {
            assert!(
                bytes(&database, &sealed, &threads(n)) == fixture.sealed(),
                "{path:?}, {n}"
            );
            assert!(
                bytes(&database, &counted, &threads(n)) == fixture.counted(),
                "{path:?}, {n}"
            );
        }
    }
}

// The counts of the counted framing are filled in afterwards where that can be done, and stand
// first where not.
#[test]
fn snapshot_creation_writes_the_same_bytes_to_a_file_and_to_a_stream() {
    let fixture = Fixture::node_b();
    let database = open(&fixture.checkpoint());
    let dir = tempfile::tempdir().expect("a directory");
    let sealed = Header::Sealed(SealedHeader::offline(fixture.epoch));
    let counted = Header::Counted(CountedHeader {
        epoch: fixture.epoch,
        event_id: fixture.event_id,
        next_event_index: fixture.next_event_index,
    });
    for (header, expected) in [(sealed, fixture.sealed()), (counted, fixture.counted())] {
        for n in [1, 2, 8] {
            let path = dir.path().join("a.bin");
            let options = CreateOptions {
                replace: Replace::Allow,
                ..threads(n)
            };
            let in_file = create_file_v1(&database, &header, &path, &options);
            let in_file = in_file.expect("the directory is writable");
            assert!(fs::read(&path).expect("it is there") == expected);
            let streamed = create_v1(&database, &header, io::sink(), &options);
            assert_eq!(in_file, streamed.expect("nothing fails"));
            let without_content = in_file.map(|summary| SnapshotSummary {
                content: None,
                ..summary
            });
            assert_eq!(
                without_content,
                verify_file_versioned(&path, &Progress::new()).expect("sound")
            );
        }
    }
}

#[test]
fn snapshot_creation_overwrites_an_existing_file_only_if_allowed() {
    let fixture = Fixture::node_b();
    let database = open(&fixture.checkpoint());
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("snapshot_epoch_11.bin");
    let header = Header::Sealed(SealedHeader::offline(fixture.epoch));
    let made = |replace| {
        let options = CreateOptions {
            replace,
            ..CreateOptions::default()
        };
        create_file_v1(&database, &header, &path, &options)
    };
    let summary = made(Replace::Refuse).expect("the directory is empty");
    assert_eq!(
        verify_file_versioned(&path, &Progress::new()).expect("sound"),
        summary
    );
    assert_eq!(summary.digest.to_string(), "5d8b87a0090c796d");

    assert!(matches!(
        made(Replace::Refuse),
        Err(CreateError::Output(OutputError::Publish(_)))
    ));
    assert_eq!(made(Replace::Allow).expect("replaced"), summary);
    assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 1);
}

#[test]
fn snapshot_creation_leaves_the_database_unchanged() {
    let fixture = Fixture::node_b();
    let listing = |path: &Path| {
        let mut files: Vec<_> = fs::read_dir(path)
            .expect("a directory")
            .map(|entry| {
                let entry = entry.expect("an entry");
                let bytes = fs::read(entry.path()).expect("a file");
                (entry.file_name(), bytes)
            })
            .collect();
        files.sort();
        files
    };
    for path in [fixture.checkpoint(), fixture.unflushed()] {
        let before = listing(&path);
        let header = Header::Sealed(SealedHeader::offline(Epoch(11)));
        bytes(&open(&path), &header, &CreateOptions::default());
        assert!(listing(&path) == before, "{path:?} was changed");
    }
}

/// A sink that has had enough after some bytes.
struct Full(usize);

impl io::Write for Full {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > self.0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.0 -= bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn snapshot_creation_reports_a_write_error_at_any_offset_of_the_output() {
    let dir = tempfile::tempdir().expect("a directory");
    let rows = (0..60_000).map(|n| epoch_row(n, u64::from(n).wrapping_mul(0x9e37_79b9_7f4a_7c15)));
    write_database(dir.path(), rows);
    let database = open(dir.path());
    let header = Header::Sealed(SealedHeader::offline(Epoch(1)));
    let whole = bytes(&database, &header, &CreateOptions::default()).len();
    for room in [0, 100, whole / 3, whole / 2, whole - 1] {
        for n in [1, 2, 4] {
            let result = create_v1(&database, &header, Full(room), &threads(n));
            assert!(
                matches!(result, Err(CreateError::Output(OutputError::Write(_)))),
                "{room} {n}: {result:?}"
            );
        }
    }
    let result = create_v1(&database, &header, Full(whole), &threads(2));
    assert!(result.is_ok());
}

#[test]
fn snapshot_creation_stops_scanning_for_invalid_blobs_after_a_write_error() {
    use node_tables::{BlobInfo, BlobInfoV1, ValidBlobInfoV1};
    use snapshot_format::SectionId;
    use snapshot_store::{Extent, KeyRange, Row, RowCursor, TableView, create_versioned};

    /// A database whose `aggregate_blob_info` never ends, so that this test ends only if the scan
    /// is stopped.
    struct Endless(Database);
    struct Repeat(Vec<u8>);

    impl RowCursor for Repeat {
        fn next(&mut self) -> Result<Option<Row<'_>>, ScanError> {
            Ok(Some((&[0; 32], &self.0)))
        }
    }

    impl TableView for Endless {
        fn path(&self) -> &Path {
            self.0.path()
        }
        fn scan<'a>(
            &'a self,
            section: SectionId,
            range: &KeyRange,
        ) -> Result<Box<dyn RowCursor + 'a>, ScanError> {
            if section != SectionId::Marks {
                return self.0.scan(section, range);
            }
            let row = BlobInfo::V1(BlobInfoV1::Valid(ValidBlobInfoV1::default()));
            Ok(Box::new(Repeat(row.encode())))
        }
        fn extents(&self, sections: &[SectionId]) -> Result<Vec<Vec<Extent>>, ScanError> {
            self.0.extents(sections)
        }
        fn estimated_rows(&self, section: SectionId) -> u64 {
            self.0.estimated_rows(section)
        }
    }

    let dir = tempfile::tempdir().unwrap();
    write_database(dir.path(), (0..60_000).map(|n| epoch_row(n, n.into())));
    let (view, header) = (
        Endless(open(dir.path())),
        Header::Sealed(SealedHeader::offline(Epoch(1))),
    );
    for n in [1, 2] {
        let created = create_versioned(
            &view,
            &header,
            FormatVersion::V2,
            Full(1000),
            None,
            &threads(n),
            &Progress::new(),
        );
        assert!(
            matches!(created, Err(CreateError::Output(_))),
            "{created:?}"
        );
    }
}

#[test]
fn snapshot_creation_returns_an_error_if_a_thread_panics_while_scanning_a_table() {
    use snapshot_format::SectionId;
    use snapshot_store::{Extent, KeyRange, RowCursor, TableView, create_versioned};

    /// A database whose scans of these sections panic.
    struct Panicking<'a>(&'a Database, &'a [SectionId]);

    impl TableView for Panicking<'_> {
        fn path(&self) -> &Path {
            self.0.path()
        }
        fn scan<'a>(
            &'a self,
            section: SectionId,
            range: &KeyRange,
        ) -> Result<Box<dyn RowCursor + 'a>, ScanError> {
            assert!(!self.1.contains(&section), "injected");
            self.0.scan(section, range)
        }
        fn extents(&self, sections: &[SectionId]) -> Result<Vec<Vec<Extent>>, ScanError> {
            self.0.extents(sections)
        }
        fn estimated_rows(&self, section: SectionId) -> u64 {
            self.0.estimated_rows(section)
        }
    }

    let dir = tempfile::tempdir().expect("a directory");
    write_database(dir.path(), [epoch_row(7, 7)]);
    let database = open(dir.path());
    let header = Header::Sealed(SealedHeader::offline(Epoch(1)));

    for sections in SectionId::ALL.chunks(1).chain([SectionId::ALL]) {
        for count in [1, 2, 4] {
            let created = create_versioned(
                &Panicking(&database, sections),
                &header,
                FormatVersion::V2,
                io::sink(),
                None,
                &threads(count),
                &Progress::new(),
            );
            assert!(
                matches!(created, Err(CreateError::Thread)),
                "{sections:?}, {count} threads: {created:?}"
            );
        }
    }
}

#[test]
fn snapshot_creation_error_names_the_row_whose_value_has_a_trailing_byte() {
    let dir = tempfile::tempdir().expect("a directory");
    let (table, key, mut value) = epoch_row(7, 7);
    value.push(0);
    write_database(dir.path(), [(table, key, value)]);
    let header = Header::Sealed(SealedHeader::offline(Epoch(1)));
    let result = create_v1(&open(dir.path()), &header, io::sink(), &threads(1));
    let message = with_causes(&result.expect_err("a byte too many"));
    assert!(message.contains("per_object_blob_info"), "{message}");
    assert!(message.contains("0x0000000000000007"), "{message}");
    assert!(message.contains("1 bytes follow"), "{message}");
}

#[test]
fn snapshot_creation_fails_if_a_required_column_family_was_not_opened() {
    let fixture = Fixture::node_b();
    let families = [Table::StoragePoolInfo.into()];
    let options = OpenOptions::default();
    let database = Database::open_column_families(&fixture.checkpoint(), &families, &options)
        .expect("the database is whole");
    let header = Header::Sealed(SealedHeader::offline(Epoch(1)));
    let result = create_v1(&database, &header, io::sink(), &threads(2));
    assert!(
        matches!(
            &result,
            Err(CreateError::Scan {
                source: ScanError::NotOpened { .. },
                ..
            })
        ),
        "{result:?}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    /// Keys spread evenly, crowded or all alike but for the end: any number of threads gives the
    /// same bytes, those of one encoder that takes row by row.
    #[test]
    fn snapshot_creation_writes_the_same_bytes_with_any_thread_count(
        rows in 0_u32..40_000,
        pools in 0_u32..2_000,
        spread in prop_oneof![
            Just(1_u64),
            Just(0x0000_0001_0000_0001),
            Just(0x9e37_79b9_7f4a_7c15)
        ],
        n in 1_usize..9,
    ) {
        let dir = tempfile::tempdir().expect("a directory");
        let key = |row: u32| u64::from(row).wrapping_mul(spread);
        let objects = (0..rows).map(|row| epoch_row(row, key(row)));
        let all: Vec<_> = objects.chain((0..pools).map(|pool| pool_row(pool, key(pool)))).collect();
        write_database(dir.path(), all.iter().cloned());

        let header = SealedHeader::offline(Epoch(3));
        let mut sorted = all;
        sorted.sort();
        let mut encoder =
            Encoder::sealed_versioned(Vec::new(), &header, FormatVersion::V1).expect("no I/O");
        for (table, key, value) in &sorted {
            encoder.entry(*table, key, value).expect("sorted rows");
        }
        let expected = encoder.finish_versioned().expect("no I/O").base.sink;

        let database = open(dir.path());
        prop_assert!(bytes(&database, &Header::Sealed(header), &threads(n)) == expected);
        let counted = CountedHeader {
            epoch: Epoch(3),
            event_id: EventId { tx_digest: TransactionDigest::new([1; 32]), event_seq: 2 },
            next_event_index: 3,
        };
        let counted = Header::Counted(counted);
        prop_assert_eq!(
            bytes(&database, &counted, &threads(n)),
            bytes(&database, &counted, &threads(1))
        );
    }
}
