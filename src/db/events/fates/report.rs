//! Answers to fate queries.

use alloc::vec::Vec;

use super::EventStatus;
use crate::events::api::fate_view::{FateReport, NamedEvents, StagedPage, StagedRow, Statuses};
use crate::events::api::log_view::{LogRead, StablePage};
use crate::events::api::query_answer::EventsView;
use crate::events::group::delivery_status;
use crate::events::ids::{Fate, Named};
use crate::events::log_state::Owner;
use crate::events::name::{EventName, NameHash};
use crate::events::partition::Partition;
use crate::events::{EventsState, LogId};
use chronon_core::collections::sorted::Order as _;

impl EventsState {
    pub(in crate::events) fn logs_view(&self, reads: &[LogRead], bytes_max: u32) -> EventsView {
        let pages = self.read_logs(reads, bytes_max);
        let first_open = |read: &LogRead| self.partition_with(&read.log)?.log.uncommitted.first();
        let pages = pages.into_iter().zip(reads).map(|(page, read)| StablePage {
            stable_end: first_open(read).map_or(page.end, |first| first.max(page.start)),
            page,
        });
        EventsView::Logs(pages.collect())
    }

    pub(in crate::events) fn staged(&self, transaction: u64, after: Option<(u32, u64)>) -> StagedPage {
        let mut page = StagedPage::default();
        let partitions =
            self.transactions.partitions(transaction).filter_map(|number| self.partitions.get(number));
        for partition in partitions.filter(|known| known.closes.is_none()) {
            let first_ack = partition.log.acks.ceiling(&(transaction, 0, 0));
            let has_acks = first_ack.is_some_and(|(key, ())| key.0 == transaction);
            let has_records = partition.log.uncommitted.of(Owner::Transaction(transaction)).next().is_some();
            if has_acks || has_records || partition.log.staged_from(transaction, 0).next().is_some() {
                page.topic_ids.push(partition.id);
            }
            let from = match after {
                Some((number, _)) if number > partition.number => continue,
                Some((number, offset)) if number == partition.number => offset.saturating_add(1),
                _ => 0,
            };
            let events = partition.log.staged_from(transaction, from).take(STAGED_ROWS_MAX - page.rows.len());
            page.rows.extend(events.map(|event| StagedRow {
                log: LogId { topic: partition.name.clone(), id: partition.id },
                partition_number: partition.number,
                offset: event.record.offset,
                due_ms: event.record.due_ms,
                expires_ms: event.expires_ms,
                stored: event.record.stored,
            }));
        }
        page
    }

    pub(in crate::events) fn forgotten_ids(&self) -> EventsView {
        let crowded =
            self.partitions.values().filter(|known| known.ids.forgotten_early > 0 && known.closes.is_none());
        EventsView::ForgottenIds(
            crowded.map(|known| (known.name.clone(), known.ids.forgotten_early)).collect(),
        )
    }
}

impl Partition {
    pub(in crate::events) fn named(&self, event: &EventName) -> NamedEvents {
        let name = NameHash::of(event);
        let tag = name.tag();
        let duplicates = &self.ids.duplicates;
        let is_scheduled = |named: &&Named| matches!(named.fate, Fate::Scheduled { .. });
        let holder = self.ids.get(name).into_iter();
        let mut found: Vec<&Named> = holder.chain(duplicates.scheduled(tag).take(EVENTS_MAX + 1)).collect();
        found.extend(duplicates.of(tag).take(EVENTS_MAX + 1).filter(|named| !is_scheduled(named)));
        found.order_by_key(|named| (!is_scheduled(named), core::cmp::Reverse(named.offset)));
        let slots = self.ids.keyed.of(NameHash::new("", &event.message_id).tag()).take(EVENTS_MAX);
        let others = slots.filter_map(|slot| self.schedule.get(slot)).filter(|record| record.name != tag);
        NamedEvents {
            more: found.len() > EVENTS_MAX,
            events: found.into_iter().take(EVENTS_MAX).map(|named| self.report(named)).collect(),
            under_other_keys: others.take(OTHER_KEYS_MAX).map(|record| record.stored).collect(),
        }
    }

    pub(in crate::events) fn report(&self, named: &Named) -> FateReport {
        let retained = match named.fate {
            Fate::Ready { seq } | Fate::Expired { seq } => self.backlog.get(seq).map(|ready| (seq, ready)),
            Fate::Scheduled { .. } | Fate::Settled | Fate::Cancelled | Fate::Unprocessed(_) => None,
        };
        let deliveries = retained.into_iter().flat_map(|(seq, ready)| {
            self.present().map(move |(_, group)| delivery_status(group, seq, &ready))
        });
        let statuses = Statuses { event: self.status(named.fate), deliveries: deliveries.collect() };
        let count = ATTEMPTS_MAX / statuses.deliveries.len().max(1);
        let attempts = retained
            .into_iter()
            .flat_map(|(seq, _)| self.present().map(move |(_, group)| group.attempts(seq, count)));
        FateReport { view: self.event_view(named), statuses, attempts: attempts.collect() }
    }

    pub(in crate::events) fn statuses_of_row<'a>(
        &self,
        seq: u64,
        groups: impl Iterator<Item = &'a str>,
    ) -> Statuses {
        let Some(ready) = self.backlog.get(seq) else {
            return Statuses { event: EventStatus::Ready, deliveries: Vec::new() };
        };
        let named = self.ids.event(ready.record.name, ready.record.offset);
        let groups = groups.filter_map(|name| self.groups.get(&self.group_named(name).ok()?));
        Statuses {
            event: self.status(named.map_or(Fate::Ready { seq }, |named| named.fate)),
            deliveries: groups.map(|group| delivery_status(group, seq, &ready)).collect(),
        }
    }

    /// A backup holds one status for a name: that of its newest event.
    pub(in crate::events) fn statuses_of_name(&self, name: NameHash) -> Statuses {
        let newest = self.ids.newest(name).filter(|named| named.fate.is_end()).or_else(|| self.ids.get(name));
        let event = newest.map_or(EventStatus::Processed, |named| self.status(named.fate));
        Statuses { event, deliveries: Vec::new() }
    }

    pub(in crate::events) fn is_name_cancelled(&self, offset: u64) -> bool {
        let Some(name) = self.ids.finished_name(offset) else { return false };
        let events = self.ids.get(name).into_iter().chain(self.ids.duplicates.of(name.tag()));
        self.ids.scheduled(name).next().is_none()
            && events.take(EVENTS_MAX).all(|named| named.fate == Fate::Cancelled)
    }
}

/// The events of one name in one answer. Each may list 256 deliveries with 512 bytes of reason.
pub(in crate::events) const EVENTS_MAX: usize = 16;
/// Events under other partition keys in one answer. The caller reads each one from the log.
const OTHER_KEYS_MAX: usize = 8;
/// The attempts in the report of one event, which its consumer groups share equally.
const ATTEMPTS_MAX: usize = 512;

/// The events in one [`StagedPage`].
const STAGED_ROWS_MAX: usize = 256;
