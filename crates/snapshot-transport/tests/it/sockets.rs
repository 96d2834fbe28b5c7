//! What a server can do to a connection besides answering.

use std::io;
use std::net::TcpStream;

use tokio::net::TcpSocket;

/// Closes a connection with a TCP reset.
pub(crate) fn reset(connection: TcpStream) -> io::Result<()> {
    TcpSocket::from_std_stream(connection).set_zero_linger()
}

/// Keeps the receive buffer of a connection small. Linux would grow it to many MiB, and so hide
/// from the client how much the server has read.
pub(crate) fn limit_receive_buffer(connection: &TcpStream) -> io::Result<()> {
    TcpSocket::from_std_stream(connection.try_clone()?).set_recv_buffer_size(256 << 10)
}
