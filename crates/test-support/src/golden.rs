//! Finds the golden vectors, the fixed reference files of the format. If a test fails after using a
//! vector, it prints a warning that the vectors must not change.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::sync::Once;
use std::{fs, panic};

/// The message of every failure that involves a golden vector.
pub const RELEASED: &str = "\
The bytes in golden-vectors/ are released. If your change alters how they are written or what they
mean, nodes would disagree: undo it, and do not change the vectors or the expected results. For a
new version or variant, follow docs/format-changes.md instead.";

thread_local! {
    /// Whether the test on this thread uses a vector, and has not printed [`RELEASED`] yet.
    static EXPLAINS_FAILURE: Cell<bool> = const { Cell::new(false) };
}

/// The path of `name` below `golden-vectors/`. If the calling test fails, it prints [`RELEASED`].
#[must_use]
pub fn path(name: &str) -> PathBuf {
    explain_failure();
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../golden-vectors");
    directory.join(name)
}

/// The bytes of the file at [`path`].
#[must_use]
pub fn read(name: &str) -> Vec<u8> {
    fs::read(path(name)).unwrap_or_else(|error| panic!("cannot read {name}: {error}"))
}

/// Makes the calling test print [`RELEASED`] if it fails. Call this if the test can fail before it
/// reads a vector.
pub fn explain_failure() {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |failure| {
            previous_hook(failure);
            if EXPLAINS_FAILURE.replace(false) {
                eprintln!("\n{RELEASED}");
            }
        }));
    });
    EXPLAINS_FAILURE.set(true);
}
