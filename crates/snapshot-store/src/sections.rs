//! Which sections a database can supply, and how large they are.

use std::path::Path;

use node_tables::AnyFamily;
use snapshot_format::{FormatVersion, Framing, PerTable, SectionId, max_size};

use crate::plan::KeyRange;
use crate::scan::TableView;

/// The sections of `version` that are copies of a column family: all except the marks.
pub(crate) fn copied(version: FormatVersion, framing: Framing) -> Vec<SectionId> {
    version
        .sections(framing)
        .filter(|section| *section != SectionId::Marks)
        .collect()
}

/// RocksDB's estimate of the number of rows in a snapshot, without the marks.
pub(crate) fn estimated_rows(view: &dyn TableView, version: FormatVersion) -> u64 {
    copied(version, Framing::Sealed)
        .into_iter()
        .map(|section| view.estimated_rows(section))
        .sum()
}

/// The largest size in bytes of a snapshot with the estimated number of rows, without the marks.
pub fn estimated_size(view: &dyn TableView, version: FormatVersion, framing: Framing) -> u64 {
    let empty = max_size(framing, &PerTable::default());
    copied(version, framing)
        .into_iter()
        .map(|section| section.max_size_of_rows(framing, view.estimated_rows(section)))
        .fold(empty, u64::saturating_add)
}

/// The newest format version for which the database in `path` lacks no optional column family.
#[must_use]
pub fn newest_version(path: &Path) -> FormatVersion {
    newest_version_without(|section| {
        // An unreadable manifest proves no absence. Opening the database reports it.
        let manifest = rocksdb_logs::read_manifest(path);
        manifest.is_ok_and(|manifest| manifest.family(section.name()).is_none())
    })
}

/// As [`newest_version`], for a view.
pub fn newest_version_in(view: &dyn TableView) -> FormatVersion {
    // A new cursor has read nothing, so it fails only without its column family.
    newest_version_without(|section| view.scan_section(section, &KeyRange::default()).is_err())
}

fn newest_version_without(is_absent: impl Fn(SectionId) -> bool) -> FormatVersion {
    let is_lacking = |section| AnyFamily::Of(section).is_optional() && is_absent(section);
    FormatVersion::ALL
        .iter()
        .copied()
        .rfind(|version| !version.sections(Framing::Sealed).any(is_lacking))
        .unwrap_or_default()
}
