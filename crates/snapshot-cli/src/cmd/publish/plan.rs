//! Decides what `publish --config` adds to a store and withdraws from it. Nothing here does I/O.
//!
//! A store is the node's vote, so it must say what the node holds now. Its catalog records each
//! snapshot under the *key* of the node that published it. A key names the node, and also the
//! restore that produced the node's tables ([`NodeId`]). So a repair changes the key, and what the
//! catalog has under the *former* key came from tables that may have been wrong.
//!
//! A key names the node by its configuration, and also by *host IDs*, which are hashes of the hosts
//! that it has run on. A key of release 0.3 has only a host ID.
//!
//! An example, in which node A is repaired in epoch 12:
//!
//! ```text
//! before   key "A"             epoch 11, epoch 12 (wrong rows)
//! after    key "A tables:7f"   epoch 12 (the restored snapshot)
//! ```
//!
//! Both old epochs are *withdrawn*, unless one has a certificate, or another node that shares the
//! store has published it too. With each epoch, a key has an *origin*: the time and digest of the
//! node's file, by which the node recognizes that file without reading it.
//!
//! A node also loses its restored tables without another restore, and its key then names none. The
//! former key names the database, which shows why ([`Continuity`]).
//!
//! For each store, `publish` asks in this order:
//!
//! 1. [`Holdings::is_outdated`]: may the catalog have snapshots of former tables? It then removes
//!    the [`Holdings::withdrawals`].
//! 2. [`Holdings::has_adopted`]: does the catalog know the node only by its present key? If not, it
//!    calls [`Holdings::adopt`].
//! 3. [`Holdings::published_origin`]: was the node's newest file published already?

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use snapshot_file::{RestoreRecord, SnapshotSummary};
use snapshot_format::Epoch;
use snapshot_transport::{Catalog, Origin};

use crate::peers::NodeId;

/// A node's identity, last restore and newest snapshot.
#[derive(PartialEq)]
pub(super) struct Holdings {
    /// The node, with its present tables.
    id: NodeId,
    pub(super) restored: Option<RestoreRecord>,
    /// The newest snapshot of the present tables.
    pub(super) snapshot: Option<SnapshotFile>,
}

#[derive(Debug, PartialEq)]
pub(super) struct SnapshotFile {
    pub(super) epoch: Epoch,
    pub(super) path: PathBuf,
    pub(super) size: u64,
    /// As in [`Origin`]. It only identifies the file, and is never compared with a clock.
    pub(super) modified: u64,
    pub(super) writer: Writer,
}

impl SnapshotFile {
    /// Whether a node in `epoch` should have replaced this file. In the next epoch, it may still be
    /// writing the new one.
    pub(super) const fn is_outdated_in(&self, epoch: Epoch) -> bool {
        epoch.0.saturating_sub(self.epoch.0) >= 2
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Writer {
    Node,
    Restore,
}

/// How the node's database relates to the database that a key names.
#[derive(PartialEq)]
enum Continuity {
    /// Only the operator gives a database other tables: by a restore, or by going back from one.
    Same,
    /// The database was lost, and the node has a new one, or one from a backup.
    Replaced,
    Unknown,
}

/// One key of a catalog, and the files that were published under it.
struct Publisher<'a> {
    key: &'a str,
    id: NodeId,
    origins: &'a BTreeMap<Epoch, Origin>,
}

fn publishers(catalog: &Catalog) -> impl Iterator<Item = Publisher<'_>> {
    catalog.nodes().map(|(key, origins)| Publisher {
        key,
        id: NodeId::parse(key),
        origins,
    })
}

impl Holdings {
    /// `written` is the node's newest snapshot, and `kept` is the one that a restore has kept.
    pub(super) fn new(
        id: NodeId,
        restored: Option<RestoreRecord>,
        written: Option<SnapshotFile>,
        kept: Option<SnapshotFile>,
    ) -> Self {
        let mut snapshot = written;
        if let Some(restore) = restored {
            // A restore leaves a snapshot of its own epoch in place only if that snapshot is right.
            let written_since = snapshot.filter(|file| file.epoch >= restore.epoch);
            let kept_by_this_restore = kept.filter(|file| file.epoch == restore.epoch);
            snapshot = written_since.or(kept_by_this_restore);
        }

        Self {
            id: id.with_tables(restored.as_ref()),
            restored,
            snapshot,
        }
    }

