//! The calls that may still change something: those that are open, and those whose outcome is unknown.

use chronon_broker::api::{
    BackupRecord, CallId, ConfigureLog, CreateTopic, KafkaRecord, Refused, Request, Response, Restore,
    SplitTopic, Stage, Transact, TransactionRecord, TruncateLog, WebhookTiming,
};
use chronon_core::types::Blob;
use chronon_db::catalog::access::SavedAccess;
use chronon_db::events::{EventData, JobOptions, NewEvent, TopicConfig};

use super::super::names::{MIX_META_KEYS, hook_topic, tenant_origin};
use crate::time::{SECOND, WorldTime};

#[derive(Clone, Default)]
pub(super) struct Intents(Vec<Intent>);

#[derive(Clone)]
struct Intent {
    call: CallId,
    request: Request,
    /// The payloads of its events that a partition has accepted.
    accepted: Vec<Blob>,
    /// The time at which its call ended with an unknown outcome.
    ended_at: Option<WorldTime>,
}

impl Intents {
    /// Adds a call. A restore also stands for the calls that its records describe.
    pub(super) fn add(&mut self, call: CallId, request: &Request) {
        // Tenants probe every node at every tick, and the failures would pile up.
        if matches!(request, Request::Authorize(_)) {
            return;
        }
        let mut requests = vec![request.clone()];
        requests.extend(plain_form(request));
        if let Request::Restore(restore) = request {
            requests.extend(restore.records.iter().filter_map(request_of));
        }
        self.0.extend(requests.into_iter().map(|request| Intent {
            call,
            request,
            accepted: Vec::new(),
            ended_at: None,
        }));
    }

    /// Removes a call that can have no further effect.
    pub(super) fn end(
        &mut self,
        now: WorldTime,
        call: CallId,
        request: &Request,
        result: &Result<Response, Refused>,
    ) {
        let is_over = match result {
            // A job that loses its right may have a command on its way.
            Err(_) if matches!(request, Request::RedriveMatching(_) | Request::CancelMatching(_)) => false,
            Ok(_) | Err(Refused::Unauthenticated(_) | Refused::Denied(_) | Refused::OverQuota { .. }) => true,
            Err(Refused::Unavailable(_)) => false,
            // Other calls go to several partitions, and report the first of their failures.
            Err(_) => matches!(request, Request::Produce(_)) || !events_of(request).is_empty(),
        };
        if is_over {
            self.0.retain(|intent| intent.call != call);
        }
        self.0.iter_mut().filter(|intent| intent.call == call).for_each(|intent| intent.ended_at = Some(now));
    }

    /// Removes the calls that ended a while ago. Without faults, no command of theirs is still on its way.
    pub(super) fn expire(&mut self, now: WorldTime) {
        // A restore runs to its end without its client, and may take many steps.
        let restores = self.0.iter().filter(|intent| matches!(intent.request, Request::Restore(_)));
        let restores: Vec<CallId> = restores.map(|intent| intent.call).collect();
        self.0.retain(|intent| {
            let aftermath_ns = if restores.contains(&intent.call) { 5 * AFTERMATH_NS } else { AFTERMATH_NS };
            intent.ended_at.is_none_or(|at| now.since(at) < aftermath_ns)
        });
    }

    /// Returns true if a partition has accepted an event that only this call has.
    pub(super) fn has_stored(&self, call: CallId) -> bool {
        let is_shared = |payload: &Blob| {
            let others = self.0.iter().filter(|intent| intent.call != call);
            others.flat_map(|intent| events_of(&intent.request)).any(|(_, event)| event.payload == *payload)
        };
        self.0.iter().any(|intent| intent.call == call && !intent.accepted.iter().all(is_shared))
    }

    pub(super) fn requests(&self) -> impl Iterator<Item = &Request> {
        self.0.iter().map(|intent| &intent.request)
    }

    pub(super) fn any(&self, matches: impl Fn(&Request) -> bool) -> bool {
        self.requests().any(matches)
    }

