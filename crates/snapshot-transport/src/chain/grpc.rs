//! Unary gRPC calls to the ledger service of a Sui full node (`docs/adr/0009-grpc-over-reqwest.md`).

use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use prost::encoding::{self, DecodeContext, WireType};
use reqwest::header::{CONTENT_TYPE, HeaderMap, TE};
use reqwest::{Body, Client};
use snapshot_file::with_causes;
use url::{Position, Url};

use crate::net::{self, Obstacle};

/// The longest answer in bytes. Sui limits objects to 250 KiB.
const MAX_ANSWER: usize = 4 << 20;

/// The gRPC status of an object that does not exist.
const NOT_FOUND: &str = "5";

/// A connection to one full node. Errors are messages that have no path, password or header of the endpoint.
pub(super) struct FullNode<'a> {
    client: Client,
    url: &'a Url,
    headers: HeaderMap,
}

impl<'a> FullNode<'a> {
    /// `timeout` limits each call.
    pub(super) fn new(url: &'a Url, headers: HeaderMap, timeout: Duration) -> Result<Self, String> {
        let mut options = net::options().http2_prior_knowledge().timeout(timeout);
        if url.scheme() == "http" {
            // Proxies do not forward unencrypted HTTP/2.
            options = options.no_proxy();
        }
        let client = net::client(options).map_err(|error| with_causes(&error))?;
        Ok(Self {
            client,
            url,
            headers,
        })
    }

    /// Calls `method`, and returns the answer; `None` for the status NOT_FOUND.
    pub(super) async fn call(
        &self,
        method: &str,
        request: &[u8],
    ) -> Result<Option<Vec<u8>>, String> {
        let mut url = self.url.clone();
        url.set_path(&format!(
            "{}/sui.rpc.v2.LedgerService/{method}",
            self.url.path().trim_end_matches('/')
        ));
        let request = self
            .client
            .post(url)
            .headers(self.headers.clone())
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body([&frame_prefix(request)[..], request].concat());
        let response = request.send().await.map_err(|error| self.explain(error))?;
        if !response.status().is_success() {
            return Err(format!(
                "HTTP status {}; check that this is the gRPC endpoint of a Sui full node",
                response.status()
            ));
        }
        let headers = response.headers().clone();
        let body = Limited::new(Body::from(response), MAX_ANSWER)
            .collect()
            .await;
        let body = body.map_err(|error| match error.downcast::<reqwest::Error>() {
            Ok(error) => self.explain(*error),
            Err(_) => "the answer exceeds the limit of 4 MiB".to_owned(),
        })?;
        // An immediate error has its status in the headers.
        let status = body.trailers().unwrap_or(&headers).get("grpc-status");
        match status.and_then(|status| status.to_str().ok()) {
            Some("0") => {}
            Some(NOT_FOUND) => return Ok(None),
            // The server's own message may repeat a token, so it is not shown.
            status => return Err(explain_status(status)),
        }
        match body.to_bytes().split_first_chunk() {
            Some((prefix, message)) if *prefix == frame_prefix(message) => {
                Ok(Some(message.to_vec()))
            }
            _ => Err("the answer is not one uncompressed gRPC message".to_owned()),
        }
    }

    fn explain(&self, error: reqwest::Error) -> String {
        let host = &self.url[Position::BeforeHost..Position::AfterPort];
        match Obstacle::find(&error, host, &format!("http://{host}")) {
            Some(Obstacle(message)) => message,
            None if error.is_timeout() => "no answer within the timeout".to_owned(),
            None => format!(
                "{}; check that the endpoint serves gRPC, which needs HTTP/2",
                with_causes(&error.without_url())
            ),
        }
    }
}

/// The bytes before an uncompressed message: a flag and the length.
fn frame_prefix(message: &[u8]) -> [u8; 5] {
    let [a, b, c, d] = (message.len() as u32).to_be_bytes();
    [0, a, b, c, d]
}

fn explain_status(status: Option<&str>) -> String {
    let Some(code) = status.and_then(|status| status.parse::<u8>().ok()) else {
        return "the answer has no gRPC status; check that this is the gRPC endpoint of a Sui full node".to_owned();
    };
    let meaning = match code {
        4 => "the node timed out",
        7 | 16 => "access denied; check the provider's token",
        8 => "rate limit exceeded",
        12 => "the node does not serve sui.rpc.v2",
        14 => "the node is unavailable",
        _ => "the call failed",
    };
    format!("{meaning} (gRPC status {code})")
}

/// Encodes a `GetObjectRequest` for the fields `paths` of an object.
pub(super) fn object_request(id: &str, paths: &[&str]) -> Vec<u8> {
    let (mut request, mut mask) = (Vec::new(), Vec::new());
    for path in paths {
        encoding::string::encode(1, &(*path).to_owned(), &mut mask);
    }
    encoding::string::encode(1, &id.to_owned(), &mut request);
    encoding::bytes::encode(3, &mask, &mut request);
    request
}

/// The encoded values of the field `number` in a Protocol Buffers message. Strings, bytes and messages come without their
/// length.
pub(super) fn fields(mut message: &[u8], number: u32) -> Result<Vec<&[u8]>, String> {
    let invalid = |error| format!("the answer is invalid: {error}");
    let mut values = Vec::new();
    while !message.is_empty() {
        let (found, wire_type) = encoding::decode_key(&mut message).map_err(invalid)?;
        let start = message;
        encoding::skip_field(wire_type, found, &mut message, DecodeContext::default())
            .map_err(invalid)?;
        let mut value = &start[..start.len() - message.len()];
        if wire_type == WireType::LengthDelimited {
            encoding::decode_varint(&mut value).map_err(invalid)?;
        }
        values.extend((found == number).then_some(value));
    }
    Ok(values)
}

/// The value at `path` in nested messages.
pub(super) fn field<'a>(message: &'a [u8], path: &[u32]) -> Result<&'a [u8], String> {
    path.iter().try_fold(message, |message, number| {
        fields(message, *number)?
            .pop()
            .ok_or_else(|| format!("the answer does not have the field {path:?}"))
    })
}
