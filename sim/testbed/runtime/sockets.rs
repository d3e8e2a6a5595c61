//! The TCP sockets of one node, as a state machine.
//!
//! All connections between two nodes share their ordered link, which already retransmits and orders.
//! This layer adds ports, the handshake, flow control, half-closing and short reads.
//!
//! A power loss or a long cut can leave a connection half-open: one end has forgotten it. The other end
//! learns of that only from the reset that answers its next segment.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, ErrorKind};
use std::task::{Poll, Waker};
use std::time::Duration;

use super::scheduler::wake;
use crate::random::Draw;

/// A TCP segment, which is the message of an [`Executor`](super::Executor).
#[derive(Clone, Debug)]
pub struct Segment {
    connection: ConnectionId,
    receiver: Side,
    pub(super) body: Body,
}

#[derive(Clone, Debug)]
pub(super) enum Body {
    Connect {
        port: u16,
    },
    Accept,
    Data(Vec<u8>),
    Window {
        freed: usize,
    },
    Close,
    Reset,
    /// Stands for a repeated SYN, or a probe of a full window.
    Probe,
}

/// A name that the client chooses. It includes the client's start, because the server may still hold
/// a socket from before a crash.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct ConnectionId {
    start: u64,
    number: u64,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Side {
    Client,
    Server,
}

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct SocketId {
    pub(super) peer: u64,
    connection: ConnectionId,
    side: Side,
}

pub(super) struct Sockets {
    nodes: u64,
    last_connection: ConnectionId,
    open: BTreeMap<SocketId, Socket>,
    listeners: BTreeMap<u16, Listener>,
    /// The segments of this step, each with its receiver.
    outgoing: Vec<(u64, Segment)>,
    read_lengths: Draw,
    /// The monotonic time of the next probes, while a socket waits for its peer.
    pub(super) probe_at: Option<Duration>,
}

#[derive(Default)]
struct Listener {
    backlog: VecDeque<SocketId>,
    acceptors: Vec<Waker>,
}

#[derive(Default)]
struct Socket {
    inbound: Flow,
    outbound: Flow,
    unread: VecDeque<u8>,
    /// The bytes that were read since the last window update.
    freed: usize,
    /// The bytes that were written, and that no window update has covered.
    unacknowledged: usize,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

/// The state of one direction of a connection.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
enum Flow {
    Connecting,
    #[default]
    Open,
    Closed,
    Broken(ErrorKind),
}

impl Sockets {
    pub(super) fn new(nodes: u64, start: u64, read_lengths: Draw) -> Self {
        Self {
            nodes,
            last_connection: ConnectionId { start, number: 0 },
            open: BTreeMap::new(),
            listeners: BTreeMap::new(),
            outgoing: Vec::new(),
            read_lengths,
            probe_at: None,
        }
    }

    pub(super) fn bind(&mut self, port: u16) -> io::Result<()> {
        if self.listeners.contains_key(&port) {
            return Err(io::Error::new(ErrorKind::AddrInUse, format!("port {port} already has a listener")));
        }
        self.listeners.insert(port, Listener::default());
        Ok(())
    }

    pub(super) fn unbind(&mut self, port: u16) {
        for id in self.listeners.remove(&port).unwrap_or_default().backlog {
            self.open.remove(&id);
            self.send(id, Body::Reset);
        }
    }

    pub(super) fn poll_accept(&mut self, port: u16, waker: &Waker) -> Poll<SocketId> {
        let listener = self.listeners.get_mut(&port).expect("a listener stays on its node");
        if let Some(id) = listener.backlog.pop_front() {
            return Poll::Ready(id);
        }
        if !listener.acceptors.iter().any(|acceptor| acceptor.will_wake(waker)) {
            listener.acceptors.push(waker.clone());
        }
        Poll::Pending
    }

