//! The result of `status`, as text, JSON and metrics.

use std::fmt::{self, Display, Formatter};
use std::time::UNIX_EPOCH;

use serde::Serialize;
use snapshot_format::{BlobId, ContentDigest, Epoch, FormatVersion};
use snapshot_trust::ShardCount;

use super::claim::Claim;
use super::record::{Diff, Record};
use super::sources::Sources;
use crate::error::Exit;
use crate::output::{Escaped, Output, grouped};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Agrees,
    Pending,
    Differs,
    Behind,
    #[default]
    Unchecked,
}

#[derive(Default, Serialize)]
pub(super) struct Report {
    pub(super) status: Status,
    #[serde(skip)]
    pub(super) reason: String,
    pub(super) epoch: Option<Epoch>,
    node: Option<NodeReport>,
    pub(super) chain: Option<ChainReport>,
    pub(super) compared_epoch: Option<Epoch>,
    pub(super) comparisons: Vec<Comparison>,
    pub(super) diff: Option<Diff>,
    pub(super) advice: Option<&'static str>,
    pub(super) repair: Vec<String>,
    pub(super) problems: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct NodeReport {
    blob_id: Option<BlobId>,
    content: ContentDigest,
    version: FormatVersion,
    rows: u64,
}

#[derive(Serialize)]
pub(super) struct Comparison {
    pub(super) source: String,
    pub(super) kind: &'static str,
    pub(super) value: String,
    pub(super) own: Option<String>,
    pub(super) equal: bool,
}

#[derive(Serialize)]
pub(super) struct ChainReport {
    network: String,
    epoch: Epoch,
    n_shards: u16,
    last_certified_epoch: Option<Epoch>,
    vote: Option<Vote>,
}

#[derive(Serialize)]
pub(super) struct Vote {
    quorum: u32,
    /// `None` if the node has no snapshot of the chain's epoch.
    own_weight: Option<u16>,
    weights: Vec<Weight>,
}

#[derive(Serialize)]
struct Weight {
    blob_id: BlobId,
    weight: u16,
}

impl Status {
    pub(super) const fn exit(self) -> Exit {
        match self {
            Self::Agrees | Self::Pending => Exit::Ok,
            Self::Differs | Self::Behind => Exit::CheckFailed,
            Self::Unchecked => Exit::Unusable,
        }
    }
}

impl NodeReport {
    pub(super) fn new(record: &Record, shards: ShardCount) -> Self {
        Self {
            blob_id: record.blob_id(shards),
            content: record.content,
            version: record.version,
            rows: record.rows,
        }
    }
}

impl Comparison {
    /// `None` if the node's value of that kind is unknown.
    pub(super) fn new(record: &Record, claim: &Claim) -> Option<Self> {
        Some(Self {
            source: claim.source().to_owned(),
            kind: claim.id.kind(),
            value: claim.id.to_string(),
            own: record.own(claim.id),
            equal: record.matches(claim.id)?,
        })
    }
}

impl ChainReport {
    pub(super) fn new(sources: &Sources) -> Option<Self> {
        let (chain, state) = sources.chain.as_ref().zip(sources.state.as_ref())?;
        let (snapshots, epoch) = (state.snapshots.as_ref(), state.epoch);
        // The contract does not clear the tally at a boundary.
        let tally = snapshots.filter(|it| it.tally_epoch == epoch && !it.weights.is_empty());
        let weight = |&(blob_id, weight)| Weight { blob_id, weight };
        Some(Self {
            network: chain.network.to_string(),
            epoch,
            n_shards: state.shards.get(),
            last_certified_epoch: snapshots.and_then(|it| Some(it.certified.last()?.epoch)),
            vote: tally.map(|tally| Vote {
                quorum: u32::from(state.shards.get()) * 2 / 3 + 1,
                own_weight: None,
                weights: tally.weights.iter().map(weight).collect(),
            }),
        })
    }
}

impl Report {
    pub(super) fn vote(&self) -> Option<&Vote> {
        self.chain.as_ref()?.vote.as_ref()
    }

