//! The state behind [`EventsCommand`](crate::events::EventsCommand). All of it is empty under schema 1.

mod participants;
mod producers;
mod time_index;
mod uncommitted;

use core::ops::{Bound, Range};

use crate::events::api::log_values::Saving;
use crate::events::api::log_view::{Cleaning, Hold};
use crate::events::backlog::Backlog;
use crate::events::name::{NameHash, NameTag};
use crate::events::schedule::Record;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::PersistentMap;
use chronon_core::types::{Op, TimeReset, Timestamp};
pub(in crate::events) use participants::{ParticipantKey, ParticipantRow, Participants};
use producers::{Producer, Producers};
pub(in crate::events) use time_index::PAGE as TIME_PAGE;
use time_index::TimeIndex;
pub(in crate::events) use uncommitted::Owner;
use uncommitted::Uncommitted;

/// A partition's producers, staged work and log bounds.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct LogState {
    pub head: LogHead,
    pub hold: Hold,
    pub producers: Producers,
    pub times: TimeIndex,
    pub uncommitted: Uncommitted,
    /// By transaction and offset.
    staged: PersistentMap<(u64, u64), Incoming>,
    /// The names and keys of `staged`.
    staged_names: PersistentMap<(NameHash, (u64, u64)), ()>,
    /// Staged acknowledgements, by transaction, consumer group and sequence number.
    pub acks: PersistentMap<(u64, u32, u64), ()>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct LogHead {
    /// Readers of the log see no event below this sequence number.
    pub floor: u64,
    /// True if the log starts at the floor even if its first event is later.
    pub has_holes: bool,
    pub cleaning: Cleaning,
}

/// An event that has passed all checks and has an offset, but is neither scheduled nor ready.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Incoming {
    pub record: Record,
    /// `None` for a record without a message id.
    pub name: Option<NameHash>,
    /// The tag of the bare message id, if the event has a partition key.
    pub bare_id: Option<NameTag>,
    pub expires_ms: Option<i64>,
    /// An upper bound on the timestamp of a record that has no due time.
    pub timestamp: Option<i64>,
}

/// A snapshot row.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum LogRow {
    Head(LogHead, Option<i64>),
    Producer(i64, Producer),
    Time(u64, i64),
    Staged(u64, Incoming),
    Ack((u64, u32, u64)),
    Hold(Hold),
    Uncommitted(Range<u64>, Owner),
    Saving(Saving),
    Stamp(Range<u64>, Timestamp),
}

/// The key of a row. Rows are written in this order.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum LogKey {
    Head,
    Producer(i64),
    Time(u64),
    Staged((u64, u64)),
    Ack((u64, u32, u64)),
    Hold,
    Uncommitted(u64),
    Saving(u64),
    Stamp(u64),
}

impl LogRow {
    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        match self {
            Self::Head(head, _) => {
                head.cleaning.grace.iter_mut().for_each(|grace| reset.clamp(&mut grace.since))
            }
            Self::Producer(_, producer) => reset.clamp(&mut producer.at),
            // An event that was due when it was staged must not wait after its commit.
            Self::Staged(_, event) if event.record.due() <= reset.from => {
                event.record.due_ms = event.record.due_ms.min(reset.to_ms());
            }
            Self::Staged(..)
            | Self::Time(..)
            | Self::Ack(_)
            | Self::Hold(_)
            | Self::Uncommitted(..)
            | Self::Saving(_)
            | Self::Stamp(..) => {}
        }
    }
}

impl LogState {
    pub(in crate::events) fn staged_count(&self) -> usize {
        self.staged.len()
    }

    /// Returns the first entry with a staged event.
    pub(in crate::events) fn first_staged_op(&self) -> Option<Op> {
        self.staged.values().map(|event| event.record.stored.op).min()
    }

    /// Returns the transaction and the offset of a staged event with this name.
    pub(in crate::events) fn staged_as(&self, name: NameHash) -> Option<(u64, u64)> {
        let (&(found, key), ()) = self.staged_names.ceiling(&(name, (0, 0)))?;
        (found == name).then_some(key)
    }

    /// Returns the staged events of a transaction from an offset on.
    pub(in crate::events) fn staged_from(
        &self,
        transaction: u64,
        offset: u64,
    ) -> impl Iterator<Item = &Incoming> {
        let later = self.staged.range(Bound::Included(&(transaction, offset)));
        later.take_while(move |(key, _)| key.0 == transaction).map(|(_, event)| event)
    }

    pub(in crate::events) fn stage(&mut self, transaction: u64, event: Incoming) {
        let key = (transaction, event.record.offset);
        let replaced = self.staged.insert(key, event);
        assert!(replaced.is_none(), "each staged event has its own offset");
        if let Some(name) = event.name {
            self.staged_names.insert((name, key), ());
        }
    }

    /// Removes the oldest staged event of a transaction.
    pub(in crate::events) fn take_staged(&mut self, transaction: u64) -> Option<Incoming> {
        let key = *self.staged.ceiling(&(transaction, 0)).filter(|(key, _)| key.0 == transaction)?.0;
        let event = self.staged.remove(&key)?;
        if let Some(name) = event.name {
            self.staged_names.remove(&(name, key)).expect("a staged event holds its name");
        }
        Some(event)
    }

