//! `invalid-blobs`: writes the list of invalid blobs that a restored node needs with a version 1
//! snapshot.
//!
//! A *complete* list has every blob that was declared invalid before the list's epoch. The list of
//! a node that may not know them all is labeled *partial*.

mod args;
mod database;
mod printouts;

pub(crate) use self::args::InvalidBlobsArgs;
use crate::error::{Result, with_exit_codes};
use crate::input::{InputPath, ListReport};
use crate::output::{Content, DocumentReport, Escaped, Output};

pub(crate) const HELP: &str = with_exit_codes!(
    "The network can declare a blob invalid. A version 1 snapshot does not record this, so a \
     restore needs this list: pass it to `restore --invalid-blobs`. A version 2 snapshot needs no \
     list.\n",
    "\n",
    "The list has every blob that was declared invalid before the epoch, and the node can keep \
     running. Every healthy node that has reached the epoch writes the same file: compare the \
     files with `digest`.\n",
    "\n",
    "Other operators do not need this program. In place of a database, pass the outputs of \
     `walrus-node db-tool` on two of their nodes, and the snapshot of those nodes \
     (docs/recovery.md, \"Recover without peers\"). One output gives only a partial list. If the \
     outputs have different marks, or do not fit the snapshot, the exit code is 1.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot invalid-blobs /opt/walrus/db --epoch 11 \\\n",
    "      --output snapshot_epoch_11.invalid-blobs\n",
    "  blob-snapshot invalid-blobs /opt/walrus/db \\\n",
    "      --snapshot snapshot_epoch_11.bin --output snapshot_epoch_11.invalid-blobs\n",
    "  blob-snapshot invalid-blobs marks-1.txt marks-2.txt \\\n",
    "      --snapshot snapshot_epoch_11.bin --output snapshot_epoch_11.invalid-blobs"
);

pub(crate) fn run(args: &InvalidBlobsArgs, out: &mut Output) -> Result<()> {
    let first = InputPath::of(args.db.path().to_path_buf());
    let second = args.second.clone().map(InputPath::of);
    let mut inputs = vec![first.clone()];
    inputs.extend(second.clone());
    inputs.extend(args.snapshot.clone().map(InputPath::of));
    args.output
        .prepare(Content::InvalidBlobs, args.force, &inputs, out)?;

    // A single path that does not exist counts as a database, whose errors have advice for that.
    let is_text = second.is_some() || first.is_stream() || first.path().is_file();
    let list = if is_text {
        printouts::list(&first, second.as_ref(), args.snapshot.as_deref(), out)?
    } else {
        database::list(args, out)?
    };

    args.output.write_whole(&list.encode(), args.force, out)?;
    let output = args.output.file().map(|path| path.display().to_string());
    let output_name = output.as_deref().unwrap_or("standard output");
    let content = &ListReport::from(&list);
    out.line(format_args!("{content}\nwrote {}", Escaped(output_name)))?;
    out.json_result(&DocumentReport { content, output })
}
