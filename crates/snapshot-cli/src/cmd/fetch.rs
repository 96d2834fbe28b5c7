//! `fetch`: gets a snapshot from mirrors that nobody has to trust.

use std::fmt::{self, Display, Formatter};

use clap::Args;
use serde::Serialize;
use serde_json::json;
use snapshot_file::compression::is_named_compressed;
use snapshot_file::naming::invalid_blobs_path;
use snapshot_file::publish::{AtomicFile, Destination as Kind};
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::{Found, fetch};

use super::fetching::FetchingArgs;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{ListReport, Proof, Summary, read_list, writing_command_of};
use crate::interrupt;
use crate::output::{Content, Destination, Escaped, ForceArg, Output, SnapshotReport, warn_of};
use crate::recovery::{ListSearch, Mirrors, require_resumable};

pub(crate) const HELP: &str = with_exit_codes!(
    "No mirror is trusted: every byte is checked against a blob ID from the chain, from a majority \
     of peers, from the ",
    "command line or from the certificate next to the snapshot. A mirror that sends wrong bytes is \
     dropped and named, and the others continue.\n",
    "\n",
    "The download goes to OUTPUT.part until it is complete. After an interruption, the same \
     command verifies that file and resumes. Exit code 1 means that the downloaded data is wrong. \
     Exit code 3 means that the download failed: retry ",
    "later, or use another mirror.\n",
    "\n",
    "A restore of a version 1 snapshot also needs the list of invalid blobs. If a mirror has the \
     list, it is written next ",
    "to the snapshot as NAME.invalid-blobs. A version 2 snapshot needs no list.\n",
    "\n",
    "Mirrors are directories, http://, https://, s3://, gs:// and az:// URLs that `publish` wrote \
     to, and Walrus ",
    "aggregators, as walrus+https://aggregator.example.com. Buckets take credentials from the \
     environment.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot fetch --peer https://b.example.com \\\n",
    "      --peer https://c.example.com -o snapshot.bin\n",
    "  blob-snapshot fetch --certified --network testnet -o snapshot.bin\n",
    "  blob-snapshot fetch --from https://a.example.com --from s3://b/snapshots \\\n",
    "      --committee committee.json -o snapshot.bin\n",
    "  blob-snapshot fetch --from https://a.example.com -o snapshot.bin \\\n",
    "      --expect-blob-id M4hsZGQ1oCktdzegB6HnI6Mi28S2nqOPHxK-W7_4BUk"
);

#[derive(Debug, Args)]
pub(crate) struct FetchArgs {
    /// Output file
    #[arg(long, short, value_name = "FILE")]
    output: Destination,
    #[command(flatten)]
    force: ForceArg,
    /// Find the snapshot and check its proof, but do not download it
    #[arg(long)]
    dry_run: bool,
    /// Index of the first event that the node can still fetch; older snapshots are not used
    #[arg(long, value_name = "INDEX")]
    first_available_event: Option<u64>,
    /// Expected digest of the list of invalid blobs, 64 hex digits
    #[arg(long, value_name = "HEX")]
    expect_invalid_blobs: Option<InvalidBlobsDigest>,
    #[command(flatten)]
    fetching: FetchingArgs,
}

#[derive(Debug, Serialize)]
struct FetchReport {
    dry_run: bool,
    #[serde(flatten)]
    snapshot: SnapshotReport,
    blob_id: BlobId,
    proof: Proof,
    /// Shards whose nodes signed the certificate.
    signed: Option<u16>,
    /// The peers whose word is the proof.
    peers: Vec<String>,
    #[serde(skip)]
    origin: String,
    output: String,
    resumed_bytes: u64,
    sources: Vec<Share>,
    /// `null` if no mirror has it, or the snapshot needs none.
    invalid_blobs: Option<FetchedList>,
}

#[derive(Debug, Serialize)]
struct FetchedList {
    #[serde(flatten)]
    list: ListReport,
    signed: Option<u16>,
    output: String,
}

#[derive(Debug, Serialize)]
struct Share {
    source: String,
    bytes: u64,
}

impl Display for FetchReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.snapshot)?;
        writeln!(f, "blob ID {} ({})", self.blob_id, self.origin)?;
        for Share { source, bytes } in &self.sources {
            writeln!(f, "  {bytes:>12} bytes from {}", Escaped(source))?;
        }
        if self.resumed_bytes > 0 {
            let bytes = self.resumed_bytes;
            writeln!(f, "  {bytes:>12} bytes were already downloaded")?;
        }
        let (output, size) = (Escaped(&self.output), self.snapshot.size);
        write!(f, "wrote {output}: {size} bytes")?;
        let Some(fetched) = &self.invalid_blobs else {
            return Ok(());
        };
        write!(f, "\n{}", fetched.list)?;
        if let Some(weight) = fetched.signed {
            write!(f, ", certified by the nodes of {weight} shards")?;
        }
        write!(f, "\nwrote {}", Escaped(&fetched.output))
    }
}

