//! Answers to fate queries.

use alloc::vec::Vec;

use super::{EventStatus, FateQuery, FateReport, FateView, NamedEvents, StagedPage, StagedRow, Statuses};
use crate::collections::sorted::Order as _;
use crate::events::api::log_view::{LogRead, StablePage};
use crate::events::api::view::{EventsQuery, EventsView};
use crate::events::group::delivery_status;
use crate::events::ids::{Fate, Named};
use crate::events::log_state::Owner;
use crate::events::name::{EventName, NameHash};
use crate::events::partition::Partition;
use crate::events::{EventsState, LogId};
use crate::kernel::Schema;
use crate::model::Feature;

impl EventsState {
    /// Answers a query about fates.
    pub fn fates(&self, query: &FateQuery) -> FateView {
        let view = match query {
            FateQuery::Schema => Some(FateView::Schema(self.schema.0)),
            FateQuery::SupportedSchema => Some(FateView::Schema(Schema::introducing(Feature::NEWEST).0)),
            FateQuery::Jobs(query) => self.job_view(query).map(FateView::Jobs),
            FateQuery::Holds(wanted) => Some(FateView::Holds(self.holds(wanted))),
            FateQuery::Producers(log) => Some(FateView::Producers(self.producers(log))),
            FateQuery::ColdPayloads(ops) => Some(FateView::ColdPayloads(self.cold_payloads_below(ops))),
            FateQuery::History => Some(FateView::History(self.history_view())),
            FateQuery::HistoryObject(op) => Some(FateView::HistoryObject(self.history.object_of(*op))),
            FateQuery::UnusedObjects(after) => Some(FateView::UnusedObjects(self.unused_objects(*after))),
            FateQuery::ForgottenIds => Some(self.forgotten_ids()),
            FateQuery::Staged { transaction, after } => {
                Some(FateView::Staged(self.staged(*transaction, *after)))
            }
            FateQuery::InventoryAfter(name) => Some(FateView::Inventory(self.inventory(name))),
            FateQuery::IsTracking => Some(FateView::IsTracking(self.schema.has(Feature::Fates))),
            FateQuery::Named { topic, event } => {
                self.partition_of(topic).map(|partition| FateView::Named(partition.named(event)))
            }
            FateQuery::Event { topic, event, offset, .. } => self.partition_of(topic).map(|partition| {
                let named = partition.ids.event(NameHash::of(event).tag(), *offset);
                FateView::Event(named.map(|named| partition.report(named)))
            }),
            FateQuery::Cancelled { topic, offsets } => self.partition_of(topic).map(|partition| {
                let cancelled = offsets.iter().filter(|offset| partition.is_name_cancelled(**offset));
                FateView::Cancelled(cancelled.copied().collect())
            }),
            FateQuery::Rows(query) => self.rows(query),
            FateQuery::Logs { reads, bytes_max } => Some(self.logs_view(reads, *bytes_max)),
            FateQuery::Savings(log, page) => Some(FateView::Savings(self.savings(log, *page))),
            FateQuery::MayKnow { topic, source, events } => {
                self.partition_of(topic).map(|partition| FateView::MayKnow {
                    events: events.iter().map(|event| partition.may_know(source.as_ref(), event)).collect(),
                    holds_moved_ids: partition.holds_moved_ids(),
                })
            }
            FateQuery::Activity { ignored } => Some(FateView::Activity(self.activity(ignored))),
            FateQuery::Unplanned { after, count, now_ms } => {
                Some(FateView::Unplanned(self.unplanned(*after, *count, *now_ms)))
            }
            FateQuery::StaleSettlement { topic, group } => self.partition_of(topic).map(|partition| {
                let found = partition.present().find(|(_, known)| known.head.name == *group);
                FateView::StaleSettlement(found.and_then(|(_, known)| known.stale_at))
            }),
            FateQuery::Schedule { topic, name } => self.partition_of(topic).map(|partition| {
                FateView::Schedule(
                    partition.recurring.named(name).map(|known| partition.recurring_seen(known)),
                )
            }),
            FateQuery::Schedules { topic, after, count } => {
                self.schedules_after(topic, after, *count).map(FateView::Schedules)
            }
            FateQuery::Arrived { topic, source, seqs } => self.partition_of(topic).map(|partition| {
                let arrivals = partition.sources.values().find(|known| known.from.source == *source);
                let has_arrived = |seq: &u64| arrivals.is_some_and(|known| known.has_accepted(*seq));
                FateView::Arrived(seqs.iter().copied().filter(has_arrived).collect())
            }),
        };
        view.unwrap_or(FateView::Unknown)
    }

