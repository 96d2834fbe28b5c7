//! Records the commands and paths that appear in messages, so that the `output` module does not
//! break them when it wraps a message for a terminal.
//!
//! Messages are plain strings, because they also go into pipes, JSON and files. Backticks alone
//! cannot identify a command, because a file name or a server's reply may contain backticks too. So
//! the code that builds a command records it here, and `output` puts only recorded commands on
//! their own lines.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

type Texts = BTreeSet<String>;

static COMMANDS: Mutex<Texts> = Mutex::new(Texts::new());
static NAMES_WITH_SPACES: Mutex<Texts> = Mutex::new(Texts::new());

/// Records a complete `command` that the operator should run, and returns it in backticks. A
/// terminal shows it on its own line, so it reads best at the end of a clause.
pub(crate) fn suggested(command: &str) -> String {
    lock(&COMMANDS).insert(command.to_owned());
    format!("`{command}`")
}

/// Prevents line breaks at the spaces in `path`. Each component is recorded separately, which also
/// protects it in other paths, such as the parent's.
pub(crate) fn remember_path(path: &Path) {
    let names = path.iter().map(|name| name.to_string_lossy().into_owned());
    lock(&NAMES_WITH_SPACES).extend(names.filter(|name| name.trim().contains(' ')));
}

pub(crate) fn commands() -> Texts {
    lock(&COMMANDS).clone()
}

/// The recorded names of files and directories that contain a space.
pub(crate) fn names() -> Texts {
    lock(&NAMES_WITH_SPACES).clone()
}

fn lock(texts: &Mutex<Texts>) -> MutexGuard<'_, Texts> {
    texts.lock().unwrap_or_else(PoisonError::into_inner)
}
