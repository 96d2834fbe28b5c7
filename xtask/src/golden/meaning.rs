//! Compares the fields that the two decoders find in a valid file.
//!
//! Encoding a vector again does not show that the encoder and the decoder have made the same
//! mistake, such as swapping two fields. This comparison does. It names no field, so it covers a
//! new one at once, and fails if only one decoder has it.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use serde_json::{Value, json};
use snapshot_format::{InvalidBlobs, RawRow, VersionedDecoder};

use super::vector::Field;
use crate::repo::DECODER;

/// The ends of the second decoder's paths for bytes that only frame the content. A mistake in these
/// changes the bytes that the encoder writes.
const FRAMING: [&str; 7] = [
    "preamble.magic",
    "preamble.count",
    "header.header_len",
    "].marker",
    "].key_len",
    "].value_len",
    ".len",
];

/// The released fields that serde and the second decoder name differently: the part of the file,
/// the start of serde's path, and its replacement. Give a new field the same name in both.
const RENAMED: [(&str, &str, &str); 4] = [
    ("header", "event_cursor.event_id.", ""),
    ("header", "event_id.", ""),
    ("blob", "epoch", "invalid_epoch"),
    ("blob", "event_id.", ""),
];

/// The value of each field as text, by its part of the file and its name.
#[derive(Default)]
struct Meaning(BTreeMap<String, String>);

/// Fails unless `snapshot-format` finds the same content in `file` as the second decoder, which
/// found `fields`.
pub(super) fn compare(file: &[u8], fields: &[Field]) -> Result<()> {
    let Meaning(ours) = if file.starts_with(&InvalidBlobs::MAGIC.to_be_bytes()) {
        Meaning::of_list(file)?
    } else {
        Meaning::of_snapshot(file)?
    };
    let Meaning(theirs) = Meaning::of_fields(fields);

    let names: BTreeSet<&String> = ours.keys().chain(theirs.keys()).collect();
    for name in names {
        let ours = ours.get(name).map_or("missing", String::as_str);
        let theirs = theirs.get(name).map_or("missing", String::as_str);
        if ours != theirs {
            bail!("{name} is {ours} in snapshot-format, but {theirs} in {DECODER}");
        }
    }
    Ok(())
}

impl Meaning {
    fn of_fields(fields: &[Field]) -> Self {
        let mut meaning = Self::default();
        for Field { path, value, .. } in fields {
            let (part, name) = path.split_once('.').unwrap_or_default();
            let has_content = matches!(part, "preamble" | "header") || part.ends_with(']');
            let is_framing = FRAMING.iter().any(|end| path.ends_with(end));
            // The content of an option follows its tag, as `NAME.value` or as several fields.
            let is_option_tag = value == "some";
            if has_content && !is_framing && !is_option_tag {
                meaning.insert(part, name.trim_end_matches(".value"), value);
            }
        }
        meaning
    }

    fn of_snapshot(file: &[u8]) -> Result<Self> {
        let mut rows = Vec::new();
        let mut decoder = VersionedDecoder::new();
        decoder.push(file, |item| {
            if let Some(row) = item.row() {
                rows.push((row.section, named_fields(&row)));
            }
        })?;
        let decoded = decoder.end()?;

        let mut meaning = Self::default();
        meaning.add("preamble", "version", &json!(decoded.version));
        meaning.add("header", "", &json!(decoded.header));
        // This tag is not a field. The other fields of the header show the framing.
        meaning.0.remove("header.framing");

        let mut counts = BTreeMap::new();
        for (section, row) in rows {
            let index: &mut u64 = counts.entry(section.name()).or_default();
            meaning.add(&format!("{section}[{index}]"), "", &row?);
            *index += 1;
        }
        Ok(meaning)
    }

    fn of_list(file: &[u8]) -> Result<Self> {
        let list = InvalidBlobs::decode(file)?;
        let version = if list.is_complete() { 2 } else { 1 };

        let mut meaning = Self::default();
        meaning.add("preamble", "version", &json!(version));
        meaning.add("preamble", "epoch", &json!(list.epoch()));
        for (index, blob) in list.blobs().iter().enumerate() {
            meaning.add(&format!("blob[{index}]"), "", &json!(blob));
        }
        Ok(meaning)
    }

    /// Adds all fields in `value`, which serde made and which is at `path` in its `part`.
    fn add(&mut self, part: &str, path: &str, value: &Value) {
        match value {
            Value::Object(members) => {
                for (name, member) in members {
                    self.add(part, &join(path, name), member);
                }
            }
            Value::Null => self.insert(part, &renamed(part, path), "none"),
            Value::String(text) => self.insert(part, &renamed(part, path), text),
            _ => self.insert(part, &renamed(part, path), &value.to_string()),
        }
    }

    fn insert(&mut self, part: &str, name: &str, value: &str) {
        // Serde shows no variant for the cursor of a header, which has only the first one.
        if name.ends_with("variant") && value == "0" {
            return;
        }
        // A nested field, such as `chunk.index`, may be flat in the document: `chunk_index`.
        let name = format!("{part}.{}", name.replace('.', "_"));
        // Two fields with one name must not hide each other.
        self.0
            .entry(name)
            .and_modify(|other| *other = format!("{other} and {value}"))
            .or_insert(value.to_owned());
    }
}

/// The key and the fields of a row, as the commands get them.
fn named_fields(row: &RawRow<'_>) -> Result<Value> {
    let mut fields = json!({ "key": row.section.id(row.key) });
    let read = row
        .section
        .read_fields(row.value(), |name, data| fields[name] = json!(data));
    fields["variant"] = json!(read?);
    Ok(fields)
}

fn join(path: &str, name: &str) -> String {
    if path.is_empty() {
        name.to_owned()
    } else {
        format!("{path}.{name}")
    }
}

/// The second decoder's name for serde's `path`.
fn renamed(part: &str, path: &str) -> String {
    let (kind, _index) = part.split_once('[').unwrap_or((part, ""));
    for (renamed_kind, old, new) in RENAMED {
        if kind == renamed_kind
            && let Some(rest) = path.strip_prefix(old)
        {
            return format!("{new}{rest}");
        }
    }
    path.to_owned()
}
