//! `publish`: puts a snapshot, and what proves it, where other machines can fetch it.

mod node;
mod plan;

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::{env, fs};

use clap::builder::ArgPredicate;
use clap::{Args, ValueHint};
use serde::Serialize;
use snapshot_file::filesystem::{parent, require_writable_dir};
use snapshot_file::naming::invalid_blobs_path;
use snapshot_format::{BlobId, Epoch, InvalidBlobs};
use snapshot_transport::{
    CATALOG, Enclosures, Files, Location, Options, Origin, Parcel, Published, Sent, Snapshot,
    Store, StoreError, Url, foreign_blobs, publish_with, store_blob,
};
use snapshot_trust::{BlobMetadata, Certificate, InvalidBlobsCertificate, ShardCount};

use crate::args::positive;
use crate::error::{CliError, Result, with_exit_codes};
use crate::hint::quoted_path;
use crate::input::{
    Blob, CertificateArgs, ListReport, Source, Summary, location, mismatch, note_delay, read_list,
    require_whole, shards, with_store, writing_command,
};
use crate::output::{Escaped, Output, SnapshotReport, bytes, joined, replace_if, require_outside};
use crate::{interrupt, mount};

pub(crate) const HELP: &str = with_exit_codes!(
    "The snapshot is verified first. It is then uploaded with its blob metadata, certificate and list of invalid blobs, and ",
    "the store's catalog.json is updated. Files that the store already has are skipped, so an interrupted command can be run again.\n",
    "\n",
    "With --config, the node's newest snapshot and its list are published while the node runs. If the store is up to date, ",
    "the node's snapshot is not read, and the store's copy is verified once a day. After a repair, the restored ",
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
    file: Option<Source>,
    /// The node's walrus-node.yaml, in place of FILE: publish the node's newest snapshot
    #[arg(
        long, value_name = "FILE", value_hint = ValueHint::FilePath,
        conflicts_with_all = ["file", "invalid_blobs", "epochs", "CertificateArgs"]
    )]
    config: Option<PathBuf>,
    /// List of invalid blobs to publish with a version 1 snapshot [default: the list next to the snapshot, if any]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    invalid_blobs: Option<PathBuf>,
    /// Where to publish; repeat for more locations
    #[arg(long, value_name = "LOCATION", required = true, value_parser = location())]
    to: Vec<Location>,
    /// Number of shards of the Walrus network, on which blob IDs depend; --config reads it from the chain
    #[arg(
        long, value_name = "N", default_value = "1000", value_parser = shards(), conflicts_with = "certificate",
        default_value_if("config", ArgPredicate::IsPresent, None)
    )]
    n_shards: Option<ShardCount>,
    /// Number of Walrus epochs for which a publisher stores the snapshot
    #[arg(long, value_name = "N", default_value = "2", value_parser = positive::<NonZeroU32>)]
    epochs: NonZeroU32,
    /// Replace a different snapshot, list or certificate of the same epoch
    #[arg(long, short)]
    force: bool,
    /// Print what would be sent, without sending it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    certificates: CertificateArgs,
}

#[derive(Debug, Serialize)]
struct PublishReport {
    dry_run: bool,
    #[serde(flatten)]
    snapshot: SnapshotReport,
    blob_id: BlobId,
    n_shards: u16,
    invalid_blobs: Option<ListReport>,
    locations: Vec<LocationReport>,
}

#[derive(Debug, Default, Serialize)]
struct LocationReport {
    location: String,
    /// What was not there yet; `null` if it could not be published.
    sent: Option<Vec<Sent>>,
    replaced: Option<BlobId>,
    error: Option<String>,
}

pub(crate) fn run(args: &PublishArgs, out: &mut Output) -> Result<()> {
    if let Some(config) = &args.config {
        return node::run(args, config, out);
    }
    let file = args.file.as_ref().expect("clap requires it or --config");
    let publishers: BTreeSet<_> = (args.to.iter())
        .filter_map(|it| match it {
            Location::Walrus(url) => Some(url.origin().ascii_serialization()),
            _ => None,
        })
        .collect();
    if publishers.len() > 1
        && env::var_os("WALRUS_PUBLISHER_TOKEN").is_some_and(|it| !it.is_empty())
    {
        return Err(CliError::usage(
            "WALRUS_PUBLISHER_TOKEN would be sent to several publishers: run `publish` once for each, with its own token",
        ));
    }
    let (certificate, claim) = args.certificates.read(out)?.unzip();
    let shards = claim.as_ref().map(|claim| claim.shards).or(args.n_shards);
    let shards = shards.expect("it has a default without --config");
    let mut publication = Publication::read(args, file, shards, out)?;
    let summary = publication.summary;
    if let Some(claim) = claim {
        out.require_expected(claim.differences(&file.name(), &summary, &publication.metadata))?;
    }
    if summary.header.event_cursor().event_id.is_none() {
        out.warn("no node can resume from this snapshot, as it has no event cursor: publish the file that your node wrote");
    }
    publication.certificate = certificate;
    publication.list = args.list(&summary, out)?;
    publication.warn_of_foreign_list(out)?;
    publication.introduce(out)?;
    interrupt::clean_up_on_signals();
    let mut locations = Vec::new();
    for location in &args.to {
        locations.push(args.report(location, publication.send(location, out), out)?);
    }
    out.json_result(&PublishReport {
        dry_run: args.dry_run,
        snapshot: (&summary).into(),
        blob_id: publication.metadata.blob_id(),
        n_shards: shards.get(),
        invalid_blobs: publication.list.as_ref().map(|it| (&it.0).into()),
        locations,
    })
}

