//! The inner layer of the log format: logical records, whole or made up of fragments.
//!
//! Only as many of a record's first bytes are kept as the caller asks for. Their meaning is the caller's business.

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

/// A summary of a whole file.
#[derive(Clone, Copy, Default)]
pub(crate) struct Contents {
    /// Bytes up to the end of the last record.
    pub(crate) bytes: u64,
    pub(crate) records: u64,
    pub(crate) compressed: bool,
    pub(crate) tail: Option<Tail>,
}

/// Reads a log file to its end and passes each logical record to `each`, with its first `keep` bytes. Compressed
/// records are only counted.
///
/// An incomplete record at the end of a manifest is ignored, because its change was never made. RocksDB does the same,
/// unless zeroes follow the fragments (`VersionSet::Recover`).
pub(crate) fn read_log<R: Read>(
    log: Log<'_>,
    source: R,
    keep: usize,
    mut each: impl FnMut(LogicalRecord, &[u8]) -> Result<(), WalError>,
) -> Result<Contents, WalError> {
    let is_manifest = log.kind == LogKind::Manifest;
    let mut reader = PhysicalReader::new(source, log);
    let mut contents = Contents::default();
    let mut head = Vec::new();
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
            Role::Full | Role::First => head.clear(),
            Role::Middle | Role::Last => {}
        }
        let mut record = incomplete.take().unwrap_or(LogicalRecord {
            offset: physical.offset,
            length: 0,
        });
        record.length += physical.payload.len() as u64;
        let missing = keep - head.len();
        head.extend(physical.payload.iter().take(missing));
        if matches!(physical.role, Role::First | Role::Middle) {
            incomplete = Some(record);
            continue;
        }
        contents.records += 1;
        if !contents.compressed {
            each(record, &head)?;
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
