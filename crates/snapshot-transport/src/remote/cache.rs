//! Bypasses the HTTP caches between this machine and a store. A store's files can be replaced under
//! the same name, so a cached copy may be stale.
//!
//! The header `Cache-Control: no-cache` is the standard way, but most CDNs ignore it in a request.
//! They do cache each query string separately, so a random query bypasses them.

use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use reqwest::header::{AGE, CACHE_CONTROL, PRAGMA};
use reqwest::{RequestBuilder, Response};
use url::Url;

/// The start of the query that bypasses a cache.
const BYPASS_QUERY_PREFIX: &str = "nocache=";

/// Which copy of a file a request accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// Any copy. This suits snapshots, which are large, and are verified after the download.
    #[default]
    Cached,
    /// A copy that the cache has checked with the store, provided that the cache obeys `no-cache`.
    Revalidated,
    /// The store's current file. The request has this random number in its query, so that no cache
    /// has seen the URL.
    Bypassing(u64),
}

impl Freshness {
    pub(super) fn bypassing() -> Self {
        let random_nonce = RandomState::new().hash_one(0);
        Self::Bypassing(random_nonce)
    }

    /// Adds the random query to `url` if caches are to be bypassed. An existing query is not
    /// changed, because the URL may be signed.
    pub(super) fn add_bypass_query(self, url: &mut Url) {
        if let Self::Bypassing(nonce) = self
            && url.query().is_none()
        {
            url.set_query(Some(&format!("{BYPASS_QUERY_PREFIX}{nonce:016x}")));
        }
    }

    pub(super) fn add_cache_headers(self, request: RequestBuilder) -> RequestBuilder {
        if self == Self::Cached {
            return request;
        }
        request
            .header(CACHE_CONTROL, "no-cache")
            .header(PRAGMA, "no-cache")
    }
}

/// Removes the query that bypasses a cache, which a redirect may have passed on.
pub(super) fn remove_bypass_query(url: &mut Url) {
    if url
        .query()
        .is_some_and(|query| query.starts_with(BYPASS_QUERY_PREFIX))
    {
        url.set_query(None);
    }
}

/// How long a cache has held `response`, according to its `Age` header. Zero if that header is
/// missing or invalid.
pub(super) fn age(response: &Response) -> Duration {
    let header = response.headers().get(AGE);
    let seconds = header.and_then(|age| age.to_str().ok()?.trim().parse().ok());
    Duration::from_secs(seconds.unwrap_or(0))
}
