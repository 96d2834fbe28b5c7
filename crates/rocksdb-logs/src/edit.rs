//! Decodes one record of RocksDB's manifest, an *edit*, which lists the files that one change of
//! the database added and removed. A record is a sequence of fields, each after a numeric tag
//! (RocksDB's `VersionEdit::DecodeFrom`).
//!
//! An [`Edit`] keeps only the fields that decide which files belong to the database. Other fields
//! are skipped.

use crate::accepted::LogSizes;

/// The tags that begin the fields of a record, as RocksDB 8.10 numbers them.
pub(crate) mod tag {
    /// A reader may skip unknown tags that have this bit.
    pub(super) const SAFE_TO_IGNORE: u32 = 1 << 13;

    pub(super) const COMPARATOR: u32 = 1;
    pub(super) const LOG_NUMBER: u32 = 2;
    pub(super) const NEXT_FILE_NUMBER: u32 = 3;
    pub(super) const LAST_SEQUENCE: u32 = 4;
    pub(super) const COMPACT_CURSOR: u32 = 5;
    pub(crate) const DELETED_FILE: u32 = 6;
    pub(super) const NEW_FILE: u32 = 7;
    pub(super) const PREV_LOG_NUMBER: u32 = 9;
    pub(super) const MIN_LOG_NUMBER_TO_KEEP: u32 = 10;
    pub(super) const NEW_FILE_2: u32 = 100;
    pub(super) const NEW_FILE_3: u32 = 102;
    pub(super) const NEW_FILE_4: u32 = 103;
    pub(crate) const COLUMN_FAMILY: u32 = 200;
    pub(crate) const COLUMN_FAMILY_ADD: u32 = 201;
    pub(crate) const COLUMN_FAMILY_DROP: u32 = 202;
    pub(super) const MAX_COLUMN_FAMILY: u32 = 203;
    pub(super) const IN_ATOMIC_GROUP: u32 = 300;
    pub(super) const BLOB_FILE_ADDITION: u32 = 400;
    pub(super) const BLOB_FILE_GARBAGE: u32 = 401;
    // The four `OLD_` tags have the `SAFE_TO_IGNORE` bit, but their fields have no length prefix,
    // so they cannot be skipped.
    pub(super) const OLD_BLOB_FILE_ADDITION: u32 = SAFE_TO_IGNORE + 2;
    pub(super) const OLD_BLOB_FILE_GARBAGE: u32 = SAFE_TO_IGNORE + 3;
    pub(super) const OLD_WAL_ADDITION: u32 = SAFE_TO_IGNORE + 4;
    pub(super) const OLD_WAL_DELETION: u32 = SAFE_TO_IGNORE + 5;
    pub(super) const WAL_ADDITION: u32 = SAFE_TO_IGNORE + 7;
    pub(super) const WAL_DELETION: u32 = SAFE_TO_IGNORE + 8;
    /// This project's own tag, for [`LogSizes`](super::LogSizes). RocksDB numbers its tags upwards
    /// from `SAFE_TO_IGNORE`, so this number is far above them.
    pub(crate) const ACCEPTED_LOGS: u32 = SAFE_TO_IGNORE | 0x0b10_0000;

    // The tags inside the fields of a new table file, a write-ahead log and a blob file.
    pub(super) const FILE_END: u32 = 1;
    pub(super) const FILE_MIN_LOG_NUMBER: u32 = 3;
    pub(super) const FILE_OLDEST_BLOB_FILE: u32 = 4;
    pub(super) const FILE_PATH_ID: u32 = 65;
    pub(super) const WAL_END: u32 = 1;
    pub(super) const WAL_SYNCED_SIZE: u32 = 2;
    pub(super) const BLOB_END: u32 = 0;
}

/// A table file that belongs to the database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LiveFile {
    /// Its level.
    pub level: u32,
    /// Which of the database's paths it is in: 0 is the database directory, unless the options say
    /// otherwise.
    pub path_id: u32,
    /// Its length in bytes.
    pub size: u64,
    /// The lowest number of a blob file that it refers to. RocksDB stores large values in blob
    /// files.
    pub oldest_blob_file: Option<u64>,
}

