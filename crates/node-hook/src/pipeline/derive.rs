//! Computes the values that are *derived* from a finished checkpoint or snapshot (an *artifact*).
//!
//! These are the content digest and, for a snapshot, its blob ID and *attestation*: the node's
//! signed statement about the file. The work runs in the background. No epoch boundary waits for
//! it, and a newer artifact cancels it.

use std::sync::Arc;
use std::time::Instant;

use snapshot_file::naming::ArtifactName;

use super::Pipeline;
use crate::artifacts::{Summary, Work};
use crate::boundary::Stage;
use crate::error::HookError;
use crate::panics;
use crate::report;
use crate::scheduler::Token;
#[cfg(feature = "blob-id")]
use crate::{artifacts::snapshot_name, blob_id::BlobIds, panics::lock};

impl Pipeline {
    /// Starts deriving the values of the artifact `name`. `snapshot` is `None` for a checkpoint.
    pub(crate) fn derive(self: &Arc<Self>, name: ArtifactName, snapshot: Option<Summary>) {
        // Failures of the job as a whole are counted under its first enabled stage.
        let first_stage = if self.config.content_digest {
            Stage::Content
        } else if self.config.blob_id {
            Stage::BlobId
        } else {
            return;
        };

        let this = Arc::clone(self);
        let started = self.scheduler.derive(move |token| {
            this.count_panic(first_stage, || {
                this.derive_all(first_stage, name, snapshot, token);
            });
        });
        if let Err(error) = started {
            self.report.failed(first_stage, &error);
        }
    }

    fn derive_all(
        &self,
        first_stage: Stage,
        name: ArtifactName,
        snapshot: Option<Summary>,
        token: &Token,
    ) {
        // `check` blocks while other jobs work on files, and fails if this job is cancelled. It
        // comes before the attempt, so that a crash in those jobs is not blamed on this job.
        if token.progress().check().is_err() {
            return;
        }
        // A crash is counted if the process ends while `attempt` exists. After two crashes, the
        // artifact is no longer read.
        let attempt = match self.artifacts.begin_attempt(name.epoch, Work::Produce) {
            Ok(attempt) => attempt,
            Err(crashed @ HookError::Crashed { .. }) => return report::left_unread(name, &crashed),
            Err(error) => return self.report.failed(first_stage, &error),
        };

        let mut has_succeeded = true;
        if self.config.content_digest {
            has_succeeded &= self.derive_content_digest(name, token);
        }
        #[cfg(feature = "blob-id")]
        if let (Some(blob_ids), Some(snapshot)) = (&self.blob_ids, snapshot) {
            has_succeeded &= self.derive_blob_id(blob_ids, snapshot, token);
        }
        drop(attempt);

        // Reset the crash count once all work for the epoch is done. If the list of invalid blobs
        // is missing, work remains: the node may handle the boundary again, and write the list.
        let lacks_list = snapshot.is_some_and(|snapshot| self.artifacts.lacks_list(&snapshot));
        if has_succeeded && !lacks_list {
            self.artifacts.forget_crashes(name.epoch, Work::Produce);
        }
    }

    /// Computes and reports the content digest. Returns `true` on success.
    fn derive_content_digest(&self, name: ArtifactName, token: &Token) -> bool {
        let started = Instant::now();
        let digest = panics::caught(|| self.artifacts.content_digest(name, token));
        let has_succeeded = digest.is_ok();
        match digest {
            Ok(digest) => self.report.content_digest(name.epoch, &digest, started),
            // A newer boundary may have removed the artifact under this job, which is no failure.
            // `check` pauses until that boundary's work is done, and then shows the cancellation.
            Err(_) if token.progress().check().is_err() => {
                report::content_digest_cancelled(name.epoch);
            }
            Err(error) => {
                let error = self.disk_watch.explain(name, error);
                self.report.failed(Stage::Content, &error);
            }
        }
        has_succeeded
    }

    /// Computes and reports the blob ID, and writes an attestation if the hook has a signer.
    /// Returns `true` on success.
    #[cfg(feature = "blob-id")]
    fn derive_blob_id(&self, blob_ids: &BlobIds, snapshot: Summary, token: &Token) -> bool {
        let epoch = snapshot.header.epoch();
        let started = Instant::now();
        let mut stage = Stage::BlobId;
        let derived = panics::caught(|| {
            let metadata = blob_ids.encode(&self.artifacts, snapshot, token)?;
            let path = self.artifacts.path_of(snapshot_name(epoch));
            self.report
                .blob_id(&snapshot, &metadata.blob_id(), &path, started);

            stage = Stage::Attest;
            let Some(attestation) = blob_ids.sign(&snapshot, &metadata, token)? else {
                return Ok(());
            };
            // Without this lock, the attestation could appear after its snapshot was removed.
            let _writing = lock(&self.writing);
            if token.is_cancelled() {
                return Err(HookError::Stopped);
            }
            self.artifacts
                .write_attestation(epoch, &attestation.to_json())?;
            report::attestation(epoch, &attestation.public_key);
            Ok(())
        });

        let has_succeeded = derived.is_ok();
        match derived.map_err(|error| token.cancellation_or(error)) {
            Ok(()) => {}
            Err(HookError::Stopped) => report::blob_id_cancelled(epoch),
            // The node's own snapshot writer has replaced the hook's file. That happens if the
            // writer started before the hook's file existed.
            Err(HookError::OtherWriter(_)) => self.report_other_writer(),
            Err(error) => self.report.failed(stage, &error),
        }
        has_succeeded
    }
}
