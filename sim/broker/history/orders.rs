//! Follows each event of [`ORDERS`] through its publishes, edits, deliveries and reported fates.

use chronon_broker::api::{CallId, Delivered, Fate, Receipt, Refused, Request, Response};
use chronon_broker::io::Post;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;
use chronon_db::events::{Due, EventData, EventName, EventStatus, Published, Refusal};

use super::super::names::{
    self, COPY_GROUP, FILTERED, HOOK_GROUP, MIRROR, NEVER_MS, ORDERS, RED, TICKS, WORKERS,
};
use super::findings::Findings;
use super::journeys::Journeys;
use super::log_times::LogTimes;
use crate::config::BrokerSetup;
use crate::time::WorldTime;

#[derive(Clone)]
pub(super) struct Orders {
    /// The topic and name of each consumer group that must get the events.
    groups: Vec<(&'static str, &'static str)>,
    /// The events by label. That is the message id, followed by `+` for a replacement, or by `'` for a
    /// second event of the id, which is never due.
    sent: SortedMap<String, Sent>,
    /// The partition of each routing key.
    partitions: SortedMap<String, i32>,
    /// The event of each idempotency key.
    labels_by_key: SortedMap<String, String>,
    last_call: CallId,
    /// The run cannot wait for an event that is due after this time.
    pub(super) awaited_until_ms: i64,
}

#[derive(Clone)]
struct Sent {
    event: EventData,
    outlook: Outlook,
    /// True while its publisher repeats the call.
    is_pending: bool,
    /// The number of calls that may have stored it.
    publishes: u32,
    /// It is not due before this time.
    due_ms: i64,
    is_cancel_asked: bool,
    is_replaced: bool,
    /// The pause of the topic during which it was first published, if any.
    pause: Option<u64>,
    /// Its partition and offset, by topic.
    places: SortedMap<String, (i32, u64)>,
    /// The last call before it first arrived anywhere.
    arrived_after: Option<CallId>,
    /// The topics and consumer groups that have read it.
    readers: SortedSet<(String, String)>,
    key: Option<String>,
}

/// The users' expectation of an event.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Outlook {
    /// It must reach every consumer group.
    Owed,
    /// It may expire, or may have been cancelled. A query must tell its fate.
    Undecided,
    /// It may arrive, or not.
    Optional,
    /// It must not arrive, for this reason.
    Barred(&'static str),
}

/// The log's times, and the number of the topic's pause that is certainly in effect.
type Moment<'a> = (&'a LogTimes, Option<u64>);

