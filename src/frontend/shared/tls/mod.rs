//! Loads the TLS configuration of a gRPC, HTTP or Kafka port from PEM files, and checks its certificates.

mod accepting;
mod reload;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;

use chronon_server::config::TlsFiles;
use chronon_wire::tls::{
    HTTP_2, NEEDS_CA_FALSE, TlsError, USUAL_VERSIONS, certificates, clock, expiry, first_objection,
    private_key, provider, remedy, trusted,
};

pub(crate) use accepting::{incoming, incoming_with};

/// The TLS configuration of a server: its certificate and key, and optionally the CAs of its
/// clients.
#[derive(Debug)]
pub struct ServerTls {
    port: Port,
    files: TlsFiles,
    contents: Contents,
    config: Arc<ServerConfig>,
    /// The port's address, if it is closed to strangers while access control is off.
    pub(crate) guarded: Option<IpAddr>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Port {
    Grpc,
    Http,
    Kafka,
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
        Self::of(Port::Grpc, files, Contents::read(files)?)
    }

    /// Reads the files of the HTTP port.
    ///
    /// # Errors
    /// [`TlsError`] naming the file.
    pub fn read_for_http(files: &TlsFiles) -> Result<Self, TlsError> {
        Self::of(Port::Http, files, Contents::read(files)?)
    }

    /// Reads the files of the Kafka port.
    ///
    /// # Errors
    /// [`TlsError`] naming the file.
    pub fn read_for_kafka(files: &TlsFiles) -> Result<Self, TlsError> {
        Self::of(Port::Kafka, files, Contents::read(files)?)
    }

    /// While access control is off, the port at `address` then refuses the clients of other machines that
    /// have no certificate.
    #[must_use]
    pub fn guarded_at(self, address: Option<IpAddr>) -> Self {
        Self { guarded: address, ..self }
    }

    /// Reads the files again. Returns `None` if they are unchanged.
    fn read_again(&self) -> Result<Option<Self>, TlsError> {
        let contents = Contents::read(&self.files)?;
        if contents == self.contents {
            Ok(None)
        } else {
            Self::of(self.port, &self.files, contents).map(Some)
        }
    }

    fn of(port: Port, files: &TlsFiles, contents: Contents) -> Result<Self, TlsError> {
        let builder = ServerConfig::builder_with_details(provider(), clock::provider())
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
        if files.client_ca.is_some() {
            // A resumed session would skip the verification of a certificate that has since expired.
            (config.send_tls13_tickets, config.session_storage) =
                (0, Arc::new(rustls::server::NoServerSessionStorage {}));
        }
        config.alpn_protocols = match port {
            Port::Grpc => vec![HTTP_2.into()],
            Port::Http => vec![b"http/1.1".into()],
            Port::Kafka => Vec::new(),
        };
        if port != Port::Kafka && contents.certificates.first().is_some_and(is_authority) {
            let certificate = files.certificate.display();
            tracing::warn!(%certificate, "Chronon's own clients will refuse this node: {NEEDS_CA_FALSE}");
        }
        Ok(Self { port, files: files.clone(), contents, config: Arc::new(config), guarded: None })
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

/// Returns true for a currently valid certificate with `CA:TRUE`.
fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    first_objection(certificate, clock::unix_now())
        .is_some_and(|error| remedy(&error) == Some(NEEDS_CA_FALSE))
}