fn origin(mirrors: &Mirrors, found: &Found) -> String {
    match (found.signed, mirrors.proof_of(found)) {
        (Some(weight), _) => format!("certified by the nodes of {weight} shards"),
        (_, Proof::Chain) => "certified on chain".to_owned(),
        (_, Proof::Peers) => format!("listed by {}", mirrors.describe_peers(found)),
        _ => "as expected".to_owned(),
    }
}

pub(crate) fn run(args: &FetchArgs, out: &mut Output) -> Result<()> {
    let (output, fetching) = (&args.output.path, &args.fetching);
    let is_special = matches!(args.output.kind, Some(Kind::Stdout | Kind::Special));
    if is_special || is_named_compressed(output) {
        // A snapshot is fetched in parts, in any order, which neither a stream nor a compressed
        // file allows.
        return Err(CliError::usage(format!(
            "{} is not an uncompressed regular file, which a download requires: choose another \
             --output",
            output.display()
        )));
    }
    args.output.prepare(Content::Snapshot, &[], out)?;
    require_resumable(output)?;
    if args.dry_run && !output.exists() {
        // The file has no name, and vanishes again.
        AtomicFile::create(output, args.force.replace)?;
    }
    let mirrors = &fetching.mirrors(args.first_available_event, None, out)?;
    if args.dry_run {
        let found = out.reporting(|it| {
            mirrors
                .find(it)
                .inspect(|found| mirrors.warn_of_peers(found, it))
        })?;
        let (epoch, size, blob_id) = (found.header.epoch(), found.size, found.blob_id);
        out.line(format_args!(
            "would fetch the snapshot of epoch {epoch}, {size} bytes, blob ID {blob_id} ({})",
            origin(mirrors, &found)
        ))?;
        return out.json_result(&json!({
            "dry_run": true,
            "epoch": epoch,
            "size": size,
            "blob_id": blob_id,
            "signed": found.signed,
        }));
    }
    let name = output.display().to_string();
    out.if_interrupted(format_args!(
        "interrupted: the partial download is in {name}.part; run the same command to resume"
    ));
    let (replace, progress) = (args.force.replace, &interrupt::cancellable_progress());
    let fetched = out.reporting(|reporter| {
        let fetched = mirrors.run(reporter, progress, |on_event| {
            fetch(&mirrors.options(), output, replace, progress, on_event)
        })?;
        mirrors.warn_of_peers(&fetched.found, reporter);
        Ok(fetched)
    })?;
    out.completed(format_args!(
        "{name} is complete; only its summary could not be printed"
    ));
    warn_of(&fetched.warnings, out);
    let found = fetched.found;
    let invalid_blobs = if found.version.has_marks() && args.expect_invalid_blobs.is_none() {
        None
    } else {
        args.list(mirrors, found.header.epoch(), out)?
    };
    let sources = fetched.sources.into_iter();
    out.result(&FetchReport {
        dry_run: false,
        snapshot: (&Summary::new(fetched.summary, found.version, fetched.marks)).into(),
        blob_id: found.blob_id,
        proof: mirrors.proof_of(&found),
        peers: mirrors.trusted_peers(&found),
        origin: origin(mirrors, &found),
        signed: found.signed,
        output: name,
        resumed_bytes: fetched.resumed,
        sources: sources
            .map(|(source, bytes)| Share { source, bytes })
            .collect(),
        invalid_blobs,
    })
}

impl FetchArgs {
    /// Writes the list of invalid blobs beside the snapshot. That there is none is a warning,
    /// unless one was expected.
    fn list(
        &self,
        mirrors: &Mirrors,
        epoch: Epoch,
        out: &mut Output,
    ) -> Result<Option<FetchedList>> {
        let expected = self.expect_invalid_blobs;
        let search: ListSearch =
            out.reporting(|reporter| mirrors.list(epoch, expected, Vec::new, reporter))?;
        let fetched = match search.found {
            Ok(fetched) => fetched,
            Err(cause) => {
                out.warn(format_args!(
                    "{cause}, and a restored node may never become active without it: create it on \
                     a healthy node with `{}`",
                    writing_command_of(epoch)
                ));
                return Ok(None);
            }
        };
        if !fetched.is_verified {
            out.warn(
                "the list of invalid blobs is unverified: before a restore, compare its digest \
                 with operators you trust",
            );
        }
        let output = Destination::of(invalid_blobs_path(&self.output.path));
        let is_there = read_list(&output.path).is_ok_and(|there| there == fetched.list);
        if !is_there {
            let written = output.write_whole(&fetched.list.encode(), self.force, out);
            let snapshot = self.output.path.display();
            written.map_err(|error| {
                error.context(format_args!(
                    "{snapshot} is complete, but its list of invalid blobs could not be written"
                ))
            })?;
        }
        Ok(Some(FetchedList {
            list: (&fetched.list).into(),
            signed: fetched.signed,
            output: output.path.display().to_string(),
        }))
    }
}
