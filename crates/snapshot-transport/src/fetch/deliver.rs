//! Gets one candidate into its file.
//!
//! If the file is that blob already, nothing is downloaded. Otherwise the blob is downloaded to
//! `<path>.part`, checked by the caller, and renamed into place. After a failure, the partial file
//! stays if the next run can use it.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use snapshot_file::publish::{PublishWarning, Replace};
use snapshot_file::{Hashing, decode_versioned};
use snapshot_trust::BlobMetadata;

use super::interface::{FetchError, Fetched};
use super::part::Part;
use super::select::Candidate;
use super::session::{Arrived, Identity, Session};

impl Session<'_> {
    /// Downloads a blob into `part`: by rows if that is possible, and otherwise as a whole.
    pub(super) fn arrive(
        &self,
        candidate: &Candidate,
        metadata: Option<&BlobMetadata>,
        part: &Part,
    ) -> Result<Arrived, FetchError> {
        let Some(metadata) = metadata else {
            return self.arrive_as_whole(candidate, None, part);
        };
        if self.serves_ranges(candidate)? {
            return self.arrive_by_rows(candidate, metadata, part);
        }

        // The metadata proves the number of shards, which the caller may have assumed.
        let mut candidate = candidate.clone();
        candidate.shards = metadata.shards();
        self.arrive_as_whole(&candidate, Some(metadata.length()), part)
    }

    /// Fetches a blob to the file at `path`, unless it is there already. Calls `finish` before the
    /// file is renamed into place, and returns its result with the warnings of the rename.
    pub(super) fn deliver<T>(
        &self,
        candidate: &Candidate,
        path: &Path,
        replace: Replace,
        finish: impl FnOnce(Arrived) -> Result<T, FetchError>,
    ) -> Result<(T, Vec<PublishWarning>), FetchError> {
        let metadata = self.metadata(candidate)?;
        if let Some(existing) = self.find_existing(candidate, metadata.as_ref(), path)? {
            return Ok((finish(existing)?, Vec::new()));
        }

        // Dropping `part` removes its file, unless it is kept or committed.
        let part = Part::open(path, replace)?;
        let arrived = match self.arrive(candidate, metadata.as_ref(), &part) {
            Ok(arrived) => arrived,
            Err(error) => {
                // The next run continues with the bytes that have arrived. Those may be from an
                // attempt at a newer snapshot.
                let is_refused = matches!(error, FetchError::Unfit(_));
                let has_useful_bytes = self.progress.done() > 0 && !is_refused;
                if has_useful_bytes || part.leftover > 0 {
                    part.abandon();
                }
                return Err(error);
            }
        };

        let finished = match finish(arrived) {
            Ok(finished) => finished,
            Err(error) => {
                // The next run can use the complete download, unless it is not a valid snapshot.
                if !matches!(error, FetchError::Unsound { .. }) {
                    part.keep();
                }
                return Err(error);
            }
        };

        if self.options.keep_partial {
            part.keep();
            return Ok((finished, Vec::new()));
        }
        let warnings = part.commit()?;
        Ok((finished, warnings))
    }

    /// Checks whether the file at `path` is the blob already: an earlier run may have been killed
    /// after it had renamed the file into place.
    fn find_existing(
        &self,
        candidate: &Candidate,
        metadata: Option<&BlobMetadata>,
        path: &Path,
    ) -> Result<Option<Arrived>, FetchError> {
        let Ok(existing) = fs::metadata(path) else {
            return Ok(None);
        };
        let size = existing.len();
        let has_other_size = metadata.is_some_and(|metadata| metadata.length() != size);
        if !existing.is_file() || has_other_size {
            return Ok(None);
        }
        // Unreadable counts as absent: replacing it will report the missing permission.
        let Ok(file) = File::open(path) else {
            return Ok(None);
        };

        let shards = metadata.map_or(candidate.shards, BlobMetadata::shards);
        let Identity::Expected(prefix) = self.identify(candidate, &file, shards, path)? else {
            return Ok(None);
        };

        let found = self.announce(candidate, &prefix, size, metadata.is_some())?;
        Ok(Some(Arrived {
            found,
            prefix,
            resumed: size,
            sources: Vec::new(),
        }))
    }

    /// Decodes all of a verified blob, which shows whether it is a valid snapshot.
    pub(super) fn decode(&self, arrived: Arrived) -> Result<Fetched, FetchError> {
        self.enter("verifying", arrived.found.size);
        let reader = arrived.prefix.reader();
        let decoded = decode_versioned(reader, Hashing::FileAndContent, self.progress, |_| {});
        let summary = match decoded {
            Ok(summary) => summary,
            Err(error) if error.is_verdict() => {
                return Err(FetchError::unsound(arrived.found.blob_id, error));
            }
            Err(error) => return Err(io::Error::other(error).into()),
        };

        Ok(Fetched {
            found: arrived.found,
            summary: summary.base,
            marks: summary.marks,
            summary_versioned: summary,
            resumed: arrived.resumed,
            sources: arrived.sources,
            warnings: Vec::new(),
        })
    }
}
