//! Applies the `raft_` settings of `serve`, and starts the `RaftService`.

use anyhow::Context as _;
use chronon_core::node::NodeConfig;
use chronon_core::types::Protocols;
use chronon_frontend::raft::{RaftTransport, TransportConfig};
use chronon_server::config::{RaftSettings, Settings};
use chronon_server::metrics::Metrics;
use chronon_server::net::raft_carrier::{RaftInbox, RaftPort};
use chronon_server::net::tls::NodeTls;

use super::{bind, transport_security};

/// Fails if a `raft_` key is set for a node without a Raft group.
pub(super) fn check_groups(settings: &Settings, protocols: &Protocols) -> anyhow::Result<()> {
    match settings.iter().find(|(key, _)| key.starts_with("raft_")) {
        Some((key, given)) if protocols.are_all_vsr() => anyhow::bail!(
            "{}: key `{key}` is set, but this node has no Raft group; remove the key, or format a new \
             directory with --consensus raft",
            given.source
        ),
        _ => Ok(()),
    }
}

/// Starts the `RaftService`, if the settings ask for it.
pub(super) fn start(
    settings: &RaftSettings,
    node_tls: Option<NodeTls>,
    node: &NodeConfig,
    protocols: &Protocols,
    metrics: &Metrics,
) -> anyhow::Result<Option<RaftPort>> {
    let Some(listen) = settings.listen else { return Ok(None) };
    let mut config = TransportConfig::new(node.cluster, node.node, protocols.raft_groups());
    let over = if node_tls.is_some() { "TLS, for nodes" } else { transport_security(settings.tls.as_ref()) };
    (config.tls, config.node_tls, config.metrics) = (settings.tls.clone(), node_tls, metrics.clone());
    let inbox = RaftInbox::default();
    let queue = inbox.clone();
    let transport = RaftTransport::spawn(bind("raft_listen", listen)?, config, move |from, message| {
        queue.deliver(from, message)
    })
    .context("cannot serve RaftService")?;
    let listen = transport.address();
    let address = settings.advertise.clone().unwrap_or_else(|| listen.into());
    tracing::info!(%listen, advertised = %address, over, "RaftService is listening");
    Ok(Some(RaftPort { carrier: Box::new(transport), inbox, address }))
}