/// What one record changes.
#[derive(Debug, Default)]
pub(crate) struct Edit {
    pub(crate) column_family: u32,
    /// The name, if the record adds the column family.
    pub(crate) adds_column_family: Option<Vec<u8>>,
    pub(crate) drops_column_family: bool,
    pub(crate) comparator: Option<Vec<u8>>,
    /// The first log with rows of the column family that are in no table file.
    pub(crate) log_number: Option<u64>,
    pub(crate) min_log_number: Option<u64>,
    pub(crate) next_file_number: Option<u64>,
    /// The numbers of the deleted table files.
    pub(crate) deleted_tables: Vec<u64>,
    /// The new table files, each with its number.
    pub(crate) added_tables: Vec<(u64, LiveFile)>,
    /// The sequence number of each new table file whose entries all share one sequence number. Such
    /// a file may have been ingested, which bypasses the WAL.
    pub(crate) ingested_sequences: Vec<u64>,
    /// The largest sequence number in a new table file.
    pub(crate) max_added_sequence: u64,
    /// The largest sequence number that any table file of the database ever had.
    pub(crate) max_table_sequence: Option<u64>,
    /// The numbers of new blob files, each with the total length of its blobs in bytes.
    pub(crate) added_blobs: Vec<(u64, u64)>,
    /// The numbers of blob files, each with the bytes of its blobs that became garbage.
    pub(crate) blob_garbage: Vec<(u64, u64)>,
    /// The numbers of new write-ahead logs, each with its synced size if that is known.
    pub(crate) added_logs: Vec<(u64, Option<u64>)>,
    /// Logs below this number are no longer tracked.
    pub(crate) deleted_logs_below: Option<u64>,
    /// The sizes of the logs after a repair that gave up some of their writes.
    pub(crate) accepted_logs: Option<LogSizes>,
    /// If the edit belongs to an atomic group: how many edits of the group follow.
    pub(crate) remaining_in_group: Option<u32>,
}

/// Why a record could not be decoded.
pub(crate) enum EditError {
    /// The tag is unknown, and its field has no length by which to skip it.
    UnknownTag(u32),
    /// The record ends within the field of this tag. The value is 0 if the tag itself is truncated.
    Malformed(u32),
}

/// The result of [`Edit::read_field`].
enum FieldOutcome {
    /// The field was decoded or skipped.
    Consumed,
    /// The field cannot be decoded, and has no length by which to skip it.
    Unknown,
}

impl Edit {
    pub(crate) fn decode(record: &[u8]) -> Result<Self, EditError> {
        let mut fields = Fields(record);
        let mut edit = Self::default();
        while !fields.0.is_empty() {
            let tag = fields.u32().ok_or(EditError::Malformed(0))?;
            match edit.read_field(tag, &mut fields) {
                Some(FieldOutcome::Consumed) => {}
                Some(FieldOutcome::Unknown) => return Err(EditError::UnknownTag(tag)),
                None => return Err(EditError::Malformed(tag)),
            }
        }
        Ok(edit)
    }

    /// Reads or skips the field of `tag`. Returns `None` if the record ends within the field.
    fn read_field(&mut self, tag: u32, fields: &mut Fields<'_>) -> Option<FieldOutcome> {
        match tag {
            tag::DELETED_FILE => {
                let _level = fields.u32()?;
                self.deleted_tables.push(fields.u64()?);
            }
            tag::NEW_FILE | tag::NEW_FILE_2 | tag::NEW_FILE_3 | tag::NEW_FILE_4 => {
                self.read_added_table(tag, fields)?;
            }
            tag::COLUMN_FAMILY => self.column_family = fields.u32()?,
            tag::COLUMN_FAMILY_ADD => self.adds_column_family = Some(fields.slice()?.to_vec()),
            tag::COLUMN_FAMILY_DROP => self.drops_column_family = true,
            tag::COMPARATOR => self.comparator = Some(fields.slice()?.to_vec()),
            tag::IN_ATOMIC_GROUP => self.remaining_in_group = Some(fields.u32()?),
            tag::COMPACT_CURSOR => {
                let _level = fields.u32()?;
                let _key = fields.slice()?;
            }
            tag::MAX_COLUMN_FAMILY => {
                let _max_id = fields.u32()?;
            }
            tag::LOG_NUMBER => self.log_number = Some(fields.u64()?),
            tag::MIN_LOG_NUMBER_TO_KEEP => self.min_log_number = Some(fields.u64()?),
            tag::LAST_SEQUENCE => self.max_table_sequence = Some(fields.u64()?),
            tag::NEXT_FILE_NUMBER => self.next_file_number = Some(fields.u64()?),
            tag::PREV_LOG_NUMBER => {
                let _previous_log = fields.u64()?;
            }
            tag::BLOB_FILE_ADDITION | tag::OLD_BLOB_FILE_ADDITION => {
                let number = fields.u64()?;
                let _blob_count = fields.u64()?;
                let bytes = fields.u64()?;
                self.added_blobs.push((number, bytes));
                let _checksum_method = fields.slice()?;
                let _checksum = fields.slice()?;
                fields.skip_subfields(tag::BLOB_END)?;
            }
            tag::BLOB_FILE_GARBAGE | tag::OLD_BLOB_FILE_GARBAGE => {
                let number = fields.u64()?;
                let _blob_count = fields.u64()?;
                let bytes = fields.u64()?;
                self.blob_garbage.push((number, bytes));
                fields.skip_subfields(tag::BLOB_END)?;
            }
            tag::WAL_ADDITION => self.read_added_log(&mut Fields(fields.slice()?))?,
            tag::WAL_DELETION => self.deleted_logs_below = Some(Fields(fields.slice()?).u64()?),
            tag::ACCEPTED_LOGS => self.accepted_logs = LogSizes::decode(fields.slice()?),
            // These are not decoded: RocksDB replaced them with `WAL_ADDITION` and `WAL_DELETION`.
            tag::OLD_WAL_ADDITION | tag::OLD_WAL_DELETION => return Some(FieldOutcome::Unknown),
            _ if tag & tag::SAFE_TO_IGNORE == 0 => return Some(FieldOutcome::Unknown),
            _ => {
                let _unknown_field = fields.slice()?;
            }
        }
        Some(FieldOutcome::Consumed)
    }

