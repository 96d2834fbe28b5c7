//! `get`: prints the rows that have an object ID, blob ID or storage pool ID.
//!
//! Keys are looked up directly in a database. Every other search reads the entire input.

use std::collections::BTreeSet;

use clap::{Args, ValueHint};
use snapshot_file::{Hashing, Progress};
use snapshot_format::{
    BlobId, FallibleCallback, FieldData, FieldKind, FieldSpec, Header, ObjectId,
};
use snapshot_tools::row::AnyRow;
use snapshot_tools::table::AnyTable;

use crate::args::OpenArgs;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::select::{FilterArgs, require_tables};
use crate::input::{Input, InputPath, parse_blob_id, warn_of_chunk};
use crate::output::{Columns, Output};
use crate::short_help::ShortHelp as _;

pub(crate) const HELP: &str = with_exit_codes!(
    "Prints each matching row on one line: table, key and fields, or a JSON object with --json. In \
     a database, ",
    "an ID that can only be a key in the selected tables is looked up directly, such as --blob-id \
     with --table ",
    "invalid_blobs. All other searches read and verify the entire input. The exit code is 1 if no \
     row is found.\n",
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
    /// Find the rows with this object ID, as their key or in a field other than storage_pool_id;
    /// can be repeated
    #[arg(long = "object-id", value_name = "0xHEX")]
    #[arg(short_help = "Find the rows with this object ID")]
    objects: Vec<ObjectId>,
    /// Find the rows with this blob ID, such as the blob's objects and its row in invalid_blobs;
    /// can be repeated
    // URL-safe base64 may begin with a hyphen.
    #[arg(
        long = "blob-id",
        value_name = "BLOB_ID",
        allow_hyphen_values = true,
        value_parser = |id: &str| parse_blob_id("--blob-id", id),
    )]
    #[arg(short_help = "Find the rows with this blob ID")]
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
    let columns = Columns::released();
    // The names of the IDs that matched a printed row.
    let mut found = BTreeSet::new();
    // Each row is printed as soon as it matches: collecting the blobs of a large pool would take
    // much memory.
    let print_if_matching = |row: AnyRow| {
        let matches = args.ids.matching(&row);
        if matches.is_empty() || !is_selected(&row) {
            return Ok(());
        }
        found.extend(matches);
        out.record(
            &columns.json(&row),
            format_args!("{} {} {row}", row.table(), row.id()),
        )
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

/// The field that `--pool-id` searches. `--object-id` searches every other field with an object ID.
const POOL_FIELD: &str = "storage_pool_id";

/// Whether the input is a database, and the IDs can only be keys of the tables that are searched.
fn can_look_up(args: &GetArgs) -> bool {
    let Ids {
        objects,
        blobs,
        pools,
    } = &args.ids;
    let may_match = |field: &FieldSpec| {
        let is_blob_id = field.kind == FieldKind::Blob;
        let is_object_id = field.kind == FieldKind::Object && field.name != POOL_FIELD;
        (is_blob_id && !blobs.is_empty()) || (is_object_id && !objects.is_empty())
    };

    let tables = &args.filter.tables;
    let searched = AnyTable::all().filter(|table| tables.is_empty() || tables.contains(table));
    let mut fields = searched.flat_map(|table| table.section().variants().flatten());
    matches!(args.source, InputPath::Database(_)) && pools.is_empty() && !fields.any(may_match)
}

/// Passes the rows whose keys are among `ids` to `on_row`.
fn look_up(
    database: &Input,
    ids: &Ids,
    mut on_row: impl FnMut(AnyRow) -> Result<()>,
) -> Result<()> {
    let mut seen = BTreeSet::new();
    let mut object_keys = ids.objects.clone();
    object_keys.retain(|key| seen.insert(*key));
    // The bytes of a blob ID are the key of its mark.
    let blobs: BTreeSet<&BlobId> = ids.blobs.iter().collect();
    let blob_keys: Vec<ObjectId> = blobs
        .iter()
        .map(|id| ObjectId::new(*id.as_bytes()))
        .collect();

    for table in AnyTable::all() {
        let keys = if table == AnyTable::Marks {
            &blob_keys
        } else {
            &object_keys
        };
        for key in keys {
            if let Some(row) = database.row(table, key)? {
                on_row(row)?;
            }
        }
    }
    Ok(())
}

/// Passes every row to `on_row`, and returns the header of the input.
fn scan(input: &mut Input, mut on_row: impl FnMut(AnyRow) -> Result<()>) -> Result<Header> {
    let mut rows = FallibleCallback::of_items(|item| match AnyRow::of(&item) {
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
    fn matching(&self, row: &AnyRow) -> Vec<String> {
        let mut objects = Vec::new();
        let mut blobs = Vec::new();
        let mut note = |name: &str, data: FieldData| {
            if let FieldData::Object(id) = data
                && name != POOL_FIELD
                && self.objects.contains(&id)
            {
                objects.push(id);
            }
            if let FieldData::Blob(id) = data
                && self.blobs.contains(&id)
            {
                blobs.push(id);
            }
        };
        note("key", row.id());
        row.for_each_field(note);

        let pool = row.pool_id().filter(|pool| self.pools.contains(pool));
        names(&objects, &blobs, &pool)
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
