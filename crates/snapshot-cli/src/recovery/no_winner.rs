//! What to say if no snapshot wins among the peers: what each peer has, and what to do next.

use snapshot_format::Epoch;
use snapshot_transport::{Catalog, ChainState, FetchOptions};

use crate::command_line;
use crate::error::{CliError, Exit, FailureKind};
use crate::input::location_options;
use crate::output::{Escaped, counted, joined};
use crate::peers::{Absence, Peers};

/// The number of epochs that are shown for each peer.
const SHOWN_EPOCHS: usize = 3;

/// Whether `--epoch` and `--min-epoch` allow `epoch`.
pub(super) fn is_requested(options: &FetchOptions, epoch: Epoch) -> bool {
    options.epoch.is_none_or(|only| epoch == only)
        && options.min_epoch.is_none_or(|oldest| epoch >= oldest)
}

pub(super) fn error(peers: &Peers, options: &FetchOptions, chain: Option<&ChainState>) -> CliError {
    if peers.is_empty() {
        return CliError::usage(
            "no other operator's store was named: pass one with --peer, or pass this node's own \
             store with --from and values that you trust with --expect-blob-id and \
             --expect-invalid-blobs (docs/recovery.md, \"Without peers\")",
        );
    }

    let mut message =
        "no requested epoch has a snapshot that more than half of the peers list:".to_owned();
    for answer in peers.answers() {
        let has = match &answer.catalog {
            Ok(catalog) => newest_snapshots(catalog),
            Err(cause) => cause.clone(),
        };
        message += &format!("\n  - {}: {has}", Escaped(&answer.location));
    }
    let error = CliError::new(FailureKind::Transport, message);

    // If no peer has answered, nothing was checked.
    if peers.answers().all(|answer| answer.catalog.is_err()) {
        return error.advise(
            "no peer can be read: correct the cause and run the command again, or name other \
             operators that you trust with --peer",
        );
    }
    let advice = advice(peers, options, chain);
    error.exiting(Exit::CheckFailed).advise(advice)
}

/// The warning that the snapshot of `taken` is used because a newer epoch has no winner. There is
/// none just after a boundary, while the peers are still publishing.
pub(super) fn of_newer_epoch(
    peers: &Peers,
    options: &FetchOptions,
    taken: Epoch,
) -> Option<String> {
    let mut listed = peers.epochs().into_iter();
    let newest = listed.rfind(|epoch| *epoch > taken && is_requested(options, *epoch))?;
    let is_being_published = newest.0 - taken.0 == 1 && peers.is_winner_due(newest);
    if is_being_published || peers.snapshots(newest).winner().is_some() {
        return None;
    }

    let mut causes: Vec<String> = peers
        .absent(newest)
        .iter()
        .map(|(name, absence)| format!("{} {absence}", Escaped(name)))
        .collect();
    if peers.snapshots(newest).among_answers().winner().is_none() {
        causes.push("the peers disagree".to_owned());
    }
    Some(format!(
        "epoch {taken} is used, because no snapshot of epoch {newest} has more than half of the \
         peers: {}; for a newer epoch, name more peers, and remove any that has retired",
        causes.join("; ")
    ))
}

fn newest_snapshots(catalog: &Catalog) -> String {
    if catalog.entries().next().is_none() {
        return "no snapshot".to_owned();
    }
    let newest = catalog.entries().rev().take(SHOWN_EPOCHS);
    let described = newest.map(|entry| format!("{} in epoch {}", entry.blob_id, entry.epoch));
    joined(described, ", ")
}

/// The first of these that applies:
///
/// 1. Wait, if the peers that are late can still make a snapshot win.
/// 2. Choose another epoch, if no peer lists a requested one, or its certificate has expired.
/// 3. Leave out the peers that do not have the epoch, and trust the others.
fn advice(peers: &Peers, options: &FetchOptions, chain: Option<&ChainState>) -> String {
    let chain_epoch = chain.map(|chain| chain.epoch);
    let mut listed = peers.epochs().into_iter();
    let newest_listed = listed.rfind(|epoch| is_requested(options, *epoch));

    // The epoch that the operator wants, as well as it is known.
    let wanted = options
        .epoch
        .or(chain_epoch)
        .or(newest_listed)
        .or(options.min_epoch);
    if let Some(wanted) = wanted
        && is_requested(options, wanted)
        && peers.snapshots(wanted).winner().is_none()
        && peers.is_winner_due(wanted)
    {
        return advice_to_wait(peers, wanted);
    }

    let Some(newest) = newest_listed else {
        return "no peer lists a requested epoch: choose another epoch, or name other operators \
                that you trust with --peer"
            .to_owned();
    };

    if chain.is_some_and(|chain| has_expired(chain, newest)) {
        return format!(
            "the certified snapshot of epoch {newest} has expired, so the peers' copies do not \
             count: choose a newer epoch"
        );
    }

    // Just after a boundary, few peers have the newest epoch. Leaving out all others would trust
    // whoever published first, so the advice is then about the epoch before.
    let previous = Epoch(newest.0.saturating_sub(1));
    let answers = |epoch| peers.snapshots(epoch).values().count();
    if is_requested(options, previous) && answers(previous) > answers(newest) {
        return advice_without_absent_peers(peers, previous);
    }

    // If one peer lists a false, high epoch, the honest peers seem to have stopped publishing. Only
    // the chain can tell that from peers that have really retired.
    let advice = advice_without_absent_peers(peers, newest);
    let mut absent = peers.absent(newest).into_iter();
    let any_seems_retired = absent.any(|(_, absence)| matches!(absence, Absence::Stopped(_)));
    if any_seems_retired && chain_epoch.is_none() {
        return format!("first check that the network has reached epoch {newest}; {advice}");
    }
    advice
}

/// Whether the chain has certified a snapshot of `epoch`, and its blob has expired.
pub(super) fn has_expired(chain: &ChainState, epoch: Epoch) -> bool {
    let mut certified = chain.snapshots.iter().flat_map(|state| &state.certified);
    certified.any(|snapshot| snapshot.epoch == epoch && snapshot.end_epoch <= chain.epoch)
}

fn advice_to_wait(peers: &Peers, epoch: Epoch) -> String {
    let mut late = peers.absent(epoch);
    late.retain(|(_, absence)| *absence == Absence::Late);
    let names = joined(late.iter().map(|(name, _)| Escaped(name)), ", ");
    format!("epoch {epoch} is not published yet by {names}: retry later")
}

/// Offers the command with only the peers that list `epoch`, if a snapshot wins among them.
fn advice_without_absent_peers(peers: &Peers, epoch: Epoch) -> String {
    let remaining = peers.snapshots(epoch).among_answers();
    let Some(winner) = remaining.winner() else {
        return format!(
            "the peers disagree about epoch {epoch}, and either side may be wrong: name more \
             operators that you trust with --peer, or find the wrong node as in docs/divergence.md"
        );
    };

    let absent = peers.absent(epoch);
    let reasons = absent
        .iter()
        .map(|(name, absence)| format!("{} {absence}", Escaped(name)));
    let trusted = remaining.holders(|snapshot| snapshot == winner);
    let stores = peers.locations(|catalog| catalog.get(epoch).is_some());
    format!(
        "a peer without epoch {epoch} counts against every snapshot: {}; this command leaves out \
         such peers, and trusts the word of only {} ({}), whose errors the node would inherit: \
         `{}{}`",
        joined(reasons, ", "),
        counted(trusted.len() as u64, "peer"),
        Escaped(joined(&trusted, ", ")),
        command_line::without(&["--json"], &["--peer"]),
        location_options("--peer", &stores)
    )
}
