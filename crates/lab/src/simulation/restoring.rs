//! Tests that a restore equals a replay. A node is down while the chain advances, and is restored
//! from a snapshot. It processes the later events and fetches its missing data, and must then match
//! the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::ensure;
use node_tables::{
    BlobInfo, BlobInfoV1, BlobInfoV2, ColumnFamily, PermanentBlobInfo, ValidBlobInfoV2,
};
use rand::Rng as _;
use snapshot_file::Progress;
use snapshot_format::{BlobId, Epoch, EventId, FormatVersion, InvalidBlobs};
use snapshot_store::check::{CheckOptions, check_versioned};
use snapshot_store::restore::{Plan, RestoreOptions, Source};
use snapshot_store::{Database, OpenOptions};

use super::member::Member;
use super::mutation::{Mutation, STRAY_BLOB};
use super::oracle::Oracle;
use super::report::Finding;
use crate::event::EventKind;
use crate::node::families::{self, PENDING_RECOVER_BLOBS, SNAPSHOT_PUBLICATION, Tuning};
use crate::node::tables::Tables;

/// Epochs by which the chain may be ahead of the snapshot.
const MAX_AGE: usize = 3;

/// The parameters of a restore, derived from the seed. Boundaries are counted from 0.
#[derive(Clone, Debug)]
pub(super) struct RestorePlan {
    /// The node that is restored; never the first.
    pub(super) victim: usize,
    /// The shards that it owns in each epoch, as [`Chain::new`](crate::node::chain::Chain::new)
    /// takes them.
    pub(super) shards: Vec<Vec<u16>>,
    /// The last boundary that the node processes before it goes down.
    stops: usize,
    /// The boundary of the snapshot, which may be before, at or after the old database's last
    /// boundary.
    snapshot: usize,
    /// The boundary that the chain is at when the node starts again; never the last.
    pub(super) starts: usize,
    /// Whether only its blob info tables are replaced.
    replace_tables: bool,
    /// The framing of the snapshot, as an index into
    /// [`Expected::snapshots`](super::oracle::Expected::snapshots).
    framing: usize,
}

impl RestorePlan {
    /// The plan of a seed, for a cluster that has more than one node and more than one epoch.
    pub(super) fn new(seed: u64, nodes: usize, epochs: usize) -> Option<Self> {
        let mut rng = crate::random(seed, u64::MAX);
        if nodes < 2 || epochs < 2 {
            return None;
        }
        let mut up_to = |from: usize, to: usize| rng.random_range(from as u64..=to as u64) as usize;
        let starts = up_to(0, epochs - 2);
        let (before, after): (&[u16], &[u16]) = match up_to(0, 7) {
            0 => (&[], &[]),
            1 => (&[], &[0, 1]),
            2 => (&[0], &[]),
            3 => (&[0, 1], &[0]),
            4 => (&[0], &[0]),
            _ => (&[0], &[0, 1]),
        };
        // Boundary 0 begins epoch 2.
        let mut shards = vec![before.to_vec(); up_to(2, starts + 3)];
        shards.push(after.to_vec());
        Some(Self {
            victim: up_to(1, nodes - 1),
            shards,
            stops: up_to(0, starts),
            snapshot: up_to(starts.saturating_sub(MAX_AGE), starts),
            starts,
            replace_tables: up_to(0, 2) > 0,
            framing: up_to(0, 1),
        })
    }

    /// Whether a node is down during the epoch that ends with a boundary.
    pub(super) const fn is_down(&self, node: usize, boundary: usize) -> bool {
        node == self.victim && self.stops < boundary && boundary <= self.starts
    }

    /// Restores the node, and lets it catch up with the chain.
    pub(super) fn carry_out(
        &self,
        victim: &mut Member<'_>,
        oracle: &Oracle,
        mutation: Option<Mutation>,
    ) -> Result<(), Finding> {
        let Some(expected) = oracle.boundaries.get(self.snapshot) else {
            return Ok(());
        };
        let database = victim.dir.clone();
        let file = database.with_extension("bin");
        fs::write(&file, &expected.snapshots[self.framing].encoded.sink)?;
        let (version, marks) = (expected.version, expected.invalid.blobs().len());
        let without = expected.without_object.len();
        let mut state = victim.injector.lock();
        state.stats.add(&format!("restores: version {version}"), 1);
        state.stats.add("marks with an object", marks - without);
        state.stats.add("marks without an object", without);
        drop(state);
        if let Some(node) = victim.node.as_ref().filter(|_| version.has_marks()) {
            let (epoch, event) = (Epoch(1), expected.event.id);
            let mark = BlobInfo::V1(BlobInfoV1::Invalid { epoch, event }).encode();
            let family = ColumnFamily::AggregateBlobInfo.name();
            node.tables().put(family, &STRAY_BLOB, &mark)?;
        }
        victim.stop()?;
        if !self.replace_tables {
            victim.lose_directory()?;
        }
        let open = || Tables::open(&database, Tuning::default());
        let old = match mutation.and_then(Mutation::row_left) {
            // Opening the database empties its logs, so this is done for a mutation only.
            Some((family, key)) if self.replace_tables => open()?.get(family, key)?,
            _ => None,
        };
        let invalid = Some(&expected.invalid).filter(|_| !version.has_marks());
        let invalid = invalid.filter(|_| mutation != Some(Mutation::NoInvalidBlobs));
        self.restore(&file, &database, expected.epoch, invalid)
            .map_err(|error| Finding::Other(format!("restored from a snapshot: {error:#}")))?;
        // The restore renames the node's artifacts from the snapshot's epoch on, because they may
        // be stale.
        let mut state = victim.injector.lock();
        state.durable = state.durable.filter(|epoch| *epoch < expected.epoch);
        drop(state);
        if let Some(mutation) = mutation {
            mutation.damage(&open()?, expected, old)?;
        }
        for event in &oracle.events {
            if let EventKind::InvalidBlobId(blob_id, _) = event.kind {
                victim.chain.lock().invalid.insert(blob_id);
            }
        }
        if let Some(latest) = oracle.last_epoch() {
            victim.chain.reach(latest);
        }
        victim.run_epoch(self.starts, oracle)?;
        victim.finish_all_work(oracle)
    }

