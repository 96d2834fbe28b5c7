//! Compares the fingerprints of several snapshots: which of them agree, and where the others
//! differ.
//!
//! Only complete digests decide whether snapshots agree. Shortened ones serve to find the
//! difference, as closely as the fingerprints show it. Fingerprints of different epochs are not
//! compared with each other. If the format versions differ, their common tables decide which
//! inputs agree.

#![expect(missing_docs, reason = "the names say what most fields are")]

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::ser::SerializeStruct as _;
use serde::{Serialize, Serializer};
use snapshot_format::{ContentDigest, Epoch, FormatVersion, ObjectId};

use crate::any_row::{AnyChange, AnyRow};
use crate::closed::closed_changes;
#[doc(hidden)]
#[expect(deprecated, reason = "earlier programs use these names")]
pub use crate::compat::{Comparison, Group, OfEpoch, TableDifference, compare};
use crate::fields::{FieldChange, FieldValue};
use crate::fingerprint::tree::{content_of, row_digest};
use crate::fingerprint::{
    InputKind, Part, PartDigest, Prefix, RangePrint, RowDigest, RowPrint, VersionedFingerprint,
};
use crate::groups::{by_epoch, by_key, largest_first};
use crate::header::{AnyHeaderChange, HeaderDifference, HeaderFacts, Origin, closed_differences};
use crate::side::Sides;
use crate::table::AnyTable;

/// The comparison of inputs of one epoch. Inputs are given by their index in the list of
/// fingerprints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct VersionedEpoch {
    /// The epoch; `None` if it is unknown.
    pub epoch: Option<Epoch>,
    /// The inputs grouped by their rows; by their common tables if `versions_differ`.
    #[serde(flatten)]
    pub vote: Vote,
    /// Inputs whose header contradicts another header.
    #[serde(rename = "headers")]
    pub any_headers: Vec<AnyHeaderOutlier>,
    /// As `any_headers`, with only the fields of versions 1 and 2.
    #[serde(skip)]
    pub headers: Vec<HeaderOutlier>,
    /// Inputs whose header lacks a field that another input's header has.
    pub unsaid: Vec<Unsaid>,
    /// Whether the inputs have different format versions.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub versions_differ: bool,
    /// If the versions differ: the newer inputs of the first group, grouped by the tables that the
    /// older inputs lack, such as the marks. `None` if these agree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub marks: Option<Vote>,
}

/// Inputs grouped by their rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Vote {
    /// The largest group comes first. Groups of equal size are in the order of their first inputs.
    pub groups: Vec<VersionedGroup>,
    /// Whether more than half of the inputs are in the first group.
    pub has_majority: bool,
}

/// Inputs with the same rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct VersionedGroup {
    /// The content digest in the oldest format version among the compared inputs.
    pub content: ContentDigest,
    pub members: Vec<usize>,
    /// The tables in which this group differs from the first group.
    pub tables: Vec<VersionedDifference>,
}

/// A table that differs between the first group, side `a`, and another group, side `b`. The keys in
/// `located` are serialized as [`AnyTable::id`] converts them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VersionedDifference {
    pub table: AnyTable,
    pub rows: Sides<u64>,
    /// The inputs, one of each group, whose fingerprints locate the difference most closely.
    pub inputs: Sides<usize>,
    pub located: Located,
    /// The fields that differ, in any variant, if the difference is in a [`Located::Row`].
    pub changes: Vec<AnyChange>,
}

/// The names of fields that the header of an input lacks, and that are therefore not compared.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Unsaid {
    pub input: usize,
    pub fields: Vec<&'static str>,
}

/// An input whose header differs from the header of another input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AnyHeaderOutlier {
    pub input: usize,
    /// The other input: the first input of the first group, or else the first with these fields.
    pub reference: usize,
    /// The fields that differ. `b` is the value of this input.
    pub fields: Vec<AnyHeaderChange>,
}

/// An [`AnyHeaderOutlier`] with only the fields of versions 1 and 2.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HeaderOutlier {
    pub input: usize,
    /// The fields that differ. `b` is the value of this input.
    pub fields: Vec<HeaderDifference>,
}

/// The place where a table differs between two groups of snapshots: `a` is the first group, `b` the
/// other. `prefix` names the range that both fingerprints examine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "found", rename_all = "snake_case")]
pub enum Located {
    /// Not known, because the fingerprints examine different ranges of the table.
    Unknown,
    /// Outside of that range.
    Elsewhere { prefix: Prefix },
    /// In some parts of that range.
    Ranges {
        prefix: Prefix,
        /// The parts that differ. Empty if the short digests of all parts are equal, by chance or
        /// by intent.
        differing: Vec<RangeDifference>,
    },
    /// In the rows with these keys: those that only one side has, and those whose values differ.
    Keys {
        only: Sides<Vec<ObjectId>>,
        differ: Vec<ObjectId>,
    },
    /// In the fields of one row. [`VersionedDifference::changes`] also has the fields of later
    /// variants.
    Row {
        key: ObjectId,
        fields: Vec<FieldChange>,
    },
}