/// Rejects a store whose disk is not mounted: the files would fill another disk, and vanish when
/// the disk is mounted.
fn require_mounted(location: &Location) -> Result<()> {
    if let Location::Directory(store) = location
        && let Some(point) = mount::missing(store)
    {
        let cause = format!(
            "{} is listed in /etc/fstab, but is not mounted",
            point.display()
        );
        return Err(CliError::new("transport", cause)
            .context(format_args!("cannot publish to {location}"))
            .advise(mount::advice(&point)));
    }
    Ok(())
}

fn describe_sent(sent: &[Sent], dry_run: bool) -> String {
    if sent.is_empty() {
        return "already up to date".to_owned();
    }
    let names = joined(sent.iter().map(|file| &file.name), ", ");
    let size = sent.iter().filter_map(|file| file.size).sum();
    let verb = if dry_run { "would send" } else { "sent" };
    format!("{verb} {names} ({})", bytes(size))
}

/// The first directory on the way to a store that is closed to all but its owner, as if it was made under a strict umask,
/// and the commands that open the whole way.
fn closed(store: &Path) -> Option<(PathBuf, String)> {
    let (store, mut first, mut commands) = (store.canonicalize().ok()?, None, Vec::new());
    for directory in store.ancestors() {
        let (change, needed) = match directory == store {
            true => ("-R a+rX", 0o5),
            false => ("o+x", 0o1),
        };
        let Ok(metadata) = fs::metadata(directory) else {
            continue;
        };
        // A group with the number of the owner is his own, as Debian makes them. Any other may be that of the web server.
        let is_shared = metadata.gid() != metadata.uid();
        let group = if is_shared { metadata.mode() >> 3 } else { 0 };
        if group & needed != needed && metadata.mode() & needed != needed {
            commands.push(format!("chmod {change} {}", quoted_path(directory)));
            first = Some(directory.to_path_buf());
        }
    }
    Some((first?, commands.join(" && ")))
}

type CertifiedList = (InvalidBlobs, Option<InvalidBlobsCertificate>);

impl PublishArgs {
    /// Prints the result for one location. A failure there does not stop the others.
    fn report(
        &self,
        location: &Location,
        published: Result<Published>,
        out: &mut Output,
    ) -> Result<LocationReport> {
        let mut report = LocationReport {
            location: location.to_string(),
            ..LocationReport::default()
        };
        match published {
            Ok(published) => {
                if let Location::Directory(directory) = location
                    && let Some((closed, command)) = closed(directory)
                {
                    out.warn(format_args!(
                        "only its owner can read {}, so a web server cannot serve it: run `{command}`",
                        Escaped(closed.display())
                    ));
                }
                let sent = describe_sent(&published.sent, self.dry_run);
                out.line(format_args!("{}: {sent}", Escaped(location)))?;
                report.sent = Some(published.sent);
                report.replaced = published.replaced;
            }
            Err(error) if interrupt::signal_behind(&error).is_some() => return Err(error),
            Err(error) => report.error = Some(out.failed(&error)),
        }
        Ok(report)
    }

