//! The parts of a serving node that a front end in another crate uses.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::shared::access::Peer;
pub use crate::shared::access::scram::{SCRAM_ITERATIONS, ScramHash, ScramKeys};
pub use crate::shared::access::{CertificateNames, Visitor};
use crate::shared::budget::Charge;
pub use crate::shared::timestamps::now_ms;
use crate::shared::tls::{self, ServerTls};
use crate::shared::{Gateway, Serving};
use chronon_broker::api::{Credential, Refused};
use chronon_broker::config::Config;
use chronon_server::broker::BrokerHandle;
use chronon_server::net::listening::{Activity, Listening};

/// A node's broker, memory budget and checks of credentials.
#[derive(Debug)]
pub struct Host(Arc<Gateway>);

/// A part of the memory for requests, returned on drop.
#[derive(Debug)]
pub struct MemoryShare(Charge);

/// An established connection.
pub struct Client {
    pub socket: Box<dyn Socket>,
    pub address: SocketAddr,
    pub activity: Activity,
    pub certificate: CertificateNames,
    pub visitor: Visitor,
}

/// A stream with or without TLS.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

impl Host {
    pub fn of(serving: &Serving) -> Self {
        Self(serving.gateway())
    }

    pub fn broker(&self) -> &BrokerHandle {
        &self.0.broker
    }

    pub fn config(&self) -> &Config {
        &self.0.config
    }

    /// Opens an empty share.
    pub fn memory(&self) -> MemoryShare {
        MemoryShare(self.0.requests.open())
    }

    /// Returns a guard for an open request. A shutdown waits a moment for it to be dropped.
    pub fn delay_shutdown(&self) -> impl Sized + use<> {
        self.0.http_calls.subscribe()
    }

    /// Returns the credential of a token or a JWT. The broker has yet to judge it.
    ///
    /// # Errors
    /// The keys for JWTs cannot be read.
    pub async fn credential(&self, token: &str) -> Result<Credential, Refused> {
        let peer = Peer::plain();
        let is_checked = !self.broker().is_unrestricted();
        match peer.of_token(self.broker(), token, is_checked) {
            Credential::Unverified if is_checked => {
                peer.verify_with_new_keys(self.broker(), &self.0.keys, token).await
            }
            credential => Ok(credential),
        }
    }

    /// Checks that the client of a connection may make a call now.
    ///
    /// # Errors
    /// It is a node that has left, or a stranger while access control is off.
    pub fn check_visitor(&self, visitor: Visitor) -> Result<(), Refused> {
        visitor.check(self.broker(), &self.0.status)
    }

    /// Accepts connections. An error concerns only one of them.
    pub fn clients(
        &self,
        listening: Listening,
        tls: Option<ServerTls>,
    ) -> BoxStream<'static, io::Result<Client>> {
        let Some(tls) = tls else {
            return Box::pin(listening.incoming().map(|stream| {
                let stream = stream?;
                let address = stream.peer_address()?;
                let activity = stream.activity();
                Ok(Client {
                    socket: Box::new(stream),
                    address,
                    activity,
                    certificate: CertificateNames::default(),
                    visitor: Visitor::Ordinary,
                })
            }));
        };
        let guarded = tls.guarded;
        Box::pin(tls::incoming(listening, tls, self.0.metrics.clone()).map(move |stream| {
            let stream = stream?;
            let visitor = Visitor::of(&stream, guarded);
            let (accepted, session) = stream.get_ref();
            let certificate = session.peer_certificates().and_then(<[_]>::first);
            let certificate = CertificateNames::of(certificate.map(AsRef::as_ref));
            let address = accepted.peer_address()?;
            let activity = accepted.activity();
            Ok(Client { socket: Box::new(stream), address, activity, certificate, visitor })
        }))
    }
}

impl MemoryShare {
    /// Sets the size. Returns false, and changes nothing, if the budget has no room for it.
    pub fn resize(&self, bytes: usize) -> bool {
        self.0.set(bytes).is_ok()
    }
}
