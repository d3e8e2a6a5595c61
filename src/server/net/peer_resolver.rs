//! Resolves peer addresses. A host name is resolved repeatedly, because its address may change
//! while the node runs.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// A configured host and port, such as `10.0.0.1:9200`, `[fd00::1]:9200` or
/// `node-1.example.com:9200`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Place(String);

/// The error that a string is not a valid host and port.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0:?} is not a valid address; give a host and a port, as in 10.0.0.1:9200 or node-1.example.com:9200"
)]
pub struct NoPlace(String);

/// A [`Place`] and its most recently resolved address.
#[derive(Clone, Debug)]
pub(crate) struct PeerResolver {
    place: Place,
    found: Arc<Mutex<Option<SocketAddr>>>,
}

impl FromStr for Place {
    type Err = NoPlace;

    fn from_str(text: &str) -> Result<Self, NoPlace> {
        let is_name = |host: &str| {
            let is_letter = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
            !host.is_empty() && host.bytes().all(is_letter)
        };
        let is_named =
            text.rsplit_once(':').is_some_and(|(host, port)| is_name(host) && port.parse::<u16>().is_ok());
        if text.parse::<SocketAddr>().is_ok() || is_named {
            Ok(Self(text.to_owned()))
        } else {
            Err(NoPlace(text.to_owned()))
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<SocketAddr> for Place {
    fn from(address: SocketAddr) -> Self {
        Self(address.to_string())
    }
}

impl Place {
    /// Returns the host. An IPv6 address keeps its brackets.
    pub fn host(&self) -> &str {
        self.0.rsplit_once(':').map_or(&self.0, |(host, _)| host)
    }

    pub(crate) fn port(&self) -> u16 {
        self.0[self.host().len() + 1..].parse().expect("a place ends in a port")
    }

    pub(crate) fn is_wildcard(&self) -> bool {
        self.0.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_unspecified())
    }

    /// Resolves the address with the system resolver, which may block for a long time.
    ///
    /// # Errors
    ///
    /// Fails if the name cannot be resolved.
    pub fn find(&self) -> std::io::Result<SocketAddr> {
        let addresses: Vec<SocketAddr> = self.0.to_socket_addrs()?.collect();
        // Prefer IPv4: most nodes listen on 0.0.0.0, which does not accept IPv6 connections.
        let address = addresses.iter().find(|address| address.is_ipv4()).or(addresses.first());
        address.copied().ok_or_else(|| std::io::Error::other("the host name resolves to no IP address"))
    }
}

impl PeerResolver {
    /// Creates a resolver. For a host name, a thread repeats the lookup until the resolver is
    /// dropped.
    pub(crate) fn new(place: Place) -> Self {
        let known: Option<SocketAddr> = place.0.parse().ok();
        let found = Arc::new(Mutex::new(known));
        if known.is_none() {
            let known = Arc::downgrade(&found);
            let name = place.clone();
            let look = move || {
                while let Some(found) = known.upgrade() {
                    match name.find() {
                        Ok(address) => *found.lock().unwrap_or_else(PoisonError::into_inner) = Some(address),
                        // Keep the last known address, which may still be valid.
                        Err(error) => tracing::debug!(%name, %error, "cannot resolve a peer's host name"),
                    }
                    drop(found);
                    thread::sleep(POLL_INTERVAL);
                }
            };
            if let Err(error) = thread::Builder::new().name("names".to_owned()).spawn(look) {
                tracing::error!(%error, %place, "cannot start the thread that resolves a peer's host name");
            }
        }
        Self { place, found }
    }

    /// Completes an address that this peer announces: a wildcard becomes the peer's host.
    pub(crate) fn complete(&self, announced: Place) -> Place {
        if announced.is_wildcard() {
            Place(format!("{}:{}", self.place.host(), announced.port()))
        } else {
            announced
        }
    }

    /// Returns `None` until the name has been resolved once.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        *self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for PeerResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.place.fmt(f)
    }
}

/// The interval between lookups.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::{PeerResolver, Place};

    #[test]
    fn an_announced_wildcard_becomes_the_host_of_the_peer() {
        let peer = PeerResolver::new("[fd00::1]:9200".parse().unwrap());
        let complete = |announced: &str| peer.complete(announced.parse().unwrap()).to_string();
        assert_eq!(
            ["0.0.0.0:1", "[::]:2", "node-1:3"].map(complete),
            ["[fd00::1]:1", "[fd00::1]:2", "node-1:3"]
        );
    }

    #[test]
    fn a_peer_location_is_an_address_or_a_host_name_with_a_port() {
        for right in ["10.0.0.1:9200", "[fd00::1]:9200", "localhost:1", "node-1.chronon.svc:9200"] {
            assert_eq!(right.parse::<Place>().unwrap().to_string(), right);
        }
        for wrong in ["", "localhost", ":9200", "localhost:", "localhost:99999", "two words:1", "http://a:1"]
        {
            let error = wrong.parse::<Place>().unwrap_err().to_string();
            assert!(error.contains("as in 10.0.0.1:9200"), "{error}");
        }
        assert!("localhost:9200".parse::<Place>().unwrap().find().unwrap().ip().is_loopback());
    }
}
