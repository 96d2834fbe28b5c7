//! The modules in which programs written against earlier commits find what is now in
//! [`node_tables`] or [`snapshot_file`].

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
