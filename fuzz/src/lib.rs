//! What the targets share: a limit on memory, and a reader that turns the bytes of an input into
//! decisions.

use std::alloc::System;
use std::panic;

use cap::Cap;

/// Every target runs in 4 MiB of memory, whatever lengths its input claims.
#[global_allocator]
static MEMORY: Cap<System> = Cap::new(System, 4 << 20);

/// Lifts the memory limit when a target panics. Every target must call this first.
///
/// A backtrace needs more memory than the limit allows, and the standard library deadlocks if an
/// allocation fails while it prints one.
pub fn init() {
    let report_and_abort = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        // Only a limit below the current usage is rejected.
        let _ = MEMORY.set_limit(usize::MAX);
        report_and_abort(info);
    }));
}

/// Decisions that a target reads from its input, byte by byte. After the end, each is zero.
#[derive(Clone, Debug)]
pub struct Choices<'a>(&'a [u8]);

impl<'a> Choices<'a> {
    /// Reads decisions from an input. Only its first bytes count: they are enough to reach
    /// everything, and keep a run quick.
    #[must_use]
    pub fn new(input: &'a [u8]) -> Self {
        const MOST: usize = 160;

        Self(&input[..input.len().min(MOST)])
    }

    /// The bytes that are left.
    #[must_use]
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// The next byte.
    pub fn byte(&mut self) -> u8 {
        let Some((byte, rest)) = self.0.split_first() else {
            return 0;
        };
        self.0 = rest;
        *byte
    }

    /// Whether the input is at its end.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
