//! The snapshot rows of a consumer group: one for each member and each delivery.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Bound;

use super::cold::{QueueRow, QueueRowKey};
use super::repeats::RepeatKey;
use super::saved_jobs::{JobsKey, JobsRow};
use super::{
    Backoff, DeadLetter, DeliveryAttempt, Group, GroupKey, Member, Open, Overdue, Success, Unsettled,
};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::values::MemberId;
use crate::events::seqs::{SavedStretch, SetPart, parts_of};
use crate::events::status::EventStatus;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::{IntervalSet, PersistentMap, RunMap};
use chronon_core::kernel::Schema;
use chronon_core::types::{TimeReset, Timestamp};

/// A snapshot row, including its key.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum GroupRow {
    Member(MemberId, Member),
    Open(u64, Open),
    Backoff(u64, Backoff),
    Again(u64, u32),
    Held((u64, u64), u32),
    Busy(u64, u64),
    Settled(u64),
    Dead(u64, DeadLetter),
    Unsettled(u64, Unsettled),
    Earlier(u64),
    Revived(u64),
    Outcome(u64, EventStatus),
    Overdue(u64, Overdue),
    Success(u64, Success),
    History(u64, Vec<DeliveryAttempt>),
    Repeat(RepeatKey, u32),
    RepeatsYield,
    StaleAt(Timestamp),
    Jobs(Box<JobsRow>),
    Queue(QueueRow),
    ManySettled(SavedStretch),
    ManyEarlier(SavedStretch),
    ManyRevived(SavedStretch),
}

/// The key of a row within its group. Rows are written in this order.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum GroupRowKey {
    Head,
    Member(MemberId),
    Open(u64),
    Backoff(u64),
    Again(u64),
    Held((u64, u64)),
    Busy(u64),
    Settled(u64),
    Dead(u64),
    Unsettled(u64),
    Earlier(u64),
    Revived(u64),
    Outcome(u64),
    Overdue(u64),
    Success(u64),
    History(u64),
    Repeat(RepeatKey),
    RepeatsYield,
    StaleAt,
    Jobs(JobsKey),
    Queue(QueueRowKey),
}

impl GroupRow {
    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        match self {
            Self::Member(_, member) => reset.shift(&mut member.until),
            Self::Open(_, open) => reset.shift(&mut open.until),
            Self::Backoff(_, backoff) => reset.shift(&mut backoff.until),
            Self::Overdue(_, overdue) => reset.shift(&mut overdue.grace_until),
            Self::Repeat((backoff_end, _), _) => {
                *backoff_end = backoff_end.saturating_sub(reset.from.since(reset.to).as_nanos())
            }
            Self::StaleAt(at) => reset.clamp(at),
            Self::Jobs(row) => row.reset_time(reset),
            Self::Queue(row) => row.reset_time(reset),
            // The times of attempts and dead letters are only shown, and stay as they were recorded.
            Self::Dead(..) | Self::Success(..) | Self::History(..) => {}
            Self::Again(..)
            | Self::Held(..)
            | Self::Busy(..)
            | Self::Settled(_)
            | Self::Unsettled(..)
            | Self::Earlier(_)
            | Self::Revived(_)
            | Self::ManySettled(_)
            | Self::ManyEarlier(_)
            | Self::ManyRevived(_)
            | Self::Outcome(..)
            | Self::RepeatsYield => {}
        }
    }

    pub(in crate::events) fn place(&self) -> GroupRowKey {
        match self {
            Self::Member(member, _) => GroupRowKey::Member(*member),
            Self::Open(seq, _) => GroupRowKey::Open(*seq),
            Self::Backoff(seq, _) => GroupRowKey::Backoff(*seq),
            Self::Again(seq, _) => GroupRowKey::Again(*seq),
            Self::Held(place, _) => GroupRowKey::Held(*place),
            Self::Busy(key, _) => GroupRowKey::Busy(*key),
            Self::Settled(seq) => GroupRowKey::Settled(*seq),
            Self::Dead(seq, _) => GroupRowKey::Dead(*seq),
            Self::Unsettled(seq, _) => GroupRowKey::Unsettled(*seq),
            Self::Earlier(seq) => GroupRowKey::Earlier(*seq),
            Self::Revived(seq) => GroupRowKey::Revived(*seq),
            Self::Outcome(seq, _) => GroupRowKey::Outcome(*seq),
            Self::Overdue(seq, _) => GroupRowKey::Overdue(*seq),
            Self::Success(seq, _) => GroupRowKey::Success(*seq),
            Self::History(seq, _) => GroupRowKey::History(*seq),
            Self::Repeat(key, _) => GroupRowKey::Repeat(*key),
            Self::RepeatsYield => GroupRowKey::RepeatsYield,
            Self::StaleAt(_) => GroupRowKey::StaleAt,
            Self::Jobs(row) => GroupRowKey::Jobs(row.key()),
            Self::Queue(row) => GroupRowKey::Queue(row.key()),
            Self::ManySettled(seqs) => GroupRowKey::Settled(seqs.last()),
            Self::ManyEarlier(seqs) => GroupRowKey::Earlier(seqs.last()),
            Self::ManyRevived(seqs) => GroupRowKey::Revived(seqs.last()),
        }
    }
}

