//! Moves a partition's scheduled events, and the ids of its finished events, between memory and runs.
//!
//! An event moves with all its state, so the rest of the partition works as if the admitted events had never left.
//! It only adds the counts and the first rows of those on disk.
//!
//! Events that share their id with another stay in memory. `backlog.rs` moves the ready events.

mod backlog;
mod notes;
pub(in crate::events) mod rows;

use alloc::boxed::Box;
use alloc::vec::Vec;

use self::notes::NOTE_LANES;
use self::rows::{Holder, ScheduledRow};
use super::Partition;
use crate::events::agenda::{Agenda, Alarm};
use crate::events::api::view::Payloads;
use crate::events::backlog::Stage;
use crate::events::backlog::cold::{ColdPart, ColdPartKey};
use crate::events::ids::{ColdIds, Fate};
use crate::events::name::{NameHash, NameTag};
use crate::events::references::ColdReferences;
use crate::events::schedule::{Record, Slot};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::kernel::runs::{ColdTable, Needs, Row, RowBatch, RowKey, TablePart, TablePartKey};
use chronon_core::types::{Op, TimeReset, Timestamp};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(in crate::events) struct Cold {
    pub table: ColdTable,
    pub references: ColdReferences,
    /// The first of those. It stays as it is while a query admits rows to its copy of the state.
    pub first_reference: Option<Op>,
    /// Empty while the table is.
    pub(super) resets: Vec<TimeReset>,
}

/// A snapshot row. A partition without runs has none.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum ColdRow {
    Table(TablePart),
    Reference(u64, Payloads),
    Summary(Box<Summary>),
    Retained(ColdPart),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) enum ColdRowKey {
    Table(TablePartKey),
    Reference(u64),
    Retained(ColdPartKey),
    Summary,
}

#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub(in crate::events) struct Summary {
    scheduled: u64,
    names: u64,
    finished: u64,
    /// The times before and after each.
    resets: Vec<(Timestamp, Timestamp)>,
}

impl ColdRow {
    pub(in crate::events) fn reset_time(&mut self, reset: TimeReset) {
        match self {
            Self::Summary(summary) => summary.resets.push((reset.from, reset.to)),
            Self::Retained(part) => part.reset_time(reset),
            Self::Table(_) | Self::Reference(..) => {}
        }
    }
}

impl Partition {
    /// Returns the id of its table. The number alone may belong to a later topic.
    pub(in crate::events) fn table_id(&self) -> u64 {
        u64::from(self.id) << u32::BITS | u64::from(self.number)
    }

    pub(in crate::events) fn hot_rows(&self) -> u64 {
        let notes = self.jobs.attempts.hot_rows() + self.jobs.results.hot_rows();
        notes + self.schedule.hot_count() + self.backlog.hot_count() + self.ids.hot_finished_count()
    }

    /// Returns an op below which no payload is needed.
    pub(in crate::events) fn first_reference(&self) -> Option<Op> {
        self.references.first().into_iter().chain(self.cold.references.first()).min()
    }

    pub(in crate::events) fn first_reference_from(&self, from: Op) -> Option<Op> {
        match self.first_reference()? {
            first if from <= first => Some(first),
            _ => self
                .references
                .first_from(from)
                .into_iter()
                .chain(self.cold.references.first_from(from))
                .min(),
        }
    }

    /// `ahead` is the window of retention.
    pub(in crate::events) fn list_rows(
        &self,
        lane: u8,
        after: Option<RowKey>,
        ahead: u64,
        batch: &mut RowBatch,
    ) {
        let mut value = Vec::new();
        if lane == SCHEDULED {
            for record in self.schedule.saved(after.map(slot_of)) {
                if batch.is_full() {
                    return;
                }
                let key = key_of(record.slot()).expect("a scheduled event is due after 1970");
                let Some(row) = self.scheduled_row(record) else {
                    batch.skip(key);
                    continue;
                };
                value.clear();
                row.put(&self.cold.resets, &mut value);
                batch.push(
                    key,
                    [row.holder.map(|holder| name_tag(holder.name)), row.bare_id.map(bare_id_tag)],
                    &value,
                );
            }
        } else if let Some(stage) = stage_of(lane) {
            self.list_retained(stage, after, ahead, batch);
        } else if NOTE_LANES.contains(&lane) {
            self.list_notes(lane, after, batch);
        } else {
            for (offset, name) in self.ids.hot_finished(after.map(|key| key.id)) {
                if batch.is_full() {
                    return;
                }
                let Some(holder) = self.finished_row(offset, name) else {
                    batch.skip(finished_key(offset));
                    continue;
                };
                value.clear();
                holder.put(&self.cold.resets, &mut value);
                batch.push(finished_key(offset), [Some(name_tag(name)), None], &value);
            }
        }
    }

