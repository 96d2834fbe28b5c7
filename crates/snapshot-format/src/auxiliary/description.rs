//! The words for each format version and section, in help texts and messages.

use crate::section::SectionId;
use crate::table::Table;
use crate::version::FormatVersion;

/// A [`ParseIdError`](crate::ParseIdError) needs a constant, so this is not built from
/// [`FormatVersion::ALL`].
pub(super) const KNOWN_VERSION: &str = "a known format version: expected 1 or 2";

impl FormatVersion {
    /// What this version contains, for a list of all versions.
    #[doc(hidden)]
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::V1 => "Blob objects, pooled blobs and storage pools",
            Self::V2 => "The same, and the marks of invalid blobs",
        }
    }
}

impl SectionId {
    /// What this section's rows are, for a list of all sections.
    #[doc(hidden)]
    #[must_use]
    pub const fn description(self) -> &'static str {
        match self {
            Self::Table(Table::PerObjectBlobInfo) => "Blob objects with their own storage",
            Self::Table(Table::PerObjectPooledBlobInfo) => "Blob objects in a storage pool",
            Self::Table(Table::StoragePoolInfo) => "Storage pools",
            Self::Marks => "Marks of invalid blobs, by blob ID (format version 2)",
        }
    }
}
