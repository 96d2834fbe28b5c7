//! Counts and epoch ranges of the tables of a snapshot, in constant memory. `overview` judges them.

use std::collections::BTreeMap;

use serde::Serialize;
use snapshot_format::{
    Entry, Epoch, Event, Header, Item, PerTable, Record, Table, marks_size, size,
};

use crate::fields::RowFields;
use crate::table::{AnyTable, Tables};

/// Collects statistics from a snapshot's events.
#[derive(Clone, Debug, Default)]
pub struct Statistics {
    pub(crate) header: Option<Header>,
    tables: Tables<TableStatistics>,
    /// The number of rows with each length of value, from which the size in the file follows.
    /// Values have few different lengths.
    value_lens: PerTable<BTreeMap<usize, u64>>,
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
    /// Adds the next event of a decoder.
    pub fn event(&mut self, event: &Event<'_>) {
        match event {
            Event::Header(header) => self.header = Some(**header),
            Event::SectionStart(table) => self.tables.objects[*table].begin(*table),
            Event::Entry(entry) => self.entry(entry),
            Event::SectionEnd(_) => {}
        }
    }

    /// Adds the next item of a decoder for any version. [`Self::finish_versioned`] must follow.
    pub fn item(&mut self, item: &Item<'_>) {
        match item {
            Item::Event(event) => self.event(event),
            Item::Version(version) => {
                self.tables.marks = version.has_marks().then(Default::default);
            }
            Item::Mark(mark) => {
                let marks = self.tables.entry(AnyTable::Marks);
                marks.rows += 1;
                widen(&mut marks.start_epoch, Some(mark.epoch));
            }
            _ => {}
        }
    }

    /// As [`Self::finish_versioned`], without the marks.
    #[deprecated = "use `finish_versioned`, which supports every format version"]
    #[must_use]
    pub fn finish(self) -> PerTable<TableStatistics> {
        self.finish_versioned().objects
    }

    /// Returns the statistics of each table, including the marks. Call this after the last item.
    #[must_use]
    pub fn finish_versioned(mut self) -> Tables<TableStatistics> {
        if let Some(header) = &self.header {
            let empty = size(header, []);
            for table in Table::ALL {
                let lens = self.value_lens[table].iter();
                self.tables.objects[table].bytes = lens
                    .map(|(len, rows)| (size(header, [*len]) - empty) * rows)
                    .sum();
            }
            if let Some(marks) = &mut self.tables.marks {
                let framing = header.framing();
                marks.bytes = marks_size(framing, marks.rows) - marks_size(framing, 0);
            }
        }
        self.tables
    }

    /// The epoch of the snapshot; 0 before the header came.
    pub(crate) fn epoch(&self) -> Epoch {
        self.header.map(|header| header.epoch()).unwrap_or_default()
    }

    fn entry(&mut self, entry: &Entry<'_>) {
        let epoch = self.epoch();
        *self.value_lens[entry.table]
            .entry(entry.value.len())
            .or_default() += 1;
        let statistics = &mut self.tables.objects[entry.table];
        statistics.rows += 1;
        // Decoding cannot fail, since the decoder has validated the value.
        if let Ok(record) = entry.record() {
            statistics.record(&record, epoch);
        }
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

    fn record(&mut self, record: &Record, epoch: Epoch) {
        let row = RowFields::new(record);
        widen(&mut self.registered_epoch, row.registered_epoch);
        widen(&mut self.certified_epoch, row.certified_epoch);
        widen(&mut self.start_epoch, row.start_epoch);
        widen(&mut self.end_epoch, row.end_epoch);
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
