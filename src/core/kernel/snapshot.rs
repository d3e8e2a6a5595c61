//! Writes a group's snapshot: the executor's entire replicated state at one op.
//!
//! ```text
//! head      length u32, encoded SnapshotHead
//! sessions  length u32, encoded session; the head gives the count
//! intents   length u32, encoded pending side effect; the head gives the count
//! dead      length u32, encoded dead-lettered side effect; the head gives the count
//! slices    length u32, application slice; repeated to the end
//! ```

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, ByteWriter};
use crate::kernel::application::{ChrApplication, Cursor, Schema};
use crate::kernel::dead::Rank;
use crate::kernel::executor::Executor;
use crate::kernel::halt::EventPlace;
use crate::kernel::side_effect::Place;
use crate::types::{ClientId, EntryHeader, Hash, Membership, Op, u64_of};

#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(super) struct SnapshotHead {
    /// The active schema.
    pub schema: Schema,
    /// The header of the last entry applied.
    pub last: EntryHeader,
    pub digest: Hash,
    /// The group's members at that entry.
    pub membership: Membership,
    pub sessions: u64,
    pub intents: u64,
    pub dead: u64,
    /// Number of dead letters dropped because the queue was full.
    pub dropped: u64,
    /// The skipped events, in log order.
    pub skipped: Vec<EventPlace>,
}

impl<A: ChrApplication> Executor<A> {
    /// Starts a snapshot of the current state. The executor can keep applying entries while it is
    /// written. `last` is the header of the last applied entry.
    ///
    /// # Panics
    /// If `last` belongs to another op.
    pub fn snapshot(&self, last: EntryHeader) -> SnapshotWriter<A> {
        assert!(
            last.op() == self.applied,
            "the snapshot's header is for op {}, but the last applied op is {}",
            last.op(),
            self.applied
        );
        SnapshotWriter { frozen: self.clone(), last, next: Part::Head, slice: Vec::new() }
    }
}

/// An incremental snapshot writer. It holds a frozen clone of the executor.
#[derive(Clone)]
pub struct SnapshotWriter<A: ChrApplication> {
    frozen: Executor<A>,
    last: EntryHeader,
    next: Part,
    /// Buffer reused for each application slice.
    slice: Vec<u8>,
}

/// The section to write next, with the last key already written in it.
#[derive(Clone, Debug)]
enum Part {
    Head,
    Sessions(Option<ClientId>),
    Intents(Option<Place>),
    Dead(Option<Rank>),
    State(Cursor),
}

impl<A: ChrApplication> SnapshotWriter<A> {
    /// Returns the last op that the snapshot includes.
    pub fn op(&self) -> Op {
        self.last.op()
    }

    /// Writes the next part and returns true if more follows. A part is either records until `out`
    /// holds `bytes` bytes, or one application slice of any size.
    pub fn go_on(&mut self, bytes: usize, out: &mut ByteWriter) -> bool {
        let next = match &self.next {
            Part::Head => {
                put_piece(out, &codec::encode(&self.head()));
                Some(Part::Sessions(None))
            }
            Part::Sessions(after) => {
                let last = put_some(bytes, out, self.frozen.sessions.saved(*after));
                Some(last.map_or(Part::Intents(None), |last| Part::Sessions(Some(last))))
            }
            Part::Intents(after) => {
                let last = put_some(bytes, out, self.frozen.outbox.saved(*after));
                Some(last.map_or(Part::Dead(None), |last| Part::Intents(Some(last))))
            }
            Part::Dead(after) => {
                let last = put_some(bytes, out, self.frozen.outbox.dead().saved(*after));
                Some(last.map_or(Part::State(Cursor::START), |last| Part::Dead(Some(last))))
            }
            Part::State(from) => {
                self.slice.clear();
                let Executor { application, state, .. } = &self.frozen;
                let cursor = application.snapshot(state, from.clone(), &mut self.slice);
                put_piece(out, &self.slice);
                cursor.map(Part::State)
            }
        };
        let Some(next) = next else { return false };
        self.next = next;
        true
    }

    fn head(&self) -> SnapshotHead {
        let Executor { schema, sessions, outbox, digest, skipped, membership, .. } = &self.frozen;
        let sessions = u64_of(sessions.len());
        let intents = u64_of(outbox.len());
        let dead = u64_of(outbox.dead().len());
        let dropped = outbox.dead().dropped();
        let skipped = skipped.iter().copied().collect();
        let schema = *schema;
        let digest = *digest;
        let last = self.last;
        let membership = membership.clone();
        SnapshotHead { schema, last, digest, membership, sessions, intents, dead, dropped, skipped }
    }
}

/// Writes records until `out` holds `bytes` bytes. Returns the last key written if more may follow.
fn put_some<K>(bytes: usize, out: &mut ByteWriter, pieces: impl Iterator<Item = (K, Vec<u8>)>) -> Option<K> {
    for (key, piece) in pieces {
        put_piece(out, &piece);
        if out.as_slice().len() >= bytes {
            return Some(key);
        }
    }
    None
}

fn put_piece(writer: &mut ByteWriter, piece: &[u8]) {
    let Ok(length) = u32::try_from(piece.len()) else {
        panic!("a snapshot slice must be smaller than 4 GiB; aim for 64 KiB");
    };
    writer.u32(length).put(piece);
}
