//! The commands that repair a node that differs: stop the node, run `bootstrap`, start the node,
//! and update the verdict.
//!
//! Each goal has a few candidates for the options of `bootstrap`. The first one whose plan reaches
//! the goal is printed. Every candidate uses all peers, so that `bootstrap` counts again, and
//! excludes older epochs, which might win after a peer has gone down.

use std::path::Path;

use snapshot_format::{BlobId, Epoch};
use snapshot_transport::{Location, Proof};
use snapshot_trust::ShardCount;

use super::lookups::{Delivery, Lookups};
use crate::advice::command_line::as_node_user;
use crate::advice::peer_location::can_be_peer;
use crate::cmd::status::args::StatusArgs;
use crate::cmd::status::facts::{Facts, Rows};
use crate::cmd::status::record::DigestRecord;
use crate::input::location_options;
use crate::peers::Peers;
use crate::recovery::plan::{Authority, PlanOptions, PlannedSnapshot, plan};

/// The textfile of `blob-snapshot-status.service`.
const SERVICE_TEXTFILE: &str = "/var/lib/blob-snapshot/blob-snapshot.prom";

pub(crate) struct Repair {
    options: PlanOptions,
    peers: Vec<Location>,
    /// The number of peers that prove the rows; `None` if the chain does, or the node's own file.
    pub(crate) confirming_peers: Option<usize>,
    pub(crate) marks: MarksAfterRepair,
}

/// Whether a repair gives the node all marks of invalid blobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum MarksAfterRepair {
    /// The snapshot or the peers' lists have them.
    All,
    /// The repair prints a second command, which adds one peer's complete list.
    Suggested,
    Missing,
}

/// Finds the repairs of one node.
pub(crate) struct Repairs<'a, L> {
    facts: &'a Facts,
    lookups: &'a L,
    /// All peers that `bootstrap` accepts.
    peers: Peers,
    from: &'a [Location],
}

impl<'a, L: Lookups> Repairs<'a, L> {
    pub(crate) fn new(facts: &'a Facts, lookups: &'a L, from: &'a [Location]) -> Self {
        let peers = facts.peers.only(can_be_peer);
        Self {
            facts,
            lookups,
            peers,
            from,
        }
    }

    /// The repair that installs the snapshot that has won `epoch`, or a later winner.
    pub(crate) fn of_rows(&self, epoch: Epoch) -> Option<Repair> {
        let exactly = |authority| self.options(authority, epoch);
        let or_later = |authority| PlanOptions {
            epoch: None,
            min_epoch: Some(epoch),
            ..exactly(authority)
        };

        let mut candidates = Vec::new();
        if self.facts.is_certified(epoch) {
            candidates.extend([or_later(Authority::Chain), exactly(Authority::Chain)]);
            // A private network has no aggregator, so the operator must name a mirror.
            let from = vec![mirror_to_fill_in()];
            candidates.push(PlanOptions {
                from,
                ..or_later(Authority::Chain)
            });
        }
        candidates.extend([or_later(Authority::Peers), exactly(Authority::Peers)]);
        candidates
            .into_iter()
            .find_map(|options| self.toward_winner(options))
    }

    /// The repair that adds the marks of `epoch`, and keeps the rows in the node's record `own`.
    pub(crate) fn of_marks(&self, epoch: Epoch, own: &DigestRecord) -> Option<Repair> {
        // Another file with these rows may have another cursor, or marks of its own.
        for listed in self.peers.snapshots(epoch).values() {
            let blob_id = listed.blob_id;
            if own.has_blob_id(blob_id, listed.n_shards)
                && let Ok(shards) = ShardCount::new(listed.n_shards)
            {
                let authority = Authority::Given(Proof::BlobId { blob_id, shards });
                let snapshot = PlannedSnapshot {
                    epoch,
                    blob_id,
                    shards,
                    is_certified: false,
                };
                return self.installing(&snapshot, self.options(authority, epoch), None);
            }
        }

        // No peer has the node's file. The chain or a majority may have its rows in another one.
        if !self.has_winner_with_own_rows(epoch) {
            return None;
        }
        self.toward_winner(self.options(Authority::Peers, epoch))
    }

    /// Whether a source lists a snapshot for [`Self::of_marks`], even if it cannot be installed.
    pub(crate) fn is_own_snapshot_listed(&self, epoch: Epoch, own: &DigestRecord) -> bool {
        let votes = self.facts.peers.snapshots(epoch);
        let has_own_file = votes
            .values()
            .any(|listed| own.has_blob_id(listed.blob_id, listed.n_shards));
        has_own_file || self.has_winner_with_own_rows(epoch)
    }

