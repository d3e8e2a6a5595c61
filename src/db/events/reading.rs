//! Reads the rows and states that queries return from a partition.

use alloc::vec::Vec;

use super::EventsState;
use crate::events::api::answer::{Deliveries, Delivery};
use crate::events::api::query_answer::EventsView;
use crate::events::api::values::{DeadLetter, Ending, GrantId, MemberId};
use crate::events::api::view::{
    DeadView, DeliveryState, EventView, GroupView, KeptFrom, KeptView, PartitionView, RecurringView,
    ScheduledView,
};
use crate::events::backlog::Ready;
use crate::events::group::{Group, delivery_state};
use crate::events::ids::{Fate, Named};
use crate::events::name::{EventName, NameHash};
use crate::events::partition::Partition;
use crate::events::recurring::Recurring;
use crate::events::schedule::{Record, Slot};
use crate::model::PartitionName;
use chronon_core::types::{Op, u64_of};

impl EventsState {
    /// Like `EventsQuery::Kept`, with the records of open transactions. Returns `None` if the topic has none.
    pub fn kept_with_uncommitted(
        &self,
        topic: &PartitionName,
        group: &str,
        from: KeptFrom,
    ) -> Option<EventsView> {
        let mut copy =
            self.partition_of(topic).filter(|partition| partition.log.uncommitted.first().is_some())?.clone();
        copy.log.uncommitted = Default::default();
        Some(copy.kept(group, from))
    }

    pub(crate) fn partitions_touched_after(&self, op: Op) -> Option<Vec<u32>> {
        self.partitions.touched_after(op)
    }

    pub(super) fn partition_of(&self, topic: &PartitionName) -> Option<&Partition> {
        self.partitions.get(&self.number_of(topic)?)
    }

    pub(super) fn group_of(&self, topic: &PartitionName, group: &str) -> Option<(&Partition, u32)> {
        let partition = self.partition_of(topic)?;
        partition.group_named(group).ok().map(|number| (partition, number))
    }
}

impl Partition {
    /// Returns one page of a member's open deliveries after the grant `after`.
    pub(in crate::events) fn deliveries(&self, number: u32, member: MemberId, after: GrantId) -> Deliveries {
        let Some(group) = self.groups.get(&number) else { return Deliveries::default() };
        let mut found = group.in_flight_of(member, after);
        let of = |seq| self.delivery(group, seq);
        let deliveries: Vec<Delivery> = found.by_ref().take(ROWS_MAX).filter_map(of).collect();
        Deliveries { deliveries, more: found.next().is_some() }
    }

    /// Returns the group's open delivery of the event `seq`.
    pub(in crate::events) fn delivery(&self, group: &Group, seq: u64) -> Option<Delivery> {
        let open = group.open(seq)?;
        let ready = self.backlog.get(seq)?;
        Some(Delivery {
            grant: GrantId { op: open.granted, seq },
            attempt: open.attempt,
            until: open.until,
            offset: ready.record.offset,
            due_ms: ready.record.due_ms,
            stored: ready.record.stored,
        })
    }

    /// Returns true if a claim on this consumer group might get a delivery now.
    pub(super) fn has_buffered(&self, number: u32) -> bool {
        let may_grant = |group: &Group| !group.head.is_paused && group.has_buffered(self.stable_end());
        !self.config.is_paused && self.groups.get(&number).is_some_and(may_grant)
    }

    /// Returns true if a claim might get a delivery now, or would make brokers move a limit here.
    pub(super) fn is_worth_a_claim(&self, number: u32) -> bool {
        let awaits_member = |group: &Group| !group.head.is_paused && group.awaits_member(self.stable_end());
        self.has_buffered(number)
            || !self.config.is_paused && self.groups.get(&number).is_some_and(awaits_member)
    }

    pub(super) fn event(&self, event: &EventName) -> Option<EventView> {
        self.ids.get(NameHash::of(event)).map(|named| self.event_view(named))
    }

    pub(super) fn event_view(&self, named: &Named) -> EventView {
        let offset = named.offset;
        let accepted_at = named.accepted_at;
        let state = named.fate.seen();
        let (open, deliveries) = match named.fate {
            Fate::Scheduled { due_ms } => (self.schedule.get(Slot { due_ms, offset }), Vec::new()),
            Fate::Ready { seq } | Fate::Expired { seq } => {
                let ready = self.backlog.get(seq);
                let state =
                    |group: &Group, ready| (group.head.name.clone(), delivery_state(group, seq, &ready));
                let states = ready
                    .into_iter()
                    .flat_map(|ready| self.present().map(move |(_, group)| state(group, ready)));
                (ready.map(|ready| ready.record), states.collect())
            }
            Fate::Settled | Fate::Cancelled | Fate::Unprocessed(_) => (None, Vec::new()),
        };
        let open = open.map(|record| (record.due_ms, record.stored));
        EventView { offset, accepted_at, state, open, deliveries }
    }

