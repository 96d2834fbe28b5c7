//! Explains why a TLS handshake failed, and who can fix it.

use std::env;

use rustls::{AlertDescription, CertificateError, Error};

use crate::net::{CA_FILE_VARIABLE, ca_file, lacks_ca_certificates, read_text};

const RENEW: &str = "the server's operator must renew it and reload the server, unless this \
                     machine's clock is wrong";

pub(crate) const CLIENT_CERTIFICATE: &str = "requires a TLS client certificate, which this tool \
    cannot send: the server's operator must allow access without one";

const REPLACE: &str = "the server's operator must replace it";

/// This advice is better than setting `SSL_CERT_FILE`: it keeps the public CAs trusted, and also
/// takes effect under `sudo` and systemd.
const TRUST_PRIVATE: &str = "to trust a private CA or a self-signed certificate, copy it to \
                             /usr/local/share/ca-certificates/NAME.crt and run \
                             `sudo update-ca-certificates`";

/// Explains `error`, or returns `None` if a retry may help. `plain_url` is the server's URL with
/// `http://`, which is suggested if the server does not support TLS.
pub(crate) fn explain(error: &Error, host: &str, plain_url: &str) -> Option<String> {
    match error {
        Error::InvalidCertificate(reason) => Some(explain_certificate(reason, host)),
        Error::InvalidMessage(_) => Some(format!(
            "{host} does not support TLS: if it serves plain HTTP, use {plain_url}"
        )),
        Error::AlertReceived(AlertDescription::UnrecognisedName) => Some(format!(
            "{host} has no TLS certificate for this host name: check the URL; if it is right, the \
             server's operator must add the name"
        )),
        // Caddy, and other servers that are written in Go, send this for a name they do not know.
        Error::AlertReceived(AlertDescription::InternalError) => Some(format!(
            "{host} ended the TLS handshake with an internal error, usually because it has no \
             certificate for this host name: check the URL; if it is right, the server's operator \
             must add the name, or look in the server's log"
        )),
        Error::AlertReceived(
            AlertDescription::CertificateRequired | AlertDescription::BadCertificate,
        ) => Some(format!("{host} {CLIENT_CERTIFICATE}")),
        Error::AlertReceived(AlertDescription::AccessDenied) => Some(format!(
            "{host} denied access in the TLS handshake: the server's operator must allow this \
             machine, without a client certificate"
        )),
        Error::PeerIncompatible(_)
        | Error::AlertReceived(
            AlertDescription::HandshakeFailure
            | AlertDescription::InsufficientSecurity
            | AlertDescription::ProtocolVersion,
        ) => Some(format!(
            "{host} rejected the TLS handshake: the server's operator must offer TLS 1.2 or 1.3 \
             for this host name, with a current cipher and without a client certificate"
        )),
        _ => None,
    }
}

fn explain_certificate(reason: &CertificateError, host: &str) -> String {
    let problem = match reason {
        // A bad signature can also mean an unknown CA: one that was recreated under its old name,
        // with a new key.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            if let Some(local_problem) = explain_local_ca_problem() {
                return local_problem;
            }
            describe_unknown_issuer()
        }
        CertificateError::ExpiredContext { time, not_after } => {
            let days = time.as_secs().saturating_sub(not_after.as_secs()) / (24 * 60 * 60);
            let when = match days {
                0 | 1 => "recently".to_owned(),
                _ => format!("{days} days ago"),
            };
            format!("expired {when}: {RENEW}")
        }
        CertificateError::Expired => format!("has expired: {RENEW}"),
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: correct this machine's clock; if that is right, the server's \
             operator must replace the certificate"
                .to_owned()
        }
        CertificateError::NotValidForNameContext { presented, .. } => {
            describe_name_mismatch(presented)
        }
        CertificateError::NotValidForName => describe_name_mismatch(&[]),
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => format!(
                "is self-signed as a CA certificate (CA:TRUE), which a server must not use: the \
                 server's operator must get one from a public CA, or create one with CA:FALSE; \
                 {TRUST_PRIVATE}"
            ),
            Some(webpki::Error::UnsupportedCertVersion) => {
                format!("has the obsolete X.509 version 1, which lists no host names: {REPLACE}")
            }
            _ => format!("is not valid for a server ({}): {REPLACE}", other.0),
        },
        _ => format!("is not valid ({reason}): {REPLACE}"),
    };
    format!("the TLS certificate of {host} {problem}")
}

/// Describes a certificate that does not lead to a trusted CA. The verifier does not say why, so
/// the text lists all likely causes.
fn describe_unknown_issuer() -> String {
    const SEND_CHAIN: &str = "the server's operator must send a public CA's certificate with its \
                              intermediate certificates (fullchain.pem, not cert.pem)";
    const CAUSES: &str =
        "comes with an incomplete chain, is self-signed, or was issued by an unknown CA";

    let overrides = overriding_variables();
    if overrides.is_empty() {
        return format!("{CAUSES}: {SEND_CHAIN}; {TRUST_PRIVATE}");
    }
    format!(
        "is not from a CA in this machine's {}, which replaces the system's CA certificates: add \
         those there too, or run `unset {}`; if it still fails, the certificate {CAUSES}, and \
         {SEND_CHAIN}",
        overrides.join(" or "),
        overrides.join(" ")
    )
}

/// The environment variables that are set and that replace the system's CA certificates.
fn overriding_variables() -> Vec<&'static str> {
    let mut names = vec![CA_FILE_VARIABLE, "SSL_CERT_DIR"];
    names.retain(|name| env::var_os(name).is_some());
    names
}

fn explain_missing_ca_certificates() -> String {
    const INSTALL: &str = "install them, on Debian with `apt-get install ca-certificates`";

    let overrides = overriding_variables();
    if overrides.is_empty() {
        return format!("this machine has no CA certificates, which https:// needs: {INSTALL}");
    }
    format!(
        "there are no CA certificates in this machine's {}: run `unset {}` to use the system's; if \
         those are missing too, {INSTALL}",
        overrides.join(" or "),
        overrides.join(" ")
    )
}

/// Describes a certificate that is for another host. `presented` has the certificate's names as the
/// verifier prints them: `DnsName("a.example")`.
fn describe_name_mismatch(presented: &[String]) -> String {
    /// A certificate of a CDN has hundreds of names.
    const MAX_NAMES: usize = 3;

    let names: Vec<&str> = presented
        .iter()
        .filter_map(|name| name.split(['(', ')']).nth(1))
        .map(|name| name.trim_matches('"'))
        .take(MAX_NAMES)
        .collect();
    if names.is_empty() {
        return format!("lists no host name in subjectAltName: {REPLACE}");
    }
    format!(
        "is for another host name ({}): correct the URL; if it is right, the server's operator \
         must get a certificate for this name",
        names.join(", ").escape_debug()
    )
}

/// Explains why this machine can trust no server at all: its CA certificates are missing or
/// unreadable. Returns `None` if it has neither problem.
fn explain_local_ca_problem() -> Option<String> {
    let Some(path) = ca_file() else {
        return lacks_ca_certificates().then(explain_missing_ca_certificates);
    };
    let Err(error) = read_text(&path) else {
        return None;
    };
    Some(format!(
        "cannot read {}, which {CA_FILE_VARIABLE} names: {error}; correct it, or run \
         `unset {CA_FILE_VARIABLE}` to use the system's CA certificates",
        path.display()
    ))
}
