//! SF-077: keys strictly increase within a section. The encoder and the decoder share this guard.

use crate::id::ObjectId;
use crate::limits::KEY_LEN;

/// Watches the keys of one section.
#[derive(Clone, Debug, Default)]
pub(crate) struct OrderGuard {
    last: Option<ObjectId>,
}

impl OrderGuard {
    /// Admits `key` if it is above the last one, and otherwise returns the last one.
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

/// Compares by bytes. Object IDs are hashes, so their first bytes nearly always decide. Comparing
/// these as one number saves a call for each entry.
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
