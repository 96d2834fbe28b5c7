//! Servers on the loopback interface, so that the network does not limit what is measured: a web server, which is a mirror or
//! an aggregator, and a Sui full node.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result};

/// The full node of `tools/stand_in.py`. The process ends when this value is dropped, which closes its standard input.
pub(super) struct FullNode {
    _process: Child,
    pub(super) url: String,
}

impl FullNode {
    /// Starts a full node for the chain that the JSON file `description` describes.
    pub(super) fn start(description: &Path) -> Result<Self> {
        let mut process = Command::new("python3")
            .args(["-c", include_str!("../../../../tools/stand_in.py")])
            .arg(description)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("cannot run python3, which the benchmark needs for its full node")?;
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
pub(super) fn serve(root: PathBuf, delay: Duration) -> Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let root = root.clone();
            // The client sees what goes wrong, and reports it.
            thread::spawn(move || answer_all(&root, delay, stream));
        }
    });
    Ok(address)
}

/// Answers the requests of one connection with whole files or the ranges that are asked for.
#[expect(clippy::disallowed_methods, reason = "the delay is simulated")]
fn answer_all(root: &Path, delay: Duration, mut stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut lines = BufReader::new(stream.try_clone()?).lines();
    while let Some(first) = lines.next() {
        let first = first?;
        let path = first.split(' ').nth(1).context("no path")?;
        let mut range = None;
        for line in &mut lines {
            let line = line?.to_ascii_lowercase();
            if line.is_empty() {
                break;
            }
            if let Some(bytes) = line.strip_prefix("range: bytes=") {
                let (first, last) = bytes.split_once('-').context("no range")?;
                range = Some((first.parse::<u64>()?, last.parse::<u64>()?));
            }
        }
        thread::sleep(delay);
        let Ok(mut file) = File::open(root.join(path.trim_start_matches('/'))) else {
            stream.write_all(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")?;
            continue;
        };
        let size = file.metadata()?.len();
        // An aggregator rejects a range that does not end inside the blob.
        if path.starts_with("/v1/blobs/") && range.is_some_and(|(_, last)| last >= size) {
            stream.write_all(b"HTTP/1.1 416 Range Not Satisfiable\r\nContent-Length: 0\r\n\r\n")?;
            continue;
        }
        let status = match range {
            Some(_) => "206 Partial Content",
            None => "200 OK",
        };
        let (first, last) = range.unwrap_or((0, size));
        let last = last.min(size.saturating_sub(1));
        let length = last + 1 - first;
        write!(
            stream,
            "HTTP/1.1 {status}\r\nContent-Range: bytes {first}-{last}/{size}\r\nContent-Length: {length}\r\n\r\n"
        )?;
        file.seek(SeekFrom::Start(first))?;
        io::copy(&mut file.take(length), &mut stream)?;
    }
    Ok(())
}
