//! The settings of the Kafka port.

use std::collections::BTreeMap;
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
    /// The further listeners, by their names in lower case.
    pub listeners: BTreeMap<String, KafkaListener>,
}

/// A further Kafka port, whose clients are sent to the port of the same name on each node.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct KafkaListener {
    /// The listen address.
    pub listen: SocketAddr,
    /// The host and port that its clients are told.
    pub advertise: (String, u16),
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
        let listeners = settings
            .contains_key(LISTENERS)
            .then(|| get(settings, LISTENERS, parse_listeners))
            .transpose()?
            .unwrap_or_default();
        if !settings.contains_key(LISTEN) && (advertise.is_some() || tls.is_some() || !listeners.is_empty()) {
            return Err(ConfigError::Missing { key: LISTEN });
        }
        Ok(Self { listen, advertise, tls, listeners })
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

fn parse_listeners(text: &str) -> Option<BTreeMap<String, KafkaListener>> {
    let mut listeners = BTreeMap::new();
    for entry in text.split(',').filter(|entry| !entry.trim().is_empty()) {
        let (name, addresses) = entry.split_once('=')?;
        let name = name.trim().to_ascii_lowercase();
        let (listen, advertise) = addresses.split_once('/').unwrap_or((addresses, addresses));
        let listener =
            KafkaListener { listen: listen.trim().parse().ok()?, advertise: parse_place(advertise)? };
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        if !is_name || listeners.len() == LISTENERS_MAX || listeners.insert(name, listener).is_some() {
            return None;
        }
    }
    Some(listeners)
}

const LISTENERS: &str = "kafka_listeners";
const LISTENERS_MAX: usize = 8;
const NAME_BYTES_MAX: usize = 32;
const LISTEN: &str = "kafka";
const ADVERTISE: &str = "kafka_advertise";
const HOST_BYTES_MAX: usize = 253;

#[cfg(test)]
mod tests {
    use super::parse_listeners;

    #[test]
    fn listeners_need_distinct_names_and_addresses_that_clients_can_call() {
        let listeners =
            parse_listeners(" Outside = 0.0.0.0:9094 / a.example.com:443, v6=[::1]:9095,").unwrap();
        assert_eq!(listeners["outside"].advertise, ("a.example.com".to_owned(), 443));
        assert_eq!(listeners["v6"].advertise, ("::1".to_owned(), 9095));
        for text in ["a=0.0.0.0:1", "=[::1]:1", "a=[::1]:1,A=[::1]:2", "OUTSIDE://0.0.0.0:9094"] {
            assert_eq!(parse_listeners(text), None, "{text}");
        }
    }
}
