//! The choice between plain TCP and TLS for connections to the requests port.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use chronon_wire::tls::{self, TlsError};

/// Opens the connections of the blocking client. The default uses plain TCP.
///
/// ```no_run
/// use std::path::Path;
/// use std::time::Duration;
///
/// use chronon_client::{Client, ClientConfig, Connector};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let admin = (Path::new("tls/admin.pem"), Path::new("tls/admin.key"));
/// let connector = Connector::tls(Path::new("tls/ca.pem"), Some(admin))?;
///
/// let address = "10.0.0.1:9100".parse()?;
/// let status = connector.status(address, Duration::from_secs(1))?;
/// let client = Client::new(ClientConfig::new(vec![address])).over(connector);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
pub struct Connector {
    tls: Option<Arc<Credentials>>,
    token: Option<Arc<str>>,
    sends_token_in_plain: bool,
}

struct Credentials {
    /// `None` if they come from no file.
    authorities: Option<PathBuf>,
    own: Option<(PathBuf, PathBuf)>,
    /// The configuration, and the time at which the files were last read.
    current: Mutex<(Arc<rustls::ClientConfig>, Instant)>,
}

impl Connector {
    /// Connects over TLS to any node that one of `authorities` has certified. `own` gives the
    /// client's certificate and key; a node that requires TLS needs an administrator's, or a token.
    ///
    /// All are PEM files. Later connections read them again, so they can be replaced.
    ///
    /// # Errors
    /// [`TlsError`] naming the file.
    pub fn tls(authorities: &Path, own: Option<(&Path, &Path)>) -> Result<Self, TlsError> {
        let own = own.map(|(certificate, key)| (certificate.to_owned(), key.to_owned()));
        let current = Mutex::new((load(authorities, own.as_ref())?, Instant::now()));
        let credentials = Credentials { authorities: Some(authorities.to_owned()), own, current };
        Ok(Self { tls: Some(Arc::new(credentials)), ..Self::default() })
    }

    /// Unstable: like [`Self::tls`] without a certificate, for authorities in memory.
    #[doc(hidden)]
    pub fn trusting(roots: rustls::RootCertStore) -> Self {
        let current = Mutex::new((anonymous(roots), Instant::now()));
        Self { tls: Some(Arc::new(Credentials { authorities: None, own: None, current })), ..Self::default() }
    }

    /// Presents an administrator's API token, for a cluster with access control. It is sent only over
    /// TLS.
    #[must_use]
    pub fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.into()), ..self }
    }

    /// Like [`Self::with_token`], but it also sends the token without TLS, where anyone on the network can read it.
    #[must_use]
    pub fn with_plain_token(self, token: &str) -> Self {
        Self { sends_token_in_plain: !token.is_empty(), ..self.with_token(token) }
    }

    pub(crate) fn plain_token(&self) -> Option<&str> {
        self.sends_token_in_plain.then(|| self.token())
    }

    pub(crate) fn token(&self) -> &str {
        self.token.as_deref().unwrap_or_default()
    }

    /// Returns the TLS configuration for a new connection.
    pub(crate) fn config(&self) -> Option<Arc<rustls::ClientConfig>> {
        let Credentials { authorities, own, current } = self.tls.as_deref()?;
        let (config, read_at) = &mut *current.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(authorities) = authorities
            && read_at.elapsed() >= RELOAD_INTERVAL
        {
            *read_at = Instant::now();
            match load(authorities, own.as_ref()) {
                Ok(loaded) => *config = loaded,
                Err(error) => tracing::warn!("the previous TLS files stay in use: {error}"),
            }
        }
        Some(Arc::clone(config))
    }
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = self.tls.as_ref().map(|tls| (&tls.authorities, &tls.own));
        f.debug_struct("Connector").field("tls", &files).finish()
    }
}

fn load(authorities: &Path, own: Option<&(PathBuf, PathBuf)>) -> Result<Arc<rustls::ClientConfig>, TlsError> {
    let roots = tls::authorities(authorities)?;
    let Some((certificate, key)) = own else {
        return Ok(anonymous(roots));
    };
    let config = tls::node_client(roots, Some((tls::certificates(certificate)?, tls::private_key(key)?)));
    config.map(Arc::new).map_err(|what| TlsError::Unusable {
        certificate: certificate.clone(),
        key: key.clone(),
        what,
    })
}

fn anonymous(roots: rustls::RootCertStore) -> Arc<rustls::ClientConfig> {
    Arc::new(tls::node_client(roots, None).expect("only a key can be unusable"))
}

const RELOAD_INTERVAL: Duration = Duration::from_secs(3);
