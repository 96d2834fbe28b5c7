//! Counts and epoch ranges of the tables of a snapshot, in constant memory. `overview` judges them.

use std::collections::BTreeMap;

use serde::Serialize;
use snapshot_format::{CommonFields, Epoch, Event, Header, Item, SectionId, Table, size};

use crate::table::{PerAnyTable, Tables};

/// Collects statistics from a snapshot's events.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    pub(crate) header: Option<Header>,
    tables: PerAnyTable<Tally>,
}

/// The rows of one table so far.
#[derive(Clone, Debug, Default)]
struct Tally {
    statistics: TableStatistics,
    /// The number of rows with each length of value, from which the size in the file follows.
    /// Values have few different lengths.
    value_lens: BTreeMap<usize, u64>,
}

/// Statistics of one table: numbers of rows of each kind, and the range of each field with an
/// epoch. Those about a field that the table does not have are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct TableStatistics {
    pub rows: u64,
    /// The size of the rows in the file, including their framing, in bytes.
    pub bytes: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certified: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncertified: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub permanent: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletable: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<u64>,
    /// Rows whose end epoch is not after the epoch of the snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expired: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub registered_epoch: Option<EpochRange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certified_epoch: Option<EpochRange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_epoch: Option<EpochRange>,
    /// The first epoch in which an object or pool no longer exists.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_epoch: Option<EpochRange>,
}

/// The range of a field's epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct EpochRange {
    pub min: Epoch,
    pub max: Epoch,
}

impl Statistics {
    /// Adds the next item of a decoder for any version. [`Self::finish_versioned`] must follow.
    pub fn item(&mut self, item: &Item<'_>) {
        match item.event() {
            Some(Event::Header(header)) => self.header = Some(*header),
            Some(Event::SectionStart(table)) => {
                let tally = self.tables.get_mut(SectionId::Table(table));
                tally.statistics.begin(table);
            }
            _ => {}
        }

        let epoch = self.epoch();
        let Some((tally, row)) = self.tables.admit(item) else {
            return;
        };
        *tally.value_lens.entry(row.value().len()).or_default() += 1;
        tally.statistics.rows += 1;
        // Decoding cannot fail, since the decoder has validated the value.
        if let Ok(fields) = CommonFields::read(row.section, row.value()) {
            tally.statistics.add_epochs(&fields);
            // Elsewhere, a field with the same name need not follow the same rules.
            if let SectionId::Table(_) = row.section {
                tally.statistics.add_state(&fields, epoch);
            }
        }
    }

    /// Returns the statistics of each table, including the marks. Call this after the last item.
    #[must_use]
    pub fn finish_versioned(self) -> Tables<TableStatistics> {
        let entry_size = |value_len: usize| match &self.header {
            Some(header) => size(header, [value_len]) - size(header, []),
            None => 0,
        };
        self.tables.finish(|tally| TableStatistics {
            bytes: tally
                .value_lens
                .iter()
                .map(|(len, rows)| entry_size(*len) * rows)
                .sum(),
            ..tally.statistics.clone()
        })
    }

    /// The epoch of the snapshot; 0 before the header came.
    pub(crate) fn epoch(&self) -> Epoch {
        self.header.map(|header| header.epoch()).unwrap_or_default()
    }
}

impl TableStatistics {
    /// Sets the counts to zero that apply to the table.
    fn begin(&mut self, table: Table) {
        if table != Table::StoragePoolInfo {
            self.certified = Some(0);
            self.uncertified = Some(0);
        }
        if table == Table::PerObjectBlobInfo {
            self.permanent = Some(0);
            self.deletable = Some(0);
            self.deleted = Some(0);
        }
        if table != Table::PerObjectPooledBlobInfo {
            self.expired = Some(0);
        }
    }

    fn add_epochs(&mut self, row: &CommonFields) {
        widen(&mut self.registered_epoch, row.registered_epoch);
        widen(&mut self.certified_epoch, row.certified_epoch);
        widen(&mut self.start_epoch, row.start_epoch);
        widen(&mut self.end_epoch, row.end_epoch);
    }

    fn add_state(&mut self, row: &CommonFields, epoch: Epoch) {
        let is_certified = row.blob_id.map(|_| row.certified_epoch.is_some());
        count(&mut self.certified, is_certified);
        count(&mut self.uncertified, is_certified.map(|yes| !yes));
        count(&mut self.deletable, row.deletable);
        count(&mut self.permanent, row.deletable.map(|yes| !yes));
        count(&mut self.deleted, row.deleted);
        count(&mut self.expired, row.end_epoch.map(|end| end <= epoch));
    }
}

fn count(counter: &mut Option<u64>, yes: Option<bool>) {
    if let Some(yes) = yes {
        *counter.get_or_insert(0) += u64::from(yes);
    }
}

pub(crate) fn widen(range: &mut Option<EpochRange>, epoch: Option<Epoch>) {
    if let Some(epoch) = epoch {
        let (min, max) = range.map_or((epoch, epoch), |range| (range.min, range.max));
        *range = Some(EpochRange {
            min: min.min(epoch),
            max: max.max(epoch),
        });
    }
}
