//! Builds the errors and advice for a recovery that has no snapshot to download, usually because no
//! snapshot wins among the peers. `status` prints some of the same advice. Nothing here does I/O.
//!
//! Leaving out a peer can produce a winner, but fewer operators then vouch for that winner. So the
//! steps that keep all peers come first. Only [`last_resort`] suggests a command with fewer peers.
//! It states the risk, and is only for a node without tables.

use std::collections::BTreeSet;

use snapshot_format::{Epoch, FormatVersion};
use snapshot_transport::Catalog;

use super::plan::{ChainView, NoPlan, PlanOptions, plan};
use crate::advice::command_line;
use crate::advice::hint::{RankedSteps, RiskyStep, TerminalText};
use crate::error::{CliError, Exit, FailureKind};
use crate::input::{WHERE_PEERS_ARE_ADDED, location_options};
use crate::output::{Escaped, counted, group_by_answer, joined};
use crate::peers::{Absence, Peers};

/// The number of epochs that are shown for each peer.
const SHOWN_EPOCHS: usize = 3;

/// Why the operator needs a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The node still has its tables, so the repair can wait.
    Repair,
    /// The node has no tables, so it cannot run until it is restored.
    LostDisk,
}

/// Builds the error for a command that cannot plan a recovery for this `reason`.
pub(super) fn error(
    reason: NoPlan,
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    purpose: Purpose,
) -> CliError {
    match reason {
        NoPlan::NoPeers => CliError::usage(format!(
            "no other operator's store was named: add one {WHERE_PEERS_ARE_ADDED}, or follow \
             \"Recover without peers\" in docs/recovery.md, or pass this node's own store with \
             --from and values that you trust with --expect-blob-id and --expect-invalid-blobs",
        )),
        NoPlan::NoMirror => CliError::usage(
            "no mirror was given: pass --from; only Mainnet and Testnet have a public aggregator",
        ),
        NoPlan::NotCertified => not_certified(chain),
        NoPlan::NoWinner => no_winner(peers, chain, options, purpose),
    }
}

fn not_certified(chain: &ChainView) -> CliError {
    let mut message = "the chain has no unexpired certified snapshot".to_owned();
    if let Some(expiry) = chain.describe_expiry() {
        message += &format!(": {expiry}");
    } else if let Some(newest) = chain.certified.last() {
        message += &format!(
            " for the requested epochs: it last certified epoch {}",
            newest.epoch
        );
    }
    CliError::new(FailureKind::Chain, message).advise(
        "wait until one is certified, or use other operators' stores as the only proof, with \
         --peer; if no operator publishes, use `bootstrap --answers` (docs/recovery.md, \"Recover \
         without peers\")",
    )
}

fn no_winner(
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    purpose: Purpose,
) -> CliError {
    // Each peer's location, with its newest snapshots or the reason why it cannot be read.
    let answers = || {
        peers.answers().map(|answer| {
            let description = match &answer.catalog {
                Ok(catalog) => describe_newest_snapshots(catalog),
                Err(cause) => cause.clone(),
            };
            (Escaped(&answer.location).to_string(), description)
        })
    };
    let mut error = CliError::new(FailureKind::Transport, no_winner_message(answers()))
        .advise(steps(peers, chain, options, purpose, on_unreachable(peers)).into_line());
    // The exit code for a failed check applies only if some peer gave an answer to check.
    if peers.answers().any(|answer| answer.catalog.is_ok()) {
        error = error.with_exit(Exit::CheckFailed);
    }

    // A terminal gets its own text, which groups equal answers and sets commands apart. The retry
    // step includes its command, so that the risky last resort is not the only one to stand out.
    let same_command = command_line::without(&[], &[]);
    let retry_step = format!(
        "{ON_UNREADABLE} with {}",
        command_line::quoted_command(&same_command)
    );
    let groups = group_by_answer(answers()).into_iter();
    error.advice.on_terminal = Some(Box::new(TerminalText {
        message: no_winner_message(
            groups.map(|(names, description)| (names.join(", "), description)),
        ),
        steps: steps(peers, chain, options, purpose, retry_step),
    }));
    error
}

fn no_winner_message(answers: impl Iterator<Item = (String, String)>) -> String {
    let mut message =
        "no requested epoch has a snapshot that more than half of the peers list:".to_owned();
    for (names, description) in answers {
        message += &format!("\n  - {names}: {description}");
    }
    message
}

fn describe_newest_snapshots(catalog: &Catalog) -> String {
    if catalog.entries().next().is_none() {
        return "no snapshot".to_owned();
    }
    let newest = catalog.entries().rev().take(SHOWN_EPOCHS);
    let described = newest.map(|entry| format!("{} in epoch {}", entry.blob_id, entry.epoch));
    joined(described, ", ")
}

