//! What to say if no snapshot wins among the peers. Nothing here does I/O.
//!
//! Advice never weakens the proof silently. The steps that keep all peers come first. Only
//! [`last_resort`] prints a command with fewer peers, and only for a node without tables.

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

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The node still has its tables, so it can run and wait.
    Repair,
    LostDisk,
}

/// The error of a command that has no plan for this `reason`.
pub(super) fn error(
    reason: NoPlan,
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    purpose: Purpose,
) -> CliError {
    match reason {
        NoPlan::NoPeers => CliError::usage(format!(
            "no other operator's store was named: add one {WHERE_PEERS_ARE_ADDED}, or pass this \
             node's own store with --from and values that you trust with --expect-blob-id and \
             --expect-invalid-blobs (docs/recovery.md, \"Without peers\")",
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
         --peer (docs/recovery.md)",
    )
}

fn no_winner(
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    purpose: Purpose,
) -> CliError {
    let answers = || {
        peers.answers().map(|answer| {
            let has = match &answer.catalog {
                Ok(catalog) => newest_snapshots(catalog),
                Err(cause) => cause.clone(),
            };
            (Escaped(&answer.location).to_string(), has)
        })
    };
    let mut error = CliError::new(FailureKind::Transport, list_answers(answers()))
        .advise(steps(peers, chain, options, purpose, on_unreachable(peers)).into_line());
    // If no peer has answered, nothing was checked.
    if peers.answers().any(|answer| answer.catalog.is_ok()) {
        error = error.with_exit(Exit::CheckFailed);
    }

    // A terminal sets commands apart, and the last resort must not be the only one.
    let retry = format!(
        "{ON_UNREADABLE} with {}",
        command_line::quoted_command(&command_line::without(&[], &[]))
    );
    let groups = group_by_answer(answers()).into_iter();
    error.advice.on_terminal = Some(Box::new(TerminalText {
        message: list_answers(groups.map(|(names, has)| (names.join(", "), has))),
        steps: steps(peers, chain, options, purpose, retry),
    }));
    error
}

fn list_answers(answers: impl Iterator<Item = (String, String)>) -> String {
    let mut message =
        "no requested epoch has a snapshot that more than half of the peers list:".to_owned();
    for (names, has) in answers {
        message += &format!("\n  - {names}: {has}");
    }
    message
}

fn newest_snapshots(catalog: &Catalog) -> String {
    if catalog.entries().next().is_none() {
        return "no snapshot".to_owned();
    }
    let newest = catalog.entries().rev().take(SHOWN_EPOCHS);
    let described = newest.map(|entry| format!("{} in epoch {}", entry.blob_id, entry.epoch));
    joined(described, ", ")
}

/// What the operator can do, the safest step first. `retry` is the step if a peer cannot be read.
fn steps(
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    purpose: Purpose,
    retry: String,
) -> RankedSteps {
    let without_risk = |safe| RankedSteps {
        safe,
        last_resort: None,
    };
    if peers.answers().all(|answer| answer.catalog.is_err()) {
        let step = "no peer can be read: correct the cause and try again, or ask their operators";
        return without_risk(vec![step.to_owned()]);
    }

    let newest_listed = peers
        .epochs()
        .into_iter()
        .rfind(|epoch| options.allow(*epoch));
    if let Some(newest) = newest_listed
        && chain.expired.contains(&newest)
    {
        return without_risk(vec![format!(
            "the certified snapshot of epoch {newest} has expired, so the peers' copies do not \
             count: choose a newer epoch"
        )]);
    }

    // The epoch that the operator wants, as well as it is known.
    let known = chain.epoch.max(newest_listed).max(options.min_epoch);
    let wanted = options.epoch.or(known).unwrap_or(Epoch(0));
    let mut steps = on_absent_peers(peers, wanted, retry);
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
            steps.push(
                "the node still has its tables, so start it again meanwhile; if it cannot run on \
                 them, replace them with a confirmed snapshot (docs/recovery.md, \"Without peers\")"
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
    without_risk(steps)
}

/// The step about the peers that cannot be read, on a terminal that has named them with the cause.
pub(crate) const ON_UNREADABLE: &str =
    "first ask the operator of each unreadable peer, and try again";

/// The same step in a line that must stand alone.
pub(crate) fn on_unreachable(peers: &Peers) -> String {
    format!(
        "first try again, or ask the operator of {}, which has not answered",
        Escaped(joined(peers.unreachable(), ", and of "))
    )
}

/// What to do about the peers without a vote in `epoch`. `retry` is the step if one cannot be read.
pub(crate) fn on_absent_peers(peers: &Peers, epoch: Epoch, retry: String) -> Vec<String> {
    let mut is_any_unreachable = false;
    let mut late = Vec::new();
    let mut others = Vec::new();
    for (name, absence) in peers.absent(epoch) {
        let name = Escaped(name);
        match absence {
            Absence::Unreachable => is_any_unreachable = true,
            Absence::Late => late.push(name),
            _ => others.push(format!("{name} {absence}: ask its operator")),
        }
    }

    let mut steps = Vec::new();
    if is_any_unreachable {
        steps.push(retry);
    }
    if !late.is_empty() {
        steps.push(format!(
            "epoch {epoch} is not published yet by {}: wait, and if it is still missing two hours \
             after the boundary, ask that operator or add more peers, because a node that skipped \
             the boundary publishes nothing for an epoch",
            joined(late, ", ")
        ));
    }
    steps.append(&mut others);
    steps
}

/// Names the format versions as a possible cause, if the peers' snapshots of `epoch` may have
/// several. `seen` are the versions that the caller knows besides the catalogs.
pub(crate) fn on_versions(
    peers: &Peers,
    epoch: Epoch,
    seen: impl IntoIterator<Item = FormatVersion>,
) -> Option<String> {
    let stated = peers.versions(epoch);
    let all = stated.values().map(|(_, version)| *version).chain(seen);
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
    (is_any_unstated && disagree(peers, epoch))
        .then(|| "a peer with another format version is a possible cause".to_owned())
}

fn disagree(peers: &Peers, epoch: Epoch) -> bool {
    let count = peers.snapshots(epoch);
    let first = count.values().next();
    count.values().any(|snapshot| Some(snapshot) != first)
}

/// Why no snapshot of `epoch` wins.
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

/// The way out for a lost disk: a blob ID that a person has confirmed. The command has that ID, so
/// it cannot install anything else, however much later it is run.
fn last_resort(
    peers: &Peers,
    chain: &ChainView,
    options: &PlanOptions,
    newest: Epoch,
) -> Option<RiskyStep> {
    // Leaving out a late peer would trust the peers that published first.
    let mut absent = peers.absent(newest);
    absent.retain(|(_, absence)| *absence != Absence::Late);
    // Without the chain, one peer's invented epoch makes all others look as if they had stopped.
    if chain.epoch.is_none() {
        absent.retain(|(_, absence)| *absence == Absence::Unreachable);
    }
    let gone: Vec<&String> = absent.iter().map(|(name, _)| name).collect();
    let remaining = peers.only(|peer| !gone.contains(&&peer.to_string()));

    let planned = plan(&remaining, chain, options, |_, _| None);
    let snapshot = planned.ok()?.expected?;
    let epoch = snapshot.epoch;
    let blob_id = snapshot.blob_id;

    let replaced = ["--peer", "--epoch", "--min-epoch", "--n-shards"];
    let mut command = command_line::without(&["--json", "--replace-marks"], &replaced);
    let mut values = format!("the blob ID {blob_id} of epoch {epoch}");
    command += &format!(
        " --expect-blob-id={blob_id} --n-shards {} --epoch {epoch}",
        snapshot.shards
    );
    if let Some(digest) = remaining.lists(epoch).winner()
        && !command_line::has_any(&command_line::LIST_OPTIONS)
    {
        values += &format!(" and the digest {digest} of its list of invalid blobs");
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
            "confirm {values} with another operator first, and then run this command, which \
             trusts the word of only {} ({}): {}",
            counted(trusted.len() as u64, "peer"),
            Escaped(joined(&trusted, ", ")),
            command_line::quoted_command(&command)
        ),
    })
}

/// The warning that the snapshot of `taken` is used because a newer epoch has no winner. There is
/// none just after a boundary, while the peers are still publishing.
pub(super) fn on_newer_epoch(peers: &Peers, options: &PlanOptions, taken: Epoch) -> Option<String> {
    let mut listed = peers.epochs().into_iter();
    let newest = listed.rfind(|epoch| *epoch > taken && options.allow(*epoch))?;
    let is_being_published = newest.0 - taken.0 == 1 && peers.is_winner_due(newest);
    if is_being_published || peers.snapshots(newest).winner().is_some() {
        return None;
    }

    Some(format!(
        "epoch {taken} is used, because no snapshot of epoch {newest} has more than half of the \
         peers: {}; for a newer epoch, name more peers, and replace any that has retired",
        causes(peers, newest).join("; ")
    ))
}