    /// Returns true if several calls may create a consumer group of this name.
    pub(super) fn contend_for(&self, group: &str) -> bool {
        self.requests().filter(|request| names_group(request, group)).count() > 1
    }

    /// Returns true if a restore has such a part of an access state.
    pub(super) fn restores_access(&self, matches: impl Fn(&SavedAccess) -> bool) -> bool {
        let is_part = |record: &BackupRecord| matches!(record, BackupRecord::Access(part) if matches(part));
        self.any(|request| matches!(request, Request::Restore(call) if call.records.iter().any(is_part)))
    }

    /// Returns true if a call has an event, whether or not a partition has accepted it.
    pub(super) fn has_event(&self, topic: &str, event: &NewEvent) -> bool {
        self.any(|request| carries(request, topic, event))
    }

    pub(super) fn carriers(&self, topic: &str, event: &NewEvent) -> Vec<CallId> {
        self.0
            .iter()
            .filter(|intent| carries(&intent.request, topic, event))
            .map(|intent| intent.call)
            .collect()
    }

    /// Returns the options that a call gives the event with this payload, if any call has that event.
    pub(super) fn job_of(&self, payload: &Blob) -> Option<Option<JobOptions>> {
        self.requests().find_map(|request| match request {
            Request::SendWebhook(call) if call.webhook.body == *payload => {
                let mut job = call.job.clone();
                if job.flow.is_empty() {
                    tenant_origin(&call.webhook.url).unwrap_or_default().clone_into(&mut job.flow);
                }
                Some(Some(job).filter(|job| *job != JobOptions::default()))
            }
            _ => events_of(request)
                .into_iter()
                .find(|(_, event)| event.payload == *payload)
                .map(|(_, event)| event.job().cloned()),
        })
    }

    /// Charges an accepted event to a call that has it. Returns that call, unless each has had its turn.
    ///
    /// A retry has the same event. The newest call ends first, so it is charged first.
    pub(super) fn charge(&mut self, topic: &str, event: &NewEvent) -> Option<(CallId, &Request)> {
        let is_free = |intent: &&mut Intent| {
            !intent.accepted.contains(&event.payload) && carries(&intent.request, topic, event)
        };
        let intent = self.0.iter_mut().rfind(is_free)?;
        intent.accepted.push(event.payload.clone());
        Some((intent.call, &intent.request))
    }

    pub(super) fn request(&self, call: CallId) -> Option<&Request> {
        self.0.iter().find(|intent| intent.call == call).map(|intent| &intent.request)
    }
}

/// Returns true if the reply to `request` counts something that `other` may do too.
pub(super) fn is_peer(request: &Request, other: &Request) -> bool {
    PEERS.iter().any(|names| names.contains(&request.name()) && names.contains(&other.name()))
}

/// Returns true if a call may create a consumer group of this name.
fn names_group(request: &Request, group: &str) -> bool {
    match request {
        Request::CreateGroup(call) => call.group == group,
        Request::Subscribe(call) => call.group == group,
        Request::SubscribeTopics(call) => call.group == group,
        Request::Claim(call) => call.group == group,
        Request::ClaimTopics(call) => call.group == group,
        Request::ClaimRecords(call) => call.group == group,
        _ => false,
    }
}

/// Returns the events that a call publishes, each with its topic.
pub(super) fn events_of(request: &Request) -> Vec<(&String, &EventData)> {
    let events = match request {
        Request::Publish(call) => return vec![(&call.topic, &call.event)],
        Request::ReplaceEvent(call) => return vec![(&call.topic, &call.event)],
        Request::PublishBatch(call) => call.events.listed(),
        Request::Transact(call) => &call.events,
        Request::Stage(call) => &call.work.events,
        _ => return Vec::new(),
    };
    events.iter().map(|(topic, event)| (topic, event)).collect()
}

/// Returns the older call that a call extends with further options.
pub(super) fn plain_form(request: &Request) -> Option<Request> {
    match request {
        Request::SendWebhook(call) => Some(call.webhook.clone().into()),
        Request::SetFilteredEndpoint(call) => Some(call.endpoint.clone().into()),
        Request::SearchEvents(call) => Some(call.listing.clone().into()),
        _ => None,
    }
}