    /// Also finds the weight of the node's blob ID in a vote, and warns if it can no longer reach a quorum.
    pub(super) fn set_node(&mut self, node: NodeReport, out: &mut Output) {
        if let Some(own) = self.node.insert(node).blob_id
            && let Some(chain) = self
                .chain
                .as_mut()
                .filter(|it| Some(it.epoch) == self.epoch)
            && let Some(vote) = &mut chain.vote
        {
            let found = vote.weights.iter().find(|it| it.blob_id == own);
            let own_weight = *vote.own_weight.insert(found.map_or(0, |it| it.weight));
            let mut weights = vote.weights.iter().map(|it| it.weight);
            let open = weights.clone().fold(chain.n_shards, u16::saturating_sub);
            let can_win = |weight| u32::from(weight) + u32::from(open) >= vote.quorum;
            let meaning = match weights.any(can_win) {
                _ if can_win(own_weight) => return,
                true => "another blob ID still can, so this node probably differs",
                false => "no other blob ID can either, so this epoch will not be certified",
            };
            out.warn(format!(
                "this node's blob ID can no longer reach a quorum; {meaning}"
            ));
        }
    }

    /// The report in the text format of Prometheus.
    pub(super) fn metrics(&self) -> String {
        let head = |name, help| format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
        let mut text = head("blob_snapshot_status", "1 for the verdict of the last run.");
        let verdict = format!("{:?}", self.status).to_lowercase();
        for status in ["agrees", "pending", "differs", "behind", "unchecked"] {
            let value = u8::from(status == verdict);
            text += &format!("blob_snapshot_status{{status=\"{status}\"}} {value}\n");
        }
        let chain = self.chain.as_ref();
        let certified = chain.and_then(|chain| chain.last_certified_epoch);
        let epochs = [self.epoch, chain.map(|chain| chain.epoch), certified];
        let now = UNIX_EPOCH.elapsed().ok().map(|time| time.as_secs());
        let values = epochs.map(|epoch| epoch.map(|it| u64::from(it.0)));
        for ((name, help), value) in GAUGES.into_iter().zip(values.into_iter().chain([now])) {
            text.extend(value.map(|value| format!("{}{name} {value}\n", head(name, help))));
        }
        text
    }
}

const GAUGES: [(&str, &str); 4] = [
    ("blob_snapshot_node_epoch", "Epoch of the newest snapshot."),
    ("blob_snapshot_chain_epoch", "Current epoch on chain."),
    ("blob_snapshot_last_certified_epoch", "Certified on chain."),
    ("blob_snapshot_last_run_timestamp_seconds", "Unix time."),
];

impl Display for Report {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let differing = self
            .compared_epoch
            .filter(|_| self.status == Status::Differs);
        let shown = differing.or(self.epoch);
        if let Some(epoch) = shown {
            let network = self.chain.as_ref().map(|it| format!(" ({})", it.network));
            write!(f, "epoch {epoch}{}: ", network.unwrap_or_default())?;
        }
        match self.status {
            Status::Unchecked => writeln!(f, "this node is unchecked")?,
            _ => writeln!(f, "{}", Escaped(&self.reason))?,
        }
        let own = self.node.as_ref().and_then(|node| node.blob_id);
        if let Some(node) = self.node.as_ref().filter(|_| shown == self.epoch) {
            let id = own.map_or("unknown".to_owned(), |id| id.to_string());
            let (version, rows) = (node.version, grouped(node.rows));
            let noun = if node.rows == 1 { "row" } else { "rows" };
            writeln!(f, "blob ID {id}, format version {version}, {rows} {noun}")?;
        }
        if let Some((chain, vote)) = self.chain.as_ref().zip(self.vote()) {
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
        let lines = self.diff.iter().flat_map(|diff| &diff.lines);
        for line in lines.map(String::as_str).chain(self.advice) {
            writeln!(f, "{}", Escaped(line))?;
        }
        (self.repair.iter()).try_for_each(|command| writeln!(f, "  {command}"))
    }
}
