//! Installs the finished SST files as the tables of the target.
//!
//! [`working_copy`] ingests the files into a copy of the database, and [`read_back`] checks the
//! copy before the database is switched to it. [`record`] copies the record of the restore to where
//! the node's backups include it.

pub(super) mod read_back;
pub(super) mod record;
pub(super) mod working_copy;
