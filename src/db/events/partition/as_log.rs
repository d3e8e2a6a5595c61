//! The ready sequence as a Kafka log: its start, reads, key compaction and restoration.

use alloc::vec::Vec;

use crate::events::agenda::Agenda;
use crate::events::api::answer::Published;
use crate::events::api::error::EventsError;
use crate::events::api::log_values::{Grace, HoldChange, PlacedEvent};
use crate::events::api::log_view::{LogPage, LogRead, LogRun};
use crate::events::api::values::Stored;
use crate::events::backlog::Ready;
use crate::events::event::FieldTable;
use crate::events::gaps::{GAP_MIN, Gaps};
use crate::events::group::{Group, Moment};
use crate::events::ids::Fate;
use crate::events::name::NameHash;
use crate::events::partition::Partition;
use crate::events::schedule::at_ms;
use crate::model::Feature;
use chronon_core::types::{Nanos, Timestamp, u64_of};

impl Partition {
    pub(in crate::events) fn read_log(&self, read: &LogRead, bytes_max: u64, runs_max: usize) -> LogPage {
        let start = self.log_start();
        let end = self.backlog.next_seq();
        let from = self.first_read(read);
        let mut runs = Vec::<LogRun>::new();
        let mut bytes = 0;
        let stable_end = self.stable_end().max(start);
        let mut next = self.backlog.cold.next(from).unwrap_or(end).min(stable_end);
        let events = self.backlog.from(from).take_while(|(seq, _)| *seq < stable_end);
        for (examined, (seq, Ready { record, at, expired, .. })) in events.enumerate() {
            let size = u64::from(record.bytes.max(1));
            let continues = |run: &&mut LogRun| {
                let stored = Stored { item: run.stored.item + run.count, ..run.stored };
                !expired
                    && (run.seq + u64::from(run.count), stored, run.due_ms, run.at)
                        == (seq, record.stored, record.due_ms, at)
            };
            if let Some(run) = runs.last_mut().filter(continues) {
                (run.count, run.bytes) = (run.count + 1, run.bytes + size);
            } else if bytes >= bytes_max || runs.len() >= runs_max || examined >= EXAMINED_MAX {
                next = seq;
                break;
            } else if !expired {
                runs.push(LogRun {
                    seq,
                    stored: record.stored,
                    count: 1,
                    bytes: size,
                    due_ms: record.due_ms,
                    at,
                });
            }
            bytes += size;
        }
        LogPage {
            is_deleted: false,
            is_paused: self.config.is_paused,
            start,
            end,
            runs,
            next,
            kept: self.backlog.kept(),
            cleaning: self.log.head.cleaning,
            timestamp_max: read.since_ms.and_then(|_| self.log.times.pages(0).map(|(_, max)| max).max()),
        }
    }

    /// Returns the sequence number at which a read begins.
    pub(in crate::events) fn first_read(&self, read: &LogRead) -> u64 {
        let from = read.from.max(self.log_start());
        let end = self.backlog.next_seq();
        read.since_ms.map_or(from, |since| self.log.times.first_since(from, since).unwrap_or(end))
    }

