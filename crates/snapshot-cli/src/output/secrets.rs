//! Keeps the secrets of URLs on the command line out of all output, also where a URL was taken for
//! a path or did not parse.

use std::env;
use std::path::Path;
use std::sync::LazyLock;

use serde_json::Value;

use super::escape::Escaped;

/// Each secret with its delimiter, and the text that replaces it.
static SECRETS: LazyLock<Vec<(String, &str)>> = LazyLock::new(|| {
    let mut secrets = Vec::new();
    for argument in env::args_os().skip(1) {
        let argument = argument.to_string_lossy();
        let is_long = argument.starts_with("--");
        let option = argument.split_once('=').filter(|_| is_long);
        let value = option.map_or(&*argument, |(_, value)| value);
        if Path::new(value).exists() {
            continue;
        }
        let url = value
            .split_once(":/")
            .map(|(_, rest)| rest.trim_start_matches('/'));
        let rest = url.unwrap_or(value);
        if let Some((user, _)) = rest.rsplit_once('@')
            && (user.contains(':') && !user.starts_with('/')
                || url.is_some() && !user.contains('/'))
        {
            secrets.push((format!("{user}@"), "***@"));
        }
        if let Some((_, query)) = rest.split_once('?')
            && (query.contains('=') || url.is_some() && !query.is_empty())
        {
            secrets.push((format!("?{query}"), "?***"));
        }
    }
    // The text that is masked may have been escaped for a terminal, for JSON, or for both.
    let for_terminal: fn(&str) -> String = |text| Escaped(text).to_string();
    let for_json = |text: &str| {
        let quoted = Value::from(text).to_string();
        quoted[1..quoted.len() - 1].to_owned()
    };
    for escape in [for_terminal, for_json] {
        let escaped = secrets.iter().map(|(secret, mask)| (escape(secret), *mask));
        secrets.extend(escaped.collect::<Vec<_>>());
    }
    secrets
});

/// Replaces those secrets in `text`.
pub(super) fn without_secrets(text: String) -> String {
    SECRETS
        .iter()
        .fold(text, |text, (secret, mask)| text.replace(secret, mask))
}
