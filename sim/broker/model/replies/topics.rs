//! The replies about topics, partitions and endpoints.

use std::sync::Arc;

use chronon_broker::api::{
    AlterTopic, CreateTopic, DeleteTopic, DeletedCounts, DescribePartitions, DescribeTopics, EndpointState,
    KnownTopic, ListEndpoints, Partition, PauseTopic, RemoveEndpoint, Retained, RunRetention, Selected,
    SelectedState, SetEndpoint, SetFilteredEndpoint, SplitTopic, TopicSplit, TopicState,
};
use chronon_db::catalog::access::Action;
use chronon_db::catalog::{Endpoint, PARTITIONS_MAX};
use chronon_db::events::{EventsAnswer, PartitionView};

use super::super::logs::Place;
use super::super::rights::Viewer;
use super::super::settings::{has_endpoint_settings, has_limits};
use super::Judge;

impl Judge<'_> {
    pub(super) fn create_topic(&mut self, call: &CreateTopic, known: &KnownTopic) {
        self.known_topic(known);
        // A split may follow the creation, and precede the lookup for the reply.
        let versions = self.window.versions(&call.topic).into_iter().flatten();
        let same_topic = versions.filter(|entry| entry.topic.number == known.topic.number);
        let mut counts = Vec::from_iter(same_topic.map(|entry| entry.topic.partitions));
        counts.extend([0, known.topic.partitions, known.layout.original_count(known.topic.partitions)]);
        self.expect(known.name == call.topic && counts.contains(&call.partitions), || {
            format!("the topic with its partitions, not {known:?}")
        });
    }

    pub(super) fn list_topics(&mut self, topics: &[Arc<KnownTopic>]) {
        topics.iter().for_each(|known| self.known_topic(known));
        self.listed_topics(&topics.iter().map(|known| &known.name).collect::<Vec<_>>(), Viewer::sees);
    }

    pub(super) fn describe_topics(&mut self, call: &DescribeTopics, states: &[TopicState]) {
        let names: Vec<&String> = states.iter().map(|state| &state.topic.name).collect();
        match &call.topic {
            Some(name) => self.expect(names == [name], || format!("one topic, not {names:?}")),
            None => self.listed_topics(&names, Viewer::sees),
        }
        for state in states {
            self.known_topic(&state.topic);
            let positions = state.partitions.iter().map(|row| row.partition.position());
            self.expect(positions.eq(0..state.topic.topic.partitions), || "every partition".to_owned());
            for row in &state.partitions {
                let Some(place) = self.place_of(&row.partition) else { continue };
                let mut views = self.window.partitions(&place).into_iter();
                let is_shown = views.any(|view| {
                    self.some_viewer(|viewer| shown_to(viewer, &place, view.clone()) == row.view)
                });
                self.expect(is_shown, || format!("a state of partition {}, not {:?}", place.id, row.view));
            }
        }
    }

    pub(super) fn alter_topic(&mut self, call: &AlterTopic, known: &KnownTopic) {
        self.configured("ReplyTrue", known, has_limits(&known.topic.config, call));
    }

    pub(super) fn pause_topic(&mut self, call: &PauseTopic, known: &KnownTopic) {
        self.configured("TopicPauseHolds", known, known.topic.config.is_paused == call.pauses);
    }

    pub(super) fn delete_topic(&mut self, call: &DeleteTopic, counts: DeletedCounts) {
        let entries: Vec<_> = self.window.catalogs().map(|catalog| catalog.topics.get(&call.topic)).collect();
        let numbers: Vec<_> = entries.iter().map(|entry| entry.map(|entry| entry.topic.number)).collect();
        let is_freed = numbers.windows(2).any(|pair| pair[0].is_some() && pair[0] != pair[1]);
        self.expect(is_freed, || "the topic to be gone".to_owned());

        let mut places: Vec<Place> =
            entries.iter().flatten().flat_map(|entry| self.window.logs.places(entry)).collect();
        places.dedup();
        let mut closed = DeletedCounts::default();
        for act in places.iter().flat_map(|place| self.acts(place)) {
            if let EventsAnswer::Closed { scheduled, ready, dead } = act.answer {
                closed.scheduled += scheduled;
                closed.ready += ready;
                closed.dead += dead;
            }
        }
        // The controller may close some partitions first.
        let is_part = counts.scheduled <= closed.scheduled
            && counts.ready <= closed.ready
            && counts.dead <= closed.dead;
        self.expect(is_part, || format!("at most {closed:?}, not {counts:?}"));
    }

    pub(super) fn split_topic(&mut self, call: &SplitTopic, split: &TopicSplit) {
        self.known_topic(&split.topic);
        let mut versions = self.window.versions(&call.topic).into_iter().flatten();
        let was_unmarked = versions.any(|entry| entry.restore.is_none());
        self.expect(was_unmarked, || "a refusal, because the topic is being restored".to_owned());
        let position = |id: &i32| id.unsigned_abs() % PARTITIONS_MAX;
        let is_done = |(parent, child): &(i32, i32)| {
            split.topic.layout.splits.iter().any(|done| {
                (done.parent, done.child, done.half.moves_keys)
                    == (position(parent), position(child), call.moves_keys)
            })
        };
        let is_split = |id| split.splits.iter().any(|(parent, _)| position(parent) == position(id));
        self.expect(split.splits.iter().all(is_done) && call.partition_ids.iter().all(is_split), || {
            format!("finished splits of the named partitions, not {split:?}")
        });
    }

    pub(super) fn selected(&mut self, id: i32, selected: &Selected) {
        let group = self.window.logs.place(id).map(|place| place.group);
        let ids: Vec<i32> = selected.partitions.iter().map(|partition| partition.id).collect();
        self.expect(selected.id == id && Some(selected.group) == group && ids == [id], || {
            format!("partition {id} in group {group:?}, not {selected:?}")
        });
    }

    pub(super) fn describe_partitions(&mut self, call: &DescribePartitions, states: &[SelectedState]) {
        let is_listed = |place: &Place| states.iter().any(|state| state.selected.id == place.id);
        let topics = self.window.logs.catalog().topics.keys();
        let window = self.window;
        for place in topics.flat_map(|name| window.lasting_places(name)) {
            let is_asked = match call {
                DescribePartitions::Id(id) => place.id == *id,
                DescribePartitions::Topic(name) => place.topic == *name,
                DescribePartitions::All => true,
            };
            let is_right = if is_listed(&place) {
                is_asked && self.some_viewer(|viewer| viewer.sees(&place.topic))
            } else {
                !is_asked || !self.all_viewers(|viewer| viewer.sees(&place.topic))
            };
            self.expect(is_right, || {
                format!("partition {} exactly if it is asked for and visible", place.id)
            });
        }
        for state in states {
            self.selected(state.selected.id, &state.selected);
            let Some(place) = self.window.steady_place(state.selected.id) else { continue };
            let counts = (state.scheduled, state.ready, state.next_offset);
            let counts_of = |view: Option<PartitionView>| {
                view.map(|view| (view.scheduled, view.ready, view.next_offset)).unwrap_or_default()
            };
            let is_true = self.window.partitions(&place).into_iter().any(|view| counts_of(view) == counts);
            self.expect(is_true, || format!("the counts of partition {}, not {counts:?}", place.id));
        }
    }

    pub(super) fn run_retention(&mut self, call: &RunRetention, retained: Retained) {
        let place = self.window.logs.place(call.partition_id).expect("the partition has existed");
        let answer = EventsAnswer::Retained { events: retained.events, bytes: retained.bytes };
        let is_logged = self.acts(&place).any(|act| act.answer == answer);
        self.expect(is_logged, || format!("the result in the log, not {retained:?}"));
    }

    pub(super) fn set_endpoint(&mut self, call: &SetEndpoint, endpoint: &Endpoint) {
        let is_stored = self.outcome().endpoints(&call.topic, &call.name).contains(&Some(endpoint));
        self.expect(has_endpoint_settings(endpoint, call), || {
            format!("the given settings, not {endpoint:?}")
        });
        self.expect_in_catalog(is_stored, || format!("the stored endpoint, not {endpoint:?}"));
        for place in self.window.lasting_places(&call.topic) {
            let has_group = self.window.groups(&place, &endpoint.group()).iter().any(Option::is_some);
            self.expect(has_group || self.acts(&place).next().is_some(), || {
                format!("the endpoint's group in partition {}", place.id)
            });
        }
    }

    pub(super) fn set_filtered_endpoint(&mut self, call: &SetFilteredEndpoint, endpoint: &Endpoint) {
        self.set_endpoint(&call.endpoint, endpoint);
        for place in self.window.lasting_places(&call.endpoint.topic) {
            let groups = self.window.groups(&place, &endpoint.group());
            let has_filter = groups.iter().flatten().any(|view| view.options.filter == call.filter);
            self.expect(has_filter || groups.last() == Some(&None), || {
                format!("the filter in partition {}", place.id)
            });
        }
    }

    pub(super) fn remove_endpoint(&mut self, call: &RemoveEndpoint) {
        let is_removed = self.outcome().endpoints(&call.topic, &call.name).contains(&None);
        self.expect_in_catalog(is_removed, || "the endpoint to be gone".to_owned());
    }

    pub(super) fn list_endpoints(&mut self, call: &ListEndpoints, states: &[EndpointState]) {
        let manages = |viewer: &Viewer, topic: &str| viewer.may(Action::Manage, topic, None);
        let is_asked = |topic: &String| call.topic.as_ref().is_none_or(|asked| asked == topic);
        for state in states {
            let is_true = is_asked(&state.topic)
                && self.window.endpoints(&state.topic, &state.endpoint.name).contains(&Some(&state.endpoint))
                && self.some_viewer(|viewer| manages(viewer, &state.topic));
            self.expect(is_true, || format!("only stored endpoints that the caller manages, not {state:?}"));
        }
        for (topic, entry) in self.window.logs.catalog().topics.iter().filter(|(topic, _)| is_asked(topic)) {
            for name in entry.topic.endpoints.iter().map(|endpoint| &endpoint.name) {
                let is_owed = !self.window.endpoints(topic, name).contains(&None)
                    && self.all_viewers(|viewer| manages(viewer, topic));
                let is_listed =
                    states.iter().any(|state| state.topic == *topic && state.endpoint.name == *name);
                self.expect(is_listed || !is_owed, || format!("endpoint {name} of {topic}"));
            }
        }
    }

    /// Checks that a listing has each topic that `is_visible` to its caller, once and in order.
    pub(super) fn listed_topics(&mut self, names: &[&String], is_visible: fn(&Viewer, &str) -> bool) {
        self.expect(names.is_sorted_by(|name, next| name < next), || {
            format!("an order by name, not {names:?}")
        });
        for name in names {
            let is_allowed = self.some_viewer(|viewer| is_visible(viewer, name));
            self.expect(is_allowed, || format!("topic {name} to be hidden from the caller"));
        }
        for name in self.window.logs.catalog().topics.keys() {
            let is_owed =
                self.window.steady(name).is_some() && self.all_viewers(|viewer| is_visible(viewer, name));
            self.expect(!is_owed || names.contains(&name), || format!("topic {name} among {names:?}"));
        }
    }

    pub(super) fn known_topic(&mut self, known: &KnownTopic) {
        let mut entries = self.window.catalogs().filter_map(|catalog| catalog.topics.get(&known.name));
        let is_true = entries.any(|entry| entry.topic == known.topic && entry.layout == known.layout);
        self.expect_in_catalog(is_true, || {
            format!("a version of the topic from the time of the call, not {known:?}")
        });
    }

    /// Checks a partition in a reply. Returns it, unless its topic has come or gone during the call.
    pub(super) fn place_of(&mut self, partition: &Partition) -> Option<Place> {
        let place = self.window.logs.place(partition.id);
        let is_true =
            place.is_some_and(|place| place.group == partition.group && place.topic == partition.topic.name);
        self.expect_by(
            "RouteStable",
            is_true && partition.shown_id == self.window.logs.shown_id(partition.id),
            || format!("a partition, not {partition:?}"),
        );
        self.window.steady_place(partition.id)
    }

    /// Checks that the topic in a reply has the change, and that each partition has that version or a later one.
    fn configured(&mut self, invariant: &'static str, known: &KnownTopic, has_change: bool) {
        self.known_topic(known);
        self.expect(has_change, || format!("the change in {:?}", known.topic.config));
        let mut versions = self.outcome().versions(&known.name).into_iter().flatten();
        let is_kept = versions.any(|entry| entry.topic.config == known.topic.config);
        self.expect_in_catalog(is_kept, || format!("the topic to keep {:?}", known.topic.config));
        for place in self.window.lasting_places(&known.name) {
            let revision = self.window.partitions(&place).pop().flatten().map(|view| view.config.revision);
            self.expect_by(invariant, revision >= Some(known.topic.config.revision), || {
                format!("the change in partition {}", place.id)
            });
        }
    }
}

fn shown_to(viewer: &Viewer, place: &Place, view: Option<PartitionView>) -> Option<PartitionView> {
    let mut view = view?;
    view.groups.retain(|group| viewer.sees_group(&place.topic, &group.name));
    Some(view)
}
