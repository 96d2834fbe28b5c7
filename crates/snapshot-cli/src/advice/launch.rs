//! Finds out how the operator has started this process, so that a suggested command can start the
//! same way.
//!
//! A *switcher* is a program that runs a command as another user, such as `sudo`. It stays the
//! command's ancestor, so `/proc` has its command line. A switcher that has only started a shell
//! does not count: the shell's user needs no switcher, and may not be allowed to use one.

use std::path::{Path, PathBuf};
use std::{env, fs, iter};

use snapshot_file::filesystem::is_same_file;

/// The name under which this program is installed.
pub(super) const PROGRAM: &str = "blob-snapshot";

const SWITCHERS: [&str; 3] = ["sudo", "runuser", "su"];

/// Limits the search, which a reused process ID could otherwise turn into a loop.
const MAX_ANCESTORS: usize = 16;

/// How the operator started this program, which decides how a suggested command begins.
pub(super) enum Launch {
    /// Only the program: the shell's user has run it.
    Direct,
    /// These words, from the switcher to the program, as the operator has typed them.
    Prefixed(Vec<String>),
    /// A switcher has run this program, but its words are unknown, or cannot be extended with other
    /// arguments, as in `su -c 'COMMAND'`.
    NeedsSudo,
    /// Like [`Self::NeedsSudo`], on a host without `sudo`.
    NeedsRunuser,
}

impl Launch {
    pub(super) fn of_this_process() -> Self {
        let own_words: Vec<String> = env::args_os()
            .map(|word| word.to_string_lossy().into_owned())
            .collect();
        let Some((program, arguments)) = own_words.split_first() else {
            return Self::Direct;
        };

        // In `sudo runuser ...`, the operator has typed the outermost switcher.
        let switchers = switchers();
        let mut outermost_first = switchers.iter().rev();
        if let Some(prefix) = outermost_first.find_map(|words| prefix_of(words, program, arguments))
        {
            return Self::Prefixed(prefix.to_vec());
        }

        // `sudo` also sets a variable, which works even if `/proc` hides other users' processes.
        let names_program = |command: &str| {
            let mut words = command.split_whitespace();
            words.any(|word| has_same_name(word, program))
        };
        let sudo_command = env::var_os("SUDO_COMMAND").unwrap_or_default();
        if names_program(&sudo_command.to_string_lossy()) {
            return Self::NeedsSudo;
        }

        let mut scripts = switchers.iter().flatten().filter(|word| is_script(word));
        if !scripts.any(|script| names_program(script)) {
            return Self::Direct;
        }
        match search_path() {
            Some(dirs) if !dirs.iter().any(|dir| dir.join("sudo").exists()) => Self::NeedsRunuser,
            _ => Self::NeedsSudo,
        }
    }
}

/// The word that runs this binary: its name if `PATH` leads to it, and otherwise the path with
/// which it was started.
pub(super) fn program() -> String {
    let typed = env::args_os().next().unwrap_or_default();
    if typed.is_empty() {
        return PROGRAM.to_owned();
    }

    // Without `PATH`, this process has an environment that says nothing about the operator's.
    let Some(dirs) = search_path() else {
        return PROGRAM.to_owned();
    };

    let mut candidates = dirs.iter().map(|dir| dir.join(PROGRAM));
    let installed = candidates.find(|file| file.is_file());
    if installed.is_some_and(|file| is_same_file(&file, Path::new(&typed))) {
        return PROGRAM.to_owned();
    }
    typed.to_string_lossy().into_owned()
}

fn search_path() -> Option<Vec<PathBuf>> {
    Some(env::split_paths(&env::var_os("PATH")?).collect())
}

/// The `words` of a switcher up to the `program`, if only the `arguments` follow it.
fn prefix_of<'a>(words: &'a [String], program: &str, arguments: &[String]) -> Option<&'a [String]> {
    let prefix = words.strip_suffix(arguments)?;
    let (last, before) = prefix.split_last()?;
    // A script may contain a secret, so it is never repeated.
    let has_script = before.iter().any(|word| is_script(word));
    (has_same_name(last, program) && !has_script).then_some(prefix)
}

/// Whether `word` is a whole command for a shell, such as the value of `su -c`.
fn is_script(word: &str) -> bool {
    word.contains(char::is_whitespace)
}

fn has_same_name(path: &str, other: &str) -> bool {
    let name = Path::new(path).file_name();
    name.is_some() && name == Path::new(other).file_name()
}

/// The command lines of the switchers among this process's ancestors, the nearest first. Reading
/// them may fail, which only makes the advice less exact.
fn switchers() -> Vec<Vec<String>> {
    let is_switcher = |words: &Vec<String>| {
        let is_named = |name: &&str| words.first().is_some_and(|word| has_same_name(word, name));
        SWITCHERS.iter().any(is_named)
    };
    let parent = std::os::unix::process::parent_id();
    iter::successors(Some(parent), |&pid| parent_of(pid))
        .take(MAX_ANCESTORS)
        .filter_map(command_line_of)
        .filter(is_switcher)
        .collect()
}

fn parent_of(pid: u32) -> Option<u32> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
    parent.trim().parse().ok()
}

/// The effective user ID of the process that has started this one.
pub(super) fn user_of_parent() -> Option<u32> {
    let parent = std::os::unix::process::parent_id();
    let status = fs::read_to_string(format!("/proc/{parent}/status")).ok()?;
    // The real ID comes first.
    let ids = status.lines().find_map(|line| line.strip_prefix("Uid:"))?;
    ids.split_whitespace().nth(1)?.parse().ok()
}

fn command_line_of(pid: u32) -> Option<Vec<String>> {
    let bytes = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    Some(text.split_terminator('\0').map(str::to_owned).collect())
}
