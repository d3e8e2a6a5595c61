//! The native wire protocol between nodes and their clients: the kinds and bodies of the frames
//! that `chronon_core::codec::frame` delimits.
//!
//! ```text
//! a peer link (port 9200), one per pair; the node with the higher id dials
//!   dialler  -- HELLO --------------->  acceptor
//!   dialler  <-------------- HELLO ---  acceptor      (also on rejection, so both can log why)
//!            <== PROFILE ==============>                (kind 16; see `handshake`)
//!            <== LISTENING ============>                (once, at the start)
//!            <== NODE_TOKEN ===========>                (once, at the start)
//!            <== MESSAGES, many / frame ==>
//!
//! native requests (port 9100)
//!   client   -- CREDENTIAL ---------->                (only inside TLS; the client then waits)
//!   client   <----------- GREETING ---  node          (on connect: the cluster and node ids)
//!   client   -- REQUESTS, many / frame ->
//!   client   <- REPLIES, many / frame --              (any order; matched by client and number)
//!   client   -- STATUS_QUESTION ------>
//!   client   <------- STATUS_ANSWER ---
//!   client   -- QUERIES, many / frame ->
//!   client   <- ANSWERS, many / frame --              (any order; matched by number)
//!   client   -- LOOK_UP ------------->
//!   client   <--------------- FOUND ---
//!   operator -- ORDER --------------->
//!   operator <------------- REPLIES ---               (one reply, to client 0)
//!   worker   -- WORK ---------------->
//!   worker   <-------------- WORKED ---               (any order; matched by number)
//! ```
//!
//! Either port may run inside TLS. A node that does not admit a connection sends one `REFUSAL`.
//!
//! The protocol version is in the header of every frame, so there is none in the bodies. Two nodes
//! agree on theirs in the hellos. Clients always use version 1.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use chronon_core::codec::frame::{FRAME_HEADER_BYTES, ProtocolVersion, seal_frame};
use chronon_core::codec::wire::{DecodeDerive, Encode, EncodeDerive};
use chronon_core::codec::{self, BODY_BYTES_MAX};
use chronon_core::engine::LogLookup;
use chronon_core::node::{QueryAnswer, WorkAnswer};
use chronon_core::types::{ClusterId, GroupId, NodeId};

/// The protocol version between a node and its clients.
pub const CLIENTS: ProtocolVersion = ProtocolVersion::V1;

/// Frame kind of [`Hello`], sent in both directions on a new peer link.
pub const HELLO: u16 = 1;
/// Frame kind of a batch of messages between peers. Releases before 0.3.0 used kind 2, which stays unassigned.
pub const MESSAGES: u16 = 20;
/// Frame kind of [`Greeting`], which a node sends to every client that connects.
pub const GREETING: u16 = 3;
/// Frame kind of a batch of client `Request`s.
pub const REQUESTS: u16 = 4;
/// Frame kind of a batch of `Reply`s to a client.
pub const REPLIES: u16 = 5;
/// Frame kind of a status request. If it has a body, which is one byte, the node appends a
/// [`super::status::ConsensusReport`] to its answer.
pub const STATUS_QUESTION: u16 = 6;
/// Frame kind of [`super::status::StatusReport`].
pub const STATUS_ANSWER: u16 = 7;

/// Frame kind of [`LookUp`]. A connection may have one outstanding.
pub const LOOK_UP: u16 = 8;
/// Frame kind of [`chronon_core::engine::LookupResult`].
pub const FOUND: u16 = 9;

/// Frame kind of a batch of [`chronon_core::node::Query`]s.
pub const QUERIES: u16 = 10;
/// Frame kind of a batch of [`Answered`]s.
pub const ANSWERS: u16 = 11;

/// Frame kind of [`chronon_core::node::AdminRequest`]. A connection may have one outstanding.
pub const ORDER: u16 = 12;

/// Frame kind of a single [`chronon_core::node::Work`].
pub const WORK: u16 = 13;
/// Frame kind of a single [`Worked`].
pub const WORKED: u16 = 14;

/// Frame kind of [`Listening`], sent once in each direction on a peer link.
pub const LISTENING: u16 = 15;

/// Frame kind of the reason why a node closes a connection that it does not admit, in UTF-8.
pub const REFUSAL: u16 = 17;

