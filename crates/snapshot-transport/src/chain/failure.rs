//! Classifies and describes the failures of calls to a *full node*, which is a server that reports
//! the state of the Sui chain.

use std::time::{Duration, SystemTime};

use reqwest::StatusCode;

/// The largest accepted difference between the local clock and the time of a full node's latest Sui
/// checkpoint. A Sui checkpoint is like a block, and the chain adds several per second.
const MAX_LAG: Duration = Duration::from_secs(10 * 60);

/// The kind of a full node's failure, by which a caller can choose its advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ChainFault {
    /// The provider requires an API key, or rejects the given one.
    Denied,
    /// The endpoint does not serve Sui's gRPC ledger service. Some providers also give this answer
    /// if the API key is missing.
    NoService,
    /// The full node is overloaded or lags, or the provider limits the rate. The call was retried.
    Unavailable,
    /// The clock of this machine is wrong.
    Clock,
    /// Any other failure.
    Other,
}

/// A failed call to a full node.
pub(super) struct Failure {
    pub(super) fault: ChainFault,
    /// The explanation for the operator. It must not reveal an API token, so it never includes the
    /// endpoint's path, password or headers, or any text from the server.
    pub(super) message: String,
    /// The pause that the server asks for.
    pub(super) retry_after: Option<Duration>,
}

impl ChainFault {
    /// Creates a failure of this kind with `message`.
    pub(super) fn because(self, message: impl Into<String>) -> Failure {
        Failure {
            fault: self,
            message: message.into(),
            retry_after: None,
        }
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Self {
        ChainFault::Other.because(message)
    }
}

// The kinds and messages that HTTP and gRPC statuses share.
const DENIED: (ChainFault, &str) = (
    ChainFault::Denied,
    "access denied: the provider's API key is missing or wrong",
);
const NO_SERVICE: (ChainFault, &str) = (
    ChainFault::NoService,
    "the endpoint does not serve sui.rpc.v2, or requires an API key",
);
const RATE_LIMIT: (ChainFault, &str) = (ChainFault::Unavailable, "rate limit exceeded");
const UNAVAILABLE: (ChainFault, &str) = (ChainFault::Unavailable, "the node is unavailable");

impl Failure {
    pub(super) fn from_http_status(status: StatusCode) -> Self {
        let (fault, meaning) = match status.as_u16() {
            401..=403 => DENIED,
            429 => RATE_LIMIT,
            500.. => UNAVAILABLE,
            _ => NO_SERVICE,
        };
        fault.because(format!("HTTP status {}: {meaning}", status.as_u16()))
    }

    pub(super) fn from_grpc_status(status: u8) -> Self {
        let (fault, meaning) = match status {
            // DEADLINE_EXCEEDED
            4 => (ChainFault::Unavailable, "the node timed out"),
            // NOT_FOUND, UNIMPLEMENTED
            5 | 12 => NO_SERVICE,
            // PERMISSION_DENIED, UNAUTHENTICATED
            7 | 16 => DENIED,
            // RESOURCE_EXHAUSTED
            8 => RATE_LIMIT,
            // INTERNAL
            13 => (ChainFault::Unavailable, "the node has an internal error"),
            14 => UNAVAILABLE,
            _ => (ChainFault::Other, "the call failed"),
        };
        fault.because(format!("{meaning} (gRPC status {status})"))
    }
}

/// Fails unless a full node's latest Sui checkpoint is close to the local time. A full node that
/// lags would otherwise go unnoticed, because it returns old state without an error.
///
/// `checkpoint_time` counts from 1970. `server_clock` is the `Date` header of the answer, which
/// shows whether the full node lags or the local clock is wrong.
pub(super) fn check_age(
    checkpoint_time: Duration,
    server_clock: Option<SystemTime>,
) -> Result<(), Failure> {
    let since_1970 = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
    let now = since_1970(SystemTime::now()).unwrap_or_default();
    let is_near_checkpoint = |time: Duration| time.abs_diff(checkpoint_time) <= MAX_LAG;
    let minutes = now.abs_diff(checkpoint_time).as_secs() / 60;
    if is_near_checkpoint(now) {
        return Ok(());
    }
    if checkpoint_time > now {
        return Err(ChainFault::Clock.because(format!(
            "the clock of this machine is {minutes} minutes behind the chain"
        )));
    }

    let age = format!("its latest checkpoint is {minutes} minutes old");
    Err(match server_clock.and_then(since_1970) {
        Some(server) if is_near_checkpoint(server) => ChainFault::Clock.because(format!(
            "the clock of this machine is {minutes} minutes ahead of the server and the chain"
        )),
        Some(_) => ChainFault::Unavailable.because(format!("the node lags: {age}")),
        None => ChainFault::Unavailable.because(format!(
            "the node lags, or the clock of this machine is ahead: {age}"
        )),
    })
}
