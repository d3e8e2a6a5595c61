//! The states that the cluster has had during a call. A linearizable read returns one of them.

use chronon_db::builtin::{BuiltinQuery, BuiltinState};
use chronon_db::catalog::{Endpoint, TopicEntry};
use chronon_db::coordinator::{
    CoordinatorAnswer, CoordinatorQuery, KafkaGroup, PreparedTransaction, TransactionKey, TransactionView,
};
use chronon_db::events::{
    DeadView, EventName, EventStatus, EventsQuery, EventsState, EventsView, FateReport, GroupLimits,
    GroupView, KeptFrom, KeptView, LogId, LogRead, NamedEvents, PartitionView, RecurringView, ScheduleRole,
    ScheduledView, StablePage, Statuses,
};

use super::logs::{Catalog, Content, Logs, Place, number_of};
use crate::oracle::decode::catalog::ask;
use crate::time::WorldTime;

/// The period from `since` until now. Each query returns one answer for each state, oldest first.
#[derive(Clone, Copy)]
pub(crate) struct Window<'a> {
    pub logs: &'a Logs,
    pub since: WorldTime,
}

impl<'a> Window<'a> {
    /// Returns the window that has only the current state.
    pub(crate) fn present(logs: &'a Logs) -> Self {
        Self { logs, since: WorldTime::from_nanos(u64::MAX) }
    }

