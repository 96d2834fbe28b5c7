//! Asks sources again for a snapshot, if their failure may not have been their own.

use super::interface::{FetchError, are_permanent};
use super::session::Session;

impl Session<'_> {
    /// Calls `deliver`, and calls it again if it may have failed because of a cache: after a
    /// repair, a store has another snapshot under the same name.
    pub(super) fn despite_caches<T>(
        &self,
        deliver: impl Fn() -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let first = deliver();
        if !matches!(first, Err(FetchError::Sources { .. })) {
            return first;
        }
        match self.mirrors.retry_past_caches(deliver) {
            // Only the first error has the failures of all sources.
            None | Some(Err(FetchError::Sources { .. })) => first,
            Some(second) => second,
        }
    }

    /// Calls `deliver` with all sources, and then with each source that may do better alone.
    ///
    /// One source's answers decide how all are asked: in ranges or not, and for which file. If that
    /// source then fails, the others must still get the requests that suit them.
    pub(super) fn despite_other_sources<T>(
        &self,
        deliver: impl Fn() -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        // An unverified header can make a snapshot look unfit.
        let mut error = match deliver() {
            Err(error @ (FetchError::Sources { .. } | FetchError::Unfit(_))) => error,
            result => return result,
        };

        for index in self.mirrors.worth_asking_alone() {
            let own_failures = match self.mirrors.retry_alone(index, &deliver) {
                Err(FetchError::Sources { sources, .. }) => sources,
                // This source has the snapshot, so the error must not say that none has it.
                Err(unfit @ FetchError::Unfit(_)) if is_hopeless(&error) => {
                    error = unfit;
                    continue;
                }
                Err(FetchError::Nothing { .. } | FetchError::Unfit(_)) => continue,
                result => return result,
            };
            if let FetchError::Sources { sources, .. } = &mut error {
                sources.retain(|failure| failure.source_name != self.mirrors.name(index));
                sources.extend(own_failures);
            }
        }
        Err(error)
    }
}

/// Whether `error` says that no source will deliver the snapshot, even in a later run.
fn is_hopeless(error: &FetchError) -> bool {
    matches!(error, FetchError::Sources { sources, .. } if are_permanent(sources))
}
