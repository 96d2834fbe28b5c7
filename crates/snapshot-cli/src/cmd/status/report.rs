//! The result of `status`, as text and JSON.

use std::fmt::{self, Display, Formatter};

use serde::Serialize;
use snapshot_format::{BlobId, ContentDigest, Epoch, FormatVersion};

use super::explain::Explanation;
use super::facts::{ChainFacts, Facts, Rows};
use super::node::Node;
use super::sources::shards;
use super::verdict::{Status, Verdict};
use crate::error::{CliError, Exit};
use crate::output::{Escaped, Output, grouped_rows, one_line};

const OTHER_VERSION: &str = "the same three tables in another format version, so invalid blobs are not compared: \
                             upgrade the node that writes version 1, or check its activation epoch";

#[derive(Serialize)]
pub(super) struct Report {
    status: Status,
    #[serde(skip)]
    reason: String,
    epoch: Option<Epoch>,
    node: Option<NodeReport>,
    chain: Option<ChainFacts>,
    compared_epoch: Option<Epoch>,
    comparisons: Vec<Comparison>,
    /// Its text is printed later than the rest.
    #[serde(flatten)]
    pub(super) explanation: Explanation,
    problems: Vec<String>,
}

#[derive(Serialize)]
struct NodeReport {
    blob_id: Option<BlobId>,
    content: ContentDigest,
    version: FormatVersion,
    rows: u64,
}

#[derive(Serialize)]
struct Comparison {
    source: String,
    kind: &'static str,
    value: String,
    own: Option<String>,
    equal: bool,
}

impl Report {
    /// Also sets the exit code, and prints the warnings and `errors`. These are only warnings if there is a verdict.
    pub(super) fn new(
        facts: &Facts,
        verdict: &Verdict,
        node: Option<&Node>,
        mut errors: Vec<CliError>,
        out: &mut Output,
    ) -> Self {
        let (status, record) = (verdict.status, |epoch: Option<Epoch>| node?.record(epoch?));
        out.exit = match status {
            Status::Agrees | Status::Pending => Exit::Ok,
            Status::Differs | Status::Behind => Exit::CheckFailed,
            Status::Unchecked => Exit::Unusable,
        };
        errors.extend(nothing_to_compare(verdict));
        let problem = |error: CliError| {
            let problem = one_line(&error);
            match status {
                Status::Unchecked => out.error(&error.exiting(Exit::Unusable)),
                _ => out.warn_with_hint(&problem, &error),
            }
            problem
        };
        let problems = errors.into_iter().map(problem).collect();
        let mut comparisons = Vec::new();
        for claim in verdict.compared.iter().flat_map(|it| facts.deciding(*it)) {
            let source = &claim.source;
            if status == Status::Agrees && claim.is(Rows::Different) {
                out.warn(format!("the peer {source} is outvoted: tell its operator"));
            }
            let diff = record(verdict.compared).and_then(|it| it.diff(claim.id));
            if claim.is(Rows::Equal) && diff.is_some_and(|it| !it.same) {
                out.warn(format!("{source} has {OTHER_VERSION}"));
            }
            comparisons.extend((!claim.is(Rows::Unknown)).then(|| Comparison {
                source: claim.source.to_string(),
                kind: claim.id.kind(),
                value: claim.id.to_string(),
                own: record(verdict.compared).and_then(|it| it.own(claim.id)),
                equal: claim.is(Rows::Equal),
            }));
        }
        let node = record(facts.epoch).map(|record| NodeReport {
            blob_id: record.blob_id(shards(facts)),
            content: record.content,
            version: record.version,
            rows: record.rows,
        });
        let mut chain = facts.chain.clone();
        if let Some(own) = node.as_ref().and_then(|node| node.blob_id)
            && let Some(chain) = chain.as_mut().filter(|it| Some(it.epoch) == facts.epoch)
        {
            count_votes(chain, own, out);
        }
        Self {
            status,
            reason: verdict.reason.clone(),
            epoch: facts.epoch,
            node,
            chain,
            compared_epoch: verdict.compared,
            comparisons,
            explanation: Explanation::default(),
            problems,
        }
    }
}

pub(super) fn nothing_to_compare(verdict: &Verdict) -> Option<CliError> {
    let message = format!("there is nothing to compare with: {}", verdict.reason);
    let error = CliError::new("trust", message)
        .advise("add --peer or --reference; a peer counts once it has published this epoch");
    (verdict.status == Status::Unchecked && !verdict.reason.is_empty()).then_some(error)
}

/// Finds the weight of the blob ID `own`, and warns if it can no longer reach a quorum.
fn count_votes(chain: &mut ChainFacts, own: BlobId, out: &mut Output) {
    let Some(vote) = &mut chain.vote else { return };
    let found = vote.weights.iter().find(|it| it.blob_id == own);
    let weight = *vote.own_weight.insert(found.map_or(0, |it| it.weight));
    let meaning = match chain.can_certify() {
        _ if chain.can_win(weight) => return,
        true => "another blob ID still can, so this node probably differs",
        false => "no other blob ID can either, so this epoch will not be certified",
    };
    out.warn(format!(
        "this node's blob ID can no longer reach a quorum; {meaning}"
    ));
}

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let differs = self.status == Status::Differs;
        let shown = self.compared_epoch.filter(|_| differs).or(self.epoch);
        if let Some(epoch) = shown {
            let network = self.chain.as_ref().map(|it| format!(" ({})", it.network));
            write!(f, "epoch {epoch}{}: ", network.unwrap_or_default())?;
        }
        match self.status {
            Status::Unchecked => writeln!(f, "this node is unchecked")?,
            _ => writeln!(f, "this node {}", Escaped(&self.reason))?,
        }
        let own = self.node.as_ref().and_then(|node| node.blob_id);
        if let Some(node) = self.node.as_ref().filter(|_| shown == self.epoch) {
            let id = own.map_or("unknown".to_owned(), |id| id.to_string());
            let (version, rows) = (node.version, grouped_rows(node.rows));
            writeln!(f, "blob ID {id}, format version {version}, {rows}")?;
        }
        if let Some(chain) = &self.chain
            && let Some(vote) = &chain.vote
        {
            let (epoch, quorum, all) = (chain.epoch, vote.quorum, chain.n_shards);
            writeln!(f, "vote in epoch {epoch}, quorum {quorum} of {all} shards:")?;
            if let Some(weight) = vote.own_weight {
                writeln!(f, "  {weight:>4} for this node's blob ID")?;
            }
            for it in vote.weights.iter().filter(|it| Some(it.blob_id) != own) {
                writeln!(f, "  {:>4} for {}", it.weight, it.blob_id)?;
            }
        }
        for it in self.comparisons.iter().filter(|it| !it.equal) {
            let (source, kind, value) = (Escaped(&it.source), it.kind, &it.value);
            writeln!(f, "{source} has the {kind} {value}")?;
        }
        Ok(())
    }
}
