//! Decides what `publish --config` adds to a store and withdraws from it. Nothing here does I/O.
//!
//! A store must say what the node holds now. The node's key in the catalog names the restore that
//! its entries descend from. If the node has other tables by now, those entries may be wrong.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use snapshot_file::RestoreRecord;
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

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Writer {
    Node,
    Restore,
}

/// A node's key in a catalog, and the snapshots that it lists under that key.
type Entry<'a> = (&'a str, &'a BTreeMap<Epoch, Origin>);

impl Holdings {
    /// `written` is the node's newest snapshot, and `kept` is the one that a restore has kept.
    pub(super) fn new(
        id: NodeId,
        restored: Option<RestoreRecord>,
        written: Option<SnapshotFile>,
        kept: Option<SnapshotFile>,
    ) -> Self {
        // A restore leaves a snapshot of its own epoch in place only if that snapshot is right.
        let snapshot = match restored {
            None => written,
            Some(record) => written
                .filter(|file| file.epoch >= record.epoch)
                .or(kept.filter(|file| file.epoch == record.epoch)),
        };
        Self {
            id: id.with_tables(restored.as_ref()),
            restored,
            snapshot,
        }
    }

    /// The key under which the node publishes to `catalog`.
    pub(super) fn key(&self, catalog: &Catalog) -> String {
        let id = match self.own_entries(catalog).next() {
            Some((former, _)) => self.id.clone().succeeding(&NodeId::parse(former)),
            None => self.id.clone(),
        };
        id.to_string()
    }

    /// Whether `catalog` has the node's present key, and no former one.
    pub(super) fn has_adopted(&self, catalog: &Catalog) -> bool {
        let keys: Vec<&str> = self.own_entries(catalog).map(|(key, _)| key).collect();
        keys == [self.key(catalog)]
    }

    /// Moves the node's entries to its present key. Entries of other tables are not moved: they
    /// have stayed on the word of a certificate or of another node.
    pub(super) fn adopt(&self, catalog: &mut Catalog) {
        let key = self.key(catalog);
        let mut former_keys = Vec::new();
        let mut origins = BTreeMap::new();
        for entry in self.own_entries(catalog) {
            former_keys.push(entry.0.to_owned());
            if self.is_of_present_tables(entry) {
                origins.extend(entry.1);
            }
        }

        for former in former_keys {
            catalog.remove_node(&former);
        }
        *catalog.add_node(&key) = origins;
    }

    /// Whether `catalog` may have entries from before the node's tables were replaced.
    pub(super) fn is_outdated(&self, catalog: &Catalog) -> bool {
        let mut own = self.own_entries(catalog).peekable();
        if own.peek().is_none() {
            return self.restored.is_some();
        }
        own.any(|entry| !self.is_of_present_tables(entry))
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
    /// no other node. Such a list has stayed with a certified snapshot.
    pub(super) fn has_former_list(&self, catalog: &Catalog, epoch: Epoch) -> bool {
        self.restored.is_some() && !self.is_vouched_for(catalog, epoch)
    }

    /// Whether another node, or this node with its present tables, has published `epoch`.
    fn is_vouched_for(&self, catalog: &Catalog, epoch: Epoch) -> bool {
        catalog.nodes().any(|entry @ (_, origins)| {
            let is_from_former_tables = self.is_own(entry) && !self.is_of_present_tables(entry);
            origins.contains_key(&epoch) && !is_from_former_tables
        })
    }

    /// The origin that `catalog` has for the node's snapshot, if it was published from that file.
    pub(super) fn published_origin<'a>(&self, catalog: &'a Catalog) -> Option<&'a Origin> {
        let mut own = self.own_entries(catalog);
        own.find_map(|(_, origins)| self.origin_of_snapshot(origins))
    }

    fn origin_of_snapshot<'a>(&self, origins: &'a BTreeMap<Epoch, Origin>) -> Option<&'a Origin> {
        let file = self.snapshot.as_ref()?;
        let origin = origins.get(&file.epoch)?;
        (origin.modified == file.modified).then_some(origin)
    }

    fn own_entries<'a>(&self, catalog: &'a Catalog) -> impl Iterator<Item = Entry<'a>> {
        catalog.nodes().filter(|entry| self.is_own(*entry))
    }

    fn is_own(&self, (key, origins): Entry<'_>) -> bool {
        let id = NodeId::parse(key);
        if id.is_same_node(&self.id) {
            return true;
        }

        // A host can get a new name, and a node a new address. The node's very file shows whose
        // key it was.
        let may_be_former_key = id.is_host_only() || id.shares_host_with(&self.id);
        may_be_former_key && self.origin_of_snapshot(origins).is_some()
    }

    fn is_of_present_tables(&self, (key, origins): Entry<'_>) -> bool {
        let id = NodeId::parse(key);
        if id.tables() == self.id.tables() {
            return true;
        }

        // The keys of release 0.3 name no tables. That release had withdrawn the old entries by
        // the time it published a snapshot from after the restore.
        let (Some(record), Some(file)) = (&self.restored, &self.snapshot) else {
            return false;
        };
        id.is_host_only()
            && id.tables().is_none()
            && record.precedes(file.epoch)
            && self.origin_of_snapshot(origins).is_some()
    }
}
