//! Descriptions of each format version and section (a table or the marks), for help and errors.

use crate::section::SectionId;
use crate::table::Table;
use crate::version::FormatVersion;

/// Completes the message "`3` is not ..." for an unknown version. The text is not built from
/// [`FormatVersion::ALL`], because [`ParseIdError`](crate::ParseIdError) needs a `&'static str`.
pub(super) const KNOWN_VERSION: &str = "a known format version: expected 1 or 2";

impl FormatVersion {
    /// Describes the contents of this version for `--help`, which lists the versions in order.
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
    /// Describes the rows of this section for `--help`.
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
