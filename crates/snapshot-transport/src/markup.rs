//! Reads the escapes and elements of JSON, XML and HTML in a server's text. That text may be
//! truncated or in none of these languages, so no parser would accept it.

const NAMED: [(&str, char); 11] = [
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

/// Removes one layer of escapes.
pub(crate) fn unescaped(text: &str) -> String {
    let mut plain = String::new();
    let mut rest = text;
    while let Some((character, after)) = first_character(rest) {
        plain.push(character);
        rest = after;
    }
    plain
}

/// The first character of `text`, which may be escaped, and the text after it.
fn first_character(text: &str) -> Option<(char, &str)> {
    for (escape, character) in NAMED {
        if let Some(rest) = text.strip_prefix(escape) {
            return Some((character, rest));
        }
    }
    let mut characters = text.chars();
    let literal = (characters.next()?, characters.as_str());
    Some(numeric_escape(text).unwrap_or(literal))
}

/// Reads `\u002f`, `&#x2f;` or `&#47;` at the start of `text`.
fn numeric_escape(text: &str) -> Option<(char, &str)> {
    let character = |digits, radix| char::from_u32(u32::from_str_radix(digits, radix).ok()?);
    if let Some(escape) = text.strip_prefix(r"\u") {
        let (digits, rest) = escape.split_at_checked(4)?;
        return Some((character(digits, 16)?, rest));
    }

    let escape = text.strip_prefix("&#")?;
    let (number, rest) = escape.split_at(escape.find(|c: char| !c.is_ascii_alphanumeric())?);
    let character = match number.strip_prefix(['x', 'X']) {
        Some(digits) => character(digits, 16)?,
        None => character(number, 10)?,
    };
    Some((character, rest.strip_prefix(';')?))
}

/// The content of the first XML element `name`, with its escapes.
pub(crate) fn xml_element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    let (content, _) = match rest.strip_prefix("<![CDATA[") {
        Some(data) => data.split_once("]]>")?,
        None => rest.split_once('<')?,
    };
    Some(content)
}
