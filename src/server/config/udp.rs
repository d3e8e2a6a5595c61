//! The setting of the UDP listener.

use std::net::SocketAddr;

use super::{ConfigError, Settings, get};

/// Reads the key `udp`. Without it, the node does not listen.
///
/// # Errors
/// [`ConfigError`] for an invalid address.
pub fn udp_address(settings: &Settings) -> Result<Option<SocketAddr>, ConfigError> {
    settings.contains_key(KEY).then(|| get(settings, KEY, |text| text.parse().ok())).transpose()
}

const KEY: &str = "udp";
