//! A buffer of *entries* (encoded rows) that an encoder can write at once.
//!
//! [`EntryBlock`] is part of the stable API, and supports only the three tables. It wraps the more
//! general [`RowBlock`], which can also hold marks.

use crate::encode::{Encoder, RowBlock, Sink};
use crate::error::{EncodeError, EntryError};
use crate::framing::Framing;
use crate::id::ObjectId;
use crate::section::SectionId;
use crate::table::Table;

/// Entries of one table in key order, encoded as in a file.
///
/// Any thread can fill a block. [`Encoder::append`] writes it, and checks the order of blocks.
#[derive(Clone, Debug)]
pub struct EntryBlock {
    table: Table,
    rows: RowBlock,
}

impl EntryBlock {
    /// Creates an empty block of `table` for the given framing.
    #[must_use]
    pub fn new(framing: Framing, table: Table) -> Self {
        Self::with_capacity(framing, table, 0)
    }

    /// Creates an empty block with room for `capacity` bytes.
    #[must_use]
    pub fn with_capacity(framing: Framing, table: Table, capacity: usize) -> Self {
        let rows = RowBlock::new(framing, SectionId::Table(table), capacity);
        Self { table, rows }
    }

    /// Validates an entry and appends it. The bytes are copied only once.
    ///
    /// # Errors
    ///
    /// If the key is not 32 bytes or is out of order, or the value is not the canonical BCS
    /// encoding of a known variant of the table's value type. The block is left unchanged.
    #[inline]
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), EntryError> {
        self.rows.push(key, value)
    }

    /// Removes all entries but keeps the allocation. The next key must still be greater than the
    /// last one.
    pub fn clear(&mut self) {
        self.rows.clear();
    }

    /// Turns this into an empty block of `table`, but keeps the allocation. Any key may follow.
    pub fn reset(&mut self, table: Table) {
        self.table = table;
        self.rows.reset(SectionId::Table(table));
    }

    /// The block's framing.
    #[must_use]
    pub const fn framing(&self) -> Framing {
        self.rows.framing
    }

    /// The table the entries belong to.
    #[must_use]
    pub const fn table(&self) -> Table {
        self.table
    }

    /// The encoded entries.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.rows.as_bytes()
    }

    /// The number of entries.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.rows.count()
    }

    /// Whether the block has no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rows.count() == 0
    }

    /// The first key, or `None` if the block is empty.
    #[must_use]
    pub const fn first_key(&self) -> Option<ObjectId> {
        self.rows.first
    }

    /// The last key, or `None` if the block is empty.
    #[must_use]
    pub const fn last_key(&self) -> Option<ObjectId> {
        self.rows.last_key()
    }
}

impl<S: Sink> Encoder<S> {
    /// Appends a block of entries that are already encoded and validated.
    ///
    /// # Errors
    ///
    /// If the block has the wrong framing, the encoder has moved on from its table, its first key
    /// is out of order, or the sink fails.
    pub fn append(&mut self, block: &EntryBlock) -> Result<(), EncodeError<S::Error>> {
        self.append_rows(&block.rows)
    }
}
