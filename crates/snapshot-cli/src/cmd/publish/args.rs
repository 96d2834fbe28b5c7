//! The options of `publish`, and the list of invalid blobs that they name.

use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use clap::builder::ArgPredicate;
use clap::{Args, ValueHint};
use snapshot_file::filesystem::{parent, require_writable_dir};
use snapshot_file::naming::invalid_blobs_path;
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::Location;
use snapshot_trust::{InvalidBlobsCertificate, ShardCount};

use crate::args::positive;
use crate::error::{Result, with_exit_codes};
use crate::hint::quoted_path;
use crate::input::{
    CertificateArgs, Source, Summary, location, mismatch, read_list, shards, writing_command,
};
use crate::output::{Output, require_outside};

pub(crate) const HELP: &str = with_exit_codes!(
    "The snapshot is verified first. It is then uploaded with its blob metadata, certificate and \
     list of invalid blobs, and ",
    "the store's catalog.json is updated. Files that the store already has are skipped, so an \
     interrupted command can be run again.\n",
    "\n",
    "With --config, the node's newest snapshot and its list are published while the node runs. If \
     the store is up to date, ",
    "the node's snapshot is not read, and the store's copy is verified once a day. After a repair, \
     the restored ",
    "snapshot replaces the snapshots of the old tables.\n",
    "\n",
    "LOCATION is one of:\n",
    "  DIRECTORY                      an existing directory, for a web server to serve\n",
    "  s3://BUCKET/PREFIX             also gs:// and az://; credentials and settings such as\n",
    "                                 AWS_ENDPOINT_URL come from the environment\n",
    "  walrus+https://PUBLISHER       a Walrus publisher; stores only the snapshot\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot publish --config /opt/walrus/config/walrus-node.yaml \\\n",
    "      --to /srv/snapshots\n",
    "  blob-snapshot publish snapshot_epoch_11.bin --to /srv/snapshots \\\n",
    "      --certificate certificate.json\n",
    "  blob-snapshot publish snapshot_epoch_11.bin --to s3://snapshots/mainnet \\\n",
    "      --to walrus+https://publisher.example.com --epochs 5"
);

#[derive(Debug, Args)]
#[command(
    override_usage = "blob-snapshot publish [OPTIONS] --to <LOCATION> <FILE|--config <FILE>>"
)]
pub(crate) struct PublishArgs {
    /// Snapshot file; use - for standard input
    #[arg(value_name = "FILE", value_hint = ValueHint::AnyPath, required_unless_present = "config")]
    pub(super) file: Option<Source>,
    /// The node's walrus-node.yaml, in place of FILE: publish the node's newest snapshot
    #[arg(
        long, value_name = "FILE", value_hint = ValueHint::FilePath,
        conflicts_with_all = ["file", "invalid_blobs", "epochs", "CertificateArgs"]
    )]
    pub(super) config: Option<PathBuf>,
    /// List of invalid blobs to publish with a version 1 snapshot [default: the list next to the
    /// snapshot, if any]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    invalid_blobs: Option<PathBuf>,
    /// Where to publish; repeat for more locations
    #[arg(long, value_name = "LOCATION", required = true, value_parser = location())]
    pub(super) to: Vec<Location>,
    /// Number of shards of the Walrus network, on which blob IDs depend; --config reads it from the
    /// chain
    #[arg(
        long, value_name = "N", default_value = "1000", value_parser = shards(),
        conflicts_with = "certificate",
        default_value_if("config", ArgPredicate::IsPresent, None)
    )]
    pub(super) n_shards: Option<ShardCount>,
    /// Number of Walrus epochs for which a publisher stores the snapshot
    #[arg(long, value_name = "N", default_value = "2", value_parser = positive::<NonZeroU32>)]
    pub(super) epochs: NonZeroU32,
    /// Replace a different snapshot, list or certificate of the same epoch
    #[arg(long, short)]
    pub(super) force: bool,
    /// Print what would be sent, without sending it
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) certificates: CertificateArgs,
}

pub(super) type CertifiedList = (InvalidBlobs, Option<InvalidBlobsCertificate>);

impl PublishArgs {
    /// The command that writes the list of invalid blobs, and the option that `publish` then needs.
    pub(super) fn list_command(&self, epoch: Epoch) -> (String, String) {
        let usual = PathBuf::from(format!("snapshot_epoch_{epoch}.bin"));
        let snapshot = match &self.file {
            Some(Source::File(snapshot)) => snapshot,
            _ => &usual,
        };
        let directory = parent(snapshot).canonicalize().unwrap_or_default();
        let is_database = |dir: &&Path| dir.join("CURRENT").is_file();
        let db = directory.ancestors().find(is_database);
        // Nothing is written inside a database, where a node keeps its snapshots.
        let is_usable = require_outside(snapshot, &directory, "").is_ok()
            && require_writable_dir(&directory).is_ok();
        let next_to_it = invalid_blobs_path(snapshot);
        let list = match &self.invalid_blobs {
            Some(list) => list.clone(),
            None if is_usable => next_to_it.clone(),
            None => invalid_blobs_path(&usual),
        };
        let option =
            (list != next_to_it).then(|| format!(" with --invalid-blobs {}", quoted_path(&list)));
        let command = writing_command(db.unwrap_or("/path/to/db".as_ref()), snapshot, &list);
        (command, option.unwrap_or_default())
    }

    pub(super) fn list(
        &self,
        snapshot: &Summary,
        out: &mut Output,
    ) -> Result<Option<CertifiedList>> {
        let epoch = snapshot.header.epoch();
        let needs_list = !snapshot.version.has_marks();
        let beside = match &self.file {
            Some(Source::File(snapshot)) if needs_list => {
                Some(invalid_blobs_path(snapshot)).filter(|it| it.exists())
            }
            _ => None,
        };
        let Some(path) = self.invalid_blobs.clone().or(beside) else {
            if needs_list {
                let (command, option) = self.list_command(epoch);
                out.note(format_args!(
                    "there is no list of invalid blobs next to the snapshot, and a restore needs \
                     one: create it with `{command}`, then publish again{option}"
                ));
            }
            // A certificate without a list is an error.
            return self.certificates.read_for_list("", None, out).map(|_| None);
        };
        let (list, name) = (read_list(&path)?, path.display().to_string());
        out.require_expected(mismatch(&name, "epoch", Some(epoch), list.epoch()))?;
        let certificate = self.certificates.read_for_list(&name, Some(&list), out)?;
        Ok(Some((list, certificate)))
    }
}
