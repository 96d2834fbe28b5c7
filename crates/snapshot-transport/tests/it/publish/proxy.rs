//! A proxy that stops passing bytes after a limit, so that a client can be killed at that moment.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

/// Forwards bytes between clients and a server, up to a total of `limit` bytes in both directions.
pub(crate) struct Proxy {
    pub(crate) address: String,
    /// The number of bytes read for forwarding. It can exceed the limit.
    pub(crate) passed: Arc<AtomicU64>,
    /// Receives a message when the limit is reached.
    pub(crate) stopped: Receiver<()>,
}

impl Proxy {
    pub(crate) fn new(server: &str, limit: u64) -> Self {
        let passed = Arc::new(AtomicU64::new(0));
        let (sender, stopped) = mpsc::channel();
        let server = server.to_owned();
        let counter = Arc::clone(&passed);
        let address = test_support::scripted::listen(move |client| {
            let server = TcpStream::connect(&server).expect("the server listens");
            thread::scope(|scope| {
                scope.spawn(|| forward(&client, &server, &counter, limit, &sender));
                forward(&server, &client, &counter, limit, &sender)
            })
        });
        Self {
            address,
            passed,
            stopped,
        }
    }
}

/// Forwards one direction of a connection. Notifies `stopped` when `passed` exceeds `limit`.
fn forward(
    mut from: &TcpStream,
    mut to: &TcpStream,
    passed: &AtomicU64,
    limit: u64,
    stopped: &Sender<()>,
) -> io::Result<()> {
    let mut buffer = [0; 4096];
    loop {
        let read = from.read(&mut buffer)?;
        if read == 0 {
            return to.shutdown(Shutdown::Write);
        }
        let before = passed.fetch_add(read as u64, Ordering::SeqCst);
        let allowed = limit.saturating_sub(before).min(read as u64);
        to.write_all(&buffer[..allowed as usize])?;
        if allowed < read as u64 {
            let _ = stopped.send(());
            // The connection stays open until the client ends.
            while from.read(&mut buffer)? > 0 {}
            return Ok(());
        }
    }
}
