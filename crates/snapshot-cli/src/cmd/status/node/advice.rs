//! Says what to do if the node's snapshots cannot be listed.

use std::io::{self, ErrorKind};
use std::path::Path;

use crate::advice::command_line::{as_owner_of, quoted_command};
use crate::advice::file_kind::FileKind;
use crate::cmd::status::args::StatusArgs;
use crate::cmd::status::facts::Facts;
use crate::error::{CliError, FailureKind};
use crate::input::location_options;

pub(super) fn unreadable(
    dir: &Path,
    args: &StatusArgs,
    facts: &Facts,
    error: io::Error,
) -> CliError {
    // If the directory was emptied or hidden under a running node, `bootstrap` is the wrong advice.
    #[cfg(feature = "database")]
    if let Err(error) = crate::input::NodeDatabase::require_open_files(&args.installation.db) {
        return error;
    }

    let advice = if error.kind() == ErrorKind::NotFound && args.snapshot_dir.is_none() {
        format!(
            "check storage_path and that the disk is mounted; on a new disk, {}",
            recovery_advice(args, facts)
        )
    } else {
        "pass the directory blob_info_snapshots in the node's storage path, and run as the node's \
         user"
            .to_owned()
    };
    CliError::new(FailureKind::Snapshot, error)
        .context(format!("cannot read the snapshots in {}", dir.display()))
        .advise(advice)
        .expecting(dir, FileKind::Directory)
}

/// How to create the database on a new disk, with a proof that is available to this operator.
fn recovery_advice(args: &StatusArgs, facts: &Facts) -> String {
    let options = args.installation.chain.as_options() + &args.db_option();
    let program = as_owner_of(Some(&args.installation.db));
    let bootstrap = |proof: &str| quoted_command(&format!("{program} bootstrap{options}{proof}"));
    let mirrors = location_options("--from", &args.from);
    if !args.installation.peers.is_empty() || args.installation.peers_file.is_refused() {
        let peers = args.bootstrap_peer_options(&args.installation.peers);
        let command = bootstrap(&format!("{peers}{mirrors}"));
        return format!("run {command}, or see docs/recovery.md");
    }

    let chain = facts.chain.as_ref();
    if chain.is_some_and(|chain| chain.last_certified_epoch.is_some()) {
        let command = bootstrap(&format!(" --certified{mirrors}"));
        return format!("run {command}, or see docs/recovery.md");
    }
    format!(
        "run {}; to use peers instead, {}",
        bootstrap(" --answers ANSWERS"),
        args.installation.peers_file.how_to_name_peers()
    )
}
