//! Opens an async connection to another node's requests port.

use std::io;
use std::net::SocketAddr;

use chronon_core::codec::frame::write_frame;
use chronon_core::types::NodeId;
use chronon_wire::protocol::{CLIENTS, CREDENTIAL};
use chronon_wire::tls;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::credentials::{NodeTls, TlsMode};

/// A connection over TCP or TLS. Its writes must be flushed.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects to `node`. `prepare` sets the socket's options. Without TLS it presents `credential`.
/// The caller sets the time limit.
pub(crate) async fn dial(
    node: NodeId,
    address: SocketAddr,
    tls: Option<&NodeTls>,
    credential: String,
    prepare: fn(&TcpStream) -> io::Result<()>,
) -> io::Result<Box<dyn Stream>> {
    let connect = async || {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true).and_then(|()| prepare(&stream)).map(|()| stream)
    };
    if let Some(own) = tls {
        let error =
            match TlsConnector::from(own.client()).connect(tls::node_name(node), connect().await?).await {
                Ok(stream) => return Ok(Box::new(stream)),
                Err(error) => error,
            };
        match tls::cause_of(&error) {
            Some(cause) if tls::is_plain_text(cause) && own.mode() != TlsMode::Require => {}
            Some(cause) => return Err(io::Error::other(tls::explain(cause))),
            None => return Err(error),
        }
    }
    let mut stream = connect().await?;
    let mut frame = Vec::new();
    write_frame(CLIENTS, CREDENTIAL, credential.as_bytes(), &mut frame);
    stream.write_all(&frame).await?;
    Ok(Box::new(stream))
}
