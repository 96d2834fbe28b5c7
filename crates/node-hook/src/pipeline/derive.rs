//! The last step of the pipeline: the content digest of an artifact and, for a snapshot, its blob
//! ID and attestation. No boundary waits for these, and a newer artifact cancels them.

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
    /// Starts deriving the values of the artifact `name`, which is `snapshot` or a checkpoint.
    pub(crate) fn derive(self: &Arc<Self>, name: ArtifactName, snapshot: Option<Summary>) {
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
        // `check` pauses until the work on files is done, so a crash in that work is not blamed on
        // this job.
        if token.progress().check().is_err() {
            return;
        }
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

        // This was the epoch's last work, unless a replayed boundary can still write the list.
        let lacks_list = snapshot.is_some_and(|snapshot| self.artifacts.lacks_list(&snapshot));
        if has_succeeded && !lacks_list {
            self.artifacts.forget_crashes(name.epoch, Work::Produce);
        }
    }

    /// Returns whether it has succeeded.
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

    /// Returns whether it has succeeded.
    #[cfg(feature = "blob-id")]
    fn derive_blob_id(&self, blob_ids: &BlobIds, snapshot: Summary, token: &Token) -> bool {
        let (epoch, started) = (snapshot.header.epoch(), Instant::now());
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
        match derived.map_err(|error| token.or(error)) {
            Ok(()) => {}
            Err(HookError::Stopped) => report::blob_id_cancelled(epoch),
            // The node's own writer replaces the hook's file if it started before that file
            // existed.
            Err(HookError::OtherWriter(_)) => self.report_other_writer(),
            Err(error) => self.report.failed(stage, &error),
        }
        has_succeeded
    }
}
