//! The HTTP connections of `object_store`. Its own would follow redirects with the session token,
//! and retry in vain.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use object_store::{ClientConfigKey as Key, ClientOptions, Result};
use reqwest::header::{CONTENT_RANGE, HeaderValue};
use reqwest::redirect::Policy;
use reqwest::{NoProxy, Proxy, StatusCode};
use snapshot_file::with_causes;
use tokio::time::timeout;

use super::error::{NotImplemented, local};
use super::settings::is_true;
use crate::net::{self, Obstacle};

/// Time for one request and all of its answer, which may be some MiB over a slow line.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(300);

/// What the connections have learned, and the library does not pass on.
#[derive(Debug, Default)]
pub(super) struct Observed {
    has_answered: AtomicBool,
    /// Why a request was first retried.
    pub(super) delay: OnceLock<String>,
    /// The region of the bucket, if a request went to another one.
    pub(super) region: OnceLock<String>,
}

#[derive(Debug)]
pub(super) struct Connector {
    pub(super) is_anonymous: bool,
    pub(super) observed: Arc<Observed>,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let option = |key| options.get_config_value(&key);
        let is_set = |key| option(key).is_some_and(|it| is_true(&it));
        let mut client = net::options()
            .http1_only()
            .timeout(REQUEST_TIMEOUT)
            .https_only(!is_set(Key::AllowHttp))
            .tls_danger_accept_invalid_certs(is_set(Key::AllowInvalidCertificates));
        if self.is_anonymous {
            client = client.redirect(Policy::default());
        }
        // The library has this timeout for metadata services only. A proxy must not see their
        // credentials.
        let is_metadata = option(Key::ConnectTimeout).is_some_and(|it| it == "1s");
        if is_metadata {
            client = client.connect_timeout(Duration::from_secs(1)).no_proxy();
        } else if let Some(proxy) = option(Key::ProxyUrl) {
            let excluded = option(Key::ProxyExcludes).and_then(|it| NoProxy::from_string(&it));
            client = client.proxy(Proxy::all(proxy).map_err(local)?.no_proxy(excluded));
        }
        Ok(HttpClient::new(Connection {
            client: HttpClient::new(net::client(client).map_err(local)?),
            follows_proxy_variables: !is_metadata && option(Key::ProxyUrl).is_none(),
            observed: Arc::clone(&self.observed),
        }))
    }
}

#[derive(Debug)]
struct Connection {
    client: HttpClient,
    follows_proxy_variables: bool,
    observed: Arc<Observed>,
}

impl Connection {
    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let observed = &*self.observed;
        // The library does not retry after an unknown error.
        let give_up = |text: &str| HttpError::new(HttpErrorKind::Unknown, Obstacle(text.into()));
        let authority = request.uri().authority().map_or("", |it| it.as_str());
        let host = authority.rsplit('@').next().unwrap_or_default().to_owned();
        let scheme = request.uri().scheme_str().map(str::to_owned);
        let proxied = scheme.as_deref().filter(|_| self.follows_proxy_variables);
        // A server that has answered before may be restarting.
        let is_first = !observed.has_answered.load(Ordering::Relaxed);
        let patience = if is_first || request.method().is_safe() {
            net::SILENCE
        } else {
            REQUEST_TIMEOUT
        };
        let silent = format!("timed out waiting for {host}");
        let mut response = match timeout(patience, self.client.execute(request)).await {
            Ok(Ok(response)) => response,
            Err(_) if is_first => return Err(give_up(&silent)),
            Err(_) => return Err(HttpError::new(HttpErrorKind::Timeout, Obstacle(silent))),
            Ok(Err(error)) => {
                let obstacle = Obstacle::find(&error, proxied, &host, &format!("http://{host}"));
                if let Some(Obstacle(message)) = obstacle.filter(|_| is_first) {
                    return Err(give_up(&message));
                }
                let reason = with_causes(std::error::Error::source(&error).unwrap_or(&error));
                let _ = observed.delay.set(format!("{host}: {reason}"));
                return Err(error);
            }
        };
        observed.has_answered.store(true, Ordering::Relaxed);
        let (status, headers) = (response.status(), response.headers());
        // The region becomes a part of a host name.
        let is_label = |it: &&str| it.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        let region = headers.get("x-amz-bucket-region").map(HeaderValue::to_str);
        let region = region.and_then(Result::ok).filter(is_label);
        match (status.as_u16(), region) {
            (407, _) => return Err(give_up(net::PROXY_PASSWORD)),
            (501, _) => return Err(HttpError::new(HttpErrorKind::Unknown, NotImplemented)),
            (301 | 307 | 400, Some(region)) => _ = observed.region.set(region.to_owned()),
            (429 | 500.., _) => _ = observed.delay.set(format!("{host} answers {status}")),
            // Some servers, such as rclone, answer with a part of a file and the status of a whole
            // one.
            (200, _) if headers.contains_key(CONTENT_RANGE) => {
                *response.status_mut() = StatusCode::PARTIAL_CONTENT;
            }
            _ => {}
        }
        Ok(response)
    }
}

impl HttpService for Connection {
    fn call<'a: 'b, 'b>(
        &'a self,
        request: HttpRequest,
    ) -> BoxFuture<'b, Result<HttpResponse, HttpError>> {
        Box::pin(self.send(request))
    }
}