    pub(crate) fn catalogs(self) -> impl Iterator<Item = &'a Catalog> {
        self.logs.catalogs.since(self.since).map(|catalog| &**catalog)
    }

    /// Returns false if a change of the catalog may have been overwritten within its own entry.
    pub(super) fn shows_every_change(self) -> bool {
        self.catalogs().skip(1).all(|catalog| !catalog.is_batch)
    }

    /// Returns the versions of a topic, with `None` where it is absent or being deleted.
    pub(super) fn versions(self, topic: &str) -> Vec<Option<&'a TopicEntry>> {
        self.catalogs().map(|catalog| catalog.topic(topic)).collect()
    }

    /// Returns the first version of a topic, if the same topic has existed all the time.
    pub(super) fn steady(self, topic: &str) -> Option<&'a TopicEntry> {
        let versions = self.versions(topic);
        let first = versions[0]?;
        let is_same = |version: &Option<&TopicEntry>| {
            version.is_some_and(|entry| entry.topic.number == first.topic.number)
        };
        versions.iter().all(is_same).then_some(first)
    }

    /// Returns the partitions that a topic has had all the time.
    pub(super) fn lasting_places(self, topic: &str) -> Vec<Place> {
        self.steady(topic).map(|entry| self.logs.open_places(entry)).unwrap_or_default()
    }

    /// Returns the partitions that a topic has now, with the children of pending splits.
    pub(crate) fn places(self, topic: &str) -> Vec<Place> {
        self.logs.catalog().topic(topic).map(|entry| self.logs.places(entry)).unwrap_or_default()
    }

    /// Returns a partition whose topic has existed all the time.
    pub(super) fn steady_place(self, id: i32) -> Option<Place> {
        let place = self.logs.place(id)?;
        (self.steady(&place.topic)?.topic.number == number_of(id)).then_some(place)
    }

    pub(super) fn endpoints(self, topic: &str, name: &str) -> Vec<Option<&'a Endpoint>> {
        let find =
            |entry: &'a TopicEntry| entry.topic.endpoints.iter().find(|endpoint| endpoint.name == name);
        self.versions(topic).into_iter().map(|version| version.and_then(find)).collect()
    }

    pub(super) fn views(self, place: &Place, query: &EventsQuery) -> Vec<EventsView> {
        self.states(place).map(|state| state.view(query)).collect()
    }

    /// Like [`Self::views`], newest first and on demand.
    pub(super) fn newest_views(self, place: &Place, query: &EventsQuery) -> impl Iterator<Item = EventsView> {
        self.states(place).rev().map(|state| state.view(query))
    }

    pub(crate) fn partitions(self, place: &Place) -> Vec<Option<PartitionView>> {
        let views = self.views(place, &EventsQuery::Partition { topic: place.name.clone() });
        let partition =
            |view| if let EventsView::Partition(partition) = view { Some(partition) } else { None };
        views.into_iter().map(partition).collect()
    }

    pub(super) fn groups(self, place: &Place, group: &str) -> Vec<Option<GroupView>> {
        let find = |partition: PartitionView| partition.groups.into_iter().find(|view| view.name == group);
        self.partitions(place).into_iter().map(|partition| partition.and_then(find)).collect()
    }

    /// Like [`Self::groups`], for all partitions of a topic.
    pub(super) fn groups_in_topic(self, topic: &str, group: &str) -> Vec<Option<GroupView>> {
        self.places(topic).iter().flat_map(|place| self.groups(place, group)).collect()
    }

    pub(super) fn scheduled(self, place: &Place) -> Vec<Vec<ScheduledView>> {
        let views = self.views(place, &EventsQuery::Scheduled { topic: place.name.clone(), after: None });
        let rows = |view| if let EventsView::Scheduled(rows) = view { rows } else { Vec::new() };
        views.into_iter().map(rows).collect()
    }

    /// Returns the names of the events that users have scheduled in a topic. Occurrences are left out.
    pub(crate) fn scheduled_names(self, topic: &str) -> Vec<EventName> {
        let mut names = Vec::new();
        for place in self.places(topic) {
            for row in self.scheduled(&place).into_iter().flatten() {
                if let Some(Content::Event(event)) = self.logs.content(place.group, row.stored)
                    && !event.name.message_id.contains('@')
                {
                    names.push(event.name);
                }
            }
        }
        names
    }

    /// Returns the names of a topic's retained events.
    pub(crate) fn retained_names(self, topic: &str) -> Vec<EventName> {
        let mut names = Vec::new();
        for place in self.places(topic) {
            for (row, _) in self.kept(&place, "").into_iter().flatten() {
                if let Some(Content::Event(event)) = self.logs.content(place.group, row.stored) {
                    names.push(event.name);
                }
            }
        }
        names
    }

    /// Returns the limits that a consumer group has now. They are `None` until the first are set.
    pub(super) fn limits(self, place: &Place, group: &str) -> Option<GroupLimits> {
        self.versions_of_limits(place, group).pop()?
    }

    pub(super) fn versions_of_limits(self, place: &Place, group: &str) -> Vec<Option<GroupLimits>> {
        let find = |view| {
            let EventsView::Limits(groups) = view else { return None };
            groups.into_iter().find(|(name, _)| name == group).map(|(_, limits)| limits)
        };
        self.views(place, &EventsQuery::Limits(place.name.clone())).into_iter().map(find).collect()
    }

    /// Returns every version of a partition's schedules, whatever their roles.
    pub(super) fn views_of_schedules(self, place: &Place) -> Vec<RecurringView> {
        self.schedules_with(place, |_| true).concat()
    }

    /// Returns the retained events, with their statuses in `group` unless that is empty.
    pub(super) fn kept(self, place: &Place, group: &str) -> Vec<Vec<(KeptView, Statuses)>> {
        let query =
            EventsQuery::Kept { topic: place.name.clone(), group: group.to_owned(), from: KeptFrom::Seq(0) };
        let rows = |view| match view {
            EventsView::Kept { rows, statuses, .. } => rows.into_iter().zip(statuses).collect(),
            _ => Vec::new(),
        };
        self.views(place, &query).into_iter().map(rows).collect()
    }

    /// Returns the last known row of the event at a position of the ready sequence.
    pub(super) fn kept_at(self, place: &Place, seq: u64) -> Option<KeptView> {
        let query =
            EventsQuery::Kept { topic: place.name.clone(), group: String::new(), from: KeptFrom::Seq(seq) };
        self.views(place, &query).into_iter().rev().find_map(|view| match view {
            EventsView::Kept { rows, .. } => rows.into_iter().next().filter(|row| row.seq == seq),
            _ => None,
        })
    }

    pub(crate) fn dead(self, place: &Place, group: &str) -> Vec<Vec<DeadView>> {
        let query = EventsQuery::Dead { topic: place.name.clone(), group: group.to_owned(), from: 0 };
        let rows = |view| if let EventsView::Dead(rows) = view { rows } else { Vec::new() };
        self.views(place, &query).into_iter().map(rows).collect()
    }

    /// Returns the schedules that run in a partition.
    pub(super) fn schedules(self, place: &Place) -> Vec<Vec<RecurringView>> {
        self.schedules_with(place, ScheduleRole::runs)
    }

    /// Like [`Self::schedules`], with those that have stopped for a move and still define their schedule.
    pub(super) fn defining_schedules(self, place: &Place) -> Vec<Vec<RecurringView>> {
        self.schedules_with(place, |role| {
            ScheduleRole::runs(role) || matches!(role, Some(ScheduleRole::Leaving { .. }))
        })
    }

    fn schedules_with(
        self,
        place: &Place,
        is_wanted: fn(Option<ScheduleRole>) -> bool,
    ) -> Vec<Vec<RecurringView>> {
        let wanted = |mut view: RecurringView| {
            let role = match self.logs.content(place.group, view.made) {
                Some(Content::Event(template)) => template.fields.and_then(|fields| fields.schedule_role),
                _ => None,
            };
            if let Some(ScheduleRole::Leaving { is_paused, .. }) = role {
                view.is_paused = is_paused;
            }
            is_wanted(role).then_some(view)
        };
        let rows = |view| match view {
            EventsView::Recurring(rows) => rows.into_iter().filter_map(wanted).collect(),
            _ => Vec::new(),
        };
        self.views(place, &EventsQuery::Recurring { topic: place.name.clone() })
            .into_iter()
            .map(rows)
            .collect()
    }

    pub(super) fn named(self, place: &Place, event: &EventName) -> Vec<NamedEvents> {
        let views =
            self.views(place, &EventsQuery::Named { topic: place.name.clone(), event: event.clone() });
        let named = |view| match view {
            EventsView::Named(named) => named,
            _ => NamedEvents::default(),
        };
        views.into_iter().map(named).collect()
    }

    /// Returns the events of a name that have satisfied `is_wanted` all the time.
    pub(super) fn lasting_events(
        self,
        topic: &str,
        event: &EventName,
        is_wanted: fn(EventStatus) -> bool,
    ) -> Vec<(Place, FateReport)> {
        let mut lasting = Vec::new();
        for place in self.lasting_places(topic) {
            let versions = self.named(&place, event);
            for report in &versions[0].events {
                let is_it = |other: &FateReport| {
                    other.view.offset == report.view.offset && is_wanted(other.statuses.event)
                };
                if versions.iter().all(|version| version.events.iter().any(is_it)) {
                    lasting.push((place.clone(), report.clone()));
                }
            }
        }
        lasting
    }

    /// Reads a partition as a Kafka log.
    pub(crate) fn pages(self, place: &Place) -> Vec<StablePage> {
        let log = LogId { topic: place.name.clone(), id: number_of(place.id) };
        let reads = vec![LogRead { log, from: 0, since_ms: None, bytes_max: u32::MAX }];
        let page = |view| match view {
            EventsView::Logs(mut pages) => pages.pop().unwrap_or_default(),
            _ => StablePage::default(),
        };
        self.views(place, &EventsQuery::Logs { reads, bytes_max: u32::MAX }).into_iter().map(page).collect()
    }

    /// Asks the coordinator. A refusal is `None`.
    pub(super) fn coordinator(self, query: &CoordinatorQuery) -> Vec<Option<CoordinatorAnswer>> {
        let states = self.logs.states(self.logs.catalog_group, self.since).into_iter();
        states.map(|state| ask(state, BuiltinQuery::coordinator(query)).coordinator()?.ok()).collect()
    }

    /// Returns all pages of the prepared transactions, for each state of the catalog.
    pub(super) fn prepared(self) -> Vec<Vec<PreparedTransaction>> {
        let all_pages = |state| {
            let mut rows: Vec<PreparedTransaction> = Vec::new();
            loop {
                let query = CoordinatorQuery::PreparedAfter(rows.last().map_or(0, |last| last.number));
                match ask(state, BuiltinQuery::coordinator(&query)).coordinator() {
                    Some(Ok(CoordinatorAnswer::Prepared(page))) if !page.is_empty() => rows.extend(page),
                    _ => return rows,
                }
            }
        };
        self.logs.states(self.logs.catalog_group, self.since).into_iter().map(all_pages).collect()
    }

    pub(super) fn kafka_groups(self, group: &str) -> Vec<Option<KafkaGroup>> {
        let view = |answer| if let Some(CoordinatorAnswer::Group(view)) = answer { Some(view) } else { None };
        self.coordinator(&CoordinatorQuery::Group(group.to_owned())).into_iter().map(view).collect()
    }

    pub(super) fn transactions(self, key: TransactionKey) -> Vec<Option<TransactionView>> {
        let view =
            |answer| if let Some(CoordinatorAnswer::Transaction(view)) = answer { Some(view) } else { None };
        self.coordinator(&CoordinatorQuery::Transaction(key)).into_iter().map(view).collect()
    }

    /// A group that has no entry yet is empty.
    fn states(self, place: &Place) -> impl DoubleEndedIterator<Item = &'a EventsState> + use<'a> {
        let mut states: Vec<&EventsState> = Vec::new();
        for state in self.logs.states(place.group, self.since) {
            let BuiltinState::Events(state) = state else {
                unreachable!("a partition is in a group of events")
            };
            states.push(state);
        }
        if states.is_empty() {
            states.push(&self.logs.empty);
        }
        states.into_iter()
    }
}
