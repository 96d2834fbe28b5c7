//! Checks that keys strictly increase within a section of a snapshot (SF-077 in `docs/format.md`).
//! The encoder and the decoder share this check.

use crate::id::ObjectId;
use crate::limits::KEY_LEN;

/// Remembers the last key of a section, to reject a key that is out of order.
#[derive(Clone, Debug, Default)]
pub(crate) struct OrderGuard {
    last: Option<ObjectId>,
}

impl OrderGuard {
    /// Records `key` if it is greater than the last key. Otherwise, fails with the last key.
    #[inline]
    pub(crate) fn admit(&mut self, key: &[u8; KEY_LEN]) -> Result<(), ObjectId> {
        match &self.last {
            Some(last) if !is_below(last.as_bytes(), key) => Err(*last),
            _ => {
                self.last = Some(ObjectId::new(*key));
                Ok(())
            }
        }
    }

    /// The last key admitted.
    pub(crate) const fn last(&self) -> Option<ObjectId> {
        self.last
    }

    /// Requires the next key to be above `last`.
    pub(crate) const fn restart(&mut self, last: ObjectId) {
        self.last = Some(last);
    }

    /// Forgets the keys, for the next section.
    pub(crate) fn reset(&mut self) {
        self.last = None;
    }
}

/// Whether `low < high`. Object IDs are hashes, so their first eight bytes nearly always differ.
/// Comparing those bytes as one integer saves a function call for each row.
#[inline]
fn is_below(low: &[u8; KEY_LEN], high: &[u8; KEY_LEN]) -> bool {
    let (low_head, high_head) = (head(low), head(high));
    low_head < high_head || (low_head == high_head && low < high)
}

#[inline]
fn head(key: &[u8; KEY_LEN]) -> u64 {
    let [a, b, c, d, e, f, g, h, ..] = *key;
    u64::from_be_bytes([a, b, c, d, e, f, g, h])
}
