//! The host under which other machines reach a self-managed node, and further names for its certificate.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener, TcpStream};
use std::time::Duration;

use anyhow::Context as _;
use chronon_server::config::Settings;
use chronon_server::net::peer_resolver::Place;

use crate::tls::HOSTS_MAX;
use crate::tls::hosts::{parse_host, with_port};

/// At least one host. The first is the node's address.
#[derive(Clone, Debug)]
pub(super) struct Hosts(Vec<String>);

impl Hosts {
    /// Reads the key `advertise`.
    pub(super) fn given(settings: &Settings) -> anyhow::Result<Option<Self>> {
        let Some(given) = settings.get("advertise") else { return Ok(None) };
        Self::parse(&given.text).map(Some).with_context(|| format!("{}: key `advertise`", given.source))
    }

    /// Returns the address from which this machine reaches one of `nodes`, or else its only IPv4 address.
    pub(super) fn detect(nodes: &[Place]) -> anyhow::Result<Self> {
        let source = |node: &Place| TcpStream::connect_timeout(&node.find()?, CONNECT_TIMEOUT)?.local_addr();
        if let Some(address) = nodes.iter().find_map(|node| source(node).ok()) {
            return Ok(Self(vec![address.ip().to_string()]));
        }
        let interfaces =
            if_addrs::get_if_addrs().context("cannot list this machine's addresses; give --advertise")?;
        let usable =
            interfaces.iter().filter(|interface| !interface.is_loopback() && !interface.is_link_local());
        let addresses: Vec<String> =
            usable.map(|interface| interface.ip()).filter(IpAddr::is_ipv4).map(|ip| ip.to_string()).collect();
        let found = match addresses.len() {
            1 => return Ok(Self(addresses)),
            0 => "no IPv4 address beyond loopback".to_owned(),
            _ => format!("the addresses {}", addresses.join(", ")),
        };
        anyhow::bail!("this machine has {found}; give the one that the other nodes reach with --advertise")
    }

    pub(super) fn all(&self) -> &[String] {
        &self.0
    }

    pub(super) fn place(&self, port: u16) -> anyhow::Result<Place> {
        Ok(with_port(&self.0[0], port)?)
    }

    /// Returns the address to listen on: the advertised one if this machine has it, and otherwise a wildcard.
    pub(super) fn listen_ip(&self) -> IpAddr {
        match self.0[0].parse::<IpAddr>() {
            Ok(ip) if TcpListener::bind((ip, 0)).is_ok() => ip,
            Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
            Err(_) if self.0[0] == "localhost" => Ipv4Addr::LOCALHOST.into(),
            Ok(IpAddr::V4(_)) | Err(_) => Ipv4Addr::UNSPECIFIED.into(),
        }
    }

    fn parse(text: &str) -> anyhow::Result<Self> {
        let mut hosts = Vec::new();
        for host in text.split(',').map(str::trim).filter(|host| !host.is_empty()) {
            anyhow::ensure!(hosts.len() < HOSTS_MAX, "it has more than {HOSTS_MAX} hosts");
            anyhow::ensure!(
                host.parse::<Place>().is_err(),
                "{host:?} has a port; give only the host, and set ports with --peers-listen, --requests, --grpc and --http"
            );
            hosts.push(parse_host(host).map_err(anyhow::Error::msg)?);
        }
        anyhow::ensure!(!hosts.is_empty(), "it is empty; give a host name or an IP address");
        Ok(Self(hosts))
    }
}

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