impl Group {
    /// Returns the rows after `after`.
    pub(in crate::events) fn saved(
        &self,
        after: GroupRowKey,
        schema: Schema,
    ) -> impl Iterator<Item = GroupRow> {
        let last = match after {
            GroupRowKey::Head => Some(None),
            GroupRowKey::Member(last) => Some(Some(last)),
            _ => None,
        };
        let members = last.map(|last| self.saved_members(last)).into_iter().flatten();
        let members = members.map(|(member, known)| GroupRow::Member(member, known.clone()));
        let last_job = if let GroupRowKey::Jobs(key) = after { Some(key) } else { None };
        let last_queue = if let GroupRowKey::Queue(key) = after { Some(key) } else { None };
        let jobs = last_queue.is_none().then(|| self.saved_jobs(last_job)).into_iter().flatten();
        let jobs = jobs.map(|row| GroupRow::Jobs(Box::new(row)));
        let queues = self.saved_queues(last_queue).map(GroupRow::Queue);
        members
            .chain(self.saved_deliveries(after, schema))
            .chain(self.saved_by_schema_3(after))
            .chain(jobs)
            .chain(queues)
    }

    fn saved_by_schema_3(&self, after: GroupRowKey) -> impl Iterator<Item = GroupRow> {
        let last_key = if let GroupRowKey::Repeat(key) = after { key } else { (0, 0) };
        let span = (GroupRowKey::Repeat((0, 0)), GroupRowKey::Repeat((u64::MAX, u64::MAX)));
        let repeats = section(self.repeats.queue(), after, span, &last_key)
            .map(|(key, attempts)| GroupRow::Repeat(*key, *attempts));
        let singles =
            [self.repeats.yields.then_some(GroupRow::RepeatsYield), self.stale_at.map(GroupRow::StaleAt)];
        repeats.chain(singles.into_iter().flatten().filter(move |row| row.place() > after))
    }

    fn saved_deliveries(&self, after: GroupRowKey, schema: Schema) -> impl Iterator<Item = GroupRow> {
        use GroupRowKey::{
            Again, Backoff, Busy, Dead, Earlier, Held, History, Open, Outcome, Overdue, Revived, Settled,
            Success, Unsettled,
        };
        let last = |place: GroupRowKey| match place {
            Open(key) | Backoff(key) | Again(key) | Busy(key) | Settled(key) | Dead(key) | Unsettled(key)
            | Earlier(key) | Revived(key) | Outcome(key) | Overdue(key) | Success(key) | History(key) => key,
            Held(_)
            | GroupRowKey::Head
            | GroupRowKey::Member(_)
            | GroupRowKey::Repeat(_)
            | GroupRowKey::RepeatsYield
            | GroupRowKey::StaleAt
            | GroupRowKey::Queue(_)
            | GroupRowKey::Jobs(_) => 0,
        };
        let last = last(after);
        let open = run_section(&self.open, after, (Open(0), Open(u64::MAX)), last)
            .map(|(seq, open)| GroupRow::Open(seq, open));
        let resting = section(&self.resting, after, (Backoff(0), Backoff(u64::MAX)), &last)
            .map(|(seq, backoff)| GroupRow::Backoff(*seq, backoff.clone()));
        let again = section(&self.again, after, (Again(0), Again(u64::MAX)), &last)
            .map(|(seq, attempts)| GroupRow::Again(*seq, *attempts));
        let last_held = if let Held(place) = after { place } else { (0, 0) };
        let held = section(&self.held, after, (Held((0, 0)), Held((u64::MAX, u64::MAX))), &last_held)
            .map(|(place, attempts)| GroupRow::Held(*place, *attempts));
        let busy = section(&self.busy, after, (Busy(0), Busy(u64::MAX)), &last)
            .map(|(key, seq)| GroupRow::Busy(*key, *seq));
        let settled = numbers(&self.settled, after, (Settled(0), Settled(u64::MAX)), last, schema)
            .map(|part| part.row(GroupRow::Settled, GroupRow::ManySettled));
        let dead = section(&self.dead, after, (Dead(0), Dead(u64::MAX)), &last)
            .map(|(seq, dead)| GroupRow::Dead(*seq, dead.clone()));
        let unsettled = section(&self.unsettled, after, (Unsettled(0), Unsettled(u64::MAX)), &last)
            .map(|(seq, why)| GroupRow::Unsettled(*seq, *why));
        let earlier = numbers(&self.earlier, after, (Earlier(0), Earlier(u64::MAX)), last, schema)
            .map(|part| part.row(GroupRow::Earlier, GroupRow::ManyEarlier));
        let revived = numbers(&self.revived, after, (Revived(0), Revived(u64::MAX)), last, schema)
            .map(|part| part.row(GroupRow::Revived, GroupRow::ManyRevived));
        let outcomes = section(&self.outcomes, after, (Outcome(0), Outcome(u64::MAX)), &last)
            .map(|(seq, status)| GroupRow::Outcome(*seq, *status));
        let overdue = section(&self.overdue, after, (Overdue(0), Overdue(u64::MAX)), &last)
            .map(|(seq, overdue)| GroupRow::Overdue(*seq, *overdue));
        let dead = dead.chain(unsettled).chain(earlier).chain(revived).chain(outcomes).chain(overdue);
        let successes = run_section(&self.successes, after, (Success(0), Success(u64::MAX)), last)
            .map(|(seq, success)| GroupRow::Success(seq, success));
        let histories = section(&self.histories, after, (History(0), History(u64::MAX)), &last)
            .map(|(seq, history)| GroupRow::History(*seq, history.clone()));
        let dead = dead.chain(successes).chain(histories);
        open.chain(resting).chain(again).chain(held).chain(busy).chain(settled).chain(dead)
    }

