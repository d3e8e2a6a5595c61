//! Asks which node listens at a peer address, without linking to it.

use std::io::{self, Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use bytes::BytesMut;
use chronon_core::codec;
use chronon_core::codec::frame::read_timeless_frame;
use chronon_core::types::{ClusterId, NodeId};
use chronon_wire::handshake::{PROBE_VERSION, write_offer};
use chronon_wire::protocol::Hello;

use super::peer_resolver::Place;

/// Timeout for connecting to a peer, and for each read.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the cluster and the node that answer at a peer address in plain TCP.
pub fn identify(place: &Place) -> io::Result<Option<(ClusterId, NodeId)>> {
    // A node answers a hello that is meant for another, so that the dialler can name its mistake. No node has id 0.
    let hello = Hello { cluster: ClusterId::new(0), from: NodeId::new(0), to: NodeId::new(0) };
    let frame = read_timeless_frame(&mut exchange(hello, place)?).map_err(io::Error::other)?;
    let answer =
        frame.map(|frame| codec::decode::<Hello>(&frame.body)).transpose().map_err(io::Error::other)?;
    Ok(answer.map(|answer| (answer.cluster, answer.from)))
}

fn exchange(hello: Hello, place: &Place) -> io::Result<BytesMut> {
    let mut stream = TcpStream::connect_timeout(&place.find()?, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let mut bytes = Vec::new();
    write_offer(PROBE_VERSION, &hello, &mut bytes);
    stream.write_all(&bytes)?;
    // A hello has the same length in every version.
    stream.read_exact(&mut bytes)?;
    Ok(BytesMut::from(&bytes[..]))
}
