//! Measures how a difference of one bit between two snapshots is found: the bytes that nodes exchange to locate it, and the
//! memory that a comparison row by row takes. Both must name the row and the field, or the benchmark fails.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use snapshot_file::{Hashing, Progress, decode_file};
use snapshot_format::{Event, ObjectId, Table};
use snapshot_tools::compare::{Located, compare};
use snapshot_tools::fields::FieldName;
use snapshot_tools::fingerprint::{Digests, Fingerprint, Fingerprinter, Focus, InputKind};
use twox_hash::XxHash64;

use crate::bench::report::{Figure, Row, Unit};
use crate::bench::steps::row_of_peaks;
use crate::bench::{Bench, remove, tasks};

/// The sizes at which memory is measured, in quarters of the number of rows.
const QUARTERS: [u64; 3] = [1, 4, 8];

/// The offset of `registered_epoch` behind a key of `per_object_blob_info`: after length, variant and blob ID.
const REGISTERED_EPOCH: usize = 4 + 1 + 32;

/// Rounds after which an exchange has failed.
const MAX_ROUNDS: usize = 8;

impl Bench {
    /// Finds one bit by fingerprints alone, and by walking over both snapshots.
    pub(super) fn divergence(&self) -> Result<Vec<Row>> {
        let (a, b) = (self.dir.join("a.bin"), self.dir.join("a.bin.other"));
        let (mut table, mut peaks) = (Vec::new(), Vec::new());
        for quarters in QUARTERS {
            let rows = self.rows * quarters / 4;
            tasks::create_sealed(&self.database(rows, 0.0)?, &a)?;
            let key = plant(&a, &b, rows / 2)?;
            if quarters == 4 {
                table.push(exchange(&a, &b, rows, key)?);
            }
            let summary = tasks::diff(&a, &b)?;
            let fields = &summary.tables[Table::PerObjectBlobInfo].fields;
            ensure!(
                summary.differences() == 1 && fields.contains_key(&FieldName::RegisteredEpoch),
                "the planted bit was not found: {summary:?}"
            );
            peaks.push(self.peak(rows, &a, "diff IN IN.other", "nothing")?);
        }
        remove(&a)?;
        remove(&b)?;
        let on = "two sealed files";
        table.push(row_of_peaks("peak memory of diff", on, &peaks));
        Ok(table)
    }
}

/// Copies a snapshot, flips one bit of object `number` in the copy, and returns the key of that object.
fn plant(from: &Path, to: &Path, number: u64) -> Result<ObjectId> {
    let (mut key, mut next) = (None, 0);
    decode_file(from, Hashing::File, &Progress::new(), |event| {
        if let Event::Entry(entry) = event {
            key = key.or((next == number).then_some(entry.key));
            next += 1;
        }
    })?;
    let key = key.context("there is no row to plant a divergence in")?;
    let mut bytes = fs::read(from)?;
    let at = bytes
        .windows(32)
        .position(|window| window == key.as_bytes());
    let at = at.context("the key is in the file")? + 32 + REGISTERED_EPOCH;
    *bytes.get_mut(at).context("the value is behind it")? ^= 1;
    let (body, checksum) = bytes.split_last_chunk_mut().context("a sealed file")?;
    *checksum = XxHash64::oneshot(0, body).to_be_bytes();
    fs::write(to, bytes)?;
    Ok(key)
}

/// Exchanges fingerprints of both snapshots, as two nodes would, until the row is located.
fn exchange(a: &Path, b: &Path, rows: u64, key: ObjectId) -> Result<Row> {
    let (mut focus, mut sent) = (Focus::All, Vec::new());
    for _ in 0..MAX_ROUNDS {
        let documents = [fingerprint(a, focus)?, fingerprint(b, focus)?];
        let longest = documents.iter().map(Vec::len).max().unwrap_or_default();
        sent.push(longest as f64 / 1024.0);
        let [one, other] = &documents;
        let comparison = compare(&[Fingerprint::parse(one)?, Fingerprint::parse(other)?]);
        let groups = comparison.epochs.iter().flat_map(|of| &of.groups);
        let found = groups.flat_map(|group| &group.tables).next();
        let found = found.context("the fingerprints agree")?;
        match (&found.located, found.next()) {
            (Located::Row { key: at, .. }, None) => {
                ensure!(*at == key, "{at} was found, {key} differs");
                let each: Vec<String> = sent.iter().map(|kib| format!("{kib:.1}")).collect();
                let cells = [
                    format!("{} rounds of {} KiB", sent.len(), each.join(", ")),
                    "-".to_owned(),
                    "256 counts and digests of 4 bytes in each of the first rounds".to_owned(),
                ];
                let figure = Figure::new("digest exchange to locate a divergence", Unit::Kib);
                let on = format!("1 of {:.1} M rows", rows as f64 / 1e6);
                return Ok(figure.goal(64.0, 16.0).row(&on, sent.iter().sum(), cells));
            }
            (_, Some(next)) => focus = next,
            (located, None) => bail!("the exchange ends with {located:?}"),
        }
    }
    bail!("the exchange does not end")
}

/// The fingerprint of a snapshot file, as it is sent.
fn fingerprint(path: &Path, focus: Focus) -> Result<Vec<u8>> {
    let mut fingerprinter = Fingerprinter::new(focus);
    let summary = decode_file(path, Hashing::File, &Progress::new(), |event| {
        fingerprinter.event(&event);
    })?;
    let digests = Digests {
        sealed: Some(summary.digest),
        counted: None,
    };
    let (name, rows) = ("snapshot_epoch_31.bin".to_owned(), fingerprinter.finish());
    let print = Fingerprint::new(name, InputKind::File, summary.header, digests, rows);
    Ok(serde_json::to_vec(&print)?)
}
