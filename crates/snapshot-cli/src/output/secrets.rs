//! Keeps the secrets of URLs on the command line out of all output, also where a URL was taken for a path or did not parse.

use std::env;
use std::path::Path;
use std::sync::LazyLock;

/// Each secret with its delimiter, and the text that replaces it.
static SECRETS: LazyLock<Vec<(String, &str)>> = LazyLock::new(|| {
    let mut secrets = Vec::new();
    for argument in env::args_os().skip(1) {
        let argument = argument.to_string_lossy();
        let option = argument
            .split_once('=')
            .filter(|_| argument.starts_with("--"));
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
    secrets
});

/// Replaces those secrets in `text`.
pub(super) fn without_secrets(text: String) -> String {
    SECRETS
        .iter()
        .fold(text, |text, (secret, mask)| text.replace(secret, mask))
}
