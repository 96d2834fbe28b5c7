//! Compares the sizes of snapshots of successive epochs.

use snapshot_format::Table;

use super::Overview;
use super::checks::{Check, doubt, good};
use crate::text::Count;

/// The factor by which a table may grow or shrink from one epoch to the next without doubt.
const FACTOR: u64 = 2;

/// Tables with fewer rows are not checked: they may well grow by a large factor.
const FEW_ROWS: u64 = 1000;

/// Checks snapshots of different epochs, which must be sorted by epoch.
#[must_use]
pub fn growth(series: &[&Overview]) -> Vec<Check> {
    let mut checks = Vec::new();
    for pair in series.windows(2) {
        let [before, after] = pair else { continue };
        let (Some(from), Some(to)) = (before.epoch(), after.epoch()) else {
            continue;
        };
        let mut missing = from.0 + 1..to.0;
        checks.extend(missing.next().map(|first| match missing.next_back() {
            Some(last) => doubt(format_args!(
                "there are no snapshots of epochs {first} to {last}"
            )),
            None => doubt(format_args!("there is no snapshot of epoch {first}")),
        }));
        // If epochs are missing in between, the factor applies once for each of them too, but at
        // most 16 times.
        let factor = FACTOR.pow((to.0 - from.0).min(16));
        for table in Table::ALL {
            let (was, is) = (before.tables[table].rows, after.tables[table].rows);
            let (least, most) = (was.min(is), was.max(is));
            if most >= FEW_ROWS && most > least.saturating_mul(factor) {
                checks.push(doubt(format_args!(
                    "unexpected size change: {table} has {} in epoch {from} and {is} in \
                     epoch {to}; compare with other nodes",
                    Count(was, "row")
                )));
            }
        }
    }
    if checks.is_empty() {
        checks.push(good("no epoch is missing, and no unexpected size change"));
    }
    checks
}
