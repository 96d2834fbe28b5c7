//! Parses and prints a [`Location`]: the directory, web server, bucket or Walrus service where
//! snapshots are published or fetched.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fmt, io};

use snapshot_format::{BlobId, Epoch};
use url::{Host, Url};

use crate::catalog::CATALOG;
use crate::secrets::is_token;

/// The prefix of addresses that speak Walrus's own HTTP interface.
const WALRUS: &str = "walrus+";

/// The place of a store or mirror, read from what an operator writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A directory: a path, or `file://`.
    Directory(PathBuf),
    /// A web server: `http://` or `https://`. It can be read and not written.
    Http(Url),
    /// A bucket: `s3://`, `gs://` or `az://`. Credentials come from the environment.
    Bucket(Url),
    /// An aggregator or publisher of Walrus: `walrus+https://` or `walrus+http://`.
    Walrus(Url),
}

/// Why a text names no [`Location`].
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0}")]
pub struct ParseLocationError(String);

impl Location {
    /// Whether an answer from here cannot be forged on the network: it comes from a directory, a
    /// bucket, HTTPS or loopback.
    #[must_use]
    pub fn is_authenticated(&self) -> bool {
        match self {
            Self::Directory(_) | Self::Bucket(_) => true,
            Self::Http(url) | Self::Walrus(url) => is_authenticated(url),
        }
    }

    /// How to write a missing directory as a URL, if it looks like one without its scheme.
    #[doc(hidden)]
    #[must_use]
    pub fn advice_on_scheme(&self) -> Option<String> {
        match self {
            Self::Directory(path) => advice_on_scheme(path.to_str()?),
            _ => None,
        }
    }
}

/// Whether `url` uses TLS or stays on this machine.
pub(crate) fn is_authenticated(url: &Url) -> bool {
    let is_loopback = match url.host() {
        Some(Host::Domain(name)) => name == "localhost",
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.to_canonical().is_loopback(),
        None => false,
    };
    url.scheme() == "https" || is_loopback
}

impl FromStr for Location {
    type Err = ParseLocationError;

    /// Reads a directory's path or an address. One file in a store stands for the store, and one
    /// blob for its aggregator.
    ///
    /// # Errors
    ///
    /// Fails for an address of another scheme, or one that is not well formed.
    fn from_str(text: &str) -> Result<Self, ParseLocationError> {
        if text.is_empty() {
            let reason = "expected a directory or a URL";
            return Err(ParseLocationError(reason.to_owned()));
        }
        if !text.contains("://") {
            let root = store_of(text).unwrap_or(text);
            let root = if root.is_empty() { "." } else { root };
            return Ok(Self::Directory(PathBuf::from(root)));
        }
        // Mail programs put brackets around addresses.
        parse_address(text.trim_matches(['<', '>', ' ']))
    }
}

/// Parses a location that has a scheme.
fn parse_address(text: &str) -> Result<Location, ParseLocationError> {
    let mut is_walrus = text.starts_with(WALRUS);
    let mut url = parse_url(text.strip_prefix(WALRUS).unwrap_or(text))?;

    // The URL of one file or blob is cut back to its store or aggregator.
    if let Some(root) = store_of(url.path()).map(str::to_owned) {
        url.set_path(&root);
    } else if url.scheme().starts_with("http")
        && let Some(root) = aggregator_of(url.path()).map(str::to_owned)
    {
        is_walrus = true;
        url.set_path(&root);
    }

    match (url.scheme(), is_walrus) {
        ("http" | "https", true) => Ok(Location::Walrus(with_trailing_slash(url))),
        ("http" | "https", false) => Ok(Location::Http(with_trailing_slash(url))),
        ("s3" | "gs" | "az", false) => Ok(Location::Bucket(url)),
        ("file", false) => url.to_file_path().map(Location::Directory).map_err(|()| {
            let reason =
                "file:// takes an absolute path on this machine, as in file:///srv/snapshots";
            ParseLocationError(reason.to_owned())
        }),
        _ => Err(ParseLocationError(format!(
            "{} is not supported: use a directory, file://, http://, https://, s3://, gs://, \
             az://, or walrus+https:// for a Walrus aggregator or publisher",
            text.split_inclusive("://").next().unwrap_or_default()
        ))),
    }
}

fn parse_url(address: &str) -> Result<Url, ParseLocationError> {
    let advice = if address.contains('@') {
        "; in user and password, write %23 for #, %2F for / and %3F for ?"
    } else {
        ""
    };
    let invalid =
        |reason: &dyn fmt::Display| ParseLocationError(format!("invalid URL: {reason}{advice}"));

    let url = Url::parse(address).map_err(|error| invalid(&error))?;
    // A # in a password starts the fragment, which then has the real host.
    if url.fragment().is_some_and(|rest| rest.contains('@')) {
        return Err(invalid(&"it has an unescaped #"));
    }
    Ok(url)
}

