//! The modules in which programs written against earlier commits find what is now at the root, in
//! [`node_tables`] or in [`snapshot_file`].

pub mod aggregate {
    pub use node_tables::*;
}

pub mod chunks {
    pub use snapshot_file::chunks::*;
}

pub mod create {
    pub use crate::writer::{
        BUFFER_BUDGET, CreateError, CreateOptions, MAX_THREADS, WriteSink, create, create_file,
        row, write_error,
    };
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

pub mod open {
    pub use crate::database::{Database, OpenError, OpenOptions, OpenWarning, WalRecovery};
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
    pub use snapshot_file::{ReadError, VerifyError, decode, decode_file, verify_file};
}
