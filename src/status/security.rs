//! The part of a node's status that says how its ports are protected.

use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};
use serde::Serialize;

/// A node's use of TLS. The default stands for a node of a release that does not report it.
#[derive(Clone, Debug, Default, Eq, PartialEq, EncodeDerive, DecodeDerive, Serialize)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct SecurityReport {
    /// The mode of its peer links and its requests port: `off`, `prefer` or `require`.
    pub node_tls: Option<String>,
    /// The peers to which it has a link over TLS.
    pub tls_peers: Vec<u64>,
    /// The expiry of its certificate, in seconds since 1970.
    pub certificate_expires: Option<u64>,
    /// Unprotected ports and problems with certificates, each with its remedy.
    pub warnings: Vec<String>,
}
