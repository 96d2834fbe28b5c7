//! A run of entries of one table, framed and validated.

use alloc::vec::Vec;

use crate::decode::{Entry, entries};
use crate::error::EntryError;
use crate::framing::Framing;
use crate::id::ObjectId;
use crate::limits::KEY_LEN;
use crate::order::OrderGuard;
use crate::record;
use crate::table::Table;

/// Entries of one table in key order, encoded as in a file.
///
/// Any thread can fill a block. [`Encoder::append`](crate::Encoder::append) writes it, and checks
/// the order of blocks.
#[derive(Clone, Debug)]
pub struct EntryBlock {
    framing: Framing,
    table: Table,
    bytes: Vec<u8>,
    count: u64,
    first: Option<ObjectId>,
    order: OrderGuard,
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
        Self {
            framing,
            table,
            bytes: Vec::with_capacity(capacity),
            count: 0,
            first: None,
            order: OrderGuard::default(),
        }
    }

    /// Appends an entry, validated in place and copied once.
    ///
    /// # Errors
    ///
    /// If the key is not 32 bytes or is out of order, or the value is not the canonical BCS of a
    /// known variant. The block is left unchanged.
    #[inline]
    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), EntryError> {
        let Ok(key) = <&[u8; KEY_LEN]>::try_from(key) else {
            return Err(EntryError::KeyLength {
                table: self.table,
                key: key.to_vec(),
            });
        };
        let id = ObjectId::new(*key);
        record::validate(self.table, value).map_err(|source| EntryError::InvalidValue {
            table: self.table,
            key: id,
            source,
        })?;
        self.order
            .admit(key)
            .map_err(|previous| self.order_error(previous, id))?;
        self.first.get_or_insert(id);
        self.framing.put_entry(&mut self.bytes, key, value);
        self.count += 1;
        Ok(())
    }

    /// Removes all entries but keeps the allocation. The next key must still be greater than the
    /// last one.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.count = 0;
        self.first = None;
    }

    /// Removes all entries but keeps the allocation. Any key of `table` may follow.
    pub fn reset(&mut self, table: Table) {
        self.clear();
        self.table = table;
        self.order.reset();
    }

    /// Requires further keys to be above `last`, the last key of a block that was appended.
    pub(crate) fn continue_after(&mut self, last: ObjectId) {
        self.order.restart(last);
    }

    /// The block's framing.
    #[must_use]
    pub const fn framing(&self) -> Framing {
        self.framing
    }

    /// The table the entries belong to.
    #[must_use]
    pub const fn table(&self) -> Table {
        self.table
    }

    /// The encoded entries.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The entries, in order.
    pub fn entries(&self) -> impl Iterator<Item = Entry<'_>> {
        entries(self.framing, &self.bytes).map(|(key, value)| Entry {
            table: self.table,
            key: ObjectId::new(*key),
            value,
        })
    }

    /// The number of entries.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Whether the block has no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The first key, or `None` if the block is empty.
    #[must_use]
    pub const fn first_key(&self) -> Option<ObjectId> {
        self.first
    }

    /// The last key, or `None` if the block is empty.
    #[must_use]
    pub const fn last_key(&self) -> Option<ObjectId> {
        if self.is_empty() {
            None
        } else {
            self.order.last()
        }
    }

    pub(crate) const fn order_error(&self, previous: ObjectId, key: ObjectId) -> EntryError {
        EntryError::KeysNotIncreasing {
            table: self.table,
            previous,
            key,
        }
    }
}
