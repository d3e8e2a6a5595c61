//! Judges the settings of topics, consumer groups, endpoints and schedules in backups and restores
//! (`RestoreEqualsBackup`). `history/cuts.rs` judges the events of a backup.

use chronon_broker::api::{BackupRecord, KafkaRecord, Restore, RestoreProgress};
use chronon_core::collections::sorted::SortedSet;
use chronon_db::catalog::TopicEntry;
use chronon_db::events::{DeliveryState, GroupLimits, Published};

use super::super::logs::{Place, number_of};
use super::super::refusals::has_options;
use super::super::settings::{has_endpoint_settings, has_limits};
use super::super::window::Window;
use super::Judge;

/// A part of a topic that a backup must mention.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Part {
    Limits,
    Pause,
    KafkaSettings,
    Group(String),
    PausedGroup(String),
    GroupLimits(String),
    Endpoint(String),
    Schedule(String),
    PausedSchedule(String),
}

impl Judge<'_> {
    /// Checks that a backup has each setting that has lasted throughout its call, and only such as have existed.
    pub(super) fn saved_settings(&mut self) {
        let records = self.call.backup_records();
        for record in records.clone() {
            let BackupRecord::Topic { topic, .. } = record else { continue };
            let Some(entry) = self.window.steady(topic) else { continue };
            let own = records
                .clone()
                .filter_map(|record| Some((part_of(record).filter(|(name, _)| *name == topic)?.1, record)));
            let mut missing = lasting_parts(self.window, entry);
            for (part, record) in own {
                missing.remove(&part);
                let has_existed =
                    self.window.places(topic).iter().any(|place| holds(self.window, place, record));
                self.findings.check("RestoreEqualsBackup", has_existed, || {
                    format!(
                        "expected a backup to have settings from the time of its call, but it has {record:?}"
                    )
                });
            }
            self.findings.check("RestoreEqualsBackup", missing.is_empty(), || {
                format!("expected a backup to have all settings of topic {topic}, but it lacks {missing:?}")
            });
        }
    }

    /// Checks a restore that has had its topic to itself.
    pub(super) fn restored_settings(&mut self, call: &Restore, progress: &RestoreProgress) {
        let warning = progress.warning().unwrap_or_default();
        let window = self.window;
        let mut partition_count = 0;
        for record in &call.records {
            match record {
                BackupRecord::Topic { partitions, .. } => partition_count = *partitions,
                BackupRecord::Split { .. } => partition_count += 1,
                _ => {}
            }
            let Some((topic, part)) = part_of(record) else { continue };
            let places = window.places(topic);
            let is_restored = match part {
                // A schedule is in one partition, and may have ended since.
                Part::Schedule(_) | Part::PausedSchedule(_) => {
                    places.iter().any(|place| holds(window, place, record)) || may_have_ended(call)
                }
                _ => places.iter().all(|place| holds(window, place, record)),
            };
            let is_whole = places.len() == partition_count as usize || warning.contains("fewer partitions");
            self.findings.check("RestoreEqualsBackup", is_restored && is_whole, || {
                format!("expected a restore to give {partition_count} partitions and {record:?}, but it has not, in {places:?}")
            });
        }
        self.restored_events(call, progress);
    }

    /// Checks that each event has arrived once, and that no consumer group gets again what it has finished.
    fn restored_events(&mut self, call: &Restore, progress: &RestoreProgress) {
        let saved_events = || {
            call.records
                .iter()
                .filter_map(|record| if let BackupRecord::Event(saved) = record { Some(saved) } else { None })
        };
        let present = Window::present(self.window.logs);
        for saved in saved_events().filter(|saved| !saved.event.name.message_id.contains('@')) {
            let Some(entry) = self.window.logs.catalog().topic(&saved.topic) else { continue };
            let verdicts = self.ledger.verdicts.get(saved.event.payload.as_slice()).into_iter().flatten();
            let copies = Vec::from_iter(verdicts.filter_map(|(id, verdict)| match verdict {
                Published::Accepted { offset, .. } if number_of(*id) == entry.topic.number => {
                    Some((*id, *offset))
                }
                _ => None,
            }));
            let count = saved_events().filter(|other| other.event.payload == saved.event.payload).count();
            self.findings.check(
                "RestoreEqualsBackup",
                copies.len() <= count || is_target(present, &saved.topic),
                || format!("expected a restore to store {saved:?} once, but it is at {copies:?}"),
            );
            if count != 1 {
                continue;
            }
            let [(id, offset)] = &copies[..] else { continue };
            let Some(place) = self.window.logs.place(*id) else { continue };
            for (ending, _) in &saved.endings {
                let row = present
                    .kept(&place, &ending.group)
                    .remove(0)
                    .into_iter()
                    .find(|(row, _)| row.offset == *offset);
                let state = row.and_then(|(row, _)| row.delivery);
                let is_open =
                    matches!(state, Some(DeliveryState::Buffered | DeliveryState::Processing { .. }));
                self.findings.check("RestoreEqualsBackup", !is_open || is_target(present, &saved.topic), || {
                    format!("expected a restore to keep {ending:?} of {saved:?}, but its delivery is {state:?}")
                });
            }
        }
        let owed = saved_events()
            .filter(|saved| saved.planned_by.is_empty() && !saved.event.name.message_id.contains('@'))
            .count();
        let topic_count =
            call.records.iter().filter(|record| matches!(record, BackupRecord::Topic { .. })).count();
        let is_counted = progress.events + progress.expired >= owed as u64
            || saved_events().any(|saved| is_target(present, &saved.topic));
        self.expect(is_counted && progress.topics as usize == topic_count, || {
            format!("{topic_count} topics and at least {owed} events, not {progress:?}")
        });
    }
}