/// Frame kind of a client's API token, in ASCII. The body is empty if the client has none.
pub const CREDENTIAL: u16 = 18;
/// Frame kind of an epoch and an admin request, which is declined unless its group is in that epoch.
pub const ORDER_IN_EPOCH: u16 = 19;
/// Frame kind of an empty request for the cluster's authority, and of the answer: an optional [`AuthorityFiles`].
pub const AUTHORITY: u16 = 21;

/// The authority of a self-managed cluster, in PEM.
#[derive(Clone, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct AuthorityFiles {
    /// Its certificate.
    pub certificate: String,
    /// Its private key.
    pub key: String,
}

pub use chronon_status::CLOCKS_DISAGREE;

/// The response to a worker's request.
#[derive(Clone, Debug, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Worked {
    /// The number of the request.
    pub number: u64,
    /// The answer.
    pub answer: WorkAnswer,
}

/// The response to a query.
#[derive(Clone, Debug, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Answered {
    /// The number of the query.
    pub number: u64,
    /// The answer.
    pub answer: QueryAnswer,
}

/// A request for entries of a group's log.
#[derive(Clone, Copy, Debug, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LookUp {
    /// The group whose log is read.
    pub group: GroupId,
    /// The first entry, and the number of entries to read after it.
    pub sought: LogLookup,
}

/// The handshake of a peer link. It names the sender and the node that the sender expects to reach.
#[derive(Clone, Copy, Debug, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Hello {
    /// The sender's cluster.
    pub cluster: ClusterId,
    /// The sender.
    pub from: NodeId,
    /// The intended receiver.
    pub to: NodeId,
}

/// The address on which a node listens for client requests.
#[derive(Clone, Copy, Debug, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Listening {
    /// An IPv4 address is mapped into IPv6.
    ip: u128,
    port: u16,
}

impl Listening {
    /// Encodes `address`.
    pub fn at(address: SocketAddr) -> Self {
        let ip = match address.ip() {
            IpAddr::V4(ip) => ip.to_ipv6_mapped(),
            IpAddr::V6(ip) => ip,
        };
        Self { ip: ip.to_bits(), port: address.port() }
    }

    /// Returns the address.
    pub fn address(self) -> SocketAddr {
        SocketAddr::new(Ipv6Addr::from_bits(self.ip).to_canonical(), self.port)
    }
}

/// The identity of the node that a client has connected to.
#[derive(Clone, Copy, Debug, Eq, PartialEq, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Greeting {
    /// Its cluster.
    pub cluster: ClusterId,
    /// The node.
    pub node: NodeId,
}

/// Collects items and packs them into as few frames as the limits allow. A body is the encoding of
/// the list of its items, so [`chronon_core::codec::decode`] reads it as a `Vec`.
#[derive(Debug)]
pub struct Packer {
    version: ProtocolVersion,
    kind: u16,
    items: u64,
    /// Space for the header and the item count, followed by the items.
    frame: Vec<u8>,
}

impl Packer {
    /// Creates a packer for frames of the given protocol version and kind.
    pub fn new(version: ProtocolVersion, kind: u16) -> Self {
        Self { version, kind, items: 0, frame: vec![0; ITEMS_AT] }
    }

    /// Adds an item, first writing the current frame to `out` if it would grow too large. Returns
    /// false and drops the item if it is too large for any frame. Senders keep their items far
    /// below that size.
    pub fn push<T: Encode>(&mut self, item: &T, out: &mut Vec<u8>) -> bool {
        let before = self.frame.len();
        codec::encode_to(item, &mut self.frame);
        if COUNT_BYTES + self.frame.len() - before > BODY_BYTES_MAX {
            self.frame.truncate(before);
            return false;
        }
        if self.bytes() > BODY_BYTES_TARGET || self.items == ITEMS_MAX {
            let first_of_the_next = self.frame.split_off(before);
            self.finish(out);
            self.frame.extend_from_slice(&first_of_the_next);
        }
        self.items += 1;
        true
    }

    /// Like [`Self::push`], but the item gets a frame of its own.
    pub fn push_alone<T: Encode>(&mut self, item: &T, out: &mut Vec<u8>) -> bool {
        self.finish(out);
        let start = out.len();
        out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
        out.extend_from_slice(&1_u64.to_le_bytes());
        codec::encode_to(item, out);
        if out.len() - start - FRAME_HEADER_BYTES > BODY_BYTES_MAX {
            out.truncate(start);
            return false;
        }
        seal_frame(self.version, self.kind, &mut out[start..]);
        true
    }

