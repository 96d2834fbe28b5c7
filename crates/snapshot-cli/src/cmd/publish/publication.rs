//! Sends a verified snapshot to a *location*: a store, or a Walrus publisher, which is a service
//! that stores the file as a blob on Walrus.
//!
//! A store also gets the blob's metadata and, if there are any, the snapshot's certificate and its
//! list of invalid blobs. The store's *catalog* is the file that lists its snapshots.

use snapshot_format::Epoch;
use snapshot_transport::{
    CATALOG, Enclosures, Files, Location, Options, Origin, Parcel, Published, Sent, Snapshot,
    Store, StoreError, Url, foreign_blobs, publish_with, store_blob,
};
use snapshot_trust::{BlobMetadata, Certificate, ShardCount};

use super::args::PublishArgs;
use super::list::{CertifiedList, ListAdvice};
use crate::advice::hint::advice_on_mounting;
use crate::advice::mount;
use crate::advice::verbatim::suggested;
use crate::error::{CliError, FailureKind, Result};
use crate::input::{
    Blob, InputPath, LIST_WITHOUT_THIS_PROGRAM, Summary, note_delay, require_whole, with_store,
    writing_command_for_other_node,
};
use crate::output::{Escaped, Output, replace_if};

/// A verified snapshot, and everything that is published with it.
pub(super) struct Publication<'a> {
    args: &'a PublishArgs,
    pub(super) summary: Summary,
    /// The open snapshot file.
    blob: Blob,
    pub(super) metadata: BlobMetadata,
    pub(super) certificate: Option<Certificate>,
    /// The list of invalid blobs, with the list's own certificate if it has one.
    pub(super) list: Option<CertifiedList>,
    /// Whether other files of this epoch in a store are replaced.
    pub(super) may_replace: bool,
    /// The key under which the catalog lists this node, and a description of the node's local file.
    /// `None` without `--config`.
    pub(super) origin: Option<(String, Origin)>,
}

