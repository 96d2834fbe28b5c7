//! `publish`: uploads a snapshot to locations from which other machines can fetch it.
//!
//! This file implements `publish FILE`. The module `node` implements `publish --config`, which
//! finds a node's newest snapshot itself. Both send a [`Publication`] to each location: the
//! snapshot, its blob metadata, and optionally a certificate (the nodes' signatures) and a list of
//! invalid blobs.

mod args;
mod list;
mod node;
mod node_files;
mod node_position;
mod node_store;
mod plan;
mod publication;
mod report;

use std::collections::BTreeSet;
use std::env;

use serde::Serialize;
use snapshot_format::BlobId;
use snapshot_transport::Location;

pub(crate) use self::args::{HELP, PublishArgs};
use self::publication::Publication;
use self::report::{Activity, LocationReport, report};
use crate::error::{CliError, Result};
use crate::input::{ListReport, read_list};
use crate::interrupt;
use crate::output::{Output, SnapshotReport, require_outside_database};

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

pub(crate) fn run(args: &PublishArgs, out: &mut Output) -> Result<()> {
    for location in &args.to {
        if let Location::Directory(store) = location {
            require_outside_database(store, "--to")?;
        }
    }

    if let Some(config) = &args.config {
        return node::run(args, config, out);
    }
    let file = args.file.as_ref().expect("clap requires it or --config");
    require_one_publisher_for_token(&args.to)?;

    // A certificate comes with a requirement: the file must be the snapshot that was signed.
    let (certificate, requirement) = args.certificates.read(out)?.unzip();
    let shards = match &requirement {
        Some(requirement) => requirement.shards,
        None => args.n_shards.expect("it has a default without --config"),
    };

    // The list is read first, so that a wrong path fails before the slow encoding of the snapshot.
    let named_list = args.invalid_blobs.as_deref().map(read_list).transpose()?;
    let mut publication = Publication::read(args, file, shards, out)?;
    let summary = publication.summary;
    if let Some(requirement) = requirement {
        out.require_expected(requirement.differences(
            &file.name(),
            &summary,
            &publication.metadata,
        ))?;
    }
    if summary.header.event_cursor().event_id.is_none() {
        out.warn(
            "no node can resume from this snapshot, as it has no event cursor: publish the file \
             that your node wrote",
        );
    }

    publication.certificate = certificate;
    publication.list = list::read(args, named_list, &summary, out)?;
    publication.warn_of_foreign_list(out)?;

    publication.print_heading(out)?;
    interrupt::clean_up_on_signals();
    let mut locations = Vec::new();
    for location in &args.to {
        let published = publication.send(location, out);
        locations.push(report(location, published, Activity::of(args), out)?);
    }

    let sent_list = publication.list.as_ref();
    out.json_result(&PublishReport {
        dry_run: args.dry_run,
        snapshot: (&summary).into(),
        blob_id: publication.metadata.blob_id(),
        n_shards: shards.get(),
        invalid_blobs: sent_list.map(|sent| ListReport::from(&sent.list)),
        locations,
    })
}

/// Fails if the access token would be sent to more than one Walrus publisher (an HTTP service that
/// stores blobs on Walrus). One publisher must not learn another's token.
fn require_one_publisher_for_token(locations: &[Location]) -> Result<()> {
    let publishers: BTreeSet<String> = locations
        .iter()
        .filter_map(|location| match location {
            Location::Walrus(url) => Some(url.origin().ascii_serialization()),
            _ => None,
        })
        .collect();
    let has_token = env::var_os("WALRUS_PUBLISHER_TOKEN").is_some_and(|token| !token.is_empty());
    if has_token && publishers.len() > 1 {
        return Err(CliError::usage(
            "WALRUS_PUBLISHER_TOKEN would be sent to several publishers: run `publish` once for \
             each, with its own token",
        ));
    }
    Ok(())
}
