//! Suggests the commands that narrow down the differences that `compare` found.
//!
//! If both snapshots are on this machine, one `diff` lists all rows. Otherwise each node takes a
//! fingerprint of a smaller range of keys, and another `compare` reads these files.

use serde::Serialize;
use snapshot_format::KeyKind;
use snapshot_tools::compare::{VersionedDifference, VersionedEpoch};
use snapshot_tools::fingerprint::{InputKind, Prefix};
use snapshot_tools::table::AnyTable;

use super::inputs::InputReport;
use crate::input::ReadArgs;
use crate::output::quoted;

/// The commands to run next, ready to be pasted into a shell.
#[derive(Debug, Default, Serialize)]
pub(super) struct NextCommands {
    /// For `--json`: the `diff` and `fingerprint` commands, without redirections.
    next: Vec<String>,
    #[serde(skip)]
    pub(super) diffs: Vec<String>,
    /// Each command runs on the node that has the snapshot, and writes a file.
    #[serde(skip)]
    pub(super) fingerprints: Vec<String>,
    /// The commands that compare those files.
    #[serde(skip)]
    pub(super) compares: Vec<String>,
}

impl NextCommands {
    pub(super) fn new(epochs: &[VersionedEpoch], inputs: &[InputReport], read: &ReadArgs) -> Self {
        let differences = epochs
            .iter()
            .flat_map(|epoch| [&epoch.vote].into_iter().chain(&epoch.marks))
            .flat_map(|vote| &vote.groups)
            .flat_map(|group| &group.tables);

        let mut commands = Self::default();
        for difference in differences {
            let a = &inputs[difference.inputs.a];
            let b = &inputs[difference.inputs.b];
            if !a.is_document && !b.is_document {
                commands.add_diff(a, b, read);
            } else if let Some(prefix) = difference.located.next() {
                commands.add_fingerprints(difference, prefix, inputs, read);
            }
        }
        commands
    }

    fn add_diff(&mut self, a: &InputReport, b: &InputReport, read: &ReadArgs) {
        let options = read_options(&[a, b], read);
        let command = format!(
            "blob-snapshot diff {} {}{options}",
            quoted(&a.of),
            quoted(&b.of)
        );
        push_unique(&mut self.next, &command);
        push_unique(&mut self.diffs, &command);
    }

    /// Adds a `fingerprint` of the keys with `prefix` for each side, and their `compare`.
    fn add_fingerprints(
        &mut self,
        difference: &VersionedDifference,
        prefix: Prefix,
        inputs: &[InputReport],
        read: &ReadArgs,
    ) {
        let range = range_options(difference.table, prefix);
        let compare_number = self.compares.len() + 1;

        let mut files = Vec::new();
        for index in [difference.inputs.a, difference.inputs.b] {
            let input = &inputs[index];
            let snapshot = quoted(&input.of);
            let options = read_options(&[input], read);
            let file = quoted(&next_file_name(inputs, index, compare_number));

            let command = format!("blob-snapshot fingerprint {snapshot}{options} {range}");
            push_unique(&mut self.next, &command);
            push_unique(&mut self.fingerprints, &format!("{command} > {file}"));
            files.push(file);
        }
        self.compares
            .push(format!("blob-snapshot compare {}", files.join(" ")));
    }
}

fn push_unique(commands: &mut Vec<String>, command: &str) {
    if !commands.iter().any(|other| other == command) {
        commands.push(command.to_owned());
    }
}

/// The options that read the same rows from `inputs` again. Only a database needs any.
fn read_options(inputs: &[&InputReport], read: &ReadArgs) -> String {
    let databases = inputs
        .iter()
        .filter(|input| input.kind == InputKind::Database);
    match databases.max_by_key(|database| database.version) {
        None => String::new(),
        // Another command has read this database, with options that are not known.
        Some(database) if database.is_document => {
            ReadArgs::default().database_options(database.version)
        }
        Some(database) => read.database_options(database.version),
    }
}

/// The options of `fingerprint` that select the keys of `table` that begin with `prefix`.
fn range_options(table: AnyTable, prefix: Prefix) -> String {
    if let Some(key) = prefix.as_key()
        && table.section().key_kind() == KeyKind::Blob
    {
        // The key is a blob ID, which may begin with a hyphen.
        return format!("--table {table} --prefix={}", table.id(key));
    }
    if prefix == Prefix::EMPTY {
        return format!("--table {table}");
    }
    format!("--table {table} --prefix {prefix}")
}

/// The file name for the next fingerprint of the input at `index`.
///
/// The name has a number, which grows by `compare_number`: 1 for the first suggested `compare`, 2
/// for the second. After `a.json` come `a.2.json` and `a.3.json`; after `a.2.json` comes
/// `a.3.json`.
fn next_file_name(inputs: &[InputReport], index: usize, compare_number: usize) -> String {
    let stem_and_number_of = |index: usize| stem_and_number(file_name(&inputs[index].path));
    let (stem, number) = stem_and_number_of(index);
    let is_taken = (0..index).any(|earlier| stem_and_number_of(earlier) == (stem, number));
    let number = number.saturating_add(compare_number);

    // The fingerprints of `a.json` and `a.bin`, or of `x/a.json` and `y/a.json`, must not overwrite
    // each other.
    if is_taken {
        return format!("{stem}-{}.{number}.json", index + 1);
    }
    format!("{stem}.{number}.json")
}

/// The last component of `path`, or "stdin".
fn file_name(path: &str) -> &str {
    match path.rsplit('/').find(|component| !component.is_empty()) {
        None | Some("-") => "stdin",
        Some(name) => name,
    }
}

/// Splits `a.2.json` into `a` and 2. A name without a number has the number 1.
fn stem_and_number(name: &str) -> (&str, usize) {
    let without_extension = name
        .strip_suffix(".json")
        .or(name.strip_suffix(".bin"))
        .unwrap_or(name);
    if let Some((stem, number)) = without_extension.rsplit_once('.')
        && let Ok(number) = number.parse()
    {
        return (stem, number);
    }
    (without_extension, 1)
}
