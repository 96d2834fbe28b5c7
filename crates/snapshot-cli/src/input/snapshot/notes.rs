//! Messages about inputs that could give a misleading result, such as a file that was given twice,
//! has no checksum, or is only part of a snapshot.

use snapshot_file::filesystem::is_same_file;
use snapshot_format::{Framing, Header};

use crate::advice::hint::Advice;
use crate::error::{CliError, Result};
use crate::output::{Escaped, Output, one_line};
use crate::source::{InputPath, Proof};

/// The advice for inputs that agree because they are empty.
pub(crate) const ADVICE_IF_EMPTY: &str = "check that these are the right databases";

/// Returns `sources` without duplicates, and warns of each duplicate. A file or directory that was
/// given under several names must count as only one node.
pub(crate) fn distinct_nodes(sources: &[InputPath], out: &mut Output) -> Vec<InputPath> {
    let mut distinct: Vec<InputPath> = Vec::new();
    for source in sources {
        let is_same = |other: &&InputPath| is_same_file(other.path(), source.path());
        match distinct.iter().find(is_same) {
            Some(first) => out.warn(format_args!(
                "{} is the same file as {}, so it counts as one node",
                Escaped(source.name()),
                Escaped(first.name())
            )),
            None => distinct.push(source.clone()),
        }
    }
    distinct
}

/// Prints a note if `source` has no checksum, so that only the format's rules can be checked.
pub(crate) fn note_unproven(source: &InputPath, framing: Framing, out: &Output) {
    if Proof::of(source, framing) == Some(Proof::Rules) {
        out.note(format_args!(
            "{} is a counted file, which has no checksum: its structure is checked, but corrupt \
             values cannot be detected; compare its content digest with other nodes, or its file \
             digest with the one that its node logged",
            Escaped(source.name())
        ));
    }
}

pub(crate) fn note_not_compared(name: &str, fields: &[&str], out: &Output) {
    if !fields.is_empty() {
        let fields = fields.join(", ");
        let name = Escaped(name);
        out.note(format_args!("not comparing {fields}: missing from {name}"));
    }
}

/// Fails if `header` belongs to a *chunk*: one file of a snapshot that was split into several.
pub(crate) fn require_whole(header: &Header, name: &str) -> Result<()> {
    header.require_whole().map_err(|source| {
        CliError::unsound(source)
            .context(name)
            .advise(Advice::with("chunk", "--chunk accepts a single chunk"))
    })
}

pub(crate) fn warn_of_chunk(header: &Header, name: &str, out: &mut Output) {
    if let Err(error) = require_whole(header, name) {
        let error = one_line(&error);
        out.warn(format!("only the rows in this chunk were read: {error}"));
    }
}
