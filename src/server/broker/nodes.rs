//! Carries the broker's requests to nodes: through the in-process queue to its own, and over TCP to
//! the others. It never retries; the broker does.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use chronon_broker::io::{Input, NodeReply, NodeRequest, RequestId};
use chronon_core::codec;
use chronon_core::codec::frame::{read_frame, write_frame};
use chronon_core::codec::wire::Decode;
use chronon_core::node::Reply;
use chronon_core::types::NodeId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use super::handle::{Outbox, feed};
use crate::net::address_book::AddressBook;
use crate::net::connection::set_user_timeout;
use crate::net::link::Link;
use crate::net::local::LocalQueue;
use crate::net::tls::{NodeTls, Stream, dial};
use chronon_wire::protocol::{
    CLIENTS, GREETING, LookUp, ORDER, ORDER_IN_EPOCH, REFUSAL, REPLIES, STATUS_ANSWER, STATUS_QUESTION,
    read_refusal, write_one,
};

/// The broker's connections to all nodes.
#[derive(Debug)]
pub(super) struct Nodes {
    local: NodeId,
    /// `None` if another broker has the node's queue.
    queue: Option<Arc<LocalQueue>>,
    /// The local requests of the current round.
    outgoing: Vec<(RequestId, NodeRequest)>,
    addresses: AddressBook,
    links: BTreeMap<NodeId, Arc<Links>>,
    /// The [`NodeTls::trust_epoch`] in which the links were made.
    trust_epoch: Option<u64>,
    driver: Outbox,
}

/// The connections to one node, once they are made.
#[derive(Debug, Default)]
struct Links {
    requests: Mutex<Option<Arc<Link>>>,
    /// The protocol allows one lookup at a time, so lookups have a connection of their own.
    lookups: Mutex<Option<Link>>,
}

/// The node that a request goes to.
struct Target {
    node: NodeId,
    address: SocketAddr,
    book: AddressBook,
}

impl Nodes {
    pub(super) fn new(local: NodeId, addresses: AddressBook, queue: Arc<LocalQueue>, driver: Outbox) -> Self {
        let queue = Some(queue).filter(|queue| queue.claim());
        Self {
            local,
            queue,
            outgoing: Vec::new(),
            addresses,
            links: BTreeMap::new(),
            trust_epoch: None,
            driver,
        }
    }

    pub(super) fn known(&self) -> Vec<NodeId> {
        self.addresses.all().into_keys().collect()
    }

    pub(super) fn send(&mut self, id: RequestId, to: NodeId, request: NodeRequest, timeout: Duration) {
        // A program that assembles its own node may run it in another process.
        if to == self.local && self.queue.as_ref().is_some_and(|queue| queue.is_attached()) {
            return self.outgoing.push((id, request));
        }
        let Some(address) = self.addresses.find(to) else {
            let reply = Err("its request address is not known yet".to_owned());
            return feed(&self.driver, Input::Reply { id, reply });
        };
        let target = Target { node: to, address, book: self.addresses.clone() };
        let trust_epoch = self.addresses.tls().map(NodeTls::trust_epoch);
        if std::mem::replace(&mut self.trust_epoch, trust_epoch) != trust_epoch {
            self.links.clear();
        }
        let links = Arc::clone(self.links.entry(to).or_default());
        let driver = self.driver.clone();
        let addresses = matches!(request, NodeRequest::Status).then(|| self.addresses.clone());
        tokio::spawn(async move {
            // The broker keeps the same timeout, and needs no answer after it.
            if let Ok(reply) = tokio::time::timeout(timeout, links.exchange(&target, request)).await {
                if let (Ok(NodeReply::Status(report)), Some(addresses)) = (&reply, addresses) {
                    addresses.note_peers_of(report);
                }
                feed(&driver, Input::Reply { id, reply: reply.map_err(|error| error.to_string()) });
            }
        });
    }

    /// Hands the local requests of this round to the node.
    pub(super) fn flush(&mut self) {
        self.queue.iter().for_each(|queue| queue.send(&mut self.outgoing));
    }

