//! Recognizes a web page or a message that a server sent in place of a file, and quotes its start
//! for an error message.

use encoding_rs::UTF_8;

use super::error::{Asked, SourceError};
use crate::markup::{is_binary, unescaped};

/// The maximum number of characters that an error message quotes.
const MAX_EXCERPT_CHARS: usize = 120;

/// A web page starts with one of these, and no file of a store does.
const PAGE_STARTS: [&str; 6] = ["<!doctype html", "<html", "<head", "<body", "<!--", "<?xml"];

/// Each JSON file of a store has one of these fields.
const JSON_FIELDS: [&str; 2] = ["\"statement\"", "\"format\""];

/// The first words of a web page that starts with `beginning`. `None` if that is not a web page.
pub(crate) fn web_page_excerpt(beginning: &[u8]) -> Option<String> {
    let (text, ..) = UTF_8.decode(beginning);
    let text = text.trim_start();

    let lower = text.to_ascii_lowercase();
    if !PAGE_STARTS.iter().any(|tag| lower.starts_with(tag)) {
        return None;
    }
    Some(excerpt(&without_tags(text)))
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

/// Skips one tag, and returns the text after it. `html` starts just after the tag's `<`. A script
/// or style element is skipped up to and including its closing tag. Returns `None` if the tag does
/// not end.
fn skip_tag(html: &str) -> Option<&str> {
    let lower = html.to_ascii_lowercase();
    let code_element = ["script", "style"]
        .into_iter()
        .find(|name| lower.starts_with(name));
    let last_tag_start = match code_element {
        Some(name) => lower.find(&format!("</{name}"))?,
        None => 0,
    };

    let (_, after) = html.get(last_tag_start..)?.split_once('>')?;
    Some(after)
}

/// Fails if the content of the file `name` is plain text, such as the message of a web filter. The
/// files of a store are binary or JSON.
pub(crate) fn refuse_text(name: &str, file: &[u8]) -> Result<(), SourceError> {
    let (text, ..) = UTF_8.decode(file);
    let is_store_json = JSON_FIELDS.iter().any(|field| text.contains(field));
    if is_binary(&text) || is_store_json || text.trim().is_empty() {
        return Ok(());
    }

    let asked = Asked::file(name);
    let words = excerpt(&text);
    Err(SourceError::WebPage { asked, words })
}

/// Decodes the `body` of an error response, which may be truncated. Returns an empty string if the
/// body is binary.
pub(crate) fn text_of(body: &[u8]) -> String {
    let (text, ..) = UTF_8.decode(body);
    if is_binary(&text) {
        return String::new();
    }
    text.trim().to_owned()
}

/// The start of `text` on one line, with escapes such as `&amp;` decoded. It is empty if `text` is
/// binary.
pub(super) fn excerpt(text: &str) -> String {
    if is_binary(text) {
        return String::new();
    }

    let text = unescaped(text);
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let start: String = text.chars().take(MAX_EXCERPT_CHARS).collect();
    if start == text {
        return text;
    }

    // Drop the last word, which may be part of a secret. Secrets are hidden later by searching for
    // them, and that search would miss a truncated secret.
    let is_separator = |c: char| " \"'?&".contains(c);
    let whole_words = start.trim_end_matches(|c| !is_separator(c));
    format!("{whole_words}...")
}
