//! `blob-id` for a checkpoint: recreates the snapshot that the checkpoint's node writes, byte for
//! byte, so that it has the blob ID that the node votes for.

use std::path::Path;

use snapshot_file::{Hashing, Unit};
use snapshot_format::Framing;
use snapshot_trust::ShardCount;

use crate::advice::hint::{blob_id_command, quoted_path};
use crate::advice::verbatim::suggested;
use crate::args::{OpenArgs, SNAPSHOTS};
use crate::error::{CliError, FailureKind, Result};
use crate::input::{
    Blob, Database, InputPath, Labels, Purpose, Request, WITHOUT_CURSOR, read_labels, resolve,
    temporary_file,
};
use crate::output::{Escaped, Output};

/// Writes the node's snapshot of the checkpoint `source` to an anonymous temporary file.
pub(super) fn snapshot_of(
    source: &InputPath,
    shards: ShardCount,
    out: &mut Output,
) -> Result<Blob> {
    let path = source.path();
    let request = Request {
        purpose: Purpose::WriteFile,
        prefers_counted: true,
        ..Request::default()
    };
    let resolved = resolve(read_labels(path, out)?, &request)?;
    let header = resolved.header;
    // Nodes write the counted framing, which needs the event cursor from the checkpoint's
    // `BOUNDARY` file. Without that cursor, `resolve` falls back to the sealed framing.
    if header.framing() != Framing::Counted {
        return Err(unknown_cursor(path, &resolved.labels, shards));
    }

    let database = Database::open(path, resolved, &OpenArgs::default(), out)?;
    let (file, dir) = temporary_file()?;
    let written = out.meter().during("serializing", Unit::Rows, |progress| {
        database.write(&header, &file, Some(&file), Hashing::File, progress)
    });
    match written {
        Ok(_) => Ok(Blob::of(source, file)),
        // The user has named no output, so report the failed write as a problem with TMPDIR.
        Err(error) if error.kind == FailureKind::Output => {
            Err(CliError::new(FailureKind::Scratch, error.cause)
                .context(format_args!(
                    "cannot write a temporary file in {}",
                    dir.display()
                ))
                .advise("set TMPDIR to a directory with room for the snapshot"))
        }
        Err(error) => Err(error),
    }
}

/// The error for a database whose event cursor at the boundary is unknown. It suggests a command in
/// which the user supplies the cursor.
fn unknown_cursor(path: &Path, labels: &Labels, shards: ShardCount) -> CliError {
    let epoch_option = if labels.epoch().is_some() {
        ""
    } else {
        " --epoch EPOCH"
    };
    let command = format!(
        "blob-snapshot create {} --framing counted{epoch_option} --event-tx-digest TX \
         --event-seq SEQ --next-event-index NEXT --output - | {}",
        quoted_path(path),
        blob_id_command(Path::new("-"), shards)
    );

    let message = format!(
        "{} is a database without a BOUNDARY file for its epoch, and the blob ID depends on the \
         event cursor in that file",
        Escaped(path.display())
    );
    CliError::new(FailureKind::Snapshot, message).advise(format!(
        "{WITHOUT_CURSOR}; for the blob ID, pass the file in the node's {SNAPSHOTS}, or `inspect` \
         any node's snapshot of that epoch for its event (TX:SEQ) and next event (NEXT), and \
         run {}",
        suggested(&command)
    ))
}
