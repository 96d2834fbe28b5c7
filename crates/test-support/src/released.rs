//! Checks that public interfaces stay compatible with earlier releases.
//!
//! A *listing* is a file in `api/` with one line for each item of an interface. The rule is that a
//! released line must stay, because programs rely on it.
//!
//! `cargo xtask api` applies the rule to the library crates. Tests of the command line and of the
//! hook apply it to options, exit codes, JSON fields and metrics.

use std::collections::BTreeSet;
use std::path::Path;
use std::{env, fs};

/// Lists the lines that may be removed, each with a reason below it.
const CORRECTED: &str = "api/corrected.txt";

/// If this environment variable is set, tests write their listing instead of comparing it.
pub const WRITE: &str = "WRITE_API";

/// Panics unless the listing `api/<name>.txt` equals `offered`, the listing of the present code. If
/// [`WRITE`] is set, a compatible change updates the file instead.
#[track_caller]
pub fn hold(name: &str, offered: &str) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    if let Err(error) = update(&root, name, offered, env::var_os(WRITE).is_some()) {
        panic!("{error}");
    }
}

/// Compares `offered` with the listing `api/<name>.txt` below `root`. Any difference is an error,
/// except that with `write`, a compatible change updates the file. Returns whether it was updated.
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

    let broken = breaking_changes(&listed, offered, &corrected);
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
    let problem = match offered.lines().find(|line| !known.contains(line)) {
        Some(new) => format!("lacks `{new}`"),
        None => "is out of date".to_owned(),
    };
    Err(format!(
        "{file} {problem}: run `cargo xtask api`, and review what changes"
    ))
}

/// Builds a crate's new listing from the lines that are `visible` in its documentation. `all` also
/// has the `#[doc(hidden)]` items. Such an item is included only if it is already in the old
/// listing, `listed`, as deprecated items are.
#[must_use]
pub fn with_hidden_promises(visible: &str, all: &str, listed: &str) -> String {
    let mut missing: BTreeSet<String> = listed.lines().map(normalize).collect();
    for line in visible.lines() {
        missing.remove(&normalize(line));
    }

    let mut offered = visible.to_owned();
    for line in all.lines() {
        if missing.remove(&normalize(line)) {
            offered += line;
            offered.push('\n');
        }
    }
    offered
}

/// Returns the lines of the listing `name` that are exempt from the rule. `text` is the content of
/// [`CORRECTED`], where each entry is `<name>: <line>`, with an indented reason below it.
fn corrections<'a>(text: &'a str, name: &str) -> Result<BTreeSet<&'a str>, String> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let mut lines = lines.filter(|line| !line.is_empty()).peekable();
    let is_reason = |line: &&str| line.starts_with(' ');
    let mut corrected = BTreeSet::new();
    while let Some(line) = lines.find(|line| !is_reason(line)) {
        if lines.next_if(is_reason).is_none() {
            return Err(format!("{CORRECTED}: no reason is given below `{line}`"));
        }
        if let Some(rest) = line.strip_prefix(name)
            && let Some(exempt_line) = rest.strip_prefix(": ")
        {
            corrected.insert(exempt_line);
        }
    }
    Ok(corrected)
}

/// Lists what breaks programs that were written against `listed`: lines that are missing in
/// `offered`, and additions to types that programs match or construct in full.
fn breaking_changes(listed: &str, offered: &str, corrected: &BTreeSet<&str>) -> Vec<String> {
    let offered_lines: BTreeSet<String> = offered.lines().map(normalize).collect();
    let listed_lines: BTreeSet<String> = listed.lines().map(normalize).collect();
    let gone = listed
        .lines()
        .filter(|line| !corrected.contains(line) && !offered_lines.contains(&normalize(line)))
        .map(|line| format!("`{line}`"));
    let added = offered
        .lines()
        .filter(|line| !corrected.contains(line) && !listed_lines.contains(&normalize(line)))
        .filter_map(|line| {
            let declaration = extended_exhaustive_type(listed, line)?;
            Some(format!("`{declaration}` without `{line}`"))
        });
    gone.chain(added).collect()
}

/// Removes the module paths from the types that `line` mentions, because those modules may be
/// private and can move. The item that the line declares keeps its path: `pub fn a::f(b::T)`
/// becomes `pub fn a::f(T)`.
fn normalize(line: &str) -> String {
    let is_path_char = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let mut keep_next_path = !line.starts_with("impl");
    let words = line.split_inclusive(|c| !is_path_char(c));
    let words = words.map(|word| match word.rsplit_once("::") {
        Some(_) if keep_next_path => {
            keep_next_path = false;
            word
        }
        Some((_, name)) => name,
        None => {
            // Two types may have the same name, so `Type` in `impl Trait for Type` keeps its path.
            keep_next_path |= word == "for ";
            word
        }
    });
    words.collect()
}

/// If `new_line` adds a field or variant to a type that programs may match or construct in full,
/// returns the line of `listed` that declares that type.
fn extended_exhaustive_type<'a>(listed: &'a str, new_line: &str) -> Option<&'a str> {
    let member = member_path(new_line)?;
    let (owner, _) = member.rsplit_once("::")?;
    // A member whose line has changed is reported as missing already.
    if listed.lines().any(|line| member_path(line) == Some(member)) {
        return None;
    }

    let field_prefix = format!("pub {owner}::");
    let has_public_field = || listed.lines().any(|line| line.starts_with(&field_prefix));
    // The line of a non-exhaustive type starts with `#[non_exhaustive]`, and so does not match.
    listed.lines().find(|line| {
        declares(line, "pub enum ", owner)
            || (declares(line, "pub struct ", owner) && has_public_field())
    })
}

/// The word after `pub`. For a field or variant, this is its path, such as `a::Type::field`.
fn member_path(line: &str) -> Option<&str> {
    let word = line.strip_prefix("pub ")?.split([' ', '(']).next()?;
    Some(word.trim_end_matches(':'))
}

/// Whether `line` consists of `keywords`, `type_path` and any generic parameters.
fn declares(line: &str, keywords: &str, type_path: &str) -> bool {
    line.strip_prefix(keywords)
        .and_then(|rest| rest.strip_prefix(type_path))
        .is_some_and(|rest| rest.is_empty() || rest.starts_with('<'))
}
