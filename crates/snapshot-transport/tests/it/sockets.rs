//! What a server can do to a connection besides answering.

use std::io::{self, Read};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use tokio::net::TcpSocket;

/// Closes a connection with a TCP reset.
pub(crate) fn reset(connection: TcpStream) -> io::Result<()> {
    TcpSocket::from_std_stream(connection).set_zero_linger()
}

/// Fills `buffer` at a steady speed, which takes at least `duration`.
pub(crate) fn read_slowly(
    reader: &mut impl Read,
    buffer: &mut [u8],
    duration: Duration,
) -> io::Result<()> {
    const STEPS: u32 = 100;

    let step_size = buffer.len().div_ceil(STEPS as usize);
    for piece in buffer.chunks_mut(step_size) {
        #[expect(clippy::disallowed_methods, reason = "the slowness is simulated")]
        thread::sleep(duration / STEPS);
        reader.read_exact(piece)?;
    }
    Ok(())
}
