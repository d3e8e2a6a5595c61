//! Turns the `authorization` header or the client certificate of a request into a credential, and has
//! the broker check it before the request's body is read. The broker decides all rights.

mod certificate;
mod jwt;
mod key_set;
mod monitor;
mod rotation;
pub(crate) mod scram;
mod shares;
mod visitor;

use std::net::IpAddr;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};

use axum::http::HeaderValue;
use chronon_core::types::Hash;
use chronon_db::catalog::access::JwtIssuer;
use tokio_rustls::server::TlsStream;

pub use certificate::CertificateNames;
use chronon_broker::api::{Authorize, Credential, GetJwtIssuer, Refused};
use chronon_server::broker::{BrokerHandle, Connection};
use chronon_server::net::listening::Accepted;
use chronon_server::status_cell::StatusCell;
use chronon_wire::limits::TOKEN_BYTES_MAX;
use jwt::JwtError;
pub use key_set::KeySet;
pub(crate) use key_set::read_key_set;
pub(crate) use rotation::KeyFetcher;
pub(crate) use shares::{Holder, Resource, Shares, Slot, Stay};
pub use visitor::Visitor;

tokio::task_local! {
    /// The credential of the request that the current task is answering.
    pub(crate) static CREDENTIAL: Credential;
}

/// The client at the other end of a connection. All requests of the connection share it.
#[derive(Debug)]
pub(crate) struct Peer {
    certificate: CertificateNames,
    visitor: Visitor,
    connection: OnceLock<Connection>,
    /// The hash and the claims of its last valid JWT.
    last_jwt: Mutex<Option<(Hash, Credential)>>,
    /// The connection counts once for each holder who has requests open on it.
    slots: Mutex<Vec<Weak<Slot>>>,
}

/// The entrance of the HTTP or the gRPC port.
#[derive(Debug)]
pub(crate) struct Port {
    pub broker: BrokerHandle,
    status: StatusCell,
    keys: Arc<KeyFetcher>,
    connections: Arc<Shares>,
    /// `None` if a connection has one request at a time.
    calls: Option<Arc<Shares>>,
}

/// An open request's part of its port, returned on drop.
#[derive(Debug)]
pub(crate) struct Permit {
    connection: Arc<Slot>,
    _call: Option<Slot>,
}

impl Port {
    pub(crate) fn http(
        broker: BrokerHandle,
        status: StatusCell,
        keys: Arc<KeyFetcher>,
        connections_max: usize,
    ) -> Self {
        Self {
            broker,
            status,
            keys,
            connections: Shares::new(Resource::HttpRequests, connections_max),
            calls: None,
        }
    }

    pub(crate) fn grpc(
        broker: BrokerHandle,
        status: StatusCell,
        keys: Arc<KeyFetcher>,
        connections_max: usize,
        calls_max: usize,
    ) -> Self {
        let connections = Shares::new(Resource::GrpcConnections, connections_max);
        Self { broker, status, keys, connections, calls: Some(Shares::new(Resource::GrpcCalls, calls_max)) }
    }
}

impl Permit {
    pub(crate) fn holder(&self) -> &Holder {
        &self.connection.holder
    }
}

impl Peer {
    /// Creates the peer of a TLS connection. See [`Visitor::of`] for `guarded`.
    pub(crate) fn over_tls(stream: &TlsStream<Accepted>, guarded: Option<IpAddr>) -> Self {
        let (_, session) = stream.get_ref();
        let certificate = session.peer_certificates().and_then(<[_]>::first);
        Self {
            certificate: CertificateNames::of(certificate.map(AsRef::as_ref)),
            visitor: Visitor::of(stream, guarded),
            ..Self::plain()
        }
    }

    pub(crate) fn plain() -> Self {
        Self {
            certificate: CertificateNames::default(),
            visitor: Visitor::Ordinary,
            connection: OnceLock::new(),
            last_jwt: Mutex::default(),
            slots: Mutex::default(),
        }
    }

