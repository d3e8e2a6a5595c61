//! Turns the `authorization` header or the client certificate of a request into a credential, and has
//! the broker check it before the request's body is read. The broker decides everything.

mod certificate;
mod jwt;
mod key_set;
pub(crate) mod scram;

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use axum::http::HeaderValue;
use chronon_core::types::Hash;

pub use certificate::CertificateNames;
use chronon_broker::api::internal::{Authorize, Credential, GetJwtIssuer, Refused};
use chronon_server::broker::internal::{BrokerHandle, Connection};
use chronon_wire::limits::TOKEN_BYTES_MAX;
pub use key_set::KeySet;
pub(crate) use key_set::read_key_set;

tokio::task_local! {
    /// The credential of the request that the current task is answering.
    pub(crate) static CREDENTIAL: Credential;
}

/// The client at the other end of a connection. All requests of the connection share it.
#[derive(Debug)]
pub(crate) struct Peer {
    certificate: CertificateNames,
    connection: OnceLock<Connection>,
    /// The hash and the claims of its last valid JWT.
    last_jwt: Mutex<Option<(Hash, Credential)>>,
}

impl Peer {
    /// Creates a peer. The TLS handshake must have verified its DER `certificate`.
    pub(crate) fn new(certificate: Option<&[u8]>) -> Self {
        Self {
            certificate: CertificateNames::of(certificate),
            connection: OnceLock::new(),
            last_jwt: Mutex::default(),
        }
    }

    /// Returns the credential of a request to `path`, unless the broker refuses it. A header takes
    /// precedence over the certificate.
    pub(crate) async fn admit(
        &self,
        broker: &BrokerHandle,
        path: &str,
        authorization: Option<&HeaderValue>,
    ) -> Result<Credential, Refused> {
        let is_checked = !broker.is_unrestricted();
        let credential = match authorization.map(bearer) {
            None => self.certificate.credential(),
            Some(None) => {
                rejected("the authorization header must be `Bearer`, a space, and a token of at most 32 KiB")
            }
            Some(Some(token)) => self.of_token(broker, token, is_checked).await?,
        };
        if is_checked {
            let authorize = Authorize {
                method: path.chars().take(METHOD_CHARS_MAX).collect(),
                connection: self.connection.get_or_init(|| broker.connection()).id(),
                shows_cluster: SHOWING_CLUSTER.contains(&path),
            };
            return self.certificate.authorize(broker, credential, authorize).await;
        }
        Ok(credential)
    }

    /// Returns the credential of an API token or a JWT.
    pub(crate) async fn of_token(
        &self,
        broker: &BrokerHandle,
        token: &str,
        is_checked: bool,
    ) -> Result<Credential, Refused> {
        if !token.contains('.') {
            Ok(Credential::Token(Hash::of(token.as_bytes())))
        } else if is_checked {
            self.verify(broker, token).await
        } else {
            Ok(Credential::Unverified)
        }
    }

    /// Verifies the signature of a JWT, once for each connection.
    async fn verify(&self, broker: &BrokerHandle, token: &str) -> Result<Credential, Refused> {
        let hash = Hash::of(token.as_bytes());
        let last = || self.last_jwt.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, credential)) = last().as_ref().filter(|(known, _)| *known == hash) {
            return Ok(credential.clone());
        }
        let Some(issuer) = broker.begin(Credential::None, None, GetJwtIssuer).reply().await? else {
            return Ok(rejected(
                "the token looks like a JWT, and this cluster accepts none; see `chronon auth jwt`",
            ));
        };
        Ok(match jwt::verify(token, &issuer) {
            Ok(claims) => last().insert((hash, Credential::Jwt(Arc::new(claims)))).1.clone(),
            Err(why) => rejected(why),
        })
    }
}

/// Returns the credential of the current request. A task without one is anonymous.
pub(crate) fn credential() -> Credential {
    CREDENTIAL.try_with(Credential::clone).unwrap_or_default()
}

fn bearer(header: &HeaderValue) -> Option<&str> {
    let (scheme, token) = header.to_str().ok()?.split_once(' ')?;
    (scheme.eq_ignore_ascii_case("bearer") && token.len() <= TOKEN_BYTES_MAX).then(|| token.trim())
}

fn rejected(why: &str) -> Credential {
    Credential::Rejected(Arc::new(why.to_owned()))
}

/// The methods that show the state of the cluster or of this node. Some never call the broker.
const SHOWING_CLUSTER: [&str; 4] = [
    "/cronos_db.PartitionService/GetWALStatus",
    "/cronos_db.RaftService/Status",
    "/cronos_db.ext.v1.ClusterService/Status",
    "/cronos_db.ext.v1.ConsensusService/Describe",
];
/// Longer than the path of any method.
const METHOD_CHARS_MAX: usize = 128;
