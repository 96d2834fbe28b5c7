//! Explains a location that was parsed as a directory, but looks like a mistyped address.
//!
//! Any text is a valid path, so this is only a guess. It is made only after the directory was found
//! to be missing.

use std::io;
use std::path::Path;

const BUCKET_SCHEMES: [&str; 3] = ["s3", "gs", "az"];
const WEB_SCHEMES: [&str; 4] = ["http", "https", "walrus+http", "walrus+https"];

const READ_ONLY: &str = "a web server is read-only: use the directory or bucket that it serves";

/// Whether a location is read or written. Hints differ, because a web server is read-only.
#[derive(Clone, Copy)]
pub(crate) enum Purpose {
    Reading,
    Writing,
}

/// Replaces a "not found" error with advice, if `path` looks like a mistyped address. Returns any
/// other error unchanged.
pub(crate) fn explain_missing_directory(
    path: &Path,
    purpose: Purpose,
    source: io::Error,
) -> io::Error {
    if source.kind() == io::ErrorKind::NotFound
        && let Some(advice) = path.to_str().and_then(|text| advice(text, purpose))
    {
        return io::Error::new(io::ErrorKind::NotFound, advice);
    }
    source
}

/// Says what to write instead of `text`, if it looks like an address.
pub(super) fn advice(text: &str, purpose: Purpose) -> Option<String> {
    advice_on_slashes(text, purpose).or_else(|| advice_on_host(text, purpose))
}

/// The advice for a known scheme that is not followed by two slashes.
fn advice_on_slashes(text: &str, purpose: Purpose) -> Option<String> {
    let (scheme, rest) = text.split_once(':')?;
    let address = rest.trim_start_matches('/');
    let first_part = address.split('/').next().unwrap_or_default();
    // In `s3:9000`, `s3` is a host.
    if address == rest && is_port(first_part) {
        return None;
    }

    // Without a slash, the output masks credentials only together with the scheme before them. So
    // the corrected URL would reveal them.
    let may_reveal_credentials = address == rest && address.contains('@');

    if BUCKET_SCHEMES.contains(&scheme) {
        // Backup tools also write `s3:SERVER/BUCKET` and `gs:BUCKET:/PREFIX`.
        let is_plain_bucket = !first_part.is_empty() && !first_part.contains(['.', ':']);
        let address = if is_plain_bucket && !may_reveal_credentials {
            address
        } else {
            "BUCKET/PREFIX"
        };
        return Some(format!(
            "a bucket's URL has two slashes: write {scheme}://{address}"
        ));
    }
    if scheme == "file" && rest.starts_with('/') {
        return Some(format!("file: is not needed: write {rest}"));
    }
    if !WEB_SCHEMES.contains(&scheme) {
        return None;
    }

    // Unlike a web server, a Walrus publisher can be written to.
    let is_web_server = scheme.starts_with("http");
    Some(match purpose {
        Purpose::Writing if is_web_server => READ_ONLY.to_owned(),
        _ if may_reveal_credentials => format!("a URL has two slashes: start it with {scheme}://"),
        _ => format!("a URL has two slashes: write {scheme}://{address}"),
    })
}

/// The advice for an address that starts with a host.
fn advice_on_host(text: &str, purpose: Purpose) -> Option<String> {
    let authority = text.split(['/', '?']).next().unwrap_or_default();
    let host = authority.rsplit('@').next().unwrap_or_default();
    let (name, after_colon) = match host.split_once(':') {
        Some((name, after_colon)) => (name, Some(after_colon)),
        None => (host, None),
    };
    let is_valid_name = name.split('.').all(|label| {
        !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
    });
    if !is_valid_name {
        return None;
    }

    let scheme = match after_colon {
        // Servers on a custom port seldom use TLS.
        Some(port) if is_port(port) => "http",
        Some(_) => {
            let advice = "HOST:PATH, as scp and rsync take it, is not supported: mount the store \
                on this machine, and pass the mount point";
            return Some(advice.to_owned());
        }
        None if name.contains('.') => "https",
        // A single word is more likely a directory.
        None => return None,
    };
    Some(match purpose {
        Purpose::Reading => format!("no such directory; for a web server, use {scheme}://{text}"),
        Purpose::Writing => format!("no such directory; {READ_ONLY}"),
    })
}

fn is_port(text: &str) -> bool {
    text.parse::<u16>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message_for(path: &str, kind: io::ErrorKind) -> String {
        explain_missing_directory(Path::new(path), Purpose::Reading, kind.into()).to_string()
    }

    #[test]
    fn missing_directory_error_suggests_a_url_if_the_path_looks_like_a_host_name() {
        for (path, address) in [
            ("127.0.0.1:8080", "http://127.0.0.1:8080"),
            ("localhost:80/snapshots", "http://localhost:80/snapshots"),
            ("s3:9000/snapshots", "http://s3:9000/snapshots"),
            ("mirror.example.com/a", "https://mirror.example.com/a"),
            ("http:/a.com/b", "http://a.com/b"),
            ("walrus+https:a.com", "walrus+https://a.com"),
        ] {
            let message = message_for(path, io::ErrorKind::NotFound);
            assert!(message.ends_with(&format!(" {address}")), "{message}");
            assert!(!message_for(path, io::ErrorKind::PermissionDenied).contains("http"));
        }
        for path in [
            "/srv/snapshots",
            "/srv/a:b",
            "snapshots",
            "../a.com",
            "./a.com",
            "a b.com",
            "",
        ] {
            assert_eq!(advice(path, Purpose::Reading), None, "{path}");
        }
    }
}
