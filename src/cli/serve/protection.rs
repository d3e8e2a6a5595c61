//! Applies the TLS settings of `serve`, and refuses the ports that they leave open, unless `insecure` names those.
//!
//! A node that requires client certificates on gRPC never leaves its requests port open by default.
//! Without certificates of its own it protects that port with those of gRPC, or refuses to start if
//! that would cut it off from its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use anyhow::Context as _;
use chronon_core::types::GroupInit;
use chronon_frontend::grpc;
use chronon_frontend::shared::tls::ServerTls;
use chronon_server::broker::ClusterMap;
use chronon_server::config::{Insecure, KafkaSettings, RaftSettings, ServeConfig, TlsFiles, TlsSettings};
use chronon_server::net::address_book::AddressBook;
use chronon_server::net::tls::{NodeTls, NodeTlsFiles, TlsMode};
use chronon_wire::tls::{self, Identity};

/// The settings of all ports.
pub(super) struct Ports<'a> {
    pub config: &'a ServeConfig,
    pub tls: &'a TlsSettings,
    pub raft: &'a RaftSettings,
    pub kafka: &'a KafkaSettings,
    pub udp: Option<SocketAddr>,
    /// True if the key `http_api` serves the API without access control.
    pub has_open_api: bool,
    pub insecure: &'a Insecure,
}

/// A way into the node that has no protection.
struct Opening {
    /// The key of its port.
    key: &'static str,
    cause: String,
    remedy: &'static str,
}

/// The TLS of the ports other than gRPC and Kafka.
pub(super) struct Protection {
    pub node: Option<NodeTls>,
    /// False if `node` has the files of gRPC.
    has_node_keys: bool,
    pub http: Option<ServerTls>,
    /// The openings that `insecure` allows, for the log and the status.
    pub warnings: Vec<String>,
}

impl Protection {
    pub(super) fn start(ports: &Ports<'_>, groups: &[GroupInit]) -> anyhow::Result<Self> {
        let Ports { config, tls: settings, insecure, .. } = *ports;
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
        let http = http.context("cannot serve HTTP over TLS")?;
        let mut protection = Self {
            node,
            has_node_keys: settings.node_in_use().is_some(),
            http: http.map(|tls| tls.guarded_at(guarded(insecure, "http", config.http))),
            warnings: Vec::new(),
        };
        protection.warnings = protection.check(ports, serves_grpc)?;
        if settings.node.is_some() && protection.node.is_none() {
            let unused = "`node_certificate`, `node_key` and `node_ca` are unused, because `node_tls` is off";
            protection.warnings.push(unused.to_owned());
        }
        Ok(protection)
    }

    pub(super) fn mode(&self) -> TlsMode {
        self.node.as_ref().map_or(TlsMode::Off, NodeTls::mode)
    }

    /// Returns the node's TLS if it has the keys for it. Otherwise `RaftService` has its own files.
    pub(super) fn for_raft_service(&self) -> Option<NodeTls> {
        self.node.clone().filter(|_| self.has_node_keys)
    }

    /// Fails if the node has an opening that `insecure` does not name, and returns a warning for each other.
    fn check(&self, ports: &Ports<'_>, serves_grpc: bool) -> anyhow::Result<Vec<String>> {
        let mut openings = self.plain_ports(ports, serves_grpc);
        if serves_grpc && checks_clients(ports.config.grpc_tls.as_ref()) {
            openings.extend(self.ways_round_certificates(ports));
        }
        let describe = |opening: &Opening| format!("{}; {}", opening.cause, opening.remedy);
        if openings.iter().all(|opening| ports.insecure.allows(opening.key)) {
            return Ok(openings.iter().map(describe).collect());
        }
        let refused = openings.iter().filter(|opening| !ports.insecure.allows(opening.key));
        let keys: BTreeSet<&str> = openings.iter().map(|opening| opening.key).collect();
        let keys = Vec::from_iter(keys).join(",");
        anyhow::bail!(
            "{}\nIf only trusted programs can connect, start with --insecure={keys} \
             (CHRONON_INSECURE={keys}, or insecure = true in the file)",
            Vec::from_iter(refused.map(describe)).join("\n")
        )
    }

