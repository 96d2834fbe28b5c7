//! `prune`: removes old snapshots from the store to which they were published.

use std::num::NonZeroUsize;

use clap::Args;
use serde_json::json;
use snapshot_format::Epoch;
use snapshot_transport::{
    Catalog, Location, Pruned, StoreError, has_newer_file, prune_all_possible,
};

use crate::args::positive;
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{location, with_store};
use crate::interrupt;
use crate::output::{Escaped, Output, joined};

pub(crate) const HELP: &str = with_exit_codes!(
    "Keeps the newest --keep snapshots, and verifies the newest before it removes any. A certified \
     snapshot stays until all its signers have signed a newer one. In format version 1, the newest \
     snapshot with a list of invalid blobs stays too. To keep another epoch, create a file named \
     PIN in its directory. Epochs that were published out of order, as after a network reset, are \
     kept until a new highest epoch is published.\n",
    "\n",
    "If the command is interrupted, run it again: it removes the remaining files.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot prune /srv/snapshots --keep 5 --dry-run\n",
    "  touch /srv/snapshots/11/PIN\n",
    "  blob-snapshot prune /srv/snapshots --keep 5"
);

#[derive(Debug, Args)]
pub(crate) struct PruneArgs {
    /// Directory or bucket to which the snapshots were published
    #[arg(value_name = "LOCATION", value_parser = location(), in_short_help())]
    location: Location,
    /// Number of newest snapshots to keep
    #[arg(long, value_name = "N", value_parser = positive::<NonZeroUsize>)]
    #[arg(in_short_help())]
    keep: NonZeroUsize,
    /// Print what would be removed, without removing it
    #[arg(long, in_short_help())]
    dry_run: bool,
}

struct Outcome {
    pruned: Pruned,
    /// The errors of the epochs that could not be removed.
    errors: Vec<StoreError>,
    /// The store's index of its snapshots, after pruning.
    catalog: Catalog,
    /// The remaining epochs that have a file which newer software wrote.
    from_newer_software: Vec<Epoch>,
}

pub(crate) fn run(args: &PruneArgs, out: &mut Output) -> Result<()> {
    interrupt::clean_up_on_signals();
    let Outcome {
        pruned,
        errors,
        catalog,
        from_newer_software,
    } = prune(args, out)?;

    if !from_newer_software.is_empty() {
        out.warn(format_args!(
            "keeping epochs with files that newer software wrote: {}; use a newer version of this \
             program to prune them",
            joined(from_newer_software, ", ")
        ));
    }
    warn_of_kept_epochs(&args.location, &pruned, &catalog, out);
    print_epochs(args, &pruned, !errors.is_empty(), out)?;
    for error in errors {
        out.failed(&CliError::store(&args.location, error));
    }

    let removed: Vec<_> = pruned
        .removed
        .iter()
        .map(|(epoch, files)| json!({ "epoch": epoch, "files": files }))
        .collect();
    out.json_result(&json!({
        "location": args.location.to_string(),
        "dry_run": args.dry_run,
        "removed": removed,
        "kept": pruned.kept,
    }))
}

fn prune(args: &PruneArgs, out: &mut Output) -> Result<Outcome> {
    with_store(&args.location, out, |store| {
        let (pruned, errors) = prune_all_possible(store, args.keep, args.dry_run)?;
        let catalog = store.catalog()?;
        let mut from_newer_software = pruned.kept.clone();
        // A read error is ignored here, because `errors` already reports an unreadable epoch.
        from_newer_software
            .retain(|epoch| has_newer_file(store, &catalog, *epoch).unwrap_or(false));
        Ok(Outcome {
            pruned,
            errors,
            catalog,
            from_newer_software,
        })
    })
}

/// Warns of epochs that are incomplete, corrupt or out of order.
fn warn_of_kept_epochs(location: &Location, pruned: &Pruned, catalog: &Catalog, out: &mut Output) {
    let location = Escaped(location);
    for epoch in &pruned.incomplete {
        out.warn(format_args!(
            "epoch {epoch} in {location} is incomplete: publish it again"
        ));
    }
    for epoch in &pruned.damaged {
        out.warn(format_args!(
            "the snapshot of epoch {epoch} in {location} is corrupt: delete its .bin file, and \
             publish it again"
        ));
    }

    let out_of_order = catalog
        .out_of_order()
        .filter(|epoch| pruned.kept.contains(epoch));
    let out_of_order = joined(out_of_order, ", ");
    if !out_of_order.is_empty() {
        out.warn(format_args!(
            "keeping epochs that were published out of order: {out_of_order}; if the network was \
             reset, publish to a new, empty store"
        ));
    }
}

/// Prints the removed epochs, and then the kept epochs.
fn print_epochs(
    args: &PruneArgs,
    pruned: &Pruned,
    has_errors: bool,
    out: &mut Output,
) -> Result<()> {
    let location = Escaped(&args.location);
    let verb = if args.dry_run {
        "would remove"
    } else {
        "removed"
    };
    for (epoch, files) in &pruned.removed {
        out.line(format_args!("{verb} epoch {epoch}: {}", files.join(", ")))?;
    }
    if pruned.removed.is_empty() && !has_errors {
        out.line(format_args!("{location}: nothing to remove"))?;
    }

    if pruned.kept.is_empty() {
        out.line(format_args!("{location} has no snapshots"))?;
    } else {
        let kept = joined(&pruned.kept, ", ");
        let plural = if pruned.kept.len() == 1 { "" } else { "s" };
        out.line(format_args!("{location} keeps epoch{plural} {kept}"))?;
    }
    Ok(())
}
