//! Recognizes a web page or a message that a server sent in place of a file, and quotes its start
//! for an error message.

use snapshot_trust::plain_text;

use super::error::{Asked, SourceError};
use crate::markup::unescaped;

/// Characters of a page that are quoted.
const QUOTED: usize = 120;

/// A web page starts with one of these, and no file of a store does.
const PAGE_STARTS: [&str; 6] = ["<!doctype html", "<html", "<head", "<body", "<!--", "<?xml"];

/// Each JSON file of a store has one of these fields.
const JSON_FIELDS: [&str; 2] = ["\"statement\"", "\"format\""];

/// The first words of a web page that starts with `beginning`. `None` if that is not a web page.
pub(crate) fn words(beginning: &[u8]) -> Option<String> {
    let text = plain_text(beginning);
    let text = String::from_utf8_lossy(&text);
    let text = text.trim_start();

    let lower = text.to_ascii_lowercase();
    if !PAGE_STARTS.iter().any(|tag| lower.starts_with(tag)) {
        return None;
    }
    Some(quoted(&without_tags(text)))
}

/// Replaces each tag with a space.
fn without_tags(html: &str) -> String {
    let mut text = String::new();
    let mut rest = html;
    while let Some((before, tag)) = rest.split_once('<') {
        text.push_str(before);
        text.push(' ');
        rest = skip_tag(tag).unwrap_or("");
    }
    text.push_str(rest);
    text
}

/// Returns what follows the tag whose name `html` starts with; `None` if the tag does not end. The
/// content of a script or style is skipped too.
fn skip_tag(html: &str) -> Option<&str> {
    let lower = html.to_ascii_lowercase();
    let code_element = ["script", "style"]
        .into_iter()
        .find(|name| lower.starts_with(name));
    let last_tag = match code_element {
        Some(name) => lower.find(&format!("</{name}"))?,
        None => 0,
    };

    let (_, after) = html.get(last_tag..)?.split_once('>')?;
    Some(after)
}

/// Fails if the content of the file `name` is plain text, such as the message of a web filter. The
/// files of a store are binary or JSON.
pub(crate) fn refuse_text(name: &str, file: &[u8]) -> Result<(), SourceError> {
    let text = plain_text(file);
    let text = String::from_utf8_lossy(&text);
    let is_document = JSON_FIELDS.iter().any(|field| text.contains(field));
    if is_binary(&text) || is_document || text.trim().is_empty() {
        return Ok(());
    }

    let asked = Asked::file(name);
    let words = quoted(&text);
    Err(SourceError::WebPage { asked, words })
}

/// The text in the `body` of an error, which may be truncated. It is empty if the body is binary.
pub(crate) fn text_of(body: &[u8]) -> String {
    let body = plain_text(body);
    // UTF-16 may have no byte order mark.
    let text = String::from_utf8_lossy(&body).replace('\0', "");
    if str::from_utf8(&body).is_err() && is_binary(&text) {
        return String::new();
    }
    text.trim().to_owned()
}

fn is_binary(text: &str) -> bool {
    text.contains(|c: char| c.is_control() && !c.is_whitespace())
}

/// The start of `text` on one line, without escapes.
pub(super) fn quoted(text: &str) -> String {
    let text = unescaped(text);
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let start: String = text.chars().take(QUOTED).collect();
    if start == text {
        return text;
    }

    // The last word may be a truncated secret, which would not be recognized and hidden.
    let is_separator = |c: char| " \"'?&".contains(c);
    let words = start.trim_end_matches(|c| !is_separator(c));
    format!("{words}...")
}
