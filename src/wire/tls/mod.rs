//! The parts of TLS that clients and servers share: PEM files, the identities in certificates, the
//! configuration of clients, and explanations of failures.

mod certificate;
#[doc(hidden)]
pub mod clock;
mod failure;
mod names;
mod records;
#[cfg(test)]
mod tests;
mod verifier;

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

pub use certificate::{Description, Identity, describe, expiry, first_objection, identity};
pub use failure::{cause_of, explain, is_plain_text};
pub use records::{decrypt, starts_tls};
#[doc(hidden)]
pub use verifier::verify_chain_at;
pub use verifier::{node_client, node_name, verify_chain};

/// An error in loading TLS certificates or keys.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file cannot be read.
    #[error("{}: {cause}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        cause: std::io::Error,
    },
    /// A file has no PEM section of the required type.
    #[error("{}: the file contains no {wanted} in PEM format", .path.display())]
    Empty {
        /// The file.
        path: PathBuf,
        /// The required section type.
        wanted: &'static str,
    },
    /// A file has a malformed PEM section.
    #[error("{}: the file contains a malformed {wanted}: {what}", .path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// The required section type.
        wanted: &'static str,
        /// The parser's error.
        what: String,
    },
    /// The certificate and key do not match, or cannot be used.
    #[error("{} with the key {}: {}", .certificate.display(), .key.display(), explained(.what))]
    Unusable {
        /// The certificate.
        certificate: PathBuf,
        /// The key.
        key: PathBuf,
        /// The error from rustls.
        what: rustls::Error,
    },
}

/// Loads the CA certificates in a PEM file.
///
/// # Errors
///
/// [`TlsError`] naming the file.
pub fn authorities(path: &Path) -> Result<RootCertStore, TlsError> {
    trusted(path, certificates(path)?)
}

/// Builds a client configuration that trusts `trusted`. For mutual TLS, `shown` gives the paths of
/// the client's certificate and key.
///
/// # Errors
///
/// [`TlsError`] naming the file.
pub fn client(trusted: RootCertStore, shown: Option<(&Path, &Path)>) -> Result<ClientConfig, TlsError> {
    let builder = ClientConfig::builder_with_details(provider(), clock::provider())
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
    let contents = bytes(path)?;
    PrivateKeyDer::from_pem_slice(&contents).map_err(|error| match error {
        // The word is in the marker of PKCS #8, and in a header of the older formats.
        _ if String::from_utf8_lossy(&contents).contains("ENCRYPTED") => {
            TlsError::Unreadable { path: path.to_owned(), cause: io::Error::other(ENCRYPTED_KEY) }
        }
        pem::Error::NoItemsFound => TlsError::Empty { path: path.to_owned(), wanted: PRIVATE_KEY },
        error => malformed(path, PRIVATE_KEY, &error),
    })
}

fn bytes(path: &Path) -> Result<Vec<u8>, TlsError> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    let cause = match read {
        Ok(_) if bytes.starts_with(&[0xff, 0xfe]) || bytes.starts_with(&[0xfe, 0xff]) => {
            io::Error::other("it is encoded in UTF-16; save it as ASCII or UTF-8")
        }
        Ok(count) if count as u64 <= FILE_BYTES_MAX => return Ok(tidy(&bytes)),
        Ok(_) => io::Error::other(format!("a PEM file may have at most {} MiB", FILE_BYTES_MAX >> 20)),
        Err(cause) => cause,
    };
    Err(TlsError::Unreadable { path: path.to_owned(), cause })
}

/// Puts each marker of a PEM file at the start of a line. The parser would silently skip a block that
/// is indented, or that follows a byte-order mark or a file without a final newline.
fn tidy(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem).replace("-----BEGIN", "\n-----BEGIN");
    let lines = text.lines().map(|line| line.trim_matches(|c: char| c.is_whitespace() || c == '\u{feff}'));
    lines.flat_map(|line| line.bytes().chain(*b"\n")).collect()
}

fn malformed(path: &Path, wanted: &'static str, error: &dyn std::error::Error) -> TlsError {
    TlsError::Malformed { path: path.to_owned(), wanted, what: error.to_string() }
}

/// Explains a TLS error whose own text does not say what to do.
pub fn remedy(error: &dyn std::error::Error) -> Option<&'static str> {
    // rustls has no variants for most of these errors: it wraps the verifier's, and prints their names.
    let text = error.to_string();
    REMEDIES.iter().find(|(sign, _)| text.contains(sign)).map(|(_, remedy)| *remedy)
}

fn explained(error: &rustls::Error) -> String {
    remedy(error).map_or_else(|| error.to_string(), str::to_owned)
}

#[expect(deprecated, reason = "`ring` has no post-quantum key exchange; see CONTRIBUTING.md")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// The ALPN identifier of HTTP/2.
pub const HTTP_2: &[u8] = b"h2";

pub const NEEDS_CA_FALSE: &str = "the certificate is a CA certificate (CA:TRUE), and a server or client needs one with \
    CA:FALSE; make it with `openssl req -x509 -addext basicConstraints=critical,CA:FALSE ...`";

/// A part of an error's text, and its explanation.
const REMEDIES: [(&str, &str); 4] = [
    ("CaUsedAsEndEntity", NEEDS_CA_FALSE),
    (
        "UnsupportedCertVersion",
        "the certificate is not of X.509 version 3; sign it again with an extension, as in \
         `openssl x509 -req -extfile <(echo subjectAltName=DNS:HOST) ...`",
    ),
    (
        "UnsupportedSignatureAlgorithm",
        "the certificate's signature has an unsupported algorithm, such as SHA-1, or ECDSA with SHA-512 or \
         P-521; sign it again with `openssl x509 -sha256 ...`, by an RSA, P-256 or P-384 authority",
    ),
    (
        "failed to parse private key",
        "the key is damaged or of an unsupported type, such as P-521; use RSA of 2048 to 4096 bits, P-256, \
         P-384 or Ed25519, as from `openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256`",
    ),
];

const ENCRYPTED_KEY: &str = "the key is encrypted; decrypt it with `openssl pkey -in FILE -out plain.key`";

const FILE_BYTES_MAX: u64 = 16 << 20;

const CERTIFICATE: &str = "CERTIFICATE";

const PRIVATE_KEY: &str = "PRIVATE KEY";

pub const USUAL_VERSIONS: &str = "ring supports the default TLS versions";
