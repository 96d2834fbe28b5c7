//! Decides which snapshots a download may take, on the word of the chain or of a majority of peers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::{
    Catalog, CatalogEntry, ChainState, FetchError, FetchOptions, Location, Proof,
};
use snapshot_trust::ShardCount;

use super::Reporter;
use crate::error::{CliError, Exit, Result};
use crate::input::peers;
use crate::output::{Escaped, joined, one_line};

/// Whose word proves a snapshot.
pub(crate) enum Authority {
    /// The command line has a blob ID or committees.
    Given(Proof),
    Chain,
    /// The peers, except for an epoch that the chain has certified.
    Peers,
}

/// The named peers, each with its catalog or the reason why it has none.
#[derive(Default)]
pub(crate) struct Peers(Vec<(Location, Result<Catalog, String>)>);

impl Peers {
    /// Asks the `named` peers for their catalogs, as [`peers::ask`] does. Entries beyond the `chain`'s epoch are ignored.
    pub(crate) fn ask(
        named: &[Location],
        chain: Option<&ChainState>,
        limit: Duration,
        db: Option<&Path>,
        reporter: Reporter<'_>,
    ) -> Self {
        let mut all = Self::default();
        for (peer, mut catalog) in peers::ask(named, db, limit, |it| reporter.warn(Escaped(it))) {
            if let (Ok(catalog), Some(chain)) = (&mut catalog, chain) {
                let epochs = catalog.entries().map(|entry| entry.epoch);
                let later: Vec<Epoch> = epochs.filter(|epoch| *epoch > chain.epoch).collect();
                if let Some(epoch) = later.last() {
                    reporter.warn(format_args!(
                        "the peer {} lists epoch {epoch}, which is ignored, because the chain is in epoch {}",
                        Escaped(&peer),
                        chain.epoch
                    ));
                }
                later
                    .into_iter()
                    .for_each(|epoch| _ = catalog.remove(epoch));
            }
            all.0
                .push((peer, catalog.map_err(|cause| one_line(&*cause))));
        }
        all
    }

    pub(super) const fn count(&self) -> usize {
        self.0.len()
    }

    fn catalogs(&self) -> impl Iterator<Item = (&Location, &Catalog)> + Clone {
        (self.0.iter()).filter_map(|(peer, catalog)| Some((peer, catalog.as_ref().ok()?)))
    }

    /// The peers whose catalogs pass `test`.
    pub(super) fn listing(&self, test: impl Fn(&Catalog) -> bool) -> Vec<Location> {
        let passing = self.catalogs().filter(|(_, catalog)| test(catalog));
        passing.map(|(peer, _)| peer.clone()).collect()
    }

    /// The value that more than half of the named peers claim. A peer that has not answered counts against it.
    fn majority<T: PartialEq>(&self, claim: impl Fn(&Catalog) -> Option<T>) -> Option<T> {
        let claims = || self.catalogs().filter_map(|(_, catalog)| claim(catalog));
        claims().find(|value| 2 * claims().filter(|other| other == value).count() > self.count())
    }

    fn snapshot(&self, epoch: Epoch) -> Option<(BlobId, ShardCount)> {
        self.majority(|catalog| {
            let entry = catalog.get(epoch)?;
            Some((entry.blob_id, ShardCount::new(entry.n_shards).ok()?))
        })
    }

    pub(super) fn list(&self, epoch: Epoch) -> Option<InvalidBlobsDigest> {
        self.majority(|catalog| catalog.invalid_blobs(epoch))
    }

    /// Warns of each peer that does not vouch for the blob that is taken for `epoch`.
    pub(super) fn warn_of_dissent(&self, epoch: Epoch, blob_id: BlobId, reporter: Reporter<'_>) {
        for (peer, catalog) in &self.0 {
            let dissent = match catalog
                .as_ref()
                .map(|it| (it.get(epoch), it.invalid_blobs(epoch)))
            {
                Err(cause) => format!("cannot be read: {cause}"),
                Ok((Some(entry), _)) if entry.blob_id != blob_id => {
                    format!(
                        "disagrees: it lists blob ID {} for epoch {epoch}",
                        entry.blob_id
                    )
                }
                Ok((_, Some(list))) if self.list(epoch).is_some_and(|it| it != list) => {
                    format!("disagrees: it has another list of invalid blobs for epoch {epoch}")
                }
                Ok(_) => continue,
            };
            reporter.warn(format_args!("the peer {} {dissent}", Escaped(peer)));
        }
    }

