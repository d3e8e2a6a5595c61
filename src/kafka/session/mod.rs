//! The state of one connection, and its calls of the broker.

mod memory;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use chronon_broker::api::{Authorize, Call, Credential, Handshake, Refused};
use chronon_core::coordinator::Link;
use chronon_core::types::ClusterId;
use chronon_frontend::host::CertificateNames;
use chronon_frontend::host::Host;
use chronon_server::broker::{Caller, Connection};
use chronon_server::metrics::Metrics;
use tokio::sync::{Notify, SetOnce};
use tokio::time::{sleep, timeout};

use crate::errors::Close;
pub(crate) use memory::{Lease, Memory};

/// The state that all connections share.
pub(crate) struct Node {
    pub host: Host,
    pub cluster: ClusterId,
    pub metrics: Metrics,
}

pub(crate) struct Session {
    pub node: Rc<Node>,
    pub peer: SocketAddr,
    pub memory: Rc<Memory>,
    pub caller: Caller,
    /// The broker notifies it to take back the memory of unread answers.
    pub hangup: Arc<Notify>,
    /// Once it is set, no further call starts. Requests that have started are still answered.
    pub closing: SetOnce<Close>,
    connection: Connection,
    certificate: CertificateNames,
    credential: RefCell<Credential>,
    is_admitted: Cell<bool>,
    link: Cell<Link>,
    /// [`Link::added`] by transactional id.
    added: RefCell<BTreeMap<String, u64>>,
    /// The longest wait for a quota since the last answer.
    throttled: Cell<Duration>,
}

impl Session {
    pub(crate) fn new(
        node: Rc<Node>,
        peer: SocketAddr,
        certificate: CertificateNames,
    ) -> Result<Self, Close> {
        let (hangup, mut id) = (Arc::new(Notify::new()), [0; 16]);
        getrandom::fill(&mut id).map_err(|error| Close::Internal(format!("no random bytes: {error}")))?;
        Ok(Self {
            peer,
            memory: Memory::new(node.host.memory()),
            caller: Caller::new(Arc::clone(&hangup)),
            hangup,
            closing: SetOnce::new(),
            connection: node.host.broker().connection(),
            credential: RefCell::new(certificate.credential()),
            certificate,
            is_admitted: Cell::new(false),
            link: Cell::new(Link { connection: u128::from_be_bytes(id), handshake: None, added: 0 }),
            added: RefCell::default(),
            throttled: Cell::default(),
            node,
        })
    }

    /// Calls the broker, and waits while the caller is over a quota.
    ///
    /// After an unknown outcome the connection closes, because the call could overtake its later ones.
    pub(crate) async fn call<C: Call + Clone>(&self, call: C) -> Result<C::Reply, Refused> {
        let mut waited = Duration::ZERO;
        loop {
            if let Some(close) = self.closing.get() {
                return Err(Refused::Unavailable(close.describe().1.to_owned()));
            }
            let credential = self.credential.borrow().clone();
            match self
                .node
                .host
                .broker()
                .begin(credential, Some(self.caller.clone()), call.clone())
                .reply()
                .await
            {
                Err(Refused::OverQuota { retry_after, .. }) if waited < THROTTLE_MAX => {
                    let pause = retry_after.max(Duration::from_millis(1)).min(THROTTLE_MAX - waited);
                    sleep(pause).await;
                    waited += pause;
                    self.throttled.update(|longest| longest.max(waited));
                    self.node.metrics.kafka.throttled(pause);
                }
                Err(refused @ (Refused::Unavailable(_) | Refused::Unauthenticated(_))) => {
                    self.close(refused.clone().into());
                    return Err(refused);
                }
                reply => return reply,
            }
        }
    }

    pub(crate) fn take_throttle_ms(&self) -> i32 {
        i32::try_from(self.throttled.take().as_millis()).unwrap_or(i32::MAX)
    }

    pub(crate) fn close(&self, reason: Close) {
        // An error means that there is an earlier reason, which stays.
        let _ = self.closing.set(reason);
    }

    /// Has the broker check the credential and count the connection, once.
    pub(crate) async fn admit(&self) -> Result<(), Close> {
        if self.is_admitted() || self.node.host.broker().is_unrestricted() {
            return Ok(());
        }
        let credential = self.credential.borrow().clone();
        let is_anonymous = credential == Credential::None;
        self.sign_in(credential).await.map_err(|close| match close {
            Close::Unauthenticated(_) if is_anonymous => Close::Unauthenticated(NEEDS_SASL.to_owned()),
            other => other,
        })
    }

    /// Makes this the connection's credential, if the broker accepts it.
    pub(crate) async fn sign_in(&self, credential: Credential) -> Result<(), Close> {
        let broker = self.node.host.broker();
        let call =
            Authorize { method: "Kafka".to_owned(), connection: self.connection.id(), shows_cluster: false };
        let credential = self.certificate.authorize(broker, credential, call).await?;
        self.credential.replace(credential);
        self.is_admitted.set(!broker.is_unrestricted());
        Ok(())
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.is_admitted.get()
    }

    /// Makes the connection's link. Without it, the connection can end only transactions that it adds to.
    pub(crate) async fn shake_hands(&self) {
        let pending = self.node.host.broker().begin(Credential::None, None, Handshake);
        match timeout(HANDSHAKE_TIMEOUT, pending.reply()).await {
            Ok(Ok(link)) => self.link.set(link),
            failure => tracing::debug!(peer = %self.peer, ?failure, "a Kafka connection has no handshake"),
        }
    }

    pub(crate) fn link(&self, transactional_id: &str) -> Link {
        Link { added: self.added.borrow().get(transactional_id).copied().unwrap_or(0), ..self.link.get() }
    }

    pub(crate) fn note_added(&self, transactional_id: &str, transaction: u64) {
        let mut added = self.added.borrow_mut();
        added.insert(transactional_id.to_owned(), transaction);
        if added.len() > TRANSACTIONAL_IDS_MAX {
            // Forgetting is safe: at worst, that producer has to connect again.
            let oldest = added.values().min().copied();
            added.retain(|_, number| Some(*number) != oldest);
        }
    }
}

/// The wait for a quota, after which the client is told to retry. Clients time out after 30 seconds.
const THROTTLE_MAX: Duration = Duration::from_secs(10);
/// Clients wait 10 seconds for their first answer.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
const TRANSACTIONAL_IDS_MAX: usize = 128;
const NEEDS_SASL: &str = "access control is on, so the client needs SASL with a token as its password";
