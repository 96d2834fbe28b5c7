//! The peers that have no vote. In a pipe, each line stands alone and names them all. A terminal
//! names each of them once, together with the peers that have the same reason.

use std::fmt::{self, Display, Formatter};

use snapshot_format::Epoch;

use super::facts::Facts;
use super::wording;
use crate::error::{CliError, FailureKind};
use crate::output::{Escaped, group_by_answer, write_prose};
use crate::peers::Absence;

const UNUSABLE: &str = "cannot use the peer ";

#[derive(Default)]
pub(super) struct AbsentPeers {
    /// The clauses with which a line in a pipe names them.
    clauses: String,
    groups: Vec<(Vec<String>, Absence)>,
}

impl AbsentPeers {
    pub(super) fn new(facts: &Facts, epoch: Epoch) -> Self {
        Self {
            clauses: Escaped(wording::absences(facts, epoch).join("; ")).to_string(),
            groups: group_by_answer(facts.peers.absent(epoch)),
        }
    }

    /// An escaped `sentence` without the clauses that name these peers.
    pub(super) fn omitted_from(&self, sentence: &str) -> String {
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
                // The error about these peers names them, with the cause.
                Absence::Unreachable => continue,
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

/// For example, "A, B and C".
pub(super) fn listed(names: &[String], conjunction: &str) -> String {
    match names {
        [others @ .., last] if !others.is_empty() => {
            format!("{} {conjunction} {last}", others.join(", "))
        }
        _ => names.concat(),
    }
}

pub(super) fn unusable_peer(peer: impl Display, cause: String) -> CliError {
    CliError::new(FailureKind::Transport, cause).context(format!("{UNUSABLE}{peer}"))
}

/// The same `errors`, with one for all peers that are unusable for the same cause.
pub(super) fn merge_unusable_peers(errors: Vec<CliError>) -> Vec<CliError> {
    let mut merged = Vec::new();
    let mut causes = Vec::new();
    for error in errors {
        match error
            .context
            .as_ref()
            .and_then(|text| text.strip_prefix(UNUSABLE))
        {
            Some(peer) => causes.push((peer.to_owned(), error.cause.to_string())),
            None => merged.push(error),
        }
    }

    for (peers, cause) in group_by_answer(causes) {
        merged.push(unusable_peer(listed(&peers, "or"), cause));
    }
    merged
}
