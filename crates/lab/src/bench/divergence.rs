//! Measures how a difference of one bit between two snapshots is found: the bytes that nodes exchange to locate it, and the
//! memory that a comparison row by row takes. Both must name the row, or the benchmark fails.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use snapshot_file::{Hashing, Progress, decode_file};
use snapshot_format::{Event, ObjectId};
use snapshot_tools::compare::{Located, compare};
use snapshot_tools::fingerprint::{Digests, Fingerprint, Fingerprinter, Focus, InputKind};
use twox_hash::XxHash64;

use crate::bench::Bench;
use crate::bench::files::memory_row;
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{Program, Task};

/// The offset of `registered_epoch` after a key of `per_object_blob_info`: after length, variant and blob ID.
const REGISTERED_EPOCH: usize = 4 + 1 + 32;

/// Rounds after which an exchange has failed.
const MAX_ROUNDS: usize = 8;

impl Bench {
    /// Finds one flipped bit by fingerprints alone, and with `diff`.
    pub(super) fn divergence(&self) -> Result<Vec<Row>> {
        let a = self.sealed_snapshot()?;
        let b = self.dir.join("divergent.bin");
        let key = plant(&a, &b, self.rows / 2)?;
        let mut diff = Program::new(&[&"diff", &a, &b]);
        diff.expected_exit_code = 1;
        diff.expected_output = key.to_string();
        let peak = self.measure(&a, &Task::Program(diff))?.peak_mib;
        Ok(vec![exchange(&a, &b, key)?, memory_row("diff", peak)])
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
fn exchange(a: &Path, b: &Path, key: ObjectId) -> Result<Row> {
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
                let row = Row::new(
                    "fingerprints to locate one row",
                    sent.iter().sum(),
                    Unit::Kib,
                );
                return Ok(row.details(each.join(" + ")).targets(64.0, 16.0));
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
