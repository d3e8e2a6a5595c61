//! Applies the TLS settings of `serve`, and finds the ports that they leave open.
//!
//! A node that requires client certificates on gRPC never leaves its requests port open by default.
//! Without certificates of its own it protects that port with those of gRPC, or refuses to start if
//! that would cut it off from its peers.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use anyhow::Context as _;
use chronon_core::types::GroupInit;
use chronon_frontend::grpc;
use chronon_frontend::shared::tls::ServerTls;
use chronon_server::broker::ClusterMap;
use chronon_server::config::{KafkaSettings, RaftSettings, ServeConfig, TlsFiles, TlsSettings};
use chronon_server::net::address_book::AddressBook;
use chronon_server::net::tls::{NodeTls, NodeTlsFiles, TlsMode};
use chronon_wire::tls::{self, Identity};

/// The TLS of the ports other than gRPC.
pub(super) struct Protection {
    pub node: Option<NodeTls>,
    /// False if `node` has the files of gRPC.
    has_node_keys: bool,
    pub http: Option<ServerTls>,
    /// The warnings for the log and the status.
    pub warnings: Vec<String>,
    /// A warning that applies only while access control is off.
    pub access_warning: Option<String>,
}

impl Protection {
    pub(super) fn start(
        settings: &TlsSettings,
        config: &ServeConfig,
        raft: &RaftSettings,
        groups: &[GroupInit],
    ) -> anyhow::Result<Self> {
        let nodes = AddressBook::new(BTreeMap::new());
        let serves_grpc = grpc::is_wanted(&ClusterMap { local: config.node, nodes, groups: groups.to_vec() });
        let node = match (settings.node_in_use(), &config.grpc_tls) {
            (Some((files, mode)), _) => {
                let tls = NodeTls::start(files.clone(), mode, Some(config.node));
                Some(tls.context("cannot use TLS between nodes")?)
            }
            (None, Some(files)) if serves_grpc && settings.mode.is_none() => {
                from_grpc(files, config, groups)?
            }
            (None, _) => None,
        };
        let http = settings.http.as_ref().map(ServerTls::read_for_http).transpose();
        let mut own = Self {
            node,
            has_node_keys: settings.node_in_use().is_some(),
            http: http.context("cannot serve HTTP over TLS")?,
            warnings: Vec::new(),
            access_warning: config.grpc_tls.as_ref().filter(|files| files.client_ca.is_none()).and_then(
                |_| {
                    (serves_grpc && is_exposed(&config.grpc)).then(|| {
                    format!(
                        "without access control, anyone who reaches the gRPC port {} may do everything; run \
                         `chronon auth enable`, or set `grpc_client_ca`",
                        config.grpc
                    )
                })
                },
            ),
        };
        own.warnings = own.open_ports(config, raft, serves_grpc);
        if settings.node.is_some() && own.node.is_none() {
            own.warnings.push(
                "`node_certificate`, `node_key` and `node_ca` are unused, because `node_tls` is off"
                    .to_owned(),
            );
        }
        Ok(own)
    }

    /// Adds the warnings about the Kafka port.
    pub(super) fn check_kafka(&mut self, kafka: &KafkaSettings, config: &ServeConfig) {
        let Some(main) = kafka.listen else { return };
        let further = kafka.listeners.values().map(|listener| listener.listen);
        let address = [main].into_iter().chain(further).find(is_exposed).unwrap_or(main);
        if is_exposed(&address) && kafka.tls.is_none() {
            self.warnings.push(format!(
                "the Kafka port {address} is unprotected: it accepts plain TCP beyond loopback, so anyone on \
                 the network can connect, or read the traffic; set `kafka_certificate` and `kafka_key`"
            ));
        }
        let checks_clients =
            |tls: &Option<TlsFiles>| tls.as_ref().is_some_and(|files| files.client_ca.is_some());
        let looks_protected =
            checks_clients(&config.grpc_tls) || (is_exposed(&address) && kafka.tls.is_some());
        if looks_protected && !checks_clients(&kafka.tls) {
            let before = self.access_warning.take().map(|other| other + "; ").unwrap_or_default();
            self.access_warning = Some(format!(
                "{before}without access control, anyone who reaches the Kafka port {address} may use and \
                 delete every topic; run `chronon auth enable`, or set `kafka_client_ca`"
            ));
        }
    }

    pub(super) fn mode(&self) -> TlsMode {
        self.node.as_ref().map_or(TlsMode::Off, NodeTls::mode)
    }

    /// Returns the node's TLS if it has the keys for it. Otherwise `RaftService` has its own files.
    pub(super) fn for_raft_service(&self) -> Option<NodeTls> {
        self.node.clone().filter(|_| self.has_node_keys)
    }

