//! The measurements of `bench`, and the steps that work on the finished snapshot file: loading it
//! into a database, and compressing it.

use std::fmt::{self, Formatter};
use std::fs::{self, File};
use std::io::{self, BufReader, Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use serde::Serialize;
use snapshot_file::{Progress, Unit};
use snapshot_format::PerTable;
use snapshot_store::load;

use crate::error::{CliError, Result};
use crate::output::{CountingWriter, Output, SnapshotReport, bytes, rate, seconds};

/// The time and throughput of one step.
#[derive(Debug, Serialize)]
pub(super) struct Step {
    seconds: f64,
    bytes_per_second: f64,
    rows_per_second: f64,
}

#[derive(Debug, Serialize)]
pub(super) struct LoadStep {
    #[serde(flatten)]
    pub(super) step: Step,
    /// The number of RocksDB's SST files for each table.
    files: PerTable<u64>,
    /// The total size of each table's SST files.
    bytes: PerTable<u64>,
}

#[derive(Debug, Serialize)]
pub(super) struct ZstdStep {
    pub(super) level: i32,
    /// The compressed size in bytes.
    pub(super) compressed: u64,
    pub(super) ratio: f64,
    pub(super) compress: Step,
    pub(super) decompress: Step,
}

impl Step {
    pub(super) fn new(time: Duration, snapshot: &SnapshotReport) -> Self {
        Self {
            seconds: time.as_secs_f64(),
            bytes_per_second: rate(snapshot.size, time),
            rows_per_second: rate(snapshot.rows, time),
        }
    }

    /// Writes the step's line in the printed table of measurements.
    pub(super) fn write(&self, name: &str, f: &mut Formatter<'_>) -> fmt::Result {
        let time = seconds(self.seconds);
        let rate = format!("{}/s", bytes(self.bytes_per_second as u64));
        let rows = self.rows_per_second;
        writeln!(f, "{name:27} {time:>12} {rate:>16} {rows:>14.0}")
    }
}

/// Runs the steps that read the finished snapshot file.
pub(super) struct FileSteps<'a> {
    /// The snapshot file.
    pub(super) path: &'a Path,
    pub(super) snapshot: &'a SnapshotReport,
    /// The directory for temporary files.
    pub(super) dir: &'a Path,
    pub(super) out: &'a Output,
}

impl FileSteps<'_> {
    /// Loads the snapshot into a temporary database. Deleting the database is not part of the
    /// measured time.
    pub(super) fn bulk_load(&self) -> Result<LoadStep> {
        let db = self.dir.join("database");
        let (loaded, step) = self.measure("loading", |progress| {
            load::bulk_load(self.path, &db, progress)
        })?;
        fs::remove_dir_all(&db).map_err(|error| CliError::scratch("delete", &db, error))?;
        Ok(LoadStep {
            step,
            files: loaded.files,
            bytes: loaded.bytes,
        })
    }

    /// Compresses and decompresses the snapshot at each level.
    pub(super) fn zstd_levels(&self, levels: &[i32]) -> Result<Vec<ZstdStep>> {
        let mut steps = Vec::new();
        for &level in levels {
            let path = self.dir.join(format!("level-{level}.zst"));
            let step = self
                .zstd(level, &path)
                .map_err(|error| CliError::scratch("use", &path, error))?;
            steps.push(step);
        }
        Ok(steps)
    }

    /// Measures one level, using the temporary file `path`.
    fn zstd(&self, level: i32, path: &Path) -> io::Result<ZstdStep> {
        let ((), compress) = self.measure("compressing", |progress| {
            let mut encoder = zstd::Encoder::new(File::create_new(path)?, level)?;
            // With a checksum, decompressing verifies the content, as it does for files that
            // operators exchange.
            encoder.include_checksum(true)?;
            copy(File::open(self.path)?, &mut encoder, progress)?;
            encoder.finish().map(drop)
        })?;
        let compressed = fs::metadata(path)?.len();

        let size = self.snapshot.size;
        let ((), decompress) = self.measure("decompressing", |progress| {
            let decoder = zstd::Decoder::new(File::open(path)?)?;
            copy(decoder, io::sink(), progress)?;
            let decompressed = progress.done();
            if decompressed != size {
                let message = format!("decompressed {decompressed} bytes, expected {size}");
                return Err(io::Error::other(message));
            }
            Ok(())
        })?;
        fs::remove_file(path)?;

        Ok(ZstdStep {
            level,
            compressed,
            ratio: size as f64 / compressed.max(1) as f64,
            compress,
            decompress,
        })
    }

    /// Runs and times `job`, which processes the whole snapshot. Shows its progress as `name`.
    fn measure<T, E>(
        &self,
        name: &'static str,
        job: impl FnOnce(&Progress) -> Result<T, E>,
    ) -> Result<(T, Step), E> {
        let start = Instant::now();
        let value = self.out.meter().during(name, Unit::Bytes, |progress| {
            progress.begin(self.snapshot.size);
            job(progress)
        })?;
        Ok((value, Step::new(start.elapsed(), self.snapshot)))
    }
}

/// Copies all bytes, in pieces of 256 KiB. Like [`io::copy`], but it counts them in `progress` and
/// can be interrupted.
fn copy(from: impl Read, sink: impl Write, progress: &Progress) -> io::Result<()> {
    let mut from = BufReader::with_capacity(256 * 1024, from);
    io::copy(&mut from, &mut CountingWriter { sink, progress }).map(drop)
}
