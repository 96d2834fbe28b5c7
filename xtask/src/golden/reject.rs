//! Makes the vectors that a decoder must reject: accepted ones with one mistake each, as
//! `rejected.txt` lists them.
//!
//! Each line states the error and its place, so that a vector cannot merely record what the decoder
//! happens to do.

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

/// Replaces error and place in the line of a released vector that a later version made valid.
const ACCEPTED: &str = "accepted";

/// How many bytes of an edit are shown.
const SHOWN: usize = 40;

/// Makes the vectors in `list` from accepted ones.
pub(super) fn vectors(list: &'static str, accepted: &[Vector]) -> Result<Vec<Vector>> {
    let annotations = annotate(accepted.iter().map(|vector| vector.bytes.as_slice()))?;
    let bases = accepted.iter().zip(&annotations);
    let bases = bases.map(|(vector, annotation)| Base {
        vector,
        fields: fields(annotation),
    });
    let bases: Vec<Base<'_>> = bases.collect();
    let mut vectors = Vec::new();
    for line in list
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
    {
        vectors.extend(of_line(line, &bases).with_context(|| line.to_owned())?);
    }
    Ok(vectors)
}

/// Makes the vectors that a line describes, one for each of its formats.
fn of_line(line: &'static str, bases: &[Base<'_>]) -> Result<Vec<Vector>> {
    let [name, edits, verdict, requirements, about] = line.split(" | ").collect::<Vec<_>>()[..]
    else {
        bail!("expected 5 columns");
    };
    let (formats, name) = name.split_once(' ').context("no name")?;
    let (name, of) = name.split_once(" of ").unwrap_or((name, "typical"));
    let of_format = |&format: &Format| {
        let of = format!("accept/{}{of}", format.prefix());
        let is_base = |base: &&Base<'_>| base.vector.format == format && base.vector.path == of;
        let base = bases.iter().find(is_base).context("no such base")?;
        let (bytes, origin) = base.damaged(edits, verdict)?;
        Ok(Vector {
            format,
            path: format!("reject/{}{name}", format.prefix()),
            about,
            origin,
            requirements: requirements.split(' ').collect(),
            outcome: Outcome::of(&bytes),
            bytes,
        })
    };
    Format::named(formats)?.iter().map(of_format).collect()
}

/// A range of the base, and the bytes that replace it.
type Change = (Range<usize>, Vec<u8>);

/// An accepted vector, from which rejected ones are made.
struct Base<'a> {
    vector: &'a Vector,
    fields: Vec<Field>,
}

impl Base<'_> {
    /// Applies `edits`, and requires the decoder to reject the bytes with `verdict`. Also returns
    /// how they were made.
    fn damaged(&self, edits: &str, verdict: &str) -> Result<(Vec<u8>, Vec<String>)> {
        let old = &self.vector.bytes;
        let mut edits_checksum = false;
        let mut changes: Vec<Change> = Vec::new();
        for edit in edits.split(", ") {
            let (place, new) = edit.split_once('=').context("an edit without `=`")?;
            let (range, new) = (self.range(place)?, self.new_bytes(new)?);
            edits_checksum |= range.end == old.len();
            if self.get(range.clone())? != new {
                changes.push((range, new));
            }
        }
        changes.sort_by_key(|(range, _)| (range.start, range.end));

        let mut origin = vec![format!("base      {}", self.vector.path)];
        let (mut bytes, mut at) = (Vec::new(), 0);
        for (range, new) in &changes {
            origin.push(format!("edit      {}", self.describe(range, new)?));
            bytes.extend(self.get(at..range.start)?);
            bytes.extend(new);
            at = range.end;
        }
        bytes.extend(self.get(at..old.len())?);
        ensure!(bytes != *old, "the edits change nothing");
        if !edits_checksum && self.seal(&mut bytes)? {
            origin.push("checksum  made right for these bytes".to_owned());
        }

        let outcome = Outcome::of(&bytes);
        if verdict == ACCEPTED {
            let is_accepted = matches!(outcome, Outcome::Accepted { .. });
            ensure!(is_accepted, "expected no error, got {outcome:?}");
            return Ok((bytes, origin));
        }
        let (wanted, place) = verdict.split_once(' ').context("no place")?;
        let place = self.place_after(place, &changes)?;
        ensure!(
            matches!(&outcome, Outcome::Rejected { error, section, offset, .. }
                if error == wanted && (section.as_str(), *offset) == place),
            "expected {wanted} at {place:?}, the decoder says {outcome:?}"
        );
        Ok((bytes, origin))
    }

    /// Corrects the checksum at the end for the bytes before it. Returns false if the format has
    /// none.
    fn seal(&self, bytes: &mut [u8]) -> Result<bool> {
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
        let (section, rest) = section_of(path);
        let path = format!("{section}{rest}");
        let field = self.fields.iter().find(|field| field.path == path);
        field.with_context(|| format!("there is no field {path}"))
    }

    /// Reads a position: the beginning of a field or the end of the file, and an offset from there.
    fn spot(&self, text: &str) -> Result<(usize, usize)> {
        if text == "end" {
            return Ok((self.vector.bytes.len(), 0));
        }
        let (field, by) = text.split_once('+').unwrap_or((text, "0"));
        Ok((self.field(field)?.start, by.parse()?))
    }

    fn range(&self, text: &str) -> Result<Range<usize>> {
        let Some((from, to)) = text.split_once("..") else {
            let field = self.field(text)?;
            return Ok(field.start..field.end);
        };
        let (from, to) = (self.spot(from)?, self.spot(to)?);
        Ok(from.0 + from.1..to.0 + to.1)
    }

    fn new_bytes(&self, text: &str) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        for word in text.split_whitespace() {
            if let Some(range) = word.strip_prefix('@') {
                bytes.extend(self.get(self.range(range)?)?);
            } else if let Some(len) = word.strip_prefix('#') {
                bytes.extend(self.length(len.parse()?));
            } else {
                let (hex, times) = word.split_once('*').unwrap_or((word, "1"));
                bytes.extend(hex::decode(hex)?.repeat(times.parse()?));
            }
        }
        Ok(bytes)
    }

    /// Encodes a length as the framing does: in four bytes, or as minimal ULEB128.
    fn length(&self, mut len: u32) -> Vec<u8> {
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
            ([], new) => format!("inserted {}", shown(new)),
            (old, []) => format!("removed {}", shown(old)),
            (old, new) => format!("{} -> {}", shown(old), shown(new)),
        };
        Ok(format!("{path}, byte {}: {change}", range.start))
    }

    /// The section and byte offset of a position after `changes`.
    fn place_after<'t>(&self, text: &'t str, changes: &[Change]) -> Result<(&'t str, u64)> {
        let (section, spot) = text.split_once('@').unwrap_or((text, text));
        let (start, by) = self.spot(spot)?;
        let before = changes
            .iter()
            .filter(|(range, _)| range.start < start && range.end <= start);
        let start = before.fold(start, |to, (range, new)| to + new.len() - range.len());
        Ok((section_of(section).0, (start + by) as u64))
    }
}

/// Splits a path after its section, and returns the section by its full name.
fn section_of(path: &str) -> (&str, &str) {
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

fn shown(bytes: &[u8]) -> String {
    match bytes.get(..SHOWN) {
        Some(head) if bytes.len() > SHOWN => {
            format!("{}.. ({} bytes)", hex::encode(head), bytes.len())
        }
        _ => hex::encode(bytes),
    }
}