    /// Returns true once a long poll with this query has something to report.
    pub fn has_fate_news(&self, query: &FateQuery) -> bool {
        if let FateQuery::Logs { reads, .. } = query {
            return reads.iter().any(|read| self.has_log_news(read));
        }
        if let FateQuery::Unplanned { .. } = query {
            return self.is_query_ready(&EventsQuery::Unplanned);
        }
        let FateQuery::Event { known, .. } = query else { return true };
        !matches!(self.fates(query), FateView::Event(report) if report == *known)
    }

    /// Returns the only partitions whose change can give this query news.
    pub(crate) fn watched_by_fates(&self, query: &FateQuery) -> Option<Vec<u32>> {
        match query {
            FateQuery::Event { topic, .. } => Some(Vec::from([self.number_of(topic)?])),
            FateQuery::Logs { reads, .. } => {
                let number = |log: &LogId| {
                    Some(self.partition_of(&log.topic).filter(|known| known.id == log.id)?.number)
                };
                reads.iter().map(|read| number(&read.log)).collect()
            }
            _ => None,
        }
    }

    fn logs_view(&self, reads: &[LogRead], bytes_max: u32) -> FateView {
        let pages = self.read_logs(reads, bytes_max);
        let first_open = |read: &LogRead| self.partition_with(&read.log)?.log.uncommitted.first();
        if reads.iter().all(|read| first_open(read).is_none()) {
            return FateView::Logs(pages);
        }
        let pages = pages.into_iter().zip(reads).map(|(page, read)| StablePage {
            stable_end: first_open(read).map_or(page.end, |first| first.max(page.start)),
            page,
        });
        FateView::StableLogs(pages.collect())
    }

    fn staged(&self, transaction: u64, after: Option<(u32, u64)>) -> StagedPage {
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

    fn forgotten_ids(&self) -> FateView {
        let crowded =
            self.partitions.values().filter(|known| known.ids.forgotten_early > 0 && known.closes.is_none());
        FateView::ForgottenIds(crowded.map(|known| (known.name.clone(), known.ids.forgotten_early)).collect())
    }

    fn rows(&self, query: &EventsQuery) -> Option<FateView> {
        let (topic, group) = match query {
            EventsQuery::Kept { topic, group, .. } => (topic, group.as_str()),
            EventsQuery::Endings { topic, .. } | EventsQuery::Past { topic, .. } => (topic, ""),
            _ => return None,
        };
        let (partition, view) = (self.partition_of(topic)?, self.view(query));
        let statuses = match &view {
            EventsView::Kept { rows, .. } => {
                rows.iter().map(|row| partition.statuses_of_row(row.seq, [group].into_iter())).collect()
            }
            EventsView::Endings { rows, .. } => (rows.iter())
                .map(|(row, endings)| {
                    partition.statuses_of_row(row.seq, endings.iter().map(|ending| ending.group.as_str()))
                })
                .collect(),
            EventsView::Past(rows) => {
                rows.iter().map(|(_, past)| partition.statuses_of_name(past.name)).collect()
            }
            _ => return None,
        };
        Some(FateView::Rows(view, statuses))
    }
}

impl Partition {
    fn named(&self, event: &EventName) -> NamedEvents {
        let name = NameHash::of(event);
        let (tag, duplicates) = (name.tag(), &self.ids.duplicates);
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

    fn report(&self, named: &Named) -> FateReport {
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

    fn statuses_of_row<'a>(&self, seq: u64, groups: impl Iterator<Item = &'a str>) -> Statuses {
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
    fn statuses_of_name(&self, name: NameHash) -> Statuses {
        let newest = self.ids.newest(name).filter(|named| named.fate.is_end()).or_else(|| self.ids.get(name));
        let event = newest.map_or(EventStatus::Processed, |named| self.status(named.fate));
        Statuses { event, deliveries: Vec::new() }
    }

    fn is_name_cancelled(&self, offset: u64) -> bool {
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
