//! Why a full node gave no usable answer, and what corrects that.

use std::time::{Duration, SystemTime};

use reqwest::StatusCode;

/// How far the latest checkpoint of a full node may be from the local clock. Sui makes several
/// checkpoints per second.
const MAX_LAG: Duration = Duration::from_secs(10 * 60);

/// The kind of a full node's failure, by which a caller can choose its advice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum ChainFault {
    /// The provider requires an API key, or rejects the given one.
    Denied,
    /// The endpoint does not serve the ledger service. Some providers answer like this without an
    /// API key.
    NoService,
    /// The full node is overloaded or lags, or the provider limits the rate. The call was retried.
    Unavailable,
    /// The clock of this machine is wrong.
    Clock,
    /// Any other failure.
    Other,
}

pub(super) struct Failure {
    pub(super) fault: ChainFault,
    /// Has no path, password or header of the endpoint, and no text from the server, which may
    /// repeat a token.
    pub(super) message: String,
    /// The pause that the server asks for.
    pub(super) retry_after: Option<Duration>,
}

impl ChainFault {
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
    pub(super) fn of_http(status: StatusCode) -> Self {
        let (fault, meaning) = match status.as_u16() {
            401..=403 => DENIED,
            429 => RATE_LIMIT,
            500.. => UNAVAILABLE,
            _ => NO_SERVICE,
        };
        fault.because(format!("HTTP status {}: {meaning}", status.as_u16()))
    }

    pub(super) fn of_grpc(status: u8) -> Self {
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

/// Rejects an answer from a node that lags, which returns old state without an error. `checkpoint`
/// is the time of its latest checkpoint since 1970, and `date` is the server's clock, which shows
/// whether the local clock is wrong.
pub(super) fn check_age(checkpoint: Duration, date: Option<SystemTime>) -> Result<(), Failure> {
    let since_1970 = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
    let now = since_1970(SystemTime::now()).unwrap_or_default();
    let is_near = |time: Duration| time.abs_diff(checkpoint) <= MAX_LAG;
    let minutes = now.abs_diff(checkpoint).as_secs() / 60;
    if is_near(now) {
        return Ok(());
    }
    if checkpoint > now {
        return Err(ChainFault::Clock.because(format!(
            "the clock of this machine is {minutes} minutes behind the chain"
        )));
    }

    let age = format!("its latest checkpoint is {minutes} minutes old");
    Err(match date.and_then(since_1970) {
        Some(server) if is_near(server) => ChainFault::Clock.because(format!(
            "the clock of this machine is {minutes} minutes ahead of the server and the chain"
        )),
        Some(_) => ChainFault::Unavailable.because(format!("the node lags: {age}")),
        None => ChainFault::Unavailable.because(format!(
            "the node lags, or the clock of this machine is ahead: {age}"
        )),
    })
}
