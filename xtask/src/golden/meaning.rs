//! Checks that `snapshot-format` and the independent Python decoder read the same field values from
//! a valid file.
//!
//! If the Rust encoder and decoder make the same mistake, such as swapping two fields, a golden
//! vector still keeps its bytes when it is encoded again. This comparison finds such a mistake. It
//! needs no list of fields, so it covers a new field at once, and fails if one decoder lacks it.
//!
//! A field's *path* is `PART.NAME`. The *part* is `header`, a row such as `storage_pool_info[0]`,
//! or `preamble`, the first bytes of the file. The Rust values are converted to JSON with serde,
//! whose names and values are then adjusted to match the Python decoder's.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use serde_json::{Value, json};
use snapshot_format::{InvalidBlobs, RawRow, VersionedDecoder};

use super::vector::Field;
use crate::repo::DECODER;

/// The path suffixes of the fields that only frame the content. These fields are not compared,
/// because a mistake in them changes the bytes that the encoder writes.
const FRAMING: [&str; 7] = [
    "preamble.magic",
    "preamble.count",
    "header.header_len",
    "].marker",
    "].key_len",
    "].value_len",
    ".len",
];

/// The fields that serde and the Python decoder name differently, as `(part, serde's prefix,
/// Python's prefix)`. Do not extend this list: give a new field the same name in both decoders.
const RENAMED: [(&str, &str, &str); 4] = [
    ("header", "event_cursor.event_id.", ""),
    ("header", "event_id.", ""),
    ("blob", "epoch", "invalid_epoch"),
    ("blob", "event_id.", ""),
];

/// The value of each field as text, by the field's path.
#[derive(Default)]
struct Meaning(BTreeMap<String, String>);

/// Fails unless `snapshot-format` finds the same content in `file` as the Python decoder, which
/// found `fields`.
pub(super) fn compare(file: &[u8], fields: &[Field]) -> Result<()> {
    let Meaning(rust) = if file.starts_with(&InvalidBlobs::MAGIC.to_be_bytes()) {
        Meaning::of_list(file)?
    } else {
        Meaning::of_snapshot(file)?
    };
    let Meaning(python) = Meaning::of_python_fields(fields);

    let names: BTreeSet<&String> = rust.keys().chain(python.keys()).collect();
    for name in names {
        let rust = rust.get(name).map_or("missing", String::as_str);
        let python = python.get(name).map_or("missing", String::as_str);
        if rust != python {
            bail!("{name} is {rust} in snapshot-format, but {python} in {DECODER}");
        }
    }
    Ok(())
}

impl Meaning {
    fn of_python_fields(fields: &[Field]) -> Self {
        let mut meaning = Self::default();
        for Field { path, value, .. } in fields {
            let (part, name) = path.split_once('.').unwrap_or_default();
            let is_row = part.ends_with(']');
            let has_content = is_row || matches!(part, "preamble" | "header");
            let is_framing = FRAMING.iter().any(|suffix| path.ends_with(suffix));
            // Python shows `Some` as a tag, followed by `NAME.value` or by several fields. Serde
            // shows only the content.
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
        // Serde adds this tag for the enum `Header`, but the file has no such field.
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

    /// Adds all fields of the JSON `value`. `path` locates the value within `part`, and is empty if
    /// the value is the whole part.
    fn add(&mut self, part: &str, path: &str, value: &Value) {
        match value {
            Value::Object(members) => {
                for (name, member) in members {
                    self.add(part, &join(path, name), member);
                }
            }
            Value::Null => self.insert(part, &python_name(part, path), "none"),
            Value::String(text) => self.insert(part, &python_name(part, path), text),
            _ => self.insert(part, &python_name(part, path), &value.to_string()),
        }
    }

    fn insert(&mut self, part: &str, name: &str, value: &str) {
        // Python shows variant 0 for a header's event cursor, where serde shows no variant. So both
        // sides omit every variant 0.
        if name.ends_with("variant") && value == "0" {
            return;
        }
        // A field that is nested in Rust (`chunk.index`) may be flat in Python (`chunk_index`).
        let name = format!("{part}.{}", name.replace('.', "_"));
        // Two fields with one name must not hide each other.
        self.0
            .entry(name)
            .and_modify(|other| *other = format!("{other} and {value}"))
            .or_insert(value.to_owned());
    }
}

/// Returns a row's key, variant and fields as JSON. It reads them as `blob-snapshot` does.
fn named_fields(row: &RawRow<'_>) -> Result<Value> {
    let mut fields = json!({ "key": row.section.id(row.key) });
    let variant = row
        .section
        .read_fields(row.value(), |name, data| fields[name] = json!(data))?;
    fields["variant"] = json!(variant);
    Ok(fields)
}

fn join(path: &str, name: &str) -> String {
    if path.is_empty() {
        name.to_owned()
    } else {
        format!("{path}.{name}")
    }
}

/// The Python decoder's name for serde's `path`.
fn python_name(part: &str, path: &str) -> String {
    let (kind, _index) = part.split_once('[').unwrap_or((part, ""));
    for (renamed_kind, serde_prefix, python_prefix) in RENAMED {
        if kind == renamed_kind
            && let Some(rest) = path.strip_prefix(serde_prefix)
        {
            return format!("{python_prefix}{rest}");
        }
    }
    path.to_owned()
}
