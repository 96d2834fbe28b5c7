//! The parts that all transfers share: the event loop, the HTTP client and its CA certificates,
//! waiting that can be cancelled, the pauses between retries, and reading a file in pieces.

use std::borrow::Borrow;
use std::fs::File;
use std::future::Future;
use std::hash::{BuildHasher as _, RandomState};
use std::io::Read as _;
use std::num::NonZeroU32;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::pin::pin;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime};
use std::{env, io};

use bytes::Bytes;
use chrono::DateTime;
use reqwest::header::{DATE, HeaderMap, HeaderName, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, ClientBuilder};
use snapshot_file::{Progress, Stage, Unit};
use snapshot_trust::plain_text;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;

use crate::resolver::PooledResolver;

/// Time between two checks whether a job was cancelled.
const TICK: Duration = Duration::from_millis(100);

/// The variable that names a file with the certificates of authorities, in place of those of the
/// machine.
pub(crate) const AUTHORITIES: &str = "SSL_CERT_FILE";

/// Limit on a file of settings or CA certificates, in bytes. Debian's bundle has 220 KiB.
const MAX_TEXT: u64 = 16 << 20;

/// How long a server may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a mirror or bucket may take to start its answer to a read.
pub(crate) const SILENCE: Duration = Duration::from_secs(20);

/// The pause after the first failure; each further one doubles it.
const PAUSE: Duration = Duration::from_millis(250);

/// No pause is longer, unless a server asks for it.
const MAX_PAUSE: Duration = Duration::from_secs(10);

/// Returns `duration`. Only in a debug build can a test shorten it, with `fast_clock` of
/// `test-support`, so that the test does not wait out a real timeout.
pub(crate) fn scaled(duration: Duration) -> Duration {
    if cfg!(debug_assertions)
        && let Ok(speedup) = env::var("BLOB_SNAPSHOT_TEST_SPEEDUP")
        && let Ok(speedup) = speedup.parse::<NonZeroU32>()
    {
        return duration / speedup.get();
    }
    duration
}

/// Makes the event loop for the connections of one job, which runs on the thread that waits for
/// them.
pub(crate) fn runtime() -> io::Result<Runtime> {
    provide_cryptography();
    Builder::new_current_thread().enable_all().build()
}

/// Makes `ring` what every connection of this process uses, unless the program has chosen something
/// else. Without a choice, the first encrypted connection would fail.
#[expect(
    deprecated,
    reason = "ring lacks post-quantum algorithms, which keep secrets for decades; snapshots are \
        public, and tokens can be revoked"
)]
pub(crate) fn provide_cryptography() {
    // An error says that the program has chosen a provider already.
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Reads a file of settings or certificates as UTF-8 without a byte order mark.
pub(crate) fn read_text(path: &Path) -> io::Result<Vec<u8>> {
    let mut file = Vec::new();
    File::open(path)?
        .take(MAX_TEXT + 1)
        .read_to_end(&mut file)?;
    if file.len() as u64 > MAX_TEXT {
        return Err(io::Error::other("it is larger than the limit of 16 MiB"));
    }
    Ok(plain_text(&file).into_owned())
}

/// Whether this machine has no CA certificates, like a container without the package
/// `ca-certificates`. A client that looks for them cannot be built there, not even for unencrypted
/// connections.
pub(crate) fn lacks_authorities() -> bool {
    static LACKS: OnceLock<bool> = OnceLock::new();
    provide_cryptography();
    *LACKS.get_or_init(|| Client::builder().build().is_err())
}

/// The options of every client. It follows no redirects: reqwest would send the URL to the next
/// host as `Referer`, keep headers that it does not know to be secret, and send `Authorization`
/// again from the second redirect on.
pub(crate) fn options() -> ClientBuilder {
    Client::builder()
        .user_agent(concat!("blob-snapshot/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .redirect(Policy::none())
        .referer(false)
        .dns_resolver(PooledResolver)
}

/// Builds a client. On a machine without CA certificates, encrypted connections fail and others
/// work.
pub(crate) fn client(options: ClientBuilder) -> reqwest::Result<Client> {
    // The file is read here, because the TLS libraries skip a certificate that follows a byte order
    // mark, and read a file of any size.
    let mut certificates = Vec::new();
    let mut is_too_large = false;
    if let Some(path) = env::var_os(AUTHORITIES).filter(|path| !path.is_empty()) {
        match read_text(path.as_ref()) {
            Ok(pem) => certificates = Certificate::from_pem_bundle(&pem).unwrap_or_default(),
            // The size limit is the only error that does not come from the operating system.
            Err(error) => is_too_large = error.raw_os_error().is_none(),
        }
    }

    // When it merges, the library reads that file again without a limit, or else the machine's
    // certificates. It fails if it finds none.
    let library_may_load = !is_too_large && !lacks_authorities();
    if library_may_load {
        options.tls_certs_merge(certificates).build()
    } else {
        options.tls_certs_only(certificates).build()
    }
}

/// Waits for `answer`, and calls `check` now and then: its error ends the waiting.
pub(crate) async fn wait<T, E>(
    answer: impl Future<Output = T>,
    check: impl Fn() -> Result<(), E>,
) -> Result<T, E> {
    let mut answer = pin!(answer);
    loop {
        if let Ok(answer) = timeout(TICK, &mut answer).await {
            return Ok(answer);
        }
        check()?;
    }
}

/// Begins a stage that counts bytes.
pub(crate) fn enter(progress: &Progress, name: &'static str, total: u64) {
    let unit = Unit::Bytes;
    progress.enter(Stage { name, unit }, total);
}

/// The pause before a request that was retried `retries` times is sent again.
pub(crate) fn pause(retries: u32) -> Duration {
    let pause = PAUSE.saturating_mul(1 << retries.min(10)).min(MAX_PAUSE);
    // Many nodes may have been cut off at once, and must not all come back at once.
    // Each one waits for a random 50% to 100% of the pause.
    let random = RandomState::new().hash_one(0) % 512;
    scaled(pause).mul_f64((512 + random) as f64 / 1024.0)
}

/// The pause that a server asks for before the next request. A date is compared with the server's
/// clock, if it sends that.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = value.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }

    let retry_at = date(headers, RETRY_AFTER)?;
    let now = date(headers, DATE).unwrap_or_else(SystemTime::now);
    retry_at.duration_since(now).ok()
}

/// The time in the header `name`.
pub(crate) fn date(headers: &HeaderMap, name: HeaderName) -> Option<SystemTime> {
    let text = headers.get(name)?.to_str().ok()?.trim();
    DateTime::parse_from_rfc2822(text).ok().map(Into::into)
}

/// Reads the bytes `range` of a file, `size` at a time.
pub(crate) fn pieces(
    file: impl Borrow<File>,
    range: Range<u64>,
    size: usize,
) -> impl Iterator<Item = io::Result<Bytes>> {
    range.clone().step_by(size).map(move |start| {
        let mut piece = vec![0; size.min((range.end - start) as usize)];
        file.borrow().read_exact_at(&mut piece, start)?;
        Ok(piece.into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_accepts_a_date() {
        let at = |time| {
            format!("Wed, 21 Oct 2015 {time} GMT")
                .parse()
                .expect("a header")
        };
        let headers = HeaderMap::from_iter([(DATE, at("07:28:00")), (RETRY_AFTER, at("07:28:09"))]);
        assert_eq!(retry_after(&headers), Some(Duration::from_secs(9)));
    }
}
