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

/// A sink that only counts bytes, to estimate a size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CountingSink {
    /// The number of bytes written.
    pub bytes: u64,
}

impl Sink for CountingSink {
    type Error = Infallible;

    fn write(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        self.bytes += bytes.len() as u64;
        Ok(())
    }
}