pub(super) fn restores(call: &Restore, name: &str) -> bool {
    call.records.iter().any(|record| matches!(record, BackupRecord::Topic { topic, .. } if topic == name))
}

/// Returns the pairs that users wrote. Brokers add others for forwards and records.
pub(super) fn own_meta(meta: &[(String, String)]) -> Vec<&(String, String)> {
    MIX_META_KEYS.iter().flat_map(|key| meta.iter().filter(move |pair| pair.0 == *key)).collect()
}

fn carries(request: &Request, topic: &str, logged: &NewEvent) -> bool {
    if let Request::ScheduleWebhook(call) = request {
        return topic == hook_topic(&call.url)
            && call.body == logged.payload
            && call.expires == logged.expires
            && (call.id.is_empty() || call.id == logged.name.message_id)
            && matches!(call.timing, WebhookTiming::Once(due) if due == logged.due);
    }
    // A replacement is logged as a duplicate that is allowed, so that a restore accepts it.
    let is_replacement = matches!(request, Request::ReplaceEvent(_));
    events_of(request).into_iter().any(|(wanted_topic, sent)| {
        wanted_topic == topic
            && sent.payload == logged.payload
            && sent.name == logged.name
            && sent.ordering_key == logged.ordering_key
            && sent.due == logged.due
            && sent.expires == logged.expires
            && sent.meta == logged.meta
            && (is_replacement || sent.allow_duplicate == logged.allow_duplicate)
    })
}

fn request_of(record: &BackupRecord) -> Option<Request> {
    Some(match record.clone() {
        BackupRecord::Topic { topic, .. } => {
            CreateTopic { topic, partitions: 0, config: TopicConfig::default(), dedicated: None }.into()
        }
        BackupRecord::Limits(call) => call.into(),
        BackupRecord::PausedTopic(call) => call.into(),
        BackupRecord::Group(call) => call.into(),
        BackupRecord::PausedGroup(call) => call.into(),
        BackupRecord::GroupLimits(call) => call.into(),
        BackupRecord::Endpoint(call) => call.into(),
        BackupRecord::Schedule(call) => call.into(),
        BackupRecord::PausedSchedule(call) => call.into(),
        BackupRecord::Split { topic, parent, moves_keys } => {
            SplitTopic { topic, partition_ids: vec![parent as i32], moves_keys, from: None }.into()
        }
        BackupRecord::Kafka(KafkaRecord::Settings { topic, settings }) => {
            let settings = settings.into_iter().map(|(key, value)| (key, Some(value))).collect();
            ConfigureLog { topic, settings, replaces: true, validates_only: false }.into()
        }
        BackupRecord::Kafka(KafkaRecord::Bounds { partition, start, .. }) => {
            TruncateLog { partition, below: Some(start) }.into()
        }
        BackupRecord::Transaction(TransactionRecord::Event { id, topic, mut event }) => {
            event.allow_duplicate = true;
            Stage { id, work: Transact { acks: Vec::new(), events: vec![(topic, event)] } }.into()
        }
        BackupRecord::SchedulePosition { .. }
        | BackupRecord::Transaction(_)
        | BackupRecord::Access(_)
        | BackupRecord::LeftOut(_)
        | BackupRecord::KafkaSettings(_)
        | BackupRecord::KafkaSavings(..)
        | BackupRecord::Notice(_)
        | BackupRecord::Event(_)
        | BackupRecord::Ids { .. }
        | BackupRecord::Kafka(KafkaRecord::Offsets { .. }) => return None,
    })
}

/// Calls that end the same things.
const PEERS: [&[&str]; 3] = [
    &["DeleteGroup", "RemoveEndpoint", "SplitTopic", "GrowLog"],
    &["ResolveDead", "RedriveMatching"],
    &["CancelUnfinished", "CancelMatching", "CancelEvents", "ReplaceEvent", "ScheduleWebhook", "SendWebhook"],
];
const AFTERMATH_NS: u64 = SECOND;