    pub(super) async fn local_replied(&self) {
        match &self.queue {
            Some(queue) => queue.replied().await,
            None => std::future::pending().await,
        }
    }

    pub(super) fn take_local_replies(&self) -> Vec<(RequestId, NodeReply)> {
        self.queue.as_ref().map(|queue| queue.take_replies()).unwrap_or_default()
    }
}

impl Links {
    async fn exchange(&self, target: &Target, request: NodeRequest) -> io::Result<NodeReply> {
        let mut frame = Vec::new();
        Ok(match request {
            NodeRequest::Command(request) => NodeReply::Answer(
                self.link(target).await?.request(request).await.map_err(io::Error::other)?.answer,
            ),
            NodeRequest::Query(query) => {
                NodeReply::Query(self.link(target).await?.query(query).await.map_err(io::Error::other)?)
            }
            NodeRequest::LookUp { group, sought } => {
                let mut slot = self.lookups.lock().await;
                // A timeout drops the link, or the late response would be matched with the next lookup.
                let link = match slot.take().filter(|link| !link.has_ended()) {
                    Some(link) => link,
                    None => target.link().await?,
                };
                let found = link.look_up(LookUp { group, sought }).await.map_err(io::Error::other)?;
                *slot = Some(link);
                NodeReply::LookUp(found)
            }
            NodeRequest::Admin(request) => {
                write_one(CLIENTS, ORDER, &request, &mut frame);
                ask_admin(target, &frame).await?
            }
            NodeRequest::AdminIn(epoch, request) => {
                write_one(CLIENTS, ORDER_IN_EPOCH, &(epoch, request), &mut frame);
                ask_admin(target, &frame).await?
            }
            NodeRequest::Status => {
                write_frame(CLIENTS, STATUS_QUESTION, &[], &mut frame);
                NodeReply::Status(Box::new(ask(target, &frame, STATUS_ANSWER).await?))
            }
        })
    }

    async fn link(&self, target: &Target) -> io::Result<Arc<Link>> {
        let mut slot = self.requests.lock().await;
        if let Some(link) = slot.as_ref().filter(|link| !link.has_ended()) {
            return Ok(Arc::clone(link));
        }
        Ok(Arc::clone(slot.insert(Arc::new(target.link().await?))))
    }
}

impl Target {
    async fn link(&self) -> io::Result<Link> {
        self.dial(set_user_timeout).await.map(Link::over)
    }

    async fn dial(&self, prepare: fn(&TcpStream) -> io::Result<()>) -> io::Result<Box<dyn Stream>> {
        let credential = self.book.tokens().credential_for(self.node);
        dial(self.node, self.address, self.book.tls(), credential, prepare).await
    }
}

async fn ask_admin(target: &Target, frame: &[u8]) -> io::Result<NodeReply> {
    let reply = ask::<Vec<Reply>>(target, frame, REPLIES).await?.pop();
    Ok(NodeReply::Answer(reply.ok_or_else(|| io::Error::other("the node sent an empty reply"))?.answer))
}

/// Sends a frame over a new connection, and decodes the first frame of kind `answer`.
async fn ask<T: Decode<()>>(target: &Target, frame: &[u8], answer: u16) -> io::Result<T> {
    let mut stream = target.dial(|_| Ok(())).await?;
    stream.write_all(frame).await?;
    stream.flush().await?;
    let mut incoming = BytesMut::new();
    loop {
        while let Some(frame) = read_frame(&mut incoming).map_err(io::Error::other)? {
            match frame.kind {
                kind if kind == answer => return codec::decode(&frame.body).map_err(io::Error::other),
                GREETING => {}
                REFUSAL => return Err(io::Error::other(read_refusal(&frame.body))),
                kind => {
                    return Err(io::Error::other(format!(
                        "the node sent an unexpected frame of kind {kind}"
                    )));
                }
            }
        }
        if stream.read_buf(&mut incoming).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
}
