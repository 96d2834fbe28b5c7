//! Reads from a web server or an aggregator of Walrus, and copes with what proxies and caches do to answers.

use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use reqwest::header::{ACCEPT_ENCODING, CONTENT_RANGE, LOCATION, RANGE};
use reqwest::{Client, Response, StatusCode};
use tokio::sync::Mutex;
use tokio::time::timeout;
use url::{Position, Url};

use super::answer::{Encoding, Part, Stream};
use super::cache::{self, Freshness};
use super::error::{Asked, SourceError};
use super::{Role, is_blob};
use crate::catalog::CATALOG;
use crate::location::{Location, is_authenticated};
use crate::net::{self, Obstacle, retry_after};
use crate::secrets::Secrets;

/// How long an aggregator may take to start its answer. Behind a cold cache, it first rebuilds the whole blob: about 30
/// seconds for 130 MB.
const AGGREGATOR_START: Duration = Duration::from_secs(300);

/// How long an aggregator may pause within an answer. A cache may be fetching its next slice.
const AGGREGATOR_SILENCE: Duration = Duration::from_secs(90);

/// No shorter range is requested after `BLOB_TOO_LARGE`. The limit counts whole slivers, and none is this short.
const MIN_RANGE: u64 = 1 << 10;

const MAX_REDIRECTS: usize = 10;

/// A peer's catalog that a cache has held for longer is rejected. Peers publish every hour.
const MAX_CATALOG_AGE: Duration = Duration::from_secs(60 * 60);

/// The client for the files under one address.
pub(crate) struct Http {
    client: Client,
    base: Url,
    /// The address with `http://`, for the advice to servers without encryption.
    plain: String,
    role: Role,
    /// Which copies of a snapshot are accepted.
    freshness: Cell<Freshness>,
    /// Whether an answer is believed because of its channel, which no redirect may then weaken.
    is_believed: bool,
    /// The URL that last sent the catalog, if a redirect led there.
    redirected_catalog: RefCell<Option<Url>>,
    /// The longest range that is requested, in bytes. It shrinks to fit an aggregator's `--max-blob-size`.
    max_range: Cell<u64>,
    /// The blob that an aggregator last sent. Requests for another blob take turns, because each would fill a cold cache.
    warm: Mutex<String>,
}

impl Http {
    /// Makes a client for the files under `base`, the address in `location`.
    pub(super) fn new(location: &Location, base: &Url, role: Role) -> Result<Self, SourceError> {
        let is_believed = role == Role::Peer && is_authenticated(base);
        let mut options = net::options();
        if role == Role::Peer {
            options = options.dns_resolver(net::BlockingResolver);
        }
        if is_believed && base.scheme() == "http" {
            // The answer is believed because it never leaves this machine.
            options = options.no_proxy();
        }
        Ok(Self {
            client: net::client(options).map_err(|error| SourceError::Open(error.into()))?,
            base: base.clone(),
            plain: location.to_string().replacen("https://", "http://", 1),
            role,
            freshness: Cell::default(),
            is_believed,
            redirected_catalog: RefCell::default(),
            max_range: Cell::new(u64::MAX),
            warm: Mutex::default(),
        })
    }

    /// The URL of the store that last sent the catalog, if a redirect led there.
    pub(super) fn redirected_to(&self) -> Option<Url> {
        let mut url = self.redirected_catalog.borrow().clone()?;
        // A file with another name stands for its store, because one directory may have several.
        let file = url.path().trim_end_matches('/');
        let store = file.strip_suffix(&format!("/{CATALOG}")).unwrap_or(file);
        let path = format!("{store}/");
        url.set_path(&path);
        url.set_fragment(None);
        cache::unmark_url(&mut url);
        Some(url)
    }

    /// Makes the following requests bypass caches, or use them again.
    pub(super) fn bypass_caches(&self, bypasses: bool) {
        self.freshness.set(if bypasses {
            Freshness::bypassing()
        } else {
            Freshness::Cached
        });
    }

