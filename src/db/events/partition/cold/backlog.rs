//! Moves a partition's retained events between memory and runs, each with its id, its options and its deliveries.
//!
//! These stay in memory, because other state refers to them: events with an open delivery, singletons, and events that
//! share their id with another. So do the events that the next entry would admit again, or else the
//! renewals of an idle consumer would move them back and forth for ever.
//!
//! The id of an event that has expired unprocessed is finished, and may be forgotten before the event. So it has a row of
//! its own. That row leaves memory only after the event's, and the two return together.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::ops::Range;

use super::super::Partition;
use super::rows::{Holder, RetainedRow};
use super::{FINISHED, OWN_ROW, finished_key, lane_of, name_tag};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::backlog::{Ready, Stage};
use crate::events::group::{Endings, Group, GroupKey, STEPS_MAX};
use crate::events::ids::Fate;
use crate::events::job_state::Lanes;
use crate::events::seqs::{PackedQueue, Queued};
use chronon_core::kernel::runs::{Needs, Row, RowBatch, RowKey};
use chronon_core::types::u64_of;

impl Partition {
    /// `ahead` is the window of retention.
    pub(super) fn list_retained(
        &self,
        stage: Stage,
        after: Option<RowKey>,
        ahead: u64,
        batch: &mut RowBatch,
    ) {
        let windows = self.standing_windows(ahead);
        let fronts = self.standing_fronts();
        let events = self.backlog.in_memory(after.map(|key| key.position));
        let rows = events.filter(|(_, ready)| Stage::of(ready) == stage).map(|(seq, ready)| {
            let is_wanted = fronts.contains(&seq) || windows.iter().any(|window| window.contains(&seq));
            let row = if is_wanted { None } else { self.retained_row(seq, ready) };
            (RowKey { position: seq, id: ready.record.offset }, row)
        });
        let mut rows = rows.peekable();
        let mut value = Vec::new();
        while !batch.is_full()
            && let Some((key, row)) = rows.next()
        {
            let Some(mut row) = row else {
                batch.skip(key);
                continue;
            };
            while let Some((_, Some(next))) = rows.peek()
                && row.absorb(next)
            {
                rows.next();
            }
            value.clear();
            row.put(&self.cold.resets, &mut value);
            let tag = row.holder.as_ref().map(|holder| name_tag(holder.name));
            batch.push_joined(row.key(), [tag, None], &value, row.followers.len() + 1);
        }
    }

    /// Returns false if an event has changed since it was listed.
    pub(super) fn evict_retained(&mut self, stage: Stage, row: Row<'_>, agenda: &mut Agenda) -> bool {
        let Some(retained) = self.unchanged_row(stage, row) else { return false };
        let topic = self.number;
        for (seq, Ready { record, expires, .. }) in retained.events() {
            self.backlog.evict(seq);
            self.references.remove(record.stored.op);
            self.cold.references.add(record.stored.op, record.bytes);
            if let Some(at) = expires {
                agenda.clear(at, Alarm::Expires { topic, seq });
                self.change_expiries(agenda, |expiries| expiries.insert(Queued::by_time(at, seq)));
            }
            for delivery in &retained.deliveries {
                let place = self.place(delivery.writer());
                let group = self.groups.get_mut(&place.group).expect("the group has just written the row");
                group.evict(place, (seq, record.key), delivery, agenda);
            }
        }
        self.jobs.forget(retained.seq);
        if let Some(holder) = retained.holder {
            self.ids.evict(holder.name);
        }
        true
    }

    pub(super) fn admit_retained(&mut self, stage: Stage, row: Row<'_>, agenda: &mut Agenda) {
        let retained = RetainedRow::of(stage, row.key, row.value, &self.cold.resets).expect(OWN_ROW);
        let topic = self.number;
        for (seq, ready @ Ready { record, expires, .. }) in retained.events() {
            self.backlog.admit(seq, ready);
            self.references.add(record.stored.op);
            self.cold.references.remove(record.stored.op, record.bytes);
            if let Some(at) = expires {
                self.change_expiries(agenda, |expiries| expiries.remove(Queued::by_time(at, seq)));
                agenda.set(at, Alarm::Expires { topic, seq });
            }
            for delivery in &retained.deliveries {
                for (number, group) in &mut self.groups {
                    group.admit(GroupKey { topic, group: *number }, (seq, record.key), delivery, agenda);
                }
            }
        }
        if let Some(job) = retained.job {
            self.jobs.make_ready(retained.seq, job);
        }
        if let Some(Holder { name, named }) = retained.holder {
            self.ids.admit(name, named);
        }
    }

    pub(super) fn follow_retained(&mut self) {
        for stage in Stage::ALL {
            let first = self.cold.table.first(lane_of(stage)).map(|row| {
                let retained = RetainedRow::of(stage, row.key, row.value, &self.cold.resets).expect(OWN_ROW);
                (retained.seq, retained.ready)
            });
            self.backlog.follow_first_cold(stage, first);
        }
        if self.backlog.cold.is_empty() {
            self.groups.values_mut().for_each(Group::forget_predecessors);
        }
    }

    pub(super) fn forget_cold_retained(&mut self, agenda: &mut Agenda) {
        self.change_expiries(agenda, |expiries| *expiries = PackedQueue::default());
        self.backlog.forget_cold();
        for (number, group) in &mut self.groups {
            group.forget_cold(GroupKey { topic: self.number, group: *number }, agenda);
        }
    }

    fn change_expiries(&mut self, agenda: &mut Agenda, change: impl FnOnce(&mut PackedQueue)) {
        let topic = self.number;
        agenda.change_timers(&mut self.backlog.cold.expiries, |seq| Alarm::Expires { topic, seq }, change);
    }

