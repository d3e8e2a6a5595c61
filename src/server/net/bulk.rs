//! Cuts a peer's input into frames, so that a large entry goes from the socket to the disk without a copy.
//!
//! Reads are short until a frame's beginning shows what follows. A large entry is then read into a buffer of its
//! own, in which its payload starts at a block boundary, as direct I/O requires.

use bytes::{Buf as _, BytesMut};
use chronon_core::codec::frame::{FRAME_HEADER_BYTES, Frame, FrameError, frame_bytes, read_frame};
use chronon_core::engine::BLOCK_BYTES;
use chronon_core::node::LoneEntry;

/// The large entry that a connection is receiving, if any.
#[derive(Debug, Default)]
pub(super) struct BulkReader(Option<Box<Arriving>>);

/// A frame from a peer.
#[derive(Debug)]
pub(crate) struct PeerFrame {
    pub frame: Frame,
    /// The beginning of its body, if no other frame shares its buffer.
    pub lone_entry: Option<LoneEntry>,
}

#[derive(Debug)]
struct Arriving {
    entry: LoneEntry,
    received: BytesMut,
    frame_bytes: usize,
}

impl BulkReader {
    /// Returns the next complete frame. `shared` is the buffer of all other frames.
    pub(super) fn next_frame(&mut self, shared: &mut BytesMut) -> Result<Option<PeerFrame>, FrameError> {
        let buffer = self.0.as_mut().map_or(shared, |arriving| &mut arriving.received);
        let Some(frame) = read_frame(buffer)? else { return Ok(None) };
        Ok(Some(PeerFrame { frame, lone_entry: self.0.take().map(|arriving| arriving.entry) }))
    }

    /// Returns the buffer for the next read, and the most that it may append. No frame may be complete.
    pub(super) fn room<'a>(&'a mut self, shared: &'a mut BytesMut) -> (&'a mut BytesMut, usize) {
        let length = frame_bytes(shared).unwrap_or(0);
        if length > LoneEntry::PAYLOAD_BYTES_MIN
            && let Some(entry) = LoneEntry::read(&shared[FRAME_HEADER_BYTES..])
        {
            assert!(self.0.is_none() && shared.len() < length, "one frame is incomplete at a time");
            self.0 = Some(Box::new(Arriving::begin(entry, shared, length)));
            shared.clear();
        }
        match self.0.as_deref_mut() {
            Some(Arriving { received, frame_bytes, .. }) => {
                let missing = *frame_bytes - received.len();
                (received, missing)
            }
            None => {
                let missing = length.saturating_sub(shared.len());
                (shared, missing + LOOK_AHEAD_BYTES)
            }
        }
    }
}

impl Arriving {
    fn begin(entry: LoneEntry, beginning: &[u8], frame_bytes: usize) -> Self {
        let mut received = BytesMut::with_capacity(frame_bytes + BLOCK_BYTES);
        let unpadded = received.as_ptr().addr() + FRAME_HEADER_BYTES + entry.payload_start();
        let padding = unpadded.next_multiple_of(BLOCK_BYTES) - unpadded;
        received.resize(padding, 0);
        received.advance(padding);
        received.extend_from_slice(beginning);
        Self { entry, received, frame_bytes }
    }
}

/// The most that a read takes beyond the end of a known frame. So much of a large entry is still copied.
const LOOK_AHEAD_BYTES: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use chronon_core::codec;
    use chronon_core::consensus::raft::RaftMessage;
    use chronon_core::consensus::{GroupMessage, VsrMessage};
    use chronon_core::node::{PeerMessage, PeerProtocol, decode_frame, for_frame};
    use chronon_core::types::{
        ClusterId, CommitIndex, Entry, EntryKind, GroupId, GroupInit, Hash, Op, Timestamp, View,
    };
    use chronon_wire::protocol::Packer;

    use super::{BLOCK_BYTES, BulkReader, BytesMut, LoneEntry, PeerFrame};

    const GROUP: GroupId = GroupId::new(7);

    /// Returns an entry in a message of each protocol.
    fn messages(payload_bytes: usize) -> [PeerMessage; 2] {
        let init = GroupInit {
            cluster: ClusterId::new(1),
            group: GROUP,
            kind: "events".to_owned(),
            voters: Vec::new(),
            sessions_max: 1,
            archive: None,
        };
        let payload = vec![7; payload_bytes].into();
        let entry =
            Entry::next(&init.genesis(), EntryKind::Commands, View::new(2), Timestamp::default(), payload);
        let prepare = VsrMessage::Prepare {
            view: View::new(3),
            commit: CommitIndex::At(Op::new(1)),
            entry: entry.clone(),
        };
        let append = RaftMessage::AppendEntries {
            term: View::new(4),
            prev_op: Op::new(5),
            prev_term: View::new(2),
            prev_hash: Hash::of(b"earlier"),
            commit: Op::new(1),
            entries: vec![entry],
        };
        [GroupMessage::Vsr(prepare), GroupMessage::Raft(append)]
            .map(|body| PeerMessage::Group { group: GROUP, body })
    }

    fn encoded(messages: &[PeerMessage]) -> Vec<u8> {
        codec::encode(&Vec::from_iter(messages.iter().cloned().map(for_frame)))
    }

    #[test]
    fn large_entries_arrive_aligned_and_in_order_wherever_the_reads_end() {
        let sent = [10, 70_000, 20_000, 65_536, 10].map(messages).concat();
        let mut stream = Vec::new();
        let mut packer = Packer::new(PeerProtocol::FRAME_VERSION, 0);
        for message in &sent {
            let push = if LoneEntry::is_in(message) { Packer::push_alone } else { Packer::push };
            assert!(push(&mut packer, &for_frame(message.clone()), &mut stream));
        }
        packer.finish(&mut stream);

        for read_bytes in [19, 1000, 50_000, usize::MAX] {
            let mut rest = &stream[..];
            let mut reader = BulkReader::default();
            let mut shared = BytesMut::new();
            let mut received = Vec::new();
            let mut sliced_count = 0;
            while !rest.is_empty() {
                let (buffer, room) = reader.room(&mut shared);
                buffer.extend_from_slice(rest.split_off(..room.min(read_bytes).min(rest.len())).unwrap());
                while let Some(PeerFrame { frame, lone_entry }) = reader.next_frame(&mut shared).unwrap() {
                    let Some(entry) = lone_entry else {
                        received.extend(decode_frame(&frame.body).unwrap());
                        continue;
                    };
                    assert_eq!(frame.body[entry.payload_start()..].as_ptr().addr() % BLOCK_BYTES, 0);
                    received.push(entry.into_message(&frame.body).unwrap());
                    sliced_count += 1;
                }
            }
            assert_eq!(sliced_count, 4, "reads of {read_bytes}");
            assert!(encoded(&received) == encoded(&sent), "reads of {read_bytes}");
        }
    }
}
