//! Verifies the server of a native-protocol connection by its node id instead of its host name.
//!
//! Nodes learn each other's IP addresses at run time, so a certificate cannot list them all. The
//! name that a caller dials selects the check: [`node_name`] demands one node, and an IP address
//! admits any node, or a certificate for that address.

use std::sync::Arc;

use chronon_core::types::NodeId;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{
    Resumption, WantsClientCert, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, OtherError, RootCertStore,
    SignatureScheme,
};

use super::certificate::{Identity, identity};
use super::{USUAL_VERSIONS, clock, provider};

/// The error that a valid certificate belongs to someone other than the node that was dialled.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct WrongHolder(String);

#[derive(Debug)]
struct NodeVerifier {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Builds the configuration for connections to nodes. `own` is the caller's chain and key.
///
/// # Errors
/// The key does not fit the certificate, or is of an unsupported type.
pub fn node_client(
    roots: RootCertStore,
    own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
) -> Result<ClientConfig, rustls::Error> {
    let mut config = match own {
        Some((chain, key)) => builder(roots).with_client_auth_cert(chain, key)?,
        None => builder(roots).with_no_client_auth(),
    };
    // A resumed session would skip the verification of a certificate that has since expired.
    (config.resumption, config.enable_sni) = (Resumption::disabled(), false);
    Ok(config)
}

/// Returns the name to dial, with a [`node_client`] configuration, so that only `node` is accepted.
pub fn node_name(node: NodeId) -> ServerName<'static> {
    ServerName::try_from(format!("{node}{NODE_SUFFIX}")).expect("a number is a valid DNS label")
}

/// Checks that one of `roots` has signed a server's chain, and that it is valid now.
///
/// # Errors
/// The verifier's objection.
pub fn verify_chain(chain: &[CertificateDer<'_>], roots: &RootCertStore) -> Result<(), rustls::Error> {
    verify_chain_at(chain, roots, clock::unix_now())
}

/// Unstable: like [`verify_chain`], for another time.
///
/// # Errors
/// The verifier's objection.
pub fn verify_chain_at(
    chain: &[CertificateDer<'_>],
    roots: &RootCertStore,
    time: UnixTime,
) -> Result<(), rustls::Error> {
    let (own, intermediates) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let own = ParsedCertificate::try_from(own)?;
    let algorithms = provider().signature_verification_algorithms;
    verify_server_cert_signed_by_trust_anchor(&own, roots, intermediates, time, algorithms.all)
}

fn builder(roots: RootCertStore) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let verifier = NodeVerifier { roots, algorithms: provider().signature_verification_algorithms };
    ClientConfig::builder_with_details(provider(), clock::provider())
        .with_protocol_versions(&[&TLS13])
        .expect(USUAL_VERSIONS)
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
}

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        dialled: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        verify_server_cert_signed_by_trust_anchor(
            &parsed,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        let holder = identity(certificate);
        let name = dialled.to_str();
        let found = Identity::in_words(holder.as_ref());
        let objection = match (name.strip_suffix(NODE_SUFFIX), holder) {
            (Some(expected), Some(Identity::Node(node))) if node.to_string() == expected => None,
            (Some(expected), _) => Some(format!(
                "its certificate belongs to {found}, but node {expected} was expected at this address; check \
                 the key `peers` here, and `node_certificate` there"
            )),
            (None, Some(Identity::Node(_))) => None,
            (None, _) => verify_server_name(&parsed, dialled).err().map(|_| {
                format!(
                    "its certificate belongs to {found}, and names neither a node nor {name}; set the node's \
                     `node_certificate` to one from `chronon tls init`"
                )
            }),
        };
        match objection {
            Some(text) => Err(CertificateError::Other(OtherError(Arc::new(WrongHolder(text)))).into()),
            None => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The top-level domain is reserved, so no real host has such a name.
const NODE_SUFFIX: &str = ".node.chronon.invalid";
