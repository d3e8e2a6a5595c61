//! Hands each query to the part of the state that answers it, and tells when a long poll has news.

use alloc::vec::Vec;
use core::ops::Bound;

use super::EventsState;
use crate::events::api::job_values::GroupJobs;
use crate::events::api::log_values::LogId;
use crate::events::api::query::EventsQuery;
use crate::events::api::query_answer::EventsView;
use crate::events::fates::notice_page;
use crate::events::name::NameHash;
use crate::events::reading::{PARTITIONS_MAX, ROWS_MAX};
use crate::model::Feature;

impl EventsState {
    /// Answers a query.
    pub fn view(&self, query: &EventsQuery) -> EventsView {
        self.known_view(query).unwrap_or(EventsView::Unknown)
    }

    /// Returns `None` if the state lacks the partition or the consumer group.
    fn known_view(&self, query: &EventsQuery) -> Option<EventsView> {
        Some(match query {
            EventsQuery::Schema => EventsView::Schema(self.schema.0),
            EventsQuery::SupportedSchema => EventsView::Schema(Feature::NEWEST.first_schema().0),
            EventsQuery::Partition { topic } => EventsView::Partition(self.partition_of(topic)?.seen()),
            EventsQuery::PartitionsAfter(topic) => {
                let rows = self.numbers.range(Bound::Excluded(topic)).take(PARTITIONS_MAX);
                let seen = rows.filter_map(|(topic, number)| {
                    self.partitions.get(number).map(|partition| (topic.clone(), partition.seen()))
                });
                EventsView::Partitions { next_alarm: self.agenda.next(), partitions: seen.collect() }
            }
            EventsQuery::Topics => {
                EventsView::Topics(self.numbers.iter().map(|(name, _)| name.clone()).collect())
            }
            EventsQuery::InventoryAfter(name) => EventsView::Inventory(self.inventory(name)),
            EventsQuery::Activity { ignored } => EventsView::Activity(self.activity(ignored)),
            EventsQuery::ForgottenIds => self.forgotten_ids(),

            EventsQuery::Event { topic, event } | EventsQuery::Watch { topic, event, .. } => {
                EventsView::Event(self.partition_of(topic)?.event(event))
            }
            EventsQuery::Named { topic, event } => EventsView::Named(self.partition_of(topic)?.named(event)),
            EventsQuery::Fate { topic, event, offset, .. } => {
                let partition = self.partition_of(topic)?;
                let named = partition.ids.event(NameHash::of(event).tag(), *offset);
                EventsView::Fate(named.map(|named| partition.report(named)))
            }
            EventsQuery::Cancelled { topic, offsets } => {
                let partition = self.partition_of(topic)?;
                let cancelled = offsets.iter().filter(|offset| partition.is_name_cancelled(**offset));
                EventsView::Cancelled(cancelled.copied().collect())
            }
            EventsQuery::MayKnow { topic, source, events } => {
                let partition = self.partition_of(topic)?;
                EventsView::MayKnow {
                    events: events.iter().map(|event| partition.may_know(source.as_ref(), event)).collect(),
                    holds_moved_ids: partition.holds_moved_ids(),
                }
            }
            EventsQuery::Arrived { topic, source, seqs } => {
                let arrivals =
                    self.partition_of(topic)?.sources.values().find(|known| known.from.source == *source);
                let has_arrived = |seq: &u64| arrivals.is_some_and(|known| known.has_accepted(*seq));
                EventsView::Arrived(seqs.iter().copied().filter(has_arrived).collect())
            }
            EventsQuery::InWindow { topic, event, at } => {
                let partition = self.partition_of(topic)?;
                let newest = partition.ids.newest(NameHash::of(event));
                EventsView::InWindow(newest.is_some_and(|named| !partition.is_beyond_window(named, *at)))
            }
            EventsQuery::Outcome { topic, offset } => {
                EventsView::Outcome(self.partition_of(topic)?.outcome(*offset))
            }
            EventsQuery::Results { topic, offsets } => {
                EventsView::Results(self.partition_of(topic)?.results(offsets))
            }
            EventsQuery::Trail { topic, offset, seq } => {
                EventsView::Trail(self.partition_of(topic)?.trail(*offset, *seq))
            }
            EventsQuery::Revoked { topic, seqs } => {
                let jobs = &self.partition_of(topic)?.jobs;
                EventsView::Revoked(seqs.iter().copied().filter(|seq| jobs.is_revoked(*seq)).collect())
            }

            EventsQuery::Scheduled { topic, after } => {
                EventsView::Scheduled(self.partition_of(topic)?.scheduled(*after))
            }
            EventsQuery::Kept { topic, group, from } => self.partition_of(topic)?.kept(group, *from),
            EventsQuery::Endings { topic, from } => self.partition_of(topic)?.endings(*from),
            EventsQuery::Past { topic, after } => {
                let partition = self.partition_of(topic)?;
                let rows = Vec::from_iter(partition.ids.past(*after).take(ROWS_MAX));
                let statuses = rows.iter().map(|(_, past)| partition.statuses_of_name(past.name)).collect();
                EventsView::Past { rows, statuses }
            }
            EventsQuery::Dead { topic, group, from } => {
                let (partition, number) = self.group_of(topic, group)?;
                EventsView::Dead(partition.dead(number, *from))
            }

            EventsQuery::Schedule { topic, name } => {
                let partition = self.partition_of(topic)?;
                EventsView::Schedule(
                    partition.recurring.named(name).map(|known| partition.recurring_seen(known)),
                )
            }
            EventsQuery::Schedules { topic, after, count } => {
                EventsView::Schedules(self.schedules_after(topic, after, *count)?)
            }
            EventsQuery::Unplanned { after, count, now_ms } => {
                EventsView::Unplanned(self.unplanned(*after, *count, *now_ms))
            }
            EventsQuery::Runs { topic, schedule } => {
                EventsView::Runs(self.partition_of(topic)?.runs(schedule)?)
            }

            EventsQuery::Deliveries { topic, group, member, after } => {
                let (partition, number) = self.group_of(topic, group)?;
                match partition.groups.get(&number).and_then(|group| group.member(*member)) {
                    Some(_) => EventsView::Deliveries(partition.deliveries(number, *member, *after)),
                    None => EventsView::NotAMember,
                }
            }
            EventsQuery::Buffered { topic, group } => {
                let (partition, number) = self.group_of(topic, group)?;
                EventsView::Buffered(partition.is_worth_a_claim(number))
            }
            EventsQuery::StaleSettlement { topic, group } => {
                let found = self.partition_of(topic)?.present().find(|(_, known)| known.head.name == *group);
                EventsView::StaleSettlement(found.and_then(|(_, known)| known.stale_at))
            }
            EventsQuery::Limits(topic) => {
                let groups = self.partition_of(topic)?.present();
                EventsView::Limits(
                    groups
                        .filter_map(|(_, group)| Some((group.head.name.clone(), group.limits()?.clone())))
                        .collect(),
                )
            }
            EventsQuery::GroupJobs { topic, group } => {
                let (_, group) =
                    self.partition_of(topic)?.present().find(|(_, known)| known.head.name == *group)?;
                EventsView::GroupJobs(GroupJobs {
                    limits: group.limits().cloned().unwrap_or_default(),
                    workers: group.workers(),
                })
            }
            EventsQuery::Untried { topic, group } => {
                let partition = self.partition_of(topic)?;
                let (_, group) = partition.present().find(|(_, known)| known.head.name == *group)?;
                EventsView::Untried(group.limits_untried(partition.stable_end()))
            }
            EventsQuery::Holdings { .. } if !self.schema.has(Feature::SafeDefaults) => return None,
            EventsQuery::Holdings { topic, group, scopes, loans_from } => {
                let partition = self.partition_of(topic)?;
                let (_, group) = partition.present().find(|(_, known)| known.head.name == *group)?;
                let end = (!partition.config.is_paused).then(|| partition.stable_end());
                EventsView::Holdings(group.holdings(scopes, *loans_from, end)?)
            }
            EventsQuery::Divided { after } => self.divided_groups(*after),
            EventsQuery::Notices { after } => {
                let partition = self.partition_with_notices(*after);
                EventsView::Notices(partition.map(|found| notice_page(found, found.jobs.notices.oldest())))
            }
            EventsQuery::NoticesFrom { topic, number } => {
                let partition = self.partition_of(topic);
                EventsView::Notices(
                    partition.map(|found| notice_page(found, found.jobs.notices.page_from(*number))),
                )
            }
            EventsQuery::Workloads(topics) => EventsView::Workloads(self.workloads(topics)),

            EventsQuery::Logs { reads, bytes_max } => self.logs_view(reads, *bytes_max),
            EventsQuery::Holds(wanted) => EventsView::Holds(self.holds(wanted)),
            EventsQuery::Producers(log) => EventsView::Producers(self.producers(log)),
            EventsQuery::Staged { transaction, after } => {
                EventsView::Staged(self.staged(*transaction, *after))
            }
            EventsQuery::StagedAcks { transaction, after } => {
                EventsView::StagedAcks(self.staged_acks(*transaction, *after))
            }
            EventsQuery::Savings { log, from_page } => EventsView::Savings(self.savings(log, *from_page)),

            EventsQuery::Held { below, after } => {
                let (held, next) = self.held_below(*below, *after);
                EventsView::Held { held, next }
            }
            EventsQuery::ColdPayloads(ops) => EventsView::ColdPayloads(self.cold_payloads_below(ops)),
            EventsQuery::History => EventsView::History(self.history_view()),
            EventsQuery::HistoryObject(op) => EventsView::HistoryObject(self.history.object_of(*op)),
            EventsQuery::UnusedObjects(after) => EventsView::UnusedObjects(self.unused_objects(*after)),

            EventsQuery::IsTracking => EventsView::IsTracking(self.schema.has(Feature::Fates)),
            EventsQuery::Recurring { topic } => {
                let partition = self.partition_of(topic)?;
                let rows = partition.recurring.after_number(None).take(ROWS_MAX);
                EventsView::Recurring(rows.map(|(_, known)| partition.recurring_seen(known)).collect())
            }
            EventsQuery::AllUnplanned => {
                let row = |(topic, schedule)| {
                    let partition = self.partitions.get(&topic)?;
                    Some(partition.recurring_seen(partition.recurring.get(schedule)?))
                };
                EventsView::Recurring(self.agenda.unplanned().filter_map(row).take(PARTITIONS_MAX).collect())
            }
        })
    }

