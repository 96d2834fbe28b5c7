//! The RocksDB options with which a restore opens a database's existing column families.
//!
//! To write to a database, RocksDB must open all its column families, including those that the
//! restore does not use.

use rocksdb::Options;
use rocksdb_logs::Family;

use super::options::RestoreOptions;
use super::state::BYTEWISE;
use crate::options::block_options;

/// The number of levels that a column family has by default.
const DEFAULT_LEVELS: i32 = 7;

/// Returns the options that the restore's caller has given for `family`, or else
/// [`placeholder_options`]. In both cases, automatic compactions are disabled.
pub(super) fn existing_family_options(family: &Family, restore: &RestoreOptions) -> Options {
    let given = restore.other_families.of(&family.name);
    let mut options = given.unwrap_or_else(|| placeholder_options(family));
    options.set_disable_auto_compactions(true);
    options
}

/// Options for a column family that is opened, but neither read nor written.
pub(super) fn placeholder_options(family: &Family) -> Options {
    let mut options = Options::default();
    // Use the node's block options, which decide the blocks that RocksDB reads when it opens a
    // file.
    options.set_block_based_table_factory(&block_options());
    options.set_level_compaction_dynamic_level_bytes(false);

    // RocksDB checks only the comparator's name, and the restore compares no keys, so any function
    // will do. This function matches RocksDB's built-in reverse comparator.
    let has_default_comparator = family.comparator.is_empty() || family.comparator == BYTEWISE;
    if !has_default_comparator {
        options.set_comparator(&*family.comparator, Box::new(|a, b| b.cmp(a)));
    }

    // RocksDB rejects a column family that has files on more levels than its options allow.
    let used_levels = family
        .tables
        .values()
        .map(|table| table.level as i32 + 1)
        .max()
        .unwrap_or(0);
    options.set_num_levels(used_levels.max(DEFAULT_LEVELS));
    options
}