    /// Restores a row from a snapshot.
    pub(in crate::events) fn restore(&mut self, place: GroupKey, row: GroupRow, agenda: &mut Agenda) {
        let GroupKey { topic, group } = place;
        match row {
            GroupRow::Member(member, known) => self.restore_member(place, member, known, agenda),
            GroupRow::Open(seq, open) => {
                agenda.set(open.until, Alarm::Unsettled { topic, group, seq });
                self.open.insert(seq, open);
            }
            GroupRow::Backoff(seq, backoff) => {
                agenda.set(backoff.until, Alarm::BackoffEnded { topic, group, seq });
                self.resting.insert(seq, backoff);
            }
            GroupRow::Again(seq, attempts) => {
                self.again.insert(seq, attempts);
            }
            GroupRow::Held(place, attempts) => {
                self.held.insert(place, attempts);
            }
            GroupRow::Busy(key, seq) => {
                self.busy.insert(key, seq);
            }
            GroupRow::Settled(seq) => {
                self.settled.insert(seq);
            }
            GroupRow::Dead(seq, letter) => {
                self.dead.insert(seq, letter);
            }
            GroupRow::Unsettled(seq, why) => {
                self.unsettled.insert(seq, why);
            }
            GroupRow::Earlier(seq) => {
                self.earlier.insert(seq);
            }
            GroupRow::Revived(seq) => {
                self.revived.insert(seq);
            }
            GroupRow::Outcome(seq, status) => self.note_outcome(seq, status),
            GroupRow::Overdue(seq, overdue) => {
                self.overdue.insert(seq, overdue);
            }
            GroupRow::Success(seq, success) => {
                self.successes.insert(seq, success);
            }
            GroupRow::History(seq, history) => {
                self.histories.insert(seq, history);
            }
            GroupRow::Repeat((backoff_end, seq), attempts) => {
                self.repeats.push(seq, attempts, Timestamp::from_nanos(backoff_end));
            }
            GroupRow::RepeatsYield => self.repeats.yields = true,
            GroupRow::StaleAt(at) => self.stale_at = Some(at),
            GroupRow::Jobs(row) => self.restore_jobs(place, *row, agenda),
            GroupRow::Queue(row) => self.restore_queue(place, row, agenda),
            GroupRow::ManySettled(seqs) => seqs.restore(&mut self.settled),
            GroupRow::ManyEarlier(seqs) => seqs.restore(&mut self.earlier),
            GroupRow::ManyRevived(seqs) => seqs.restore(&mut self.revived),
        }
    }
}

/// Returns the rows of `map` that follow `after`. The map's rows span `first` to `last`. If `after`
/// is in that span, `key` is its key in the map.
fn section<'a, K: Ord, V>(
    map: &'a PersistentMap<K, V>,
    after: GroupRowKey,
    (first, last): (GroupRowKey, GroupRowKey),
    key: &K,
) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
    let from = if after < first { Bound::Unbounded } else { Bound::Excluded(key) };
    (after <= last).then(|| map.range(from)).into_iter().flatten()
}

/// Like [`section`], for a set.
fn numbers(
    set: &IntervalSet,
    after: GroupRowKey,
    (first, last): (GroupRowKey, GroupRowKey),
    number: u64,
    schema: Schema,
) -> impl Iterator<Item = SetPart> + use<'_> {
    let from = (after >= first).then_some(number);
    (after <= last).then(|| parts_of(set, from, schema)).into_iter().flatten()
}

/// Like [`section`], for a map of runs.
fn run_section<V: Copy + Eq>(
    map: &RunMap<V>,
    after: GroupRowKey,
    (first, last): (GroupRowKey, GroupRowKey),
    seq: u64,
) -> impl Iterator<Item = (u64, V)> {
    let from = if after < first { 0 } else { seq.saturating_add(1) };
    (after <= last).then(|| map.from(from)).into_iter().flatten()
}
