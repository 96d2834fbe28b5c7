//! Masks the credentials and query strings of URLs in all output.
//!
//! The secrets are collected from the command line and the peers file, and are then replaced
//! wherever they occur in printed text. That also covers a URL that did not parse, or was mistaken
//! for a path.

use std::env;
use std::ops::Range;
use std::path::Path;
use std::sync::{LazyLock, PoisonError, RwLock};

use serde_json::Value;

use super::escape::Escaped;

static SECRETS: LazyLock<RwLock<Vec<Secret>>> =
    LazyLock::new(|| RwLock::new(secrets_of_command_line()));

struct Secret {
    /// The secret with its delimiter, such as `user:password@` or `?token=1`.
    text: String,
    kind: SecretKind,
}

#[derive(Clone, Copy)]
enum SecretKind {
    Credentials,
    Query,
}

impl Secret {
    /// Finds all occurrences in `text`, even if they overlap. The ranges exclude the delimiter.
    fn ranges_in(&self, text: &str) -> Vec<Range<usize>> {
        let first_char_len = self.text.chars().next().map_or(1, char::len_utf8);
        let mut ranges = Vec::new();
        let mut position = 0;
        while let Some(offset) = text[position..].find(&self.text) {
            let start = position + offset;
            let end = start + self.text.len();
            ranges.push(match self.kind {
                SecretKind::Credentials => start..end - "@".len(),
                SecretKind::Query => start + "?".len()..end,
            });
            position = start + first_char_len;
        }
        ranges
    }
}

/// Registers the secrets in `value`, which was read from a file in `directory`, so that later
/// output masks them.
pub(crate) fn hide_secrets_of(value: &str, directory: &Path) {
    let added = secrets_of_value(value, directory);
    let mut secrets = SECRETS.write().unwrap_or_else(PoisonError::into_inner);
    secrets.extend(added);
}

/// Masks all known secrets in `text`.
pub(crate) fn without_secrets(text: String) -> String {
    let secrets = SECRETS.read().unwrap_or_else(PoisonError::into_inner);
    mask(text, &secrets)
}

/// Replaces `secrets` in `text` with `***`. Secrets that overlap share one mask.
fn mask(mut text: String, secrets: &[Secret]) -> String {
    // Find all secrets before replacing any, because a partly masked secret no longer matches.
    let mut ranges: Vec<Range<usize>> = secrets
        .iter()
        .flat_map(|secret| secret.ranges_in(&text))
        .collect();
    ranges.sort_by_key(|range| range.start);

    let mut merged: Vec<Range<usize>> = Vec::new();
    for range in ranges {
        match merged.last_mut() {
            Some(last) if range.start <= last.end => last.end = last.end.max(range.end),
            _ => merged.push(range),
        }
    }

    // Replace from the end, so that the remaining ranges stay valid.
    for range in merged.into_iter().rev() {
        text.replace_range(range, "***");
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
    let Some((scheme, rest)) = value.split_once(":/") else {
        return secrets_in_address(value, Scheme::Missing);
    };
    let mut secrets = secrets_in_address(rest.trim_start_matches('/'), Scheme::Present);

    // The `:/` may instead belong to the password, the path or the query of a URL without a scheme,
    // as in `host?next=https://other`.
    if scheme.trim_end_matches(':').contains([':', '?']) {
        secrets.extend(secrets_in_address(value, Scheme::Missing));
    }
    secrets
}

#[derive(Clone, Copy, PartialEq)]
enum Scheme {
    Present,
    Missing,
}

/// The credentials and the query in `address`, which is the part of a URL after its scheme.
fn secrets_in_address(address: &str, scheme: Scheme) -> Vec<Secret> {
    let has_scheme = scheme == Scheme::Present;
    let mut secrets = Vec::new();

    // Any `@` may end the credentials, because the password and the query can both contain `@`.
    for (end, _) in address.match_indices('@') {
        let credentials = &address[..end];
        // A password may contain a slash, but an absolute path has no password.
        let has_password = credentials.contains(':') && !credentials.starts_with('/');
        // A user name without a password may be a token.
        let is_user_of_url = has_scheme && !credentials.is_empty() && !credentials.contains('/');
        if has_password || is_user_of_url {
            secrets.push(Secret {
                text: format!("{credentials}@"),
                kind: SecretKind::Credentials,
            });
        }
    }

    if let Some((_, query)) = address.split_once('?') {
        let is_query_of_url = has_scheme && !query.is_empty();
        if query.contains('=') || is_query_of_url {
            secrets.push(Secret {
                text: format!("?{query}"),
                kind: SecretKind::Query,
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
            kind: secret.kind,
        })
        .collect();
    secrets.extend(escaped);
}

/// `text` as it appears between the quotes of a JSON string.
fn escaped_for_json(text: &str) -> String {
    let quoted = Value::from(text).to_string();
    quoted[1..quoted.len() - 1].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn masked(text: &str, values: &[&str]) -> String {
        let secrets: Vec<Secret> = values.iter().copied().flat_map(secrets_in).collect();
        mask(text.to_owned(), &secrets)
    }

    #[test]
    fn secrets_in_a_url_without_a_scheme_are_masked_even_if_its_query_contains_a_url() {
        let url = "user:pw@dir/?next=x://y&token=T";
        assert_eq!(masked(url, &[url]), "***@dir/?***");
    }

    #[test]
    fn password_is_masked_if_a_url_without_a_scheme_contains_a_colon_and_a_slash() {
        for (url, expected) in [
            ("user:pw@dir/proxy/x://other", "***@dir/proxy/x://other"),
            ("user:pw:/x@dir/a", "***@dir/a"),
        ] {
            assert_eq!(masked(url, &[url]), expected);
        }
    }

    #[test]
    fn overlapping_secrets_are_masked_completely() {
        for (url, expected) in [
            ("user:pw@dir/?token=T", "***@dir/?***"),
            ("user:pw@dir/?mail=a@b&token=T", "***"),
            ("user:pw@dir/?mail=a@b&token=TTTTTTTTTTTTTTTT", "***"),
            ("http://user:p?w@host/?token=T", "http://***"),
            ("http://user:p@w@host/", "http://***@host/"),
            ("http://TOKEN@host/?mail=a@b", "http://***@host/?***"),
        ] {
            let text = format!("{url} and {url}.");
            assert_eq!(masked(&text, &[url]), format!("{expected} and {expected}."));
        }

        // The secrets of different URLs contain or overlap each other.
        assert_eq!(masked("x?a=1&b=2", &["x?a=1", "x?a=1&b=2"]), "x?***");
        assert_eq!(
            masked("x?a=\u{e9}:pw@y", &["x?a=\u{e9}", "\u{e9}:pw@y"]),
            "x?***@y"
        );
        // A secret overlaps itself.
        assert_eq!(masked("x?a=1?a=1?a=1", &["x?a=1?a=1"]), "x?***");
    }
}
