//! Checks a series of snapshots for missing epochs, and for tables whose size changes abruptly.

use snapshot_format::{Epoch, Table};

use super::Overview;
use super::checks::{Check, doubt, good};
use crate::text::Count;

/// The factor by which a table may grow or shrink per epoch without a warning.
const MAX_FACTOR_PER_EPOCH: u64 = 2;

/// The factor applies once for each epoch between two snapshots, but at most this many times.
const MAX_COMPOUNDED_EPOCHS: u32 = 16;

/// Tables with fewer rows are not checked: they may well grow by a large factor.
const MIN_CHECKED_ROWS: u64 = 1000;

/// Checks snapshots of different epochs, which must be sorted by epoch.
#[must_use]
pub fn growth(series: &[&Overview]) -> Vec<Check> {
    let mut checks = Vec::new();
    for pair in series.windows(2) {
        let [before, after] = pair else { continue };
        let (Some(from), Some(to)) = (before.epoch(), after.epoch()) else {
            continue;
        };
        checks.extend(missing_epochs(from, to));

        let elapsed_epochs = to.0 - from.0;
        let max_factor = MAX_FACTOR_PER_EPOCH.pow(elapsed_epochs.min(MAX_COMPOUNDED_EPOCHS));
        for table in Table::ALL {
            let old_rows = before.tables.base[table].rows;
            let new_rows = after.tables.base[table].rows;
            let smaller = old_rows.min(new_rows);
            let larger = old_rows.max(new_rows);
            if larger >= MIN_CHECKED_ROWS && larger > smaller.saturating_mul(max_factor) {
                checks.push(doubt(format_args!(
                    "unexpected size change: {table} has {} in epoch {from} and {new_rows} in \
                     epoch {to}; compare with other nodes",
                    Count(old_rows, "row")
                )));
            }
        }
    }

    if checks.is_empty() {
        checks.push(good("no epoch is missing, and no unexpected size change"));
    }
    checks
}

/// A warning about the epochs between `from` and `to`; `None` if there are none.
fn missing_epochs(from: Epoch, to: Epoch) -> Option<Check> {
    let mut missing = (from.0 + 1)..to.0;
    let first = missing.next()?;
    Some(match missing.next_back() {
        Some(last) => doubt(format_args!(
            "there are no snapshots of epochs {first} to {last}"
        )),
        None => doubt(format_args!("there is no snapshot of epoch {first}")),
    })
}