/// A range of keys whose rows differ, and the number of its rows on each side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct RangeDifference {
    pub prefix: Prefix,
    pub rows: Sides<u64>,
}

impl Located {
    /// The prefix of the keys to examine next; `None` if the difference is known completely.
    #[must_use]
    pub fn next(&self) -> Option<Prefix> {
        match self {
            Self::Unknown | Self::Elsewhere { .. } => Some(Prefix::EMPTY),
            Self::Ranges { differing, .. } => Some(differing.first()?.prefix),
            Self::Keys { only, differ } => {
                let mut keys = differ.iter().chain(&only.a).chain(&only.b);
                Some(Prefix::from(*keys.next()?))
            }
            Self::Row { .. } => None,
        }
    }
}

impl VersionedEpoch {
    /// Whether all inputs have the same version, rows and header fields.
    #[must_use]
    pub fn agree(&self) -> bool {
        self.vote.groups.len() <= 1 && self.any_headers.is_empty() && !self.versions_differ
    }
}

impl Serialize for VersionedDifference {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        #[serde(tag = "found", rename_all = "snake_case")]
        enum WithIds<'a> {
            Keys {
                only: Sides<Vec<FieldValue>>,
                differ: Vec<FieldValue>,
            },
            Row {
                key: FieldValue,
                fields: &'a [AnyChange],
            },
            #[serde(untagged)]
            Other(&'a Located),
        }
        let ids = |keys: &[ObjectId]| keys.iter().map(|key| self.table.id(*key)).collect();
        let located = match &self.located {
            Located::Keys { only, differ } => WithIds::Keys {
                only: Sides::new(ids(&only.a), ids(&only.b)),
                differ: ids(differ),
            },
            Located::Row { key, .. } => WithIds::Row {
                key: self.table.id(*key),
                fields: &self.changes,
            },
            other => WithIds::Other(other),
        };
        let mut fields = serializer.serialize_struct("TableDifference", 4)?;
        fields.serialize_field("table", &self.table)?;
        fields.serialize_field("rows", &self.rows)?;
        fields.serialize_field("inputs", &self.inputs)?;
        fields.serialize_field("located", &located)?;
        fields.end()
    }
}

/// Compares fingerprints of any version. Returns one comparison for each epoch, and the epoch with
/// the most inputs first. Inputs of unknown epoch are compared with the others if these are all of
/// one epoch.
#[must_use]
pub fn compare_versioned(prints: &[VersionedFingerprint]) -> Vec<VersionedEpoch> {
    let mut groups = by_epoch(prints.iter().enumerate(), |(_, print)| facts(print).epoch());
    largest_first(&mut groups);
    groups
        .iter()
        .map(|it| of_epoch(it.key, &it.members, &count_inputs))
        .collect()
}

/// Puts groups of inputs in order, the winner first, and returns whether that has a majority.
type Count<'a> = &'a dyn Fn(&mut [Vec<usize>]) -> bool;

/// Compares the `inputs` among `prints`, which the caller has found to be comparable. `count` puts
/// groups of inputs in order, the winner first, and returns whether that has a majority.
#[doc(hidden)]
#[must_use]
pub fn compare_counting(
    prints: &[VersionedFingerprint],
    epoch: Option<Epoch>,
    inputs: &[usize],
    count: impl Fn(&mut [Vec<usize>]) -> bool,
) -> VersionedEpoch {
    let members: Vec<Member<'_>> = inputs
        .iter()
        .filter_map(|input| Some((*input, prints.get(*input)?)))
        .collect();
    of_epoch(epoch, &members, &count)
}

/// The [`Count`] in which each input has one vote.
fn count_inputs(groups: &mut [Vec<usize>]) -> bool {
    groups.sort_by_key(|group| Reverse(group.len()));
    let all: usize = groups.iter().map(Vec::len).sum();
    groups.first().is_some_and(|first| first.len() * 2 > all)
}

/// The index of an input, and its fingerprint.
type Member<'a> = (usize, &'a VersionedFingerprint);

/// The known fields of the header in a fingerprint.
fn facts(print: &VersionedFingerprint) -> HeaderFacts {
    let origin = match print.kind {
        InputKind::Database => Origin::Assumed,
        InputKind::File | InputKind::Stdin => Origin::Found,
    };
    HeaderFacts::of(print.versioned.map(|()| print.header), origin)
}

