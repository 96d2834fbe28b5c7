//! Where snapshots are published and fetched: one type for all kinds of places.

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
}

/// Whether `url` uses TLS or stays on this machine.
pub(crate) fn is_authenticated(url: &Url) -> bool {
    url.scheme() == "https"
        || match url.host() {
            Some(Host::Domain(name)) => name == "localhost",
            Some(Host::Ipv4(address)) => address.is_loopback(),
            Some(Host::Ipv6(address)) => address.to_canonical().is_loopback(),
            None => false,
        }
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
        let text = text.trim_matches(['<', '>', ' ']);
        let (mut is_walrus, address) = match text.strip_prefix(WALRUS) {
            Some(address) => (true, address),
            None => (false, text),
        };
        let invalid = |reason: &dyn fmt::Display| {
            let advice = match address.contains('@') {
                true => "; in user and password, write %23 for #, %2F for / and %3F for ?",
                false => "",
            };
            ParseLocationError(format!("invalid URL: {reason}{advice}"))
        };
        let mut url = Url::parse(address).map_err(|error| invalid(&error))?;
        if url.fragment().is_some_and(|rest| rest.contains('@')) {
            return Err(invalid(&"it has an unescaped #"));
        }
        if let Some(root) = store_of(url.path()).map(str::to_owned) {
            url.set_path(&root);
        } else if url.scheme().starts_with("http")
            && let Some(root) = aggregator_of(url.path()).map(str::to_owned)
        {
            is_walrus = true;
            url.set_path(&root);
        }
        match url.scheme() {
            "http" | "https" => {
                // `Url::join` replaces the last part of a path that does not end with a slash.
                if !url.path().ends_with('/') {
                    let path = format!("{}/", url.path());
                    url.set_path(&path);
                }
                Ok(if is_walrus {
                    Self::Walrus(url)
                } else {
                    Self::Http(url)
                })
            }
            "s3" | "gs" | "az" if !is_walrus => Ok(Self::Bucket(url)),
            "file" if !is_walrus => url.to_file_path().map(Self::Directory).map_err(|()| {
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
    let mut url = url.clone();
    // The setters fail only for an address without a host, which has no user or password either.
    let (user, has_password) = (url.username(), url.password().is_some());
    if is_token(user) || !has_password && !user.is_empty() {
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
    let kind = source.kind();
    let Some(text) = path.to_str().filter(|_| kind == io::ErrorKind::NotFound) else {
        return source;
    };
    if let Some((scheme @ ("http" | "https"), rest)) = text.split_once(":/") {
        let advice = format!("a slash is missing: write {scheme}://{rest}");
        return io::Error::new(kind, advice);
    }
    let host = text.split('/').next().unwrap_or_default();
    let (name, port) = host.split_once(':').unwrap_or((host, ""));
    let has_port = !port.is_empty() && port.parse::<u16>().is_ok();
    let is_host = name.split('.').all(|label| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    });
    if !is_host || !(has_port || name.contains('.')) {
        return source;
    }
    // Servers with a port of their own are seldom encrypted.
    let scheme = if has_port { "http" } else { "https" };
    let advice = format!("no such directory; for a web server, use {scheme}://{text}");
    io::Error::new(kind, advice)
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
