//! Host names and IP addresses without a port.

use std::net::{IpAddr, SocketAddr};

use chronon_server::net::peer_resolver::{NoPlace, Place};
use rustls::pki_types::DnsName;

/// Returns a host as a certificate names it.
pub(crate) fn parse_host(text: &str) -> Result<String, String> {
    let host = text.trim().trim_matches(['[', ']']);
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() => {
            Err(format!("{ip} is a wildcard; give the address that clients use"))
        }
        Ok(ip) => Ok(ip.to_string()),
        Err(_) if DnsName::try_from(host).is_ok() => Ok(host.trim_end_matches('.').to_ascii_lowercase()),
        Err(_) => Err(format!("{host:?} is neither a host name nor an IP address")),
    }
}

pub(crate) fn with_port(host: &str, port: u16) -> Result<Place, NoPlace> {
    match host.parse() {
        Ok(ip) => Ok(SocketAddr::new(ip, port).into()),
        Err(_) => format!("{host}:{port}").parse(),
    }
}
