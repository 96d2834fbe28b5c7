//! Judges `publish --config` and `prune`, which change the directory `store`.
//!
//! Peers can read a store at any moment. So whatever its catalog lists must be complete, and must
//! be what the store had before the command, or has after it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use serde_json::Value;

use super::baseline::Baseline;
use super::trial::Trial;
use crate::faults::commands::FaultKind;
use crate::faults::fixtures::network::EPOCH;
use crate::faults::supervise::Exit;
use crate::faults::worker::Tree;

const STORE: &str = "store";
const CATALOG: &str = "store/catalog.json";

/// The files that a store serves to a peer for one epoch.
#[derive(PartialEq)]
struct Offer<'a> {
    /// The catalog's entry, and the contents of the snapshot and of its metadata.
    snapshot: (Value, [Option<&'a [u8]>; 2]),
    /// The catalog's entry for the list of invalid blobs, and the list's contents.
    list: Option<(Value, Option<&'a [u8]>)>,
    /// The number of nodes that have published the snapshot.
    publishers: usize,
}

impl Trial<'_> {
    /// Requires that the store is usable, and that it lists `epochs` after a success or a rerun.
    pub(super) fn judge_store(&mut self, epochs: &[u32]) -> Result<()> {
        let Baseline { before, after, .. } = self.baseline;
        let now = self.worker.tree()?;
        let is_wrong = |path: &&Path| {
            if !path.starts_with(STORE) {
                return true;
            }
            let is_temporary = !before.is_file(path) && !after.is_file(path);
            let is_new = now.entries.get(*path) == after.entries.get(*path);
            // A withdrawal removes the files of a wrong snapshot, even its list, which is right.
            let snapshot = path.with_extension("bin");
            let is_withdrawn =
                !now.is_file(path) && before.bytes(&snapshot) != after.bytes(&snapshot);
            !(is_temporary || is_new || is_withdrawn || *path == Path::new(CATALOG))
        };
        self.report_each(
            before.differences(&now).filter(is_wrong),
            "is neither the old one nor the new one",
        );
        if let Err(error) = self.judge_offers(&now) {
            self.violations.push(format!("{error:#}"));
        }
        if self.has_succeeded() {
            self.judge_finished_store(&now, epochs, "despite the success")?;
        }
        if now == *before {
            return Ok(());
        }

        let program = &self.worker.fixtures.blob_snapshot;
        if self.command.has_argument("publish") && !self.kind.kills() {
            // The timer's service prunes even if `publish` has failed.
            self.require_success("prune", program, "prune store --keep 5")?;
        }
        if self.require_success("the same command again", program, &self.command.arguments)? {
            let now = self.worker.tree()?;
            let context = "after the same command again";
            self.judge_finished_store(&now, epochs, context)?;
            let left = now
                .paths()
                .filter(|path| now.is_file(path) && !after.is_file(path));
            self.report_each(left, &format!("is left {context}"));
        }
        Ok(())
    }

    /// Requires that each listed epoch is entirely old or new, and that no other epoch is affected.
    fn judge_offers(&mut self, now: &Tree) -> Result<()> {
        let old = offers(&self.baseline.before)?;
        let new = offers(&self.baseline.after)?;
        let found = offers(now)?;
        for (epoch, offer) in &old {
            let must_stay = new.get(epoch) == Some(offer);
            self.require(!must_stay || found.get(epoch) == Some(offer), || {
                format!("epoch {epoch} is no longer offered as before")
            });
        }

        // If only the list fails, `publish` still lists the snapshot, and then reports the error.
        let is_about_list = ["invalid blobs", "invalid-blobs"]
            .iter()
            .any(|text| self.run.stderr.contains(text));
        let has_reported_list = self.run.exit == Exit::Code(3) && is_about_list;
        // If `prune` has no room for the catalog, it deletes the old files first.
        let is_making_room = self.command.has_argument("prune") && self.kind == FaultKind::Full;
        for (epoch, offer) in &found {
            let equals = |other: &Offer<'_>| {
                let is_list_excused = offer.list.is_none() && has_reported_list;
                offer.snapshot == other.snapshot && (offer.list == other.list || is_list_excused)
            };
            let is_whole =
                old.get(epoch).is_some_and(equals) || new.get(epoch).map_or(is_making_room, equals);
            self.require(is_whole, || {
                format!("epoch {epoch} is listed, but incomplete or wrong")
            });
        }
        Ok(())
    }

    /// Requires that the store lists exactly `epochs`, and ends with a healthy node's files.
    fn judge_finished_store(&mut self, now: &Tree, epochs: &[u32], context: &str) -> Result<()> {
        let Baseline { before, after, .. } = self.baseline;
        let found = offers(now).unwrap_or_default();
        let is_expected = found.keys().eq(epochs) && found == offers(after)?;
        self.require(is_expected, || {
            format!("{context}, the store does not offer exactly the epochs {epochs:?}")
        });

        let network = self
            .worker
            .fixtures
            .network(self.command)
            .context("the store has no network")?;
        let is_healthy = now.bytes(&file(EPOCH, "bin")) == Some(&network.snapshot)
            && now.bytes(&file(EPOCH, "invalid-blobs")) == Some(&network.list.encode())
            && now.is_file(&file(EPOCH, "meta"))
            && found
                .get(&EPOCH)
                .is_some_and(|offer| offer.list.is_some() && offer.publishers == 1);
        self.require(is_healthy, || {
            format!("{context}, epoch {EPOCH} is not a healthy node's")
        });

        // A withdrawn snapshot stays, so that the operator can examine it.
        let removed: &[&str] = if self.command.has_argument("prune") {
            &["meta", "invalid-blobs", "bin"]
        } else {
            &["meta", "invalid-blobs"]
        };
        for epoch in offers(before)?
            .into_keys()
            .filter(|epoch| !epochs.contains(epoch))
        {
            for path in removed.iter().map(|extension| file(epoch, extension)) {
                self.require(!now.is_file(&path), || {
                    format!("{context}, {} is left", path.display())
                });
            }
        }
        Ok(())
    }
}

fn file(epoch: u32, extension: &str) -> PathBuf {
    format!("{STORE}/{epoch}/snapshot_epoch_{epoch}.{extension}").into()
}

/// The offer for each epoch in the catalog. The catalogs themselves differ in each run, because
/// they have the times of files, and a hash of the node's path.
fn offers(tree: &Tree) -> Result<BTreeMap<u32, Offer<'_>>> {
    let catalog = tree
        .bytes(CATALOG.as_ref())
        .context("the catalog is gone")?;
    let catalog: Value = serde_json::from_slice(catalog).context("the catalog is corrupt")?;
    let entries = |field: &str| catalog[field].as_array().into_iter().flatten();

    let mut offers = BTreeMap::new();
    for entry in entries("snapshots") {
        let epoch: u32 = serde_json::from_value(entry["epoch"].clone())?;
        let bytes = |extension| tree.bytes(&file(epoch, extension));
        let list = entries("invalid_blobs").find(|list| list["epoch"] == epoch);
        let nodes = catalog["nodes"].as_object().into_iter().flatten();
        let offer = Offer {
            snapshot: (entry.clone(), [bytes("bin"), bytes("meta")]),
            list: list.map(|list| (list.clone(), bytes("invalid-blobs"))),
            publishers: nodes
                .filter(|(_, epochs)| epochs.get(epoch.to_string()).is_some())
                .count(),
        };
        offers.insert(epoch, offer);
    }
    Ok(offers)
}
