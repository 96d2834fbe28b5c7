//! Publishing to Walrus itself, by the HTTP interface of a publisher.
//!
//! The snapshot is sent in one `PUT` request, which is repeated while the publisher is busy. An
//! answer is judged by its body, not by its status alone, and the blob ID in it is compared with
//! our own.

use std::num::NonZeroU32;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{env, io};

use bytes::Bytes;
use futures_util::{FutureExt as _, stream};
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Body, Client, RequestBuilder, StatusCode};
use serde_json::Value;
use snapshot_file::{Progress, with_causes};
use snapshot_format::BlobId;
use tokio::time::sleep;
use url::{Position, Url};

use crate::location::without_secrets;
use crate::net::{self, pieces, retry_after, runtime};
use crate::obstacle::{Obstacle, PROXY_PASSWORD, Server};
use crate::remote::{code_and_message, text_of};
use crate::secrets::Secrets;
use crate::store::Snapshot;

/// The variable that has the bearer token of publishers which want one.
const TOKEN: &str = "WALRUS_PUBLISHER_TOKEN";

/// Limit on a token, in bytes: servers accept no longer header.
const MAX_TOKEN: usize = 16 << 10;

/// Bytes that are read and sent at once.
const PIECE: usize = 1 << 20;

/// How long the body is held back, so that a publisher can refuse its length before it is on its
/// way.
const HEAD_START: Duration = Duration::from_millis(200);

/// Time without a byte from a publisher, which stores the blob on all nodes before it answers.
const READ_TIMEOUT: Duration = Duration::from_secs(600);

/// How often a busy publisher is asked.
const TRIES: u32 = 8;

/// The pause before the second try. Each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(500);

const LONGEST_PAUSE: Duration = Duration::from_secs(60);

/// Bytes of an answer that are read at most.
const MAX_ANSWER: usize = 1 << 20;

/// What a publisher did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stored {
    /// Whether the blob was not on Walrus yet.
    pub is_new: bool,
    /// The epoch of Walrus at which it expires.
    pub end_epoch: Option<u32>,
}

/// Why a blob was not stored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum PublisherError {
    /// The same request may succeed later: a publisher that gave up waiting may even have stored
    /// the blob.
    #[error("{0}")]
    Transient(String),
    /// The publisher answered, and the answer is not what it must be.
    #[error("{0}")]
    Verdict(String),
    /// The publisher refuses, or there is no way to it. The message says what to do.
    #[error("{0}")]
    Refused(String),
    /// The snapshot cannot be read, or the job was cancelled.
    #[error("cannot send the snapshot to {publisher}")]
    Io {
        publisher: String,
        source: io::Error,
    },
}

impl PublisherError {
    /// Whether the publisher answered, and the answer is not what it must be.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        matches!(self, Self::Verdict(_))
    }
}

/// Has a publisher store a snapshot as a blob for `epochs` epochs of Walrus. `on_delay` is told why
/// the publisher is asked again, when that happens for the first time.
///
/// # Errors
///
/// If the publisher cannot be reached, refuses, stays busy or stores another blob, or the job is
/// cancelled.
pub fn store_blob(
    publisher: &Url,
    snapshot: &Snapshot<'_>,
    epochs: NonZeroU32,
    progress: &Progress,
    on_delay: &dyn Fn(&str),
) -> Result<Stored, PublisherError> {
    let variable = env::var_os(TOKEN).unwrap_or_default();
    let variable = variable.to_string_lossy();
    let token = without_scheme(&variable);
    if token.is_some_and(|token| !is_valid_token(token)) {
        return Err(PublisherError::Refused(format!(
            "{TOKEN} is not a bearer token: expected one word of ASCII characters, at most 16 KiB"
        )));
    }

    let request = Request {
        publisher,
        name: without_secrets(publisher),
        token,
        snapshot,
        epochs,
        progress,
    };
    let runtime = runtime().map_err(|source| request.failed(source))?;
    let client = net::client(net::options().read_timeout(READ_TIMEOUT));
    let client = client.map_err(|source| request.unreachable(source))?;
    runtime.block_on(request.run(&client, on_delay))
}

/// One snapshot on its way to one publisher.
struct Request<'a> {
    publisher: &'a Url,
    /// The publisher's address without a password, for errors.
    name: String,
    token: Option<&'a str>,
    snapshot: &'a Snapshot<'a>,
    epochs: NonZeroU32,
    progress: &'a Progress,
}

/// What a publisher answers.
struct Reply {
    status: StatusCode,
    /// The pause that the publisher asks for.
    retry_after: Option<Duration>,
    body: Vec<u8>,
}