/// Returns the topic of a record that stands for a setting, and the setting.
fn part_of(record: &BackupRecord) -> Option<(&String, Part)> {
    Some(match record {
        BackupRecord::Limits(call) => (&call.topic, Part::Limits),
        BackupRecord::PausedTopic(call) => (&call.topic, Part::Pause),
        BackupRecord::Kafka(KafkaRecord::Settings { topic, .. }) => (topic, Part::KafkaSettings),
        BackupRecord::Group(call) => (&call.topic, Part::Group(call.group.clone())),
        BackupRecord::PausedGroup(call) => (&call.topic, Part::PausedGroup(call.group.clone())),
        BackupRecord::GroupLimits(call) => (&call.topic, Part::GroupLimits(call.group.clone())),
        BackupRecord::Endpoint(call) => (&call.topic, Part::Endpoint(call.name.clone())),
        BackupRecord::Schedule(call) => (&call.topic, Part::Schedule(call.name.clone())),
        BackupRecord::PausedSchedule(call) => (&call.topic, Part::PausedSchedule(call.name.clone())),
        _ => return None,
    })
}

/// Returns true if a partition, or its topic, has had the setting of a record at some time.
fn holds(window: Window<'_>, place: &Place, record: &BackupRecord) -> bool {
    let mut entries = window.versions(&place.topic).into_iter().flatten();
    let mut schedules = window.defining_schedules(place).into_iter().flatten();
    match record {
        BackupRecord::Limits(call) => entries.any(|entry| has_limits(&entry.topic.config, call)),
        BackupRecord::PausedTopic(_) => entries.any(|entry| entry.topic.config.is_paused),
        BackupRecord::Kafka(KafkaRecord::Settings { settings, .. }) => {
            entries.any(|entry| entry.layout.settings.clone().into_iter().eq(settings.iter().cloned()))
        }
        BackupRecord::Group(call) => window
            .groups(place, &call.group)
            .iter()
            .flatten()
            .any(|view| has_options(&view.options, &call.options)),
        BackupRecord::PausedGroup(call) => {
            window.groups(place, &call.group).iter().flatten().any(|view| view.is_paused)
        }
        BackupRecord::GroupLimits(call) => {
            window.versions_of_limits(place, &call.group).contains(&Some(call.limits.clone()))
        }
        BackupRecord::Endpoint(call) => window
            .endpoints(&call.topic, &call.name)
            .into_iter()
            .flatten()
            .any(|known| has_endpoint_settings(known, call)),
        BackupRecord::Schedule(call) => schedules.any(|view| {
            let template = window.logs.content(place.group, view.made);
            view.name == call.name
                && template.is_some_and(|template| template.payload() == call.event.payload.as_slice())
        }),
        BackupRecord::PausedSchedule(call) => schedules.any(|view| view.name == call.name && view.is_paused),
        _ => unreachable!("the record stands for a setting"),
    }
}

fn lasting_parts(window: Window<'_>, first: &TopicEntry) -> SortedSet<Part> {
    let entries = Vec::from_iter(window.versions(&first.name).into_iter().flatten());
    let mut parts = SortedSet::new();
    parts.insert(Part::Limits);
    parts.extend(entries.iter().all(|entry| entry.topic.config.is_paused).then_some(Part::Pause));
    parts
        .extend(entries.iter().all(|entry| !entry.layout.settings.is_empty()).then_some(Part::KafkaSettings));
    for name in first.topic.endpoints.iter().map(|endpoint| &endpoint.name) {
        parts.extend(
            (!window.endpoints(&first.name, name).contains(&None)).then(|| Part::Endpoint(name.clone())),
        );
    }
    for place in window.lasting_places(&first.name) {
        for name in window
            .partitions(&place)
            .remove(0)
            .into_iter()
            .flat_map(|view| view.groups)
            .map(|group| group.name)
        {
            let views = window.groups(&place, &name);
            let is_paused = views.iter().all(|view| view.as_ref().is_some_and(|view| view.is_paused));
            let versions = window.versions_of_limits(&place, &name);
            let is_limited = versions
                .iter()
                .all(|limits| limits.as_ref().is_some_and(|limits| *limits != GroupLimits::default()));
            parts.extend(is_paused.then(|| Part::PausedGroup(name.clone())));
            parts.extend(is_limited.then(|| Part::GroupLimits(name.clone())));
            parts.extend((!views.contains(&None)).then_some(Part::Group(name)));
        }
        let versions = window.schedules(&place);
        for schedule in &versions[0] {
            if versions.iter().all(|views| {
                views.iter().any(|view| view.made == schedule.made && view.is_paused == schedule.is_paused)
            }) {
                parts.insert(Part::Schedule(schedule.name.clone()));
                parts.extend(schedule.is_paused.then(|| Part::PausedSchedule(schedule.name.clone())));
            }
        }
    }
    parts
}

fn may_have_ended(call: &Restore) -> bool {
    call.records.iter().any(|record| {
        matches!(record, BackupRecord::Schedule(saved) if saved.event.fields.as_ref().is_some_and(|fields| fields.schedule_terms.is_some()))
    })
}

/// Returns true if an endpoint forwards to a topic, and so may bring it an event of its backup again.
fn is_target(present: Window<'_>, topic: &str) -> bool {
    let mut endpoints = present.logs.catalog().topics.values().flat_map(|entry| &entry.topic.endpoints);
    endpoints.any(|endpoint| endpoint.topic() == Some(topic))
}