    /// Returns false if the event has changed since it was listed.
    pub(in crate::events) fn evict_row(&mut self, row: Row<'_>, agenda: &mut Agenda) -> bool {
        if let Some(stage) = stage_of(row.lane) {
            return self.evict_retained(stage, row, agenda);
        }
        if NOTE_LANES.contains(&row.lane) {
            return self.evict_note(row);
        }
        let offset = row.key.id;
        let mut value = Vec::with_capacity(row.value.len());
        let holder = if row.lane == SCHEDULED {
            let scheduled = self.schedule.get(slot_of(row.key)).and_then(|record| self.scheduled_row(record));
            let Some(scheduled) = scheduled else { return false };
            scheduled.put(&self.cold.resets, &mut value);
            if value != row.value {
                return false;
            }
            self.evict_scheduled(scheduled.record);
            scheduled.holder
        } else {
            let holder = self.ids.finished_name(offset).and_then(|name| self.finished_row(offset, name));
            let Some(holder) = holder else { return false };
            holder.put(&self.cold.resets, &mut value);
            if value != row.value {
                return false;
            }
            Some(holder)
        };
        if let Some(holder) = holder {
            self.ids.evict(holder.name);
        }
        true
    }

    pub(in crate::events) fn admit_row(&mut self, row: Row<'_>, agenda: &mut Agenda) {
        if let Some(stage) = stage_of(row.lane) {
            return self.admit_retained(stage, row, agenda);
        }
        if NOTE_LANES.contains(&row.lane) {
            return self.admit_note(row);
        }
        let holder = if row.lane == SCHEDULED {
            self.admit_scheduled(ScheduledRow::of(row.key, row.value, &self.cold.resets).expect(OWN_ROW))
        } else {
            Some(Holder::of(row.key, row.value, &self.cold.resets).expect(OWN_ROW))
        };
        if let Some(Holder { name, named }) = holder {
            self.ids.admit(name, named);
        }
    }

    /// Declares the id of an expired event, or the expired event of an id.
    pub(in crate::events) fn declare_companions(&self, row: Row<'_>, needs: &mut Needs) {
        if let Some(stage) = stage_of(row.lane) {
            self.declare_finished_ids(stage, row, needs);
        } else if row.lane == FINISHED && self.backlog.cold.has_expired() {
            let holder = Holder::of(row.key, row.value, &self.cold.resets).expect(OWN_ROW);
            self.declare_expired(&holder.named, needs);
        }
    }

    /// Notes the first rows on disk. The earliest due time stays as it was, so no alarm changes.
    pub(in crate::events) fn follow_table(&mut self) {
        self.follow_retained();
        self.cold.first_reference = self.cold.references.first();
        let Cold { table, resets, .. } = &mut self.cold;
        self.schedule.first_cold = table.first(SCHEDULED).map(|row| slot_of(row.key));
        self.ids.cold.oldest =
            table.first(FINISHED).map(|row| Holder::of(row.key, row.value, resets).expect(OWN_ROW).named);
        assert!(
            self.schedule.first_cold.is_some() == (self.schedule.cold_count > 0),
            "runs hold the cold events"
        );
        assert!(self.ids.cold.oldest.is_some() == (self.ids.cold.finished > 0), "runs hold the cold ids");
        if table.is_empty() {
            resets.clear();
        }
    }

    /// Drops all that a deleted topic has on disk.
    pub(super) fn forget_cold_rows(&mut self, agenda: &mut Agenda) {
        self.forget_cold_retained(agenda);
        self.cold = Cold::default();
        self.ids.cold = ColdIds::default();
        self.schedule.cold_count = 0;
        self.follow_table();
    }

    pub(in crate::events) fn saved_cold_rows(
        &self,
        after: Option<ColdRowKey>,
    ) -> impl Iterator<Item = (ColdRowKey, ColdRow)> {
        let (last_part, last_span, last_retained) = match after {
            None => (Some(None), Some(None), Some(None)),
            Some(ColdRowKey::Table(key)) => (Some(Some(key)), Some(None), Some(None)),
            Some(ColdRowKey::Reference(span)) => (None, Some(Some(span)), Some(None)),
            Some(ColdRowKey::Retained(key)) => (None, None, Some(Some(key))),
            Some(ColdRowKey::Summary) => (None, None, None),
        };
        let parts = last_part.into_iter().flat_map(|last| self.cold.table.parts(last));
        let spans = last_span.into_iter().flat_map(|last| self.cold.references.saved(last));
        let retained = last_retained.into_iter().flat_map(|last| self.backlog.cold.saved(last));
        let summary = (last_retained.is_some() && !self.cold.table.is_empty()).then(|| Summary {
            scheduled: self.schedule.cold_count,
            names: self.ids.cold.names,
            finished: self.ids.cold.finished,
            resets: self.cold.resets.iter().map(|reset| (reset.from, reset.to)).collect(),
        });
        parts
            .map(|(key, part)| (ColdRowKey::Table(key), ColdRow::Table(part)))
            .chain(
                spans.map(|(span, payloads)| {
                    (ColdRowKey::Reference(span), ColdRow::Reference(span, payloads))
                }),
            )
            .chain(retained.map(|(key, part)| (ColdRowKey::Retained(key), ColdRow::Retained(part))))
            .chain(summary.map(|summary| (ColdRowKey::Summary, ColdRow::Summary(Box::new(summary)))))
    }

