//! Reads the holder, the hosts and the expiry of a certificate.
//!
//! A certificate names its holder with one URI among its alternative names: `chronon://node/3`,
//! `chronon://admin/alice` or `chronon://client/billing`.

use std::fmt;
use std::time::{Duration, SystemTime};

use chronon_core::types::NodeId;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};
use webpki::EndEntityCert;

use super::{names, provider};

/// The holder of a certificate.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Identity {
    /// A node. It may open peer links under this id, and use the requests port.
    Node(NodeId),
    /// An administrator, who may use the requests port.
    Admin(String),
    /// Any other client.
    Client(String),
}

/// The descriptive fields of a certificate.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Description {
    /// The common name of its subject.
    pub common_name: Option<String>,
    /// Its DNS names, then its IP addresses.
    pub hosts: Vec<String>,
    /// Its `SubjectPublicKeyInfo`, in DER.
    pub public_key: Vec<u8>,
    /// Its subject, in DER.
    pub subject: Vec<u8>,
    /// The subject of its issuer, in DER.
    pub issuer: Vec<u8>,
    /// Its subject key identifier.
    pub key_identifier: Option<Vec<u8>>,
}

/// Returns the holder of a DER certificate. The caller must have verified the certificate: its
/// issuer vouches for the role.
///
/// A certificate without a `chronon:` URI is a client's, named by its common name or else its first
/// DNS name. Returns `None` if it has no name, several such URIs, or a malformed one.
pub fn identity(certificate: &[u8]) -> Option<Identity> {
    let certificate = CertificateDer::from(certificate);
    let parsed = EndEntityCert::try_from(&certificate).ok()?;
    let mut uris = parsed.valid_uri_names().filter_map(|uri| uri.strip_prefix(SCHEME));
    match (uris.next(), uris.next()) {
        (Some(path), None) => Identity::parse(path),
        (Some(_), Some(_)) => None,
        (None, _) => {
            // A malformed subject must not let the holder go by another name.
            let common_name = names::common_name(parsed.subject()).ok()?;
            let name = common_name.or_else(|| parsed.valid_dns_names().next())?;
            let is_plain =
                (1..=FOREIGN_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
            is_plain.then(|| Identity::Client(name.to_owned()))
        }
    }
}

/// Returns the descriptive fields of a DER certificate, or `None` if it is malformed.
pub fn describe(certificate: &CertificateDer<'_>) -> Option<Description> {
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    let addresses = names::ip_addresses(certificate).into_iter().map(|address| address.to_string());
    Some(Description {
        common_name: names::common_name(parsed.subject()).ok()?.map(str::to_owned),
        hosts: parsed.valid_dns_names().map(str::to_owned).chain(addresses).collect(),
        public_key: parsed.subject_public_key_info().to_vec(),
        subject: parsed.subject().to_vec(),
        issuer: parsed.issuer().to_vec(),
        key_identifier: names::key_identifier(certificate),
    })
}

/// Returns a certificate's expiry time, taken from the error of verifying it at a time far in the
/// future.
pub fn expiry(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    match first_objection(certificate, UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX)))? {
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(not_after.as_secs()))
        }
        _ => None,
    }
}

/// Verifies a certificate against no authority at all. The verifier checks dates and constraints
/// before it looks for the issuer, so its error describes the certificate itself.
pub fn first_objection(certificate: &CertificateDer<'_>, at: UnixTime) -> Option<rustls::Error> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    let algorithms = provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&parsed, &RootCertStore::empty(), &[], at, algorithms).err()
}

impl Identity {
    /// The rule of [`Identity::is_name`], for messages.
    pub const NAME_RULE: &str = "a letter or digit, then up to 63 letters, digits, `-`, `_`, `.` or `@`";

    /// Returns the URI that binds this identity to a certificate.
    pub fn uri(&self) -> String {
        match self {
            Self::Node(node) => format!("{SCHEME}node/{node}"),
            Self::Admin(name) => format!("{SCHEME}admin/{name}"),
            Self::Client(name) => format!("{SCHEME}client/{name}"),
        }
    }

    /// Returns true if `text` can be the name in such a URI.
    pub fn is_name(text: &str) -> bool {
        text.len() <= NAME_BYTES_MAX
            && text.starts_with(|first: char| first.is_ascii_alphanumeric())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte))
    }

    /// Describes the holder of a certificate that may name none.
    pub fn in_words(identity: Option<&Self>) -> String {
        identity.map_or_else(|| "an unnamed holder".to_owned(), Self::to_string)
    }

    fn parse(path: &str) -> Option<Self> {
        match path.split_once('/').filter(|(_, name)| Self::is_name(name))? {
            ("node", id) => id.parse().ok().filter(|id| *id > 0).map(|id| Self::Node(NodeId::new(id))),
            ("admin", name) => Some(Self::Admin(name.to_owned())),
            ("client", name) => Some(Self::Client(name.to_owned())),
            _ => None,
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "node {node}"),
            Self::Admin(name) => write!(f, "administrator {name}"),
            Self::Client(name) => write!(f, "client {name}"),
        }
    }
}

const SCHEME: &str = "chronon://";
const NAME_BYTES_MAX: usize = 64;
/// The length of the longest DNS name.
const FOREIGN_NAME_BYTES_MAX: usize = 253;
