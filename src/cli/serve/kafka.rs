//! Opens the Kafka port of `serve`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

use anyhow::Context as _;

use super::protection::{Ports, guarded};
use super::{Launch, bind, reachable};
use chronon_frontend::shared::tls::ServerTls;
use chronon_kafka::Options;
use chronon_server::config::ConfigError;
use chronon_server::open_files::ConnectionLimits;

/// Binds the port if the node has one, and takes its connections from those of gRPC in `room`.
pub(super) fn open(
    launch: &Launch,
    ports: &Ports<'_>,
    has_events: bool,
    room: &mut ConnectionLimits,
) -> anyhow::Result<Option<Options>> {
    let Ports { config, kafka: settings, .. } = *ports;
    // A node with TLS must not get a plain port that nobody has asked for.
    let is_implied =
        launch.dev && has_events && config.grpc_tls.is_none() && !launch.settings.contains_key("kafka");
    let listener = match settings.listen {
        Some(_) if !has_events => anyhow::bail!(
            "key `kafka`: the port needs groups of the kinds `catalog` and `events`, and this cluster lacks them"
        ),
        Some(address) if address.ip().is_unspecified() && settings.advertise.is_none() && !launch.dev => {
            return Err(ConfigError::Missing { key: "kafka_advertise" })
                .with_context(|| format!("Kafka clients cannot be sent to {address}"));
        }
        Some(address) => bind("kafka", address)?,
        None if is_implied => match TcpListener::bind(DEV_ADDRESS) {
            Ok(listener) => listener,
            Err(error) => {
                tracing::info!(why = %error, "{DEV_ADDRESS} is not free, so this node serves no Kafka clients; choose an address with --kafka");
                return Ok(None);
            }
        },
        None => {
            if settings.advertise.is_some() || settings.tls.is_some() || !settings.listeners.is_empty() {
                tracing::warn!("the other `kafka_` keys are unused, because `kafka` is off");
            }
            return Ok(None);
        }
    };
    let address = listener.local_addr().context("cannot serve Kafka")?;
    let local = reachable(address);
    let advertised = settings.advertise.clone().unwrap_or_else(|| (local.ip().to_string(), local.port()));
    let connections_max = if is_implied && room.grpc < GRPC_FEW {
        SPARE_CONNECTIONS
    } else {
        room.grpc /= 2;
        room.grpc
    };
    Ok(Some(Options {
        listener,
        advertised,
        tls: tls_of(ports, address)?,
        cluster: config.cluster,
        connections_max,
    }))
}

/// Binds the further listeners. They have the certificate of the `main` port, and equal shares of its connections.
pub(super) fn open_further(
    ports: &Ports<'_>,
    main: Option<&mut Options>,
) -> anyhow::Result<BTreeMap<String, Options>> {
    let settings = ports.kafka;
    let mut further = BTreeMap::new();
    let Some(main) = main else { return Ok(further) };
    main.connections_max = main.connections_max.div_ceil(settings.listeners.len() + 1);
    for (name, wanted) in &settings.listeners {
        let options = Options {
            listener: bind("kafka_listeners", wanted.listen)?,
            advertised: wanted.advertise.clone(),
            tls: tls_of(ports, wanted.listen)?,
            ..*main
        };
        further.insert(name.clone(), options);
    }
    Ok(further)
}

fn tls_of(ports: &Ports<'_>, address: SocketAddr) -> anyhow::Result<Option<ServerTls>> {
    let Some(files) = &ports.kafka.tls else { return Ok(None) };
    let tls = ServerTls::read_for_kafka(files).context("cannot serve Kafka over TLS")?;
    Ok(Some(tls.guarded_at(guarded(ports.insecure, "kafka", address))))
}

const DEV_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9092);
/// Below this limit, gRPC gives up no connections for a port that nobody has asked for.
const GRPC_FEW: usize = 2000;
/// Such a port uses the descriptors that a single node does not need for peer links.
const SPARE_CONNECTIONS: usize = 32;
