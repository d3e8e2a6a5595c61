//! Connections over TLS, once both sides believe each other. Who is not believed is told why, and so is the operator.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::ServerConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy, sink};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;

use super::ServerTls;
use super::following::follow;
use chronon_server::metrics::{GatewayMetrics, HandshakeFailure};
use chronon_server::net::listening::{Accepted, Listening};

/// All connections, until nobody wants them any more. One that takes its time keeps no other waiting.
pub(crate) fn incoming(
    mut listening: Listening,
    shown: ServerTls,
    metrics: GatewayMetrics,
) -> ReceiverStream<io::Result<TlsStream<Accepted>>> {
    let (sender, accepted) = mpsc::channel(1);
    let in_force = follow(shown, metrics.clone());
    tokio::spawn(async move {
        let mut refusals = Refusals { metrics, told: None };
        // No more than the listener has room for.
        let mut handshakes = JoinSet::new();
        loop {
            tokio::select! {
                () = sender.closed() => return,
                (stream, peer) = listening.next() => {
                    let config = Arc::clone(&in_force.borrow());
                    handshakes.spawn(async move { (shake_hands(config, stream).await, peer) });
                }
                Some(Ok((shaken, peer))) = handshakes.join_next() => match shaken {
                    Ok(stream) => if sender.send(Ok(stream)).await.is_err() { return },
                    Err(error) => refusals.note(&error, peer),
                }
            }
        }
    });
    ReceiverStream::new(accepted)
}

async fn shake_hands(config: Arc<ServerConfig>, stream: Accepted) -> io::Result<TlsStream<Accepted>> {
    let handshake = TlsAcceptor::from(config).accept(stream).into_fallible();
    let Ok(shaken) = timeout(HANDSHAKE_TIMEOUT, handshake).await else {
        return Err(io::Error::new(
            ErrorKind::TimedOut,
            format!("no handshake within {HANDSHAKE_TIMEOUT:?}"),
        ));
    };
    match shaken {
        Ok(stream) => Ok(stream),
        Err((error, mut stream)) => {
            // The client has been told why. Were the connection closed with something unread, the system would reset it, and the client
            // might never read that: a client of TLS 1.3 has sent its first request by then.
            let farewell = async {
                stream.shutdown().await?;
                copy(&mut stream.take(LEFT_BYTES_MAX), &mut sink()).await
            };
            // Who does not listen is let go of all the same.
            let _ = timeout(FAREWELL_MAX, farewell).await;
            Err(error)
        }
    }
}

/// Says and counts who was refused.
struct Refusals {
    metrics: GatewayMetrics,
    told: Option<Instant>,
}

impl Refusals {
    fn note(&mut self, error: &io::Error, peer: SocketAddr) {
        let failure = failure(error);
        self.metrics.handshake_failed(failure);
        // Who looks whether the port is open says nothing and goes: that is no news.
        let is_news = error.kind() != ErrorKind::UnexpectedEof;
        if is_news && self.told.is_none_or(|told| told.elapsed() >= TELL_EACH) {
            self.told = Some(Instant::now());
            tracing::warn!(%peer, why = %error, remedy = chronon_wire::tls::remedy(error), "no connection over TLS");
        } else {
            tracing::debug!(%peer, why = %error, "no connection over TLS");
        }
    }
}

fn failure(error: &io::Error) -> HandshakeFailure {
    match error.get_ref().and_then(|error| error.downcast_ref()) {
        Some(rustls::Error::NoCertificatesPresented) => HandshakeFailure::NoCertificate,
        Some(rustls::Error::InvalidCertificate(_)) => HandshakeFailure::BadCertificate,
        _ => HandshakeFailure::Other,
    }
}

/// Who connects and says nothing is let go of.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client that was refused may take to hear it, and how much is read of what it says meanwhile.
const FAREWELL_MAX: Duration = Duration::from_secs(1);
const LEFT_BYTES_MAX: u64 = 1 << 20;
/// How often it is said to everybody that somebody was refused.
const TELL_EACH: Duration = Duration::from_secs(10);
