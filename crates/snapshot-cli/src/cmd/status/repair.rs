//! The commands that repair a node that differs: stop the node, run `bootstrap`, start the node,
//! and update the verdict.
//!
//! `bootstrap` counts the peers again, but without this node. Its options are chosen so that it
//! cannot install a snapshot that `status` would not accept.

use std::env;
use std::path::Path;

use snapshot_format::Epoch;
use snapshot_transport::Location;

use super::args::StatusArgs;
use super::facts::{Facts, Rows};
use crate::input::{HEADER_VARIABLE, location_options};

/// The textfile of `blob-snapshot-status.service`.
const SERVICE_TEXTFILE: &str = "/var/lib/blob-snapshot/blob-snapshot.prom";

/// What the operator must fill in before running the commands.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Blank {
    /// The `***` in place of a password, token or query.
    Secret,
    FullNode,
    Mirror,
}

impl Blank {
    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Secret => "***",
            Self::FullNode => "URL",
            Self::Mirror => "MIRROR",
        }
    }
}

pub(super) struct Repair {
    pub(super) commands: Vec<String>,
    pub(super) blank: Option<Blank>,
}

impl Repair {
    /// The commands that install the network's snapshot of `epoch` with its marks.
    pub(super) fn new(
        args: &StatusArgs,
        facts: &Facts,
        epoch: Epoch,
        has_aggregator: bool,
    ) -> Self {
        // `bootstrap` gets all peers that it accepts, so that it counts again. It accepts neither
        // an unauthenticated peer nor an aggregator, which has no catalog.
        let peers: Vec<Location> = facts
            .peers
            .answers()
            .map(|answer| answer.location.clone())
            .filter(|peer| peer.is_authenticated() && !matches!(peer, Location::Walrus(_)))
            .collect();
        let mut mirrors = location_options("--peer", &peers);
        mirrors += &location_options("--from", &args.from);

        let mut blank = None;
        if args.peer.iter().chain(&args.from).any(has_hidden_part) {
            blank = Some(Blank::Secret);
        } else if args.chain.has_hidden_endpoint() {
            blank = Some(Blank::FullNode);
        }
        if mirrors.is_empty() && !has_aggregator {
            mirrors += " --from MIRROR";
            blank.get_or_insert(Blank::Mirror);
        }

        let bootstrap = format!(
            "{} bootstrap{} --replace-tables --keep-old{}{}{mirrors}",
            as_node_user(),
            args.chain.as_options(),
            proof_options(facts, epoch),
            args.db_option()
        );
        let commands = vec![
            "sudo systemctl stop walrus-node".to_owned(),
            bootstrap,
            "sudo systemctl start walrus-node".to_owned(),
            refresh_command(args),
        ];
        Self { commands, blank }
    }
}

/// The options with which `bootstrap` takes the snapshot that won in `epoch`, or a later winner:
///
/// - `--certified`, if the chain has certified it;
/// - the node's own blob ID, if its rows are right but do not win among the peers alone;
/// - `--epoch`, if a later epoch is a tie;
/// - otherwise none, because the peers are the proof.
pub(super) fn proof_options(facts: &Facts, epoch: Epoch) -> String {
    if facts.is_certified(epoch) {
        return " --certified".to_owned();
    }
    let peers = facts.peers.without_forgeable_answers();

    // The node's own rows may win only with its own vote, which `bootstrap` does not count. Such a
    // node lacks only marks.
    if peers.snapshots(epoch).winner().is_none() {
        let mut equal = facts
            .claims_about(epoch)
            .filter(|claim| claim.is(Rows::Equal));
        if let Some((blob_id, shards)) = equal.find_map(|claim| claim.id.blob()) {
            return format!(" --expect-blob-id={blob_id} --n-shards {shards}");
        }
    }

    // `bootstrap` takes the newest winner. In a later epoch, a snapshot may win among the peers
    // alone, and be only one side of a tie once this node counts as a voter too.
    let is_tie = |later: &Epoch| {
        let count = peers.snapshots(*later);
        count.winner().is_some() && count.with_own_vote(None).winner().is_none()
    };
    let mut later_epochs = peers.epochs().into_iter().filter(|later| *later > epoch);
    if later_epochs.any(|later| is_tie(&later)) {
        return format!(" --epoch {epoch}");
    }
    String::new()
}

/// Whether `location` is printed with `***` in place of a secret.
fn has_hidden_part(location: &Location) -> bool {
    match location {
        Location::Directory(_) => false,
        Location::Http(url) | Location::Walrus(url) | Location::Bucket(url) => {
            url.query().is_some() || url.password().is_some() || !url.username().is_empty()
        }
    }
}

fn as_node_user() -> String {
    if env::var_os(HEADER_VARIABLE).is_some() {
        return format!("sudo --preserve-env={HEADER_VARIABLE} -u walrus blob-snapshot");
    }
    "sudo -u walrus blob-snapshot".to_owned()
}

/// The command that updates the verdict after the repair.
fn refresh_command(args: &StatusArgs) -> String {
    // Only the service can clear its own failure and its metrics.
    let of_service = Path::new(SERVICE_TEXTFILE);
    let has_other_textfile = args
        .textfile
        .as_ref()
        .is_some_and(|path| path != of_service);
    if of_service.exists() && !has_other_textfile {
        return "sudo systemctl restart blob-snapshot-status".to_owned();
    }

    let chain = args.chain.as_options();
    format!("{} status{chain}{}", as_node_user(), args.as_options())
}
