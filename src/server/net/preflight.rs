//! Checks the running peers' releases before a node with a Raft group first starts.
//!
//! Peer links refuse an older peer too, but by then the other voters may have founded the group
//! without it.

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use bytes::BytesMut;
use chronon_core::codec;
use chronon_core::codec::frame::{ProtocolVersion, read_timeless_frame};
use chronon_core::types::{ClusterId, GroupId, NodeId};
use chronon_wire::handshake::{Incompatible, offers_profile, write_hello};
use chronon_wire::protocol::Hello;

use super::peer_resolver::Place;

/// Timeout for connecting to a peer, and for each read.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Greets each peer once. A peer that does not answer passes.
///
/// # Errors
///
/// [`Incompatible`] for the first peer whose release cannot run the Raft group `group`.
pub fn check_peers(
    cluster: ClusterId,
    from: NodeId,
    group: GroupId,
    peers: &BTreeMap<NodeId, Place>,
) -> Result<(), Incompatible> {
    let check = |peer: NodeId, place| match older_version(Hello { cluster, from, to: peer }, place) {
        Ok(Some(version)) => Err(Incompatible::NoRaft { peer, version: version.number(), group }),
        Ok(None) => Ok(()),
        Err(error) => {
            tracing::debug!(%peer, "cannot check the peer's release yet: {error}");
            Ok(())
        }
    };
    thread::scope(|scope| {
        let others = peers.iter().filter(|(peer, _)| **peer != from);
        let checks: Vec<_> = others.map(|(peer, place)| scope.spawn(move || check(*peer, place))).collect();
        checks
            .into_iter()
            .try_for_each(|check| check.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
}

/// Returns the cluster and the node that answer at a peer address in plain TCP.
pub fn identify(place: &Place) -> io::Result<Option<(ClusterId, NodeId)>> {
    // A node answers a hello that is meant for another, so that the dialler can name its mistake. No node has id 0.
    let hello = Hello { cluster: ClusterId::new(0), from: NodeId::new(0), to: NodeId::new(0) };
    let frame = read_timeless_frame(&mut exchange(hello, place)?).map_err(io::Error::other)?;
    let answer =
        frame.map(|frame| codec::decode::<Hello>(&frame.body)).transpose().map_err(io::Error::other)?;
    Ok(answer.map(|answer| (answer.cluster, answer.from)))
}

/// Returns the protocol version of the expected peer, if it predates Raft.
fn older_version(hello: Hello, place: &Place) -> io::Result<Option<ProtocolVersion>> {
    let bytes = exchange(hello, place)?;
    let frame = read_timeless_frame(&mut bytes.clone()).map_err(io::Error::other)?;
    let expected = Hello { cluster: hello.cluster, from: hello.to, to: hello.from };
    Ok(frame
        .filter(|frame| !offers_profile(&bytes) && codec::decode(&frame.body) == Ok(expected))
        .map(|frame| frame.version))
}

fn exchange(hello: Hello, place: &Place) -> io::Result<BytesMut> {
    let mut stream = TcpStream::connect_timeout(&place.find()?, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut bytes = Vec::new();
    write_hello(&hello, &mut bytes);
    stream.write_all(&bytes)?;
    // A hello has the same length in every version.
    stream.read_exact(&mut bytes)?;
    Ok(BytesMut::from(&bytes[..]))
}
