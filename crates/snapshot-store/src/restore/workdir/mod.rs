//! Manages the working directory of a restore, and cleans up after an interrupted run.
//!
//! [`staging`] creates and removes the directory. [`added`] and [`renames`] track the changes that
//! must be undone if the tables are not switched. [`old_database`] makes the backup of the replaced
//! database. [`legacy`] cleans up on-disk layouts that this program recognizes but never creates.

mod added;
pub(super) mod legacy;
pub(super) mod old_database;
mod removal;
pub(super) mod renames;
pub(super) mod staging;
