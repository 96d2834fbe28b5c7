//! Unary gRPC calls to the ledger service of a Sui full node
//! (`docs/adr/0009-grpc-over-reqwest.md`).

use std::cell::Cell;
use std::time::{Duration, SystemTime};

use http_body_util::{BodyExt as _, Limited};
use prost::encoding::{self, DecodeContext, WireType};
use reqwest::header::{CONTENT_TYPE, DATE, HeaderMap, TE};
use reqwest::{Body, Client};
use snapshot_file::with_causes;
use tokio::time::{Instant, sleep, timeout_at};
use url::{Position, Url};

use super::failure::{ChainFault, Failure, check_age};
use crate::net::{self, Obstacle};

/// The longest answer in bytes. Sui limits objects to 250 KiB.
const MAX_ANSWER: usize = 4 << 20;

/// The gRPC status of an object that does not exist.
pub(super) const NOT_FOUND: u8 = 5;

/// How often a call is retried. The pauses add up to between 4 and 8 seconds.
const RETRIES: u32 = 5;

/// A connection to one full node.
pub(super) struct FullNode<'a> {
    client: Client,
    url: &'a Url,
    headers: &'a HeaderMap,
    /// The time limit of a call with its retries.
    timeout: Duration,
    /// When all calls must have ended.
    deadline: Option<Instant>,
    has_answered: Cell<bool>,
}

/// The answer to a call.
pub(super) struct Answer {
    /// `None` for the status NOT_FOUND.
    pub(super) message: Option<Vec<u8>>,
    /// The server's clock.
    pub(super) date: Option<SystemTime>,
}

impl<'a> FullNode<'a> {
    pub(super) fn new(
        url: &'a Url,
        headers: &'a HeaderMap,
        timeout: Duration,
        deadline: Option<Instant>,
    ) -> Result<Self, String> {
        let mut options = net::options().http2_prior_knowledge();
        if url.scheme() == "http" {
            // Proxies do not forward unencrypted HTTP/2.
            options = options.no_proxy();
        }
        Ok(Self {
            client: net::client(options).map_err(|error| with_causes(&error))?,
            url,
            headers,
            timeout,
            deadline,
            has_answered: Cell::new(false),
        })
    }

    /// Calls `method`, and passes the answer to `read`. Both are repeated while the node is
    /// unavailable.
    pub(super) async fn call<T>(
        &self,
        method: &str,
        request: &[u8],
        read: impl Fn(Answer) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        // A longer limit could overflow.
        let end = Instant::now() + self.timeout.min(Duration::from_secs(u32::MAX.into()));
        let end = self.deadline.map_or(end, |deadline| deadline.min(end));
        let mut failure = Failure::from("no answer within the timeout".to_owned());
        for retry in 0..=RETRIES {
            let Ok(answer) = timeout_at(end, self.call_once(method, request)).await else {
                break;
            };
            failure = match answer.and_then(&read) {
                Err(failure) if failure.fault == ChainFault::Unavailable => failure,
                other => return other,
            };
            let pause = net::pause(retry).max(failure.retry_after.unwrap_or_default());
            if retry == RETRIES || pause >= end.saturating_duration_since(Instant::now()) {
                break;
            }
            sleep(pause).await;
        }
        Err(failure)
    }

    async fn call_once(&self, method: &str, request: &[u8]) -> Result<Answer, Failure> {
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
        self.has_answered.set(true);

        let mut headers = response.headers().clone();
        let retry_after = net::retry_after(&headers);
        let date = net::date(&headers, DATE);
        let refused = |failure| Failure {
            retry_after,
            ..failure
        };
        if !response.status().is_success() {
            return Err(refused(Failure::of_http(response.status())));
        }

        let body = Limited::new(Body::from(response), MAX_ANSWER)
            .collect()
            .await;
        let body = body.map_err(|error| match error.downcast::<reqwest::Error>() {
            Ok(error) => self.explain(*error),
            Err(_) => "the answer exceeds the limit of 4 MiB".to_owned().into(),
        })?;

        // An immediate error has its status in the headers.
        headers.extend(body.trailers().cloned().unwrap_or_default());
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let status = match text("grpc-status").and_then(|it| it.parse().ok()) {
            Some(status @ (0 | NOT_FOUND)) => status,
            Some(status) => return Err(refused(Failure::of_grpc(status))),
            None => return Err(ChainFault::NoService.because("the answer has no gRPC status")),
        };
        // Behind a load balancer, each call may reach another node.
        if let Some(time) = text("x-sui-timestamp-ms").and_then(|it| it.parse().ok()) {
            check_age(Duration::from_millis(time), date)?;
        }

        if status == NOT_FOUND {
            return Ok(Answer {
                message: None,
                date,
            });
        }
        match body.to_bytes().split_first_chunk() {
            Some((prefix, message)) if *prefix == frame_prefix(message) => Ok(Answer {
                message: Some(message.to_vec()),
                date,
            }),
            _ => Err(ChainFault::Other.because("the answer is not one uncompressed gRPC message")),
        }
    }