    /// Restores a database, and checks its tables as `blob-snapshot check` does.
    fn restore(
        &self,
        file: &Path,
        database: &Path,
        epoch: Epoch,
        invalid: Option<&InvalidBlobs>,
    ) -> anyhow::Result<()> {
        let options = RestoreOptions {
            expect_epoch: Some(epoch),
            replace_tables: self.replace_tables,
            ..RestoreOptions::default()
        };
        let progress = Progress::new();
        let others =
            || families::contents(database, &[PENDING_RECOVER_BLOBS, SNAPSHOT_PUBLICATION]);
        let before = self.replace_tables.then(others).transpose()?;
        let mut plan = Plan::new(Source::open(&[file.to_path_buf()])?, database, &options)?;
        if let Some(blobs) = invalid {
            plan = plan.with_invalid_blobs(blobs.clone());
        }
        let tables = plan.build(&progress)?;
        tables.build_aggregate(&progress)?.install(&progress)?;
        let after = self.replace_tables.then(others).transpose()?;
        ensure!(before == after, "{before:?} became {after:?}");
        let options = OpenOptions::default();
        let opened = Database::open_column_families(database, &ColumnFamily::ALL, &options)?;
        let scratch = database.with_extension("scratch");
        fs::create_dir_all(&scratch)?;
        let epoch = Some(epoch);
        let mut violations = Vec::new();
        let options = CheckOptions { epoch, scratch };
        check_versioned(&opened, &options, FormatVersion::V2, &progress, |it| {
            violations.push(it.to_string());
        })?;
        ensure!(violations.is_empty(), "violations: {violations:?}");
        Ok(())
    }
}

/// Compares the aggregate rows of a restored node with those of a node that saw all events, right
/// after a boundary. Returns how many blobs were compared.
pub(super) fn compare(
    complete: &Member<'_>,
    restored: &Member<'_>,
    epoch: Epoch,
) -> Result<usize, Finding> {
    let (complete, restored) = (aggregates(complete)?, aggregates(restored)?);
    let ids: BTreeSet<&BlobId> = complete.keys().chain(restored.keys()).collect();
    for id in &ids {
        let (complete, restored) = (complete.get(id), restored.get(id));
        if (mark(complete), facts(complete, epoch)) != (mark(restored), facts(restored, epoch)) {
            return Err(Finding::Aggregate(format!(
                "of blob {id} a restored node has {restored:?}, another {complete:?}"
            )));
        }
    }
    Ok(ids.len())
}

/// A node's aggregate row of each blob.
fn aggregates(member: &Member<'_>) -> Result<BTreeMap<BlobId, BlobInfo>, Finding> {
    let mut rows = BTreeMap::new();
    if let Some(node) = &member.node {
        node.tables().aggregates(|blob_id, info| {
            rows.insert(blob_id, info);
            Ok(())
        })?;
    }
    Ok(rows)
}

/// The epoch and event in which the blob of an aggregate row was declared invalid.
fn mark(info: Option<&BlobInfo>) -> Option<(Epoch, EventId)> {
    match *info? {
        BlobInfo::V1(BlobInfoV1::Invalid { epoch, event })
        | BlobInfo::V2(BlobInfoV2::Invalid { epoch, event }) => Some((epoch, event)),
        _ => None,
    }
}

/// The parts of an aggregate row that depend on the blob's objects alone: counts, permanent objects
/// with their ends, and whether the blob is registered and certified.
type Facts = ([u32; 4], [Option<(u32, Epoch)>; 2], [bool; 2]);

/// The facts of a row in `epoch`. A missing row equals a row whose counts are zero, because nodes
/// delete such rows in phase 2 at different times.
fn facts(info: Option<&BlobInfo>, epoch: Epoch) -> Facts {
    let (info, row): (_, ValidBlobInfoV2) = match info {
        Some(info @ BlobInfo::V1(BlobInfoV1::Valid(row))) => (info, (*row).into()),
        Some(info @ BlobInfo::V2(BlobInfoV2::Valid(row))) => (info, *row),
        _ => return Default::default(),
    };
    let permanent = |of: Option<PermanentBlobInfo>| of.map(|it| (it.count.get(), it.end_epoch));
    (
        [
            row.count_deletable_total,
            row.count_deletable_certified,
            row.count_pooled_refs_total,
            row.count_pooled_refs_certified,
        ],
        [row.permanent_total, row.permanent_certified].map(permanent),
        [info.is_registered_at(epoch), info.is_certified_at(epoch)],
    )
}