/// Lists what the operator can do, with the safest step first. `retry_step` is included if a peer
/// cannot be read.
fn steps(
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    purpose: Purpose,
    retry_step: String,
) -> RankedSteps {
    let only_safe_steps = |safe| RankedSteps {
        safe,
        last_resort: None,
    };
    if peers.answers().all(|answer| answer.catalog.is_err()) {
        let step = "no peer can be read: correct the cause and try again, or ask their operators";
        return only_safe_steps(vec![step.to_owned()]);
    }

    let newest_listed = peers
        .epochs()
        .into_iter()
        .rfind(|epoch| options.allows_epoch(*epoch));
    if let Some(newest) = newest_listed
        && chain.expired.contains(&newest)
    {
        return only_safe_steps(vec![format!(
            "the certified snapshot of epoch {newest} has expired, so the peers' copies do not \
             count: choose a newer epoch"
        )]);
    }

    // Without `--epoch`, assume that the operator wants the newest epoch that anyone mentions.
    let newest_known = chain.epoch.max(newest_listed).max(options.min_epoch);
    let mut wanted_epoch = options.epoch.or(newest_known).unwrap_or(Epoch(0));
    // An option does not show that its epoch exists. If it is far ahead of the chain and of every
    // peer, it may be mistyped, so no peer is blamed for lacking it.
    if let Some(latest) = chain.epoch.max(peers.epochs().last().copied())
        && wanted_epoch.0.saturating_sub(latest.0) > 1
    {
        wanted_epoch = latest;
    }
    let mut steps = on_absent_peers(peers, wanted_epoch, retry_step);
    match newest_listed {
        None => steps.push("no peer lists a requested epoch: choose another epoch".to_owned()),
        Some(newest) if disagree(peers, newest) => {
            steps.push(format!(
                "the peers disagree about epoch {newest}, and either side may be wrong: find the \
                 wrong node as in docs/divergence.md"
            ));
            steps.extend(on_versions(peers, newest, []));
        }
        Some(_) => {}
    }
    steps.push(format!(
        "more operators that you trust can decide: add them {WHERE_PEERS_ARE_ADDED}"
    ));

    match (purpose, newest_listed) {
        (Purpose::Repair, _) => {
            // The database has not been examined, so this must not invite a start.
            steps.push(
                "the node still has its tables, so the repair can wait (docs/recovery.md, \"No \
                 winner\"); if the node cannot run on them, replace them with a confirmed \
                 snapshot (docs/recovery.md, \"Recover without peers\")"
                    .to_owned(),
            );
        }
        (Purpose::LostDisk, Some(newest)) => {
            let last_resort = last_resort(peers, chain, options, newest);
            if last_resort.is_some() {
                return RankedSteps {
                    safe: steps,
                    last_resort,
                };
            }
            steps.push(
                "last, get the right blob ID from another operator, and pass it with \
                 --expect-blob-id"
                    .to_owned(),
            );
        }
        (Purpose::LostDisk, None) => {}
    }
    only_safe_steps(steps)
}

/// The retry step for a terminal, where the unreadable peers have already been listed.
pub(crate) const ON_UNREADABLE: &str =
    "first ask the operator of each unreadable peer, and try again";

/// Like [`ON_UNREADABLE`], but names the peers, for a line that must stand alone.
pub(crate) fn on_unreachable(peers: &Peers) -> String {
    format!(
        "first try again, or ask the operator of {}, which has not answered",
        Escaped(joined(peers.unreachable(), ", and of "))
    )
}

/// Lists what to do about the peers that have no vote in `epoch`. `retry_step` is included if a
/// peer cannot be read.
pub(crate) fn on_absent_peers(peers: &Peers, epoch: Epoch, retry_step: String) -> Vec<String> {
    let mut is_any_unreachable = false;
    let mut late_peers = Vec::new();
    let mut other_steps = Vec::new();
    for (name, absence) in peers.absent(epoch) {
        let name = Escaped(name);
        match absence {
            Absence::Unreachable => is_any_unreachable = true,
            Absence::Late => late_peers.push(name),
            _ => other_steps.push(format!("{name} {absence}: ask its operator")),
        }
    }

    let mut steps = Vec::new();
    if is_any_unreachable {
        steps.push(retry_step);
    }
    if !late_peers.is_empty() {
        steps.push(format!(
            "epoch {epoch} is not published yet by {}: wait, and if it is still missing two hours \
             after the boundary, ask that operator or add more peers, because a node that skipped \
             the boundary publishes nothing for an epoch",
            joined(late_peers, ", ")
        ));
    }
    steps.append(&mut other_steps);
    steps
}

/// Names differing format versions as a possible cause of disagreement about `epoch`. The versions
/// come from the peers' catalogs (their lists of snapshots), and from `other_versions`.
pub(crate) fn on_versions(
    peers: &Peers,
    epoch: Epoch,
    other_versions: impl IntoIterator<Item = FormatVersion>,
) -> Option<String> {
    let stated = peers.versions(epoch);
    let all = stated
        .values()
        .map(|(_, version)| *version)
        .chain(other_versions);
    let versions: BTreeSet<FormatVersion> = all.collect();
    if versions.len() > 1 {
        return Some(format!(
            "the nodes write format versions {}, which may be the cause, because their blob IDs \
             differ even for the same rows: upgrade the nodes that write the older one, or check \
             their activation epoch",
            joined(versions, " and ")
        ));
    }

    // A snapshot that was published by hand has no version in its catalog.
    let is_any_unstated = stated.values().count() < peers.snapshots(epoch).values().count();
    if is_any_unstated && disagree(peers, epoch) {
        return Some("a peer with another format version is a possible cause".to_owned());
    }
    None
}

