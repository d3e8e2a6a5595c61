//! The ready events of a partition, numbered consecutively in the order in which they became due.
//!
//! An event stays until every consumer group has settled it; it has then *ended*. The most recent
//! ended events are retained for groups that are created later.
//!
//! Counts and first events cover those on disk (`cold.rs`). Any other use of an event needs it in memory.

pub(super) mod cold;
mod ready_map;
mod savings;
mod stamps;

use crate::events::api::values::Stored;
use crate::events::bounds::Bounds;
use crate::events::schedule::{Due, Record};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::IntervalSet;
use chronon_core::types::{TimeReset, Timestamp};
use cold::ColdEvents;
pub(in crate::events) use cold::Stage;
use ready_map::ReadyMap;
use savings::Savings;
use stamps::Stamps;

/// An event that is ready.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Ready {
    pub record: Record,
    /// The number of consumer groups that have settled it.
    pub settled_by: u32,
    /// True once every consumer group that existed at the time has settled it.
    pub ended: bool,
    /// The time at which it became ready. It never decreases with the sequence number.
    pub at: Timestamp,
    /// The expiry time.
    pub expires: Option<Timestamp>,
    /// True if expiry or retention has stopped its delivery.
    pub expired: bool,
}

impl Ready {
    /// Consumer groups may have passed over an event whose expiry only waits for its wake-up, so that stays due.
    pub(in crate::events) fn reset_expiry(at: &mut Timestamp, reset: TimeReset) {
        if *at <= reset.from {
            reset.shift(at);
        }
    }

    /// Marks the event as ended if `groups` groups have settled it. Returns true if it ended just
    /// now.
    fn ends_with(&mut self, groups: u32) -> bool {
        let ends = self.settled_by >= groups && !self.ended;
        self.ended |= ends;
        ends
    }
}

/// The retained ready events, by sequence number.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Backlog {
    next_seq: u64,
    events: ReadyMap,
    /// The sequence numbers of ended events.
    ended: IntervalSet,
    /// The total bytes of payloads and meta.
    bytes: u64,
    pub(in crate::events) cold: ColdEvents,
    pub(in crate::events) savings: Savings,
    pub(in crate::events) stamps: Stamps,
}

impl Backlog {
    /// Returns the sequence number that the next event gets.
    pub(in crate::events) fn next_seq(&self) -> u64 {
        self.next_seq
    }

    /// Counts the events that have not ended.
    pub(in crate::events) fn len(&self) -> u64 {
        self.kept() - self.ended.len()
    }

    /// Returns the sequence number of the oldest retained event, or the next one if there is none.
    pub(in crate::events) fn first_seq(&self) -> u64 {
        self.first().map_or(self.next_seq, |(seq, _)| seq)
    }

    /// # Panics
    /// If the event is on disk, which means that its entry or query has not declared it.
    #[inline]
    pub(in crate::events) fn get(&self, seq: u64) -> Option<Ready> {
        let ready = self.events.get(seq);
        assert!(ready.is_some() || !self.cold.contains(seq), "event {seq} is used while it is on disk");
        ready
    }

    /// Like [`Self::get`], but an event on disk counts as missing.
    #[inline]
    pub(in crate::events) fn get_in_memory(&self, seq: u64) -> Option<Ready> {
        self.events.get(seq)
    }

    /// Returns the first retained event from `from` on.
    pub(in crate::events) fn next_retained(&self, from: u64) -> Option<u64> {
        self.events.from(from).next().map(|(seq, _)| seq).into_iter().chain(self.cold.next(from)).min()
    }

    pub(in crate::events) fn hot_count(&self) -> u64 {
        self.events.len()
    }

    pub(in crate::events) fn ended_count(&self) -> u64 {
        self.ended.len()
    }

    /// Counts all retained events.
    pub(in crate::events) fn kept(&self) -> u64 {
        self.events.len() + self.cold.len()
    }

