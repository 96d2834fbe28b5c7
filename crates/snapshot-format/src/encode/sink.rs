//! The outputs of an encoder.

use alloc::vec::Vec;
use core::convert::Infallible;

/// The output of an encoder. There are no short writes: a call writes all bytes or fails.
pub trait Sink {
    /// The error of a write.
    type Error;

    /// Writes all of `bytes`.
    ///
    /// # Errors
    ///
    /// If not all bytes could be written. The snapshot is then incomplete.
    fn write(&mut self, bytes: &[u8]) -> Result<(), Self::Error>;
}

impl Sink for Vec<u8> {
    type Error = Infallible;

    fn write(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.extend_from_slice(bytes);
        Ok(())
    }
}

impl<S: Sink + ?Sized> Sink for &mut S {
    type Error = S::Error;

    fn write(&mut self, bytes: &[u8]) -> Result<(), S::Error> {
        (**self).write(bytes)
    }
}

/// A [`Sink`] whose contents can be overwritten and read back.
pub trait AmendableSink: Sink {
    /// Overwrites previously written bytes, starting at `offset`.
    ///
    /// # Errors
    ///
    /// If the write fails. The snapshot is then corrupt.
    fn amend(&mut self, offset: u64, bytes: &[u8]) -> Result<(), Self::Error>;

    /// Passes the entire contents to `on_bytes`, in order, in slices of any size.
    ///
    /// # Errors
    ///
    /// If a read fails.
    fn read_again(&mut self, on_bytes: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error>;

    /// Like [`read_again`](Self::read_again), but the sink may call `on_bytes` on another thread
    /// while it reads ahead. The encoder calls this method. The default implementation does not
    /// read ahead.
    ///
    /// # Errors
    ///
    /// See [`read_again`](Self::read_again).
    fn read_again_ahead(
        &mut self,
        on_bytes: &mut (dyn FnMut(&[u8]) + Send),
    ) -> Result<(), Self::Error> {
        self.read_again(on_bytes)
    }
}

impl AmendableSink for Vec<u8> {
    fn amend(&mut self, offset: u64, bytes: &[u8]) -> Result<(), Self::Error> {
        let target = usize::try_from(offset).ok().and_then(|offset| {
            let end = offset.checked_add(bytes.len())?;
            self.get_mut(offset..end)
        });
        target
            .expect("the bytes to amend were written before")
            .copy_from_slice(bytes);
        Ok(())
    }

    fn read_again(&mut self, on_bytes: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error> {
        on_bytes(self);
        Ok(())
    }
}
