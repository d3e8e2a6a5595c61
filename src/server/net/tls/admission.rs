//! Decides who may use a port. A refusal's text goes to the other side and into the log.

use chronon_wire::tls::Identity;

use super::credentials::TlsMode;

/// A port that speaks the native protocol.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Port {
    Peers,
    Requests,
}

impl Port {
    /// Admits a connection without TLS.
    pub(super) fn admit_plain(self, mode: TlsMode) -> Result<(), String> {
        let refusal = match (mode, self) {
            (TlsMode::Off | TlsMode::Prefer, _) => return Ok(()),
            (TlsMode::Require, Self::Peers) => {
                "the peer port requires TLS, and the dialling node uses plain TCP; set `node_certificate`, \
                 `node_key` and `node_ca` on that node, or node_tls = \"prefer\" on the other until all have them"
            }
            (TlsMode::Require, Self::Requests) => {
                "the requests port requires TLS; give --tls-ca, --tls-certificate and --tls-key with an \
                 administrator's certificate from `chronon tls init`"
            }
        };
        Err(refusal.to_owned())
    }

    /// Admits the holder of a verified certificate. `None` stands for no certificate or no name.
    ///
    /// A client of the requests port then still needs its [rights](crate::net::rights).
    pub(super) fn admit(self, holder: Option<&Identity>) -> Result<(), String> {
        let found =
            holder.map_or_else(|| "none, or one without a name".to_owned(), |it| format!("that of {it}"));
        match (self, holder) {
            (_, Some(Identity::Node(_))) | (Self::Requests, _) => Ok(()),
            (Self::Peers, _) => Err(format!(
                "the peer port needs a node's certificate, and got {found}; set `node_certificate` to one from \
                 `chronon tls issue --node ID`"
            )),
        }
    }
}

/// The refusal of a TLS connection by a node without TLS.
pub(super) const TLS_IS_OFF: &str = "the other side uses TLS, which is off on this node; set `node_certificate`, \
    `node_key` and `node_ca` here, or connect without TLS";