impl Request<'_> {
    /// Sends the blob until the result is final, at most [`TRIES`] times.
    async fn run(
        &self,
        client: &Client,
        on_delay: &dyn Fn(&str),
    ) -> Result<Stored, PublisherError> {
        let mut tries = 0;
        let mut first_failure = None;
        loop {
            tries += 1;
            let reply = self.send(client).await;
            let requested_pause = reply.as_ref().ok().and_then(|reply| reply.retry_after);
            let result = reply.and_then(|reply| self.judge(&reply, first_failure.as_deref()));

            let reason = match result {
                Err(PublisherError::Transient(reason)) if tries < TRIES => reason,
                result => return result,
            };
            if first_failure.is_none() {
                on_delay(&reason);
                first_failure = Some(reason);
            }

            let default_pause = FIRST_PAUSE * 2_u32.pow(tries - 1);
            let pause = requested_pause.unwrap_or(default_pause).min(LONGEST_PAUSE);
            net::wait(sleep(pause), || self.progress.check())
                .await
                .map_err(|source| self.failed(source))?;
        }
    }

    /// Sends the blob once.
    async fn send(&self, client: &Client) -> Result<Reply, PublisherError> {
        net::enter(self.progress, "sending", self.snapshot.size);
        // The body cannot borrow `progress`, so it counts its bytes here.
        let sent = Arc::new(AtomicU64::new(0));
        let report_progress = || self.progress.advance(sent.swap(0, Ordering::Relaxed));

        let body = self.body(&sent).map_err(|source| self.failed(source))?;
        let mut request = client
            .put(self.upload_url())
            .header(CONTENT_LENGTH, self.snapshot.size);
        if let Some(token) = self.token {
            request = request.bearer_auth(token);
        }

        let check = || {
            report_progress();
            self.progress.check()
        };
        let waited = net::wait(exchange(request.body(body)), check).await;
        report_progress();

        // Waiting fails only if the job is cancelled.
        let reply = waited.map_err(|source| self.failed(source))?;
        reply.map_err(|source| self.unreachable(source))
    }

    fn upload_url(&self) -> Url {
        let mut url = self.publisher.clone();
        url.set_path(&format!("{}v1/blobs", url.path()));
        // The query of the publisher's URL stays, because it can be a secret that gives access.
        url.query_pairs_mut()
            .append_pair("epochs", &self.epochs.to_string())
            .append_pair("permanent", "true");
        url
    }

    /// The bytes of the snapshot, counted in `sent`.
    fn body(&self, sent: &Arc<AtomicU64>) -> io::Result<Body> {
        let file = self.snapshot.file.try_clone()?;
        let sent = Arc::clone(sent);
        let pieces = pieces(file, 0..self.snapshot.size, PIECE).inspect(move |piece| {
            let length = piece.as_ref().map_or(0, Bytes::len);
            sent.fetch_add(length as u64, Ordering::Relaxed);
        });
        let delayed = async {
            sleep(HEAD_START).await;
            stream::iter(pieces)
        };
        Ok(Body::wrap_stream(delayed.flatten_stream()))
    }

    /// Reads the result from the content of an answer, as an error can have the status 200.
    /// `earlier` is the failure of the first attempt.
    fn judge(&self, answer: &Reply, earlier: Option<&str>) -> Result<Stored, PublisherError> {
        let name = &self.name;
        let status = answer.status;
        if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            return Err(PublisherError::Refused(PROXY_PASSWORD.to_owned()));
        }
        if status == StatusCode::PAYLOAD_TOO_LARGE {
            return Err(PublisherError::Refused(format!(
                "{name} does not accept {} bytes: raise its limit on the request body (10 MiB by \
                 default), or use another publisher",
                self.snapshot.size
            )));
        }

        let body: Value = serde_json::from_str(&text_of(&answer.body)).unwrap_or_default();
        if !body["markedInvalid"].is_null() {
            // Nodes found the blob inconsistent, so nobody can read it.
            let message = format!("{name} reports that Walrus has marked this blob as invalid");
            return Err(PublisherError::Verdict(message));
        }
        let Some((got, stored)) = stored_blob(&body) else {
            return Err(self.refused(answer, &body["error"], earlier));
        };

        let expected = self.snapshot.blob_id;
        if got != expected {
            let message = format!(
                "{name} stored blob {got}, but the snapshot's blob ID is {expected}: check the \
                 number of shards"
            );
            return Err(PublisherError::Verdict(message));
        }
        Ok(stored)
    }

    /// The error for an answer without a blob ID: the publisher refuses, or is busy.
    fn refused(&self, answer: &Reply, error: &Value, earlier: Option<&str>) -> PublisherError {
        let mut secrets = Secrets::of(self.publisher);
        secrets.add(self.token.unwrap_or_default());
        let reason = match error {
            Value::Null => text_of(&answer.body),
            error => code_and_message(error).join(": "),
        };
        let reason: String = secrets.hide(&reason).chars().take(300).collect();
        let mut message = format!("{} answered {}", self.name, answer.status);
        if !reason.trim().is_empty() {
            message += &format!(": {}", reason.trim().replace('\n', "\\n"));
        }

        if wants_token(answer.status, &reason) {
            return PublisherError::Refused(match earlier {
                Some(earlier) if self.token.is_some() => format!(
                    "{earlier}; that attempt used up the single-use token ({message}): set \
                     {TOKEN} to a new token and run the command again"
                ),
                _ => format!(
                    "{message}: set {TOKEN} to a valid, unused bearer token from the publisher's \
                     operator"
                ),
            });
        }
        match answer.status.as_u16() {
            300..=399 => PublisherError::Refused(format!(
                "{message}: an upload does not follow redirects, so use the publisher's final URL"
            )),
            404 | 405 => PublisherError::Refused(format!(
                "{message}: it is not a Walrus publisher, and may be an aggregator, which only \
                 serves blobs; use a publisher's URL"
            )),
            429 | 502..=504 => PublisherError::Transient(message),
            _ => PublisherError::Refused(message),
        }
    }

    fn failed(&self, source: io::Error) -> PublisherError {
        let publisher = self.name.clone();
        PublisherError::Io { publisher, source }
    }

    fn unreachable(&self, error: reqwest::Error) -> PublisherError {
        let server = Server {
            host: &self.publisher[Position::BeforeHost..Position::AfterPort],
            plain_url: &format!("walrus+{}", self.name.replacen("https://", "http://", 1)),
            proxied_scheme: Some(self.publisher.scheme()),
        };
        let message = |reason| format!("cannot reach {}: {reason}", self.name);
        match Obstacle::find(&error, &server) {
            Some(Obstacle(reason)) => PublisherError::Refused(message(reason)),
            // Another attempt would wait as long again.
            None if error.is_timeout() && !error.is_connect() => {
                PublisherError::Refused(message("no answer in 10 minutes".to_owned()))
            }
            // The address is in the message already.
            None => PublisherError::Transient(message(with_causes(&error.without_url()))),
        }
    }
}

