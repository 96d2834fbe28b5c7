//! Reads a database's write-ahead log as cheaply as possible. The benchmark step `wal` compares the
//! commands with this lower bound.

use std::fs::{self, File};
use std::hint::black_box;
use std::io::Read as _;
use std::path::Path;

use anyhow::Result;

pub(super) fn is_log(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// The least work that verifies the logs of `db`: one thread reads them and computes CRC32C.
pub(super) fn read_with_checksums(db: &Path) -> Result<()> {
    let mut buffer = vec![0; 256 << 10];
    for entry in fs::read_dir(db)? {
        let path = entry?.path();
        if !is_log(&path) {
            continue;
        }
        let mut log = File::open(path)?;
        while let length @ 1.. = log.read(&mut buffer)? {
            black_box(crc32c::crc32c(&buffer[..length]));
        }
    }
    Ok(())
}
