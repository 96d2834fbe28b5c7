//! Remembers the commands and paths in messages, which a terminal must show unbroken.
//!
//! Messages are plain strings, because they also go into pipes, JSON and files. Markup in them
//! could come from a file name or a server too. So the code that builds a command records it here,
//! and `output` sets apart only the commands that were recorded.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

type Texts = BTreeSet<String>;

static COMMANDS: Mutex<Texts> = Mutex::new(Texts::new());
static NAMES: Mutex<Texts> = Mutex::new(Texts::new());

/// Quotes a complete `command` that the operator should run. A terminal shows it on its own line,
/// so it reads best at the end of a clause.
pub(crate) fn suggested(command: &str) -> String {
    lock(&COMMANDS).insert(command.to_owned());
    format!("`{command}`")
}

/// Keeps the spaces in `path` from becoming line breaks, also in the paths above and below it.
pub(crate) fn remember_path(path: &Path) {
    let names = path.iter().map(|name| name.to_string_lossy().into_owned());
    lock(&NAMES).extend(names.filter(|name| name.trim().contains(' ')));
}

pub(crate) fn commands() -> Texts {
    lock(&COMMANDS).clone()
}

/// The names of files and directories that contain a space.
pub(crate) fn names() -> Texts {
    lock(&NAMES).clone()
}

fn lock(texts: &Mutex<Texts>) -> MutexGuard<'_, Texts> {
    texts.lock().unwrap_or_else(PoisonError::into_inner)
}
