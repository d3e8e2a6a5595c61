//! Replicated client sessions, which give a retried request the outcome of its first execution.
//!
//! See "Viewstamped Replication Revisited", section 4.1, and `docs/internals/consensus.md`, rule
//! 14.

use alloc::vec::Vec;
use core::ops::Bound;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::codec::{self, CodecError};
use crate::collections::PersistentMap;
use crate::kernel::command::{CommandInPlace, Outcome};
use crate::types::{ClientId, Op, RequestNumber, SessionId, u64_of};

/// Maximum total size of the outcomes that a group's sessions cache, in bytes. It holds many
/// replies of the maximum size, [`crate::kernel::ANSWER_BYTES_MAX`].
pub const SESSION_BYTES_MAX: u64 = 256 << 20;

/// A group's open sessions, limited in number and in the size of their cached outcomes. Eviction is
/// least recently used first, and identical on all replicas.
#[derive(Clone, Debug)]
pub struct SessionMap {
    sessions_max: u32,
    bytes_max: u64,
    /// Total size of the cached outcomes.
    bytes: u64,
    sessions: PersistentMap<ClientId, Session>,
    /// The LRU index, updated lazily: a session may have been used after the position recorded
    /// here. One entry can open many sessions, so the key includes the index in the entry.
    by_use: PersistentMap<(Op, u32, ClientId), ()>,
}

/// A session. Snapshots store this encoding.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
struct Session {
    id: SessionId,
    last: RequestNumber,
    op: Op,
    outcome: Outcome,
    used: (Op, u32),
}

/// The result of checking a command against its session.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(in crate::kernel) enum Admission {
    /// The command is the session's next, so execute it.
    Execute,
    /// The command was already executed at this op, with this outcome.
    Answered(Op, Outcome),
    /// The command must not be executed.
    Refused(Outcome),
}

impl SessionMap {
    /// Creates an empty map with these limits. The last session is never evicted for its size.
    pub(in crate::kernel) fn new(sessions_max: u32, bytes_max: u64) -> Self {
        assert!(sessions_max > 0, "sessions_max must be at least 1");
        let sessions = PersistentMap::default();
        let by_use = PersistentMap::default();
        Self { sessions_max, bytes_max, bytes: 0, sessions, by_use }
    }

    /// Returns the number of open sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns true if no session is open.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns true if opening a session would evict another.
    pub(in crate::kernel) fn is_full(&self) -> bool {
        u64_of(self.sessions.len()) >= u64::from(self.sessions_max)
    }

    /// Encodes the sessions that follow `after` for a snapshot, in client order. Each is encoded
    /// separately, because together they may exceed the decoder's size limit.
    pub(in crate::kernel) fn saved(
        &self,
        after: Option<ClientId>,
    ) -> impl Iterator<Item = (ClientId, Vec<u8>)> {
        let from = after.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let saved = |client: &ClientId, session: &Session| codec::encode(&(*client, session.clone()));
        self.sessions.range(from).map(move |(client, session)| (*client, saved(client, session)))
    }

    /// Adds a session from a snapshot.
    pub(in crate::kernel) fn restore(&mut self, saved: &[u8]) -> Result<(), CodecError> {
        let (client, session): (ClientId, Session) = codec::decode(saved)?;
        self.by_use.insert((session.used.0, session.used.1, client), ());
        self.bytes += session.outcome.bytes();
        self.sessions.insert(client, session);
        Ok(())
    }

    pub(in crate::kernel) fn admit(&self, command: &CommandInPlace<'_>) -> Admission {
        let session = self.sessions.get(&command.client);
        let registers = command.is_registration();
        match session {
            None if registers => Admission::Execute,
            None => Admission::Refused(Outcome::Evicted),
            Some(session) if registers => {
                Admission::Answered(session.op_of_registration(), Outcome::Registered { session: session.id })
            }
            Some(session) if session.id != command.session => Admission::Refused(Outcome::Evicted),
            Some(session) if command.number == session.last => {
                Admission::Answered(session.op, session.outcome.clone())
            }
            Some(session) if command.number == session.last.next() => Admission::Execute,
            Some(session) => Admission::Refused(Outcome::OutOfOrder { expected: session.last.next() }),
        }
    }

    /// Opens a session for a client that has none. The op becomes the session id.
    pub(in crate::kernel) fn register(&mut self, client: ClientId, op: Op, index: u32) -> Outcome {
        if self.is_full() {
            self.evict();
        }
        let id = SessionId::new(op.get());
        let outcome = Outcome::Registered { session: id };
        let session =
            Session { id, last: RequestNumber::default(), op, outcome: outcome.clone(), used: (op, index) };
        self.sessions.insert(client, session);
        self.by_use.insert((op, index, client), ());
        outcome
    }

