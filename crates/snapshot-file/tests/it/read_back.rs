//! What is written is proven before it appears.

use std::fs;
use std::io::Write as _;

use snapshot_file::chunks::{ChunkFileError, join_versioned};
use snapshot_file::compression::OutputFile;
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{
    Hashing, Progress, ReadBackError, SnapshotSummary, WriteSink, decode_file_versioned,
    decode_versioned, read_back, verify_file_versioned,
};
use snapshot_format::{Encoder, Epoch, FormatVersion, Header, SealedHeader};

/// A snapshot without rows, and what it is.
fn snapshot(epoch: u32) -> (Vec<u8>, SnapshotSummary) {
    let header = SealedHeader::offline(Epoch(epoch));
    let encoder =
        Encoder::sealed_versioned(WriteSink(Vec::new()), &header, FormatVersion::V1).unwrap();
    let encoded = encoder.finish_versioned().unwrap().base;
    let summary = SnapshotSummary::encoded(Header::Sealed(header), None, &encoded);
    (encoded.sink.0, summary)
}

#[test]
fn snapshot_verification_counts_progress_in_bytes_on_disk_even_for_a_compressed_file() {
    let dir = tempfile::tempdir().unwrap();
    let (bytes, _) = snapshot(1);
    for name in ["a.bin", "a.bin.zst"] {
        let path = dir.path().join(name);
        let mut output = OutputFile::create(&path, Replace::Refuse).unwrap();
        output.write_all(&bytes).unwrap();
        output.commit().unwrap();
        let progress = Progress::new();
        verify_file_versioned(&path, &progress).unwrap();
        let length = fs::metadata(&path).unwrap().len();
        assert_eq!((progress.done(), progress.total()), (length, length));
    }
}

#[test]
fn verification_after_writing_rejects_a_wrong_corrupt_or_truncated_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let (bytes, summary) = snapshot(1);
    let (other, _) = snapshot(2);
    let mut flipped = bytes.clone();
    flipped[20] ^= 1;
    for name in ["a.bin", "a.bin.zst"] {
        let path = dir.path().join(name);
        fs::write(&path, "old").unwrap();
        let proven = |bytes: &[u8]| {
            let mut output = OutputFile::create(&path, Replace::Allow).unwrap();
            output.write_all(bytes).unwrap();
            let mut file = output.finish().unwrap();
            let proof = read_back(&mut file, &summary, &Progress::new());
            proof.map(|()| file.commit().unwrap())
        };
        let error = proven(&other).unwrap_err();
        assert!(matches!(error, ReadBackError::Digest { .. }), "{error}");
        let error = proven(&flipped).unwrap_err();
        assert!(matches!(error, ReadBackError::Read(_)), "{error}");
        assert!(error.is_verdict());
        let error = proven(&bytes[..50]).unwrap_err();
        assert!(error.is_verdict(), "{error}");
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert!(proven(&bytes).unwrap().is_empty());
        assert_ne!(fs::read(&path).unwrap(), b"old");
    }
    assert_eq!(fs::read(dir.path().join("a.bin")).unwrap(), bytes);
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
}

#[test]
fn verification_of_a_newly_written_snapshot_ignores_another_file_with_the_same_name() {
    let dir = tempfile::tempdir().unwrap();
    let (bytes, summary) = snapshot(1);
    let mut file = AtomicFile::create(&dir.path().join("a.bin"), Replace::Refuse).unwrap();
    file.append(&bytes).unwrap();
    // It is read by its descriptor, whatever has its name.
    fs::write(dir.path().join("a.bin"), "another's").unwrap();
    read_back(&mut file, &summary, &Progress::new()).unwrap();
    assert_eq!(fs::read(dir.path().join("a.bin")).unwrap(), b"another's");

    let io = std::io::Error::from_raw_os_error(5);
    let error = ReadBackError::from(snapshot_file::ReadError::new(0, io));
    assert!(!error.is_verdict(), "{error}");
}

#[test]
fn join_writes_no_valid_snapshot_if_a_chunk_file_is_replaced_during_the_join() {
    let dir = tempfile::tempdir().unwrap();
    let (bytes, _) = snapshot(1);
    let chunk = dir.path().join("a.bin");
    let replacement = dir.path().join("b.bin");
    fs::write(&chunk, &bytes).unwrap();
    fs::write(&replacement, &bytes).unwrap();

    let progress = Progress::new();
    let mut out = Vec::new();
    let joined = join_versioned(&[chunk], &mut out, |path, on_item| {
        let summary = decode_file_versioned(path, Hashing::File, &progress, on_item);
        fs::rename(&replacement, path).unwrap();
        summary
    });

    let error = joined.unwrap_err();
    assert!(matches!(error, ChunkFileError::Replaced { .. }), "{error}");
    decode_versioned(&out[..], Hashing::File, &progress, |_| {}).unwrap_err();
}
