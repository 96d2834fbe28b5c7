//! Writes the metrics of `status` for node_exporter's textfile collector.

use std::fs::{self, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use snapshot_file::filesystem::is_same_file;
use snapshot_file::publish::Replace;
use snapshot_format::Epoch;

use crate::error::Result;
use crate::output::{Destination, ForceArg, Output, require_outside_database, warn_of};

#[derive(Default)]
pub(crate) struct Gauges {
    /// Of the node, of the chain, and of the last certified snapshot.
    pub(crate) epochs: [Option<Epoch>; 3],
    pub(crate) is_repaired: bool,
}

pub(crate) struct Textfile {
    path: PathBuf,
    /// The label that tells the nodes of one host apart.
    node: Option<String>,
}

impl Textfile {
    /// Replaces the success of an earlier run with `unchecked`, so that it does not outlast a run that fails or is killed.
    /// A verdict that alerts stays: otherwise each run would resolve the alert.
    pub(crate) fn open(path: &Path, node: Option<&str>, out: &mut Output) -> Result<Self> {
        require_outside_database(path, "--textfile")?;
        let escape = |name: &str| {
            name.replace('\\', r"\\")
                .replace('"', "\\\"")
                .replace('\n', r"\n")
        };
        let file = Self {
            path: path.to_owned(),
            node: node.map(|name| format!("node=\"{}\"", escape(name))),
        };
        let old = read(path);
        let has = |status| old.contains(&format!("{} 1\n", file.series(status)));
        let is_file =
            Destination::of(path.into()).file().is_some() && (path.is_file() || !path.exists());
        if is_file && !has("differs") && !has("behind") {
            // A failure is reported when the verdict is written.
            let _ = file.write("unchecked", &Gauges::default(), out);
        }
        Ok(file)
    }

    /// node_exporter keeps only the first of two equal series.
    pub(crate) fn warn_of_duplicate(&self, out: &mut Output) {
        let files = fs::read_dir(self.path.with_file_name(".")).into_iter();
        for other in files.flatten().flatten().map(|entry| entry.path()) {
            if other.extension().is_some_and(|it| it == "prom")
                && !is_same_file(&other, &self.path)
                && read(&other).contains(&self.series("agrees"))
            {
                out.warn(format_args!("{} has the same metrics, so node_exporter drops one verdict: give each node its own --node-name", other.display()));
            }
        }
    }

    fn series(&self, status: &str) -> String {
        let node = String::from_iter(self.node.iter().map(|it| format!(",{it}")));
        format!("blob_snapshot_status{{status=\"{status}\"{node}}}")
    }

    pub(crate) fn write(&self, verdict: &str, gauges: &Gauges, out: &mut Output) -> Result<()> {
        let head = |name, help| format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
        let mut text = head("blob_snapshot_status", "1 for the verdict of the last run.");
        for status in ["agrees", "pending", "differs", "behind", "unchecked"] {
            text += &format!("{} {}\n", self.series(status), u8::from(status == verdict));
        }
        let now = UNIX_EPOCH.elapsed().ok().map(|time| time.as_secs());
        let [node, chain, certified] = gauges.epochs.map(|epoch| Some(u64::from(epoch?.0)));
        let values = [node, chain, certified, now, Some(gauges.is_repaired.into())];
        let labels = String::from_iter(self.node.iter().map(|it| format!("{{{it}}}")));
        for ((name, help), value) in GAUGES.into_iter().zip(values) {
            text.extend(value.map(|it| format!("{}{name}{labels} {it}\n", head(name, help))));
        }
        let (destination, replace) = (Destination::of(self.path.clone()), Replace::Allow);
        if destination.file().is_none() {
            return destination.write_whole(text.as_bytes(), ForceArg { replace }, out);
        }
        let mut file = destination.begin(ForceArg { replace })?;
        file.write_all(text.as_bytes())?;
        // node_exporter runs as another user. A file system without modes rejects this.
        let _ = (file.uncompressed()?).map(|it| it.set_permissions(Permissions::from_mode(0o644)));
        warn_of(&file.commit()?, out);
        Ok(())
    }
}

const GAUGES: [(&str, &str); 5] = [
    ("blob_snapshot_node_epoch", "Epoch of the newest snapshot."),
    ("blob_snapshot_chain_epoch", "Current epoch on chain."),
    ("blob_snapshot_last_certified_epoch", "Certified on chain."),
    ("blob_snapshot_last_run_timestamp_seconds", "Unix time."),
    ("blob_snapshot_repaired", "1 while pending after a repair."),
];

/// The text of a small, regular file; otherwise nothing.
fn read(path: &Path) -> String {
    let is_small = fs::metadata(path).is_ok_and(|it| it.is_file() && it.len() < 1 << 16);
    let text = is_small.then(|| fs::read_to_string(path).ok());
    text.flatten().unwrap_or_default()
}