    /// The command that writes the list of invalid blobs, and the option that `publish` then needs.
    fn list_command(&self, epoch: Epoch) -> (String, String) {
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

    fn list(&self, snapshot: &Summary, out: &mut Output) -> Result<Option<CertifiedList>> {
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
                    "there is no list of invalid blobs next to the snapshot, and a restore needs one: create it with `{command}`, then \
                     publish again{option}"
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

struct Publication<'a> {
    args: &'a PublishArgs,
    summary: Summary,
    blob: Blob,
    metadata: BlobMetadata,
    certificate: Option<Certificate>,
    list: Option<CertifiedList>,
    /// With --config, the node's ID and its file.
    origin: Option<(String, Origin)>,
}

impl<'a> Publication<'a> {
    /// Verifies and encodes a snapshot.
    fn read(
        args: &'a PublishArgs,
        source: &Source,
        shards: ShardCount,
        out: &Output,
    ) -> Result<Self> {
        let mut blob = Blob::open(source, shards, out.meter())?;
        let summary = blob.verify(out.meter())?;
        require_whole(&summary.header, &source.name())?;
        Ok(Self {
            args,
            summary,
            metadata: blob.encode(shards, out.meter())?,
            blob,
            certificate: None,
            list: None,
            origin: None,
        })
    }

    fn epoch(&self) -> Epoch {
        self.summary.header.epoch()
    }

    fn introduce(&self, out: &mut Output) -> Result<()> {
        let (name, blob_id) = (self.blob.source.name(), self.metadata.blob_id());
        let (name, epoch) = (Escaped(name), self.epoch());
        out.line(format_args!("{name}: epoch {epoch}, blob ID {blob_id}"))
    }

    fn warn_of_foreign_list(&self, out: &mut Output) -> Result<()> {
        let Some((list, _)) = &self.list else {
            return Ok(());
        };
        let foreign =
            (out.meter()).stages(|progress| foreign_blobs(list, &self.blob.file, progress));
        let foreign = foreign.map_err(|error| self.blob.source.unreadable(error))?;
        if let Some(first) = foreign.first() {
            let (command, option) = self.args.list_command(self.epoch());
            out.warn(format_args!(
                "the list of invalid blobs belongs to another network or snapshot: this snapshot has no certified object for {} of \
                 its {} blobs (first: {first}); run `{command} --force`, then publish again{option}",
                foreign.len(),
                list.blobs().len()
            ));
        }
        Ok(())
    }

    fn send(&self, location: &Location, out: &mut Output) -> Result<Published> {
        require_mounted(location)?;
        let (higher, published) = match location {
            Location::Walrus(publisher) => (None, self.store_on_walrus(publisher, out)?),
            location => with_store(location, out, |store| {
                let catalog = store.catalog()?;
                let higher = catalog.ahead_of(self.epoch(), self.metadata.blob_id());
                Ok((higher, self.publish(store)?))
            })?,
        };
        if let Some(higher) = higher {
            out.warn(format_args!(
                "{} already has the higher epoch {higher}: if the network was reset, publish to a new, empty store",
                Escaped(location)
            ));
        }
        // The snapshot was verified before it was sent: a change in between would have gone out unverified.
        self.blob.require_unchanged()?;
        let lacks_list = self.list.is_none() && !self.summary.version.has_marks();
        if let Some(replaced) = published.replaced
            && (lacks_list || self.certificate.is_none())
            && self.args.config.is_none()
        {
            out.warn(format_args!(
                "any certificate and list of invalid blobs of the replaced snapshot {replaced} are removed too: publish new \
                 ones with --certificate and --invalid-blobs"
            ));
        }
        Ok(published)
    }

    /// What a store without this epoch would get.
    fn all_files(&self) -> Published {
        let files = Files::of(self.epoch());
        let file = |name: &str, size: Option<usize>| Sent {
            name: name.to_owned(),
            size: size.map(|size| size as u64),
        };

        let mut sent = vec![
            file(&files.snapshot, Some(self.metadata.length() as usize)),
            file(&files.metadata, Some(self.metadata.to_bytes().len())),
        ];
        if let Some((list, _)) = &self.list {
            sent.push(file(&files.list, Some(list.encode().len())));
        }
        sent.push(file(CATALOG, None));
        Published {
            sent,
            replaced: None,
        }
    }

    fn publish(&self, store: &dyn Store) -> Result<Published, StoreError> {
        let parcel = Parcel {
            epoch: self.epoch(),
            snapshot: &self.blob.file,
            metadata: &self.metadata,
            certificate: self.certificate.as_ref(),
        };
        let options = Options {
            replace: replace_if(self.args.force),
            dry_run: self.args.dry_run,
        };

        let mut enclosures = Enclosures::default();
        if let Some((list, certificate)) = &self.list {
            enclosures.list = Some(list);
            enclosures.list_certificate = certificate.as_ref();
        }
        if let Some((node, origin)) = &self.origin {
            enclosures.origin = Some((node, *origin));
        }
        publish_with(store, &parcel, enclosures, options)
    }

    fn store_on_walrus(&self, publisher: &Url, out: &Output) -> Result<Published> {
        let (blob_id, size) = (self.metadata.blob_id(), self.metadata.length());
        let mut published = Published {
            sent: vec![Sent {
                name: blob_id.to_string(),
                size: Some(size),
            }],
            replaced: None,
        };
        if self.args.dry_run {
            return Ok(published);
        }
        let snapshot = Snapshot {
            file: &self.blob.file,
            size,
            blob_id,
        };
        let (epochs, on_delay) = (self.args.epochs, note_delay(out));
        let stored = (out.meter())
            .stages(|progress| store_blob(publisher, &snapshot, epochs, progress, &on_delay))?;
        if let Some(end) = stored.end_epoch {
            out.note(format_args!("Walrus stores the snapshot until epoch {end}"));
        }
        if !stored.is_new {
            published.sent.clear();
        }
        Ok(published)
    }
}
