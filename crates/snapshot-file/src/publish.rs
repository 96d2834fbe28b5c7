//! Creates files and directories atomically: they appear at their final paths complete and durable,
//! or not at all. This module calls that *publishing*, which is unrelated to publishing a snapshot
//! to a store. All output files of the project are created here.
//!
//! An [`AtomicFile`] is written without a name or under a temporary one, synced, and renamed; then
//! its directory is synced. The caller may read it back before it gets its name. The files of a
//! [`FileSet`] appear together.

mod destination;
mod early_sync;
mod error;
mod file;
mod moves;
mod set;
mod unfinished;

pub use self::destination::{Destination, Replace};
pub use self::error::{PublishError, PublishWarning};
pub use self::file::AtomicFile;
#[doc(hidden)]
pub use self::moves::{PublishStep, publish_dir_watched};
pub use self::moves::{move_files, publish_dir};
pub use self::set::FileSet;
pub use self::unfinished::unnamed_file;
