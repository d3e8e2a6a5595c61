//! The causes of new events: publishes, replacements, restores and forwards.

use chronon_broker::api::{BackupRecord, IfKnown, Request};
use chronon_core::types::Nanos;
use chronon_db::catalog::TOPIC_SCHEME;
use chronon_db::events::{
    Carried, Due, EventName, EventState, EventsQuery, EventsView, Expires, Forwarded, Holder, NewEvent,
    Published, Source,
};

use super::super::intents::own_meta;
use super::super::jobs::without_singleton;
use super::super::logs::{Content, Place, number_of};
use super::super::window::Window;
use super::Effects;

impl Effects<'_> {
    pub(super) fn published(&mut self, place: &Place, event: &NewEvent, result: &Published) {
        self.note_verdict(place, event, result);
        let Published::Accepted { offset, .. } = result else { return };
        self.check_options(event);
        let is_caused = self.intents.charge(&place.topic, event).is_some()
            || self.is_triggered(place, event)
            || self.is_notice(place, event);
        self.require_by("PublishOnce", is_caused, || {
            format!("partition {} has accepted {event:?}", place.id)
        });
        if self.is_triggered(place, event) {
            self.note_triggered(place, event);
        }
        self.check_no_other_owner(place, event, *offset);
        self.check_route(place, event);
    }

    pub(super) fn replaced(&mut self, place: &Place, event: &NewEvent, rearms: bool, result: &Published) {
        self.note_verdict(place, event, result);
        if !matches!(result, Published::Accepted { .. }) {
            return;
        }
        self.check_options(event);
        let is_caused = match self.intents.charge(&place.topic, event) {
            Some((_, Request::ReplaceEvent(call))) => call.rearms == rearms,
            Some((_, Request::ScheduleWebhook(call))) => call.if_known == IfKnown::Replace { rearms },
            _ => false,
        };
        self.require(is_caused, || format!("partition {} has accepted the replacement {event:?}", place.id));
    }

    pub(super) fn restored(&mut self, place: &Place, event: &NewEvent, result: &Published) {
        self.note_copy(place, event, result);
        let job = self.job_of(event).cloned();
        let is_record = |record: &BackupRecord| {
            let BackupRecord::Event(saved) = record else { return false };
            saved.topic == place.topic
                && saved.event.payload == event.payload
                && saved.event.name == event.name
                && saved.event.ordering_key == event.ordering_key
                && saved.event.job() == job.as_ref()
                && own_meta(&saved.event.meta) == own_meta(&event.meta)
        };
        let is_restored = |request: &Request| matches!(request, Request::Restore(call) if call.records.iter().any(is_record));
        if event.name.message_id.contains('@') && self.intents.any(is_restored) {
            self.note_occurrence(place, event, result);
        }
        if matches!(result, Published::KeyMoved | Published::Refused(_)) && self.intents.any(is_restored) {
            self.check_made_room(place, event);
        }
        // An occurrence passes the fence of a split in this command.
        let is_caused = self.intents.any(is_restored) || self.is_triggered(place, event);
        self.require(is_caused, || format!("partition {} has restored {event:?}", place.id));
    }

    pub(super) fn forwarded(
        &mut self,
        place: &Place,
        source: &Source,
        events: &[Forwarded],
        results: &[Option<Published>],
    ) {
        let logs = self.window.logs;
        let origin = logs.place(source.partition as i32).expect("the source is a partition");
        let target = format!("{TOPIC_SCHEME}{}", place.topic);
        let versions = logs.all_versions(&origin.topic);
        let mut endpoints = versions.iter().flat_map(|entry| &entry.topic.endpoints);
        let is_caused =
            endpoints.any(|endpoint| endpoint.group() == source.group && endpoint.target == target);
        self.require(is_caused, || format!("{source:?} has forwarded to topic {}", place.topic));

        for (Forwarded { grant, event }, result) in events.iter().zip(results) {
            self.note_arrival(place, (origin.id, source.group.clone(), grant.seq), result.as_ref());
            let Some(result) = result else { continue };
            self.note_verdict(place, event, result);
            let present = Window::present(logs);
            // The source no longer has an event that a late attempt forwards.
            let row = present.steady_place(origin.id).and_then(|_| present.kept_at(&origin, grant.seq));
            let Some(content) = row.and_then(|row| logs.content(origin.group, row.stored)) else { continue };
            let is_copy = match &content {
                Content::Event(original) => {
                    original.payload == event.payload
                        && event.name.message_id.ends_with(&format!(":{}", original.name.message_id))
                        && original.name.partition_key == event.name.partition_key
                        && original.ordering_key == event.ordering_key
                        && without_singleton(original.job()).as_ref() == self.job_of(event)
                        && own_meta(&original.meta) == own_meta(&event.meta)
                }
                Content::Record(value) => value == event.payload.as_slice(),
            };
            self.require(is_copy, || format!("a forward of {source:?} has changed its event to {event:?}"));
        }
    }

    /// Records the answer to a forward. With `None`, the target says that it has had the event.
    fn note_arrival(&mut self, place: &Place, forward: (i32, String, u64), result: Option<&Published>) {
        let is_rewound = self.ledger.is_rewound(forward.0, &forward.1);
        let has_arrived = match result {
            Some(Published::KeyMoved | Published::Refused(_)) => false,
            Some(_) => true,
            None => is_rewound,
        };
        if !has_arrived {
            return;
        }
        let targets = self.ledger.forwarded.entry(forward.clone()).or_default();
        if matches!(result, Some(Published::Accepted { .. })) {
            let target = number_of(place.id);
            self.findings.check("ForwardArrivesOnce", is_rewound || !targets.contains(&target), || {
                format!("expected the event {forward:?} once in {}, but it has arrived again", place.topic)
            });
            targets.push(target);
        }
    }

    /// Checks that compaction copies events as they were accepted.
    pub(super) fn carried(&mut self, place: &Place, events: &[Carried]) {
        for Carried { event, .. } in
            events.iter().filter(|row| !matches!(row.holder, Holder::Recurring { .. }))
        {
            let payload = event.payload.as_slice();
            let job = self.job_of(event).cloned();
            let is_same = self.ledger.has_accepted(&place.topic, payload, |copy| {
                copy.name == event.name
                    && copy.ordering_key == event.ordering_key
                    && copy.meta == event.meta
                    && copy.expires == event.expires
                    && self.ledger.options[payload].contains(&job)
            });
            self.findings.check("CompactionKeeps", is_same, || {
                format!(
                    "expected compaction to copy an event of {}, but it has written {event:?}",
                    place.topic
                )
            });
        }
    }

    pub(super) fn is_cancel_asked(&self, place: &Place, event: &EventName) -> bool {
        self.intents.any(|request| match request {
            Request::CancelEvents(call) => call.topic == place.topic && call.event == *event,
            Request::CancelUnfinished(call) => call.topic == place.topic && call.event == *event,
            _ => false,
        })
    }

    pub(super) fn is_reschedule_asked(&self, place: &Place, event: &EventName, due: Due) -> bool {
        self.intents.any(|request| {
            let Request::RescheduleEvents(call) = request else { return false };
            call.topic == place.topic && call.event == *event && call.due == due
        })
    }

    /// Checks that a reschedule moves the expiry only if the publisher gave a time to live.
    pub(super) fn check_time_to_live(&mut self, place: &Place, offset: u64, ttl_ms: Option<u64>) {
        let row = self.window.scheduled(place).into_iter().flatten().find(|row| row.offset == offset);
        let content = row.and_then(|row| self.window.logs.content(place.group, row.stored));
        let Some(Content::Event(event)) = content else { return };
        let given = if let Some(Expires::After(ttl_ms)) = event.expires { Some(ttl_ms) } else { None };
        self.require(ttl_ms == given, || {
            format!("a reschedule has given the time to live {ttl_ms:?} to {event:?}")
        });
    }

    pub(super) fn note_verdict(&mut self, place: &Place, event: &NewEvent, result: &Published) {
        if matches!(result, Published::Accepted { .. }) {
            let content =
                (place.topic.clone(), event.name.message_id.clone(), event.payload.as_slice().to_vec());
            *self.ledger.originals.entry(content).or_default() += 1;
        }
        self.note_copy(place, event, result);
    }

    fn note_copy(&mut self, place: &Place, event: &NewEvent, result: &Published) {
        let payload = event.payload.as_slice().to_vec();
        if matches!(result, Published::Accepted { .. }) {
            let job = self.job_of(event).cloned();
            self.ledger.options.entry(payload.clone()).or_default().push(job);
            let copies = self.ledger.events.entry(payload.clone()).or_default();
            copies.push((place.topic.clone(), Some(event.clone())));
        }
        self.ledger.verdicts.entry(payload).or_default().push((place.id, result.clone()));
    }

    /// Checks that a restore has at least tried to lift the backup's own limit for an event that exceeds it.
    fn check_made_room(&mut self, place: &Place, event: &NewEvent) {
        let versions = self.window.logs.all_versions(&place.topic);
        let own = versions.iter().filter(|entry| entry.topic.number == number_of(place.id));
        let mut limits: Vec<u32> = own.map(|entry| entry.topic.config.payload_bytes_max).collect();
        limits.dedup();
        // The first limit is that of the creation.
        let [_, limit] = limits[..] else { return };
        let sets_it = |record: &BackupRecord| matches!(record, BackupRecord::Limits(saved) if saved.topic == place.topic && saved.payload_bytes_max == Some(limit));
        let is_of_backup = self
            .intents
            .any(|request| matches!(request, Request::Restore(call) if call.records.iter().any(sets_it)));
        self.findings.check("RestoreEqualsBackup", !is_of_backup || event.payload.as_slice().len() <= limit as usize, || {
            format!("expected a restore to make room for {event:?}, but the backup's limit of {limit} bytes refused it")
        });
    }

    /// Returns the key that chooses an event's partition.
    fn routing_key(&self, event: &NewEvent) -> String {
        let flow = self.job_of(event).map_or("", |job| &job.flow);
        let keys = [&event.ordering_key, &event.name.partition_key, flow];
        keys.into_iter().find(|key| !key.is_empty()).unwrap_or(&event.name.message_id).to_owned()
    }

    /// Checks that the events of one key share a partition.
    fn check_route(&mut self, place: &Place, event: &NewEvent) {
        let entry = self.window.logs.catalog().topic(&place.topic);
        let is_unsplit = entry.is_some_and(|entry| {
            entry.topic.number == number_of(place.id)
                && entry.layout.splits.is_empty()
                && entry.layout.pending.is_empty()
        });
        if !is_unsplit || event.name.message_id.contains('@') {
            return;
        }
        let key = self.routing_key(event);
        let first = *self.ledger.routes.entry((number_of(place.id), key.clone())).or_insert(place.id);
        self.findings.check("KeyPlacement", first == place.id, || {
            format!(
                "expected the events of key {key:?} in partition {first}, but partition {} has accepted one",
                place.id
            )
        });
    }

    /// Checks that no other partition remembers an event of the same name and key, as the parent of a split
    /// may. Each partition checks only its own ids.
    fn check_no_other_owner(&mut self, place: &Place, event: &NewEvent, offset: u64) {
        // Occurrences stay in the partition of their schedule.
        if event.allow_duplicate || event.name.message_id.contains('@') {
            return;
        }
        let key = (number_of(place.id), event.name.clone(), self.routing_key(event));
        let former = self.ledger.owners.insert(key, (place.id, offset));
        let Some((former_id, former_offset)) = former.filter(|(id, _)| *id != place.id) else { return };
        let present = Window::present(self.window.logs);
        let Some(former) = present.steady_place(former_id) else { return };
        let query = EventsQuery::Event { topic: former.name.clone(), event: event.name.clone() };
        let EventsView::Event(Some(view)) = &present.views(&former, &query)[0] else { return };
        // A partition lists an id for a while after a short window has ended.
        let versions = self.window.logs.all_versions(&place.topic);
        let has_long_window =
            versions.iter().all(|entry| entry.topic.config.dedup_window > Nanos::from_secs(3600));
        let is_remembered =
            view.offset == former_offset && (has_long_window || view.state == EventState::Scheduled);
        self.findings.check("DedupHolds", !is_remembered, || {
            format!(
                "expected {:?} to be a duplicate of the event that partition {former_id} has, but partition {} \
                 has accepted it",
                event.name, place.id
            )
        });
    }
}
