//! Runs `tools/stand_in.py`, which mocks a Sui full node and a Walrus aggregator on loopback.
//!
//! A JSON *description* specifies the state of the chain and the blobs to serve. The script
//! documents its fields.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use serde_json::Value;

/// The two mock servers, which stop when this value is dropped.
pub(crate) struct StandIn {
    /// The URL of the full node.
    pub(crate) url: String,
    /// The URL of the aggregator.
    pub(crate) aggregator: String,
    /// The servers read this file again for each request.
    description_file: PathBuf,
    child: Child,
}

impl StandIn {
    /// Starts the servers. The paths of blobs in `description` are relative to `dir`.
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
            description_file: path,
            child,
        }
    }

    /// Replaces the state of the chain.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass `json!`")]
    pub(crate) fn describe(&self, description: Value) {
        fs::write(&self.description_file, description.to_string()).expect("written");
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        self.child.wait().expect("the servers end with their input");
    }
}
