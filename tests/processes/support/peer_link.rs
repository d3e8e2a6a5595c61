//! Plays a peer of release 0.3.0 or of a later build, and checks the frames that a real node sends to it.

use std::io::{Read, Write};

use chronon_core::codec::frame::{FRAME_HEADER_BYTES, ProtocolVersion};
use chronon_core::node::decode_frame;
use chronon_core::types::NodeId;
use chronon_lab::local_cluster::CLUSTER;
use chronon_server::config::parse_cluster;
use chronon_wire::handshake::{NODE_TOKEN, PROFILE, Profile, write_offer};
use chronon_wire::protocol::{HELLO, Hello, LISTENING, MESSAGES, write_one};

/// The versions with which a peer restarts: that of 0.3.0, a later one, and back.
pub const RESTARTS: [u16; 3] = [6, 7, 6];

/// Links to node `to` as node `from`, whose newest version is `version`. The higher id has dialled.
pub fn link_as(stream: &mut (impl Read + Write), from: u64, to: u64, version: u16) {
    let hello =
        Hello { cluster: parse_cluster(CLUSTER).unwrap(), from: NodeId::new(from), to: NodeId::new(to) };
    let mut bytes = Vec::new();
    write_offer(version, &hello, &mut bytes);
    if from > to {
        stream.write_all(&bytes).unwrap();
        expect_frame(stream, 6, HELLO);
    } else {
        expect_frame(stream, 6, HELLO);
        stream.write_all(&bytes).unwrap();
    }
    bytes.clear();
    write_one(ProtocolVersion::V4, PROFILE, &Profile::default(), &mut bytes);
    stream.write_all(&bytes).unwrap();
    expect_frame(stream, 4, PROFILE);
    expect_frame(stream, 4, LISTENING);
    expect_frame(stream, 4, NODE_TOKEN);
    let messages = decode_frame(&expect_frame(stream, 4, MESSAGES)).unwrap();
    assert!(!messages.is_empty(), "an empty frame in version {version}");
}

/// Returns the body of the next frame, whose header must have this version and kind.
#[track_caller]
fn expect_frame(stream: &mut impl Read, version: u16, kind: u16) -> Vec<u8> {
    let mut header = [0; FRAME_HEADER_BYTES];
    stream.read_exact(&mut header).unwrap();
    assert_eq!(header[4..8], [version.to_le_bytes(), kind.to_le_bytes()].concat());
    let mut body = vec![0; u32::from_le_bytes(header[8..12].try_into().unwrap()) as usize];
    stream.read_exact(&mut body).unwrap();
    body
}