    /// Asks for a file, or a part of it. The answer may have only the start of the part.
    pub(super) async fn get(&self, asked: &Asked) -> Result<(Part, Stream), SourceError> {
        let wanted = asked.bytes.as_ref();
        let is_beginning = wanted.is_some_and(|range| range.start == 0);
        let mut response = if is_blob(&asked.name) {
            self.send_to_aggregator(asked).await?
        } else if asked.name == CATALOG {
            self.send_for_catalog(asked).await?
        } else {
            self.send(asked, wanted).await?
        };
        // Some servers refuse a range that ends behind the end of the file. Such a file is short, so all of it is asked for.
        if is_beginning && response.status() == StatusCode::RANGE_NOT_SATISFIABLE {
            response = self.send(asked, None).await?;
        }
        if response.status() == StatusCode::BAD_REQUEST
            && self.base.scheme() == "http"
            // nginx, Apache and servers in Go name the protocol that they expect.
            && mentions(&mut response, b"HTTPS").await
        {
            let address = self.plain.replacen("http://", "https://", 1);
            let message = format!("the server only accepts TLS: use {address}");
            return Err(SourceError::Unreachable(message));
        }
        if response.status() == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            return Err(SourceError::Unreachable(net::PROXY_PASSWORD.to_owned()));
        }
        let mut encoding = Encoding::of(asked, &response)?;
        // A part of a compressed file cannot be decompressed without the beginning.
        if encoding.is_some() && response.status() == StatusCode::PARTIAL_CONTENT {
            if wanted.is_some_and(|range| range.start > 0) {
                return Err(SourceError::NoRanges(asked.clone()));
            }
            response = self.send(asked, None).await?;
            encoding = Encoding::of(asked, &response)?;
        }
        let part = accept(asked, &response, encoding.is_some())?;
        let mut stream = match is_blob(&asked.name) {
            true => body(response, AGGREGATOR_SILENCE),
            false => body(response, net::SILENCE),
        };
        if let Some(encoding) = encoding {
            stream = encoding.decode(stream).await;
        }
        Ok((part, stream))
    }

    /// Asks for the catalog, and asks again if a cache answers with an old copy.
    async fn send_for_catalog(&self, asked: &Asked) -> Result<Response, SourceError> {
        let mut response = self.send(asked, None).await?;
        if !cache::age(&response).is_zero()
            && let Ok(fresh) = self.send_as(Freshness::bypassing(), asked, None).await
            && fresh.status().is_success()
        {
            response = fresh;
        }

        // A mirror's catalog is only a hint, but a peer's is its vote.
        let age = cache::age(&response);
        if self.role == Role::Peer && age > MAX_CATALOG_AGE {
            return Err(asked.answered(format!(
                "a copy that a cache has held for {} minutes: the store's operator must exclude \
                 this file from the cache",
                age.as_secs() / 60
            )));
        }
        Ok(response)
    }

    /// Asks for a blob, and for ever shorter ranges while the aggregator answers that they are too large.
    async fn send_to_aggregator(&self, asked: &Asked) -> Result<Response, SourceError> {
        let mut turn = Some(self.warm.lock().await).filter(|warm| **warm != asked.name);
        loop {
            let shorten = |it: Range<u64>| {
                it.start..it.end.min(it.start.saturating_add(self.max_range.get()))
            };
            let wanted = asked.bytes.clone().map(shorten);
            let mut response = self.send(asked, wanted.as_ref()).await?;
            if let Some(warm) = turn.as_mut().filter(|_| response.status().is_success()) {
                warm.clone_from(&asked.name);
            }
            if !response.status().is_client_error()
                || !mentions(&mut response, b"BLOB_TOO_LARGE").await
            {
                return Ok(response);
            }
            let half = wanted.map_or(0, |range| (range.end - range.start) / 2);
            if half < MIN_RANGE {
                return Err(
                    asked.answered("BLOB_TOO_LARGE: its max-blob-size is too small for this blob")
                );
            }
            self.max_range.update(|most| most.min(half));
        }
    }

    async fn send(
        &self,
        asked: &Asked,
        wanted: Option<&Range<u64>>,
    ) -> Result<Response, SourceError> {
        // The other files of a store are small, and some of them cannot be verified.
        let is_snapshot = is_blob(&asked.name) || asked.name.ends_with(".bin");
        let freshness = match self.freshness.get() {
            Freshness::Cached if !is_snapshot => Freshness::Revalidated,
            freshness => freshness,
        };
        self.send_as(freshness, asked, wanted).await
    }

    async fn send_as(
        &self,
        freshness: Freshness,
        asked: &Asked,
        wanted: Option<&Range<u64>>,
    ) -> Result<Response, SourceError> {
        let url = self.base.join(&asked.name);
        let mut url = url.map_err(|error| SourceError::Open(error.into()))?;
        // The query can be a secret that gives access to all files under the address.
        url.set_query(self.base.query());
        freshness.mark_url(&mut url);
        let patience = match is_blob(&asked.name) {
            true => AGGREGATOR_START,
            false => net::SILENCE,
        };
        for redirects in 0..MAX_REDIRECTS {
            let mut request = self
                .client
                .get(url.clone())
                .header(ACCEPT_ENCODING, "identity");
            request = freshness.mark_request(request);
            if let Some(Range { start, end }) = wanted {
                // Aggregators refuse a range without an end.
                request = request.header(RANGE, format!("bytes={start}-{}", end.saturating_sub(1)));
            }
            let response = timeout(patience, request.send()).await;
            let response = response.map_err(|_| SourceError::Silent(asked.clone()))?;
            let response = response.map_err(|error| {
                let host = &url[Position::BeforeHost..Position::AfterPort];
                match Obstacle::find(&error, Some(url.scheme()), host, &self.plain) {
                    Some(Obstacle(message)) => SourceError::Unreachable(message),
                    None => SourceError::network(asked, error.without_url().into()),
                }
            })?;
            let Some(next) = self.redirect(&url, &response) else {
                if asked.name == CATALOG {
                    let redirected = (redirects > 0).then_some(url);
                    self.redirected_catalog.replace(redirected);
                }
                return Ok(response);
            };
            if self.reveals_secret(&next) {
                return Err(
                    asked.answered("a redirect that would send the URL's query to another host")
                );
            }
            if self.is_believed && !is_authenticated(&next) {
                return Err(asked.answered("a redirect to http://, where the answer can be forged"));
            }
            url = next;
        }
        Err(asked.answered(format!("more than {MAX_REDIRECTS} redirects")))
    }

    /// Whether `url` is on the mirror's own server.
    fn is_own(&self, url: &Url) -> bool {
        let base = &self.base;
        let is_upgrade =
            (base.scheme(), url.scheme()) == ("http", "https") && url.host() == base.host();
        is_upgrade || url.origin() == base.origin()
    }

    /// Whether the path of `url` would give another host a value of the mirror's query, as the URL of a login page can.
    fn reveals_secret(&self, url: &Url) -> bool {
        let mut tokens = Secrets::default();
        tokens.add(&format!("?{}", self.base.query().unwrap_or_default()));
        // A short value, such as `testnet`, can be in a path by chance.
        for (_, value) in self.base.query_pairs().filter(|(_, it)| it.len() >= 8) {
            tokens.add(&value);
        }
        !self.is_own(url) && tokens.are_in(url.path())
    }

    /// The target of a redirect. Only the mirror's own server gets the password and the query of the mirror's URL.
    fn redirect(&self, from: &Url, response: &Response) -> Option<Url> {
        let location = response
            .headers()
            .get(LOCATION)
            .filter(|_| response.status().is_redirection())?;
        let (base, mut next) = (&self.base, from.join(location.to_str().ok()?).ok()?);
        if self.is_own(&next) {
            next.set_username(base.username()).ok()?;
            next.set_password(base.password()).ok()?;
        } else if let Some((ours, query)) = base.query().zip(next.query()) {
            // Servers often append the query of the request to the new location, or embed the request's URL in a parameter.
            let secrets = Secrets::of(base);
            let mut pairs: Vec<&str> = query.split('&').collect();
            pairs.retain(|pair| !ours.split('&').any(|it| it == *pair) && !secrets.are_in(pair));
            let query = pairs.join("&");
            next.set_query(Some(&*query).filter(|it| !it.is_empty()));
        }
        ["http", "https"].contains(&next.scheme()).then_some(next)
    }
}

