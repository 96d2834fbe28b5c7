//! Masks the credentials and query strings of URLs in all output.
//!
//! The secrets are collected from the command line and the peers file, and are then replaced
//! wherever they occur in printed text. That also covers a URL that did not parse, or was mistaken
//! for a path.

use std::cmp::Reverse;
use std::env;
use std::path::Path;
use std::sync::{LazyLock, PoisonError, RwLock};

use serde_json::Value;

use super::escape::Escaped;

static SECRETS: LazyLock<RwLock<Vec<Secret>>> =
    LazyLock::new(|| RwLock::new(secrets_of_command_line()));

struct Secret {
    /// The secret with its delimiter, such as `user:password@` or `?token=1`.
    text: String,
    /// The text that replaces it.
    mask: &'static str,
}

/// Registers the secrets in `value`, which was read from a file in `directory`, so that later
/// output masks them.
pub(crate) fn hide_secrets_of(value: &str, directory: &Path) {
    let added = secrets_of_value(value, directory);
    let mut secrets = SECRETS.write().unwrap_or_else(PoisonError::into_inner);
    secrets.extend(added);
}

/// Masks all known secrets in `text`.
pub(crate) fn without_secrets(mut text: String) -> String {
    let secrets = SECRETS.read().unwrap_or_else(PoisonError::into_inner);
    let mut found: Vec<&Secret> = secrets
        .iter()
        .filter(|secret| text.contains(&secret.text))
        .collect();
    // Mask longer secrets first. If one secret contains another, masking the shorter one first
    // would leave the rest of the longer one visible.
    found.sort_by_key(|secret| Reverse(secret.text.len()));
    for secret in found {
        text = text.replace(&secret.text, secret.mask);
    }
    text
}

fn secrets_of_command_line() -> Vec<Secret> {
    let mut secrets = Vec::new();
    for argument in env::args_os().skip(1) {
        let argument = argument.to_string_lossy();
        secrets.extend(secrets_of_value(value_of(&argument), Path::new(".")));
    }
    secrets
}

/// The secrets of `value` in every form in which they may be printed. If `value` is a relative
/// path, it is relative to `directory`.
fn secrets_of_value(value: &str, directory: &Path) -> Vec<Secret> {
    // The name of an existing file is not a secret, even if it looks like a URL.
    if directory.join(value).exists() {
        return Vec::new();
    }

    let mut secrets = secrets_in(value);
    // The text that is masked may have been escaped for a terminal, for JSON, or for both.
    add_escaped(&mut secrets, |text| Escaped(text).to_string());
    add_escaped(&mut secrets, escaped_for_json);
    secrets
}

/// The value of `--option=value`, or else the entire `argument`.
fn value_of(argument: &str) -> &str {
    match argument.split_once('=') {
        Some((option, value)) if option.starts_with("--") => value,
        _ => argument,
    }
}

/// The credentials and the query in `value`, which may be a URL with a mistyped or missing scheme.
fn secrets_in(value: &str) -> Vec<Secret> {
    let after_scheme = value
        .split_once(":/")
        .map(|(_, rest)| rest.trim_start_matches('/'));
    let has_scheme = after_scheme.is_some();
    let address = after_scheme.unwrap_or(value);
    let mut secrets = Vec::new();

    if let Some((credentials, _)) = address.rsplit_once('@') {
        // A password may contain a slash, but an absolute path has no password.
        let has_password = credentials.contains(':') && !credentials.starts_with('/');
        // A user name without a password may be a token.
        let is_user_of_url = has_scheme && !credentials.contains('/');
        if has_password || is_user_of_url {
            secrets.push(Secret {
                text: format!("{credentials}@"),
                mask: "***@",
            });
        }
    }

    if let Some((_, query)) = address.split_once('?') {
        let is_query_of_url = has_scheme && !query.is_empty();
        if query.contains('=') || is_query_of_url {
            secrets.push(Secret {
                text: format!("?{query}"),
                mask: "?***",
            });
        }
    }
    secrets
}

/// Appends the escaped form of each of `secrets`.
fn add_escaped(secrets: &mut Vec<Secret>, escape: fn(&str) -> String) {
    let escaped: Vec<Secret> = secrets
        .iter()
        .map(|secret| Secret {
            text: escape(&secret.text),
            mask: secret.mask,
        })
        .collect();
    secrets.extend(escaped);
}

/// `text` as it appears between the quotes of a JSON string.
fn escaped_for_json(text: &str) -> String {
    let quoted = Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}