    pub(super) fn connect(&mut self, peer: u64, port: u16) -> io::Result<SocketId> {
        if !(1..=self.nodes).contains(&peer) {
            let text = format!("cannot connect to node {peer}: the cluster has nodes 1 to {}", self.nodes);
            return Err(io::Error::new(ErrorKind::HostUnreachable, text));
        }
        if self.open.len() >= SOCKETS_MAX {
            return Err(io::Error::other(format!("the node has {SOCKETS_MAX} open sockets; close some")));
        }
        self.last_connection.number += 1;
        let id = SocketId { peer, connection: self.last_connection, side: Side::Client };
        self.open.insert(id, Socket { outbound: Flow::Connecting, ..Socket::default() });
        self.send(id, Body::Connect { port });
        Ok(id)
    }

    /// Waits until the socket is connected and has room, and returns the room in bytes.
    pub(super) fn poll_writable(&mut self, id: SocketId, waker: &Waker) -> Poll<io::Result<usize>> {
        let socket = self.socket(id);
        let room = WINDOW_BYTES - socket.unacknowledged;
        match socket.outbound {
            Flow::Open if room > 0 => Poll::Ready(Ok(room)),
            Flow::Open | Flow::Connecting => {
                socket.writer = Some(waker.clone());
                Poll::Pending
            }
            Flow::Closed => Poll::Ready(Err(ErrorKind::BrokenPipe.into())),
            Flow::Broken(kind) => Poll::Ready(Err(kind.into())),
        }
    }

    pub(super) fn poll_write(&mut self, id: SocketId, data: &[u8], waker: &Waker) -> Poll<io::Result<usize>> {
        let length = std::task::ready!(self.poll_writable(id, waker))?.min(data.len());
        if length > 0 {
            self.socket(id).unacknowledged += length;
            self.send(id, Body::Data(data[..length].to_vec()));
        }
        Poll::Ready(Ok(length))
    }

    /// Reads up to `capacity` bytes. The end of the stream gives none.
    pub(super) fn poll_read(
        &mut self,
        id: SocketId,
        capacity: usize,
        waker: &Waker,
    ) -> Poll<io::Result<Vec<u8>>> {
        let socket = self.socket(id);
        match socket.inbound {
            Flow::Broken(kind) => return Poll::Ready(Err(kind.into())),
            Flow::Open if socket.unread.is_empty() && capacity > 0 => {
                socket.reader = Some(waker.clone());
                return Poll::Pending;
            }
            _ => {}
        }
        let mut length = capacity.min(socket.unread.len());
        if length > 1 && self.read_lengths.chance(SHORT_READ_PPM) {
            length = self.read_lengths.between(1, length as u64 - 1) as usize;
        }
        let socket = self.socket(id);
        let data = socket.unread.drain(..length).collect();
        socket.freed += length;
        if socket.freed >= WINDOW_BYTES / 2 {
            let freed = std::mem::take(&mut socket.freed);
            self.send(id, Body::Window { freed });
        }
        Poll::Ready(Ok(data))
    }

    pub(super) fn shut_down(&mut self, id: SocketId) -> io::Result<()> {
        let socket = self.socket(id);
        match socket.outbound {
            Flow::Broken(_) | Flow::Connecting => return Err(ErrorKind::NotConnected.into()),
            Flow::Closed => {}
            Flow::Open => {
                socket.outbound = Flow::Closed;
                self.send(id, Body::Close);
            }
        }
        Ok(())
    }

    pub(super) fn close(&mut self, id: SocketId) {
        let Some(socket) = self.open.remove(&id) else { return };
        match socket.outbound {
            Flow::Broken(_) => {}
            // The reset tells the peer that data was lost (RFC 1122, section 4.2.2.13).
            _ if !socket.unread.is_empty() => self.send(id, Body::Reset),
            Flow::Connecting => self.send(id, Body::Reset),
            Flow::Open => self.send(id, Body::Close),
            Flow::Closed => {}
        }
    }