    /// Returns the ports beyond loopback that lack TLS.
    fn plain_ports(&self, ports: &Ports<'_>, serves_grpc: bool) -> Vec<Opening> {
        let Ports { config, tls, raft, kafka, .. } = *ports;
        let mut openings = Vec::new();
        let mut note = |key, name: &str, address: SocketAddr, harm: &str, remedy| {
            if is_exposed(&address) {
                let cause = format!(
                    "the {name} port {address} is unprotected: it has no TLS beyond loopback, so anyone on the network \
                     can {harm}"
                );
                openings.push(Opening { key, cause, remedy });
            }
        };
        if self.mode() != TlsMode::Require {
            note("peers_listen", "peer", config.peers_listen, "pose as a node", self.node_remedy());
            note(
                "requests",
                "requests",
                config.requests,
                "read all data and remove nodes",
                self.node_remedy(),
            );
        }
        if let Some(address) = raft.listen
            && raft.tls.is_none()
            && !self.has_node_keys
        {
            note("raft_listen", "RaftService", address, "pose as a node", self.node_remedy());
        }
        if serves_grpc && config.grpc_tls.is_none() {
            note("grpc", "gRPC", config.grpc, EAVESDROP, "set `grpc_certificate` and `grpc_key`");
        }
        if tls.http.is_none() {
            note("http", "HTTP", config.http, EAVESDROP, "set `http_certificate` and `http_key`");
        }
        if let Some(main) = kafka.listen
            && kafka.tls.is_none()
        {
            for address in [main].into_iter().chain(kafka.listeners.values().map(|listener| listener.listen))
            {
                note("kafka", "Kafka", address, EAVESDROP, "set `kafka_certificate` and `kafka_key`");
            }
        }
        if let Some(address) = ports.udp {
            note("udp", "UDP", address, "read and replay tokens and events", "remove the key `udp`");
        }
        openings
    }

    /// Returns the ports, also on loopback, that serve the events of gRPC without asking for a certificate.
    fn ways_round_certificates(&self, ports: &Ports<'_>) -> Vec<Opening> {
        let mut openings = Vec::new();
        let mut note = |key, name: &str, remedy| {
            let cause = format!("the {name} offers a way round the client certificates of gRPC");
            openings.push(Opening { key, cause, remedy });
        };
        if self.mode() != TlsMode::Require {
            note("requests", "requests port", self.node_remedy());
        }
        if ports.kafka.listen.is_some() && !checks_clients(ports.kafka.tls.as_ref()) {
            note("kafka", "Kafka port", "set `kafka_certificate`, `kafka_key` and `kafka_client_ca`");
        }
        if ports.has_open_api && !checks_clients(ports.tls.http.as_ref()) {
            note(
                "http",
                "HTTP API",
                "set `http_client_ca`, or remove `http_api` and run `chronon auth enable`",
            );
        }
        if ports.udp.is_some() {
            note("udp", "UDP port", "remove the key `udp`");
        }
        openings
    }

    fn node_remedy(&self) -> &'static str {
        match self.mode() {
            TlsMode::Prefer => "set node_tls = \"require\" once every node has its certificate",
            _ => "run `chronon tls init`, and set `node_certificate`, `node_key` and `node_ca`",
        }
    }
}

/// Returns the address of a port with TLS, if it must refuse other machines while nothing identifies its clients.
pub(super) fn guarded(insecure: &Insecure, key: &str, address: SocketAddr) -> Option<IpAddr> {
    (is_exposed(&address) && !insecure.allows(key)).then_some(address.ip())
}

