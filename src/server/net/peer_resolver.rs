//! Where a peer is: an address, or a name, which may come to mean another address while the node runs.

use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

/// A host and a port, as an operator writes them: `10.0.0.1:9200`, `[fd00::1]:9200`, `node-1.example.com:9200`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Place(String);

/// What is neither.
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is no address; it takes a host and a port, as in 10.0.0.1:9200 or node-1.example.com:9200")]
pub struct NoPlace(String);

/// A place, and the address that it means now.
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

impl Place {
    /// The address that it means now. Asks the system, which may take long.
    ///
    /// # Errors
    /// When the system knows none.
    pub fn find(&self) -> std::io::Result<SocketAddr> {
        let addresses: Vec<SocketAddr> = self.0.to_socket_addrs()?.collect();
        // Who listens on 0.0.0.0, as most do, is not at the IPv6 address of the same name.
        let address = addresses.iter().find(|address| address.is_ipv4()).or(addresses.first());
        address.copied().ok_or_else(|| std::io::Error::other("the name has no address"))
    }
}

impl PeerResolver {
    /// A name is looked up by a thread of its own, again and again, as long as this is there.
    pub(crate) fn new(place: Place) -> Self {
        let known: Option<SocketAddr> = place.0.parse().ok();
        let found = Arc::new(Mutex::new(known));
        if known.is_none() {
            let (known, name) = (Arc::downgrade(&found), place.clone());
            let look = move || {
                while let Some(found) = known.upgrade() {
                    match name.find() {
                        Ok(address) => *found.lock().unwrap_or_else(PoisonError::into_inner) = Some(address),
                        // The last that was known may still be right.
                        Err(error) => tracing::debug!(%name, %error, "a name is not found"),
                    }
                    drop(found);
                    thread::sleep(LOOK_EACH);
                }
            };
            if let Err(error) = thread::Builder::new().name("names".to_owned()).spawn(look) {
                tracing::error!(%error, %place, "nobody can look the name up");
            }
        }
        Self { place, found }
    }

    /// `None` while a name was never found.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        *self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Display for PeerResolver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.place.fmt(f)
    }
}

/// How soon it is seen that a name means another address.
const LOOK_EACH: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::Place;

    #[test]
    fn a_place_is_an_address_or_a_name_with_a_port() {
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
