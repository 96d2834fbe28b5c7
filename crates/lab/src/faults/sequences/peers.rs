//! The healthy peers of the node in a random sequence.
//!
//! The node's tables come from node A or node B of the fixtures, and each of these has its own
//! network. A network publishes two epochs: the epoch of its fixtures, and the next one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use snapshot_file::SnapshotReader;
use snapshot_format::FormatVersion;
use snapshot_store::restore::last_restore;

use crate::faults::fixtures::Fixtures;
use crate::faults::supervise::THIS_BINARY;

/// The actions of `fault-injection node` with which a node handles the events that it lacks.
pub(super) const CATCH_UP: &str = "register certify register-later activate";

pub(super) struct Networks {
    a: Network,
    b: Network,
}

pub(super) struct Network {
    /// The epoch of the network's fixtures.
    epoch: u32,
    version: FormatVersion,
    /// A peer's store before the boundary that ends this epoch.
    pub(super) store: PathBuf,
    pub(super) store_after_boundary: PathBuf,
}

impl Networks {
    /// Adds the peers' stores to the fixtures.
    pub(super) fn publish(fixtures: &Fixtures) -> Result<Self> {
        Ok(Self {
            a: Network::publish(fixtures, "db", "a.counted", FormatVersion::V1)?,
            b: Network::publish(fixtures, "b-db", "b.v2", FormatVersion::V2)?,
        })
    }

    /// The network that the tables of `db` are from.
    pub(super) fn of(&self, db: &Path) -> Result<&Network> {
        let restored = last_restore(db)?;
        let has_tables_of_b = restored.is_some_and(|record| record.epoch.0 == self.b.epoch);
        Ok(if has_tables_of_b { &self.b } else { &self.a })
    }
}

impl Network {
    /// Runs a healthy node on a copy of the fixture `db`, whose rows the fixture `snapshot` has.
    fn publish(
        fixtures: &Fixtures,
        db: &str,
        snapshot: &str,
        version: FormatVersion,
    ) -> Result<Self> {
        let snapshot = fixtures.dir.join(snapshot);
        let peer = fixtures.dir.join(format!("peer-of-{db}"));
        let network = Self {
            epoch: SnapshotReader::open(&snapshot)?.header().epoch().0,
            version,
            store: peer.join("store"),
            store_after_boundary: peer.join("store-after-boundary"),
        };
        crate::copy(&fixtures.dir.join(db), &peer.join("db"), |_| false)?;
        fs::copy(snapshot, peer.join("first.bin"))?;

        let run = |program: &Path, arguments: &str| {
            let mut command = Command::new(program);
            crate::output(command.args(arguments.split(' ')).current_dir(&peer))
        };
        let publish = |file: &str, store: &str| {
            let mut arguments = format!("publish {file} --n-shards 10 --to {store}");
            if !version.has_marks() {
                let list = format!("invalid-blobs db --snapshot {file} -o {store}.list");
                run(&fixtures.blob_snapshot, &list)?;
                arguments += &format!(" --invalid-blobs {store}.list");
            }
            run(&fixtures.blob_snapshot, &arguments)
        };

        fs::create_dir(&network.store)?;
        publish("first.bin", "store")?;

        run(THIS_BINARY.as_ref(), &network.node_passing_boundary())?;
        crate::copy(&network.store, &network.store_after_boundary, |_| false)?;
        let next_epoch = network.epoch + 1;
        let next = format!(
            "db/{}/snapshot_epoch_{next_epoch}.bin",
            node_hook::DIRECTORY
        );
        publish(&next, "store-after-boundary")?;
        Ok(network)
    }

    /// The arguments of `fault-injection` for a node that catches up, and starts the next epoch.
    pub(super) fn node_passing_boundary(&self) -> String {
        format!(
            "node db {CATCH_UP} --boundary {} --format-version {}",
            self.epoch + 1,
            self.version.number()
        )
    }
}
