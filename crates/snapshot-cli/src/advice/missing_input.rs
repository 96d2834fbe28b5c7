//! The advice for an input file that does not exist.
//!
//! Only some arguments accept `-` for standard input, and an error names its file but not its
//! argument. So those arguments record their values here.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

static ACCEPTING_STDIN: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// Records that `path` is the value of an argument that also accepts `-`.
pub(crate) fn remember_accepts_stdin(path: &Path) {
    accepting_stdin().push(path.to_owned());
}

pub(crate) fn advice_on_missing_input(path: &Path) -> &'static str {
    if path.as_os_str() == "-" {
        "this argument needs a file: save the input, and pass its path"
    } else if accepting_stdin().iter().any(|value| value == path) {
        "check the path; - reads standard input"
    } else {
        "check the path"
    }
}

fn accepting_stdin() -> MutexGuard<'static, Vec<PathBuf>> {
    ACCEPTING_STDIN
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
}
