//! Reads certificates and keys from PEM files, and builds the TLS configuration of clients.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

/// Why nothing can be served or asked with these files.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// One cannot be read.
    #[error("{}: {cause}", .path.display())]
    Unreadable {
        /// Which.
        path: PathBuf,
        /// The system's word.
        cause: std::io::Error,
    },
    /// One has nothing of what it is for.
    #[error("{}: there is no {wanted} in PEM in it", .path.display())]
    Empty {
        /// Which.
        path: PathBuf,
        /// What is looked for.
        wanted: &'static str,
    },
    /// One has something else in the place of that.
    #[error("{}: a {wanted} in it is malformed: {what}", .path.display())]
    Malformed {
        /// Which.
        path: PathBuf,
        /// What is looked for.
        wanted: &'static str,
        /// What is wrong.
        what: String,
    },
    /// They do not go together, or are of no use.
    #[error("{} with the key {}: {what}", .certificate.display(), .key.display())]
    Unusable {
        /// The certificate.
        certificate: PathBuf,
        /// The key.
        key: PathBuf,
        /// What is wrong.
        what: rustls::Error,
    },
}

/// The authorities whose certificates are in a file.
///
/// # Errors
/// [`TlsError`] naming the file.
pub fn authorities(path: &Path) -> Result<RootCertStore, TlsError> {
    trusted(path, certificates(path)?)
}

/// What a client trusts, and, as files of a certificate and its key, what it shows.
///
/// # Errors
/// [`TlsError`] naming the file.
pub fn client(trusted: RootCertStore, shown: Option<(&Path, &Path)>) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect(USUAL_VERSIONS)
        .with_root_certificates(trusted);
    let Some((certificate, key)) = shown else { return Ok(builder.with_no_client_auth()) };
    builder
        .with_client_auth_cert(certificates(certificate)?, private_key(key)?)
        .map_err(|what| TlsError::Unusable { certificate: certificate.to_owned(), key: key.to_owned(), what })
}

pub fn trusted(path: &Path, certificates: Vec<CertificateDer<'static>>) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        let added = roots.add(certificate);
        added.map_err(|error| malformed(path, CERTIFICATE, &error))?;
    }
    Ok(roots)
}

pub fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes(path)?).collect();
    let certificates = certificates.map_err(|error| malformed(path, CERTIFICATE, &error))?;
    if certificates.is_empty() {
        return Err(TlsError::Empty { path: path.to_owned(), wanted: CERTIFICATE });
    }
    Ok(certificates)
}

pub fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(&bytes(path)?).map_err(|error| match error {
        pem::Error::NoItemsFound => TlsError::Empty { path: path.to_owned(), wanted: PRIVATE_KEY },
        error => malformed(path, PRIVATE_KEY, &error),
    })
}

fn bytes(path: &Path) -> Result<Vec<u8>, TlsError> {
    fs::read(path).map_err(|cause| TlsError::Unreadable { path: path.to_owned(), cause })
}

fn malformed(path: &Path, wanted: &'static str, error: &dyn std::error::Error) -> TlsError {
    TlsError::Malformed { path: path.to_owned(), wanted, what: error.to_string() }
}

/// Explains a TLS error whose own text does not say what to do.
pub fn remedy(error: &dyn std::error::Error) -> Option<&'static str> {
    // rustls has no variant for this error: it wraps the verifier's, and prints its name.
    error.to_string().contains("CaUsedAsEndEntity").then_some(NEEDS_CA_FALSE)
}

pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// What is spoken over TLS.
pub const HTTP_2: &[u8] = b"h2";

pub const NEEDS_CA_FALSE: &str = "the certificate is a CA certificate (CA:TRUE), and a server or client needs one with \
    CA:FALSE; make it with `openssl req -x509 -addext basicConstraints=critical,CA:FALSE ...`";

const CERTIFICATE: &str = "CERTIFICATE";

const PRIVATE_KEY: &str = "PRIVATE KEY";

pub const USUAL_VERSIONS: &str = "ring has what the usual versions of TLS need";
