//! Converts panics to errors, so that none reaches the node.
//!
//! A node built with `panic = "abort"` exits on a panic. Nothing may therefore depend on catching
//! a panic: whenever the process ends, the next start can continue from the files on disk.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Poll;

use crate::error::{HookError, Result};

/// Runs `work`, and converts a panic to an error. Partial results are harmless, because files are
/// verified before use.
pub(crate) fn caught<T>(work: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        Err(HookError::Panicked(text.unwrap_or("no message").to_owned()))
    })
}

/// Like [`caught`], but for a future. For example, tokio's `timeout` panics if the runtime has no
/// timer.
pub(crate) async fn caught_async<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    let mut future = pin!(future);
    poll_fn(|context| {
        let polled = caught(|| Ok(future.as_mut().poll(context)));
        polled.unwrap_or_else(|panic| Poll::Ready(Err(panic)))
    })
    .await
}

/// Locks `mutex` and ignores poisoning: no panic leaves a value in one of the hook's mutexes half
/// changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