impl Orders {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let groups = names::served_groups(setup).filter(|(topic, _)| *topic != TICKS);
        Self {
            groups: groups.chain(setup.webhook.then_some((ORDERS, HOOK_GROUP))).collect(),
            sent: SortedMap::new(),
            partitions: SortedMap::new(),
            labels_by_key: SortedMap::new(),
            last_call: CallId(0),
            awaited_until_ms: i64::MAX,
        }
    }

    pub(super) fn undecided(&self) -> Vec<EventName> {
        let undecided =
            self.sent.values().filter(|sent| sent.outlook == Outlook::Undecided && !sent.is_pending);
        undecided.map(|sent| sent.event.name.clone()).collect()
    }

    /// Returns the number of events in each partition that may still be scheduled when the run ends.
    pub(super) fn due_after_the_run(&self) -> SortedMap<i32, u64> {
        let mut counts = SortedMap::new();
        let undue = self.sent.values().filter(|sent| self.is_due_after_the_run(sent));
        for (partition, _) in undue.filter_map(|sent| sent.places.get(ORDERS)) {
            *counts.entry(*partition).or_insert(0) += 1;
        }
        counts
    }

    fn is_due_after_the_run(&self, sent: &Sent) -> bool {
        // Users cancel or reschedule the events that they park for good.
        sent.due_ms > self.awaited_until_ms && sent.due_ms != NEVER_MS
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        for (label, sent) in &self.sent {
            findings.check("UsersServed", !sent.is_pending, || {
                format!("expected event {label} to be accepted, but every attempt to publish it fails")
            });
            if sent.is_cancel_asked || sent.event.expires.is_some() {
                findings.check("FateTrue", sent.outlook != Outlook::Undecided, || {
                    format!("expected a query to tell the final fate of event {label}, but none did")
                });
            }
            if self.is_due_after_the_run(sent) {
                findings.waive("AcceptedArrives: the event is due after the run");
                continue;
            }
            let is_owed =
                |group: &str| sent.outlook == Outlook::Owed && (group != FILTERED || is_red(&sent.event));
            for (topic, group) in self.groups.iter().filter(|(_, group)| is_owed(group)) {
                findings.check("AcceptedArrives", sent.is_read_by(topic, group), || {
                    format!(
                        "expected event {label} to reach consumer group {group} of {topic}, but it never did"
                    )
                });
            }
        }
    }

    pub(super) fn asked(
        &mut self,
        (now, call): (WorldTime, CallId),
        request: &Request,
        pause: Option<u64>,
        journeys: &mut Journeys,
    ) {
        self.last_call = call;
        for event in events_of(request) {
            let label = label_of(event.payload.as_slice());
            let sent = self.sent.entry(label.clone()).or_insert_with(|| Sent::new(event, pause));
            sent.publishes += 1;
            let what = match sent.publishes {
                1 => format!("published, {}", names::due_text(sent.due_ms)),
                count => format!("published again (call {count})"),
            };
            journeys.note(now, &label, what, None);
        }
        let (name, what) = match request {
            Request::CancelEvents(cancel) => {
                let sent = self.original(&cancel.event);
                if !std::mem::replace(&mut sent.is_cancel_asked, true) && !sent.is_replaced {
                    sent.outlook = Outlook::Undecided;
                }
                (&cancel.event, "a user asks to cancel it".to_owned())
            }
            Request::RescheduleEvents(call) => {
                let sent = self.original(&call.event);
                // The user repeats the call until the event is no longer due at its first time.
                sent.due_ms = sent.due_ms.min(at_ms(call.due));
                sent.outlook = Outlook::Owed;
                (&call.event, format!("a user asks to make it {}", names::due_text(at_ms(call.due))))
            }
            Request::ReplaceEvent(call) => {
                self.original(&call.event.name).is_replaced = true;
                (&call.event.name, "a user asks to replace it".to_owned())
            }
            _ => return,
        };
        journeys.note(now, &name.message_id, what, None);
    }

    pub(super) fn answered(
        &mut self,
        (now, call): (WorldTime, CallId),
        request: &Request,
        result: &Result<Response, Refused>,
        findings: &mut Findings,
        journeys: &mut Journeys,
    ) {
        let receipts = match result {
            Ok(Response::Publish(receipt)) => vec![Ok(receipt.clone())],
            Ok(Response::PublishBatch(receipts)) => receipts.clone(),
            Ok(Response::ReplaceEvent(replaced)) => vec![Ok(replaced.receipt.clone())],
            _ => Vec::new(),
        };
        for (index, event) in events_of(request).into_iter().enumerate() {
            let label = label_of(event.payload.as_slice());
            let what = match result {
                Ok(_) => self.receipt(&label, receipts.get(index), findings),
                Err(error) => self.refused(&label, request, error),
            };
            let is_accepted = matches!(
                receipts.get(index),
                Some(Ok(Receipt { published: Published::Accepted { .. } | Published::Duplicate { .. }, .. }))
            );
            journeys.answered(now, &label, what, is_accepted);
        }
        check_batch_order(&receipts, findings);
        let name = match request {
            Request::CancelEvents(call) => &call.event,
            Request::RescheduleEvents(call) => &call.event,
            Request::DescribeEvents(call) => &call.event,
            _ => return,
        };
        let id = &name.message_id;
        let is_unknown = matches!(result, Err(Refused::NotFound(_)))
            || matches!(result, Ok(Response::DescribeEvents(described)) if described.events.is_empty());
        findings.check("FateTrue", !is_unknown, || {
            format!("expected {} to know the accepted event {id}, but got {result:?}", request.name())
        });
        let sent = self.original(name);
        match result {
            Ok(Response::CancelEvents(_)) => {
                sent.bar(id, "it was cancelled", findings);
                journeys.note(now, id, "cancelled".to_owned(), None);
            }
            Ok(Response::RescheduleEvents(_)) => {
                let Request::RescheduleEvents(asked) = request else { return };
                sent.due_ms = at_ms(asked.due);
                journeys.note(now, id, "rescheduled".to_owned(), None);
            }
            Ok(Response::DescribeEvents(described)) => {
                described.events.iter().for_each(|fate| self.told(call, name, fate, findings));
            }
            _ => {}
        }
    }

    /// Checks a fate that `call` has reported.
    pub(super) fn told(&mut self, call: CallId, name: &EventName, fate: &Fate, findings: &mut Findings) {
        let sent = self.original(name);
        let id = &name.message_id;
        let report = &fate.report;
        if sent.is_replaced {
            return findings.waive("FateTrue: the event was replaced");
        }
        let status = report.statuses.event;
        let may_expire = sent.event.expires.is_some();
        let is_true = match status {
            EventStatus::Scheduled => sent.arrived_after.is_none_or(|last| last >= call),
            EventStatus::Cancelled => sent.is_cancel_asked,
            EventStatus::Expired => may_expire,
            _ => !matches!(sent.outlook, Outlook::Barred(_)),
        };
        findings.check("FateTrue", is_true, || {
            format!("expected a true fate of event {id}, but its history rules out {status:?}")
        });
        for ((group, _), status) in report.view.deliveries.iter().zip(&report.statuses.deliveries) {
            let is_dropped = group == FILTERED && !is_red(&sent.event);
            let is_true = match status {
                EventStatus::Processed => group == COPY_GROUP || sent.is_read_by(ORDERS, group),
                EventStatus::Filtered => is_dropped,
                EventStatus::Dead => group == WORKERS,
                EventStatus::Expired => may_expire,
                EventStatus::Buffered | EventStatus::Open | EventStatus::Resting => true,
                _ => false,
            };
            findings.check("FateTrue", is_true, || {
                format!("expected a true fate of event {id} in group {group}, but its history rules out {status:?}")
            });
        }
        let deliveries = &report.statuses.deliveries;
        let is_done = |status: &EventStatus| matches!(status, EventStatus::Processed | EventStatus::Filtered);
        if !deliveries.is_empty() && deliveries.iter().all(is_done) {
            findings.check("FateTrue", status.is_final(), || {
                format!(
                    "expected event {id} to be finished, as it is in all its groups, but it is {status:?}"
                )
            });
        }
        match status {
            EventStatus::Cancelled => sent.bar(id, "it was reported as cancelled", findings),
            EventStatus::Scheduled => {}
            _ if sent.outlook != Outlook::Undecided => {}
            _ if !may_expire => sent.outlook = Outlook::Owed,
            _ if status.is_final() => sent.outlook = Outlook::Optional,
            _ => {}
        }
    }

    /// Checks a delivery from [`ORDERS`] or [`MIRROR`]. Returns its event's label.
    pub(super) fn delivered(
        &mut self,
        Delivered { partition, membership, delivery, event, .. }: &Delivered,
        is_read: bool,
        moment: Moment<'_>,
        findings: &mut Findings,
    ) -> Option<String> {
        let topic = &partition.topic.name;
        let group = &membership.group;
        let is_same = |sent: &EventData| {
            sent.ordering_key == event.ordering_key && sent.meta.iter().all(|pair| event.meta.contains(pair))
        };
        let content = (event.name.message_id.as_str(), event.payload.as_slice());
        let source = (topic == ORDERS).then_some(partition.group);
        let (label, sent) = self.arrival(content, is_same, source, moment, findings)?;
        sent.place(&label, topic, (partition.shown_id, delivery.offset), findings);
        if group == FILTERED {
            findings.check("FilterExact", is_red(&sent.event), || {
                format!("expected the filter to drop event {label}, but it was delivered")
            });
        }
        if is_read {
            sent.readers.insert((topic.clone(), group.clone()));
        }
        Some(label)
    }

    /// Checks a webhook request from the group `source`. Returns its event's label.
    pub(super) fn posted(
        &mut self,
        post: &Post,
        source: GroupId,
        is_processed: bool,
        moment: Moment<'_>,
        findings: &mut Findings,
    ) -> Option<String> {
        let named = post.headers.iter().find(|(name, _)| name == "Chronon-Message-Id");
        let content = (named.map_or("", |(_, id)| id), &post.body[..]);
        let (label, sent) = self.arrival(content, |_| true, Some(source), moment, findings)?;
        if is_processed {
            sent.readers.insert((ORDERS.to_owned(), HOOK_GROUP.to_owned()));
        }
        if sent.is_unique() {
            let key = sent.key.get_or_insert_with(|| post.key.clone());
            findings.check("OneWebhookKey", *key == post.key, || {
                format!(
                    "expected every post of event {label} to have the key {key}, but one has {}",
                    post.key
                )
            });
        }
        let owner = self.labels_by_key.entry(post.key.clone()).or_insert_with(|| label.clone());
        findings.check("OneWebhookKey", *owner == label, || {
            format!("expected events {owner} and {label} to have different keys, but both have {}", post.key)
        });
        Some(label)
    }

    fn original(&mut self, name: &EventName) -> &mut Sent {
        self.sent.get_mut(&name.message_id).expect("users name only events that they have published")
    }

    /// Checks the result for one event of a successful call, and describes it.
    fn receipt(
        &mut self,
        label: &str,
        receipt: Option<&Result<Receipt, Refused>>,
        findings: &mut Findings,
    ) -> String {
        let sent = self.sent.get_mut(label).expect("the call's start has recorded the event");
        sent.is_pending = false;
        let (partition, offset, verb) = match receipt {
            Some(Ok(Receipt { partition_id, published: Published::Accepted { offset, .. }, .. })) => {
                (*partition_id, *offset, "accepted")
            }
            Some(Ok(Receipt { partition_id, published: Published::Duplicate { offset }, .. }))
                if sent.publishes > 1 || label.ends_with('\'') =>
            {
                (*partition_id, *offset, "recognized as a duplicate")
            }
            Some(Ok(Receipt { published: Published::Refused(Refusal::ExpiresTooEarly), .. }))
                if sent.event.expires.is_some() =>
            {
                sent.outlook = Outlook::Optional;
                return "refused, because it has expired".to_owned();
            }
            _ => {
                findings.check("ValidAccepted", false, || {
                    format!("expected event {label} to be accepted, but got {receipt:?}")
                });
                return "refused".to_owned();
            }
        };
        sent.place(label, ORDERS, (partition, offset), findings);
        let EventData { ordering_key, name, .. } = &sent.event;
        if let Some(key) = [ordering_key, &name.partition_key].into_iter().find(|key| !key.is_empty()) {
            let first = *self.partitions.entry(key.clone()).or_insert(partition);
            findings.check("KeyPlacement", first == partition, || {
                format!("expected all events of key {key} in one partition, but got {first} and {partition}")
            });
        }
        format!("{verb} by partition {partition} at offset {offset}")
    }

    /// Records a call that has failed, and describes that.
    fn refused(&mut self, label: &str, request: &Request, error: &Refused) -> String {
        let sent = self.sent.get_mut(label).expect("the call's start has recorded the event");
        match (request, error) {
            // Nobody repeats a publish that allows duplicates.
            (Request::Publish(_), Refused::Overloaded(_)) if sent.event.allow_duplicate => {
                sent.is_pending = false;
                sent.outlook = Outlook::Barred("its publish was refused");
            }
            (Request::Publish(_), _) if sent.event.allow_duplicate => {
                sent.is_pending = false;
                sent.outlook = Outlook::Optional;
            }
            // No event is replaced across partitions.
            (Request::ReplaceEvent(_), Refused::Invalid(_)) => {
                sent.is_pending = false;
                sent.outlook = Outlook::Optional;
            }
            _ => {}
        }
        format!("the call fails: {error}")
    }

    /// Checks an event that arrives from the group `source`, or through a forward.
    fn arrival(
        &mut self,
        (named, payload): (&str, &[u8]),
        is_same: impl Fn(&EventData) -> bool,
        source: Option<GroupId>,
        (logs, pause): Moment<'_>,
        findings: &mut Findings,
    ) -> Option<(String, &mut Sent)> {
        let label = label_of(payload);
        let id = named.rsplit(':').next();
        let sent = self.sent.get_mut(&label).filter(|Sent { event, .. }| {
            id == Some(&event.name.message_id) && event.payload.as_slice() == payload && is_same(event)
        });
        findings.check("PayloadIntact", sent.is_some(), || {
            format!("expected event {named} to have its published payload, key and meta, but they differ")
        });
        let sent = sent?;
        logs.check_due(named, sent.due_ms, source, findings);
        sent.arrived_after.get_or_insert(self.last_call);
        if let Outlook::Barred(why) = sent.outlook {
            sent.bar(&label, why, findings);
        }
        if sent.pause.is_some() {
            findings.check("TopicPauseHolds", sent.pause != pause, || {
                format!(
                    "expected event {named} to wait, because its topic was paused before it was published"
                )
            });
        }
        Some((label, sent))
    }
}

