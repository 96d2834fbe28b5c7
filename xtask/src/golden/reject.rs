//! Makes the golden vectors that a decoder must reject. Each is an accepted vector, its *base*,
//! with one defect. `rejected.txt` lists them in lines like this:
//!
//! ```text
//! FORMATS NAME [of BASE] | EDITS         | ERROR PLACE         | REQUIREMENTS | DESCRIPTION
//! sealed wrong-tag       | object.tag=02 | WrongTag object.tag | SF-074       | a wrong tag
//! ```
//!
//! Each line states the expected error and its place, so that a vector cannot merely record what
//! the decoder happens to do.

use std::ops::Range;

use anyhow::{Context as _, Result, bail, ensure};
use snapshot_format::{InvalidBlob, Table};

use super::dump::{annotate, fields};
use super::vector::{Field, Format, Outcome, Vector, xxh64};

/// The list of rejected vectors, which explains its own format.
pub(super) const LIST: &str = include_str!("rejected.txt");

/// The context from which BLAKE3 derives the key for the digest of invalid blobs, as
/// `docs/format.md` defines it.
const INVALID_BLOBS_CONTEXT: &str = "blob-snapshot invalid blobs v1";

/// A line has this word instead of `ERROR PLACE` if a later format version made its bytes valid.
const ACCEPTED: &str = "accepted";

/// The description of an edit shows at most this many bytes.
const MAX_SHOWN_BYTES: usize = 40;

/// Makes the vectors in `list` from accepted ones.
pub(super) fn vectors(list: &'static str, accepted: &[Vector]) -> Result<Vec<Vector>> {
    let annotations = annotate(accepted.iter().map(|vector| vector.bytes.as_slice()))?;
    let bases: Vec<Base<'_>> = accepted
        .iter()
        .zip(&annotations)
        .map(|(vector, annotation)| Base {
            vector,
            fields: fields(annotation),
        })
        .collect();

    let mut vectors = Vec::new();
    for line in list
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        vectors.extend(vectors_of_line(line, &bases).with_context(|| line.to_owned())?);
    }
    Ok(vectors)
}

/// Makes the vectors that a line describes, one for each of its formats.
fn vectors_of_line(line: &'static str, bases: &[Base<'_>]) -> Result<Vec<Vector>> {
    let columns: Vec<&str> = line.split(" | ").collect();
    let [formats_and_name, edits, expected, requirements, about] = columns[..] else {
        bail!("expected 5 columns");
    };
    let (formats, name) = formats_and_name.split_once(' ').context("no name")?;
    let (name, base_name) = name.split_once(" of ").unwrap_or((name, "typical"));

    let mut vectors = Vec::new();
    for format in Format::named(formats)? {
        let base_path = format!("accept/{}{base_name}", format.prefix());
        let base = bases
            .iter()
            .find(|base| base.vector.format == format && base.vector.path == base_path)
            .context("no such base")?;
        let edited = base.apply_edits(edits)?;
        let outcome = Outcome::of(&edited.bytes);
        base.check_outcome(&outcome, expected, &edited.changes)?;
        vectors.push(Vector {
            format,
            path: format!("reject/{}{name}", format.prefix()),
            about,
            origin: edited.origin,
            requirements: requirements.split(' ').collect(),
            outcome,
            bytes: edited.bytes,
        });
    }
    Ok(vectors)
}

/// A range of the base, and the bytes that replace it.
struct Change {
    range: Range<usize>,
    replacement: Vec<u8>,
}

/// The result of editing a base.
struct Edited {
    bytes: Vec<u8>,
    /// The changes, in the order of the file.
    changes: Vec<Change>,
    /// Lines that tell a reader how the bytes were made.
    origin: Vec<String>,
}

/// A position in the base, relative to a field.
struct Position {
    /// The start of the field, or the end of the file.
    anchor: usize,
    distance: usize,
}

/// An accepted vector, from which rejected ones are made.
struct Base<'a> {
    vector: &'a Vector,
    fields: Vec<Field>,
}