    /// Whether the present tables were restored from this very file. The same rows are not enough:
    /// the header has the cursor from which other nodes would resume.
    pub(super) fn was_restored_from(&self, file: &SnapshotSummary) -> bool {
        self.restored.is_some_and(|record| {
            // Release 0.3 recorded no file digest.
            let has_same_bytes = record.digest.is_none_or(|digest| digest == file.digest);
            has_same_bytes && file.content == Some(record.content)
        })
    }

    /// Whether `catalog` may have snapshots from before the node's tables were replaced.
    pub(super) fn is_outdated(&self, catalog: &Catalog) -> bool {
        let own = self.own_publishers(catalog);
        if own.is_empty() {
            // The node's snapshots may have been published by hand, or by release 0.2.
            return self.restored.is_some();
        }
        own.iter().any(|own| !self.has_present_tables(own))
    }

    /// Whether the operator has discarded the restored tables that `catalog` names, and returned to
    /// the database that `--keep-old` kept.
    pub(super) fn has_gone_back(&self, catalog: &Catalog) -> bool {
        let own = self.own_publishers(catalog);
        let is_same_database = |own: &Publisher<'_>| self.continuity(own) == Continuity::Same;
        self.restored.is_none() && own.iter().any(is_same_database)
    }

    fn continuity(&self, own: &Publisher<'_>) -> Continuity {
        match (own.id.database(), self.id.database()) {
            (Some(former), Some(present)) if former == present => Continuity::Same,
            (Some(_), Some(_)) => Continuity::Replaced,
            _ => Continuity::Unknown,
        }
    }

    /// The newest epoch in `catalog` that the node has published or would withdraw, if it is later
    /// than the node's file, and the operator has not taken the database back.
    pub(super) fn later_published_epoch(&self, catalog: &Catalog) -> Option<Epoch> {
        let mut epochs = BTreeSet::new();
        if self.is_outdated(catalog) {
            if self.restored.is_some() || self.has_gone_back(catalog) {
                return None;
            }
            epochs = self.withdrawals(catalog);
        }
        for own in self.own_publishers(catalog) {
            epochs.extend(own.origins.keys());
        }

        let of_file = self.snapshot.as_ref().map(|file| file.epoch);
        epochs
            .into_iter()
            .rfind(|epoch| Some(*epoch) > of_file && catalog.get(*epoch).is_some())
    }

    /// The epochs to withdraw from an outdated `catalog`. An epoch that names no node counts as
    /// this node's.
    pub(super) fn withdrawals(&self, catalog: &Catalog) -> BTreeSet<Epoch> {
        catalog
            .entries()
            .filter(|entry| !entry.certified && !self.is_vouched_for(catalog, entry.epoch))
            .map(|entry| entry.epoch)
            .collect()
    }

    /// Whether the list of `epoch` in `catalog` may come from this node's former tables, and from
    /// no other node.
    pub(super) fn may_be_from_former_tables(&self, catalog: &Catalog, epoch: Epoch) -> bool {
        self.restored.is_some() && !self.is_vouched_for(catalog, epoch)
    }

    /// Whether another node, or this node with its present tables, has published `epoch`.
    fn is_vouched_for(&self, catalog: &Catalog, epoch: Epoch) -> bool {
        publishers(catalog)
            .filter(|publisher| publisher.origins.contains_key(&epoch))
            .any(|publisher| !self.is_this_node(&publisher) || self.has_present_tables(&publisher))
    }

    /// The node's present key in `catalog`.
    pub(super) fn key(&self, catalog: &Catalog) -> String {
        // A mirror that lags may still show the former key. Peers count the mirror and this store
        // as one node only if their keys share an ID, so the new key keeps the oldest host ID.
        match self.own_publishers(catalog).first() {
            Some(former) => self.id.clone().with_oldest_host_of(&former.id).to_string(),
            None => self.id.to_string(),
        }
    }

    /// Whether `catalog` has the node's present key, and no former one.
    pub(super) fn has_adopted(&self, catalog: &Catalog) -> bool {
        match &self.own_publishers(catalog)[..] {
            [only] => only.key == self.key(catalog),
            _ => false,
        }
    }

