//! Every small change to every accepted vector: no damaged file passes for the one it was.
//!
//! A sealed file (SF-085) is rejected always. The counted framing has no checksum, so a change may
//! turn one sound file into another; then it holds other content, has another digest, and is itself
//! the one encoding of that content (SF-070).

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;
use std::ops::Range;

use snapshot_format::{DecodeError, Decoded, Event, Header, Item, Versioned, VersionedDecoder};
use test_support::changes::{Change, try_changes, try_document};
use test_support::sweep;

use crate::common::vectors::{self, Vector};
use crate::common::{Owned, decode, encode_again, transcript};

/// Tries changes to one vector.
struct Trial<'a> {
    vector: &'a Vector,
    decoded: Versioned<Decoded>,
    content: Vec<Owned>,
    /// Decoders that have the first bytes, each one more.
    prefixes: Vec<VersionedDecoder>,
    /// Where sections are, and the entries of each.
    lists: Vec<Vec<Range<usize>>>,
}

impl<'a> Trial<'a> {
    fn new(vector: &'a Vector) -> Self {
        let (mut sections, mut lists) = (Vec::new(), Vec::new());
        let (mut section, mut entry) = (0, 0);
        let mut mark_ends = Vec::new();
        let mut prefixes = vec![VersionedDecoder::new()];
        for (at, byte) in vector.bytes.iter().enumerate() {
            let mut decoder = prefixes[at].clone();
            let end = at + 1;
            let mut on_event = |event: Event<'_>| match event {
                Event::Header(_) => section = end,
                Event::SectionStart(_) => {
                    lists.push(Vec::new());
                    entry = end;
                }
                Event::Entry(_) => {
                    lists.last_mut().unwrap().push(entry..end);
                    entry = end;
                }
                Event::SectionEnd(_) => {
                    sections.push(section..end);
                    section = end;
                }
            };
            let on_item = |item: Item<'_>| match item {
                Item::Event(event) => on_event(event),
                Item::Mark(_) => mark_ends.push(end),
                _ => {}
            };
            decoder.push(&[*byte], on_item).unwrap();
            prefixes.push(decoder);
        }
        let decoded = decode(&vector.bytes).unwrap();
        if decoded.version.has_marks() {
            let (mark_len, trailer_len) = if vector.is_sealed() { (87, 8) } else { (80, 0) };
            lists.push(mark_ends.iter().map(|end| end - mark_len..*end).collect());
            sections.push(section..vector.bytes.len() - trailer_len);
        }
        lists.push(sections);
        Self {
            vector,
            decoded,
            content: transcript([&vector.bytes[..]]).0,
            prefixes,
            lists,
        }
    }

    /// Whether the changed file is refused; if it is not, it has to be another.
    fn is_refused(&self, change: &Change<'_>) -> bool {
        let Ok(decoded) = self.decode(change) else {
            return true;
        };
        let what = || format!("{}: {change:?}", self.vector.file);
        // No file is the beginning of another, in either framing.
        let is_cut = change.inserted.is_empty() && change.removed.end == self.vector.bytes.len();
        assert!(!self.vector.is_sealed() && !is_cut, "{}", what());
        let changed = change.apply(&self.vector.bytes);
        let content = transcript([&changed[..]]).0;
        assert_ne!(content, self.content, "{}", what());
        assert_ne!(decoded.digest, self.decoded.digest, "{}", what());
        assert_eq!(encode_again(&changed).sink, changed, "{}", what());
        false
    }

    fn decode(&self, change: &Change<'_>) -> Result<Versioned<Decoded>, DecodeError> {
        let Range { start, end } = change.removed;
        let mut decoder = self.prefixes[start].clone();
        decoder.push(change.inserted, |_event| {})?;
        decoder.push(&self.vector.bytes[end..], |_event| {})?;
        decoder.end()
    }
}

#[test]
fn snapshot_with_a_small_change_is_rejected_or_gets_another_file_digest() {
    let mut report = String::new();
    let mut totals = BTreeMap::<_, (u64, u64)>::new();
    for vector in vectors::accepted() {
        let trial = Trial::new(&vector);
        let is_refused = |change: &Change<'_>| trial.is_refused(change);
        let outcomes = try_changes(&vector.bytes, &trial.lists, is_refused);
        writeln!(report, "{}: {outcomes}", vector.file).unwrap();
        let (refused, tried) = totals
            .entry(trial.decoded.header.framing().name())
            .or_default();
        *refused += outcomes.total().0;
        *tried += outcomes.total().1;
    }
    for (framing, (refused, tried)) in totals {
        writeln!(
            report,
            "all {framing} files: {refused} of {tried} changes refused"
        )
        .unwrap();
    }
    // Past the harness, which shows what a test prints only if it fails.
    write!(std::io::stderr(), "{report}").unwrap();
    if sweep::is_full() {
        insta::assert_snapshot!(report);
    }
}

#[test]
fn mutated_json_of_a_snapshot_header_is_rejected_or_round_trips() {
    for name in ["sealed-with-cursor", "counted-typical"] {
        let header = decode(&vectors::bytes(&format!("accept/{name}.bin")))
            .unwrap()
            .header;
        let write = |header: &Header| serde_json::to_vec(header).unwrap();
        let outcomes = try_document(
            &write(&header),
            |json| serde_json::from_slice(json).ok(),
            write,
        );
        println!("{name}, header: {outcomes}");
    }
}
