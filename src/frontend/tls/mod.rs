//! Loads the TLS configuration of the gRPC server from PEM files, and checks its certificates.

mod accepting;
mod reload;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, RootCertStore, ServerConfig};

use chronon_server::config::TlsFiles;
use chronon_wire::tls::{
    HTTP_2, NEEDS_CA_FALSE, TlsError, USUAL_VERSIONS, certificates, private_key, provider, remedy, trusted,
};

pub(crate) use accepting::incoming;

/// The TLS configuration of a server: its certificate and key, and optionally the CAs of its
/// clients.
#[derive(Debug)]
pub struct ServerTls {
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

impl ServerTls {
    /// Reads the files.
    ///
    /// # Errors
    /// [`TlsError`] naming the file.
    pub fn read(files: &TlsFiles) -> Result<Self, TlsError> {
        Self::of(files, Contents::read(files)?)
    }

    /// Reads the files again. Returns `None` if they are unchanged.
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
                builder
                    .with_client_cert_verifier(verifier.expect("the root store has a certificate authority"))
            }
            _ => builder.with_no_client_auth(),
        };
        let server_tls = builder.with_single_cert(contents.certificates.clone(), contents.key.clone_key());
        let mut config = server_tls.map_err(|what| TlsError::Unusable {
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

    /// Returns the earliest expiry time in the certificate chain.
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

/// Returns a certificate's expiry time, taken from the error of verifying it at a time far in the
/// future.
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
