//! What a server can do to a connection besides answering.

use std::io;
use std::net::TcpStream;

use tokio::net::TcpSocket;

/// Closes a connection with a TCP reset.
pub(crate) fn reset(connection: TcpStream) -> io::Result<()> {
    TcpSocket::from_std_stream(connection).set_zero_linger()
}
