//! Retries a failed download if the sources, the stores and servers that were asked for the
//! snapshot, may not be at fault. The cause may be a stale HTTP cache, or another source's answers.
//!
//! Two errors lead to a retry. [`FetchError::Sources`] means that no source delivered the snapshot.
//! [`FetchError::Unfit`] means that its header is unacceptable, for example because of its epoch.

use super::interface::{FetchError, are_permanent};
use super::session::Session;

impl Session<'_> {
    /// Calls `download`. If that fails and a cache may be stale, calls it again, bypassing the
    /// cache. A cache can be stale because a repaired node publishes a new snapshot under the same
    /// name.
    pub(super) fn despite_caches<T>(
        &self,
        download: impl Fn() -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let first = download();
        if !matches!(first, Err(FetchError::Sources { .. })) {
            return first;
        }
        match self.mirrors.retry_bypassing_caches(download) {
            // Only the first error has the failures of all sources.
            None | Some(Err(FetchError::Sources { .. })) => first,
            Some(second) => second,
        }
    }

    /// Calls `download` with all sources. If that fails, calls it again for each source that may
    /// succeed on its own.
    ///
    /// In the first attempt, one source's answers can decide which file name all sources are asked
    /// for, and whether in byte ranges. Another source may have the snapshot, but under a different
    /// name or without support for ranges.
    pub(super) fn despite_other_sources<T>(
        &self,
        download: impl Fn() -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        // `Unfit` is retried too, because it may rest on an unverified header from a bad source.
        let mut error = match download() {
            Err(error @ (FetchError::Sources { .. } | FetchError::Unfit(_))) => error,
            result => return result,
        };

        for index in self.mirrors.worth_asking_alone() {
            let new_failures = match self.mirrors.retry_alone(index, &download) {
                Err(FetchError::Sources { sources, .. }) => sources,
                // This source has the snapshot, although it is unusable. Report that instead of an
                // error that says that no source has it.
                Err(unfit @ FetchError::Unfit(_)) if all_failed_permanently(&error) => {
                    error = unfit;
                    continue;
                }
                Err(FetchError::Nothing { .. } | FetchError::Unfit(_)) => continue,
                result => return result,
            };

            // Replace the failure of this source in the first attempt with its new failure.
            if let FetchError::Sources { sources, .. } = &mut error {
                sources.retain(|failure| failure.source_name != self.mirrors.name(index));
                sources.extend(new_failures);
            }
        }
        Err(error)
    }
}

/// Whether `error` says that no source will deliver the snapshot, even in a later run.
fn all_failed_permanently(error: &FetchError) -> bool {
    matches!(error, FetchError::Sources { sources, .. } if are_permanent(sources))
}
