//! Checks a file against a trusted source: an expected blob ID, the chain, or a *certificate*,
//! which is a statement about the file that enough nodes have signed.

use std::path::Path;

use snapshot_file::statement_versioned;
use snapshot_format::{BlobId, Framing, InvalidBlobs};
use snapshot_trust::chain::SnapshotState;
use snapshot_trust::{BlobMetadata, InvalidBlobsStatement, ShardCount, Statement};

use super::documents::unusable;
use crate::advice::hint::{Advice, advice_on_shards};
use crate::advice::verbatim::suggested;
use crate::error::{CliError, Result};
use crate::input::event_window::EventWindow;
use crate::input::{
    LIST_DIGEST, Summary, list_instead_of_snapshot, mismatch, snapshot_instead_of_list,
};
use crate::output::joined;

/// The advice for a sealed file, whose blob ID differs from a node's even if the rows are the same.
const ADVICE_IF_SEALED: &str = "nodes certify the counted file, and log its blob ID: convert this \
    sealed file first, see `blob-snapshot convert --help`";

/// The properties that the trusted sources require of a file.
#[derive(Clone, Debug)]
pub(crate) struct RequiredBlob {
    /// The blob ID that the command line expects.
    pub(super) blob_id: Option<BlobId>,
    /// The statement in the certificate of a snapshot.
    pub(super) certified: Option<Statement>,
    /// The statement in the certificate of a list of invalid blobs.
    pub(super) certified_list: Option<InvalidBlobsStatement>,
    pub(super) chain: Option<ChainRequirement>,
    /// The number of shards that blob IDs are for.
    pub(crate) shards: ShardCount,
}

/// The snapshots that the chain has certified.
#[derive(Clone, Debug)]
pub(super) struct ChainRequirement {
    pub(super) snapshots: SnapshotState,
    /// The current epoch, and for how many epochs the network keeps events.
    pub(super) window: EventWindow,
    /// The command-line options that select this chain, to repeat in a suggested command.
    pub(super) options: String,
}

impl RequiredBlob {
    /// A requirement that every file meets, until its fields are set.
    pub(super) const fn empty(shards: ShardCount) -> Self {
        Self {
            blob_id: None,
            certified: None,
            certified_list: None,
            chain: None,
            shards,
        }
    }

    /// The chain's current epoch and certified snapshots, if the requirement comes from the chain.
    pub(crate) fn chain(&self) -> Option<(EventWindow, &SnapshotState)> {
        let chain = self.chain.as_ref()?;
        Some((chain.window, &chain.snapshots))
    }

    /// The ways in which the snapshot called `name` fails to meet the requirement.
    pub(crate) fn differences(
        &self,
        name: &str,
        summary: &Summary,
        metadata: &BlobMetadata,
    ) -> Vec<CliError> {
        let mut differences = Vec::new();
        if self.certified_list.is_some() {
            differences.push(snapshot_instead_of_list(name));
        }

        if let Some(error) = mismatch(name, "blob ID", self.blob_id, metadata.blob_id()) {
            let (on_framing, advice) = match summary.header.framing() {
                Framing::Sealed => (ADVICE_IF_SEALED, "or check the blob ID and its epoch"),
                Framing::Counted => ("", "check the blob ID and its epoch, or get the file again"),
            };
            // A wrong number of shards also changes the blob ID. A certificate rules that cause
            // out, because it states the number.
            let advice = match self.certified {
                Some(_) => advice.to_owned(),
                None => advice_on_shards(self.shards, advice),
            };
            differences.push(error.advise(Advice::from(on_framing).and(advice)));
        }

        if let Some(certified) = self.certified {
            let actual = statement_versioned(certified.network, summary, metadata);
            let fields = joined(certified.differences(&actual), "; ");
            if !fields.is_empty() {
                let message = format!("{name} is not the certified file: {fields}");
                differences.push(CliError::unexpected(message));
            }
        }

        if let Some(chain) = &self.chain {
            differences.extend(chain.difference(name, summary, metadata.blob_id()));
        }
        differences
    }

    /// The error if the list of invalid blobs called `name` fails to meet the requirement.
    pub(crate) fn list_difference(&self, name: &str, list: &InvalidBlobs) -> Option<CliError> {
        match &self.certified_list {
            Some(certified) => list_mismatch(name, certified, list),
            None => Some(list_instead_of_snapshot(name)),
        }
    }
}

impl ChainRequirement {
    /// The error if `blob_id` is not the certified blob ID of the snapshot's epoch.
    fn difference(&self, name: &str, summary: &Summary, blob_id: BlobId) -> Option<CliError> {
        let epoch = summary.header.epoch();
        let cause = match self.snapshots.certified_in(epoch) {
            Some(certified) if certified.blob_id == blob_id => return None,
            Some(certified) => format!(
                "its blob ID is {blob_id}, but the chain has {} for epoch {epoch}",
                certified.blob_id
            ),
            None => format!(
                "the chain has certified no snapshot of epoch {epoch}; it last certified epoch {}",
                // The list is not empty: `ChainArgs::certified` rejects a chain without snapshots.
                self.snapshots.certified.last()?.epoch
            ),
        };

        let options = &self.options;
        let advice = match summary.header.framing() {
            Framing::Sealed => ADVICE_IF_SEALED.to_owned(),
            Framing::Counted => format!(
                "download the newest certified snapshot with {}",
                suggested(&format!(
                    "blob-snapshot fetch --certified{options} -o certified.bin"
                ))
            ),
        };
        Some(CliError::unexpected(format!("{name} is not certified: {cause}")).advise(advice))
    }
}

/// The number of shards in the `statement` of the certificate at `path`.
pub(super) fn shards_of(statement: &Statement, path: &Path) -> Result<ShardCount> {
    ShardCount::new(statement.n_shards).map_err(|error| unusable(path, error))
}

/// The error if `list` is not the `certified` list.
pub(super) fn list_mismatch(
    name: &str,
    certified: &InvalidBlobsStatement,
    list: &InvalidBlobs,
) -> Option<CliError> {
    if let Some(error) = mismatch(name, "epoch", Some(certified.epoch), list.epoch()) {
        return Some(error);
    }
    mismatch(
        name,
        LIST_DIGEST,
        Some(certified.invalid_blobs),
        list.digest(),
    )
}
