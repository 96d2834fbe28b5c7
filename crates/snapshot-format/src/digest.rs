//! The file digest of a snapshot (`docs/format.md`, "Digest").

use core::hash::Hasher as _;

use twox_hash::XxHash64;

/// SF-100: the file digest is xxhash64 with seed 0.
const SEED: u64 = 0;

/// The file digest: xxhash64 of a snapshot's bytes, printed as 16 lower-case hex digits.
///
/// For a sealed file it covers all bytes before the trailer, which stores it. For a counted file it
/// covers the entire file. See `docs/format.md`, "Digest".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub u64);

/// Computes a digest incrementally.
#[derive(Clone, Debug)]
pub(crate) struct RunningDigest(XxHash64);

impl RunningDigest {
    pub(crate) fn new() -> Self {
        Self(XxHash64::with_seed(SEED))
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// The digest of all bytes so far.
    pub(crate) fn current(&self) -> Digest {
        Digest(self.0.finish())
    }
}
