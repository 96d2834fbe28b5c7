//! An adapter that lets the decoder call a fallible callback.

use crate::decode::Item;

/// Adapts a fallible callback for [`VersionedDecoder::push`](crate::VersionedDecoder::push).
///
/// After the first error, the callback is not called again and [`finish`](Self::finish) returns
/// that error. The decoder still reads all input, so the caller can report an invalid snapshot in
/// preference to the callback's error.
///
/// ```
/// use snapshot_format::{Event, FallibleCallback, Item, VersionedDecoder};
///
/// # let file = test_support::rows::snapshot(snapshot_format::Epoch(7), 3);
/// let mut callback = FallibleCallback::of_items(|item| match item {
///     Item::Event(Event::SectionStart(table)) => Err(table),
///     _ => Ok(()),
/// });
/// VersionedDecoder::new().push(&file, |item| callback.item(item))?;
/// assert!(callback.finish().is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct FallibleCallback<F, E> {
    pub(super) callback: F,
    pub(super) result: Result<(), E>,
}

impl<E, F: FnMut(Item<'_>) -> Result<(), E>> FallibleCallback<F, E> {
    /// Wraps a `callback` that takes items.
    pub const fn of_items(callback: F) -> Self {
        let result = Ok(());
        Self { callback, result }
    }

    /// Passes the next item to the callback, unless it has failed before.
    #[inline]
    pub fn item(&mut self, item: Item<'_>) {
        if self.result.is_ok() {
            self.result = (self.callback)(item);
        }
    }
}

impl<F, E> FallibleCallback<F, E> {
    /// Returns the result of the callback.
    ///
    /// # Errors
    ///
    /// The first error of the callback.
    pub fn finish(self) -> Result<(), E> {
        self.result
    }
}
