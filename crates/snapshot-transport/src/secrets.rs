//! Removes secrets from text that a server sent: error pages often repeat the request.

use std::cmp::Reverse;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use url::{Url, form_urlencoded};

use crate::markup::unescaped;

/// How many times a secret may have been escaped, as in a URL inside JSON inside JSON.
const MAX_LAYERS: usize = 3;

/// The minimum length of a secret. Shorter values, such as the `1` in `?v=1`, occur in any text by
/// chance.
const MIN_LENGTH: usize = 4;

/// The secrets that requests to one server contain.
#[derive(Default)]
pub(crate) struct Secrets(Vec<String>);

impl Secrets {
    /// Collects the secrets in `url`: the password, a token that is given as the user name, and the
    /// values in the query.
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
        if looks_like_token(user) {
            secrets.add(user);
        }

        // The header `Authorization: Basic` has the user and the password in Base64.
        let basic = percent_decoded(&format!("{user}:{}", password.unwrap_or_default()));
        secrets.add(STANDARD.encode(basic).trim_end_matches('='));
        secrets
    }

    /// Adds a secret, in each form in which a server may have read it.
    pub(crate) fn add(&mut self, secret: &str) {
        let form_encoded = form_urlencoded::byte_serialize(secret.as_bytes()).collect();
        let form_decoded = percent_decoded(&secret.replace('+', " "));
        self.0.extend([
            secret.to_owned(),
            percent_decoded(secret),
            form_encoded,
            form_decoded,
        ]);
        // A server's text may be unescaped before it is printed. That also changes a secret that
        // happens to contain an escape, such as `&amp;`.
        self.0.push(unescaped(&percent_decoded(secret)));

        self.0.retain(|secret| secret.len() >= MIN_LENGTH);
        // One secret may be a part of another, so the longest is hidden first.
        self.0.sort_by_key(|secret| Reverse(secret.len()));
    }

    /// Whether `text` contains a secret after it has been percent-decoded.
    pub(crate) fn are_in(&self, text: &str) -> bool {
        let plain = percent_decoded(text);
        self.0.iter().any(|secret| plain.contains(secret))
    }

    /// Replaces each secret in `text` with `***`.
    ///
    /// A secret may be under several layers of JSON, XML or percent escapes, so `text` is decoded
    /// layer by layer. The result is the deepest layer that revealed a secret. If decoding reveals
    /// no secret, the text keeps its escapes.
    pub(crate) fn hide(&self, text: &str) -> String {
        let mut result = self.hide_literal(text);
        let mut layer = result.clone();
        for decode in [unescaped, percent_decoded].repeat(MAX_LAYERS) {
            let plain = decode(&layer);
            layer = self.hide_literal(&plain);
            let found_secret = layer != plain;
            if found_secret {
                result.clone_from(&layer);
            }
        }
        result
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
pub(crate) fn looks_like_token(user: &str) -> bool {
    user.len() >= 20
}

fn percent_decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text)
        .decode_utf8_lossy()
        .into_owned()
}
