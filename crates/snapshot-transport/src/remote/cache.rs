//! Gets past the HTTP caches between this machine and a store, whose files change under one name.
//!
//! The header `Cache-Control: no-cache` is the standard way, but most CDNs ignore it in a request.
//! They do treat a URL with another query as another file.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use reqwest::header::{AGE, CACHE_CONTROL, PRAGMA};
use reqwest::{RequestBuilder, Response};
use url::Url;

/// The start of the query that bypasses a cache.
const BYPASS: &str = "nocache=";

/// Which copy of a file a request accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Any copy. A snapshot is large, and is verified afterwards.
    #[default]
    Cached,
    /// A copy that the cache has checked with the store, if it obeys the request.
    Revalidated,
    /// The store's own file, requested with a query that no cache has seen.
    Bypassing(u64),
}

impl Freshness {
    pub(super) fn bypassing() -> Self {
        Self::Bypassing(RandomState::new().hash_one(0))
    }

    /// Adds the query. A URL that has one stays as it is, because a signature may cover it.
    pub(super) fn mark_url(self, url: &mut Url) {
        if let Self::Bypassing(nonce) = self
            && url.query().is_none()
        {
            url.set_query(Some(&format!("{BYPASS}{nonce:016x}")));
        }
    }

    pub(super) fn mark_request(self, request: RequestBuilder) -> RequestBuilder {
        if self == Self::Cached {
            return request;
        }
        request
            .header(CACHE_CONTROL, "no-cache")
            .header(PRAGMA, "no-cache")
    }
}

/// Removes the query that bypasses a cache, which a redirect may have passed on.
pub(super) fn unmark_url(url: &mut Url) {
    if url.query().is_some_and(|query| query.starts_with(BYPASS)) {
        url.set_query(None);
    }
}

/// How long a cache has held `response`, if it says so.
pub(super) fn age(response: &Response) -> Duration {
    let header = response.headers().get(AGE);
    let seconds = header.and_then(|age| age.to_str().ok()?.trim().parse().ok());
    Duration::from_secs(seconds.unwrap_or(0))
}