    fn explain(&self, error: reqwest::Error) -> Failure {
        let host = &self.url[Position::BeforeHost..Position::AfterPort];
        let proxied = Some(self.url.scheme()).filter(|scheme| *scheme == "https");
        match Obstacle::find(&error, proxied, host, &format!("http://{host}")) {
            Some(Obstacle(message)) => message.into(),
            None if error.is_timeout() => ChainFault::Other.because("no answer within the timeout"),
            // gRPC counts a broken connection as UNAVAILABLE.
            None if self.has_answered.get() => {
                ChainFault::Unavailable.because(with_causes(&error.without_url()))
            }
            None => ChainFault::Other.because(format!(
                "{}; check that the endpoint serves gRPC, which needs HTTP/2",
                with_causes(&error.without_url())
            )),
        }
    }
}

/// The bytes before an uncompressed message: a flag and the length.
fn frame_prefix(message: &[u8]) -> [u8; 5] {
    let [a, b, c, d] = (message.len() as u32).to_be_bytes();
    [0, a, b, c, d]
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

/// The encoded values of the field `number` in a Protocol Buffers message. Strings, bytes and
/// messages come without their length.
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
        if found == number {
            values.push(value);
        }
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

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::RngSeed;

    use super::*;

    /// A field, encoded by hand so that the test does not share a mistake with `prost`.
    #[derive(Clone, Debug)]
    struct Field {
        number: u32,
        wire_type: u32,
        value: Vec<u8>,
    }

    const LENGTH_DELIMITED: u32 = 2;

    fn varint(mut number: u64) -> Vec<u8> {
        let mut bytes = Vec::new();
        while number >= 0x80 {
            bytes.push(number as u8 | 0x80);
            number >>= 7;
        }
        bytes.push(number as u8);
        bytes
    }

    fn encode(fields: &[Field]) -> Vec<u8> {
        let mut message = Vec::new();
        for field in fields {
            message.extend(varint(u64::from(field.number << 3 | field.wire_type)));
            if field.wire_type == LENGTH_DELIMITED {
                message.extend(varint(field.value.len() as u64));
            }
            message.extend(&field.value);
        }
        message
    }

    fn any_field() -> impl Strategy<Value = Field> {
        let number = prop_oneof![4 => 1_u32..4, 1 => 1_u32..1 << 29];
        let value = prop_oneof![
            (Just(0), any::<u64>().prop_map(varint)),
            (Just(1), vec(any::<u8>(), 8)),
            (Just(LENGTH_DELIMITED), vec(any::<u8>(), 0..200)),
            (Just(5), vec(any::<u8>(), 4)),
        ];
        (number, value).prop_map(|(number, (wire_type, value))| Field {
            number,
            wire_type,
            value,
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 2_000,
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn grpc_fields_are_found_in_order_and_the_last_one_counts(
            all in vec(any_field(), 0..8),
            number in 1_u32..4,
        ) {
            let message = encode(&all);
            let wanted = all.iter().filter(|field| field.number == number);
            let expected: Vec<&[u8]> = wanted.map(|field| &field.value[..]).collect();
            prop_assert_eq!(fields(&message, number), Ok(expected.clone()));

            let outer = encode(&[Field { number: 7, wire_type: LENGTH_DELIMITED, value: message }]);
            prop_assert_eq!(field(&outer, &[7, number]).ok(), expected.last().copied());
        }

        #[test]
        fn grpc_fields_of_a_truncated_message_are_rejected(
            before in vec(any_field(), 0..4),
            last in any_field(),
            kept: Index,
        ) {
            let last = encode(&[last]);
            let mut message = encode(&before);
            message.extend(&last[..=kept.index(last.len() - 1)]);
            prop_assert!(fields(&message, 1).is_err());
        }

        #[test]
        fn grpc_fields_of_a_corrupt_message_are_parts_of_it(
            all in vec(any_field(), 1..8),
            changes in vec(any::<(Index, u8)>(), 1..4),
        ) {
            let mut message = encode(&all);
            for (position, byte) in changes {
                *position.get_mut(&mut message) = byte;
            }

            // Each field has a key, and no two values overlap.
            let values = fields(&message, 1).unwrap_or_default();
            let length: usize = values.iter().map(|value| value.len() + 1).sum();
            prop_assert!(length <= message.len());
        }
    }
}
