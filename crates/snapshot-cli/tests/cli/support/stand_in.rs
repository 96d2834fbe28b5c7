//! Runs `tools/stand_in.py`: a Sui full node and a Walrus aggregator on loopback.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

pub(crate) struct StandIn {
    pub(crate) url: String,
    pub(crate) aggregator: String,
    description: PathBuf,
    child: Child,
}

impl StandIn {
    /// Starts the servers in `dir`, which the paths of blobs are relative to.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass `json!`")]
    pub(crate) fn start(dir: &Path, description: Value) -> Self {
        let file = tempfile::NamedTempFile::with_prefix_in("chain", dir).expect("a file");
        let (_, path) = file.keep().expect("kept");
        fs::write(&path, description.to_string()).expect("written");
        let mut child = Command::new("python3")
            .arg("-B")
            .arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tools/stand_in.py"))
            .arg(&path)
            .current_dir(dir)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("python3 is installed");
        let mut line = String::new();
        BufReader::new(child.stdout.take().expect("piped"))
            .read_line(&mut line)
            .expect("the URLs");
        let (url, aggregator) = line.trim_end().split_once(' ').expect("two URLs");
        Self {
            url: url.to_owned(),
            aggregator: aggregator.to_owned(),
            description: path,
            child,
        }
    }

    /// Replaces the state of the chain.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass `json!`")]
    pub(crate) fn describe(&self, description: Value) {
        fs::write(&self.description, description.to_string()).expect("written");
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        self.child.wait().expect("the servers end with their input");
    }
}
