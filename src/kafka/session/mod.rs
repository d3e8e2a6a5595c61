//! The state of one connection, and its calls of the broker.

mod memory;
mod silence;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronon_broker::api::{Authorize, Call, Credential, Handshake, Refused};
use chronon_broker::kafka::{ConnectionState, Reaction, ShareSession};
use chronon_core::types::ClusterId;
use chronon_frontend::shared::host::Host;
use chronon_frontend::shared::host::{CertificateNames, Visitor};
use chronon_server::broker::{Caller, Connection};
use chronon_server::metrics::Metrics;
use tokio::sync::{Notify, SetOnce};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use crate::errors::Close;
pub(crate) use memory::{Lease, Memory};
pub(crate) use silence::{Silence, WAKE_TIMEOUT, Waits};

/// The state that all connections of a listener share.
pub(crate) struct Node {
    /// `None` for the listener of the key `kafka`.
    pub listener: Option<String>,
    pub host: Host,
    pub cluster: ClusterId,
    pub metrics: Metrics,
    pub waits: RefCell<Waits>,
}

pub(crate) struct Session {
    pub node: Rc<Node>,
    pub peer: SocketAddr,
    pub memory: Rc<Memory>,
    pub caller: Caller,
    /// The broker notifies it to take back the memory of unread answers.
    pub hangup: Arc<Notify>,
    pub state: RefCell<ConnectionState>,
    /// Stops the reader once `state` has closed. Requests that have started are still answered.
    pub closing: SetOnce<Close>,
    /// The topics that the connection has fetched by their ids.
    pub topic_names: Cell<BTreeMap<Uuid, String>>,
    pub share: RefCell<ShareSession>,
    /// The id of the member of a share group that sends its heartbeats here, and its topics.
    pub subscription: RefCell<Option<(String, Vec<String>)>>,
    pub silence: Cell<Silence>,
    connection: Connection,
    certificate: CertificateNames,
    visitor: Visitor,
    credential: RefCell<Credential>,
    is_admitted: Cell<bool>,
    /// The longest wait for a quota since the last answer.
    throttled: Cell<Duration>,
}

impl Session {
    pub(crate) fn new(
        node: Rc<Node>,
        peer: SocketAddr,
        certificate: CertificateNames,
        visitor: Visitor,
    ) -> Result<Self, Close> {
        let hangup = Arc::new(Notify::new());
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| Close::Internal(format!("no random bytes: {error}")))?;
        Ok(Self {
            peer,
            memory: Memory::new(node.host.memory()),
            caller: Caller::new(Arc::clone(&hangup)),
            hangup,
            closing: SetOnce::new(),
            topic_names: Cell::default(),
            share: RefCell::default(),
            subscription: RefCell::default(),
            silence: Cell::default(),
            connection: node.host.broker().connection(),
            credential: RefCell::new(certificate.credential()),
            certificate,
            visitor,
            is_admitted: Cell::new(false),
            state: RefCell::new(ConnectionState::new(u128::from_be_bytes(id))),
            throttled: Cell::default(),
            node,
        })
    }

    /// Calls the broker, and waits while the caller is over a quota.
    pub(crate) async fn call<C: Call + Clone>(&self, call: C) -> Result<C::Reply, Refused> {
        let mut waited = Duration::ZERO;
        loop {
            self.state.borrow().require_open()?;
            let credential = self.credential.borrow().clone();
            let pending = self.node.host.broker().begin(credential, Some(self.caller.clone()), call.clone());
            let refused = match pending.reply().await {
                Ok(reply) => return Ok(reply),
                Err(refused) => refused,
            };
            let reaction = self.state.borrow_mut().react(&refused, waited);
            match reaction {
                Reaction::RetryAfter(pause) => {
                    sleep(pause).await;
                    waited += pause;
                    self.throttled.update(|longest| longest.max(waited));
                    self.node.metrics.kafka.throttled(pause);
                }
                Reaction::Answer => return Err(refused),
                Reaction::AnswerAndClose => {
                    // An error means that there is an earlier reason, which stays.
                    let _ = self.closing.set(refused.clone().into());
                    return Err(refused);
                }
            }
        }
    }

    /// The client has added offsets to its transaction, and must send them next.
    pub(crate) fn await_offsets(&self, transactional_id: &str) {
        self.silence.update(Silence::added_offsets);
        if self.silence.get() == Silence::BeforeOffsets {
            self.node.waits.borrow_mut().begin(transactional_id, Instant::now());
        }
    }

    pub(crate) fn finish_offsets(&self, transactional_id: &str) {
        self.silence.update(Silence::finished_offsets);
        self.node.waits.borrow_mut().end(transactional_id);
    }

    pub(crate) fn take_throttle_ms(&self) -> i32 {
        i32::try_from(self.throttled.take().as_millis()).unwrap_or(i32::MAX)
    }

    /// Has the broker check the credential and count the connection, once.
    pub(crate) async fn admit(&self) -> Result<(), Close> {
        let broker = self.node.host.broker();
        if self.is_admitted() || broker.is_unrestricted() {
            return self.check_visitor();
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
        self.check_visitor()?;
        self.credential.replace(credential);
        self.is_admitted.set(!broker.is_unrestricted());
        Ok(())
    }

    fn check_visitor(&self) -> Result<(), Close> {
        self.node
            .host
            .check_visitor(self.visitor)
            .map_err(|refusal| Close::Unauthenticated(refusal.to_string()))
    }

    pub(crate) fn is_admitted(&self) -> bool {
        self.is_admitted.get()
    }

    /// Makes the connection's link. Without it, the connection can end only transactions that it adds to.
    pub(crate) async fn shake_hands(&self) {
        let pending = self.node.host.broker().begin(Credential::None, None, Handshake);
        match timeout(HANDSHAKE_TIMEOUT, pending.reply()).await {
            Ok(Ok(link)) => self.state.borrow_mut().note_handshake(link),
            failure => tracing::debug!(peer = %self.peer, ?failure, "a Kafka connection has no handshake"),
        }
    }
}

/// Clients wait 10 seconds for their first answer.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(3);
const NEEDS_SASL: &str = "access control is on, so the client needs SASL with a token as its password";
