//! The rule for the listings in `api/`: a line that was released stays, because programs rely on
//! what it says.
//!
//! `cargo xtask api` applies the rule to the library crates. Tests of the command line and of the
//! hook apply it to options, exit codes, JSON fields and metrics.

use std::collections::BTreeSet;
use std::path::Path;
use std::{env, fs};

/// Lists the lines that may be removed, each with a reason below it.
const CORRECTED: &str = "api/corrected.txt";

/// The variable with which tests write their listing instead of comparing it.
pub const WRITE: &str = "WRITE_API";

/// Requires that the listing `api/<name>.txt` has what is `offered`, or writes the listing if
/// [`WRITE`] is set.
#[track_caller]
pub fn hold(name: &str, offered: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if let Err(error) = update(&root, name, offered, env::var_os(WRITE).is_some()) {
        panic!("{error}");
    }
}

/// Compares what is `offered` with the listing `api/<name>.txt` below `root`, or writes it. Returns
/// whether it has changed.
pub fn update(root: &Path, name: &str, offered: &str, write: bool) -> Result<bool, String> {
    let file = format!("api/{name}.txt");
    let path = root.join(&file);
    let listed = match fs::read_to_string(&path) {
        Err(_) if write && !path.exists() => String::new(),
        listed => listed.map_err(|error| format!("cannot read {file}: {error}"))?,
    };
    let corrected = fs::read_to_string(root.join(CORRECTED))
        .map_err(|error| format!("cannot read {CORRECTED}: {error}"))?;
    let corrected = corrections(&corrected, name)?;
    let broken = broken(&listed, offered, &corrected);
    if !broken.is_empty() {
        return Err(format!(
            "broken promise: {file} was released with {}; keep that working, or say in {CORRECTED} \
             why it was a wrong result",
            broken.join(", ")
        ));
    }
    if listed == offered {
        return Ok(false);
    }
    if write {
        fs::write(&path, offered).map_err(|error| format!("cannot write {file}: {error}"))?;
        return Ok(true);
    }
    let known: BTreeSet<&str> = listed.lines().collect();
    let new = offered.lines().find(|line| !known.contains(line));
    let new = new.map_or("is out of date".to_owned(), |new| format!("lacks `{new}`"));
    Err(format!(
        "{file} {new}: run `cargo xtask api`, and review what changes"
    ))
}

/// The new listing of a crate whose documentation shows the `visible` lines out of `all`. A hidden
/// item is no promise, unless it is `listed` already, as deprecated items are.
#[must_use]
pub fn with_hidden_promises(visible: &str, all: &str, listed: &str) -> String {
    let mut missing: BTreeSet<String> = listed.lines().map(meaning).collect();
    for line in visible.lines() {
        missing.remove(&meaning(line));
    }

    let mut offered = visible.to_owned();
    for line in all.lines() {
        if missing.remove(&meaning(line)) {
            offered += line;
            offered.push('\n');
        }
    }
    offered
}

/// Returns the lines of the listing `name` that `text`, the file of corrections, permits to remove.
fn corrections<'a>(text: &'a str, name: &str) -> Result<BTreeSet<&'a str>, String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let mut lines = lines.filter(|line| !line.is_empty()).peekable();
    let is_reason = |line: &&str| line.starts_with(' ');
    let mut corrected = BTreeSet::new();
    while let Some(line) = lines.find(|line| !is_reason(line)) {
        if lines.next_if(is_reason).is_none() {
            return Err(format!("{CORRECTED}: no reason is given below `{line}`"));
        }
        corrected.extend(line.strip_prefix(name).and_then(|l| l.strip_prefix(": ")));
    }
    Ok(corrected)
}

/// Lists what breaks programs that were written against `listed`: lines that are missing in
/// `offered`, and additions to types that programs match or construct in full.
fn broken(listed: &str, offered: &str, corrected: &BTreeSet<&str>) -> Vec<String> {
    let still: BTreeSet<String> = offered.lines().map(meaning).collect();
    let known: BTreeSet<String> = listed.lines().map(meaning).collect();
    let gone = listed
        .lines()
        .filter(|line| !corrected.contains(line) && !still.contains(&meaning(line)))
        .map(|line| format!("`{line}`"));
    let added = offered
        .lines()
        .filter(|line| !corrected.contains(line) && !known.contains(&meaning(line)))
        .filter_map(|line| Some(format!("`{}` without `{line}`", closed(listed, line)?)));
    gone.chain(added).collect()
}

/// A line without the modules in which the types that it mentions are defined: these may be
/// private, and move.
fn meaning(line: &str) -> String {
    let is_part = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let mut is_own = !line.starts_with("impl");
    let words = line.split_inclusive(|c| !is_part(c));
    let words = words.map(|word| match word.rsplit_once("::") {
        Some((_, name)) if !is_own => name,
        Some(_) => {
            is_own = false;
            word
        }
        None => {
            // Two types may have the same name, so the type of an `impl` keeps its path.
            is_own |= word == "for ";
            word
        }
    });
    words.collect()
}

/// Returns the released type that programs may match or construct in full, and to which `line` adds
/// a member.
fn closed<'a>(listed: &'a str, line: &str) -> Option<&'a str> {
    let member_of = |line: &'_ str| -> Option<String> {
        let member = line.strip_prefix("pub ")?.split([' ', '(']).next()?;
        Some(member.trim_end_matches(':').to_owned())
    };
    let member = member_of(line)?;
    let (owner, _) = member.rsplit_once("::")?;
    // A member whose line has changed is reported as missing already.
    if listed.lines().filter_map(member_of).any(|it| it == member) {
        return None;
    }
    let field = format!("pub {owner}::");
    listed.lines().find(|line| {
        let is_owner = |kind: &str| {
            let rest = line.strip_prefix(kind).and_then(|l| l.strip_prefix(owner));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('<'))
        };
        is_owner("pub enum ")
            || (is_owner("pub struct ") && listed.lines().any(|line| line.starts_with(&field)))
    })
}
