//! Remembers between runs of `status` which database the node had.
//!
//! If the node's disk is not mounted after a reboot, the node creates an empty database in the
//! mount point. That looks like a lost disk, but the real database is intact, and a repair would
//! fill the wrong disk with slivers. Only an earlier run can know that another database was here.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::advice::hint::quoted_path;
use crate::cmd::status::node::Node;
use crate::cmd::status::node::identity::Identity;
use crate::cmd::status::node::state_dir::StateDir;
use crate::cmd::status::verdict::Status;
use crate::error::Result;
use crate::output::Output;

const FILE: &str = "database.json";

/// A node's entry in [`FILE`].
#[derive(Serialize, Deserialize)]
struct Entry {
    identity: Identity,
}

pub(crate) struct SeenDatabase {
    /// The timer shares this directory with runs by hand, which answer the timer's alerts.
    dir: StateDir,
    /// The database in [`FILE`].
    saved: Option<Identity>,
    /// The earlier database, if the node now has another one that no restore has installed.
    replaced: Option<Identity>,
}

impl SeenDatabase {
    /// Loads the entry of `node`. `state` is the value of `--state`.
    pub(super) fn load(state: Option<PathBuf>, node: &Node) -> Result<Self> {
        let dir = StateDir::find_shared_with_timer(state)?;
        let entry: Option<Entry> = dir.load(FILE, &node.key);
        let saved = entry.map(|entry| entry.identity);
        // Releases before 0.15 recorded the database only with each snapshot.
        let earlier = saved.clone().or_else(|| node.earlier_identity.clone());

        let is_replaced = match (&earlier, Identity::of(&node.db)) {
            (Some(earlier), Some(now)) => !earlier.has_origin_of(&now) && !node.is_restored(),
            _ => false,
        };
        Ok(Self {
            dir,
            saved,
            replaced: if is_replaced { earlier } else { None },
        })
    }

    /// Puts the check of the mount before `advice`, if another database was here.
    pub(crate) fn with_mount_first(&self, node: &Node, advice: String) -> String {
        if self.replaced.is_none() {
            return advice;
        }
        format!(
            "first check that the node's disk is mounted, because an earlier run has read another \
             database in {}; if it is not, stop the node, mount the disk, and start the node \
             again, without a repair; otherwise {advice}",
            quoted_path(&node.db)
        )
    }

    /// Saves the node's database for later runs. The earlier database stays in the record until its
    /// replacement has a snapshot, and `status` says that it neither differs nor is behind.
    pub(crate) fn save(&self, node: &Node, status: Status, out: &mut Output) -> Result<()> {
        let is_failure = matches!(status, Status::Differs | Status::Behind);
        let is_established = node.database.position().is_some() && node.newest_boundary().is_some();

        let identity = if self.replaced.is_some() && (is_failure || !is_established) {
            self.replaced.clone()
        } else if is_established {
            Identity::of(&node.db)
        } else {
            None
        };
        match identity {
            Some(identity) if self.saved.as_ref() != Some(&identity) => {
                self.dir.save(FILE, &node.key, &Entry { identity }, out)
            }
            _ => Ok(()),
        }
    }
}
