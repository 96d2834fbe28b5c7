//! Tests a parser of any format with many small changes to a valid file. The parser must reject
//! each changed file, or read it as another valid file that encodes to the changed bytes.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde_json::Value;

use crate::sweep;

/// Replaces the range `removed` of the original with the bytes `inserted`.
#[derive(Clone, Debug)]
pub struct Change<'a> {
    pub removed: Range<usize>,
    pub inserted: &'a [u8],
}

impl Change<'_> {
    /// The changed bytes.
    pub fn apply(&self, original: &[u8]) -> Vec<u8> {
        let Range { start, end } = self.removed;
        [&original[..start], self.inserted, &original[end..]].concat()
    }
}

/// How many changes of each kind were refused, and how many were tried.
#[derive(Clone, Debug, Default)]
pub struct Outcomes(BTreeMap<&'static str, Counts>);

#[derive(Clone, Debug, Default)]
struct Counts {
    refused: u64,
    tried: u64,
}

impl Outcomes {
    /// Returns `(refused, tried)`, summed over all kinds.
    pub fn total(&self) -> (u64, u64) {
        let refused = self.0.values().map(|counts| counts.refused).sum();
        let tried = self.0.values().map(|counts| counts.tried).sum();
        (refused, tried)
    }
}

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (refused, tried) = self.total();
        write!(f, "{refused} of {tried} changes refused")?;
        for (kind, Counts { refused, tried }) in &self.0 {
            write!(f, ", {kind} {refused}/{tried}")?;
        }
        Ok(())
    }
}

/// Calls `is_refused` with each small change to `original`, and counts the results.
///
/// A change flips a bit, truncates the file, inserts a byte, or removes, doubles or swaps items of
/// a list. Each of `lists` has the byte ranges of consecutive items, such as a table's entries.
/// A long `original` is changed only at a [sample](sweep) of its positions.
pub fn try_changes(
    original: &[u8],
    lists: &[Vec<Range<usize>>],
    mut is_refused: impl FnMut(&Change<'_>) -> bool,
) -> Outcomes {
    let mut outcomes = Outcomes::default();
    let mut try_change = |kind, removed: Range<usize>, inserted: &[u8]| {
        let is_tried = sweep::includes(removed.start, original.len());
        if is_tried && original[removed.clone()] != *inserted {
            let counts = outcomes.0.entry(kind).or_default();
            counts.refused += u64::from(is_refused(&Change { removed, inserted }));
            counts.tried += 1;
        }
    };

    let len = original.len();
    for (at, &byte) in original.iter().enumerate() {
        for bit in 0..8 {
            try_change("flipped", at..at + 1, &[byte ^ (1 << bit)]);
        }
        try_change("cut", at..len, &[]);
    }
    for at in 0..=len {
        for inserted in [0x00, 0x01, b' ', 0xff] {
            try_change("inserted", at..at, &[inserted]);
        }
    }

    // Every file is also a list of single bytes, and a list with the whole file as its only item.
    let bytes = (0..len).map(|at| at..at + 1).collect();
    let whole = std::iter::once(0..len).collect();
    for list in [&bytes, &whole].into_iter().chain(lists) {
        for pair in list.windows(2) {
            let this = &pair[0];
            let next = &pair[1];
            let separator = this.end..next.start;
            let parts = [next.clone(), separator, this.clone()];
            let swapped = parts.map(|part| &original[part]).concat();
            try_change("swapped", this.start..next.end, &swapped);
            try_change(
                "doubled",
                this.start..this.start,
                &original[this.start..next.start],
            );
            try_change("removed", this.start..next.start, &[]);
        }
        if let Some(last) = list.last() {
            // No separator follows the last item, so it takes the preceding separator with it.
            let before = list.iter().rev().nth(1);
            let start = before.map_or(last.start, |before| before.end);
            try_change("doubled", last.end..last.end, &original[start..last.end]);
            try_change("removed", start..last.end, &[]);
        }
    }
    outcomes
}

/// Runs [`try_changes`] on a JSON document. `read` returns `None` to refuse a changed document.
///
/// If `read` accepts a change, it must return either the original's value, or a value from which
/// `write` reproduces the changed document.
pub fn try_document<T: PartialEq + fmt::Debug>(
    original: &[u8],
    read: impl Fn(&[u8]) -> Option<T>,
    write: impl Fn(&T) -> Vec<u8>,
) -> Outcomes {
    let original_value = read(original).expect("a sound document");
    try_changes(original, &member_ranges(original), |change| {
        let changed = change.apply(original);
        let Some(value) = read(&changed) else {
            return true;
        };
        if value != original_value {
            assert_eq!(
                normalized(&changed),
                normalized(&write(&value)),
                "{change:?}"
            );
        }
        false
    })
}

/// Parses `json` for a comparison: drops the members that are `null`, and sorts arrays of objects.
fn normalized(json: &[u8]) -> Value {
    fn simplify(value: &mut Value) {
        match value {
            Value::Object(members) => {
                members.retain(|_, value| !value.is_null());
                members.values_mut().for_each(simplify);
            }
            Value::Array(elements) => {
                elements.iter_mut().for_each(simplify);
                if elements.iter().all(Value::is_object) {
                    elements.sort_by_key(Value::to_string);
                }
            }
            _ => {}
        }
    }
    let mut value = serde_json::from_slice(json).expect("JSON");
    simplify(&mut value);
    value
}

/// Returns the byte ranges of the members of each object and array. `json` must not contain escaped
/// quotes.
fn member_ranges(json: &[u8]) -> Vec<Vec<Range<usize>>> {
    /// An object or array whose closing bracket is still to come.
    struct OpenList {
        /// The start of the outer member that contains this list.
        outer_start: usize,
        members: Vec<Range<usize>>,
    }

    let mut open = Vec::new();
    let mut closed = Vec::new();
    let mut in_string = false;
    let mut member_start = 0;
    for (at, byte) in json.iter().enumerate() {
        match byte {
            b'"' => in_string = !in_string,
            _ if in_string => {}
            b'{' | b'[' => {
                open.push(OpenList {
                    outer_start: member_start,
                    members: Vec::new(),
                });
                member_start = at + 1;
            }
            b',' => {
                let list = open.last_mut().expect("an open list");
                list.members.push(member_start..at);
                member_start = at + 1;
            }
            b'}' | b']' => {
                let mut list = open.pop().expect("an open list");
                list.members.push(member_start..at);
                closed.push(list.members);
                member_start = list.outer_start;
            }
            _ => {}
        }
    }
    closed
}
