//! Loads a node's certificate, key and authorities, and reloads them when the files change.
//!
//! Files that do not fit together, as in the middle of a rotation, leave the previous ones in use.
//! Open connections outlive a new certificate, but not the removal of an authority.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use chronon_core::types::NodeId;
use chronon_text::format_time_seconds;
use chronon_wire::protocol::AuthorityFiles;
use chronon_wire::tls::{self, Identity, TlsError};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, ServerConfig};

/// The use of TLS on peer links and the requests port.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum TlsMode {
    /// Plain TCP only.
    Off,
    /// TLS with nodes and clients that have it, and plain TCP with the others. This protects
    /// nothing, but lets a running cluster move to TLS.
    Prefer,
    /// Mutual TLS only.
    Require,
}

/// The PEM files of a node.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NodeTlsFiles {
    /// The node's certificate, followed by any intermediate certificates.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
    /// The authorities that sign the certificates of nodes and administrators.
    pub authorities: PathBuf,
}

/// A node's current TLS configuration. Clones share it.
#[derive(Clone)]
pub struct NodeTls(Arc<Shared>);

/// The reason why a node cannot use its TLS files.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeTlsError {
    /// A file cannot be read or parsed.
    #[error(transparent)]
    File(#[from] TlsError),
    /// Other nodes would refuse the certificate.
    #[error("{}: {why}", .certificate.display())]
    Unfit {
        /// The certificate.
        certificate: PathBuf,
        /// The cause and the remedy.
        why: String,
    },
    /// The operating system provided no thread.
    #[error("cannot start the thread that reloads the TLS files: {0}")]
    Thread(std::io::Error),
}

struct Shared {
    mode: TlsMode,
    files: NodeTlsFiles,
    node: Option<NodeId>,
    current: Mutex<Arc<Loaded>>,
    /// The reason why the files on disk are not in use.
    reload_error: Mutex<Option<String>>,
    authority: Mutex<Option<AuthorityFiles>>,
}

pub(super) struct Loaded {
    contents: Contents,
    pub server: Arc<ServerConfig>,
    pub client: Arc<ClientConfig>,
    pub trust_epoch: u64,
    expires: Option<SystemTime>,
}

#[derive(Eq, PartialEq)]
struct Contents {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    authorities: Vec<CertificateDer<'static>>,
}

impl NodeTls {
    /// Loads the files, and watches them until the last clone is dropped.
    ///
    /// The certificate must name `node` and be signed by one of the authorities. A node without
    /// peers may pass `None`, and any server certificate. Only [`TlsMode::Require`] refuses plain TCP.
    ///
    /// # Errors
    /// [`NodeTlsError`] naming the file.
    pub fn start(files: NodeTlsFiles, mode: TlsMode, node: Option<NodeId>) -> Result<Self, NodeTlsError> {
        let current = Mutex::new(Arc::new(Loaded::of(Contents::read(&files)?, &files, node, 0)?));
        let shared = Arc::new(Shared {
            mode,
            files,
            node,
            current,
            reload_error: Mutex::default(),
            authority: Mutex::default(),
        });
        let watched = Arc::downgrade(&shared);
        let thread = thread::Builder::new().name("tls".to_owned()).spawn(move || watch(&watched));
        thread.map(|_| Self(shared)).map_err(NodeTlsError::Thread)
    }

    /// Returns the mode.
    pub fn mode(&self) -> TlsMode {
        self.0.mode
    }

    /// Returns the configuration for accepting. It verifies a client's certificate if there is one;
    /// the caller must check that there is, and whose.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current().server)
    }

    /// Returns the configuration for dialling a node by its [`tls::node_name`].
    pub fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.current().client)
    }

    /// Returns a number that rises when an authority is removed. Connections from before must be
    /// closed then, because that authority may have vouched for them.
    pub fn trust_epoch(&self) -> u64 {
        lock(&self.0.current).trust_epoch
    }

    /// Returns the earliest expiry time in the node's certificate chain.
    pub fn expires(&self) -> Option<SystemTime> {
        self.current().expires
    }

    /// Returns the problems that an operator must attend to.
    pub fn warnings(&self) -> Vec<String> {
        lock(&self.0.reload_error).clone().into_iter().chain(self.0.expiry_warning()).collect()
    }

    /// Hands the authority to the joining nodes that the requests port admits.
    pub fn offer_authority(&self, files: AuthorityFiles) {
        assert!(self.mode() == TlsMode::Require, "in any other mode, the requests port admits strangers");
        *lock(&self.0.authority) = Some(files);
    }

    pub(crate) fn offered_authority(&self) -> Option<AuthorityFiles> {
        lock(&self.0.authority).clone()
    }

    /// Returns false if the certificate was not checked for the node's id, as on a node without peers.
    pub(crate) fn names_its_node(&self) -> bool {
        self.0.node.is_some()
    }

    pub(super) fn current(&self) -> Arc<Loaded> {
        Arc::clone(&lock(&self.0.current))
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeTls")
            .field("mode", &self.0.mode)
            .field("files", &self.0.files)
            .finish_non_exhaustive()
    }
}

impl TlsMode {
    /// Returns the mode's name in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Prefer => "prefer",
            Self::Require => "require",
        }
    }
}

