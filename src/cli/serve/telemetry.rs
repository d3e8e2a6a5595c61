//! Starts the two optional parts of a node that carry telemetry: the UDP listener and the export
//! of traces.

use std::net::{SocketAddr, UdpSocket};

use anyhow::Context as _;
use chronon_core::types::NodeId;

use chronon_frontend::shared::Serving;
use chronon_server::metrics::Metrics;
use chronon_server::status_cell::StatusCell;
use chronon_server::traces::{Exporter, Identity, TraceSettings};

/// Opens the UDP port, and publishes its datagrams through the broker of `serving`.
pub(super) fn listen_on_udp(
    address: SocketAddr,
    serving: Option<&Serving>,
    metrics: &Metrics,
) -> anyhow::Result<()> {
    let serving = serving.context(
        "key `udp`: the listener needs groups of the kinds `catalog` and `events`, and this cluster lacks them",
    )?;
    let socket = UdpSocket::bind(address).with_context(|| {
        format!("key `udp`: cannot listen on {address}; choose another with --udp or CHRONON_UDP")
    })?;
    let udp = socket.local_addr().context("cannot serve UDP")?;
    chronon_frontend::udp::start(socket, serving, metrics.udp.clone()).context("cannot serve UDP")?;
    tracing::info!(%udp, "serving datagrams");
    Ok(())
}

/// Starts the exporter if the `OTEL_*` variables ask for it. Unusable ones do not stop the node,
/// because a platform may set them for all its programs.
pub(super) fn export_traces(
    (node, version): (NodeId, &str),
    status: &StatusCell,
    metrics: &Metrics,
) -> anyhow::Result<Option<Exporter>> {
    let variable = |name: &str| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned());
    let identity = Identity { instance: node.to_string(), version: version.to_owned() };
    match TraceSettings::read(&variable, identity) {
        Ok(Some(settings)) => {
            tracing::info!(collector = settings.collector(), "exporting traces");
            let (exporter, queue) =
                Exporter::start(settings, metrics.traces.clone()).context("cannot export traces")?;
            status.export_spans_to(queue);
            Ok(Some(exporter))
        }
        Ok(None) => Ok(None),
        Err(why) => {
            tracing::warn!("no traces are exported: {why}");
            Ok(None)
        }
    }
}
