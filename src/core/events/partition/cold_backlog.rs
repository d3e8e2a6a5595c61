//! Moves a partition's retained events between memory and runs, each with its id and its options.
//!
//! These stay in memory, because other state refers to them: events that a consumer group is working on or holds as
//! dead letters, expired events, singletons, and events that share their id with another. So do the events that the next
//! entry would admit again, or else the renewals of an idle consumer would move them back and forth for ever.

use alloc::vec::Vec;
use core::ops::Range;

use super::Partition;
use super::cold::{OWN_ROW, lane_of, name_tag};
use super::cold_rows::{Holder, RetainedRow};
use crate::events::agenda::{Agenda, Alarm};
use crate::events::backlog::{Ready, Stage};
use crate::events::ids::Fate;
use crate::events::job_state::Lanes;
use crate::kernel::runs::{Row, RowBatch, RowKey};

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
        let mut value = Vec::new();
        let events = self.backlog.in_memory(after.map(|key| key.position));
        for (seq, ready) in events.filter(|(_, ready)| Stage::of(ready) == stage) {
            if batch.is_full() {
                return;
            }
            let key = RowKey { position: seq, id: ready.record.offset };
            let is_in_window = windows.iter().any(|window| window.contains(&seq));
            let Some(row) = (!is_in_window).then(|| self.retained_row(seq, ready)).flatten() else {
                batch.skip(key);
                continue;
            };
            value.clear();
            row.put(&self.cold.resets, &mut value);
            batch.push(key, [row.holder.map(|holder| name_tag(holder.name)), None], &value);
        }
    }

    /// Returns false if the event has changed since it was listed.
    pub(super) fn evict_retained(&mut self, stage: Stage, row: Row<'_>) -> bool {
        let seq = row.key.position;
        let ready = self.backlog.get_in_memory(seq).filter(|ready| Stage::of(ready) == stage);
        let Some(retained) = ready.and_then(|ready| self.retained_row(seq, ready)) else { return false };
        let mut value = Vec::with_capacity(row.value.len());
        retained.put(&self.cold.resets, &mut value);
        if value != row.value {
            return false;
        }
        let record = retained.ready.record;
        self.backlog.evict(seq);
        self.references.remove(record.stored.op);
        self.cold.references.add(record.stored.op, record.bytes);
        self.jobs.forget(seq);
        if let Some(holder) = retained.holder {
            self.ids.evict(holder.name);
        }
        true
    }

    pub(super) fn admit_retained(&mut self, stage: Stage, row: Row<'_>) {
        let seq = row.key.position;
        let RetainedRow { ready, holder, job } =
            RetainedRow::of(stage, row.key, row.value, &self.cold.resets).expect(OWN_ROW);
        self.backlog.admit(seq, ready);
        self.references.add(ready.record.stored.op);
        self.cold.references.remove(ready.record.stored.op, ready.record.bytes);
        if let Some(job) = job {
            self.jobs.make_ready(seq, job);
        }
        if let Some(Holder { name, named }) = holder {
            self.ids.admit(name, named);
        }
    }

    pub(super) fn follow_retained(&mut self) {
        for stage in Stage::ALL {
            let first = self.cold.table.first(lane_of(stage)).map(|row| {
                let retained = RetainedRow::of(stage, row.key, row.value, &self.cold.resets).expect(OWN_ROW);
                (row.key.position, retained.ready)
            });
            self.backlog.follow_first_cold(stage, first);
        }
    }

    pub(super) fn forget_cold_retained(&mut self, agenda: &mut Agenda) {
        for (seq, at) in self.backlog.forget_cold().from(0) {
            agenda.clear(at, Alarm::Expires { topic: self.number, seq });
        }
    }

    /// Returns the windows that any entry for this partition may declare, even one that changes nothing.
    fn standing_windows(&self, ahead: u64) -> Vec<Range<u64>> {
        let sorts = self.jobs.head.lanes != Lanes::Unused;
        let active = self.present().filter(|(_, group)| !self.config.is_paused && !group.head.is_paused);
        let of_groups = active.map(|(_, group)| (group.head.next, group.reach(group.credits() + 1, sorts)));
        let is_near_limit = self.config.retain_bytes.is_some_and(|most| self.bytes_after_an_entry() > most);
        let walks = of_groups.chain(is_near_limit.then_some((0, ahead)));
        walks.map(|(from, count)| from..self.backlog.end_of_first(count, from)).collect()
    }

    /// Returns about the most bytes that the partition retains after the next entry.
    pub(in crate::events) fn bytes_after_an_entry(&self) -> u64 {
        self.backlog.bytes().saturating_add(NEW_BYTES_MAX)
    }

    /// Returns `None` for an event that must stay in memory.
    fn retained_row(&self, seq: u64, ready: Ready) -> Option<RetainedRow> {
        let record = ready.record;
        let job = self.jobs.of(seq);
        let is_pinned = ready.expired
            || job.is_some_and(|job| job.terms().singleton.is_some())
            || self.groups.values().any(|group| group.is_working_on(seq, record.key))
            || self.ids.duplicates.get(record.name, record.offset).is_some();
        if is_pinned {
            return None;
        }
        let name = self.ids.name_of(record.name, record.offset);
        let holder = name.and_then(|name| Some(Holder { name, named: *self.ids.get(name)? }));
        assert!(
            holder.as_ref().is_none_or(|holder| holder.named.fate == Fate::Ready { seq }),
            "the id of the retained event {seq} refers to it"
        );
        Some(RetainedRow { ready, holder, job: job.cloned() })
    }
}

const NEW_BYTES_MAX: u64 = 64 << 20;
