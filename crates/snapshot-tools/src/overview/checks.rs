//! Checks of a single snapshot, each with a verdict and a sentence for the operator.

use std::fmt;

use serde::Serialize;
use snapshot_format::{Framing, Table};

use super::{MOST_POOLS, Overview, Pools, Suspect, Suspects, VersionedOverview};
#[doc(hidden)]
#[expect(deprecated, reason = "earlier programs use this name")]
pub use crate::compat::checks;
use crate::header::Origin;
use crate::statistics::TableStatistics;
use crate::text::Count;

/// The lowest share of certified objects that is not doubtful.
const CERTIFIED_PERCENT: u64 = 10;

/// The verdict of a check, from the best to the worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// No problem was found.
    Good,
    /// The finding is unusual, but possible for a healthy node.
    Doubt,
    /// A healthy node does not write such a snapshot.
    Bad,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Check {
    /// The verdict.
    pub level: Level,
    /// The finding, and what to do about a problem.
    pub text: String,
}

impl Check {
    /// Makes a result.
    pub fn new(level: Level, text: impl fmt::Display) -> Self {
        Self {
            level,
            text: text.to_string(),
        }
    }
}

pub(super) fn good(text: impl fmt::Display) -> Check {
    Check::new(Level::Good, text)
}

pub(super) fn doubt(text: impl fmt::Display) -> Check {
    Check::new(Level::Doubt, text)
}

pub(super) fn bad(text: impl fmt::Display) -> Check {
    Check::new(Level::Bad, text)
}

/// The worst verdict of several checks; [`Level::Good`] without checks.
#[must_use]
pub fn worst<'a>(all: impl IntoIterator<Item = &'a Check>) -> Level {
    let levels = all.into_iter().map(|check| check.level);
    levels.max().unwrap_or(Level::Good)
}

/// Checks the header and the three tables.
pub(crate) fn check_tables(overview: &Overview) -> Vec<Check> {
    vec![
        whole(overview),
        epoch(overview),
        rows(overview),
        expired_or_deleted(overview),
        later(&overview.suspects.later),
        pools(&overview.pools),
        certified(overview),
        impossible(&overview.suspects),
    ]
}

/// Checks a snapshot that was decoded without an error, including the marks of format version 2.
#[must_use]
pub fn checks_versioned(overview: &VersionedOverview) -> Vec<Check> {
    let mut all = check_tables(&overview.base);
    // The rows of all tables count, as in every other output.
    let base_rows = good(Count(overview.base.rows(), "row"));
    if let Some(check) = all.iter_mut().find(|it| **it == base_rows) {
        let rows = overview.tables().iter().map(|(_, table)| table.rows).sum();
        *check = good(Count(rows, "row"));
    }
    all.extend(overview.marks.as_ref().map(|marks| {
        match marks.start_epoch.zip(overview.base.epoch()) {
            Some((epochs, epoch)) if epochs.max >= epoch => bad(format_args!(
                "a blob was marked invalid in epoch {}, after the epoch boundary: the snapshot was \
                 taken too late",
                epochs.max
            )),
            _ => good(format_args!(
                "{} of invalid blobs",
                Count(marks.rows, "mark")
            )),
        }
    }));
    all
}

fn whole(overview: &Overview) -> Check {
    let chunk = overview.header.chunk();
    if !chunk.is_whole() {
        return bad(format_args!(
            "chunk {chunk} (counting from 0) of a split snapshot: join all chunks and run this \
             again"
        ));
    }
    match (overview.origin, overview.header.framing()) {
        (Origin::Found, Framing::Counted) => {
            good("complete and well-formed; a counted file has no checksum")
        }
        _ => good("complete and valid"),
    }
}

fn epoch(overview: &Overview) -> Check {
    match overview.epoch() {
        Some(epoch) => good(format_args!("taken at the boundary of epoch {epoch}")),
        None => doubt("the epoch is unknown, so expired rows cannot be found"),
    }
}

fn rows(overview: &Overview) -> Check {
    match overview.rows() {
        0 => bad("no rows: check that this is the right database"),
        _ if overview.tables[Table::PerObjectBlobInfo].rows == 0 => {
            doubt("per_object_blob_info has no rows: compare with another node")
        }
        rows => good(Count(rows, "row")),
    }
}

fn expired_or_deleted(overview: &Overview) -> Check {
    let sum = |count: fn(&TableStatistics) -> Option<u64>| -> u64 {
        let tables = overview.tables.iter();
        tables.filter_map(|(_, table)| count(table)).sum()
    };
    let (expired, deleted) = (sum(|table| table.expired), sum(|table| table.deleted));
    match (expired, deleted) {
        (_, 0) if overview.epoch().is_none() => good("no deleted rows"),
        (0, 0) => good("no expired and no deleted rows"),
        _ => bad(format_args!(
            "{expired} expired and {}: garbage collection had not run, so the \
             snapshot was not taken at the epoch boundary",
            Count(deleted, "deleted row")
        )),
    }
}

fn later(later: &Suspect) -> Check {
    match later.rows {
        0 => good("no rows from after the epoch boundary"),
        rows => bad(format_args!(
            "{} from after the epoch boundary{}: the snapshot was taken too late",
            Count(rows, "row"),
            first(later)
        )),
    }
}

fn pools(pools: &Pools) -> Check {
    match (pools.blobs_without_pool, pools.first_missing) {
        (None, _) => doubt(format_args!(
            "more than {MOST_POOLS} pools: the check for missing pools was skipped"
        )),
        (Some(0), _) => good("the pool of every pooled blob exists"),
        (Some(blobs), pool) => {
            let pool = pool.map_or_else(String::new, |pool| format!(" (first: {pool})"));
            bad(format_args!(
                "{} in pools that do not exist{pool}: rows are missing, or garbage collection did \
                 not finish",
                Count(blobs, "pooled blob")
            ))
        }
    }
}

fn certified(overview: &Overview) -> Check {
    let (rows, certified) = overview.certified();
    let Some(percent) = (certified * 100).checked_div(rows) else {
        return good("no blobs to certify");
    };
    let text = format!("{percent}% of the blobs are certified");
    if percent < CERTIFIED_PERCENT {
        doubt(text)
    } else {
        good(text)
    }
}

fn impossible(suspects: &Suspects) -> Check {
    let (contradictory, no_event) = (&suspects.contradictory, &suspects.no_event);
    match (contradictory.rows, no_event.rows) {
        (0, 0) => good("no suspicious epochs or events"),
        (0, rows) => doubt(format_args!(
            "{} with an all-zero event ID{}",
            Count(rows, "row"),
            first(no_event)
        )),
        (rows, _) => bad(format_args!(
            "{} in an impossible state, such as certified before it was registered{}: likely \
             corruption; compare with other nodes",
            Count(rows, "row"),
            first(contradictory)
        )),
    }
}

fn first(suspect: &Suspect) -> String {
    suspect.first.map_or_else(String::new, |(table, key)| {
        format!(" (first: {key} in {table})")
    })
}