    /// Replaces the node's keys in `catalog` by its present key, which takes over the snapshots of
    /// the present tables. Any other snapshot that is still listed has stayed because of a
    /// certificate or another node, so this node no longer claims it.
    pub(super) fn adopt(&self, catalog: &mut Catalog) {
        let key = self.key(catalog);
        let mut of_present_tables = Vec::new();
        let mut of_former_tables = Vec::new();
        for own in self.own_publishers(catalog) {
            if self.has_present_tables(&own) {
                of_present_tables.push(own.key.to_owned());
            } else {
                of_former_tables.push(own.key.to_owned());
            }
        }

        for former in of_former_tables {
            catalog.remove_node(&former);
        }
        for former in of_present_tables {
            catalog.rename_node(&former, &key);
        }
        catalog.add_node(&key);
    }

    /// The origin that `catalog` has for the node's snapshot, if it was published from that file.
    pub(super) fn published_origin<'a>(&self, catalog: &'a Catalog) -> Option<&'a Origin> {
        let own = self.own_publishers(catalog);
        own.iter().find_map(|own| self.origin_of_snapshot(own))
    }

    /// The origin of the node's newest snapshot, if `publisher` has published that very file.
    fn origin_of_snapshot<'a>(&self, publisher: &Publisher<'a>) -> Option<&'a Origin> {
        let file = self.snapshot.as_ref()?;
        let origin = publisher.origins.get(&file.epoch)?;
        (origin.modified == file.modified).then_some(origin)
    }

    /// The node's present and former keys in `catalog`.
    fn own_publishers<'a>(&self, catalog: &'a Catalog) -> Vec<Publisher<'a>> {
        // A former key keeps the snapshots in a later format version, so that a later release can
        // withdraw them. This release has nothing more to do with that key.
        let is_left_to_later_release = |own: &Publisher<'_>| {
            let has_only_newer =
                own.origins.is_empty() && catalog.epochs_of(own.key).next().is_some();
            has_only_newer && !self.has_present_tables(own)
        };
        publishers(catalog)
            .filter(|publisher| self.is_this_node(publisher))
            .filter(|own| !is_left_to_later_release(own))
            .collect()
    }

    fn is_this_node(&self, publisher: &Publisher<'_>) -> bool {
        publisher.id.is_same_node(&self.id) || self.is_former_name(publisher)
    }

    /// Whether `publisher` is this node before its host or its public address was renamed. The node
    /// recognizes its own file under that key.
    fn is_former_name(&self, publisher: &Publisher<'_>) -> bool {
        let has_published_own_file = self.origin_of_snapshot(publisher).is_some();
        // A node that began with a copy of another node's disk has that node's file too.
        let names_node_on_other_host =
            !publisher.id.is_host_only() && !publisher.id.shares_host_with(&self.id);
        has_published_own_file && !names_node_on_other_host
    }

    /// Whether the node had its present tables when it published under the key `own`.
    fn has_present_tables(&self, own: &Publisher<'_>) -> bool {
        own.id.tables() == self.id.tables()
            || self.continues_lost_database(own)
            || self.is_current_in_release_0_3(own)
    }

    /// Whether the node has lost the database of the key `own`, and still votes for the file that
    /// it published from there. Nothing then speaks against the snapshots of that key, so they
    /// stay, as they do for a node that was never restored.
    fn continues_lost_database(&self, own: &Publisher<'_>) -> bool {
        self.restored.is_none()
            && self.continuity(own) == Continuity::Replaced
            && self.origin_of_snapshot(own).is_some()
    }

    /// Whether `own` is a key of release 0.3, under which the node has published since its restore.
    ///
    /// Such a key does not name the tables. But that release withdrew the old snapshots before it
    /// published one from after a restore, so all that is left is from the present tables.
    fn is_current_in_release_0_3(&self, own: &Publisher<'_>) -> bool {
        let is_from_release_0_3 = own.id.is_host_only() && own.id.tables().is_none();
        let (Some(restore), Some(file)) = (&self.restored, &self.snapshot) else {
            return false;
        };
        let is_file_published = self.origin_of_snapshot(own).is_some();
        is_from_release_0_3 && is_file_published && restore.precedes(file.epoch)
    }
}