    pub(super) fn receive(&mut self, peer: u64, segment: Segment) {
        let id = SocketId { peer, connection: segment.connection, side: segment.receiver };
        let socket = self.open.get_mut(&id).filter(|socket| !matches!(socket.outbound, Flow::Broken(_)));
        match (segment.body, socket) {
            (Body::Connect { port }, _) => self.admit(id, port),
            (Body::Data(_) | Body::Probe, None) => self.send(id, Body::Reset),
            // A connection that this process has given up has had its reset.
            (Body::Accept, None) if id.connection.start != self.last_connection.start => {
                self.send(id, Body::Reset);
            }
            (_, None) | (Body::Probe, Some(_)) => {}
            (Body::Accept, Some(socket)) => {
                socket.outbound = Flow::Open;
                wake(&mut socket.writer);
            }
            (Body::Data(data), Some(socket)) => {
                socket.unread.extend(data);
                assert!(socket.unread.len() <= WINDOW_BYTES, "the peer respects the window");
                wake(&mut socket.reader);
            }
            (Body::Window { freed }, Some(socket)) => {
                socket.unacknowledged -= freed;
                wake(&mut socket.writer);
            }
            (Body::Close, Some(socket)) => {
                socket.inbound = Flow::Closed;
                wake(&mut socket.reader);
            }
            (Body::Reset, Some(socket)) if socket.outbound == Flow::Connecting => {
                socket.fail(ErrorKind::ConnectionRefused);
            }
            (Body::Reset, Some(socket)) => socket.fail(ErrorKind::ConnectionReset),
        }
    }

    /// Probes the peers of the sockets that wait for a handshake or for room. TCP never lets those wait
    /// for a peer that has forgotten them.
    pub(super) fn probe(&mut self, now: Duration) {
        let waiting = self.open.iter().filter(|(_, socket)| socket.waits_for_peer());
        let waiting: Vec<SocketId> = waiting.map(|(id, _)| *id).collect();
        if waiting.is_empty() {
            self.probe_at = None;
        } else if *self.probe_at.get_or_insert(now + PROBE_INTERVAL) <= now {
            self.probe_at = Some(now + PROBE_INTERVAL);
            for id in waiting {
                self.send(id, Body::Probe);
            }
        }
    }

    /// Breaks every connection with `peer`.
    pub(super) fn reset_link(&mut self, peer: u64) {
        for (_, socket) in self.open.iter_mut().filter(|(id, _)| id.peer == peer) {
            socket.fail(ErrorKind::ConnectionReset);
        }
    }

    pub(super) fn take_outgoing(&mut self) -> Vec<(u64, Segment)> {
        std::mem::take(&mut self.outgoing)
    }

    fn admit(&mut self, id: SocketId, port: u16) {
        let listener = self.listeners.get_mut(&port);
        let Some(listener) = listener.filter(|_| self.open.len() < SOCKETS_MAX) else {
            return self.send(id, Body::Reset);
        };
        listener.backlog.push_back(id);
        for acceptor in listener.acceptors.drain(..) {
            acceptor.wake();
        }
        let previous = self.open.insert(id, Socket::default());
        assert!(previous.is_none(), "an ordered link delivers a segment once");
        self.send(id, Body::Accept);
    }

    fn send(&mut self, id: SocketId, body: Body) {
        let receiver = if id.side == Side::Client { Side::Server } else { Side::Client };
        self.outgoing.push((id.peer, Segment { connection: id.connection, receiver, body }));
    }

    fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.open.get_mut(&id).expect("a stream stays on its node")
    }
}

impl Socket {
    fn waits_for_peer(&self) -> bool {
        match self.outbound {
            Flow::Connecting => true,
            Flow::Open => self.unacknowledged == WINDOW_BYTES,
            Flow::Closed | Flow::Broken(_) => false,
        }
    }

    fn fail(&mut self, kind: ErrorKind) {
        self.outbound = Flow::Broken(kind);
        // A stream that has arrived completely stays readable.
        if self.inbound != Flow::Closed {
            self.inbound = Flow::Broken(kind);
        }
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

/// The most bytes by which a writer can be ahead of its reader.
pub(super) const WINDOW_BYTES: usize = 64 << 10;
/// The most sockets of a node, including those that wait for `accept`.
pub(super) const SOCKETS_MAX: usize = 1024;
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const SHORT_READ_PPM: u32 = 250_000;
