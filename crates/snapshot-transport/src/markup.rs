//! Decodes JSON, XML and HTML escapes in a server's response, and extracts XML elements from it.
//!
//! The response may be truncated, or be in none of these languages, so a real parser would reject
//! it.

/// The escapes that contain no character code, and the characters that they stand for.
const FIXED_ESCAPES: [(&str, char); 11] = [
    (r"\/", '/'),
    (r"\\", '\\'),
    (r#"\""#, '"'),
    ("&amp;", '&'),
    ("&apos;", '\''),
    ("&equals;", '='),
    ("&gt;", '>'),
    ("&lt;", '<'),
    ("&plus;", '+'),
    ("&quot;", '"'),
    ("&sol;", '/'),
];

/// Decodes one layer of escapes: `&amp;lt;` becomes `&lt;`.
pub(crate) fn unescaped(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    while let Some((character, after)) = split_first_character(rest) {
        plain.push(character);
        rest = after;
    }
    plain
}

/// The first character of `text`, which may be escaped, and the text after it.
fn split_first_character(text: &str) -> Option<(char, &str)> {
    for (escape, character) in FIXED_ESCAPES {
        if let Some(rest) = text.strip_prefix(escape) {
            return Some((character, rest));
        }
    }
    if let Some((character, rest)) = split_numeric_escape(text) {
        return Some((character, rest));
    }

    let mut characters = text.chars();
    let first = characters.next()?;
    Some((first, characters.as_str()))
}

/// Decodes an escape such as `\u002f`, `&#x2f;` or `&#47;` at the start of `text`. Returns the
/// character and the text after the escape.
fn split_numeric_escape(text: &str) -> Option<(char, &str)> {
    let decode = |digits, radix| char::from_u32(u32::from_str_radix(digits, radix).ok()?);
    if let Some(escape) = text.strip_prefix(r"\u") {
        let (digits, rest) = escape.split_at_checked(4)?;
        return Some((decode(digits, 16)?, rest));
    }

    let escape = text.strip_prefix("&#")?;
    let number_end = escape.find(|c: char| !c.is_ascii_alphanumeric())?;
    let (number, rest) = escape.split_at(number_end);
    let character = match number.strip_prefix(['x', 'X']) {
        Some(digits) => decode(digits, 16)?,
        None => decode(number, 10)?,
    };
    Some((character, rest.strip_prefix(';')?))
}

/// The text of the first XML element called `name`. Escapes in the text are not decoded.
pub(crate) fn xml_element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let (content, _) = match rest.strip_prefix("<![CDATA[") {
        Some(data) => data.split_once("]]>")?,
        None => rest.split_once('<')?,
    };
    Some(content)
}

/// Whether a `decoded` response is not text. No message quotes such a response: it is unreadable,
/// and may have a secret in a form that is not recognized, such as unmarked UTF-16.
pub(crate) fn is_binary(decoded: &str) -> bool {
    // A response may be cut off inside a character, which then decodes as invalid.
    let text = decoded
        .strip_suffix(char::REPLACEMENT_CHARACTER)
        .unwrap_or(decoded);
    let has_invalid_bytes = text.contains(char::REPLACEMENT_CHARACTER);
    // A message in Latin-1 has a few invalid bytes, but is still readable.
    let is_mostly_ascii = text.chars().filter(char::is_ascii).count() * 2 > text.chars().count();

    // ESC starts a color in a text that was meant for a terminal.
    let has_controls = text.contains(|c: char| c.is_control() && !c.is_whitespace() && c != '\x1b');
    has_controls || (has_invalid_bytes && !is_mostly_ascii)
}
