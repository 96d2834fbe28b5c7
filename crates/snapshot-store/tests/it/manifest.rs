//! A manifest that was cut between two records is noticed by the files it no longer knows.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::common::{Fixture, create_database, create_v1};
use rocksdb::Options;
use snapshot_format::{Header, SealedHeader};
use snapshot_store::restore::condition;
use snapshot_store::wal::{WalError, read_manifest};
use snapshot_store::{CreateOptions, Database, Db, OpenError, OpenOptions, OpenWarning};

/// What became of opening a database and creating a snapshot of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// It did not open.
    Refused,
    /// It did not open because of files that its manifest does not know.
    RefusedFiles,
    /// It opened with a warning, but its rows contradict each other.
    WarnedRefused,
    /// Another snapshot, after a warning.
    WarnedOther,
    /// The right snapshot, after a warning.
    WarnedSame,
    /// Another snapshot without a warning, which must never be.
    Other,
    /// The right snapshot without a warning.
    Same,
}

fn outcome(path: &Path, fixture: &Fixture) -> Outcome {
    let database = match Database::open(path, &OpenOptions::default()) {
        Ok(database) => database,
        Err(OpenError::UnreferencedFiles { .. }) => return Outcome::RefusedFiles,
        Err(_) => return Outcome::Refused,
    };
    let mut bytes = Vec::new();
    let header = Header::Sealed(SealedHeader::offline(fixture.epoch));
    let options = CreateOptions::default();
    let created = create_v1(&database, &header, &mut bytes, &options).is_ok();
    match (database.warnings(), created, bytes == fixture.sealed()) {
        ([], true, true) => Outcome::Same,
        ([], true, false) => Outcome::Other,
        ([], false, _) => Outcome::Refused,
        ([OpenWarning::UnreferencedFiles { .. }], true, true) => Outcome::WarnedSame,
        ([OpenWarning::UnreferencedFiles { .. }], true, false) => Outcome::WarnedOther,
        ([OpenWarning::UnreferencedFiles { .. }], false, _) => Outcome::WarnedRefused,
        (other, ..) => panic!("unexpected warnings {other:?}"),
    }
}

/// What comes of the lengths that the manifest can be cut to: some in each record, and all in the
/// last ones.
fn cut_everywhere(path: &Path, fixture: &Fixture) -> BTreeSet<Outcome> {
    let manifest = path.join("MANIFEST-000005");
    let whole = fs::read(&manifest).expect("a manifest");
    let mut outcomes = BTreeSet::new();
    for length in (0..whole.len() - 100)
        .step_by(37)
        .chain(whole.len() - 100..whole.len())
    {
        fs::write(&manifest, &whole[..length]).expect("written");
        let outcome = outcome(path, fixture);
        assert_ne!(outcome, Outcome::Other, "cut to {length} bytes");
        outcomes.insert(outcome);
    }
    fs::write(&manifest, &whole).expect("written");
    outcomes
}

fn cut(path: &Path, length: u64) -> PathBuf {
    let manifest = path.join("MANIFEST-000005");
    let file = fs::File::options().write(true).open(&manifest);
    file.and_then(|file| file.set_len(length))
        .expect("a manifest");
    manifest
}

/// Appends an intact record to a manifest that has room for it in its first block.
fn append(path: &Path, record: &[u8]) {
    const FULL: u8 = 1;
    const MASK_DELTA: u32 = 0xa282_ead8;

    let checked = [&[FULL], record].concat();
    let checksum = crc32c::crc32c(&checked).rotate_right(15);
    let mut bytes = fs::read(path).expect("a manifest");
    bytes.extend(checksum.wrapping_add(MASK_DELTA).to_le_bytes());
    bytes.extend(u16::try_from(record.len()).expect("short").to_le_bytes());
    bytes.extend(checked);
    fs::write(path, bytes).expect("written");
}

#[test]
fn database_fails_to_open_if_its_manifest_has_an_unknown_field() {
    let fixture = Fixture::node_b();
    let path = fixture.checkpoint();
    append(&path.join("MANIFEST-000005"), b"\xcc\x01\x01");
    let error = Database::open(&path, &OpenOptions::default()).expect_err("an unknown tag");
    assert!(
        matches!(
            error,
            OpenError::Log(WalError::UnknownField { tag: 204, .. })
        ),
        "{error}"
    );
}

#[test]
fn intact_database_opens_without_a_warning() {
    let fixture = Fixture::node_b();
    for path in [fixture.checkpoint(), fixture.unflushed()] {
        assert_eq!(outcome(&path, &fixture), Outcome::Same);
    }
}

#[test]
fn truncated_manifest_of_a_checkpoint_is_rejected() {
    let fixture = Fixture::node_b();
    let outcomes = cut_everywhere(&fixture.checkpoint(), &fixture);
    // Without its last record, which adds no file, the manifest needs a log that the checkpoint
    // does not have.
    let expected = [Outcome::Refused, Outcome::RefusedFiles];
    assert_eq!(outcomes, expected.into());
}

