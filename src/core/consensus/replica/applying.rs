//! Hands committed entries to the node: in order for applying, and by op or time for lookups.

use alloc::vec::Vec;

use bytes::Bytes;

use super::Replica;
use crate::engine::{At, LogLookup, LookupResult, archived_bytes};
use crate::types::{Entry, EntryHeader, EntryKind, Hash, Op, Timestamp};

impl Replica {
    /// Returns the next committed entry to apply, if its payload is available.
    pub fn next_to_apply(&self) -> Option<Entry> {
        let op = self.applied.next();
        if op <= self.commit { self.log.entry(op) } else { None }
    }

    /// Returns the kind of the entry at `op` if it is committed and still in memory.
    pub fn committed_kind(&self, op: Op) -> Option<EntryKind> {
        let header = self.log.header(op).filter(|_| op <= self.commit)?;
        Some(header.kind())
    }

    /// Returns the hash of the entry at `op` if the log contains that op.
    pub fn hash_at(&self, op: Op) -> Option<Hash> {
        self.log.header(op).map(EntryHeader::hash)
    }

    /// Returns the payload of [`Self::committed_entry`].
    pub(crate) fn committed_payload(&self, op: Op) -> Option<bytes::Bytes> {
        self.committed_entry(op).map(Entry::into_payload)
    }

    /// Returns the entry at `op` if it is committed and its payload is available. It need not be
    /// applied yet.
    pub fn committed_entry(&self, op: Op) -> Option<Entry> {
        self.log.entry(op).filter(|_| op <= self.commit)
    }

    /// Marks the entry from [`Replica::next_to_apply`] as applied.
    pub fn mark_applied(&mut self) {
        self.applied = self.applied.next();
        assert!(self.applied <= self.commit, "nothing is applied before it is committed");
    }

    /// Returns the header of the applied entry at `op`, with its payload if that is available.
    pub fn committed(&self, op: Op) -> Option<(EntryHeader, Option<Bytes>)> {
        let is_slot = self.log.base_op() < op && op <= self.applied;
        let header = self.log.header(op).filter(|_| is_slot)?;
        Some((*header, self.log.entry(op).map(|entry| entry.payload().clone())))
    }

    /// Looks up an applied entry in memory. The caller has checked the archive, which ends at
    /// `archived`. An entry below the log's base is `Gone`. The result includes the applied entries
    /// that follow, up to `room` bytes.
    pub fn find(&self, LogLookup { at, room }: LogLookup, archived: Op) -> LookupResult {
        let base = self.log.base_op();
        // After a time reset, an archived entry may be later than the time although the archive's end is not.
        let slots = base.max(archived).next().get()..=self.applied.get();
        let op = match at {
            At::Op(op) if op > self.applied => return LookupResult::Later,
            At::Op(op) if op <= base => return LookupResult::Gone,
            At::Op(op) => op,
            At::Time(time) if base > archived && self.base_time().is_none_or(|base| time <= base) => {
                return LookupResult::Gone;
            }
            At::Time(time) => {
                let is_later =
                    |op: &Op| self.log.header(*op).is_some_and(|header| header.timestamp() >= time);
                match slots.map(Op::new).find(is_later) {
                    Some(op) => op,
                    None => return LookupResult::Later,
                }
            }
        };
        let Some(first) = self.log.entry(op) else { return LookupResult::Unreadable };
        let mut entries = Vec::from([first]);
        let mut room = u64::from(room);
        let behind = (op.next().get()..=self.applied.get()).map_while(|op| self.log.entry(Op::new(op)));
        for entry in behind {
            let Some(rest) = room.checked_sub(archived_bytes(entry.header())) else { break };
            room = rest;
            entries.push(entry);
        }
        LookupResult::Entries(entries)
    }

    /// Returns an upper bound on the timestamp of the log's base, if one is known.
    fn base_time(&self) -> Option<Timestamp> {
        let base = self.log.base_op();
        let before = |time: Timestamp| Timestamp::from_nanos(time.as_nanos().saturating_sub(1));
        let above = || self.log.header(base.next()).map(|header| before(header.timestamp()));
        self.log.header(base).map(EntryHeader::timestamp).or_else(above)
    }

    /// Returns the header of the last applied entry, if the log is durable up to it.
    pub fn last_applied(&self) -> Option<EntryHeader> {
        if self.is_applied_durable() { self.log.header(self.applied).copied() } else { None }
    }

    /// Returns false if this replica has applied an entry that only its peers have stored so far.
    pub fn is_applied_durable(&self) -> bool {
        self.applied <= self.log.durable_to()
    }
}
