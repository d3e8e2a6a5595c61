//! The settings of the Kafka port.

use std::net::SocketAddr;

use super::{ConfigError, Settings, TlsFiles, get, server_files};
use crate::net::peer_resolver::Place;

/// The validated `kafka` keys.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct KafkaSettings {
    /// The listen address. `None` if the key is missing or `off`.
    pub listen: Option<SocketAddr>,
    /// The host and port that clients are told. An IPv6 address has no brackets.
    pub advertise: Option<(String, u16)>,
    /// Without these files, the port is unencrypted.
    pub tls: Option<TlsFiles>,
}

impl KafkaSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value, or for a missing key that another one needs.
    pub fn resolve(settings: &Settings) -> Result<Self, ConfigError> {
        let listen =
            settings.contains_key(LISTEN).then(|| get(settings, LISTEN, parse_listen)).transpose()?.flatten();
        let advertise =
            settings.contains_key(ADVERTISE).then(|| get(settings, ADVERTISE, parse_place)).transpose()?;
        let tls = server_files(settings, ["kafka_certificate", "kafka_key", "kafka_client_ca"])?;
        if !settings.contains_key(LISTEN) && (advertise.is_some() || tls.is_some()) {
            return Err(ConfigError::Missing { key: LISTEN });
        }
        Ok(Self { listen, advertise, tls })
    }
}

fn parse_listen(text: &str) -> Option<Option<SocketAddr>> {
    if text.trim().eq_ignore_ascii_case("off") { Some(None) } else { text.trim().parse().ok().map(Some) }
}

fn parse_place(text: &str) -> Option<(String, u16)> {
    let place: Place = text.trim().parse().ok()?;
    let is_callable = !place.is_wildcard() && place.port() != 0 && place.host().len() <= HOST_BYTES_MAX;
    is_callable.then(|| (place.host().trim_matches(['[', ']']).to_owned(), place.port()))
}

const LISTEN: &str = "kafka";
const ADVERTISE: &str = "kafka_advertise";
const HOST_BYTES_MAX: usize = 253;
