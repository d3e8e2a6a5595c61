//! Reads a frame whose only message carries one large entry, without copying the payload.
//!
//! A sender gives such a message a frame of its own. The receiver can then keep the frame's buffer as the
//! payload, and holds no other message in memory with it.

use alloc::vec;

use bytes::Bytes;

use super::tagged::{RAFT, VSR};
use crate::codec::{self, wire};
use crate::consensus::raft::RaftMessage;
use crate::consensus::{GroupMessage, VsrMessage};
use crate::node::io::PeerMessage;
use crate::types::{CommitIndex, Entry, EntryHeader, GroupId, Hash, Op, View};

/// The part of such a frame's body that precedes the payload.
#[derive(Debug)]
pub struct LoneEntry {
    group: GroupId,
    carrier: Carrier,
    header: EntryHeader,
    payload_start: usize,
    payload_bytes: usize,
}

/// A message without its entry.
#[derive(Debug)]
enum Carrier {
    Prepare { view: View, commit: CommitIndex },
    AppendEntries { term: View, prev_op: Op, prev_term: View, prev_hash: Hash, commit: Op },
}

impl LoneEntry {
    /// A smaller payload is copied in less time than one more read of the socket takes.
    pub const PAYLOAD_BYTES_MIN: usize = 64 << 10;

    /// Returns true if the message should get a frame of its own.
    pub fn is_in(message: &PeerMessage) -> bool {
        let PeerMessage::Group { body, .. } = message else { return false };
        let entry = match body {
            GroupMessage::Vsr(VsrMessage::Prepare { entry, .. }) => entry,
            GroupMessage::Raft(RaftMessage::AppendEntries { entries, .. }) if entries.len() == 1 => {
                &entries[0]
            }
            GroupMessage::Vsr(_) | GroupMessage::Raft(_) => return false,
        };
        entry.payload().len() >= Self::PAYLOAD_BYTES_MIN
    }

    /// Reads the beginning of a frame's body. Returns `None` if that is too short, or of another frame.
    pub fn read(beginning: &[u8]) -> Option<Self> {
        let rest = &mut &*beginning;
        take_count_of_one(rest)?;
        let (kind, group, variant): (u8, GroupId, u32) = take(rest)?;
        let carrier = match (kind, variant) {
            (VSR, PREPARE) => Carrier::Prepare { view: take(rest)?, commit: take(rest)? },
            (RAFT, APPEND_ENTRIES) => {
                let (term, prev_op, prev_term, prev_hash, commit) = take(rest)?;
                take_count_of_one(rest)?;
                Carrier::AppendEntries { term, prev_op, prev_term, prev_hash, commit }
            }
            _ => return None,
        };
        let (header, payload_bytes) = take(rest)?;
        Some(Self { group, carrier, header, payload_start: beginning.len() - rest.len(), payload_bytes })
    }

    /// Returns the offset of the payload in the body.
    pub fn payload_start(&self) -> usize {
        self.payload_start
    }

    /// Returns the message, given the whole body. With `None`, the general decoder must judge the body.
    pub fn into_message(self, body: &Bytes) -> Option<PeerMessage> {
        let (payload, fields) = body.get(self.payload_start..)?.split_at_checked(self.payload_bytes)?;
        if fields != NO_FIELDS {
            return None;
        }
        let entry = Entry::verified(self.header, body.slice_ref(payload)).ok()?;
        let body = match self.carrier {
            Carrier::Prepare { view, commit } => {
                GroupMessage::Vsr(VsrMessage::Prepare { view, commit, entry })
            }
            Carrier::AppendEntries { term, prev_op, prev_term, prev_hash, commit } => {
                let entries = vec![entry];
                GroupMessage::Raft(RaftMessage::AppendEntries {
                    term,
                    prev_op,
                    prev_term,
                    prev_hash,
                    commit,
                    entries,
                })
            }
        };
        Some(PeerMessage::Group { group: self.group, body })
    }
}

fn take<'a, T: wire::BorrowDecode<'a, ()>>(rest: &mut &'a [u8]) -> Option<T> {
    codec::take_in_place(rest).ok()
}

fn take_count_of_one(rest: &mut &[u8]) -> Option<()> {
    (take::<u64>(rest)? == 1).then_some(())
}

// The positions of the two variants in their enums.
const PREPARE: u32 = 0;
const APPEND_ENTRIES: u32 = 0;
const NO_FIELDS: [u8; 4] = [0; 4];