    /// Returns the number of buffered bytes.
    pub fn bytes(&self) -> usize {
        if self.items == 0 { 0 } else { self.frame.len() - FRAME_HEADER_BYTES }
    }

    /// Writes the buffered items, if any, to `out` as a frame. Avoids the copy if `out` is empty.
    pub fn finish(&mut self, out: &mut Vec<u8>) {
        if self.items == 0 {
            return;
        }
        self.frame[FRAME_HEADER_BYTES..ITEMS_AT].copy_from_slice(&self.items.to_le_bytes());
        seal_frame(self.version, self.kind, &mut self.frame);
        if out.is_empty() {
            std::mem::swap(out, &mut self.frame);
        } else {
            out.append(&mut self.frame);
        }
        self.frame.resize(ITEMS_AT, 0);
        self.frame.shrink_to(BODY_BYTES_TARGET);
        self.items = 0;
    }
}

/// Appends a frame that holds one encoded value.
pub fn write_one<T: Encode>(version: ProtocolVersion, kind: u16, value: &T, out: &mut Vec<u8>) {
    let start = out.len();
    out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
    codec::encode_to(value, out);
    seal_frame(version, kind, &mut out[start..]);
}

/// Returns the text of a [`REFUSAL`]. Its sender may be anyone, so the text is shortened and loses
/// its control characters.
pub fn read_refusal(body: &[u8]) -> String {
    String::from_utf8_lossy(&body[..body.len().min(REFUSAL_BYTES_MAX)]).replace(char::is_control, " ")
}

const REFUSAL_BYTES_MAX: usize = 1024;
/// Size of the item count that precedes the items.
const COUNT_BYTES: usize = 8;
const ITEMS_AT: usize = FRAME_HEADER_BYTES + COUNT_BYTES;
/// Size at which a new frame is started. A single item may be larger.
const BODY_BYTES_TARGET: usize = 1 << 20;
/// Maximum number of items in a frame.
const ITEMS_MAX: u64 = 8192;

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use chronon_core::codec::frame::read_frame;
    use chronon_core::codec::{BODY_BYTES_MAX, decode};
    use chronon_core::types::Blob;

    use super::{BODY_BYTES_TARGET, CLIENTS, Packer, REQUESTS};

    /// Packs blobs of the given lengths and returns the lengths found in each frame.
    fn frames(lengths: &[usize]) -> Vec<Vec<usize>> {
        let mut packer = Packer::new(CLIENTS, REQUESTS);
        let mut out = Vec::new();
        for length in lengths {
            assert!(packer.push(&Blob::from(vec![7; *length]), &mut out));
        }
        packer.finish(&mut out);
        assert_eq!(packer.bytes(), 0);
        let mut stream = BytesMut::from(&out[..]);
        let mut frames = Vec::new();
        while let Some(frame) = read_frame(&mut stream).unwrap() {
            assert_eq!(frame.kind, REQUESTS);
            let blobs: Vec<Blob> = decode(&frame.body).unwrap();
            frames.push(blobs.iter().map(|blob| blob.as_slice().len()).collect());
        }
        frames
    }

    #[test]
    fn small_items_share_a_frame_and_large_ones_do_not() {
        assert_eq!(frames(&[1, 0, 300]), [vec![1, 0, 300]]);
        let large = BODY_BYTES_TARGET / 2;
        assert_eq!(frames(&[large, 1, large, 2]), [vec![large, 1], vec![large, 2]]);
        assert_eq!(frames(&[]), Vec::<Vec<usize>>::new());
        assert_eq!(frames(&[1, 3 * BODY_BYTES_TARGET, 2]), [vec![1], vec![3 * BODY_BYTES_TARGET], vec![2]]);
        assert_eq!(frames(&vec![0; 10_000]).iter().map(Vec::len).collect::<Vec<_>>(), [8192, 1808]);
    }

    #[test]
    fn an_item_that_no_frame_holds_is_left_out() {
        let mut packer = Packer::new(CLIENTS, REQUESTS);
        let mut out = Vec::new();
        assert!(!packer.push(&Blob::from(vec![0; BODY_BYTES_MAX]), &mut out));
        packer.finish(&mut out);
        assert!(out.is_empty());
    }
}
