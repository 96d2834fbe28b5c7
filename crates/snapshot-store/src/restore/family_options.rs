//! The options with which a restore opens the column families that it keeps.

use rocksdb::Options;
use rocksdb_logs::Family;

use super::options::RestoreOptions;
use super::state::BYTEWISE;
use crate::options::block_options;

/// The number of levels that a column family has by default.
const LEVELS: i32 = 7;

/// The caller's options for an existing column family, or placeholders. It is never compacted.
pub(super) fn existing_family_options(family: &Family, restore: &RestoreOptions) -> Options {
    let given = restore.other_families.of(&family.name);
    let mut options = given.unwrap_or_else(|| placeholder_options(family));
    options.set_disable_auto_compactions(true);
    options
}

/// Options for a column family that is opened, but neither read nor written.
pub(super) fn placeholder_options(family: &Family) -> Options {
    let mut options = Options::default();
    // These decide which blocks RocksDB reads when it opens a file.
    options.set_block_based_table_factory(&block_options());
    options.set_level_compaction_dynamic_level_bytes(false);
    // RocksDB checks only the comparator's name, and no key is compared here. The function is right
    // for RocksDB's own reverse order.
    if ![BYTEWISE, ""].contains(&&*family.comparator) {
        options.set_comparator(&*family.comparator, Box::new(|a, b| b.cmp(a)));
    }
    // RocksDB refuses files on levels that the options do not have.
    let levels = family.tables.values().map(|table| table.level as i32 + 1);
    options.set_num_levels(levels.max().unwrap_or(0).max(LEVELS));
    options
}