    fn read_added_table(&mut self, tag: u32, fields: &mut Fields<'_>) -> Option<()> {
        let mut file = LiveFile {
            level: fields.u32()?,
            ..LiveFile::default()
        };
        let number = fields.u64()?;
        if tag == tag::NEW_FILE_3 {
            file.path_id = fields.u32()?;
        }
        file.size = fields.u64()?;
        let _smallest_key = fields.slice()?;
        let _largest_key = fields.slice()?;

        if tag != tag::NEW_FILE {
            let smallest_sequence = fields.u64()?;
            let largest_sequence = fields.u64()?;
            if smallest_sequence == largest_sequence {
                self.ingested_sequences.push(largest_sequence);
            }
            self.max_added_sequence = self.max_added_sequence.max(largest_sequence);
        }

        if tag == tag::NEW_FILE_4 {
            fields.read_subfields(tag::FILE_END, |subtag, value| {
                match subtag {
                    tag::FILE_PATH_ID => file.path_id = u32::from(*value.first()?),
                    tag::FILE_OLDEST_BLOB_FILE => {
                        file.oldest_blob_file = Some(Fields(value).u64()?);
                    }
                    tag::FILE_MIN_LOG_NUMBER => {
                        let number = u64::from_le_bytes(*value.first_chunk()?);
                        self.min_log_number = Some(number);
                    }
                    _ => {}
                }
                Some(())
            })?;
        }
        self.added_tables.push((number, file));
        Some(())
    }

    fn read_added_log(&mut self, fields: &mut Fields<'_>) -> Option<()> {
        let number = fields.u64()?;
        let mut subtag = fields.u32()?;
        let mut synced = None;
        if subtag == tag::WAL_SYNCED_SIZE {
            synced = Some(fields.u64()?);
            subtag = fields.u32()?;
        }
        self.added_logs.push((number, synced));
        if subtag != tag::WAL_END {
            return None;
        }
        Some(())
    }
}

/// The rest of a record. Each method takes a value from its start, or returns `None` if the record
/// ends within it.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    /// A variable-length integer: seven bits a byte, the lowest first.
    fn u64(&mut self) -> Option<u64> {
        let mut value = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = self.0.split_off_first()?;
            let bits = u64::from(byte & 0x7f);
            let overflows = (bits << shift) >> shift != bits;
            if overflows {
                return None;
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }
        None
    }

    fn u32(&mut self) -> Option<u32> {
        u32::try_from(self.u64()?).ok()
    }

    /// A length-prefixed byte string.
    fn slice(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.u32()?).ok()?;
        self.0.split_off(..length)
    }

    fn skip_subfields(&mut self, end_tag: u32) -> Option<()> {
        self.read_subfields(end_tag, |_, _| Some(()))
    }

    /// Reads pairs of a tag and a byte string up to `end_tag`, and passes them to `on_subfield`.
    fn read_subfields(
        &mut self,
        end_tag: u32,
        mut on_subfield: impl FnMut(u32, &'a [u8]) -> Option<()>,
    ) -> Option<()> {
        loop {
            let tag = self.u32()?;
            if tag == end_tag {
                return Some(());
            }
            on_subfield(tag, self.slice()?)?;
        }
    }
}