/// The blob that a publisher reports as stored, now or earlier. `None` if `body` has no blob ID.
fn stored_blob(body: &Value) -> Option<(BlobId, Stored)> {
    let created = &body["newlyCreated"]["blobObject"];
    let certified = &body["alreadyCertified"];
    let is_new = !created.is_null();
    let (blob_id, end_epoch) = if is_new {
        (&created["blobId"], &created["storage"]["endEpoch"])
    } else {
        (&certified["blobId"], &certified["endEpoch"])
    };

    let blob_id = blob_id.as_str()?.parse().ok()?;
    let end_epoch = end_epoch.as_u64().and_then(|epoch| epoch.try_into().ok());
    Some((blob_id, Stored { is_new, end_epoch }))
}

fn is_valid_token(token: &str) -> bool {
    token.len() <= MAX_TOKEN && token.chars().all(|c| c.is_ascii_graphic())
}

/// Whether a publisher refuses because a token is missing or not valid. The status does not always
/// tell: it can be that of a malformed request, a timeout or too many requests.
fn wants_token(status: StatusCode, message: &str) -> bool {
    let message = message.to_ascii_lowercase();
    let mentions_token = ["`authorization`", "the token", "jwt"]
        .iter()
        .any(|phrase| message.contains(phrase));
    matches!(status, StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) || mentions_token
}

/// The token without the word `Bearer`, which people copy along from the header. None if the text
/// is empty.
fn without_scheme(token: &str) -> Option<&str> {
    let token = token.trim();
    let token = match token.split_once(char::is_whitespace) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim_start(),
        _ => token,
    };
    (!token.is_empty()).then_some(token)
}

/// Sends `request`, and reads the answer, which is short.
async fn exchange(request: RequestBuilder) -> reqwest::Result<Reply> {
    let mut response = request.send().await?;
    let mut reply = Reply {
        status: response.status(),
        retry_after: retry_after(response.headers()),
        body: Vec::new(),
    };

    while reply.body.len() < MAX_ANSWER
        && let Some(piece) = response.chunk().await?
    {
        reply.body.extend_from_slice(&piece);
    }
    Ok(reply)
}