    /// Returns the credential of a request to `path`, unless the broker refuses it or its holder's share is
    /// used up. A header takes precedence over the certificate.
    pub(crate) async fn admit(
        &self,
        port: &Port,
        path: &str,
        stay: Stay,
        authorization: Option<&HeaderValue>,
    ) -> Result<(Credential, Option<Permit>), Refused> {
        let broker = &port.broker;
        let is_checked = !broker.is_unrestricted();
        self.visitor.check(broker, &port.status)?;
        let mut credential = self.credential_of(broker, authorization, is_checked);
        // The permit comes before any wait, or requests that wait for their check could fill the port.
        let presumed = Holder::of(&broker.access(), &credential);
        let mut permit = self.permit(port, &presumed, stay)?;
        if !is_checked {
            return Ok((credential, permit));
        }
        if credential == Credential::Unverified
            && let Some(token) = authorization.and_then(bearer)
        {
            credential = self.verify_with_new_keys(broker, &port.keys, token).await?;
        }
        let authorize = Authorize {
            method: path.chars().take(METHOD_CHARS_MAX).collect(),
            connection: self.connection.get_or_init(|| broker.connection()).id(),
            shows_cluster: SHOWING_CLUSTER.contains(&path),
        };
        let credential = self.certificate.authorize(broker, credential, authorize).await?;
        // A node that has just started may have learned only now that access control is off.
        self.visitor.check(broker, &port.status)?;
        let holder = Holder::of(&broker.access(), &credential);
        if holder != presumed {
            drop(permit);
            permit = self.permit(port, &holder, stay)?;
        }
        Ok((credential, permit))
    }

    fn credential_of(
        &self,
        broker: &BrokerHandle,
        authorization: Option<&HeaderValue>,
        is_checked: bool,
    ) -> Credential {
        match authorization.map(bearer) {
            None => self.certificate.credential(),
            Some(None) => {
                rejected("the authorization header must be `Bearer`, a space, and a token of at most 32 KiB")
            }
            Some(Some(token)) => self.of_token(broker, token, is_checked),
        }
    }

    /// Returns `None` on a gRPC port without access control, which has nothing to divide.
    fn permit(&self, port: &Port, holder: &Holder, stay: Stay) -> Result<Option<Permit>, Refused> {
        let call = match &port.calls {
            Some(_) if *holder == Holder::Anybody => return Ok(None),
            Some(calls) => Some(calls.take(holder, stay)?),
            None => None,
        };
        let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
        slots.retain(|slot| slot.strong_count() > 0);
        let connection = match slots.iter().filter_map(Weak::upgrade).find(|slot| slot.holder == *holder) {
            Some(slot) => slot,
            None => {
                let slot = Arc::new(port.connections.take(holder, stay)?);
                slots.push(Arc::downgrade(&slot));
                slot
            }
        };
        Ok(Some(Permit { connection, _call: call }))
    }

    /// Returns the credential of an API token or a JWT. A JWT whose key the node lacks stays unverified.
    pub(crate) fn of_token(&self, broker: &BrokerHandle, token: &str, is_checked: bool) -> Credential {
        if !token.contains('.') {
            return Credential::Token(Hash::of(token.as_bytes()));
        }
        let state = broker.access();
        let Some(issuer) = state.jwt_issuer().filter(|_| is_checked) else { return Credential::Unverified };
        match self.verify(token, issuer) {
            Ok(credential) => credential,
            Err(JwtError::UnknownKey) => Credential::Unverified,
            Err(JwtError::Invalid(why)) => rejected(why),
        }
    }

    /// Judges a JWT that [`Self::of_token`] has left unverified.
    pub(crate) async fn verify_with_new_keys(
        &self,
        broker: &BrokerHandle,
        keys: &KeyFetcher,
        token: &str,
    ) -> Result<Credential, Refused> {
        // A node that has just started reads the access state first.
        let Some(issuer) = broker.begin(Credential::None, None, GetJwtIssuer).reply().await? else {
            return Ok(rejected(
                "the token looks like a JWT, and this cluster accepts none; see `chronon auth jwt`",
            ));
        };
        let mut verdict = self.verify(token, &issuer);
        if let Err(JwtError::UnknownKey) = verdict {
            keys.look_for_new_keys().await;
            if let Some(rotated) = broker.access().jwt_issuer().filter(|current| **current != issuer) {
                verdict = self.verify(token, rotated);
            }
        }
        Ok(verdict.unwrap_or_else(|error| rejected(&error.to_string())))
    }

    /// Verifies the signature of a JWT, once for each connection.
    fn verify(&self, token: &str, issuer: &JwtIssuer) -> Result<Credential, JwtError> {
        let hash = Hash::of(token.as_bytes());
        let mut last = self.last_jwt.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, credential)) = last.as_ref().filter(|(known, _)| *known == hash) {
            return Ok(credential.clone());
        }
        let credential = Credential::Jwt(Arc::new(jwt::verify(token, issuer)?));
        *last = Some((hash, credential.clone()));
        Ok(credential)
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
const SHOWING_CLUSTER: [&str; 6] = [
    "/metrics",
    "/status",
    "/cronos_db.PartitionService/GetWALStatus",
    "/cronos_db.RaftService/Status",
    "/cronos_db.ext.v1.ClusterService/Status",
    "/cronos_db.ext.v1.ConsensusService/Describe",
];
/// Longer than the path of any method.
const METHOD_CHARS_MAX: usize = 128;
