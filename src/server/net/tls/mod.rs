//! Mutual TLS on peer links and the requests port. `docs/operations/security.md` describes it for
//! operators.
//!
//! A node presents one certificate as a server and as a client. The certificate names the node's id.

mod admission;
mod credentials;
mod dial;
mod layer;

pub(crate) use admission::Port;
pub use credentials::{NodeTls, NodeTlsError, NodeTlsFiles, TlsMode};
pub(crate) use dial::{Stream, dial};
pub(crate) use layer::{Layer, TlsFailure};
