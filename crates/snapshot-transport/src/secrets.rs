//! Removes secrets from text that a server sent: error pages often repeat the request.

use std::cmp::Reverse;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use url::{Url, form_urlencoded};

use crate::markup::unescaped;

/// How often a secret may have been escaped, as in a URL inside JSON inside JSON.
const MAX_LAYERS: usize = 3;

/// Shorter values, such as those of `?v=1`, occur in any text by chance.
const MIN_LENGTH: usize = 4;

/// The secrets that requests to one server contain.
#[derive(Default)]
pub(crate) struct Secrets(Vec<String>);

impl Secrets {
    /// The password or token before the host of `url`, and the values in its query.
    pub(crate) fn of(url: &Url) -> Self {
        let mut secrets = Self::default();
        for pair in url.query().unwrap_or_default().split('&') {
            let value = pair.split_once('=').map_or(pair, |(_, value)| value);
            secrets.add(value);
        }

        // A user without a password is a token, whatever its length.
        let user = url.username();
        let password = url.password();
        secrets.add(password.unwrap_or(user));
        if is_token(user) {
            secrets.add(user);
        }

        // The header `Authorization: Basic` has both in Base64.
        let basic = decoded(&format!("{user}:{}", password.unwrap_or_default()));
        secrets.add(STANDARD.encode(basic).trim_end_matches('='));
        secrets
    }

    /// Adds a secret, in each form in which a server may have read it.
    pub(crate) fn add(&mut self, secret: &str) {
        let encoded = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
        self.0.extend([secret.to_owned(), decoded(secret), encoded]);
        self.0.push(decoded(&secret.replace('+', " ")));
        // Quoted text is unescaped, even if an escape was a part of the secret.
        self.0.push(unescaped(&decoded(secret)));
        self.0.retain(|secret| secret.len() >= MIN_LENGTH);
        // One secret may be a part of another, so the longest is hidden first.
        self.0.sort_by_key(|secret| Reverse(secret.len()));
    }

    /// Whether `text` contains a secret, which may be percent-encoded once more.
    pub(crate) fn are_in(&self, text: &str) -> bool {
        let decoded = decoded(text);
        self.0.iter().any(|secret| decoded.contains(secret))
    }

    /// Replaces each secret in `text` with `***`. If an escaped one remains, `text` is unescaped.
    pub(crate) fn hide(&self, text: &str) -> String {
        let mut shown = self.hide_literal(text);
        let mut layer = shown.clone();
        for decode in [unescaped, decoded].repeat(MAX_LAYERS) {
            let plain = decode(&layer);
            layer = self.hide_literal(&plain);
            if layer != plain {
                shown.clone_from(&layer);
            }
        }
        shown
    }

    fn hide_literal(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for secret in &self.0 {
            text = text.replace(secret, "***");
        }
        text
    }
}

/// Whether a user name is long enough to be a token, as in `TOKEN:x-oauth-basic@`.
pub(crate) fn is_token(user: &str) -> bool {
    user.len() >= 20
}

fn decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text)
        .decode_utf8_lossy()
        .into_owned()
}
