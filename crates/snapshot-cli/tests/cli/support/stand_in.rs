//! Runs `tools/stand_in.py`, which mocks a Sui full node and a Walrus aggregator on loopback.
//!
//! A JSON *description* specifies the state of the chain and the blobs to serve. The script
//! documents its fields.

use std::fs;
use std::io::{self, BufRead as _, BufReader, Read, Write as _};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::LazyLock;

use serde_json::Value;

/// The process that forks all stand-ins of this test binary, and the path of its socket. It ends
/// with the test binary.
static LAUNCHER: LazyLock<(Child, String)> = LazyLock::new(|| {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut child = Command::new("python3")
        .arg("-B")
        .arg(package.join("tests/cli/support/stand_in_launcher.py"))
        .arg(package.join("../../tools"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("python3 is installed");
    let socket = first_line(child.stdout.take().expect("piped"));
    (child, socket)
});

fn first_line(output: impl Read) -> String {
    let line = BufReader::new(output).lines().next();
    line.expect("the script starts").expect("a line")
}

/// The two mock servers, which stop when this value is dropped.
pub(crate) struct StandIn {
    /// The URL of the full node.
    pub(crate) url: String,
    /// The URL of the aggregator.
    pub(crate) aggregator: String,
    /// The servers read this file again for each request.
    description_file: PathBuf,
    /// The standard input and output of the servers' process.
    connection: UnixStream,
}

impl StandIn {
    /// Starts the servers. The paths of blobs in `description` are relative to `dir`.
    #[expect(clippy::needless_pass_by_value, reason = "callers pass `json!`")]
    pub(crate) fn start(dir: &Path, description: Value) -> Self {
        let file = tempfile::NamedTempFile::with_prefix_in("chain", dir).expect("a file");
        let (_, path) = file.keep().expect("kept");
        fs::write(&path, description.to_string()).expect("written");

        let (_, socket) = &*LAUNCHER;
        let mut connection = UnixStream::connect(socket).expect("the launcher listens");
        writeln!(connection, "{}", path.display()).expect("sent");
        let urls = first_line(&connection);
        let (url, aggregator) = urls.split_once(' ').expect("two URLs");
        Self {
            url: url.to_owned(),
            aggregator: aggregator.to_owned(),
            description_file: path,
            connection,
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
        self.connection.shutdown(Shutdown::Write).expect("open");
        io::copy(&mut self.connection, &mut io::sink()).expect("the servers end with their input");
    }
}
