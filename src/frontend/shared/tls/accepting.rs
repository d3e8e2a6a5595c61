//! Performs the TLS handshakes of the ports for clients. A failure is reported to the client as
//! an alert, and is logged and counted.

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
use super::reload::watch_files;
use chronon_server::metrics::{GatewayMetrics, HandshakeFailure};
use chronon_server::net::listening::{Accepted, Listening};
use chronon_wire::tls::{cause_of, explain, is_plain_text};

/// Returns a stream of established connections. Handshakes run concurrently, so a slow client
/// delays no other.
pub(crate) fn incoming(
    listening: Listening,
    server_tls: ServerTls,
    metrics: GatewayMetrics,
) -> ReceiverStream<io::Result<TlsStream<Accepted>>> {
    let current = watch_files(server_tls, metrics.clone());
    incoming_with(listening, move || Arc::clone(&current.borrow()), metrics)
}

/// Like [`incoming`], with the configuration that `current` returns for each connection.
pub(crate) fn incoming_with(
    mut listening: Listening,
    current: impl Fn() -> Arc<ServerConfig> + Send + 'static,
    metrics: GatewayMetrics,
) -> ReceiverStream<io::Result<TlsStream<Accepted>>> {
    let (sender, accepted) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut refusals = Refusals { metrics, warned: None };
        // The listener's connection limit bounds this set.
        let mut handshakes = JoinSet::new();
        loop {
            tokio::select! {
                () = sender.closed() => return,
                (stream, peer) = listening.next() => {
                    let config = current();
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
            // Drain the socket so that the client can read the alert. A TLS 1.3 client has already
            // sent its first request, and closing with unread data would reset the connection.
            let drain = async {
                stream.shutdown().await?;
                copy(&mut stream.take(LEFT_BYTES_MAX), &mut sink()).await
            };
            // Close the connection anyway if the client does not.
            let _ = timeout(DRAIN_TIMEOUT, drain).await;
            Err(error)
        }
    }
}

/// Logs and counts failed handshakes.
struct Refusals {
    metrics: GatewayMetrics,
    warned: Option<Instant>,
}

impl Refusals {
    fn note(&mut self, error: &io::Error, peer: SocketAddr) {
        let failure = failure(error);
        self.metrics.handshake_failed(failure);
        // A port probe connects and closes without sending anything. Do not warn about it.
        let is_news = error.kind() != ErrorKind::UnexpectedEof;
        if is_news && self.warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL) {
            self.warned = Some(Instant::now());
            tracing::warn!(%peer, why = %error, remedy = cause_of(error).map(remedy), "a TLS handshake failed");
        } else {
            tracing::debug!(%peer, why = %error, "a TLS handshake failed");
        }
    }
}

fn remedy(error: &rustls::Error) -> String {
    if is_plain_text(error) {
        "the client does not use TLS; it needs https://, or for Kafka, SSL or SASL_SSL".to_owned()
    } else {
        explain(error)
    }
}

fn failure(error: &io::Error) -> HandshakeFailure {
    match cause_of(error) {
        Some(rustls::Error::NoCertificatesPresented) => HandshakeFailure::NoCertificate,
        Some(rustls::Error::InvalidCertificate(_)) => HandshakeFailure::BadCertificate,
        _ => HandshakeFailure::Other,
    }
}

/// The timeout of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The limits on time and bytes for draining a rejected connection.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
const LEFT_BYTES_MAX: u64 = 1 << 20;
/// Minimum interval between warnings about failed handshakes.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
