//! Shortens what `status` prints on a terminal about *absent* peers, which cannot be reached or
//! have no snapshot of the epoch.
//!
//! In a pipe, each line must stand alone, so several messages name all absent peers. On a terminal,
//! those names are removed from the messages, and printed once, grouped by reason.

use std::fmt::{self, Display, Formatter};

use snapshot_format::Epoch;

use super::facts::Facts;
use super::wording;
use crate::error::{CliError, FailureKind};
use crate::output::{Escaped, group_by_answer, write_prose};
use crate::peers::Absence;

/// The start of the context of an [`unusable_peer`] error. The peer's name follows.
const UNUSABLE_PEER_PREFIX: &str = "cannot use the peer ";

#[derive(Default)]
pub(super) struct AbsentPeers {
    /// The text that names these peers in a message: one clause for each, joined by semicolons.
    clauses: String,
    /// The peers' names, grouped by the reason for their absence.
    groups: Vec<(Vec<String>, Absence)>,
}

impl AbsentPeers {
    pub(super) fn new(facts: &Facts, epoch: Epoch) -> Self {
        Self {
            clauses: Escaped(wording::absences(facts, epoch).join("; ")).to_string(),
            groups: group_by_answer(facts.peers.absent(epoch)),
        }
    }

    /// Returns `sentence` without the clauses that name these peers. The sentence must already be
    /// [`Escaped`], as the clauses are.
    pub(super) fn sentence_without_them(&self, sentence: &str) -> String {
        if self.groups.is_empty() {
            return sentence.to_owned();
        }
        sentence
            .replace(&format!(": {}", self.clauses), "")
            .replace(&format!("; {}", self.clauses), "")
    }
}

impl Display for AbsentPeers {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for (names, absence) in &self.groups {
            let predicate = match absence {
                // A separate error names these peers and the cause.
                Absence::Unreachable => continue,
                // `Absence` displays the singular. The remaining arms are its plurals.
                _ if names.len() == 1 => absence.to_string(),
                Absence::Late => "do not have this epoch yet".to_owned(),
                Absence::NotListed => "do not list this epoch".to_owned(),
                Absence::Stopped(epoch) => {
                    format!("have epoch {epoch} and have stopped publishing")
                }
            };
            write_prose!(f, "{} {predicate}", Escaped(listed(names, "and")))?;
        }
        Ok(())
    }
}

/// Joins `names` as in "A, B and C".
pub(super) fn listed(names: &[String], conjunction: &str) -> String {
    match names {
        [others @ .., last] if !others.is_empty() => {
            format!("{} {conjunction} {last}", others.join(", "))
        }
        _ => names.concat(),
    }
}

pub(super) fn unusable_peer(peer: impl Display, cause: String) -> CliError {
    CliError::new(FailureKind::Transport, cause).context(format!("{UNUSABLE_PEER_PREFIX}{peer}"))
}

/// Merges the [`unusable_peer`] errors that have the same cause. Other errors are unchanged.
pub(super) fn merge_unusable_peers(errors: Vec<CliError>) -> Vec<CliError> {
    let mut merged = Vec::new();
    let mut causes = Vec::new();
    for error in errors {
        let context = error.context.as_ref();
        match context.and_then(|text| text.strip_prefix(UNUSABLE_PEER_PREFIX)) {
            Some(peer) => causes.push((peer.to_owned(), error.cause.to_string())),
            None => merged.push(error),
        }
    }

    for (peers, cause) in group_by_answer(causes) {
        merged.push(unusable_peer(listed(&peers, "or"), cause));
    }
    merged
}