    fn has_winner_with_own_rows(&self, epoch: Epoch) -> bool {
        let Some(winner) = self.winner(epoch) else {
            return false;
        };
        self.facts.claims_about(epoch).any(|claim| {
            claim.is(Rows::Equal) && claim.id.blob().is_some_and(|(id, _)| id == winner)
        })
    }

    fn options(&self, authority: Authority, epoch: Epoch) -> PlanOptions {
        PlanOptions {
            authority,
            epoch: Some(epoch),
            from: self.from.to_vec(),
            ..PlanOptions::default()
        }
    }

    /// The blob ID that `status` takes to be right in `epoch`.
    fn winner(&self, epoch: Epoch) -> Option<BlobId> {
        match self.facts.certification(epoch) {
            Some(claim) => claim.id.blob().map(|(blob_id, _)| blob_id),
            None => self
                .facts
                .winner_for_repair(epoch)
                .map(|(snapshot, _)| snapshot.blob_id),
        }
    }

    /// The repair with these `options`, if their plan has only winners. `bootstrap` counts without
    /// this node, so its own winner may be only one side of a tie.
    fn toward_winner(&self, options: PlanOptions) -> Option<Repair> {
        let version_of = |snapshot: &_, _| self.lookups.version(snapshot);
        let plan = plan(
            &self.peers,
            &self.facts.chain_for_plan,
            &options,
            version_of,
        )
        .ok()?;
        let wins =
            |snapshot: &PlannedSnapshot| self.winner(snapshot.epoch) == Some(snapshot.blob_id);
        if !plan.snapshots.iter().all(wins) {
            return None;
        }

        let snapshot = plan.expected?;
        let mut confirming_peers = None;
        if !snapshot.is_certified {
            let (_, holders) = self.facts.winner_for_repair(snapshot.epoch)?;
            confirming_peers = Some(holders);
        }
        self.installing(&snapshot, options, confirming_peers)
    }

    /// The repair, unless it would fail at `snapshot` or its lists after the node was stopped.
    fn installing(
        &self,
        snapshot: &PlannedSnapshot,
        options: PlanOptions,
        confirming_peers: Option<usize>,
    ) -> Option<Repair> {
        let chain = &self.facts.chain_for_plan;
        if chain.why_too_old(snapshot.epoch).is_some() {
            return None;
        }
        let marks = if self.lookups.has_all_marks(snapshot, &self.peers).ok()? {
            MarksAfterRepair::All
        } else if self
            .lookups
            .suggests_complete_list(snapshot.epoch, &self.peers)
        {
            MarksAfterRepair::Suggested
        } else {
            MarksAfterRepair::Missing
        };
        if options.from != [mirror_to_fill_in()]
            && let Delivery::Failed(_) = self.lookups.delivery(snapshot, &options.from)
        {
            return None;
        }
        Some(Repair {
            options,
            peers: self.peers.named(),
            confirming_peers,
            marks,
        })
    }
}

impl Repair {
    pub(crate) const fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    pub(crate) fn commands(&self, args: &StatusArgs) -> Vec<String> {
        vec![
            "sudo systemctl stop walrus-node".to_owned(),
            self.bootstrap(args),
            "sudo systemctl start walrus-node".to_owned(),
            refresh_command(args),
        ]
    }

    pub(crate) fn bootstrap(&self, args: &StatusArgs) -> String {
        let options = &self.options;
        let mut command = format!(
            "{} bootstrap{} --replace-tables --keep-old",
            as_node_user(),
            args.installation.chain.as_options()
        );
        match &options.authority {
            Authority::Given(Proof::BlobId { blob_id, shards }) => {
                command += &format!(" --expect-blob-id={blob_id} --n-shards {shards}");
            }
            Authority::Chain => command += " --certified",
            _ => {}
        }
        if let Some(epoch) = options.epoch {
            command += &format!(" --epoch {epoch}");
        }
        if let Some(epoch) = options.min_epoch {
            command += &format!(" --min-epoch {epoch}");
        }

        command += &args.db_option();
        command += &args.bootstrap_peer_options(&self.peers);
        command + &location_options("--from", &options.from)
    }
}

/// The `bootstrap` command with `options`, for the node and all peers of this run.
pub(crate) fn bootstrap_command(args: &StatusArgs, options: &str) -> String {
    let node = &args.installation;
    format!(
        "{} bootstrap{}{}{} {options}",
        as_node_user(),
        node.chain.as_options(),
        args.db_option(),
        args.bootstrap_peer_options(&node.peers)
    )
}

/// The placeholder for a mirror that the operator must name.
fn mirror_to_fill_in() -> Location {
    Location::Directory("MIRROR".into())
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

    let chain = args.installation.chain.as_options();
    format!("{} status{chain}{}", as_node_user(), args.as_options())
}