impl Sent {
    fn new(event: &EventData, pause: Option<u64>) -> Self {
        let due_ms = at_ms(event.due);
        let outlook = match event.expires {
            Some(_) => Outlook::Undecided,
            None if due_ms >= NEVER_MS => Outlook::Optional,
            None => Outlook::Owed,
        };
        Self {
            event: event.clone(),
            outlook,
            is_pending: true,
            publishes: 0,
            due_ms,
            is_cancel_asked: false,
            is_replaced: false,
            pause,
            places: SortedMap::new(),
            arrived_after: None,
            readers: SortedSet::new(),
            key: None,
        }
    }

    /// Returns false if each of several calls may have stored a copy.
    fn is_unique(&self) -> bool {
        !self.event.allow_duplicate || self.publishes == 1
    }

    fn is_read_by(&self, topic: &str, group: &str) -> bool {
        self.readers.iter().any(|(of, name)| of == topic && name == group)
    }

    fn bar(&mut self, label: &str, why: &'static str, findings: &mut Findings) {
        self.outlook = Outlook::Barred(why);
        findings.check("WithdrawnStays", self.arrived_after.is_none(), || {
            format!("expected event {label} never to arrive, because {why}, but it did")
        });
    }

    /// Checks that the event always has the same partition and offset, so that it exists once.
    fn place(&mut self, label: &str, topic: &str, place: (i32, u64), findings: &mut Findings) {
        if self.is_unique() {
            let first = *self.places.entry(topic.to_owned()).or_insert(place);
            let invariant = if topic == MIRROR { "ForwardArrivesOnce" } else { "PublishOnce" };
            findings.check(invariant, first == place, || {
                format!("expected event {label} once in {topic}, but it is at partition and offset {first:?} and {place:?}")
            });
        }
    }
}

