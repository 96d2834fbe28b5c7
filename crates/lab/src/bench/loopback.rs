//! The benchmark's servers. They use the loopback interface, so that the network does not limit
//! what is measured.
//!
//! A simulated Sui full node answers queries about the chain. A web server serves snapshots, either
//! as a plain mirror or as an *aggregator*, which is Walrus's HTTP server for blobs.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};
use test_support::scripted::{Request, listen};

/// The full node of `tools/stand_in.py`. The process ends when this value is dropped, which closes
/// its standard input.
pub(super) struct FullNode {
    _process: Child,
    pub(super) url: String,
}

impl FullNode {
    /// Starts a full node for the chain that the JSON file `description` describes.
    pub(super) fn start(description: &str) -> Result<Self> {
        let mut process = Command::new("python3")
            .args(["-c", include_str!("../../../../tools/stand_in.py")])
            .arg(description)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot run python3, which the benchmark needs for its full node")?;

        // The script prints two URLs on one line. The first is the full node's.
        let mut urls = String::new();
        BufReader::new(process.stdout.take().context("no pipe")?).read_line(&mut urls)?;
        let (url, _) = urls
            .split_once(' ')
            .context("the full node did not start")?;
        Ok(Self {
            _process: process,
            url: url.to_owned(),
        })
    }
}

/// Serves the files in `root` until this process ends, and waits for `delay` before each response.
/// Returns the server's address.
pub(super) fn serve(root: PathBuf, delay: Duration) -> String {
    listen(move |stream| answer_all(&root, delay, &stream))
}

/// Answers the requests of one connection. Unlike the servers of the tests, it keeps the connection
/// open and streams from disk.
#[expect(clippy::disallowed_methods, reason = "the delay is simulated")]
fn answer_all(root: &Path, delay: Duration, mut stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    while let Some(Request { path, range, .. }) = Request::read(&mut reader) {
        thread::sleep(delay);
        let Ok(mut file) = File::open(root.join(&path)) else {
            stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")?;
            continue;
        };

        let size = file.metadata()?.len() as usize;
        let (first, end) = range.unwrap_or((0, size));
        // An aggregator rejects a range that does not end inside the blob.
        if path.starts_with("v1/blobs/") && end > size {
            stream.write_all(b"HTTP/1.1 416 Range Not Satisfiable\r\nContent-Length: 0\r\n\r\n")?;
            continue;
        }

        let status = if range.is_some() {
            "206 Partial Content"
        } else {
            "200 OK"
        };
        let end = end.min(size);
        let last = end - 1;
        let length = end - first;
        write!(
            stream,
            "HTTP/1.1 {status}\r\nContent-Range: bytes {first}-{last}/{size}\r\nContent-Length: \
             {length}\r\n\r\n"
        )?;
        file.seek(SeekFrom::Start(first as u64))?;
        io::copy(&mut file.take(length as u64), &mut stream)?;
    }
    Ok(())
}
