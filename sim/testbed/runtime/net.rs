//! TCP listeners and streams, behind tokio's I/O traits. An address is a node id and a port.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::node::{release, with_node};
use super::sockets::SocketId;

/// A port that accepts connections. Dropping it resets those that it has not accepted yet.
#[derive(Debug)]
pub struct TcpListener {
    port: u16,
}

/// A TCP connection. Reads and writes may be short, and fail after a reset.
///
/// Dropping it closes the connection, or resets the connection if data is unread.
#[derive(Debug)]
pub struct TcpStream {
    id: SocketId,
}

impl TcpListener {
    /// Listens on a port of this node.
    ///
    /// # Errors
    /// If the port has a listener.
    pub async fn bind(port: u16) -> io::Result<Self> {
        with_node(|node| node.sockets.bind(port))?;
        Ok(Self { port })
    }

    /// Waits for a connection. Dropping the future loses none.
    pub async fn accept(&self) -> TcpStream {
        let id = poll_fn(|context| with_node(|node| node.sockets.poll_accept(self.port, context.waker())));
        TcpStream { id: id.await }
    }
}

impl Drop for TcpListener {
    fn drop(&mut self) {
        release(|node| node.sockets.unbind(self.port));
    }
}

impl TcpStream {
    /// Connects to a port of a node. It waits while that node is down or cut off.
    ///
    /// # Errors
    /// If the node does not exist or does not listen, the link is reset, or either node has 1,024
    /// sockets.
    pub async fn connect(peer: u64, port: u16) -> io::Result<Self> {
        // The stream exists before the handshake, so that a cancelled call frees its socket.
        let stream = Self { id: with_node(|node| node.sockets.connect(peer, port))? };
        poll_fn(|context| with_node(|node| node.sockets.poll_writable(stream.id, context.waker()))).await?;
        Ok(stream)
    }

    /// Returns the id of the node at the other end.
    pub fn peer(&self) -> u64 {
        self.id.peer
    }
}

impl AsyncRead for TcpStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let data = with_node(|node| node.sockets.poll_read(self.id, buffer.remaining(), context.waker()));
        buffer.put_slice(&ready!(data)?);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TcpStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, data: &[u8]) -> Poll<io::Result<usize>> {
        with_node(|node| node.sockets.poll_write(self.id, data, context.waker()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(with_node(|node| node.sockets.shut_down(self.id)))
    }
}

impl Drop for TcpStream {
    fn drop(&mut self) {
        release(|node| node.sockets.close(self.id));
    }
}
