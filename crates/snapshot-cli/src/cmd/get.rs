//! `get`: prints the rows that have an object ID, blob ID or storage pool ID.
//!
//! Keys are looked up directly in a database. Every other search reads the entire input.

use std::collections::BTreeSet;

use clap::{Args, ValueHint};
use snapshot_file::{Hashing, Progress};
use snapshot_format::{BlobId, FallibleCallback, Header, ObjectId};
use snapshot_tools::fields::FieldValue;
use snapshot_tools::filter::pool_id;
use snapshot_tools::row::Row;
use snapshot_tools::table::AnyTable;

use crate::args::OpenArgs;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::select::{FilterArgs, require_tables};
use crate::input::{Input, InputPath, parse_blob_id, warn_of_chunk};
use crate::output::Output;
use crate::short_help::ShortHelp as _;

pub(crate) const HELP: &str = with_exit_codes!(
    "Prints each matching row on one line: table, key and fields, or a JSON object with --json. In \
     a database, ",
    "--object-id is a direct lookup, as is --blob-id with --table invalid_blobs. All other \
     searches read and verify the ",
    "entire input. The exit code is 1 if no row is found.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot get snapshot_epoch_11.bin --object-id 0x<64 hex digits>\n",
    "  blob-snapshot get checkpoint_epoch_11 --blob-id <43 characters of base64>\n",
    "  blob-snapshot get a.bin.zst --pool-id 0x<64 hex digits> --certified no"
);

#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// Snapshot file, checkpoint, or database of a stopped node; use - for standard input
    #[arg(value_name = "PATH", value_hint = ValueHint::AnyPath)]
    #[arg(short_help = "Snapshot file, checkpoint, or database of a stopped node")]
    source: InputPath,
    #[command(flatten)]
    ids: Ids,
    /// Do not warn that the input is a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    open: OpenArgs,
}

/// The IDs to search for. A row is printed if it matches any of them.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
struct Ids {
    /// Find the blob object or storage pool with this object ID; can be repeated
    #[arg(long = "object-id", value_name = "0xHEX")]
    #[arg(short_help = "Find the blob object or storage pool with this object ID")]
    objects: Vec<ObjectId>,
    /// Find all objects of this blob, and its row in invalid_blobs if there is one; can be repeated
    // URL-safe base64 may begin with a hyphen.
    #[arg(
        long = "blob-id",
        value_name = "BLOB_ID",
        allow_hyphen_values = true,
        value_parser = |id: &str| parse_blob_id("--blob-id", id),
    )]
    #[arg(short_help = "Find all objects of this blob")]
    blobs: Vec<BlobId>,
    /// Find this storage pool and the blobs in it; can be repeated
    #[arg(long = "pool-id", value_name = "0xHEX")]
    #[arg(short_help = "Find this storage pool and the blobs in it")]
    pools: Vec<ObjectId>,
}

pub(crate) fn run(args: &GetArgs, out: &mut Output) -> Result<()> {
    let source = &args.source;
    let mut input = args.filter.open(source, &args.open, out)?;

    let is_selected = args.filter.filter(&[]);
    // The names of the IDs that matched a printed row.
    let mut found = BTreeSet::new();
    // Each row is printed as soon as it matches: collecting the blobs of a large pool would take
    // much memory.
    let print_if_matching = |row: Row| {
        let matches = args.ids.matching(&row);
        if matches.is_empty() || !is_selected(&row) {
            return Ok(());
        }
        found.extend(matches);
        out.record(&row, format_args!("{} {} {row}", row.table(), row.id()))
    };

    if can_look_up(args) {
        look_up(&input, &args.ids, print_if_matching)?;
    } else {
        let header = scan(&mut input, print_if_matching)?;
        if !args.chunk {
            warn_of_chunk(&header, &source.name(), out);
        }
    }

    require_tables(&args.filter.tables, input.version, source)?;
    report_missing(args, &found, out)
}

/// Whether the input is a database, and every ID is a key of the tables that are searched.
fn can_look_up(args: &GetArgs) -> bool {
    // A blob ID is the key of a mark. In the other tables, blob and pool IDs are in the values.
    let only_marks = args.filter.tables == [AnyTable::Marks];
    let all_ids_are_keys = args.ids.pools.is_empty() && (args.ids.blobs.is_empty() || only_marks);
    all_ids_are_keys && matches!(args.source, InputPath::Database(_))
}

/// Passes the rows whose keys are among `ids` to `on_row`.
#[warn(clippy::wildcard_enum_match_arm)]
fn look_up(database: &Input, ids: &Ids, mut on_row: impl FnMut(Row) -> Result<()>) -> Result<()> {
    for table in AnyTable::all() {
        match table {
            AnyTable::Objects(table) => {
                let mut seen = BTreeSet::new();
                for key in ids.objects.iter().filter(|key| seen.insert(*key)) {
                    if let Some(record) = database.row(table, key)? {
                        on_row(Row::Object(*key, record))?;
                    }
                }
            }
            AnyTable::Marks => {
                let blob_ids: BTreeSet<&BlobId> = ids.blobs.iter().collect();
                for blob_id in blob_ids {
                    if let Some(mark) = database.mark(blob_id)? {
                        on_row(Row::Mark(mark))?;
                    }
                }
            }
            _ => {}
        }
    }
    Ok(())
}

/// Passes every row to `on_row`, and returns the header of the input.
fn scan(input: &mut Input, mut on_row: impl FnMut(Row) -> Result<()>) -> Result<Header> {
    let mut rows = FallibleCallback::of_items(|item| match Row::of(&item) {
        Some(row) => on_row(row),
        None => Ok(()),
    });
    let summary = input.read(Hashing::File, &Progress::new(), |item| rows.item(item));
    // An error of `on_row` happened before any error of the input, so it is reported first.
    rows.finish()?;
    Ok(summary?.header)
}

/// Names the IDs that matched no row. That is an error only if no ID was `found`.
fn report_missing(args: &GetArgs, found: &BTreeSet<String>, out: &Output) -> Result<()> {
    let mut missing = names(&args.ids.objects, &args.ids.blobs, &args.ids.pools);
    missing.retain(|name| !found.contains(name));

    if found.is_empty() {
        let message = format!(
            "{} has no row with {}",
            args.source.name(),
            missing.join(", ")
        );
        return Err(CliError::unexpected(message));
    }
    for name in missing {
        out.note(format_args!("no row with {name}"));
    }
    Ok(())
}

impl Ids {
    /// The names of the IDs that `row` has.
    fn matching(&self, row: &Row) -> Vec<String> {
        let object = match row.id() {
            FieldValue::Object(key) => Some(key),
            _ => None,
        };
        let pool = match row {
            Row::Object(key, record) => pool_id(key, record),
            _ => None,
        };
        let object = object.filter(|key| self.objects.contains(key));
        let blob = row.blob_id().filter(|blob| self.blobs.contains(blob));
        let pool = pool.filter(|pool| self.pools.contains(pool));
        names(&object, &blob, &pool)
    }
}

/// The IDs as messages name them, such as "blob ID ...".
fn names<'a>(
    objects: impl IntoIterator<Item = &'a ObjectId>,
    blobs: impl IntoIterator<Item = &'a BlobId>,
    pools: impl IntoIterator<Item = &'a ObjectId>,
) -> Vec<String> {
    let objects = objects.into_iter().map(|id| format!("object ID {id}"));
    let blobs = blobs.into_iter().map(|id| format!("blob ID {id}"));
    let pools = pools.into_iter().map(|id| format!("pool ID {id}"));
    objects.chain(blobs).chain(pools).collect()
}
