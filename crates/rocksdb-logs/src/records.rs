//! The inner layer of the log format: logical records, whole or made up of fragments.
//!
//! The meaning of a record's bytes is the caller's business.

use std::io::Read;

use crate::error::{Fault, LogKind, WalError};
use crate::physical::{Log, PhysicalReader, Role, Tail};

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
    /// Adds this fragment to `head`, which has the first `keep` bytes of the record.
    pub(crate) fn collect(&self, head: &mut Vec<u8>, keep: usize) {
        if self.is_first {
            head.clear();
        }
        let length = self.payload.len().min(keep - head.len());
        head.extend_from_slice(&self.payload[..length]);
    }
}

/// A summary of a whole file.
#[derive(Clone, Copy, Default)]
pub(crate) struct Contents {
    /// Bytes up to the end of the last record.
    pub(crate) bytes: u64,
    pub(crate) records: u64,
    pub(crate) compressed: bool,
    pub(crate) tail: Option<Tail>,
}

/// Reads a log file to its end and passes each logical record to `each`, with its first `keep`
/// bytes. Compressed records are only counted.
pub(crate) fn read_log<R: Read>(
    log: Log<'_>,
    source: R,
    keep: usize,
    mut each: impl FnMut(LogicalRecord, &[u8]) -> Result<(), WalError>,
) -> Result<Contents, WalError> {
    let mut head = Vec::new();
    read_fragments(log, source, |fragment| {
        fragment.collect(&mut head, keep);
        if fragment.is_last && !fragment.is_compressed {
            each(fragment.record, &head)?;
        }
        Ok(())
    })
}

/// Reads a log file to its end and passes each fragment of a record to `each`.
///
/// An incomplete record at the end of a manifest is ignored, because its change was never made.
/// RocksDB does the same, unless zeroes follow the fragments (`VersionSet::Recover`).
pub(crate) fn read_fragments<R: Read>(
    log: Log<'_>,
    source: R,
    mut each: impl FnMut(&Fragment<'_>) -> Result<(), WalError>,
) -> Result<Contents, WalError> {
    let is_manifest = log.kind == LogKind::Manifest;
    let mut reader = PhysicalReader::new(source, log);
    let mut contents = Contents::default();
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
        each(&Fragment {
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
    (contents.bytes, contents.tail) = (reader.end, reader.tail);
    match incomplete {
        Some(LogicalRecord { offset, .. }) if !is_manifest || contents.tail.is_some() => {
            Err(log.damaged(contents.bytes, Fault::Unfinished { started: offset }))
        }
        _ => Ok(contents),
    }
}