impl Base<'_> {
    /// Applies `edits`, each of which is `RANGE=BYTES`. Then corrects the checksum, so that it is
    /// not a second defect, unless an edit reaches the end of the file.
    fn apply_edits(&self, edits: &str) -> Result<Edited> {
        let original = &self.vector.bytes;
        let mut reaches_end = false;
        let mut changes = Vec::new();
        for edit in edits.split(", ") {
            let (range, replacement) = edit.split_once('=').context("an edit without `=`")?;
            let range = self.parse_range(range)?;
            let replacement = self.parse_bytes(replacement)?;
            reaches_end |= range.end == original.len();
            if self.get(range.clone())? != replacement {
                changes.push(Change { range, replacement });
            }
        }
        changes.sort_by_key(|change| (change.range.start, change.range.end));

        let mut origin = vec![format!("base      {}", self.vector.path)];
        let mut bytes = Vec::new();
        let mut unchanged_start = 0;
        for Change { range, replacement } in &changes {
            origin.push(format!("edit      {}", self.describe(range, replacement)?));
            bytes.extend(self.get(unchanged_start..range.start)?);
            bytes.extend(replacement);
            unchanged_start = range.end;
        }
        bytes.extend(self.get(unchanged_start..original.len())?);
        ensure!(bytes != *original, "the edits change nothing");

        if !reaches_end && self.correct_checksum(&mut bytes)? {
            origin.push("checksum  made right for these bytes".to_owned());
        }
        Ok(Edited {
            bytes,
            changes,
            origin,
        })
    }

    /// Fails unless the decoder's `outcome` matches `expected`, the column `ERROR PLACE`.
    fn check_outcome(&self, outcome: &Outcome, expected: &str, changes: &[Change]) -> Result<()> {
        if expected == ACCEPTED {
            let is_accepted = matches!(outcome, Outcome::Accepted { .. });
            ensure!(is_accepted, "expected no error, got {outcome:?}");
            return Ok(());
        }

        let (expected_error, place) = expected.split_once(' ').context("no place")?;
        let place = self.parse_place(place, changes)?;
        ensure!(
            matches!(outcome, Outcome::Rejected { error, section, offset, .. }
                if error == expected_error && (section.as_str(), *offset) == place),
            "expected {expected_error} at {place:?}, the decoder says {outcome:?}"
        );
        Ok(())
    }

    /// Corrects the checksum at the end for the bytes before it. Returns false if the format has
    /// none.
    fn correct_checksum(&self, bytes: &mut [u8]) -> Result<bool> {
        match self.vector.format {
            Format::Counted(_) => return Ok(false),
            Format::Sealed(_) => {
                let (body, checksum) = bytes.split_last_chunk_mut().context("no checksum")?;
                *checksum = xxh64(body).to_be_bytes();
            }
            Format::InvalidBlobs => {
                let (body, digest) = bytes.split_last_chunk_mut().context("no digest")?;
                *digest = blake3::derive_key(INVALID_BLOBS_CONTEXT, body);
            }
        }
        Ok(true)
    }

    fn get(&self, range: Range<usize>) -> Result<&[u8]> {
        self.vector
            .bytes
            .get(range)
            .context("not a range of the file")
    }

    fn field(&self, path: &str) -> Result<&Field> {
        let (section, rest) = split_section(path);
        let path = format!("{section}{rest}");
        let field = self.fields.iter().find(|field| field.path == path);
        field.with_context(|| format!("there is no field {path}"))
    }

    /// Parses `FIELD` for the start of a field, `FIELD+N` for N bytes after that, or `end`.
    fn parse_position(&self, text: &str) -> Result<Position> {
        if text == "end" {
            return Ok(Position {
                anchor: self.vector.bytes.len(),
                distance: 0,
            });
        }
        let (field, distance) = text.split_once('+').unwrap_or((text, "0"));
        Ok(Position {
            anchor: self.field(field)?.start,
            distance: distance.parse()?,
        })
    }

    /// Parses `FIELD` for a whole field, or `POSITION..POSITION`.
    fn parse_range(&self, text: &str) -> Result<Range<usize>> {
        let Some((from, to)) = text.split_once("..") else {
            let field = self.field(text)?;
            return Ok(field.start..field.end);
        };
        let from = self.parse_position(from)?;
        let to = self.parse_position(to)?;
        Ok(from.anchor + from.distance..to.anchor + to.distance)
    }

    /// Parses a sequence of words: `@RANGE` for bytes of the base, `#N` for the encoded length N,
    /// `HEX` for literal bytes, and `HEX*N` for N copies of them.
    fn parse_bytes(&self, text: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for word in text.split_whitespace() {
            if let Some(range) = word.strip_prefix('@') {
                bytes.extend(self.get(self.parse_range(range)?)?);
            } else if let Some(len) = word.strip_prefix('#') {
                bytes.extend(self.encode_length(len.parse()?));
            } else {
                let (hex, times) = word.split_once('*').unwrap_or((word, "1"));
                bytes.extend(hex::decode(hex)?.repeat(times.parse()?));
            }
        }
        Ok(bytes)
    }

    /// Encodes a length as the framing does: in four bytes, or as minimal ULEB128.
    fn encode_length(&self, mut len: u32) -> Vec<u8> {
        if matches!(self.vector.format, Format::Sealed(_)) {
            return len.to_be_bytes().to_vec();
        }
        let mut bytes = Vec::new();
        while len >= 0x80 {
            bytes.push((len & 0x7f) as u8 | 0x80);
            len >>= 7;
        }
        bytes.push(len as u8);
        bytes
    }

    fn describe(&self, range: &Range<usize>, new: &[u8]) -> Result<String> {
        let field = self.fields.iter().find(|field| field.end > range.start);
        let path = field.map_or("end of file", |field| &field.path);
        let change = match (self.get(range.clone())?, new) {
            ([], new) => format!("inserted {}", short_hex(new)),
            (old, []) => format!("removed {}", short_hex(old)),
            (old, new) => format!("{} -> {}", short_hex(old), short_hex(new)),
        };
        Ok(format!("{path}, byte {}: {change}", range.start))
    }

    /// Parses the place of an error, and returns its section and its offset in the edited file.
    ///
    /// The place is `POSITION`, or `SECTION@POSITION` if the decoder takes the bytes there for part
    /// of another section.
    fn parse_place<'t>(&self, text: &'t str, changes: &[Change]) -> Result<(&'t str, u64)> {
        let (section_path, position) = text.split_once('@').unwrap_or((text, text));
        let (section, _) = split_section(section_path);
        let Position { anchor, distance } = self.parse_position(position)?;

        // Each change before the anchor moves it. An insertion exactly at the anchor does not.
        let mut moved_anchor = anchor;
        for Change { range, replacement } in changes {
            if range.start < anchor && range.end <= anchor {
                moved_anchor = moved_anchor + replacement.len() - range.len();
            }
        }
        Ok((section, (moved_anchor + distance) as u64))
    }
}

/// Splits a field's path into the full name of its section and the rest. For example, `pool[0].key`
/// becomes `storage_pool_info` and `[0].key`.
fn split_section(path: &str) -> (&str, &str) {
    let (section, rest) = path.split_at(path.find(['.', '[']).unwrap_or(path.len()));
    let section = match section {
        "object" => Table::PerObjectBlobInfo.name(),
        "pooled" => Table::PerObjectPooledBlobInfo.name(),
        "pool" => Table::StoragePoolInfo.name(),
        "mark" => InvalidBlob::TABLE,
        section => section,
    };
    (section, rest)
}

fn short_hex(bytes: &[u8]) -> String {
    if bytes.len() <= MAX_SHOWN_BYTES {
        return hex::encode(bytes);
    }
    let head = hex::encode(&bytes[..MAX_SHOWN_BYTES]);
    format!("{head}.. ({} bytes)", bytes.len())
}
