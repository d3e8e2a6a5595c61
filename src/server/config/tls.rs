//! The settings of TLS on the ports other than gRPC.

use super::{ConfigError, Settings, TlsFiles, get, path, server_files};
use crate::net::tls::{NodeTlsFiles, TlsMode};

/// The validated `node_` and `http_` keys of TLS.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct TlsSettings {
    /// The key `node_tls`, if it is given.
    pub mode: Option<TlsMode>,
    /// The files for peer links, the requests port and `RaftService`.
    pub node: Option<NodeTlsFiles>,
    /// The files for HTTP.
    pub http: Option<TlsFiles>,
}

impl TlsSettings {
    /// Validates the settings.
    ///
    /// # Errors
    /// [`ConfigError`] for an invalid value, or for a missing key that another one needs.
    pub fn resolve(settings: &Settings) -> Result<Self, ConfigError> {
        let mode = settings.contains_key(MODE).then(|| get(settings, MODE, parse_mode)).transpose()?;
        let is_wanted = mode.is_some_and(|mode| mode != TlsMode::Off)
            || NODE_KEYS.iter().any(|key| settings.contains_key(key));
        let node_files = || {
            let [certificate, key, authorities] =
                NODE_KEYS.map(|key| path(settings, key)?.ok_or(ConfigError::Missing { key }));
            Ok(NodeTlsFiles { certificate: certificate?, key: key?, authorities: authorities? })
        };
        let http = server_files(settings, ["http_certificate", "http_key", "http_client_ca"])?;
        Ok(Self { mode, node: is_wanted.then(node_files).transpose()?, http })
    }

    /// Returns the node's files and their mode, unless TLS between nodes is off.
    pub fn node_in_use(&self) -> Option<(&NodeTlsFiles, TlsMode)> {
        self.node
            .as_ref()
            .zip(Some(self.mode.unwrap_or(TlsMode::Require)).filter(|mode| *mode != TlsMode::Off))
    }
}

fn parse_mode(text: &str) -> Option<TlsMode> {
    [TlsMode::Off, TlsMode::Prefer, TlsMode::Require]
        .into_iter()
        .find(|mode| text.trim().eq_ignore_ascii_case(mode.name()))
}

const MODE: &str = "node_tls";
const NODE_KEYS: [&str; 3] = ["node_certificate", "node_key", "node_ca"];