    /// Returns `None` if the row cannot follow the earlier ones.
    pub(in crate::events) fn restore_cold_row(&mut self, row: ColdRow, agenda: &mut Agenda) -> Option<()> {
        match row {
            ColdRow::Table(part) => self.cold.table.restore(part).then_some(())?,
            ColdRow::Reference(span, payloads) => self.cold.references.restore(span, payloads),
            ColdRow::Retained(part) => self.backlog.restore_cold(part),
            ColdRow::Summary(summary) => {
                let Summary { scheduled, names, finished, resets } = *summary;
                let before = self.schedule.next();
                self.schedule.cold_count = scheduled;
                self.ids.cold = ColdIds { names, finished, oldest: None };
                self.cold.resets = resets.into_iter().map(|(from, to)| TimeReset { from, to }).collect();
                if let Some(expiry) = self.backlog.cold.expiries.first() {
                    agenda.set(expiry.time(), Alarm::Expires { topic: self.number, seq: expiry.seq });
                }
                self.follow_table();
                self.update_due_alarm(before, agenda);
            }
        }
        Some(())
    }

    fn scheduled_row(&self, record: Record) -> Option<ScheduledRow> {
        let offset = record.offset;
        if self.ids.duplicates.get(record.name, offset).is_some() {
            return None;
        }
        let name = self.ids.name_of(record.name, offset);
        Some(ScheduledRow {
            record,
            holder: name.and_then(|name| Some(Holder { name, named: *self.ids.get(name)? })),
            expires_ms: self.expiries.get(&offset).copied(),
            bare_id: self.ids.keyed.id_of(offset),
            job: self.jobs.pending.get(&offset).cloned(),
        })
    }

    fn finished_row(&self, offset: u64, name: NameHash) -> Option<Holder> {
        let named = *self.ids.get(name).filter(|named| named.offset == offset && named.fate.is_end())?;
        // An event in memory has its id there.
        let is_wanted =
            matches!(named.fate, Fate::Expired { seq } if self.backlog.get_in_memory(seq).is_some());
        (!is_wanted).then_some(Holder { name, named })
    }

    fn evict_scheduled(&mut self, record: Record) {
        self.schedule.remove(record.slot());
        self.schedule.cold_count += 1;
        self.references.remove(record.stored.op);
        self.cold.references.add(record.stored.op, record.bytes);
        self.expiries.remove(&record.offset);
        self.ids.keyed.remove(record.offset);
        self.jobs.take_pending(record.offset);
    }

    fn admit_scheduled(&mut self, row: ScheduledRow) -> Option<Holder> {
        let ScheduledRow { record, holder, expires_ms, bare_id, job } = row;
        self.schedule.restore(record);
        self.schedule.cold_count -= 1;
        self.references.add(record.stored.op);
        self.cold.references.remove(record.stored.op, record.bytes);
        if let Some(expires_ms) = expires_ms {
            self.expiries.insert(record.offset, expires_ms);
        }
        if let Some(id) = bare_id {
            self.ids.keyed.add(id, record.slot());
        }
        if let Some(job) = job {
            self.jobs.pending.insert(record.offset, job);
        }
        holder
    }
}

/// Returns `None` for a slot before 1970, which no scheduled event has.
pub(in crate::events) fn key_of(slot: Slot) -> Option<RowKey> {
    Some(RowKey { position: slot.due_ms.try_into().ok()?, id: slot.offset })
}

pub(in crate::events) fn finished_key(offset: u64) -> RowKey {
    RowKey { position: 0, id: offset }
}

pub(in crate::events) fn name_tag(name: NameHash) -> u64 {
    name.tag().number()
}

/// A million events may share a message id. Their tag must not find the name with that id and no partition key.
pub(in crate::events) fn bare_id_tag(id: NameTag) -> u64 {
    !id.number()
}

/// Returns the lane of retained events, which is sorted by sequence number.
pub(in crate::events) fn lane_of(stage: Stage) -> u8 {
    match stage {
        Stage::Unended => 2,
        Stage::Ended => 3,
    }
}

fn stage_of(lane: u8) -> Option<Stage> {
    Stage::ALL.into_iter().find(|stage| lane_of(*stage) == lane)
}

fn slot_of(key: RowKey) -> Slot {
    Slot { due_ms: key.position.cast_signed(), offset: key.id }
}

/// The lane of scheduled events, by due time.
pub(in crate::events) const SCHEDULED: u8 = 0;
/// The lane of the ids of finished events, by offset.
pub(in crate::events) const FINISHED: u8 = 1;
pub(super) const OWN_ROW: &str = "a partition can decode the rows that it has listed";