#[test]
fn truncated_manifest_of_a_database_with_a_wal_is_rejected() {
    let fixture = Fixture::node_b();
    let outcomes = cut_everywhere(&fixture.unflushed(), &fixture);
    // The logs that an older manifest needs are gone.
    assert_eq!(outcomes, [Outcome::Refused].into());
}

#[test]
fn error_for_a_truncated_manifest_names_sst_files_that_the_manifest_no_longer_lists() {
    let fixture = Fixture::node_b();
    // The manifest before the checkpoint's own flush.
    let manifest = cut(&fixture.checkpoint(), 5027);
    let error = Database::open(&fixture.checkpoint(), &OpenOptions::default())
        .expect_err("six files are not known");
    assert!(matches!(&error, OpenError::UnreferencedFiles { files, .. } if files.len() == 6));
    assert_eq!(
        error.to_string(),
        format!(
            "{} does not list 000036.sst, 000037.sst, 000038.sst and 3 more: it was truncated, \
             or these files are left over from another copy; take another checkpoint, or unpack \
             the original into an empty directory",
            manifest.display()
        )
    );
}

#[test]
fn database_of_a_killed_node_opens_with_a_warning_if_the_manifest_omits_an_sst_file() {
    let fixture = Fixture::node_b();
    let left = "000099.sst";
    for path in [fixture.checkpoint(), fixture.unflushed()] {
        fs::copy(path.join("000016.sst"), path.join(left)).expect("copied");
        // What RocksDB would not take for a table file either.
        fs::write(path.join("99.sst"), b"").expect("written");
        fs::write(path.join("000100.sst.tmp"), b"").expect("written");
    }
    assert_eq!(
        outcome(&fixture.checkpoint(), &fixture),
        Outcome::RefusedFiles
    );
    assert_eq!(outcome(&fixture.unflushed(), &fixture), Outcome::WarnedSame);
    let database = Database::open(&fixture.unflushed(), &OpenOptions::default()).expect("whole");
    let files = vec![fixture.unflushed().join(left)];
    assert_eq!(
        database.warnings().first().map(ToString::to_string),
        Some(format!(
            "rows may be missing if {}/MANIFEST-000005 was truncated: it does not list 000099.sst; \
             a killed node also leaves such files, so compare the digest with another node's or \
             use a checkpoint",
            fixture.unflushed().display()
        ))
    );
    assert!(matches!(
        database.warnings(),
        [OpenWarning::UnreferencedFiles { files: found, .. }] if *found == files
    ));
}

#[test]
fn database_reader_reports_a_missing_sst_file_only_if_a_snapshot_needs_that_file() {
    let fixture = Fixture::node_b();
    let path = fixture.checkpoint();
    let mut named = Vec::new();
    let mut unopened = 0;
    let files: Vec<PathBuf> = fs::read_dir(&path)
        .expect("a directory")
        .map(|entry| entry.expect("an entry").path())
        .filter(|file| file.extension().is_some_and(|extension| extension == "sst"))
        .collect();
    for file in files {
        let aside = file.with_extension("aside");
        fs::rename(&file, &aside).expect("moved");
        let name = file.file_name().expect("a name").to_string_lossy();
        match Database::open(&path, &OpenOptions::default()) {
            Err(error) => {
                assert!(matches!(error, OpenError::MissingFile { .. }), "{error}");
                assert!(error.to_string().contains(&*name), "{error}");
                named.push(name.into_owned());
            }
            // Of a column family that no snapshot needs.
            Ok(_) => {
                assert_eq!(outcome(&path, &fixture), Outcome::Same, "{name}");
                unopened += 1;
            }
        }
        fs::rename(&aside, &file).expect("moved");
    }
    named.sort();
    let three_tables = [
        "17", "18", "19", "24", "25", "26", "31", "33", "34", "38", "40", "41",
    ];
    assert_eq!(
        named,
        three_tables.map(|number| format!("0000{number}.sst"))
    );
    assert_eq!(unopened, 12);
}

#[test]
fn database_file_check_agrees_with_rocksdb_on_whether_a_truncated_manifest_is_usable() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("db");
    let mut db = create_database(&path);
    let before = read_manifest(&path).expect("whole").path;
    let start = fs::metadata(before).expect("a manifest").len() as usize;
    // Its name fills more than two blocks.
    let options = Options::default();
    db.create_cf("x".repeat(80_000), &options).expect("created");
    drop(db);
    let manifest = read_manifest(&path).expect("whole").path;
    let whole = fs::read(&manifest).expect("a manifest");
    let mut refused = 0;
    for length in (start..whole.len())
        .step_by(5_003)
        .chain([32_768, 65_536, whole.len()])
    {
        for zeroes in [0, 3, 6, 7, 40_000] {
            let mut bytes = whole[..length].to_vec();
            bytes.resize(length + zeroes, 0);
            fs::write(&manifest, bytes).expect("written");
            let opens = Db::list_cf(&options, &path).is_ok();
            let found = condition(&path);
            assert_eq!(found.is_ok(), opens, "{length}, {zeroes} zeroes: {found:?}");
            refused += u32::from(!opens);
        }
    }
    assert!(refused > 0);
}
