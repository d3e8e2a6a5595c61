//! The confidential settings of an endpoint.

use alloc::vec::Vec;

/// An endpoint's signing secrets and custom headers. It lacks `Debug`, so no log can show it.
#[derive(Default)]
pub struct EndpointSecrets<'a> {
    /// The signing secrets, newest first.
    pub signing: Vec<&'a str>,
    /// The names and values of the custom headers.
    pub headers: Vec<(&'a str, &'a str)>,
}
