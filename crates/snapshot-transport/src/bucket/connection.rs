//! The HTTP client through which the `object_store` library accesses buckets. The library's own
//! client would reveal the session token by following redirects, and would retry permanent
//! failures.
//!
//! The library calls [`Connector`] to create a [`Connection`], and sends every request through it.
//! The connection decides which failures the library retries, and records in [`Observed`] what the
//! library would not pass on.

use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions, Result};
use reqwest::header::CONTENT_RANGE;
use reqwest::redirect::Policy;
use reqwest::{NoProxy, Proxy, StatusCode};
use snapshot_file::with_causes;
use tokio::time::timeout;

use super::error::{NotImplemented, local};
use super::settings::is_true;
use crate::net;
use crate::obstacle::{Obstacle, PROXY_PASSWORD, Server};

/// The timeout for one request and its entire response, which may be several MiB over a slow line.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// Facts about the server's responses that the library does not report to its caller.
#[derive(Debug, Default)]
pub(super) struct Observed {
    /// Whether any request has got an answer.
    has_answered: AtomicBool,
    /// The reason for the first retry, which explains the delay to the operator.
    pub(super) delay: OnceLock<String>,
    /// The region of the bucket, if a request went to the wrong region.
    pub(super) region: OnceLock<String>,
}

/// Creates a [`Connection`] from the library's options.
#[derive(Debug)]
pub(super) struct Connector {
    /// Whether requests are sent without credentials.
    pub(super) is_anonymous: bool,
    pub(super) observed: Arc<Observed>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let option = |key| options.get_config_value(&key);
        let is_enabled = |key| option(key).is_some_and(|value| is_true(&value));

        let mut client = net::options()
            .http1_only()
            .timeout(REQUEST_TIMEOUT)
            .https_only(!is_enabled(Key::AllowHttp))
            .tls_danger_accept_invalid_certs(is_enabled(Key::AllowInvalidCertificates));
        if self.is_anonymous {
            // There is no token that a redirect could reveal.
            client = client.redirect(Policy::default());
        }

        // The library also connects to the cloud's metadata service, to get the machine's
        // credentials, which a proxy must not see. That client is recognized by its connect
        // timeout, which the library sets for no other client.
        let is_metadata_service = option(Key::ConnectTimeout).is_some_and(|limit| limit == "1s");
        if is_metadata_service {
            client = client.connect_timeout(Duration::from_secs(1)).no_proxy();
        } else if let Some(proxy) = option(Key::ProxyUrl) {
            let excluded =
                option(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            client = client.proxy(Proxy::all(proxy).map_err(local)?.no_proxy(excluded));
        }

        Ok(HttpClient::new(Connection {
            client: HttpClient::new(net::client(client).map_err(local)?),
            follows_proxy_variables: !is_metadata_service && option(Key::ProxyUrl).is_none(),
            observed: Arc::clone(&self.observed),
        }))
    }
}

#[derive(Debug)]
struct Connection {
    client: HttpClient,
    /// Whether environment variables such as `HTTPS_PROXY` select the proxy.
    follows_proxy_variables: bool,
    observed: Arc<Observed>,
}

impl Connection {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let host = host_of(&request);
        let mut response = self.execute(request, &host).await?;
        self.observed.has_answered.store(true, Ordering::Relaxed);
        self.check_status(&response, &host)?;

        // Some servers, such as rclone, send a range of a file with the status 200.
        if response.status() == StatusCode::OK && response.headers().contains_key(CONTENT_RANGE) {
            *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        }
        Ok(response)
    }

    /// Sends `request`, and waits for the start of the answer.
    ///
    /// A server that has answered before may be restarting, so its failures are retried. If it has
    /// never answered, a timeout or an [`Obstacle`], such as an unknown host, is a permanent error.
    async fn execute(&self, request: HttpRequest, host: &str) -> Result<HttpResponse, HttpError> {
        let has_answered = self.observed.has_answered.load(Ordering::Relaxed);
        let scheme = request.uri().scheme_str().map(str::to_owned);
        // The answer to a write comes only after its body was uploaded.
        let is_write = !request.method().is_safe();
        let time_limit = if has_answered && is_write {
            REQUEST_TIMEOUT
        } else {
            net::RESPONSE_TIMEOUT
        };

        let Ok(result) = timeout(net::scaled(time_limit), self.client.execute(request)).await
        else {
            let timed_out = Obstacle(format!("timed out waiting for {host}"));
            if has_answered {
                return Err(HttpError::new(HttpErrorKind::Timeout, timed_out));
            }
            return Err(permanent(timed_out));
        };

        let error = match result {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };

        if !has_answered && let Some(obstacle) = self.find_obstacle(&error, scheme.as_deref(), host)
        {
            return Err(permanent(obstacle));
        }
        let reason = with_causes(error.source().unwrap_or(&error));
        let _ = self.observed.delay.set(format!("{host}: {reason}"));
        Err(error)
    }

    fn find_obstacle(
        &self,
        error: &HttpError,
        scheme: Option<&str>,
        host: &str,
    ) -> Option<Obstacle> {
        let proxied_scheme = if self.follows_proxy_variables {
            scheme
        } else {
            None
        };
        let server = Server {
            host,
            plain_url: &format!("http://{host}"),
            proxied_scheme,
        };
        Obstacle::find(error, &server)
    }

    /// Fails for a status that a retry would not change. Records the bucket's region, and why the
    /// library is going to retry.
    fn check_status(&self, response: &HttpResponse, host: &str) -> Result<(), HttpError> {
        let status = response.status();
        match status {
            StatusCode::PROXY_AUTHENTICATION_REQUIRED => {
                return Err(permanent(Obstacle(PROXY_PASSWORD.to_owned())));
            }
            StatusCode::NOT_IMPLEMENTED => return Err(permanent(NotImplemented)),
            StatusCode::MOVED_PERMANENTLY
            | StatusCode::TEMPORARY_REDIRECT
            | StatusCode::BAD_REQUEST => {
                if let Some(region) = region_in(response) {
                    let _ = self.observed.region.set(region.to_owned());
                }
            }
            _ if status == StatusCode::TOO_MANY_REQUESTS || status.as_u16() >= 500 => {
                let _ = self.observed.delay.set(format!("{host} answers {status}"));
            }
            _ => {}
        }
        Ok(())
    }
}

/// An error of the kind that the library does not retry.
fn permanent(cause: impl Error + Send + Sync + 'static) -> HttpError {
    HttpError::new(HttpErrorKind::Unknown, cause)
}

/// The host and port of `request`, without a user or password.
fn host_of(request: &HttpRequest) -> String {
    let Some(authority) = request.uri().authority() else {
        return String::new();
    };
    let host = authority.as_str().rsplit('@').next().unwrap_or_default();
    host.to_owned()
}

/// The region that `response` names for the bucket.
fn region_in(response: &HttpResponse) -> Option<&str> {
    let region = response
        .headers()
        .get("x-amz-bucket-region")?
        .to_str()
        .ok()?;
    // The region becomes a part of a host name.
    let is_dns_label = region
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || c == '-');
    is_dns_label.then_some(region)
}

impl HttpService for Connection {
    fn call<'a: 'b, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'b, Result<HttpResponse, HttpError>> {
        Box::pin(self.send(request))
    }
}
