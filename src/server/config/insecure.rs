//! The key `insecure`, which names the ports that may be unprotected.

use super::{ConfigError, Settings, get, parse_switch};

/// Unstable: the keys of the ports that the operator has chosen to leave open.
#[derive(Clone, Debug, Default)]
pub struct Insecure(Vec<&'static str>);

impl Insecure {
    /// Reads the key. Without it, no port may be unprotected.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value.
    pub fn resolve(settings: &Settings) -> Result<Self, ConfigError> {
        if settings.contains_key(KEY) { get(settings, KEY, parse).map(Self) } else { Ok(Self::default()) }
    }

    /// Returns true if the port with this key may be unprotected.
    pub fn allows(&self, port: &str) -> bool {
        assert!(PORTS.contains(&port), "{port} is the key of a port");
        self.0.contains(&port)
    }
}

fn parse(text: &str) -> Option<Vec<&'static str>> {
    match parse_switch(text) {
        Some(true) => Some(PORTS.to_vec()),
        Some(false) => Some(Vec::new()),
        None => {
            let names =
                text.split(',').map(|name| name.trim().replace('-', "_")).filter(|name| !name.is_empty());
            names.map(|name| PORTS.into_iter().find(|port| *port == name)).collect()
        }
    }
}

const KEY: &str = "insecure";
const PORTS: [&str; 7] = ["peers_listen", "requests", "raft_listen", "grpc", "http", "kafka", "udp"];
