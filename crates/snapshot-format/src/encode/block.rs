//! Runs of rows that are validated and framed. Every row of every section passes through
//! [`RowBlock::push`].

use alloc::vec::Vec;

use super::emit;
use crate::error::{EntryError, RowError};
use crate::framing::Framing;
use crate::id::ObjectId;
use crate::limits::KEY_LEN;
use crate::order::OrderGuard;
use crate::section::SectionId;
use crate::table::Table;

/// Rows of one section in key order, encoded as in a file.
#[derive(Clone, Debug)]
pub(super) struct RowBlock {
    pub(super) framing: Framing,
    pub(super) bytes: Vec<u8>,
    pub(super) count: u64,
    pub(super) first: Option<ObjectId>,
    pub(super) order: OrderGuard,
}

impl RowBlock {
    pub(super) fn new(framing: Framing, capacity: usize) -> Self {
        Self {
            framing,
            bytes: Vec::with_capacity(capacity),
            count: 0,
            first: None,
            order: OrderGuard::default(),
        }
    }

    /// Appends a row of `section`. SF-093: this rejects each value (SF-080, SF-081) and each order
    /// of keys (SF-077) that the decoder rejects, since both call the same functions.
    #[inline(always)]
    pub(super) fn push(
        &mut self,
        section: SectionId,
        key: &[u8; KEY_LEN],
        value: &[u8],
    ) -> Result<(), RowError> {
        section.validate(value).map_err(RowError::InvalidValue)?;
        self.order
            .admit(key)
            .map_err(|previous| RowError::NotIncreasing { previous })?;

        self.first.get_or_insert(ObjectId::new(*key));
        emit::entry(&mut self.bytes, self.framing, key, value);
        self.count += 1;
        Ok(())
    }

    /// Removes all rows. The block keeps its memory and its last key.
    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.count = 0;
        self.first = None;
    }

    /// Removes all rows. Any key may follow.
    pub(super) fn reset(&mut self) {
        self.clear();
        self.order.reset();
    }
}

/// SF-093: a key has 32 bytes (SF-078).
#[inline]
pub(super) fn sized_key(table: Table, key: &[u8]) -> Result<&[u8; KEY_LEN], EntryError> {
    key.try_into().map_err(|_| EntryError::KeyLength {
        table,
        key: key.to_vec(),
    })
}

/// Entries of one table in key order, encoded as in a file.
///
/// Any thread can fill a block. [`Encoder::append`](crate::Encoder::append) writes it, and checks
/// the order of blocks.
#[derive(Clone, Debug)]
pub struct EntryBlock {
    table: Table,
    pub(super) rows: RowBlock,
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
        let rows = RowBlock::new(framing, capacity);
        Self { table, rows }
    }

    /// Appends an entry, validated in place and copied once.
    ///
    /// # Errors
    ///
    /// If the key is not 32 bytes or is out of order, or the value is not the canonical BCS of a
    /// known variant. The block is left unchanged.
    #[inline]
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), EntryError> {
        let key = sized_key(self.table, key)?;
        self.rows
            .push(SectionId::Table(self.table), key, value)
            .map_err(|error| error.in_table(self.table, key))
    }

    /// Removes all entries but keeps the allocation. The next key must still be greater than the
    /// last one.
    pub fn clear(&mut self) {
        self.rows.clear();
    }

    /// Removes all entries but keeps the allocation. Any key of `table` may follow.
    pub fn reset(&mut self, table: Table) {
        self.table = table;
        self.rows.reset();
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
        &self.rows.bytes
    }

    /// The number of entries.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.rows.count
    }

    /// Whether the block has no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.rows.count == 0
    }

    /// The first key, or `None` if the block is empty.
    #[must_use]
    pub const fn first_key(&self) -> Option<ObjectId> {
        self.rows.first
    }

    /// The last key, or `None` if the block is empty.
    #[must_use]
    pub const fn last_key(&self) -> Option<ObjectId> {
        if self.is_empty() {
            None
        } else {
            self.rows.order.last()
        }
    }
}
