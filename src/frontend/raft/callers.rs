//! Serves `RaftService` with the node's own TLS, under which every caller is a known node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::NodeId;
use chronon_server::metrics::GatewayMetrics;
use chronon_server::net::listening::{Listening, is_warning_due};
use chronon_server::net::tls::NodeTls;
use chronon_wire::tls::{HTTP_2, Identity, identity};
use futures_util::StreamExt as _;
use tokio::task::JoinSet;
use tokio::time::interval;

use crate::shared::tls;
use crate::shared::transport::Transport;

/// Serves each connection with the server that `server_for` makes for the node in its certificate.
/// All connections are closed when an authority is removed.
pub(super) async fn serve(
    listening: Listening,
    node_tls: NodeTls,
    metrics: GatewayMetrics,
    server_for: impl Fn(NodeId) -> io::Result<Arc<Transport>>,
) -> io::Result<()> {
    let own = node_tls.clone();
    let config = move || {
        let mut config = Arc::unwrap_or_clone(own.server());
        config.alpn_protocols.push(HTTP_2.into());
        Arc::new(config)
    };
    let mut connections = JoinSet::new();
    let mut checks = interval(CHECK_INTERVAL);
    let mut warned = None;
    let mut trust_epoch = node_tls.trust_epoch();
    let mut incoming = tls::incoming_with(listening, config, metrics);
    loop {
        tokio::select! {
            _ = checks.tick() => {
                let current = node_tls.trust_epoch();
                if std::mem::replace(&mut trust_epoch, current) != current {
                    connections.abort_all();
                }
            }
            Some(_ended) = connections.join_next() => {}
            stream = incoming.next() => {
                let Some(stream) = stream.transpose()? else { return Ok(()) };
                match stream.get_ref().1.peer_certificates().and_then(|chain| identity(chain.first()?)) {
                    Some(Identity::Node(caller)) => {
                        let only = tokio_stream::once(Ok(stream));
                        connections.spawn(server_for(caller)?.serve(only, |stream| stream.get_ref().0.activity()));
                    }
                    holder if is_warning_due(&mut warned) => tracing::warn!(
                        "RaftService refused {}: a caller needs a node's certificate from `chronon tls`",
                        Identity::in_words(holder.as_ref())
                    ),
                    _ => {}
                }
            }
        }
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