    /// Raises the start, and returns it. Events that a consumer group needs stay for that group.
    pub(in crate::events) fn truncate(
        &mut self,
        below: Option<u64>,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Option<u64> {
        let end = self.backlog.next_seq();
        let below = Some(below.unwrap_or(end)).filter(|below| *below <= end)?;
        self.log.head.floor = self.log.head.floor.max(below);
        assert!(self.log.head.floor <= end, "a log starts no later than it ends");
        self.apply_retention(moment, agenda);
        Some(self.log_start())
    }

    pub(in crate::events) fn move_hold(
        &mut self,
        change: HoldChange,
        revision: u64,
        moment: Moment,
        agenda: &mut Agenda,
    ) {
        let hold = &mut self.log.hold;
        match change {
            HoldChange::Set(from) if revision >= hold.revision => hold.from = from,
            HoldChange::Set(_) => {}
            HoldChange::Lower(from) => hold.from = Some(hold.from.map_or(from, |held| held.min(from))),
        }
        hold.revision = hold.revision.max(revision);
        self.apply_retention(moment, agenda);
    }

    /// Removes superseded events and old tombstones. Returns the lowest one that stays.
    pub(in crate::events) fn compact(
        &mut self,
        superseded: &[u64],
        (tombstones, retention): (&[u64], Nanos),
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Option<u64> {
        self.pin_start();
        let grace = self.log.head.cleaning.grace.filter(|grace| moment.now.since(grace.since) >= retention);
        let old = tombstones.iter().filter(|seq| grace.is_some_and(|grace| **seq < grace.below));
        for &seq in superseded.iter().chain(old) {
            if self.is_left_to_share_groups(seq) && self.backlog.get(seq).is_some_and(|ready| !ready.ended) {
                self.expire_for_all(seq, true, moment.now, agenda);
            }
            if self.backlog.end_settled_by(seq, self.groups_that_hold(seq)) {
                self.note_end(seq, moment.now);
            }
            self.evict_ended(seq, agenda);
        }
        if self.has_share_group() {
            self.defer_grants(moment, agenda);
        }
        superseded.iter().chain(tombstones).copied().filter(|seq| self.backlog.get(*seq).is_some()).min()
    }

    pub(in crate::events) fn note_cleaned(
        &mut self,
        below: u64,
        has_tombstones: bool,
        ended: Option<Grace>,
        now: Timestamp,
    ) {
        let cleaning = &mut self.log.head.cleaning;
        cleaning.below = cleaning.below.max(below.min(self.backlog.next_seq()));
        // A pass that another has overtaken has not seen all tombstones.
        let next =
            (has_tombstones || below < cleaning.below).then_some(Grace { below: cleaning.below, since: now });
        cleaning.grace = cleaning.grace.filter(|grace| Some(*grace) != ended).or(next);
    }

    pub(super) fn prune_times(&mut self, removed: u64) {
        self.log.times.prune(removed, |from| self.backlog.next_retained(from));
    }

    /// Records that retention has removed an event, and perhaps those before it in its page of the time index.
    pub(super) fn note_evicted(&mut self, seq: u64) {
        self.prune_times(seq);
        if self.log.head.has_holes && seq < self.backlog.first_seq() {
            self.log.head.floor = self.log.head.floor.max(seq + 1);
        }
    }

    pub(in crate::events) fn restore_log(
        &mut self,
        events: &[PlacedEvent],
        fields: &FieldTable,
        end: u64,
        first: Stored,
        moment: Moment,
        agenda: &mut Agenda,
    ) -> Result<Vec<Published>, EventsError> {
        for ending in events.iter().flat_map(|event| &event.restored.endings) {
            self.group_named(&ending.group)?;
        }
        if events.iter().flat_map(|event| &event.statuses).any(|status| !status.is_final()) {
            return Err(EventsError::OutOfRange {
                what: "a status in a backup".into(),
                allowed: "final".into(),
            });
        }
        self.close_opening_gap();
        self.pin_start();
        let mut results = Vec::with_capacity(events.len());
        for (item, PlacedEvent { seq, timestamp, is_named, restored, statuses }) in (0..).zip(events) {
            let seq = self.skip_to(*seq);
            results.push(self.restore(
                (restored, statuses),
                fields,
                Stored { item, ..first },
                moment,
                agenda,
            )?);
            self.log.times.note(seq, *timestamp);
            let is_record = fields.row(item).is_some_and(|row| row.fields.kafka_record.is_some());
            if is_record
                && self.retains_as_kafka()
                && let Some(ready) = self.backlog.get_in_memory(seq)
            {
                let bytes = u64::from(ready.record.bytes);
                let field_bytes = bytes - u64_of(restored.event.payload.as_slice().len());
                // The log was within its limit. Backup format 1 does not tell which compression kept it there.
                let limit = self.config.retain_bytes.unwrap_or(u64::MAX);
                let excess = self.backlog.stored_bytes().saturating_sub(limit).min(bytes);
                self.backlog.savings.add_restored(seq, field_bytes.max(excess));
            }
            // A restore starts the retention anew, but must not shorten it.
            if self.retains_as_kafka() && seq < self.backlog.next_seq() && at_ms(*timestamp) > moment.now {
                self.backlog.stamps.note(seq, *timestamp, moment.now);
            }
            let name = NameHash::of(&restored.event.name);
            if !is_named && self.ids.get(name).is_some_and(|named| named.fate == Fate::Ready { seq }) {
                self.ids.free(name);
            }
        }
        self.skip_to(end);
        self.grant(None, moment, agenda);
        Ok(results)
    }

    /// Leaves the many sequence numbers below `end` unused.
    pub(in crate::events) fn leave_gap(&mut self, end: u64) {
        self.pin_start();
        self.gaps.push(self.backlog.next_seq(), end);
        self.backlog.restore_next(end);
        self.groups.values_mut().for_each(|group| group.follow_gaps(&self.gaps));
    }

    /// Takes back the gap with which a partition begins just after a rebuild, if no event has followed it. A restore
    /// creates its topics, so no lost entry can have given their numbers to other events.
    fn close_opening_gap(&mut self) {
        let end = self.backlog.next_seq();
        if self.next_offset == 0 && self.gaps.skip(0) == end && end > 0 {
            self.gaps = Gaps::default();
            self.backlog.rewind();
            self.groups.values_mut().for_each(Group::rewind);
        }
    }

    /// Leaves the sequence numbers below `seq` unused. Returns the next one.
    fn skip_to(&mut self, seq: u64) -> u64 {
        let next = self.backlog.next_seq();
        if seq.saturating_sub(next) >= GAP_MIN && self.schema.has(Feature::Rebuilds) {
            self.leave_gap(seq);
        } else if seq > next {
            self.backlog.restore_next(seq);
            let is_marked = self.schema.has(Feature::HolesPassed);
            for group in self.groups.values_mut() {
                if group.head.floor == next {
                    (group.head.floor, group.head.next) = (seq, seq);
                } else if is_marked && !group.retiring() {
                    group.pass_hole(next..seq);
                }
            }
        }
        seq.max(next)
    }

    /// Keeps holes from raising the start of the log.
    pub(super) fn pin_start(&mut self) {
        (self.log.head.floor, self.log.head.has_holes) = (self.log_start(), true);
    }

    fn log_start(&self) -> u64 {
        let floor = self.log.head.floor;
        if self.log.head.has_holes { floor } else { floor.max(self.backlog.first_seq()) }
    }
}

/// The events of one partition after which a read begins no further run.
const EXAMINED_MAX: usize = 100_000;