    fn open_ports(&self, config: &ServeConfig, raft: &RaftSettings, serves_grpc: bool) -> Vec<String> {
        let is_open = self.mode() != TlsMode::Require;
        let remedy = match self.mode() {
            TlsMode::Prefer => "set node_tls = \"require\" once every node has its certificate",
            _ => "run `chronon tls init`, and set `node_certificate`, `node_key` and `node_ca`",
        };
        let ports = [
            ("peer", is_open.then_some(config.peers_listen), "pose as a node", remedy),
            ("requests", is_open.then_some(config.requests), "read all data and remove nodes", remedy),
            (
                "RaftService",
                raft.listen.filter(|_| raft.tls.is_none() && !self.has_node_keys),
                "pose as a node",
                remedy,
            ),
            (
                "gRPC",
                (serves_grpc && config.grpc_tls.is_none()).then_some(config.grpc),
                "connect, or read the traffic",
                "set `grpc_certificate` and `grpc_key`",
            ),
            (
                "HTTP",
                self.http.is_none().then_some(config.http),
                "read the status and the metrics",
                "set `http_certificate` and `http_key`",
            ),
        ];
        let warning = |(name, address, harm, remedy): (&str, Option<SocketAddr>, &str, &str)| {
            let address = address.filter(is_exposed)?;
            Some(format!(
                "the {name} port {address} is unprotected: it accepts plain TCP beyond loopback, so anyone on the \
                 network can {harm}; {remedy}"
            ))
        };
        let checks_clients =
            serves_grpc && config.grpc_tls.as_ref().is_some_and(|files| files.client_ca.is_some());
        let bypass = (is_open && checks_clients).then(|| {
            format!("the requests port offers a way round the client certificates of gRPC; {remedy}")
        });
        ports.into_iter().filter_map(warning).chain(bypass).collect()
    }
}

fn is_exposed(address: &SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

/// Protects the node's ports with the files of gRPC, if those require client certificates.
fn from_grpc(
    files: &TlsFiles,
    config: &ServeConfig,
    groups: &[GroupInit],
) -> anyhow::Result<Option<NodeTls>> {
    let TlsFiles { certificate, key, client_ca: Some(authorities) } = files.clone() else { return Ok(None) };
    let voters = groups.iter().flat_map(|group| &group.voters);
    let is_alone = config.peers.keys().chain(voters).all(|node| *node == config.node);
    let is_bound =
        !is_alone && tls::identity(&tls::certificates(&certificate)?[0]) == Some(Identity::Node(config.node));
    anyhow::ensure!(
        is_alone || is_bound,
        "`grpc_client_ca` requires client certificates, but the requests port would let anyone in without one, \
         and the other nodes need that port. To protect it: run `chronon tls init --node ID,ID,...`; start each \
         node in turn with `node_certificate`, `node_key`, `node_ca` and node_tls = \"prefer\"; then restart each \
         without `node_tls`. To leave it open, as earlier releases did, set node_tls = \"off\" (--node-tls off)"
    );
    let tls = NodeTls::start(
        NodeTlsFiles { certificate, key, authorities },
        TlsMode::Require,
        is_bound.then_some(config.node),
    );
    let tls = tls.context(BORROWED)?;
    tracing::info!("{BORROWED}; it admits only administrators, as from `chronon tls init`");
    Ok(Some(tls))
}

const BORROWED: &str = "the requests port uses the TLS files of gRPC, because `grpc_client_ca` is set and \
    `node_certificate` is not";

#[cfg(test)]
mod tests {
    use chronon_server::config::{Given, RaftSettings, ServeConfig, Settings, Source};

    use super::Protection;

    /// Returns the start of each warning of a node without TLS that has these settings.
    fn warnings(settings: &[(&'static str, &str)]) -> Vec<String> {
        let all = [("data_dir", "d"), ("cluster", "c"), ("node", "1")].iter().chain(settings);
        let settings: Settings = all
            .map(|(key, text)| (*key, Given { text: (*text).to_owned(), source: Source::Default }))
            .collect();
        let raft = RaftSettings::resolve(&settings).unwrap();
        let config = ServeConfig::resolve(settings, Settings::new()).unwrap();
        let plain = Protection {
            node: None,
            has_node_keys: false,
            http: None,
            warnings: Vec::new(),
            access_warning: None,
        };
        let warnings = plain.open_ports(&config, &raft, true);
        warnings.iter().map(|warning| warning.split(" is unprotected").next().unwrap().to_owned()).collect()
    }

    #[test]
    fn each_plain_port_beyond_loopback_gets_a_warning() {
        for (key, name) in [
            ("peers_listen", "peer"),
            ("requests", "requests"),
            ("raft_listen", "RaftService"),
            ("grpc", "gRPC"),
            ("http", "HTTP"),
        ] {
            for address in ["0.0.0.0:1", "[::]:1", "192.0.2.1:1"] {
                assert_eq!(warnings(&[(key, address)]), [format!("the {name} port {address}")]);
            }
            for address in ["127.0.0.2:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
                assert_eq!(warnings(&[(key, address)]), [""; 0]);
            }
        }
        assert_eq!(warnings(&[("grpc", "0.0.0.0:1"), ("grpc_certificate", "c"), ("grpc_key", "k")]), [""; 0]);
    }
}
