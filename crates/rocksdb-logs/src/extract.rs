//! An extract of the WAL: the same logs, with only the unflushed writes of some column families.
//!
//! Nearly all of a node's WAL is slivers. RocksDB replays an extract in place of the WAL, so the
//! WAL is read only once, while it is verified (ADR 0003).

use std::collections::BTreeMap;
use std::path::Path;
use std::{fmt, fs, io};

use crate::batch::{BATCH_HEADER_LEN, BatchFilter, Keep, Undecodable};
use crate::files::log_name;
use crate::manifest::Manifest;
use crate::physical::append_record;
use crate::records::Fragment;

/// The writes of some column families that are in no SST file.
///
/// The extract is in memory. It is smaller than the memtables that RocksDB builds from it.
#[derive(Default)]
pub struct Extract {
    /// The contents of the reduced logs, by number.
    logs: BTreeMap<u64, Vec<u8>>,
}

impl fmt::Debug for Extract {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Extract").finish_non_exhaustive()
    }
}

impl Extract {
    /// Writes the logs into the empty directory `dir`, for RocksDB's option `wal_dir`.
    ///
    /// # Errors
    ///
    /// If a file cannot be written.
    pub fn write(&self, dir: &Path) -> io::Result<()> {
        for (number, bytes) in &self.logs {
            fs::write(dir.join(log_name(*number)), bytes)?;
        }
        Ok(())
    }

    /// Ends the log `number` with an incomplete record, because the original is corrupt there.
    /// RocksDB then notices the corruption in the extract too, and rejects a column family whose
    /// SST files have later writes.
    pub(crate) fn end_with_torn_record(&mut self, number: u64) {
        let empty_batch = [0; BATCH_HEADER_LEN];
        let log = self.append(number, &empty_batch);
        // Without its last byte, the record is incomplete.
        log.pop();
    }

    /// Appends `record` to the log `number`, and returns that log.
    fn append(&mut self, number: u64, record: &[u8]) -> &mut Vec<u8> {
        let log = self.logs.entry(number).or_default();
        let mut length = log.len() as u64;
        // Writing to a `Vec` cannot fail.
        let _ = append_record(log, &mut length, record);
        log
    }
}

/// Builds an [`Extract`] from the records of the logs, in order.
pub(crate) struct Extractor<'a> {
    manifest: &'a Manifest,
    /// The wanted column families, by name.
    families: &'a [(&'a str, Keep)],
    /// The number of the log that is being read.
    log_number: u64,
    /// The IDs of the wanted column families that may have unflushed writes in that log.
    wanted: BTreeMap<u32, Keep>,
    batch: BatchFilter,
    /// `None` if no extract is wanted, or if a record could not be decoded.
    extract: Option<Extract>,
}

impl<'a> Extractor<'a> {
    pub(crate) fn new(manifest: &'a Manifest, families: &'a [(&'a str, Keep)]) -> Self {
        let extract = if families.is_empty() {
            None
        } else {
            Some(Extract::default())
        };
        Self {
            manifest,
            families,
            log_number: 0,
            wanted: BTreeMap::new(),
            batch: BatchFilter::new(),
            extract,
        }
    }

    pub(crate) fn start_log(&mut self, number: u64) {
        self.log_number = number;
        self.wanted.clear();
        for (id, family) in &self.manifest.families {
            let wanted = self.families.iter().find(|(name, _)| *name == family.name);
            // Writes in logs before `family.log_number` are flushed, so RocksDB would skip them.
            if let Some((_, keep)) = wanted
                && family.log_number <= number
            {
                self.wanted.insert(*id, *keep);
            }
        }
    }

    pub(crate) fn push(&mut self, fragment: &Fragment<'_>) {
        if self.reduce(fragment).is_err() {
            // Only RocksDB can tell what this record means, so it has to replay the original logs.
            self.extract = None;
        }
    }

    /// Whether an extract is wanted, and all records so far were decoded.
    pub(crate) const fn has_extract(&self) -> bool {
        self.extract.is_some()
    }

    /// Removes the writes of the logs after the log `number`.
    pub(crate) fn discard_after(&mut self, number: u64) {
        if let Some(extract) = &mut self.extract {
            extract.logs.retain(|log, _| *log <= number);
        }
    }

    pub(crate) fn finish(self) -> Option<Extract> {
        self.extract
    }

    fn reduce(&mut self, fragment: &Fragment<'_>) -> Result<(), Undecodable> {
        let Some(extract) = &mut self.extract else {
            return Ok(());
        };
        if fragment.is_compressed {
            return Err(Undecodable);
        }

        if fragment.is_first {
            self.batch.restart();
        }
        self.batch.push(fragment.payload, &self.wanted)?;
        if fragment.is_last
            && let Some(batch) = self.batch.finish()?
        {
            extract.append(self.log_number, batch);
        }
        Ok(())
    }
}