/// The body of `response`, which fails after `silence` without a byte.
fn body(response: Response, silence: Duration) -> Stream {
    let pieces = stream::try_unfold(response, move |mut response| async move {
        let piece = timeout(silence, response.chunk()).await?;
        Ok(piece
            .map_err(reqwest::Error::without_url)?
            .map(|it| (it, response)))
    });
    pieces.boxed()
}

/// Whether the start of an error page has `word`.
async fn mentions(response: &mut Response, word: &[u8]) -> bool {
    let mut page = Vec::new();
    let read = async {
        while page.len() < 4096
            && let Ok(Some(piece)) = response.chunk().await
        {
            page.extend(piece);
        }
    };
    // The part that has arrived counts.
    let _ = timeout(net::SILENCE, read).await;
    page.windows(word.len()).any(|it| it == word)
}

/// Finds out from status and headers which bytes of the file an answer has. The length of a compressed file is not known.
fn accept(asked: &Asked, response: &Response, is_compressed: bool) -> Result<Part, SourceError> {
    let (status, headers) = (response.status(), response.headers());
    let sent = response.content_length().filter(|_| !is_compressed);
    let stated_range = headers.get(CONTENT_RANGE).and_then(|it| it.to_str().ok());
    let stated_range = stated_range.unwrap_or_default();
    let other_range = || asked.answered(format!("the range {stated_range:?}"));
    match (status, asked.bytes.as_ref(), content_range(stated_range)) {
        // Some servers send a part of a file with the status of a whole one: the length tells which it is.
        (StatusCode::PARTIAL_CONTENT | StatusCode::OK, Some(wanted), Some((got, length)))
            if status == StatusCode::PARTIAL_CONTENT || sent.is_none() || sent != length =>
        {
            let is_whole = sent.is_none_or(|sent| sent == got.end - got.start);
            if !is_whole || !got.contains(&wanted.start) {
                return Err(other_range());
            }
            // A cache may send the whole block that contains the range, or end where that block does.
            Ok(Part {
                before: wanted.start - got.start,
                range: wanted.start..wanted.end.min(got.end),
                length,
            })
        }
        (StatusCode::PARTIAL_CONTENT, Some(_), None) => Err(other_range()),
        (StatusCode::OK, wanted, _) => {
            let end = sent.unwrap_or(u64::MAX);
            let range = match wanted {
                None => 0..end,
                // The source sends the whole file, of which the rest is not read.
                Some(wanted) if wanted.start == 0 => 0..end.min(wanted.end),
                Some(_) => return Err(SourceError::NoRanges(asked.clone())),
            };
            Ok(Part::of(range, sent))
        }
        (StatusCode::NOT_FOUND | StatusCode::GONE, ..) => Err(SourceError::Absent(asked.clone())),
        (status, ..) => Err(SourceError::Status {
            asked: asked.clone(),
            status: status.as_u16(),
            retry_after: retry_after(headers),
        }),
    }
}

/// Reads `bytes 0-99/1234`.
fn content_range(header: &str) -> Option<(Range<u64>, Option<u64>)> {
    let (range, length) = header.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    let (first, last): (u64, u64) = (first.parse().ok()?, last.parse().ok()?);
    let length = match length {
        "*" => None,
        length => Some(length.parse().ok()?),
    };
    let end = last.checked_add(1)?;
    (first < end && length.is_none_or(|length| end <= length)).then_some((first..end, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_content_range_is_read_strictly() {
        assert_eq!(content_range("bytes 0-9/20"), Some((0..10, Some(20))));
        assert_eq!(content_range("bytes 5-9/*"), Some((5..10, None)));
        for wrong in [
            "",
            "bytes */20",
            "bytes 9-5/20",
            "bytes 0-20/20",
            "0-9/20",
            "bytes 0-18446744073709551615/*",
        ] {
            assert_eq!(content_range(wrong), None, "{wrong}");
        }
    }
}