    /// The error that shows what each peer has.
    fn no_majority(&self) -> CliError {
        let describe = |(peer, catalog): &(Location, Result<Catalog, String>)| {
            let newest = |catalog: &Catalog| {
                let entries = catalog.entries().rev().take(3);
                let entries = joined(
                    entries.map(|it| format!("{} in epoch {}", it.blob_id, it.epoch)),
                    ", ",
                );
                if entries.is_empty() {
                    "no snapshot".to_owned()
                } else {
                    entries
                }
            };
            let has = catalog.as_ref().map_or_else(Clone::clone, newest);
            format!("\n  - {}: {has}", Escaped(peer))
        };
        if self.0.is_empty() {
            return CliError::usage(
                "no other operator's store was named: pass one with --peer, or pass this node's own store with --from and \
                 a blob ID that you trust with --expect-blob-id",
            );
        }
        let advice = match self.0.iter().any(|(_, catalog)| catalog.is_err()) {
            true => "a peer that cannot be read counts against every snapshot",
            false => "the peers disagree, or have not published yet",
        };
        let message = format!(
            "no requested epoch has a snapshot that more than half of the peers list:{}",
            joined(self.0.iter().map(describe), "")
        );
        // If no peer has answered, nothing was checked.
        let exit = Exit::of_error(self.catalogs().next().is_some());
        let error = CliError::new("transport", message).exiting(exit);
        error.advise(format!(
            "{advice}: retry later, or name other operators that you trust with --peer"
        ))
    }
}

/// Sets the snapshots that `options` may take, and adds the peers that have them as mirrors. The transport tries them newest
/// first. Returns whether the chain has certified any of them.
pub(super) fn choose(
    options: &mut FetchOptions,
    authority: Authority,
    chain: Option<&ChainState>,
    peers: &Peers,
    reporter: Reporter<'_>,
) -> Result<bool> {
    if let Authority::Given(proof) = authority {
        options.proof = proof;
        options.sources.extend(peers.listing(|_| true));
        return Ok(false);
    }
    let by_peers = matches!(authority, Authority::Peers);
    let mut choices = BTreeMap::new();
    if by_peers {
        let epochs = peers
            .catalogs()
            .flat_map(|(_, it)| it.entries().map(|entry| entry.epoch));
        let epochs: BTreeSet<Epoch> = epochs.collect();
        choices.extend(
            epochs
                .into_iter()
                .filter_map(|it| Some((it, peers.snapshot(it)?))),
        );
    }
    let mut certified = BTreeSet::new();
    if let Some(chain) = chain {
        for snapshot in chain.snapshots.iter().flat_map(|it| &it.certified) {
            choices.remove(&snapshot.epoch);
            if snapshot.end_epoch > chain.epoch {
                choices.insert(snapshot.epoch, (snapshot.blob_id, chain.shards));
                certified.insert(snapshot.epoch);
            }
        }
    }
    let is_wanted =
        |epoch| options.epoch.is_none_or(|it| it == epoch) && options.min_epoch <= Some(epoch);
    choices.retain(|epoch, _| is_wanted(*epoch));
    // Peers publish some time after the chain has certified. Until then, only the epoch before has a list of invalid blobs.
    if let [.., before, newest] = Vec::from_iter(choices.keys().copied())[..]
        && (options.fallback && certified.contains(&before) && before.0 + 1 == newest.0)
        && peers.list(before).is_some()
        && peers.listing(|it| it.get(newest).is_some()).is_empty()
    {
        reporter.warn(format_args!(
            "no peer has epoch {newest} yet, so the certified epoch {before} is used, for which they have the list of invalid blobs"
        ));
        choices.remove(&newest);
    }
    let Some(&(blob_id, shards)) = choices.values().next_back() else {
        return Err(match by_peers {
            true => peers.no_majority(),
            false => CliError::new("chain", FetchError::NotCertified),
        });
    };
    options.proof = Proof::BlobId { blob_id, shards };
    options.certified = choices
        .iter()
        .map(|(epoch, (blob_id, _))| (*epoch, *blob_id))
        .collect();
    let is_chosen = |entry: &CatalogEntry| {
        choices
            .get(&entry.epoch)
            .is_some_and(|it| it.0 == entry.blob_id)
    };
    options
        .sources
        .extend(peers.listing(|catalog| catalog.entries().any(is_chosen)));
    Ok(choices.keys().any(|epoch| certified.contains(epoch)))
}