    /// Removes a staged acknowledgement of a transaction. Returns its group and sequence number.
    pub(in crate::events) fn take_ack(&mut self, transaction: u64) -> Option<(u32, u64)> {
        let key = *self.acks.ceiling(&(transaction, 0, 0)).filter(|(key, _)| key.0 == transaction)?.0;
        self.acks.remove(&key).map(|()| (key.1, key.2))
    }

    /// Returns the rows after `after`.
    pub(in crate::events) fn saved(
        &self,
        backlog: &Backlog,
        after: Option<LogKey>,
    ) -> impl Iterator<Item = (LogKey, LogRow)> {
        use Bound::{Excluded, Unbounded};
        let (producers, times, staged, acks) = match after {
            None | Some(LogKey::Head) => (Some(Unbounded), Some(0), Some(Unbounded), Some(Unbounded)),
            Some(LogKey::Producer(id)) => (Some(Excluded(id)), Some(0), Some(Unbounded), Some(Unbounded)),
            Some(LogKey::Time(page)) => (None, Some(page + 1), Some(Unbounded), Some(Unbounded)),
            Some(LogKey::Staged(key)) => (None, None, Some(Excluded(key)), Some(Unbounded)),
            Some(LogKey::Ack(key)) => (None, None, None, Some(Excluded(key))),
            Some(LogKey::Hold | LogKey::Uncommitted(_) | LogKey::Saving(_) | LogKey::Stamp(_)) => {
                (None, None, None, None)
            }
        };
        let has_head = after.is_none() && (self.head, self.producers.forgotten) != Default::default();
        let head = has_head.then_some((LogKey::Head, LogRow::Head(self.head, self.producers.forgotten)));
        let producers = producers.into_iter().flat_map(|from| self.producers.by_id.range(from.as_ref()));
        let times = times.into_iter().flat_map(|from| self.times.pages(from));
        let staged = staged.into_iter().flat_map(|from| self.staged.range(from.as_ref()));
        let acks = acks.into_iter().flat_map(|from| self.acks.range(from.as_ref()));
        let has_hold = after < Some(LogKey::Hold) && self.hold != Hold::default();
        head.into_iter()
            .chain(producers.map(|(id, known)| (LogKey::Producer(*id), LogRow::Producer(*id, known.clone()))))
            .chain(times.map(|(page, max)| (LogKey::Time(page), LogRow::Time(page, max))))
            .chain(staged.map(|(key, event)| (LogKey::Staged(*key), LogRow::Staged(key.0, *event))))
            .chain(acks.map(|(key, ())| (LogKey::Ack(*key), LogRow::Ack(*key))))
            .chain(has_hold.then_some((LogKey::Hold, LogRow::Hold(self.hold))))
            .chain(self.saved_stretches(backlog, after))
    }

    fn saved_stretches(
        &self,
        backlog: &Backlog,
        after: Option<LogKey>,
    ) -> impl Iterator<Item = (LogKey, LogRow)> {
        // No stretch or page has the highest key.
        let (first_uncommitted, first_page, first_stamped) = match after {
            Some(LogKey::Uncommitted(last)) => (last + 1, 0, 0),
            Some(LogKey::Saving(last)) => (u64::MAX, last + 1, 0),
            Some(LogKey::Stamp(last)) => (u64::MAX, u64::MAX, last + 1),
            _ => (0, 0, 0),
        };
        let uncommitted = self.uncommitted.stretches.range(Bound::Included(&first_uncommitted));
        let savings = backlog.savings.from(first_page);
        let stamps = backlog.stamps.from(first_stamped);
        uncommitted
            .map(|(&end, &(first, owner))| (LogKey::Uncommitted(end), LogRow::Uncommitted(first..end, owner)))
            .chain(savings.map(|saving| (LogKey::Saving(saving.page), LogRow::Saving(saving))))
            .chain(stamps.map(|(seqs, stamp)| (LogKey::Stamp(seqs.end), LogRow::Stamp(seqs, stamp))))
    }

    pub(in crate::events) fn restore(&mut self, backlog: &mut Backlog, row: LogRow) {
        match row {
            LogRow::Head(head, forgotten) => (self.head, self.producers.forgotten) = (head, forgotten),
            LogRow::Producer(id, known) => self.producers.insert(id, known),
            LogRow::Time(page, max) => self.times.note_page(page, max),
            LogRow::Staged(transaction, event) => self.stage(transaction, event),
            LogRow::Ack(key) => _ = self.acks.insert(key, ()),
            LogRow::Hold(hold) => self.hold = hold,
            LogRow::Uncommitted(seqs, owner) => self.uncommitted.insert(owner, seqs),
            LogRow::Saving(saving) => backlog.savings.set(saving),
            LogRow::Stamp(seqs, stamp) => backlog.stamps.insert(seqs, stamp),
        }
    }
}
