//! Size limits (`docs/troubleshooting.md`, "Input limits") whose messages do not show the value
//! that is enforced.

use std::fs;
use std::io::Write as _;

use snapshot_file::BoundaryRecord;
use snapshot_format::{Epoch, FormatVersion};

use crate::support::{command, content_digest, fixture, fixture_bytes, temp_dir};

#[test]
fn verify_rejects_a_zstd_file_whose_compression_window_exceeds_8_mib() {
    let dir = temp_dir();
    for (window, code) in [(8_u32 << 20, 0), (16 << 20, 3)] {
        let mut encoder = zstd::Encoder::new(Vec::new(), 1).expect("an encoder");
        encoder.window_log(window.ilog2()).expect("a window");
        let snapshot = fixture_bytes("sealed.bin");
        encoder.write_all(&snapshot).expect("compressed");
        let compressed = encoder.finish().expect("compressed");
        fs::write(dir.path().join("s.bin.zst"), compressed).expect("written");

        command(dir.path(), "verify s.bin.zst").exits(code);
    }
}

#[test]
fn checkpoint_metadata_file_is_rejected_if_it_is_larger_than_4_kib() {
    let dir = temp_dir();
    let record = BoundaryRecord {
        epoch: Epoch(11),
        event_id: test_support::rows::event(1),
        event_index: 5,
    };
    let json = record.encode_versioned(FormatVersion::V1).expect("encoded");
    let json = String::from_utf8(json).expect("text");

    for (size, is_read) in [(4096, true), (4097, false)] {
        let padded = format!("{:>size$}", json.trim_end());
        fs::write(dir.path().join(BoundaryRecord::FILE), padded).expect("written");
        let read = BoundaryRecord::read_versioned(dir.path());
        assert_eq!(read.is_ok(), is_read, "{size}: {read:?}");
    }
}

#[test]
fn status_rejects_a_reference_file_line_longer_than_16_kib() {
    let dir = temp_dir();
    let dir = dir.path();
    fs::create_dir(dir.join("node")).expect("created");
    let snapshot = dir.join("node/snapshot_epoch_11.bin");
    fs::copy(fixture("counted.bin"), snapshot).expect("copied");

    for (length, code) in [(16 << 10, 0), ((16 << 10) + 1, 3)] {
        let line = format!("11{:>width$}\n", content_digest(), width = length - 2);
        fs::write(dir.join("reference"), line).expect("written");
        let status = "status --snapshot-dir node --reference reference --n-shards 10";
        command(dir, &format!("{status} --state state-{length}")).exits(code);
    }
}