    /// Returns true once a long poll with this query has something to report.
    pub fn is_query_ready(&self, query: &EventsQuery) -> bool {
        match query {
            EventsQuery::Deliveries { topic, group, member, after } => {
                let Some((partition, number)) = self.group_of(topic, group) else { return true };
                let Some(group) = partition.groups.get(&number) else { return true };
                group.member(*member).is_none() || group.in_flight_of(*member, *after).next().is_some()
            }
            EventsQuery::Buffered { topic, group } => self
                .group_of(topic, group)
                .is_none_or(|(partition, number)| partition.is_worth_a_claim(number)),
            EventsQuery::Watch { topic, event, known } => {
                self.partition_of(topic).is_none_or(|partition| partition.event(event) != *known)
            }
            EventsQuery::Fate { known, .. } => {
                !matches!(self.view(query), EventsView::Fate(report) if report == *known)
            }
            EventsQuery::Logs { reads, .. } => reads.iter().any(|read| self.has_log_news(read)),
            EventsQuery::Unplanned { .. } | EventsQuery::AllUnplanned => {
                self.agenda.unplanned().next().is_some()
            }
            _ => true,
        }
    }

    /// Returns the only partitions whose change can make this query ready.
    pub(crate) fn watched_by(&self, query: &EventsQuery) -> Option<Vec<u32>> {
        match query {
            EventsQuery::Deliveries { topic, .. }
            | EventsQuery::Buffered { topic, .. }
            | EventsQuery::Watch { topic, .. }
            | EventsQuery::Fate { topic, .. } => Some(Vec::from([self.number_of(topic)?])),
            EventsQuery::Logs { reads, .. } => {
                let number = |log: &LogId| Some(self.partition_with(log)?.number);
                reads.iter().map(|read| number(&read.log)).collect()
            }
            _ => None,
        }
    }
}