impl Shared {
    fn reload(&self) -> Result<(), NodeTlsError> {
        let contents = Contents::read(&self.files)?;
        let before = Arc::clone(&lock(&self.current));
        if contents == before.contents {
            return Ok(());
        }
        let has_removed = before.contents.authorities.iter().any(|old| !contents.authorities.contains(old));
        let loaded =
            Loaded::of(contents, &self.files, self.node, before.trust_epoch + u64::from(has_removed))?;
        let expires = loaded.expires.map(format_time_seconds);
        let authorities = loaded.contents.authorities.len();
        *lock(&self.current) = Arc::new(loaded);
        tracing::info!(expires, authorities, "reloaded the node's TLS files");
        Ok(())
    }

    fn expiry_warning(&self) -> Option<String> {
        let now = tls::clock::now();
        let expires = lock(&self.current).expires.filter(|expires| *expires < now + EXPIRY_NOTICE)?;
        Some(format!(
            "the certificate {} {} at {}; renew it with `chronon tls renew`",
            self.files.certificate.display(),
            if expires < now { "expired" } else { "expires" },
            format_time_seconds(expires)
        ))
    }
}

impl Contents {
    fn read(files: &NodeTlsFiles) -> Result<Self, TlsError> {
        Ok(Self {
            chain: tls::certificates(&files.certificate)?,
            key: tls::private_key(&files.key)?,
            authorities: tls::certificates(&files.authorities)?,
        })
    }
}

impl Loaded {
    fn of(
        contents: Contents,
        files: &NodeTlsFiles,
        node: Option<NodeId>,
        trust_epoch: u64,
    ) -> Result<Self, NodeTlsError> {
        let Contents { chain, key, authorities } = &contents;
        let roots = tls::trusted(&files.authorities, authorities.clone())?;
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots.clone()), tls::provider());
        // A client without a certificate is refused after the handshake, so that it can be told why.
        let verifier = verifier.allow_unauthenticated().build().expect("the root store has an authority");
        if let Some(node) = node {
            let unfit = |why| NodeTlsError::Unfit { certificate: files.certificate.clone(), why };
            check_holder(&chain[0], node).map_err(unfit)?;
            let verify_at = |time| {
                tls::verify_chain_at(chain, &roots, time)?;
                verifier.verify_client_cert(&chain[0], &chain[1..], time)
            };
            // If a held jump is right, the node has to start before an operator can accept it.
            if let Err(error) = verify_at(tls::clock::unix_now())
                && verify_at(UnixTime::now()).is_err()
            {
                return Err(unfit(objection_of_peers(&error, files)));
            }
        }
        let unusable = |what| TlsError::Unusable {
            certificate: files.certificate.clone(),
            key: files.key.clone(),
            what,
        };
        let mut server = ServerConfig::builder_with_details(tls::provider(), tls::clock::provider())
            .with_protocol_versions(&[&TLS13])
            .expect(tls::USUAL_VERSIONS)
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(unusable)?;
        // A resumed session would skip the verification of a certificate that has since expired.
        server.send_tls13_tickets = 0;
        let client = tls::node_client(roots, Some((chain.clone(), key.clone_key()))).map_err(unusable)?;
        let expires = chain.iter().filter_map(tls::expiry).min();
        Ok(Self { contents, server: Arc::new(server), client: Arc::new(client), trust_epoch, expires })
    }
}

fn check_holder(certificate: &CertificateDer<'_>, node: NodeId) -> Result<(), String> {
    ParsedCertificate::try_from(certificate).map_err(|error| tls::explain(&error))?;
    let found = tls::identity(certificate);
    let own = Identity::Node(node);
    if found.as_ref() == Some(&own) {
        return Ok(());
    }
    Err(format!(
        "the certificate belongs to {}, but this is {own}; use node-{node}.pem from `chronon tls`, or another \
         certificate with the alternative name URI:{}",
        Identity::in_words(found.as_ref()),
        own.uri()
    ))
}

fn objection_of_peers(error: &rustls::Error, files: &NodeTlsFiles) -> String {
    match error {
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => {
            format!(
                "no authority in {} has signed the certificate; use the ca.pem that it was issued with",
                files.authorities.display()
            )
        }
        _ => format!("other nodes would refuse this node: {}", tls::explain(error)),
    }
}

/// Reads the files on a thread of its own, so that a hanging file system does not stop the node.
fn watch(shared: &Weak<Shared>) {
    let mut warned: Option<Instant> = None;
    while let Some(shared) = shared.upgrade() {
        let error = shared.reload().err();
        let error = error.map(|why| {
            format!("the changed TLS files cannot be used, so the previous ones stay in use: {why}")
        });
        let before = std::mem::replace(&mut *lock(&shared.reload_error), error.clone());
        if let Some(error) = error.filter(|error| before.as_ref() != Some(error)) {
            tracing::warn!("{error}");
        }
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL)
            && let Some(warning) = shared.expiry_warning()
        {
            warned = Some(Instant::now());
            tracing::warn!("{warning}");
        }
        drop(shared);
        thread::sleep(POLL_INTERVAL);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time before a certificate's expiry from which the node warns.
const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);
const WARNING_INTERVAL: Duration = Duration::from_secs(3600);
