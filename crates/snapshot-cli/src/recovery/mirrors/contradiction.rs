//! Keeps `bootstrap` from installing a snapshot if the chain has certified another for its epoch.
//!
//! The two can disagree only if the command line gives a blob ID or a certificate. The chain
//! has the blob ID of a counted file, for the network's number of shards. A blob ID for another
//! framing or number of shards differs even if the rows are right.

use std::path::Path;

use snapshot_format::{BlobId, Epoch, Framing};
use snapshot_transport::{Found, Proof};
use snapshot_trust::ShardCount;

use super::Mirrors;
use crate::error::{CliError, Result};
use crate::input::Summary;
use crate::input::artifacts::counted_blob_id;
use crate::recovery::plan::Authority;

impl Mirrors {
    /// Fails if `found` is a counted file, and not the certified one. This needs only its header.
    pub(crate) fn require_uncontradicted(&self, found: &Found) -> Result<()> {
        let epoch = found.header.epoch();
        if found.header.framing() == Framing::Counted
            && let Some((certified, _shards)) = self.comparable_certification(epoch)
            && certified != found.blob_id
        {
            return Err(contradiction(epoch, certified));
        }
        Ok(())
    }

    /// Fails if the downloaded `file` is sealed, and its counted form is not the certified file.
    pub(crate) fn require_uncontradicted_rows(&self, file: &Path, summary: &Summary) -> Result<()> {
        let epoch = summary.header.epoch();
        if summary.header.framing() == Framing::Sealed
            && let Some((certified, shards)) = self.comparable_certification(epoch)
            && let Some(counted) = counted_blob_id(file, summary, shards, self.meter)?
            && certified != counted
        {
            return Err(contradiction(epoch, certified));
        }
        Ok(())
    }

    /// The certified blob ID of `epoch` and its number of shards, if the command line gives a proof
    /// for the same number.
    fn comparable_certification(&self, epoch: Epoch) -> Option<(BlobId, ShardCount)> {
        let shards_of_proof = match &self.plan_options.authority {
            Authority::Given(Proof::BlobId { shards, .. }) => shards.get(),
            Authority::Given(Proof::Certificate { committees, .. }) => {
                let mut committees = committees.iter();
                let signers = committees.find(|committee| committee.epoch() == epoch)?;
                signers.n_shards()
            }
            _ => return None,
        };
        let shards = self.chain()?.shards;
        if shards.get() != shards_of_proof {
            return None;
        }
        Some((self.certified_blob_id(epoch)?, shards))
    }
}

fn contradiction(epoch: Epoch, certified: BlobId) -> CliError {
    let message = format!(
        "nothing was installed: the chain has certified another snapshot for epoch {epoch}, with \
         blob ID {certified}"
    );
    CliError::unexpected(message).advise(
        "use --certified as the proof; to overrule the chain, download the snapshot with `fetch`, \
         and install it with `restore`",
    )
}