    pub(super) fn seen(&self) -> PartitionView {
        PartitionView {
            config: self.config.clone(),
            next_offset: self.next_offset,
            next_seq: self.backlog.next_seq(),
            scheduled: self.schedule.len(),
            ready: self.backlog.len(),
            kept: self.backlog.kept(),
            kept_bytes: self.backlog.stored_bytes(),
            first_seq: self.backlog.first_seq(),
            ids: self.ids.len(),
            ids_since: self.ids.next_eviction(self.id_limits()),
            groups: self.present().map(|(_, group)| self.group_seen(group)).collect(),
        }
    }

    fn group_seen(&self, group: &Group) -> GroupView {
        let head = &group.head;
        let counts = group.counts();
        GroupView {
            name: head.name.clone(),
            options: head.options.clone(),
            is_paused: head.is_paused,
            floor: head.floor,
            lag: group.lag(self.backlog.next_seq()),
            open: u64_of(counts.open),
            resting: u64_of(counts.resting),
            dead: u64_of(counts.dead),
            dead_dropped: head.dead_dropped,
            expired: head.expired,
            members: u32::try_from(group.members()).unwrap_or(u32::MAX),
        }
    }

    pub(super) fn scheduled(&self, after: Option<(i64, u64)>) -> Vec<ScheduledView> {
        let after = after.map(|(due_ms, offset)| Slot { due_ms, offset });
        let rows = self.schedule.saved(after).take(ROWS_MAX);
        rows.map(|record| ScheduledView {
            offset: record.offset,
            due_ms: record.due_ms,
            stored: record.stored,
        })
        .collect()
    }

    pub(super) fn kept(&self, name: &str, from: KeptFrom) -> EventsView {
        let group = match self.group_named(name) {
            Ok(number) => self.groups.get(&number),
            Err(_) if name.is_empty() => None,
            Err(_) => return EventsView::Unknown,
        };
        let seq = match from {
            KeptFrom::Seq(seq) => seq,
            KeptFrom::Time(at) => self.backlog.since(at),
        };
        let row = |(seq, ready)| kept_seen(seq, &ready, group);
        let rows: Vec<KeptView> = self.listed(seq, ROWS_MAX).map(row).collect();
        let next = rows.last().map_or(seq, |row| row.seq + 1);
        let statuses = rows.iter().map(|row| self.statuses_of_row(row.seq, [name].into_iter())).collect();
        EventsView::Kept { rows, is_end: self.first_listed(next).is_none(), statuses }
    }

    pub(super) fn endings(&self, from: u64) -> EventsView {
        let groups: Vec<&Group> = self.present().map(|(_, group)| group).collect();
        let row = |(seq, ready): (u64, Ready)| {
            let endings = groups.iter().filter_map(|group| {
                let dead = match delivery_state(group, seq, &ready) {
                    DeliveryState::FailedTerminal(letter) => Some(letter),
                    DeliveryState::Processed
                    | DeliveryState::Skipped
                    | DeliveryState::Expired
                    | DeliveryState::Discarded => None,
                    DeliveryState::Buffered
                    | DeliveryState::Processing { .. }
                    | DeliveryState::FailedRetryable { .. } => return None,
                };
                Some(Ending { group: group.head.name.clone(), dead })
            });
            (kept_seen(seq, &ready, None), endings.collect())
        };
        let rows: Vec<(KeptView, Vec<Ending>)> =
            self.listed(from, self.endings_in_a_page()).map(row).collect();
        let next = rows.last().map_or(from, |(row, _)| row.seq + 1);
        let statuses = rows.iter().map(|(row, endings)| {
            self.statuses_of_row(row.seq, endings.iter().map(|ending| ending.group.as_str()))
        });
        EventsView::Endings { statuses: statuses.collect(), rows, is_end: self.first_listed(next).is_none() }
    }

    pub(super) fn endings_in_a_page(&self) -> usize {
        ENDINGS_MAX.div_ceil(self.present().count().max(1))
    }

    pub(super) fn recurring_seen(&self, known: &Recurring) -> RecurringView {
        RecurringView {
            topic: self.name.clone(),
            name: known.name.clone(),
            rule: known.rule.clone(),
            made: known.made,
            revision: known.revision,
            until_ms: known.until_ms,
            is_paused: known.is_paused,
            planned: known.planned.clone(),
        }
    }

    pub(super) fn dead(&self, number: u32, from: u64) -> Vec<DeadView> {
        let Some(group) = self.groups.get(&number) else { return Vec::new() };
        let row = |(seq, letter): (u64, &DeadLetter)| {
            let record = self.backlog.get(seq)?.record;
            Some(DeadView { seq, offset: record.offset, letter: letter.clone(), stored: record.stored })
        };
        group.dead_letters(from).take(ROWS_MAX).filter_map(row).collect()
    }
}

fn kept_seen(seq: u64, ready: &Ready, group: Option<&Group>) -> KeptView {
    let Record { offset, due_ms, stored, .. } = ready.record;
    let delivery = group.map(|group| delivery_state(group, seq, ready));
    KeptView { seq, offset, due_ms, at: ready.at, stored, ended: ready.ended, delivery }
}

/// The maximum number of rows in a result.
pub(super) const ROWS_MAX: usize = 1000;
/// The maximum number of endings in a result. Each has a group name and may have a failure reason.
const ENDINGS_MAX: usize = 4000;
/// The maximum number of partitions in a result. Each lists its consumer groups.
pub(super) const PARTITIONS_MAX: usize = 50;