    pub(in crate::events) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Like [`Self::bytes`], with Kafka's batches at their compressed size.
    pub(in crate::events) fn stored_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.savings.total_bytes())
    }

    /// Returns the time from which these bounds count the age of an event.
    #[inline]
    pub(in crate::events) fn born_at(&self, bounds: &Bounds, seq: u64, ready: &Ready) -> Timestamp {
        let Some(backdating_max) = bounds.backdating_max else { return ready.at };
        let earliest = Timestamp::from_nanos(ready.at.as_nanos().saturating_sub(backdating_max.as_nanos()));
        self.stamps.of(seq).map_or(ready.at, |stamp| stamp.max(earliest))
    }

    /// Returns true if an event exceeds a bound other than the count.
    pub(in crate::events) fn exceeds(&self, bounds: &Bounds, seq: u64, ready: &Ready) -> bool {
        bounds.is_exceeded_by(seq, self.born_at(bounds, seq, ready), self.stored_bytes())
    }

    /// Returns true if an ended event exceeds any bound.
    #[inline]
    pub(in crate::events) fn is_surplus(&self, bounds: &Bounds, seq: u64, ready: &Ready) -> bool {
        bounds.evicts(seq, self.born_at(bounds, seq, ready), self.ended.len(), self.stored_bytes())
    }

    /// Drops the savings and timestamps before the first event.
    pub(in crate::events) fn prune(&mut self) {
        if self.savings.total_bytes() > 0 || !self.stamps.is_empty() {
            let first = self.first_seq();
            self.savings.drop_below(first);
            self.stamps.drop_below(first);
        }
    }

    /// Returns the oldest ended event.
    pub(in crate::events) fn first_ended(&self) -> Option<(u64, Ready)> {
        let seq = self.ended.first()?;
        self.events.get(seq).map(|ready| (seq, ready)).or_else(|| self.cold.first_of(Stage::Ended))
    }

    /// Returns the oldest event.
    pub(in crate::events) fn first(&self) -> Option<(u64, Ready)> {
        if self.cold.is_empty() {
            return self.events.first();
        }
        let cold = Stage::ALL.into_iter().filter_map(|stage| self.cold.first_of(stage));
        self.events.first().into_iter().chain(cold).min_by_key(|(seq, _)| *seq)
    }

    /// Returns the sequence number of the first event that became ready at or after `at`.
    pub(in crate::events) fn since(&self, at: Timestamp) -> u64 {
        self.since_in_memory(at).max(self.cold.last_before(at).map_or(0, |seq| seq + 1))
    }

    /// Like [`Self::since`], but it takes no event on disk for an earlier one.
    pub(in crate::events) fn since_in_memory(&self, at: Timestamp) -> u64 {
        let mut least = self.first_seq();
        let mut most = self.next_seq;
        while least < most {
            let middle = least + (most - least) / 2;
            match self.events.from(middle).next() {
                Some((seq, ready)) if ready.at < at => least = seq + 1,
                _ => most = middle,
            }
        }
        least
    }

    /// Appends an event that is due. Returns its sequence number.
    pub(in crate::events) fn open(&mut self, due: &Due, at: Timestamp, expires: Option<Timestamp>) -> u64 {
        let seq = self.next_seq;
        self.next_seq += 1;
        let record = *due.record();
        assert!(record.due() <= at, "no event is ready before its due time");
        self.bytes += u64::from(record.bytes);
        self.events.insert(seq, Ready { record, settled_by: 0, ended: false, at, expires, expired: false });
        seq
    }

    /// Marks an event as expired, which settles it for `groups` more groups. The caller has removed
    /// its alarm.
    pub(in crate::events) fn expire(&mut self, seq: u64, groups: u32) {
        self.events.update(seq, |ready| {
            (ready.expires, ready.expired) = (None, true);
            ready.settled_by += groups;
        });
    }

    /// Records that an event's expiry alarm has fired.
    pub(in crate::events) fn clear_expiry(&mut self, seq: u64) {
        self.events.update(seq, |ready| ready.expires = None);
    }

    /// Counts one group's settlement. The event ends once the count reaches the result of
    /// `holders`. Returns its record if it has ended just now.
    ///
    /// # Panics
    /// If the event is no longer retained, which means that a group settled it twice.
    pub(in crate::events) fn settle(
        &mut self,
        seq: u64,
        holders: impl Fn(u64, &Ready) -> u32,
    ) -> Option<Record> {
        let ending = self.events.update_settlement(seq, |ready| {
            let groups = holders(seq, ready);
            ready.settled_by += 1;
            ready.ends_with(groups).then_some(ready.record)
        });
        let Some(record) = ending else {
            panic!("event {seq} of the ready sequence was settled by all before")
        };
        if record.is_some() {
            let is_new = self.ended.insert(seq);
            assert!(is_new, "event {seq} ends once");
        }
        record
    }

    /// Marks an event as ended if `groups` groups have settled it. Returns true if it has ended just now.
    pub(in crate::events) fn end_settled_by(&mut self, seq: u64, groups: u32) -> bool {
        let ends = self.events.update(seq, |ready| ready.ends_with(groups)) == Some(true);
        if ends {
            self.ended.insert(seq);
        }
        ends
    }

    /// Removes a retiring group from an event's count. The event has ended if the remaining
    /// `groups` have settled it. If no group remains, it ends only if `alone` is set or it has
    /// expired. Returns true if it has ended just now.
    pub(in crate::events) fn release(
        &mut self,
        seq: u64,
        had_settled: bool,
        groups: u32,
        alone: bool,
    ) -> bool {
        let Some(mut ready) = self.get(seq) else { return false };
        if had_settled && !ready.expired {
            ready.settled_by -= 1;
        }
        let has_ended = ready.settled_by >= groups && (groups > 0 || alone || ready.ended || ready.expired);
        if has_ended && !ready.ended {
            self.ended.insert(seq);
        } else if !has_ended && ready.ended {
            self.ended.remove(seq);
        }
        self.events.update(seq, |stored| *stored = Ready { ended: has_ended, ..ready });
        has_ended && !ready.ended
    }

    /// Removes the oldest ended event if it exceeds the bounds. An event that newer groups still
    /// need, according to `holders`, stays and no longer counts as ended. It stops at an event on disk.
    pub(in crate::events) fn drop_oldest(
        &mut self,
        bounds: &Bounds,
        holders: impl Fn(u64, &Ready) -> u32,
    ) -> Option<(u64, Ready)> {
        loop {
            let (seq, ready) = self.first_ended()?;
            if !self.is_surplus(bounds, seq, &ready) || self.cold.contains(seq) {
                return None;
            }
            let goes = ready.settled_by >= holders(seq, &ready);
            self.ended.remove(seq);
            if goes {
                let ready = self.events.remove(seq)?;
                self.bytes -= u64::from(ready.record.bytes);
                self.savings.remove(seq, ready.record.bytes);
                return Some((seq, ready));
            }
            self.events.update(seq, |ready| ready.ended = false)?;
        }
    }

    /// Takes back the end of an event that fewer than `holders` groups have settled.
    pub(in crate::events) fn reopen_if_held(&mut self, seq: u64, holders: u32) {
        if self.events.get(seq).is_some_and(|ready| ready.ended && ready.settled_by < holders) {
            self.ended.remove(seq);
            self.events.update(seq, |ready| ready.ended = false);
        }
    }

    /// Removes an ended event, unless fewer than `holders` groups have settled it.
    pub(in crate::events) fn drop_ended(&mut self, seq: u64, holders: u32) -> Option<Ready> {
        let ready = self.get(seq).filter(|ready| ready.ended && ready.settled_by >= holders)?;
        self.bytes -= u64::from(ready.record.bytes);
        self.savings.remove(seq, ready.record.bytes);
        self.ended.remove(seq);
        self.events.remove(seq)
    }

    /// Points an event at a new copy of its payload. Returns the old location.
    pub(in crate::events) fn relocate(&mut self, seq: u64, stored: Stored) -> Option<Stored> {
        assert!(!self.cold.contains(seq), "event {seq} is moved while it is on disk");
        self.events.update(seq, |ready| core::mem::replace(&mut ready.record.stored, stored))
    }

    /// Removes the oldest event of a deleted topic.
    pub(in crate::events) fn forget_oldest(&mut self) -> Option<(u64, Ready)> {
        let (seq, ready) = self.events.first()?;
        self.events.remove(seq);
        self.ended.remove(seq);
        self.bytes -= u64::from(ready.record.bytes);
        self.savings.remove(seq, ready.record.bytes);
        Some((seq, ready))
    }

    /// Returns the events from `seq` on, in order, as far as the first one on disk.
    pub(in crate::events) fn from(&self, seq: u64) -> impl Iterator<Item = (u64, Ready)> {
        let edge = self.cold.next(seq).unwrap_or(u64::MAX);
        self.events.from(seq).take_while(move |(seq, _)| *seq < edge)
    }

    /// Returns the events in memory after `after`, in order.
    pub(in crate::events) fn in_memory(&self, after: Option<u64>) -> impl Iterator<Item = (u64, Ready)> {
        self.events.from(after.map_or(0, |after| after.saturating_add(1)))
    }

    /// Lets a backlog that has never had an event begin at sequence number 0.
    pub(in crate::events) fn rewind(&mut self) {
        assert!(self.kept() == 0, "no sequence number is used twice");
        self.next_seq = 0;
    }

    /// Restores the next sequence number from a snapshot, before the events.
    pub(in crate::events) fn restore_next(&mut self, next_seq: u64) {
        assert!(next_seq >= self.next_seq, "no sequence number is used twice");
        self.next_seq = next_seq;
    }

    /// Restores an event from a snapshot.
    pub(in crate::events) fn restore(&mut self, seq: u64, ready: Ready) {
        if ready.ended {
            self.ended.insert(seq);
        }
        self.bytes += u64::from(ready.record.bytes);
        self.events.insert(seq, ready);
    }
}
