//! Every small change to a file or document: one list for all formats. The result must be
//! rejected, or be another valid file that encodes to the changed bytes.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use serde_json::Value;

use crate::sweep;

/// Bytes of the original that others take the place of.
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
pub struct Outcomes(BTreeMap<&'static str, (u64, u64)>);

impl Outcomes {
    /// The sums over all kinds.
    pub fn total(&self) -> (u64, u64) {
        let counts = self.0.values();
        counts.fold((0, 0), |sum, count| (sum.0 + count.0, sum.1 + count.1))
    }
}

impl fmt::Display for Outcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (refused, tried) = self.total();
        write!(f, "{refused} of {tried} changes refused")?;
        let mut counts = self.0.iter();
        counts.try_for_each(|(kind, (refused, tried))| write!(f, ", {kind} {refused}/{tried}"))
    }
}

/// Makes every change to `original`, and counts those that are refused. `lists` has the places of
/// what follows each other in it, as entries do: as all bytes, these are removed, doubled, and
/// swapped with the next one. A long `original` is changed at a [sample](sweep) of its positions.
pub fn try_changes(
    original: &[u8],
    lists: &[Vec<Range<usize>>],
    mut is_refused: impl FnMut(&Change<'_>) -> bool,
) -> Outcomes {
    let mut outcomes = Outcomes::default();
    let mut change = |kind, removed: Range<usize>, inserted: &[u8]| {
        let is_tried = sweep::includes(removed.start, original.len());
        if is_tried && original[removed.clone()] != *inserted {
            let (refused, tried) = outcomes.0.entry(kind).or_default();
            *refused += u64::from(is_refused(&Change { removed, inserted }));
            *tried += 1;
        }
    };
    let len = original.len();
    for (at, &byte) in original.iter().enumerate() {
        for bit in 0..8 {
            change("flipped", at..at + 1, &[byte ^ 1 << bit]);
        }
        change("cut", at..len, &[]);
    }
    for at in 0..=len {
        for inserted in [0x00, 0x01, b' ', 0xff] {
            change("inserted", at..at, &[inserted]);
        }
    }
    let bytes = (0..len).map(|at| at..at + 1).collect();
    let whole = std::iter::once(0..len).collect();
    for list in [&bytes, &whole].into_iter().chain(lists) {
        for pair in list.windows(2) {
            let (this, next) = (&pair[0], &pair[1]);
            let parts = [next.clone(), this.end..next.start, this.clone()];
            let swapped = parts.map(|part| &original[part]).concat();
            change("swapped", this.start..next.end, &swapped);
            change(
                "doubled",
                this.start..this.start,
                &original[this.start..next.start],
            );
            change("removed", this.start..next.start, &[]);
        }
        if let Some(last) = list.last() {
            // What separates it from the one before is in front of it.
            let before = list.iter().rev().nth(1);
            let start = before.map_or(last.start, |before| before.end);
            change("doubled", last.end..last.end, &original[start..last.end]);
            change("removed", start..last.end, &[]);
        }
    }
    outcomes
}

/// Makes every change to a document in JSON. One that is not refused has to say the same as the
/// original, or exactly what is written of it again.
pub fn try_document<T: PartialEq + fmt::Debug>(
    original: &[u8],
    read: impl Fn(&[u8]) -> Option<T>,
    write: impl Fn(&T) -> Vec<u8>,
) -> Outcomes {
    let sound = read(original).expect("a sound document");
    try_changes(original, &members(original), |change| {
        let changed = change.apply(original);
        let Some(read) = read(&changed) else {
            return true;
        };
        if read != sound {
            assert_eq!(said(&changed), said(&write(&read)), "{change:?}");
        }
        false
    })
}

/// What a document says. A member that is `null` says no more than one that is missing, and the
/// order of objects nothing.
fn said(json: &[u8]) -> Value {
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

/// Where the members of each object and array are, in JSON without escaped quotes.
fn members(json: &[u8]) -> Vec<Vec<Range<usize>>> {
    let (mut open, mut closed) = (Vec::new(), Vec::new());
    let (mut in_text, mut start) = (false, 0);
    for (at, byte) in json.iter().enumerate() {
        match byte {
            b'"' => in_text = !in_text,
            _ if in_text => {}
            b'{' | b'[' => {
                open.push((start, Vec::new()));
                start = at + 1;
            }
            b',' => {
                let (_, list) = open.last_mut().expect("an open list");
                list.push(start..at);
                start = at + 1;
            }
            b'}' | b']' => {
                let (outer, mut list) = open.pop().expect("an open list");
                list.push(start..at);
                closed.push(list);
                start = outer;
            }
            _ => {}
        }
    }
    closed
}