    /// Builds a listed row again from the events in memory. Returns `None` if it comes out differently.
    fn unchanged_row(&self, stage: Stage, listed: Row<'_>) -> Option<RetainedRow> {
        let row_of = |seq| {
            self.retained_row(seq, self.backlog.get_in_memory(seq).filter(|ready| Stage::of(ready) == stage)?)
        };
        // The key has the last sequence number and the first offset, and both count up within a row.
        let last = listed.key.position;
        let last_offset = self.backlog.get_in_memory(last)?.record.offset;
        let follower_count = last_offset.checked_sub(RetainedRow::first_offset(listed.key))?;
        let mut row = row_of(last.checked_sub(follower_count)?)?;
        for seq in row.seq + 1..=last {
            if !row.absorb(&row_of(seq)?) {
                return None;
            }
        }
        let mut value = Vec::with_capacity(listed.value.len());
        row.put(&self.cold.resets, &mut value);
        (value == listed.value).then_some(row)
    }

    /// Declares the finished ids of a row's events.
    pub(super) fn declare_finished_ids(&self, stage: Stage, row: Row<'_>, needs: &mut Needs) {
        if !RetainedRow::may_have_finished_ids(row.key) {
            return;
        }
        let retained = RetainedRow::of(stage, row.key, row.value, &self.cold.resets).expect(OWN_ROW);
        let offsets = retained.events().map(|(_, ready)| ready.record.offset);
        for offset in offsets.filter(|offset| self.ids.finished_name(*offset).is_none()) {
            needs.row(self.table_id(), FINISHED, finished_key(offset));
        }
    }

    /// Returns the most retained events that a group's grants look at, if it gains `credits`. A group that is younger
    /// than an expiry learns of it only when it gets there.
    pub(in crate::events) fn grant_window(&self, group: &Group, credits: u64, sorts: bool) -> u64 {
        self.backlog.with_expired(group.head.next, group.reach(credits, sorts), STEPS_MAX.into())
    }

    /// Like [`Self::grant_window`], for the group's queues. A grant passes over a queued event that has expired or that
    /// retention has removed, and uses no credit for it.
    pub(in crate::events) fn grant_fronts(
        &self,
        group: &Group,
        credits: u64,
        sorts: bool,
        endings: &Endings,
    ) -> Vec<Vec<u64>> {
        let mut spare_count = 0;
        loop {
            let fronts = group.fronts(credits + spare_count, sorts, endings);
            let passed = fronts.iter().flatten().filter(|seq| !self.backlog.is_deliverable(**seq));
            let passed_count = u64_of(passed.count());
            if passed_count <= spare_count || spare_count >= STEPS_MAX.into() {
                return fronts;
            }
            // With fixed steps, more credits never give a shorter front. A freeze relies on that.
            spare_count = passed_count.next_power_of_two();
        }
    }

    fn granting_groups(&self) -> impl Iterator<Item = &Group> {
        self.present().map(|(_, group)| group).filter(|group| !self.config.is_paused && !group.head.is_paused)
    }

    /// Like [`Self::standing_windows`], for the queues of the consumer groups.
    fn standing_fronts(&self) -> BTreeSet<u64> {
        let sorts = self.jobs.head.lanes != Lanes::Unused;
        let fronts = |group: &Group| {
            self.grant_fronts(group, group.gain(0, group.credits() + 1), sorts, &Endings::default())
        };
        self.granting_groups().flat_map(fronts).flatten().collect()
    }

    /// Returns the windows that any entry for this partition may declare, even one that changes nothing.
    fn standing_windows(&self, ahead: u64) -> Vec<Range<u64>> {
        let sorts = self.jobs.head.lanes != Lanes::Unused;
        let of_groups = self.granting_groups().map(|group| {
            (group.head.next, self.grant_window(group, group.gain(0, group.credits() + 1), sorts))
        });
        let is_near_limit = self.config.retain_bytes.is_some_and(|most| self.bytes_after_an_entry() > most);
        let walks = of_groups.chain(is_near_limit.then_some((0, ahead)));
        walks.map(|(from, count)| from..self.backlog.end_of_first(count, from)).collect()
    }

    /// Returns about the most bytes that the partition retains after the next entry.
    pub(in crate::events) fn bytes_after_an_entry(&self) -> u64 {
        self.backlog.stored_bytes().saturating_add(NEW_BYTES_MAX)
    }

    /// Returns `None` for an event that must stay in memory.
    fn retained_row(&self, seq: u64, ready: Ready) -> Option<RetainedRow> {
        let record = ready.record;
        let job = self.jobs.of(seq);
        let is_pinned = job.is_some_and(|job| job.terms().singleton.is_some())
            || self.groups.values().any(|group| group.pins(seq))
            || self.ids.duplicates.get(record.name, record.offset).is_some();
        if is_pinned {
            return None;
        }
        let name = self.ids.name_of(record.name, record.offset);
        let holder = name.and_then(|name| Some(Holder { name, named: *self.ids.get(name)? }));
        let holder = holder.filter(|holder| holder.named.fate != Fate::Expired { seq });
        assert!(
            holder.as_ref().is_none_or(|holder| holder.named.fate == Fate::Ready { seq }),
            "the id of the retained event {seq} refers to it"
        );
        let deliveries =
            self.present().filter_map(|(number, group)| group.delivery_row(number, seq, record.key));
        Some(RetainedRow {
            seq,
            ready,
            holder,
            job: job.cloned(),
            deliveries: deliveries.collect(),
            followers: Vec::new(),
        })
    }
}

const NEW_BYTES_MAX: u64 = 64 << 20;
