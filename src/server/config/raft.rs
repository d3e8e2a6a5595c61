//! The settings of Raft groups.

use std::net::SocketAddr;
use std::num::NonZeroU64;

use super::tls::TlsSettings;
use super::{ConfigError, Settings, TlsFiles, get, path, tls_files};
use crate::net::peer_resolver::Place;

/// The validated `raft_` keys.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct RaftSettings {
    /// The listen address of `RaftService`. Without it, Raft groups use the peer links.
    pub listen: Option<SocketAddr>,
    /// The address that peers call, if it is not `listen`.
    pub advertise: Option<Place>,
    /// The gRPC port's certificate and key, with the CA that signs the nodes' certificates.
    /// `None` if the node has a certificate of its own, which the service then uses.
    pub tls: Option<TlsFiles>,
    /// The number of applied entries after which a Raft group takes a snapshot.
    pub snapshot_threshold: Option<NonZeroU64>,
}

impl RaftSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value, or for a missing key that another one needs.
    pub fn resolve(settings: &Settings) -> Result<Self, ConfigError> {
        let listen = optional(settings, "raft_listen", |text| text.parse().ok())?;
        let is_callable = |place: &Place| !place.is_wildcard() && place.port() != 0;
        let advertise = optional(settings, "raft_advertise", |text| text.parse().ok().filter(is_callable))?;
        let snapshot_threshold = optional(settings, "raft_snapshot_threshold", parse_count)?;
        let authority = path(settings, "raft_ca")?;
        if listen.is_none() && (advertise.is_some() || authority.is_some()) {
            return Err(ConfigError::Missing { key: "raft_listen" });
        }
        let has_own = TlsSettings::resolve(settings)?.node_in_use().is_some();
        if let Some(given) = settings.get("raft_ca").filter(|_| has_own) {
            let allowed = "no value beside `node_ca`, which verifies the callers of RaftService too";
            let place = given.source.clone();
            let found = given.text.clone();
            return Err(ConfigError::Value { place, key: "raft_ca", found, allowed });
        }
        let tls = match tls_files(settings)?.filter(|_| listen.is_some() && !has_own) {
            Some(files) => {
                let authority =
                    authority.or(files.client_ca).ok_or(ConfigError::Missing { key: "raft_ca" })?;
                Some(TlsFiles { client_ca: Some(authority), ..files })
            }
            None if authority.is_some() => return Err(ConfigError::Missing { key: "grpc_certificate" }),
            None => None,
        };
        Ok(Self { listen, advertise, tls, snapshot_threshold })
    }
}

fn optional<T>(
    settings: &Settings,
    key: &'static str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<Option<T>, ConfigError> {
    settings.contains_key(key).then(|| get(settings, key, |text| parse(text.trim()))).transpose()
}

/// Parses a number such as `10000`, `10_000` or `10,000`.
fn parse_count(text: &str) -> Option<NonZeroU64> {
    let is_grouped = text.split(['_', ',']).skip(1).all(|digits| digits.len() == 3);
    let count: NonZeroU64 = text.replace(['_', ','], "").parse().ok()?;
    (is_grouped && count.get() <= THRESHOLD_MAX).then_some(count)
}

const THRESHOLD_MAX: u64 = 1_000_000_000;