fn of_epoch(epoch: Option<Epoch>, members: &[Member<'_>], count: Count<'_>) -> VersionedEpoch {
    let versions_differ = by_key(members, |(_, print)| print.version()).len() > 1;
    let (rows, first) = vote(members, count);
    let all: Vec<HeaderFacts> = members.iter().map(|(_, print)| facts(print)).collect();
    let mut unsaid = Vec::new();
    for (&(input, _), facts) in members.iter().zip(&all) {
        let fields = facts.unsaid(&all);
        unsaid.push(Unsaid { input, fields });
    }
    unsaid.retain(|unsaid| !unsaid.fields.is_empty());

    let leader = first.first().map(|(input, _)| *input);
    let mut references: Vec<_> = members.iter().map(|(input, _)| *input).zip(all).collect();
    references.sort_by_key(|(input, _)| Some(*input) != leader);
    let headers = header_outliers(&references);
    let closed = |outlier: &AnyHeaderOutlier| HeaderOutlier {
        input: outlier.input,
        fields: closed_differences(&outlier.fields),
    };
    VersionedEpoch {
        epoch,
        vote: rows,
        headers: headers.iter().map(closed).collect(),
        any_headers: headers,
        unsaid,
        versions_differ,
        marks: split_in_newer_tables(first, oldest_version(members), count),
    }
}

/// Compares each field of each header with the first of the `headers` that has this field.
fn header_outliers(headers: &[(usize, HeaderFacts)]) -> Vec<AnyHeaderOutlier> {
    let mut first_with: BTreeMap<&str, usize> = BTreeMap::new();
    let mut references: Vec<(usize, HeaderFacts)> = Vec::new();
    let mut outliers = Vec::new();
    for &(input, facts) in headers {
        for &(reference, other) in &references {
            let mut fields = other.changes(&facts);
            fields.retain(|change| first_with.get(change.field) == Some(&reference));
            if !fields.is_empty() {
                outliers.push(AnyHeaderOutlier {
                    input,
                    reference,
                    fields,
                });
            }
        }

        let fields_before = first_with.len();
        for (field, _) in facts.known() {
            first_with.entry(field).or_insert(input);
        }
        if first_with.len() > fields_before {
            references.push((input, facts));
        }
    }
    outliers
}

/// The first vote that is not unanimous, among those `members` that are newer than the version in
/// which all have `agreed`. Each round leaves out the oldest inputs, and so compares more tables.
fn split_in_newer_tables(
    mut members: Vec<Member<'_>>,
    mut agreed: FormatVersion,
    count: Count<'_>,
) -> Option<Vote> {
    loop {
        members.retain(|(_, print)| print.version() > agreed);
        if members.is_empty() {
            return None;
        }

        let (newer, _) = vote(&members, count);
        if newer.groups.len() > 1 {
            return Some(newer);
        }
        agreed = oldest_version(&members);
    }
}

fn oldest_version(members: &[Member<'_>]) -> FormatVersion {
    let versions = members.iter().map(|(_, print)| print.version());
    versions.min().unwrap_or_default()
}

/// Groups inputs by their rows in the tables that all of them have. Also returns the members of the
/// first group.
fn vote<'a>(members: &[Member<'a>], count: Count<'_>) -> (Vote, Vec<Member<'a>>) {
    let version = oldest_version(members);
    let mut by_content = by_key(members.iter().copied(), |(_, print)| {
        if print.version() == version {
            print.content
        } else {
            content_of(&print.tables, version)
        }
    });

    let inputs_of = |members: &[Member<'_>]| members.iter().map(|(input, _)| *input).collect();
    let mut order: Vec<Vec<usize>> = by_content
        .iter()
        .map(|group| inputs_of(&group.members))
        .collect();
    let has_majority = count(&mut order);
    by_content.sort_by_cached_key(|group| {
        let inputs = inputs_of(&group.members);
        order.iter().position(|other| *other == inputs)
    });

    let first = by_content.first().map_or(&[][..], |group| &group.members);
    let groups = by_content.iter().map(|group| VersionedGroup {
        content: group.key,
        members: inputs_of(&group.members),
        tables: tables(first, &group.members, version),
    });
    let vote = Vote {
        groups: groups.collect(),
        has_majority,
    };
    (vote, first.to_vec())
}

/// Finds the tables in which two groups differ, each with the closest place that any pair of their
/// fingerprints shows.
fn tables(
    first: &[Member<'_>],
    others: &[Member<'_>],
    version: FormatVersion,
) -> Vec<VersionedDifference> {
    let mut differences = Vec::new();
    for table in AnyTable::of_version(version) {
        let pairs = first
            .iter()
            .flat_map(|a| others.iter().map(move |b| (a, b)));
        let located = pairs.filter_map(|((a, one), (b, other))| {
            let (one, other) = (one.tables.get(table)?, other.tables.get(table)?);
            if (one.rows, one.digest) == (other.rows, other.digest) {
                return None;
            }
            let (located, changes) = match (&one.range, &other.range) {
                (Some(one), Some(other)) if one.prefix == other.prefix => within(table, one, other),
                _ => (Located::Unknown, Vec::new()),
            };
            Some(VersionedDifference {
                table,
                rows: Sides::new(one.rows, other.rows),
                inputs: Sides::new(*a, *b),
                located,
                changes,
            })
        });
        // Of several equally close results, this is the first.
        differences.extend(located.min_by_key(|it| Reverse(closeness(&it.located))));
    }
    differences
}

/// How closely a result locates the difference: the higher, the closer.
fn closeness(located: &Located) -> (u8, u8) {
    match located {
        Located::Unknown => (0, 0),
        Located::Elsewhere { .. } => (1, 0),
        Located::Ranges { prefix, .. } => (2, prefix.level()),
        Located::Keys { .. } => (3, 0),
        Located::Row { .. } => (4, 0),
    }
}

/// Locates the difference within a range that both fingerprints examine. If that range is a single
/// row, also returns the fields that differ.
fn within(table: AnyTable, one: &RangePrint, other: &RangePrint) -> (Located, Vec<AnyChange>) {
    let prefix = one.prefix;
    if (one.rows, one.digest) == (other.rows, other.digest) {
        return (Located::Elsewhere { prefix }, Vec::new());
    }
    if let (Part::Row(a), Part::Row(b), Some(key)) = (&one.part, &other.part, prefix.as_key())
        && let (Ok(a), Ok(b)) = (AnyRow::new(table, key, a), AnyRow::new(table, key, b))
    {
        let changes = a.changes(&b);
        let fields = closed_changes(&changes);
        return (Located::Row { key, fields }, changes);
    }

    let located = match (rows(table, one), rows(table, other)) {
        (Some(a), Some(b)) => keys(&a, &b),
        _ => ranges(one, other),
    };
    (located, Vec::new())
}

/// The digests of all rows by their keys; `None` if there are too many to be listed.
fn rows(table: AnyTable, range: &RangePrint) -> Option<BTreeMap<ObjectId, RowDigest>> {
    match &range.part {
        Part::Ranges(_) => None,
        Part::Keys(rows) => Some(rows.iter().map(|row| (row.key, row.digest)).collect()),
        Part::Row(value) => {
            let key = range.prefix.as_key()?;
            Some([(key, row_digest(table, &key, value))].into())
        }
    }
}

fn keys(a: &BTreeMap<ObjectId, RowDigest>, b: &BTreeMap<ObjectId, RowDigest>) -> Located {
    let only = |rows: &BTreeMap<ObjectId, _>, others: &BTreeMap<ObjectId, _>| {
        let keys = rows.keys().filter(|key| !others.contains_key(*key));
        keys.copied().collect()
    };
    let differ = a
        .iter()
        .filter(|(key, digest)| b.get(*key).is_some_and(|other| other != *digest));
    Located::Keys {
        only: Sides::new(only(a, b), only(b, a)),
        differ: differ.map(|(key, _)| *key).collect(),
    }
}

fn ranges(one: &RangePrint, other: &RangePrint) -> Located {
    let prefix = one.prefix;
    let differing = (0..=u8::MAX).filter_map(|byte| {
        let ((a, digest_a), (b, digest_b)) = (part(one, byte), part(other, byte));
        // If one side lists its keys and the other has too many for that, the number of rows
        // differs in some part.
        let same_digest = digest_a.zip(digest_b).is_none_or(|(a, b)| a == b);
        (a != b || !same_digest).then_some(RangeDifference {
            prefix: prefix.child(byte)?,
            rows: Sides::new(a, b),
        })
    });
    Located::Ranges {
        prefix,
        differing: differing.collect(),
    }
}

/// The number of rows in a part of a range, and their digest; `None` if the fingerprint lists the
/// keys of the range, and so has no digests of its parts.
fn part(range: &RangePrint, byte: u8) -> (u64, Option<PartDigest>) {
    match &range.part {
        Part::Ranges(parts) => {
            let part = parts.iter().find(|part| part.byte == byte);
            part.map_or((0, None), |part| (part.rows, Some(part.digest)))
        }
        Part::Keys(rows) => {
            let is_in = |row: &&RowPrint| range.prefix.next_byte(&row.key) == Some(byte);
            (rows.iter().filter(is_in).count() as u64, None)
        }
        Part::Row(_) => (0, None),
    }
}