/// Without a trailing slash, `Url::join` would replace the last part of the path.
fn with_trailing_slash(mut url: Url) -> Url {
    if !url.path().ends_with('/') {
        let path = format!("{}/", url.path());
        url.set_path(&path);
    }
    url
}

impl fmt::Display for Location {
    /// Shows what the operator wrote without secrets: a password, a token in place of a user, or
    /// the query.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (prefix, url) = match self {
            Self::Directory(path) => return path.display().fmt(f),
            Self::Http(url) | Self::Bucket(url) => ("", url),
            Self::Walrus(url) => (WALRUS, url),
        };
        write!(f, "{prefix}{}", without_secrets(url))
    }
}

/// The address without secrets, as it may be printed.
pub(crate) fn without_secrets(url: &Url) -> String {
    let user = url.username();
    let has_password = url.password().is_some();
    // A user without a password is a token too, whatever its length.
    let user_is_secret = is_token(user) || (!has_password && !user.is_empty());

    let mut url = url.clone();
    // The setters fail only for an address without a host, which has no user or password either.
    if user_is_secret {
        let _ = url.set_username("***");
    }
    if has_password {
        let _ = url.set_password(Some("***"));
    }
    url.set_query(None);
    url.set_fragment(None);
    url.as_str().trim_end_matches('/').to_owned()
}

/// The path of the store, if `path` is that of one of its files.
fn store_of(path: &str) -> Option<&str> {
    let (directory, name) = path.rsplit_once('/').unwrap_or(("", path));
    if name == CATALOG {
        return Some(directory);
    }
    let (root, epoch) = directory.rsplit_once('/').unwrap_or(("", directory));
    let epoch: Epoch = epoch.parse().ok()?;
    let is_file = name.starts_with(&format!("snapshot_epoch_{epoch}."));
    is_file.then_some(root)
}

/// The path of an aggregator or publisher, if `path` is that of its blobs or of one of them.
fn aggregator_of(path: &str) -> Option<&str> {
    let path = path.trim_end_matches('/');
    let blobs = match path.rsplit_once('/') {
        Some((blobs, blob_id)) if blob_id.parse::<BlobId>().is_ok() => blobs,
        _ => path,
    };
    blobs.strip_suffix("/v1/blobs")
}

/// Adds to the error of a missing directory the advice to write a scheme, if `path` looks like a
/// host.
pub(crate) fn explain_missing_directory(path: &Path, source: io::Error) -> io::Error {
    if source.kind() == io::ErrorKind::NotFound
        && let Some(advice) = path.to_str().and_then(advice_on_scheme)
    {
        return io::Error::new(io::ErrorKind::NotFound, advice);
    }
    source
}

/// How to write `text` as a URL, if it looks like one whose scheme is missing or mistyped.
fn advice_on_scheme(text: &str) -> Option<String> {
    if let Some((scheme @ ("http" | "https"), rest)) = text.split_once(":/") {
        return Some(format!("a slash is missing: write {scheme}://{rest}"));
    }

    let authority = text.split(['/', '?']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    let (name, port) = host.split_once(':').unwrap_or((host, ""));
    let has_port = port.parse::<u16>().is_ok();
    let is_valid_name = name.split('.').all(|label| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    });
    // A single word is more likely a directory.
    let looks_like_host = is_valid_name && (has_port || name.contains('.'));
    if !looks_like_host {
        return None;
    }

    // Servers on a custom port seldom use TLS.
    let scheme = if has_port { "http" } else { "https" };
    Some(format!(
        "no such directory; for a web server, use {scheme}://{text}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_without_a_scheme_is_recognised() {
        let message_for = |path: &str, kind: io::ErrorKind| {
            explain_missing_directory(Path::new(path), kind.into()).to_string()
        };
        for (path, address) in [
            ("127.0.0.1:8080", "http://127.0.0.1:8080"),
            ("localhost:80/snapshots", "http://localhost:80/snapshots"),
            ("mirror.example.com/a", "https://mirror.example.com/a"),
            ("http:/a.com/b", "http://a.com/b"),
        ] {
            let message = message_for(path, io::ErrorKind::NotFound);
            assert!(message.ends_with(&format!(" {address}")), "{message}");
            assert!(!message_for(path, io::ErrorKind::PermissionDenied).contains("http"));
        }
        for path in [
            "/srv/snapshots",
            "snapshots",
            "../a.com",
            "./a.com",
            "a b.com",
            "",
        ] {
            assert!(
                !message_for(path, io::ErrorKind::NotFound).contains("http"),
                "{path}"
            );
        }
    }
}
