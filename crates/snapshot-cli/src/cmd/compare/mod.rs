//! `compare`: shows which snapshots, checkpoints and fingerprints agree, and where the others
//! differ.
//!
//! A *fingerprint* is a small JSON document with a digest for each range of keys.
//!
//! 1. `inputs` reads the given fingerprints, and takes a fingerprint of each other input.
//! 2. `duplicates` leaves out a fingerprint whose snapshot is also an input. [`Polls`] divides the
//!    inputs into *polls*: sets of the same epoch, event and chunk, whose members vote together.
//!    `snapshot_tools::compare` finds the differences within each poll.
//! 3. `next` suggests the commands that narrow the differences down.
//! 4. `report` prints the differences and the commands.

mod duplicates;
mod inputs;
mod next;
mod report;

use std::cmp::Reverse;

use clap::{Args, ValueHint};
use snapshot_tools::compare::{Unsaid, VersionedEpoch, compare_counting};
use snapshot_tools::fingerprint::VersionedFingerprint;

use self::duplicates::remove_own_fingerprints;
use self::inputs::{InputReport, Inputs};
use self::next::NextCommands;
use self::report::{CompareReport, count};
use crate::args::short_help::ShortHelp as _;
use crate::error::{Exit, Result, with_exit_codes};
use crate::input::{
    InputPath, Participant, Poll, Polls, ReadArgs, distinct_nodes, note_not_compared,
};
use crate::output::Output;

pub(crate) const HELP: &str = with_exit_codes!(
    "Inputs can be any mix of fingerprints, snapshot files and checkpoints. All rows are compared, \
     and so are the header fields that both sides have. A file that is named twice, through a \
     link, or with its own fingerprint counts as one node, and so does a checkpoint with the \
     snapshot beside it. Only inputs of the same epoch, event and chunk are compared. If \
     fingerprints cover only a range of keys, other inputs are compared in that range. Run the \
     suggested commands and repeat until one key remains; if you have both snapshots, `diff` shows \
     all differing rows at once.\n",
    "\n",
    "Format version 2 adds the table invalid_blobs. Databases are read in the newest version among \
     the inputs. If the versions differ, the exit code is 1, and invalid_blobs is compared only \
     among the inputs of version 2 in the largest group.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot compare node-a.json node-b.json node-c.json\n",
    "  blob-snapshot compare snapshot_epoch_11.bin checkpoint_epoch_11 node-b.json\n",
    "  blob-snapshot compare node-*.json --json | jq .next"
);

#[derive(Debug, Args)]
pub(crate) struct CompareArgs {
    /// Fingerprints, snapshot files, checkpoints, or databases of stopped nodes; use - for standard
    /// input
    #[arg(required = true, num_args = 2.., value_name = "PATH", value_hint = ValueHint::AnyPath)]
    #[arg(short_help = "Fingerprints, snapshot files, checkpoints or databases")]
    sources: Vec<InputPath>,
    /// Accept a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    read: ReadArgs,
}

pub(crate) fn run(args: &CompareArgs, out: &mut Output) -> Result<()> {
    args.read.check(&args.sources, out)?;
    let sources = distinct_nodes(&args.sources, out);
    let mut inputs = Inputs::read(&sources, &args.read, args.chunk, out);
    remove_own_fingerprints(&mut inputs, out);

    let polls = divide_into_polls(inputs.participants, &inputs.fingerprints, out);
    let compare_poll = |poll: &Poll| {
        compare_counting(&inputs.fingerprints, poll.epoch, &poll.members, |groups| {
            polls.count(groups).has_majority
        })
    };
    let comparisons: Vec<VersionedEpoch> = polls.all.iter().map(compare_poll).collect();
    print_remarks(&comparisons, &polls, &inputs.reports, out);

    // Inputs in different polls were not compared, so they do not count as agreeing.
    let all_agree = comparisons.len() <= 1 && comparisons.iter().all(VersionedEpoch::agree);
    out.check(all_agree);
    out.result(&CompareReport {
        agree: out.exit == Exit::Ok,
        commands: NextCommands::new(&comparisons, &inputs.reports, &args.read),
        polls,
        inputs: inputs.reports,
        unusable: inputs.unusable,
        epochs: comparisons,
    })
}

/// Divides the inputs into polls, the largest first. Warns of inputs that cannot vote together.
fn divide_into_polls(
    participants: Vec<Participant>,
    fingerprints: &[VersionedFingerprint],
    out: &mut Output,
) -> Polls {
    let have_same_rows = |a, b| {
        // Inputs with equal rows form one group. The epoch and the majority do not matter for that.
        let comparison = compare_counting(fingerprints, None, &[a, b], |_| false);
        comparison.vote.groups.len() == 1
    };
    let mut polls = Polls::new(participants, have_same_rows);
    polls.all.sort_by_key(|poll| Reverse(poll.members.len()));

    out.warn_all(
        polls
            .separations
            .iter()
            .map(|separation| &separation.reason),
    );
    out.warn_all(polls.describe_chunks());
    polls
}

/// Prints how the votes were counted, and which header fields were not compared because an input
/// lacks them.
fn print_remarks(
    comparisons: &[VersionedEpoch],
    polls: &Polls,
    inputs: &[InputReport],
    out: &mut Output,
) {
    for comparison in comparisons {
        count(polls, &comparison.vote).print_remarks(out);
        // If the format versions differ, the inputs that have marks vote on the marks separately.
        if let Some(vote_on_marks) = &comparison.marks {
            count(polls, vote_on_marks).print_remarks(out);
        }
    }

    for comparison in comparisons {
        for Unsaid { input, fields } in &comparison.unsaid {
            note_not_compared(&inputs[*input].path, fields, out);
        }
    }
}
