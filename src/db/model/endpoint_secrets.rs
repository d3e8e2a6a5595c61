//! The confidential settings of an endpoint.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

/// An endpoint's signing secrets and custom headers.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct EndpointSecrets {
    /// The signing secrets: the newest first, then older ones that receivers may still use.
    pub signing: Vec<String>,
    /// The names and values of the custom headers.
    pub headers: Vec<(String, String)>,
}

/// Shows only their numbers, so that no log can reveal one.
impl fmt::Debug for EndpointSecrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} secrets and {} headers", self.signing.len(), self.headers.len())
    }
}