fn check_batch_order(receipts: &[Result<Receipt, Refused>], findings: &mut Findings) {
    let mut last = SortedMap::new();
    for Receipt { partition_id, published, .. } in receipts.iter().flatten() {
        if let Published::Accepted { offset, .. } = published
            && let Some(before) = last.insert(partition_id, offset)
        {
            findings.check("KeyPlacement", before < offset, || {
                format!(
                    "expected a batch to keep its order in a partition, but offset {offset} follows {before}"
                )
            });
        }
    }
}

fn events_of(request: &Request) -> Vec<&EventData> {
    match request {
        Request::Publish(call) => vec![&call.event],
        Request::PublishBatch(call) => call.events.listed().iter().map(|(_, event)| event).collect(),
        Request::ReplaceEvent(call) => vec![&call.event],
        _ => Vec::new(),
    }
}

/// Returns the label that a payload repeats.
fn label_of(payload: &[u8]) -> String {
    String::from_utf8_lossy(payload.split(|byte| *byte == b';').next().unwrap_or_default()).into_owned()
}

fn at_ms(due: Due) -> i64 {
    let Due::At(ms) = due else { panic!("simulated publishers must give absolute due times") };
    ms
}

fn is_red(event: &EventData) -> bool {
    event.meta.iter().any(|(key, value)| (key.as_str(), value.as_str()) == RED)
}