    /// Evicts the least recently used session.
    ///
    /// Stale index entries are moved to their true position on the way. That is never more work
    /// than updating the index on every command, and no work at all until the map is full.
    fn evict(&mut self) {
        while let Some(((op, index, client), ())) = self.by_use.pop_first() {
            let used = self.sessions.get(&client).map(|session| session.used);
            if let Some((op, index)) = used.filter(|used| *used != (op, index)) {
                self.by_use.insert((op, index, client), ());
                continue;
            }
            let oldest = self.sessions.remove(&client);
            self.bytes -= oldest.map_or(0, |session| session.outcome.bytes());
            return;
        }
    }

    /// Caches the outcome of the command just executed. Evicts other sessions if the size limit is
    /// exceeded.
    pub(in crate::kernel) fn record(
        &mut self,
        command: &CommandInPlace<'_>,
        op: Op,
        index: u32,
        outcome: Outcome,
    ) {
        let Some(session) = self.sessions.get_mut(&command.client) else { return };
        self.bytes = self.bytes - session.outcome.bytes() + outcome.bytes();
        (session.last, session.op, session.outcome, session.used) =
            (command.number, op, outcome, (op, index));
        while self.bytes > self.bytes_max && self.sessions.len() > 1 {
            self.evict();
        }
    }
}

impl Session {
    fn op_of_registration(&self) -> Op {
        Op::new(self.id.get())
    }
}

impl Outcome {
    /// Returns the size of the application's reply in this outcome.
    fn bytes(&self) -> u64 {
        match self {
            Self::Done(body) | Self::Refused(body) => u64_of(body.as_slice().len()),
            Self::Registered { .. } | Self::Evicted | Self::OutOfOrder { .. } | Self::Skipped => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::{Admission, SessionMap};
    use crate::kernel::command::{CommandInPlace, Outcome};
    use crate::types::{Blob, ClientId, Op, RequestNumber, SessionId};

    /// Opens sessions for clients 1 to `count`, client N at op N.
    fn opened(count: u64, bytes_max: u64) -> SessionMap {
        let mut sessions = SessionMap::new(100, bytes_max);
        for client in 1..=count {
            sessions.register(ClientId::new(u128::from(client)), Op::new(client), 0);
        }
        sessions
    }

    fn command(client: u64, number: u64) -> CommandInPlace<'static> {
        CommandInPlace {
            client: ClientId::new(u128::from(client)),
            session: SessionId::new(client),
            number: RequestNumber::new(number),
            body: &[],
        }
    }

    /// Records a reply of `bytes` bytes to the client's next request.
    fn answer(sessions: &mut SessionMap, (client, number): (u64, u64), op: u64, bytes: usize) {
        let command = command(client, number);
        assert_eq!(sessions.admit(&command), Admission::Execute, "client {client}");
        sessions.record(&command, Op::new(op), 0, Outcome::Done(Blob::from(vec![7; bytes])));
    }

    fn open(sessions: &SessionMap) -> Vec<u64> {
        let is_open =
            |client: &u64| sessions.admit(&command(*client, 9)) != Admission::Refused(Outcome::Evicted);
        (1..=9).filter(is_open).collect()
    }

    #[test]
    fn lru_sessions_are_evicted_over_the_byte_limit_and_then_refused() {
        let mut sessions = opened(4, 100);
        answer(&mut sessions, (2, 1), 10, 40);
        answer(&mut sessions, (1, 1), 11, 40);
        answer(&mut sessions, (3, 1), 12, 20);
        assert_eq!(open(&sessions), [1, 2, 3, 4], "the session limit is reached");
        answer(&mut sessions, (1, 2), 13, 41);
        assert_eq!(open(&sessions), [1, 3], "4 has not been used since it was opened, and 2 not since op 10");
        assert_eq!(sessions.admit(&command(2, 2)), Admission::Refused(Outcome::Evicted));
        let kept = Admission::Answered(Op::new(13), Outcome::Done(Blob::from(vec![7; 41])));
        assert_eq!(sessions.admit(&command(1, 2)), kept);
        answer(&mut sessions, (3, 2), 14, 101);
        assert_eq!(open(&sessions), [3], "the last session is retained regardless of size");
        answer(&mut sessions, (3, 3), 15, 0);
        sessions.register(ClientId::new(5), Op::new(16), 0);
        let session = CommandInPlace { session: SessionId::new(16), ..command(5, 1) };
        sessions.record(&session, Op::new(17), 0, Outcome::Refused(Blob::from(vec![7; 100])));
        assert_eq!((sessions.len(), sessions.bytes), (2, 100), "evicted sessions are not counted");
    }

    #[test]
    fn restored_sessions_keep_their_eviction_order() {
        let mut sessions = opened(3, 100);
        answer(&mut sessions, (1, 1), 10, 40);
        answer(&mut sessions, (2, 1), 11, 40);
        let mut restored = SessionMap::new(100, 100);
        for (_, saved) in sessions.saved(None) {
            restored.restore(&saved).expect("it was saved");
        }
        assert_eq!(restored.bytes, 80);
        for sessions in [&mut sessions, &mut restored] {
            answer(sessions, (3, 1), 12, 30);
            assert_eq!(open(sessions), [2, 3]);
        }
    }
}
