//! Access to single entries of an endpoint's `secrets`.

use alloc::string::String;

use crate::catalog::Endpoint;
use crate::format::fields::{decode_header, encode_header};

impl Endpoint {
    /// Returns the secrets with which requests are signed.
    pub fn signing_secrets(&self) -> impl Iterator<Item = &String> {
        self.secrets.iter().filter(|secret| Self::header_in(secret).is_none())
    }

    /// Returns the names and values of the custom headers.
    pub fn headers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.secrets.iter().filter_map(|secret| Self::header_in(secret))
    }

    /// Returns the entry of [`Self::secrets`] that holds a custom header. Headers are stored there
    /// because this struct and backups have no other place for a secret.
    pub fn header_secret(name: &str, value: &str) -> String {
        encode_header(name, value)
    }

    /// Reverses [`Self::header_secret`]. Returns `None` for a signing secret.
    pub fn header_in(secret: &str) -> Option<(&str, &str)> {
        decode_header(secret)
    }
}