pub(super) fn checks_clients(tls: Option<&TlsFiles>) -> bool {
    tls.is_some_and(|files| files.client_ca.is_some())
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
         without `node_tls`. To leave it open, give --node-tls off --insecure=requests"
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

const EAVESDROP: &str = "connect, or read the traffic";
const BORROWED: &str = "the requests port uses the TLS files of gRPC, because `grpc_client_ca` is set and \
    `node_certificate` is not";

#[cfg(test)]
mod tests {
    use chronon_server::config::{
        Given, Insecure, KafkaSettings, RaftSettings, ServeConfig, Settings, Source, TlsSettings, udp_address,
    };

    use super::{Ports, Protection};

    /// Returns the warnings or the refusal of a node without TLS between nodes.
    fn check(settings: &[(&'static str, &str)]) -> Result<Vec<String>, String> {
        let all = [("data_dir", "d"), ("cluster", "c"), ("node", "1")].iter().chain(settings);
        let settings: Settings = all
            .map(|(key, text)| (*key, Given { text: (*text).to_owned(), source: Source::Default }))
            .collect();
        let ports = Ports {
            config: &ServeConfig::resolve(settings.clone(), Settings::new()).unwrap(),
            tls: &TlsSettings::resolve(&settings).unwrap(),
            raft: &RaftSettings::resolve(&settings).unwrap(),
            kafka: &KafkaSettings::resolve(&settings).unwrap(),
            udp: udp_address(&settings).unwrap(),
            has_open_api: settings.contains_key("http_api"),
            insecure: &Insecure::resolve(&settings).unwrap(),
        };
        let plain = Protection { node: None, has_node_keys: false, http: None, warnings: Vec::new() };
        plain.check(&ports, true).map_err(|error| error.to_string())
    }

    #[test]
    fn a_plain_port_beyond_loopback_needs_insecure() {
        for key in ["peers_listen", "requests", "raft_listen", "grpc", "http", "kafka", "udp"] {
            for address in ["0.0.0.0:1", "[::]:1", "192.0.2.1:1"] {
                let other = if key == "udp" { "http" } else { "udp" };
                for insecure in ["false", other] {
                    let refusal = check(&[(key, address), ("insecure", insecure)]).unwrap_err();
                    assert!(
                        refusal.contains(address) && refusal.contains(&format!("--insecure={key}")),
                        "{refusal}"
                    );
                }
                for insecure in ["true", key] {
                    assert_eq!(check(&[(key, address), ("insecure", insecure)]).unwrap().len(), 1);
                }
            }
            for address in ["127.0.0.2:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
                assert_eq!(check(&[(key, address)]), Ok(Vec::new()));
            }
        }
        assert_eq!(
            check(&[("grpc", "0.0.0.0:1"), ("grpc_certificate", "c"), ("grpc_key", "k")]),
            Ok(Vec::new())
        );
        assert!(check(&[("kafka", "127.0.0.1:1"), ("kafka_listeners", "far=0.0.0.0:2/host:2")]).is_err());
    }

    #[test]
    fn client_certificates_on_grpc_leave_no_other_way_to_the_events() {
        let certified = [("grpc_certificate", "c"), ("grpc_key", "k"), ("grpc_client_ca", "a")];
        assert!(check(&certified).unwrap_err().contains("requests port offers a way round"));
        let with = |more: &[(&'static str, &'static str)]| {
            check(&[&certified[..], &[("insecure", "requests")], more].concat())
        };
        for opening in [("kafka", "127.0.0.1:1"), ("udp", "127.0.0.1:1"), ("http_api", "true")] {
            assert!(with(&[opening]).unwrap_err().contains("offers a way round"), "{opening:?}");
        }
        let kafka = [
            ("kafka", "127.0.0.1:1"),
            ("kafka_certificate", "c"),
            ("kafka_key", "k"),
            ("kafka_client_ca", "a"),
        ];
        assert!(with(&kafka).is_ok());
    }
}
