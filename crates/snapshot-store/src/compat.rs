//! Deprecated names, for programs that were written against earlier releases. They are hidden from
//! the documentation.
//!
//! Each function calls its replacement with a fixed format version. The modules are the old paths
//! of items that are now in [`node_tables`] or [`snapshot_file`].

use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::Path;

use snapshot_file::{Progress, SnapshotSummary};
use snapshot_format::{FormatVersion, Header};

use crate::check::{CheckError, CheckOptions, CheckReport, Violation, check_versioned};
use crate::create_error::CreateError;
use crate::database::{Database, OpenError};
use crate::node::open_checkpoint_versioned;
use crate::options::MergeRules;
use crate::restore::Verified;
use crate::scan::TableView;
use crate::writer::{CreateOptions, create_file_versioned, create_versioned};

/// Calls [`create_versioned`] with format version 1 and without a file.
#[doc(hidden)]
#[deprecated = "use `create_versioned`, which supports every format version"]
pub fn create(
    view: &dyn TableView,
    header: &Header,
    out: impl Write,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<SnapshotSummary, CreateError> {
    let version = FormatVersion::V1;
    Ok(create_versioned(view, header, version, out, None, options, progress)?.base)
}

/// Calls [`create_versioned`] with format version 1 and a `file`.
#[doc(hidden)]
#[deprecated = "use `create_versioned`, which supports every format version"]
pub fn create_in(
    view: &dyn TableView,
    header: &Header,
    out: impl Write,
    file: &dyn FileExt,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<SnapshotSummary, CreateError> {
    let version = FormatVersion::V1;
    Ok(create_versioned(view, header, version, out, Some(file), options, progress)?.base)
}

/// Calls [`create_file_versioned`] with format version 1.
#[doc(hidden)]
#[deprecated = "use `create_file_versioned`, which supports every format version"]
pub fn create_file(
    view: &dyn TableView,
    header: &Header,
    path: &Path,
    options: &CreateOptions,
    progress: &Progress,
) -> Result<SnapshotSummary, CreateError> {
    Ok(create_file_versioned(view, header, FormatVersion::V1, path, options, progress)?.base)
}

/// Calls [`check_versioned`] with format version 1.
#[doc(hidden)]
#[deprecated = "use `check_versioned`, which supports every format version"]
pub fn check(
    database: &Database,
    options: &CheckOptions,
    progress: &Progress,
    on_violation: impl FnMut(&Violation),
) -> Result<CheckReport, CheckError> {
    check_versioned(database, options, FormatVersion::V1, progress, on_violation)
}

/// Calls [`open_checkpoint_versioned`] with format version 1 and the default merge operators.
#[doc(hidden)]
#[deprecated = "use `open_checkpoint_versioned`, which supports every format version"]
pub fn open_checkpoint(path: &Path) -> Result<Database, OpenError> {
    open_checkpoint_versioned(path, FormatVersion::V1, &MergeRules::default())
}

/// Calls [`open_checkpoint_versioned`] with format version 2 and the default merge operators.
#[doc(hidden)]
#[deprecated = "use `open_checkpoint_versioned`, which supports every format version"]
pub fn open_checkpoint_for_invalid_blobs(path: &Path) -> Result<Database, OpenError> {
    open_checkpoint_versioned(path, FormatVersion::V2, &MergeRules::default())
}

impl Verified {
    /// Like [`Self::snapshot_versioned`], but without the format version and the marks.
    #[doc(hidden)]
    #[deprecated = "use `snapshot_versioned`, which supports every format version"]
    #[must_use]
    pub const fn snapshot(&self) -> &SnapshotSummary {
        &self.snapshot_versioned().base
    }
}

pub mod aggregate {
    pub use node_tables::*;
}

pub mod chunks {
    pub use snapshot_file::chunks::*;
}

pub mod cursor {
    pub use node_tables::StoredEventCursor as EventCursor;
}

pub mod lock {
    pub use snapshot_file::lock::*;
}

pub mod naming {
    pub use snapshot_file::naming::*;
}

pub mod progress {
    pub use snapshot_file::Progress;
}

pub mod publish {
    pub use snapshot_file::filesystem::{is_special, sync_dir};
    pub use snapshot_file::publish::*;
}

pub mod schema {
    pub use crate::options::{reader_options, writer_options};
    pub use node_tables::*;
}

pub mod space {
    pub use snapshot_file::space::*;
}

pub mod summary {
    pub use snapshot_file::SnapshotSummary;
}

pub mod transport {
    pub use snapshot_file::compression::*;
}

pub mod verify {
    pub use snapshot_file::{ReadError, VerifyError};
    #[expect(deprecated, reason = "earlier programs use these names")]
    pub use snapshot_file::{decode, decode_file, verify_file};
}
