//! Certificates for the gRPC interface: what files hold becomes what a listener shows, or what a client trusts, or a word on what is
//! wrong.

mod accepting;
mod following;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};

use crate::server::config::TlsFiles;

pub(super) use accepting::incoming;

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

/// What a listener shows, and whom it serves, as its files had it when they were read.
#[derive(Debug)]
pub struct Shown {
    files: TlsFiles,
    contents: Contents,
    config: Arc<ServerConfig>,
}

#[derive(Debug, Eq, PartialEq)]
struct Contents {
    certificates: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    client_authorities: Option<Vec<CertificateDer<'static>>>,
}

impl Shown {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`] naming the file.
    pub fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        Self::of(files, Contents::read(files)?)
    }

    /// What the files say now, unless that is what they said before.
    fn read_again(&self) -> Result<Option<Self>, TlsError> {
        let contents = Contents::read(&self.files)?;
        if contents == self.contents { Ok(None) } else { Self::of(&self.files, contents).map(Some) }
    }

    fn of(files: &TlsFiles, contents: Contents) -> Result<Self, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .expect(USUAL_VERSIONS);
        let builder = match (&files.client_ca, &contents.client_authorities) {
            (Some(path), Some(authorities)) => {
                let roots = Arc::new(trusted(path, authorities.clone())?);
                let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider()).build();
                builder.with_client_cert_verifier(verifier.expect("there is an authority in it"))
            }
            _ => builder.with_no_client_auth(),
        };
        let shown = builder.with_single_cert(contents.certificates.clone(), contents.key.clone_key());
        let mut config = shown.map_err(|what| TlsError::Unusable {
            certificate: files.certificate.clone(),
            key: files.key.clone(),
            what,
        })?;
        config.alpn_protocols.push(HTTP_2.into());
        if contents.certificates.first().is_some_and(is_authority) {
            let certificate = files.certificate.display();
            tracing::warn!(%certificate, "Chronon's own clients will refuse this node: {NEEDS_CA_FALSE}");
        }
        Ok(Self { files: files.clone(), contents, config: Arc::new(config) })
    }

    /// When the first certificate of those that are shown expires.
    fn expires(&self) -> Option<SystemTime> {
        self.contents.certificates.iter().filter_map(expiry).min()
    }
}

impl Contents {
    fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        let TlsFiles { certificate, key, client_ca } = files;
        Ok(Self {
            certificates: certificates(certificate)?,
            key: private_key(key)?,
            client_authorities: client_ca.as_deref().map(certificates).transpose()?,
        })
    }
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

fn trusted(path: &Path, certificates: Vec<CertificateDer<'static>>) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        let added = roots.add(certificate);
        added.map_err(|error| malformed(path, CERTIFICATE, &error))?;
    }
    Ok(roots)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes(path)?).collect();
    let certificates = certificates.map_err(|error| malformed(path, CERTIFICATE, &error))?;
    if certificates.is_empty() {
        return Err(TlsError::Empty { path: path.to_owned(), wanted: CERTIFICATE });
    }
    Ok(certificates)
}

fn private_key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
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

/// When a certificate expires. What verifies certificates tells it of one that is looked at too late, before it asks who signed it.
fn expiry(certificate: &CertificateDer<'_>) -> Option<SystemTime> {
    match first_objection(certificate, UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX)))? {
        rustls::Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(not_after.as_secs()))
        }
        _ => None,
    }
}

/// Returns true for a currently valid certificate with `CA:TRUE`.
fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    first_objection(certificate, UnixTime::now()).is_some_and(|error| remedy(&error).is_some())
}

/// Verifies a certificate against no authority at all. The verifier checks dates and constraints
/// before it looks for the issuer, so its error describes the certificate itself.
fn first_objection(certificate: &CertificateDer<'_>, at: UnixTime) -> Option<rustls::Error> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    let algorithms = provider().signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&parsed, &RootCertStore::empty(), &[], at, algorithms).err()
}

/// Explains a TLS error whose own text does not say what to do.
pub(crate) fn remedy(error: &dyn std::error::Error) -> Option<&'static str> {
    // rustls has no variant for this error: it wraps the verifier's, and prints its name.
    error.to_string().contains("CaUsedAsEndEntity").then_some(NEEDS_CA_FALSE)
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// What is spoken over TLS.
pub const HTTP_2: &[u8] = b"h2";
const NEEDS_CA_FALSE: &str = "the certificate is a CA certificate (CA:TRUE), and a server or client needs one with \
    CA:FALSE; make it with `openssl req -x509 -addext basicConstraints=critical,CA:FALSE ...`";
const CERTIFICATE: &str = "CERTIFICATE";
const PRIVATE_KEY: &str = "PRIVATE KEY";
const USUAL_VERSIONS: &str = "ring has what the usual versions of TLS need";