fn disagree(peers: &Peers, epoch: Epoch) -> bool {
    let votes = peers.snapshots(epoch);
    let first = votes.values().next();
    votes.values().any(|snapshot| Some(snapshot) != first)
}

/// Lists the reasons why no snapshot of `epoch` wins.
pub(crate) fn causes(peers: &Peers, epoch: Epoch) -> Vec<String> {
    let absent = peers.absent(epoch).into_iter();
    let mut causes: Vec<String> = absent
        .map(|(name, absence)| format!("{} {absence}", Escaped(name)))
        .collect();
    if disagree(peers, epoch) {
        causes.push("the peers disagree".to_owned());
        causes.extend(on_versions(peers, epoch, []));
    }
    causes
}

/// Suggests a command that leaves out the peers that seem to be gone. Returns `None` if the
/// remaining peers have no winner either.
///
/// The operator must first confirm the winner's blob ID with another operator. The command contains
/// that ID, so it cannot install another snapshot, however much later it is run.
fn last_resort(
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    newest: Epoch,
) -> Option<RiskyStep> {
    let gone = gone_peers(peers, chain, newest);
    let remaining = peers.only(|peer| !gone.contains(&peer.to_string()));

    let unknown_version = |_: &_, _| None;
    let remaining_plan = plan(&remaining, chain, options, unknown_version).ok()?;
    let snapshot = remaining_plan.expected?;
    let epoch = snapshot.epoch;
    let blob_id = snapshot.blob_id;

    let replaced_options = ["--peer", "--epoch", "--min-epoch", "--n-shards"];
    let mut command = command_line::without(&["--json", "--replace-marks"], &replaced_options);
    let mut to_confirm = format!("the blob ID {blob_id} of epoch {epoch}");
    command += &format!(
        " --expect-blob-id={blob_id} --n-shards {} --epoch {epoch}",
        snapshot.shards
    );
    if let Some(digest) = remaining.lists(epoch).winner()
        && !command_line::has_any(&command_line::LIST_OPTIONS)
    {
        to_confirm += &format!(" and the digest {digest} of its list of invalid blobs");
        command += &format!(" --expect-invalid-blobs {digest}");
    }
    command += &location_options("--peer", &remaining.named());

    let votes = remaining.snapshots(epoch);
    let trusted = votes.holders(|listed| listed.blob_id == blob_id);
    Some(RiskyStep {
        condition: format!(
            "last, and only if {} {} gone for good",
            Escaped(joined(&gone, " and ")),
            if gone.len() == 1 { "is" } else { "are" },
        ),
        action: format!(
            "confirm {to_confirm} with another operator first, and then run this command, which \
             trusts the word of only {} ({}): {}",
            counted(trusted.len() as u64, "peer"),
            Escaped(joined(&trusted, ", ")),
            command_line::quoted_command(&command)
        ),
    })
}

/// Names the peers that have no vote in the `newest` epoch, and that the last resort may leave out.
fn gone_peers(peers: &Peers, chain: &ChainView, newest: Epoch) -> Vec<String> {
    let mut absent = peers.absent(newest);
    // Late peers must still count. Otherwise, the peers that publish first would decide alone.
    absent.retain(|(_, absence)| *absence != Absence::Late);

    // Without the chain, nothing confirms that the epoch exists. One peer could have invented it,
    // so that all other peers seem to have stopped publishing.
    if chain.epoch.is_none() {
        absent.retain(|(_, absence)| *absence == Absence::Unreachable);
    }
    absent.into_iter().map(|(name, _)| name).collect()
}

/// Returns a warning if the `chosen` epoch is used only because a newer epoch has no winner. That
/// is normal just after a boundary, so there is no warning while the peers are still publishing.
pub(super) fn on_newer_epoch(
    peers: &Peers,
    options: &PlanOptions,
    chosen: Epoch,
) -> Option<String> {
    let mut listed = peers.epochs().into_iter();
    let newest = listed.rfind(|epoch| *epoch > chosen && options.allows_epoch(*epoch))?;
    let is_being_published = newest.0 - chosen.0 == 1 && peers.is_winner_due(newest);
    if is_being_published || peers.snapshots(newest).winner().is_some() {
        return None;
    }

    Some(format!(
        "epoch {chosen} is used, because no snapshot of epoch {newest} has more than half of the \
         peers: {}; for a newer epoch, name more peers, and replace any that has retired",
        causes(peers, newest).join("; ")
    ))
}
