//! Reads the logical records of a RocksDB log file: write batches in a WAL, or edits in a manifest.
//!
//! RocksDB splits a *logical record* into *fragments* where it crosses the end of a block. Each
//! fragment is stored as a *physical record*, with a header and a checksum, which `physical.rs`
//! reads. This module checks that the fragments fit together, and does not interpret their bytes.

use std::io::Read;

use crate::error::{Fault, LogKind, WalError};
use crate::physical::{Log, PhysicalReader, Role, Tail};

/// The `max_bytes` with which [`read_log`] passes on all bytes of each record.
pub(crate) const WHOLE_RECORD: usize = usize::MAX;

/// A logical record, or the part of it that was read.
#[derive(Clone, Copy)]
pub(crate) struct LogicalRecord {
    /// The offset of the first header, in bytes from the start of the file.
    pub(crate) offset: u64,
    /// The length in bytes, without headers.
    pub(crate) length: u64,
}

/// A piece of a logical record, with a valid checksum.
pub(crate) struct Fragment<'a> {
    /// The record, up to the end of this fragment.
    pub(crate) record: LogicalRecord,
    pub(crate) payload: &'a [u8],
    pub(crate) is_first: bool,
    pub(crate) is_last: bool,
    pub(crate) is_compressed: bool,
}

impl Fragment<'_> {
    /// Adds this fragment to `prefix`, which collects the first `max_bytes` bytes of the record.
    pub(crate) fn collect_prefix(&self, prefix: &mut Vec<u8>, max_bytes: usize) {
        if self.is_first {
            prefix.clear();
        }
        let length = self.payload.len().min(max_bytes - prefix.len());
        prefix.extend_from_slice(&self.payload[..length]);
    }

    /// The offset of the record, if more of its fragments must follow.
    pub(crate) const fn unfinished_record_start(&self) -> Option<u64> {
        if self.is_last {
            None
        } else {
            Some(self.record.offset)
        }
    }
}

/// A summary of a whole file.
#[derive(Clone, Copy, Default)]
pub(crate) struct Contents {
    /// Bytes up to the end of the last record.
    pub(crate) bytes: u64,
    pub(crate) records: u64,
    pub(crate) compressed: bool,
    /// The kind of unused bytes after the last record, if there are any.
    pub(crate) tail: Option<Tail>,
}

/// Reads a log file to its end and passes each logical record to `on_record`, with its first
/// `max_bytes` bytes. Compressed records are only counted.
pub(crate) fn read_log<R: Read>(
    log: Log<'_>,
    source: R,
    max_bytes: usize,
    mut on_record: impl FnMut(LogicalRecord, &[u8]) -> Result<(), WalError>,
) -> Result<Contents, WalError> {
    let mut prefix = Vec::new();
    read_fragments(log, source, |fragment| {
        fragment.collect_prefix(&mut prefix, max_bytes);
        if fragment.is_last && !fragment.is_compressed {
            on_record(fragment.record, &prefix)?;
        }
        Ok(())
    })
}

/// Reads a log file to its end and passes each fragment of a record to `on_fragment`.
///
/// An incomplete record at the end of a manifest is ignored, because its change was never made.
/// But if zeroes follow its fragments, the manifest is corrupt. RocksDB has the same rules
/// (`VersionSet::Recover`).
pub(crate) fn read_fragments<R: Read>(
    log: Log<'_>,
    source: R,
    mut on_fragment: impl FnMut(&Fragment<'_>) -> Result<(), WalError>,
) -> Result<Contents, WalError> {
    let is_manifest = log.kind == LogKind::Manifest;
    let mut reader = PhysicalReader::new(source, log);
    let mut contents = Contents::default();
    // The record whose last fragment has not been read yet.
    let mut incomplete: Option<LogicalRecord> = None;
    loop {
        let physical = match reader.next() {
            Ok(Some(physical)) => physical,
            Ok(None) => break,
            Err(WalError::Damaged { fault, .. }) if is_manifest && fault.is_end_of_file() => break,
            Err(error) => return Err(error),
        };

        let fault = match (physical.role, incomplete) {
            (Role::Middle | Role::Last, None) => Some(Fault::OrphanFragment),
            (Role::Middle | Role::Last, Some(_)) => None,
            (_, Some(LogicalRecord { offset, .. })) => Some(Fault::Interrupted { started: offset }),
            (Role::Compression, None) if physical.offset > 0 => Some(Fault::LateCompression),
            _ => None,
        };
        if let Some(fault) = fault {
            return Err(log.damaged(physical.offset, fault));
        }
        match physical.role {
            Role::Compression => {
                contents.compressed = true;
                continue;
            }
            Role::Metadata => continue,
            Role::Full | Role::First | Role::Middle | Role::Last => {}
        }

        let mut record = incomplete.take().unwrap_or(LogicalRecord {
            offset: physical.offset,
            length: 0,
        });
        record.length += physical.payload.len() as u64;
        let is_last = matches!(physical.role, Role::Full | Role::Last);
        on_fragment(&Fragment {
            record,
            payload: physical.payload,
            is_first: matches!(physical.role, Role::Full | Role::First),
            is_last,
            is_compressed: contents.compressed,
        })?;
        if is_last {
            contents.records += 1;
        } else {
            incomplete = Some(record);
        }
    }
    contents.bytes = reader.records_end;
    contents.tail = reader.tail;

    let may_end_within_record = is_manifest && contents.tail.is_none();
    if let Some(LogicalRecord { offset, .. }) = incomplete
        && !may_end_within_record
    {
        return Err(log.damaged(contents.bytes, Fault::Unfinished { started: offset }));
    }
    Ok(contents)
}
