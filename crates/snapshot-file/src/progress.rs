//! The progress of a long job, which another thread may watch and cancel. This module has no clock
//! and prints nothing.

use std::error::Error;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::{fmt, io};

use crate::causes::chain;

/// What a job counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Rows of tables.
    Rows,
    /// Bytes of a file.
    Bytes,
}

/// What a job is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stage {
    /// One word, such as "reading".
    pub name: &'static str,
    /// What the job counts in this stage.
    pub unit: Unit,
}

/// The progress of one job, which may have several stages, each with its own unit.
#[derive(Default)]
pub struct Progress {
    stage: Mutex<Option<Stage>>,
    detail: Mutex<String>,
    done: AtomicU64,
    total: AtomicU64,
    is_cancelled: Option<Box<dyn Fn() -> bool + Send + Sync>>,
}

/// The error of a cancelled job. [`Progress::check`] wraps it in an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("it was cancelled")]
pub struct Cancelled;

impl Cancelled {
    /// Whether a job failed with `error` because it was cancelled.
    #[must_use]
    pub fn is_cause_of(error: &(dyn Error + 'static)) -> bool {
        chain(error).any(|error| {
            let Some(io_error) = error.downcast_ref::<io::Error>() else {
                return false;
            };
            matches!(io_error.get_ref(), Some(inner) if inner.is::<Self>())
        })
    }
}

impl Progress {
    /// Makes the progress of a job that has not begun.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            stage: Mutex::new(None),
            detail: Mutex::new(String::new()),
            done: AtomicU64::new(0),
            total: AtomicU64::new(0),
            is_cancelled: None,
        }
    }

    /// Like [`new`](Self::new), but the job ends early if `is_cancelled` returns `true`. All
    /// threads of the job call `is_cancelled` often.
    #[must_use]
    pub fn cancelled_when(is_cancelled: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self {
            is_cancelled: Some(Box::new(is_cancelled)),
            ..Self::new()
        }
    }

    /// Returns an error if the job was cancelled.
    ///
    /// # Errors
    ///
    /// An [`io::Error`] that wraps [`Cancelled`].
    pub fn check(&self) -> io::Result<()> {
        match &self.is_cancelled {
            Some(is_cancelled) if is_cancelled() => Err(io::Error::other(Cancelled)),
            _ => Ok(()),
        }
    }

    /// The number of units done in this stage.
    #[must_use]
    pub fn done(&self) -> u64 {
        self.done.load(Ordering::Relaxed)
    }

    /// The number of units to do in this stage, 0 if unknown. It is exact for a file, and an
    /// estimate for a database.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Adds to the units done.
    pub fn advance(&self, by: u64) {
        self.done.fetch_add(by, Ordering::Relaxed);
    }

    /// The current stage; `None` if the job has none.
    #[must_use]
    pub fn stage(&self) -> Option<Stage> {
        *self.stage.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Details about the stage, such as "from 2 sources". Most stages have none.
    #[must_use]
    pub fn detail(&self) -> String {
        let detail = self.detail.lock().unwrap_or_else(PoisonError::into_inner);
        detail.clone()
    }

    /// Sets the details about the current stage.
    pub fn say(&self, detail: String) {
        *self.detail.lock().unwrap_or_else(PoisonError::into_inner) = detail;
    }

    /// Begins a stage of `total` units, 0 if unknown.
    pub fn enter(&self, stage: Stage, total: u64) {
        self.say(String::new());
        *self.stage.lock().unwrap_or_else(PoisonError::into_inner) = Some(stage);
        self.begin(total);
    }

    /// Starts over with a new total, in the same stage.
    pub fn begin(&self, total: u64) {
        self.done.store(0, Ordering::Relaxed);
        self.total.store(total, Ordering::Relaxed);
    }
}

impl fmt::Debug for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Progress")
            .field("done", &self.done)
            .field("total", &self.total)
            .finish_non_exhaustive()
    }
}