impl<'a> Publication<'a> {
    /// Verifies a snapshot, and erasure-codes it to compute its metadata and blob ID.
    pub(super) fn read(
        args: &'a PublishArgs,
        source: &InputPath,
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
            may_replace: args.force,
            origin: None,
        })
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.summary.header.epoch()
    }

    /// Prints the snapshot's name, epoch and blob ID.
    pub(super) fn print_heading(&self, out: &mut Output) -> Result<()> {
        let name = Escaped(self.blob.source.name());
        let epoch = self.epoch();
        let blob_id = self.metadata.blob_id();
        out.line(format_args!("{name}: epoch {epoch}, blob ID {blob_id}"))
    }

    /// Warns if the list of invalid blobs names blobs that the snapshot does not have.
    pub(super) fn warn_of_foreign_list(&self, out: &mut Output) -> Result<()> {
        let Some(CertifiedList { list, .. }) = &self.list else {
            return Ok(());
        };
        let foreign = out
            .meter()
            .stages(|progress| foreign_blobs(list, &self.blob.file, progress))
            .map_err(|error| self.blob.source.unreadable(error))?;

        if let Some(first) = foreign.first() {
            let ListAdvice { command, option } = ListAdvice::new(self.args, self.epoch());
            out.warn(format_args!(
                "this snapshot has no certified object for {} of the {} blobs in the partial list \
                 of invalid blobs (first: {first}); if the list's node was restored without a \
                 complete list or has missed events, replace the list with the result of {} on \
                 another node; otherwise it is probably for another network or snapshot, so run \
                 {}; then publish again{option}; {LIST_WITHOUT_THIS_PROGRAM}",
                foreign.len(),
                list.blobs().len(),
                suggested(&writing_command_for_other_node(self.epoch())),
                suggested(&format!("{command} --force"))
            ));
        }
        Ok(())
    }

    pub(super) fn send(&self, location: &Location, out: &mut Output) -> Result<Published> {
        require_mounted(location)?;
        let published = match location {
            Location::Walrus(publisher) => self.store_on_walrus(publisher, out)?,
            store => self.send_to_store(store, out)?,
        };
        // If the file has changed since `read` verified it, unverified bytes may have been sent.
        self.blob.require_unchanged()?;

        let lacks_list = self.list.is_none() && !self.summary.version.has_marks();
        let lacks_list_or_certificate = lacks_list || self.certificate.is_none();
        let is_manual = self.args.config.is_none();
        if let Some(replaced) = published.replaced
            && lacks_list_or_certificate
            && is_manual
        {
            out.warn(format_args!(
                "any certificate and list of invalid blobs of the replaced snapshot {replaced} are \
                 removed too: publish new ones with --certificate and --invalid-blobs"
            ));
        }
        Ok(published)
    }

    fn send_to_store(&self, location: &Location, out: &mut Output) -> Result<Published> {
        let (higher_epoch, published) = with_store(location, out, |store| {
            let catalog = store.catalog()?;
            let higher_epoch = catalog.ahead_of(self.epoch(), self.metadata.blob_id());
            Ok((higher_epoch, self.publish(store)?))
        })?;

        if let Some(higher) = higher_epoch {
            out.warn(format_args!(
                "{} already has the higher epoch {higher}: that is normal after a rollback of the \
                 node's database; if the network was reset, publish to a new, empty store",
                Escaped(location)
            ));
        }
        Ok(published)
    }

    /// The files that would be sent to a store that has nothing of this epoch. Sends nothing.
    pub(super) fn all_files(&self) -> Published {
        let files = Files::of(self.epoch());
        let file = |name: &str, size: usize| Sent {
            name: name.to_owned(),
            size: Some(size as u64),
        };

        let mut sent = vec![
            file(&files.snapshot, self.metadata.length() as usize),
            file(&files.metadata, self.metadata.to_bytes().len()),
        ];
        if let Some(CertifiedList { list, .. }) = &self.list {
            sent.push(file(&files.list, list.encode().len()));
        }
        sent.push(Sent {
            name: CATALOG.to_owned(),
            size: None,
        });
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
            replace: replace_if(self.may_replace),
            dry_run: self.args.dry_run,
        };

        let mut enclosures = Enclosures::default();
        if let Some(CertifiedList { list, certificate }) = &self.list {
            enclosures.list = Some(list);
            enclosures.list_certificate = certificate.as_ref();
        }
        if let Some((node_key, origin)) = &self.origin {
            enclosures.origin = Some((node_key, *origin));
        }
        publish_with(store, &parcel, enclosures, options)
    }

    fn store_on_walrus(&self, publisher: &Url, out: &Output) -> Result<Published> {
        let blob_id = self.metadata.blob_id();
        let size = self.metadata.length();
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
        let on_delay = note_delay(out);
        let stored = out.meter().stages(|progress| {
            store_blob(publisher, &snapshot, self.args.epochs, progress, &on_delay)
        });
        let stored = stored.map_err(|error| CliError::publisher(error, self.metadata.shards()))?;

        if let Some(end) = stored.end_epoch {
            out.note(format_args!("Walrus stores the snapshot until epoch {end}"));
        }
        if !stored.is_new {
            published.sent.clear();
        }
        Ok(published)
    }
}

/// Rejects a store whose disk is not mounted: the files would fill another disk, and vanish when
/// the disk is mounted.
pub(super) fn require_mounted(location: &Location) -> Result<()> {
    if let Location::Directory(store) = location
        && let Some(mount_point) = mount::missing(store)
    {
        let cause = format!(
            "{} is listed in /etc/fstab, but is not mounted",
            mount_point.display()
        );
        return Err(CliError::new(FailureKind::Transport, cause)
            .context(format_args!("cannot publish to {location}"))
            .advise(advice_on_mounting(&mount_point)));
    }
    Ok(())
}
