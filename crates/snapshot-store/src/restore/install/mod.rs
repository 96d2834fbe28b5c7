//! Installs the finished SST files as the tables of the database that is being restored.
//!
//! [`working_copy`] ingests the files into a copy of the database, and [`read_back`] checks the
//! copy before the database is switched to it. [`record`] copies the file that describes the
//! restore into a subdirectory, where it survives the node's own backup and restore.

pub(super) mod read_back;
pub(super) mod record;
pub(super) mod working_copy;
