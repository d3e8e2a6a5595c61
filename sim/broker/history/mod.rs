//! The end-to-end oracles. They compute what users must see from the users' own calls and replies.
//!
//! This file checks each reply and delivery as it happens. `owed.rs` lists what must still happen
//! before the run may end.

mod findings;
mod owed;

use std::collections::{BTreeMap, BTreeSet};

use chronon_broker::api::{
    BackupRecord, Delivered, PauseTopic, Receipt, Refused, Request, Response, Settle, TopicState,
};
use chronon_broker::io::Post;
use chronon_core::events::{Disposition, Due, NewEvent, Published, Settled};
use chronon_core::types::{GroupId, Op, Timestamp};

use super::names::{self, FILTERED, HOOK, MIRROR, ORDERS, RED, TICKS, VAULT, WORKERS};
use crate::config::BrokerSetup;
use crate::time::MILLISECOND;
pub(crate) use findings::Findings;

/// Everything that users have asked for and received.
#[derive(Clone, Default)]
pub(crate) struct History {
    pub findings: Findings,
    setup: BrokerSetup,
    /// The latest timestamp in each group's log, in milliseconds. `TimeBounded` checks these.
    log_ms: BTreeMap<GroupId, i64>,
    /// The events of [`ORDERS`], by payload. Each payload is unique.
    sent: BTreeMap<Vec<u8>, Sent>,
    /// The due time and payload of each event of [`VAULT`], by message id.
    vault: BTreeMap<String, (i64, Vec<u8>)>,
    is_restored: bool,
    is_restore_checked: bool,
    /// The partition and offset of each event, by topic and original message id.
    places: BTreeMap<(String, String), (i32, u64)>,
    /// The topic, consumer group and original message id of each delivery that was read.
    received: BTreeSet<(String, String, String)>,
    /// The attempt and grant of each confirmed acknowledgement.
    acknowledged: BTreeMap<Slot, (u32, Op)>,
    /// The deliveries that a consumer has asked to dead-letter.
    terminated: BTreeSet<Slot>,
    /// The message id of each idempotency key, and the other way round.
    ids_by_key: BTreeMap<String, String>,
    keys_by_id: BTreeMap<String, String>,
    /// The log time at which each schedule was known to exist, by its name.
    declared_ms: BTreeMap<String, i64>,
    /// The instants of each schedule that were received, in milliseconds.
    occurred: BTreeSet<(String, i64)>,
    pause: Pause,
    /// The operator's last view of all topics after the fault phase.
    audit: Option<Vec<TopicState>>,
    /// The wall time at which the fault phase ended, in milliseconds.
    healed_ms: Option<i64>,
    moves_since_healing: usize,
}

/// A partition, a consumer group and a position in the ready sequence.
type Slot = (i32, String, u64);

#[derive(Clone)]
struct Sent {
    event: NewEvent,
    is_accepted: bool,
    /// The pause during which it was first published, if any.
    pause: Option<u64>,
}

/// The users' knowledge of whether [`ORDERS`] is paused.
#[derive(Clone, Default)]
struct Pause {
    /// The number of the pause that is certainly in effect.
    current: Option<u64>,
    count: u64,
    /// Requests to resume that have not succeeded. Each may still take effect.
    resumes_in_doubt: u64,
}

impl History {
    pub(crate) fn new(setup: &BrokerSetup) -> Self {
        Self { setup: setup.clone(), ..Self::default() }
    }

    /// Records the timestamp of a committed entry.
    pub(crate) fn logged(&mut self, group: GroupId, at: Timestamp) {
        if self.setup.groups.contains(&group) {
            self.log_ms.insert(group, (at.as_nanos() / MILLISECOND) as i64);
        }
    }

    pub(crate) fn healed(&mut self, wall_ms: i64) {
        self.healed_ms = Some(wall_ms);
    }

    /// Checks a leadership transfer of the balancer.
    pub(crate) fn leader_moved(&mut self) {
        self.moves_since_healing += usize::from(self.healed_ms.is_some());
        let (moves, most) = (self.moves_since_healing, 2 * self.setup.groups.len());
        self.findings.check("BalanceRests", moves <= most, || {
            format!("expected at most {most} leadership transfers after the faults, but there were {moves}")
        });
    }

    /// Records the start of a call.
    pub(super) fn asked(&mut self, request: &Request) {
        match request {
            Request::Publish(publish) => self.sending(&publish.topic, &publish.event),
            Request::PublishBatch(batch) => {
                batch.events.iter().for_each(|(topic, event)| self.sending(topic, event))
            }
            Request::PauseTopic(PauseTopic { topic, pauses: false }) if topic == ORDERS => {
                self.pause.current = None;
                self.pause.resumes_in_doubt += 1;
            }
            Request::Settle(Settle { membership, settlements }) => {
                let terms =
                    settlements.iter().filter(|of| matches!(of.disposition, Disposition::Term { .. }));
                self.terminated
                    .extend(terms.map(|of| (membership.partition, membership.group.clone(), of.seq)));
            }
            _ => {}
        }
    }

    /// Checks the end of a call.
    pub(super) fn answered(&mut self, request: &Request, result: &Result<Response, Refused>) {
        let is_invalid = matches!(result, Err(Refused::Invalid(_)));
        // The catalog refuses some valid requests while a topic is being deleted.
        if matches!(request, Request::Publish(_) | Request::PublishBatch(_) | Request::SetSchedule(_)) {
            self.findings.check("ValidAccepted", !is_invalid, || {
                format!("expected a valid {} not to be called invalid, but got {result:?}", request.name())
            });
        }
        let Ok(response) = result else { return };
        match (request, response) {
            (Request::Publish(publish), Response::Publish(receipt)) => {
                self.receipt(&publish.topic, &publish.event, Ok(receipt));
            }
            (Request::PublishBatch(batch), Response::PublishBatch(receipts)) => {
                for (index, (topic, event)) in batch.events.iter().enumerate() {
                    let receipt = receipts
                        .get(index)
                        .map_or(Err("no result"), |of| of.as_ref().map_err(String::as_str));
                    self.receipt(topic, event, receipt);
                }
            }
            (Request::PauseTopic(PauseTopic { topic, pauses }), _) if topic == ORDERS => {
                self.pause.resumes_in_doubt -= u64::from(!pauses);
                if *pauses && self.pause.resumes_in_doubt == 0 {
                    self.pause.count += 1;
                    self.pause.current.get_or_insert(self.pause.count);
                }
            }
            (Request::Settle(Settle { membership, settlements }), Response::Settle(settled)) => {
                for (of, result) in settlements.iter().zip(&settled.results) {
                    if of.disposition == Disposition::Ack && *result == Settled::Done {
                        let slot = (membership.partition, membership.group.clone(), of.seq);
                        self.acknowledged.insert(slot, (of.attempt, of.granted));
                    }
                }
            }
            (Request::SetSchedule(schedule), _) => {
                self.declared_ms.insert(schedule.name.clone(), self.latest_log_ms());
            }
            (Request::Restore(_), _) => self.is_restored = true,
            (_, Response::DescribeTopics(topics)) => self.described(topics),
            _ => {}
        }
    }

    /// Checks a delivery. `is_read` is false if its consumer never reads it.
    pub(super) fn delivered(&mut self, delivered: &Delivered, is_read: bool) {
        let Delivered { partition, membership, delivery, event, .. } = delivered;
        let (topic, group) = (partition.topic.name.as_str(), membership.group.as_str());
        let id = if topic == TICKS {
            self.occurrence(event, partition.group)
        } else {
            let source = (topic == ORDERS).then_some(partition.group);
            self.arrival(event.payload.as_slice(), &event.name.message_id, source)
        };
        let Some(id) = id else { return };
        self.place(topic, &id, (partition.shown_id, delivery.offset));
        if group == FILTERED {
            let matches = self.sent.get(event.payload.as_slice()).is_some_and(|sent| is_red(&sent.event));
            self.findings.check("FilterExact", matches, || {
                format!("expected the filter to drop event {id}, but it was delivered")
            });
        }
        let acknowledged = self.acknowledged.get(&(partition.id, group.to_owned(), delivery.grant.seq));
        let is_later = |(attempt, op): &(u32, Op)| delivery.attempt > *attempt && delivery.grant.op > *op;
        self.findings.check("AckEndsDelivery", !acknowledged.is_some_and(is_later), || {
            format!(
                "expected no further attempt of event {id} after group {group} acknowledged it, but got one"
            )
        });
        if is_read {
            self.received.insert((topic.to_owned(), group.to_owned(), id));
        }
    }

    /// Checks a webhook request.
    pub(crate) fn posted(&mut self, post: &Post, is_processed: bool) {
        let named = post.headers.iter().find(|(name, _)| name == "Chronon-Message-Id");
        let group = post.token.split(':').next().and_then(|group| group.parse().ok()).map(GroupId::new);
        let Some(id) = self.arrival(&post.body, named.map_or("", |(_, id)| id), group) else { return };
        let key = self.keys_by_id.entry(id.clone()).or_insert_with(|| post.key.clone());
        self.findings.check("OneWebhookKey", *key == post.key, || {
            format!("expected every post of event {id} to have the key {key}, but one has {}", post.key)
        });
        let owner = self.ids_by_key.entry(post.key.clone()).or_insert_with(|| id.clone());
        self.findings.check("OneWebhookKey", *owner == id, || {
            format!("expected events {owner} and {id} to have different keys, but both have {}", post.key)
        });
        if is_processed {
            self.received.insert((ORDERS.to_owned(), HOOK.to_owned(), id));
        }
    }

    /// Checks that a complete backup of [`VAULT`] holds exactly the events that were published.
    pub(super) fn backed_up(&mut self, records: &[BackupRecord]) {
        let events = records.iter().filter_map(|record| match record {
            BackupRecord::Event(of) => {
                Some((of.event.name.message_id.clone(), (of.due_ms, of.event.payload.as_slice().to_vec())))
            }
            _ => None,
        });
        let events: BTreeMap<_, _> = events.collect();
        let (when, published) = (if self.is_restored { "after" } else { "before" }, self.vault.len());
        self.findings.check("RestoreEqualsBackup", events == self.vault, || {
            format!(
                "expected the backup {when} the restore to hold the {published} published events, but its {} \
                 events differ",
                events.len()
            )
        });
        self.is_restore_checked = self.is_restored;
    }

    fn sending(&mut self, topic: &str, event: &NewEvent) {
        let payload = event.payload.as_slice().to_vec();
        if topic == ORDERS {
            let pause = self.pause.current;
            self.sent.entry(payload).or_insert_with(|| Sent {
                event: event.clone(),
                is_accepted: false,
                pause,
            });
        } else if topic == VAULT {
            self.vault.insert(event.name.message_id.clone(), (due_ms(event), payload));
        }
    }

    fn receipt(&mut self, topic: &str, event: &NewEvent, receipt: Result<&Receipt, &str>) {
        let id = &event.name.message_id;
        let place = receipt.ok().and_then(|receipt| match receipt.published {
            Published::Accepted { offset, .. } | Published::Duplicate { offset } => {
                Some((receipt.partition_id, offset))
            }
            Published::Refused(_) => None,
        });
        self.findings.check("ValidAccepted", place.is_some(), || {
            format!("expected event {id} to be accepted, but got {receipt:?}")
        });
        place.into_iter().for_each(|place| self.place(topic, id, place));
        if let Some(sent) = self.sent.get_mut(event.payload.as_slice()) {
            sent.is_accepted = true;
        }
    }

    /// Checks that an event always has the same partition and offset, so that it exists once.
    fn place(&mut self, topic: &str, id: &str, place: (i32, u64)) {
        let invariant = match topic {
            MIRROR => "ForwardArrivesOnce",
            TICKS => "CronOnce",
            _ => "PublishOnce",
        };
        let first = *self.places.entry((topic.to_owned(), id.to_owned())).or_insert(place);
        self.findings.check(invariant, first == place, || {
            format!("expected event {id} once in {topic}, but it is at partition and offset {first:?} and {place:?}")
        });
    }

    /// Checks a published event that arrives from the group `source`, or through a forward. Returns
    /// its original message id.
    fn arrival(&mut self, payload: &[u8], named: &str, source: Option<GroupId>) -> Option<String> {
        let last_part = named.rsplit(':').next();
        let sent =
            self.sent.get(payload).filter(|sent| last_part == Some(&sent.event.name.message_id)).cloned();
        self.findings.check("PayloadIntact", sent.is_some(), || {
            format!(
                "expected event {named} to have its published payload, but its {} bytes differ",
                payload.len()
            )
        });
        let Sent { event, pause, .. } = sent?;
        self.check_due(named, due_ms(&event), source);
        if pause.is_some() {
            self.findings.check("TopicPauseHolds", pause != self.pause.current, || {
                format!(
                    "expected event {named} to wait, because its topic was paused before it was published"
                )
            });
        }
        Some(event.name.message_id)
    }

    /// Checks an occurrence of a schedule. Returns its message id.
    fn occurrence(&mut self, event: &NewEvent, source: GroupId) -> Option<String> {
        let id = &event.name.message_id;
        let (name, label) = id.split_once('@').unwrap_or_default();
        let mut schedules = self.setup.schedules.iter().enumerate();
        let cron = schedules.find(|(index, _)| names::schedule(*index) == name).map(|(_, cron)| cron);
        let at_ms = label.parse::<jiff::Timestamp>().ok().map(jiff::Timestamp::as_millisecond);
        let at_ms = at_ms.filter(|ms| ms % 1000 == 0 && cron.is_some_and(|cron| cron.fires_at(ms / 1000)));
        self.findings.check("CronOnce", at_ms.is_some(), || {
            format!("expected only the instants that a schedule's rule names, but {id} occurred")
        });
        self.findings.check("PayloadIntact", event.payload.as_slice() == name.as_bytes(), || {
            format!("expected occurrence {id} to have its schedule's payload, but it has another")
        });
        self.check_due(id, at_ms?, Some(source));
        self.occurred.insert((name.to_owned(), at_ms?));
        Some(id.clone())
    }

    fn check_due(&mut self, id: &str, due_ms: i64, source: Option<GroupId>) {
        let now_ms =
            source.and_then(|group| self.log_ms.get(&group).copied()).unwrap_or(self.latest_log_ms());
        self.findings.check("NotBeforeDue", due_ms <= now_ms, || {
            format!(
                "expected event {id} no earlier than it is due, but it arrived {} ms before",
                due_ms - now_ms
            )
        });
    }

    /// Checks that only consumers made dead letters. No group of the run limits its attempts.
    fn described(&mut self, topics: &[TopicState]) {
        for state in topics.iter().flat_map(|topic| &topic.partitions) {
            for group in state.view.iter().flat_map(|view| &view.groups) {
                let is_own =
                    |(partition, name, _): &&Slot| *partition == state.partition.id && name == WORKERS;
                let asked =
                    if group.name == WORKERS { self.terminated.iter().filter(is_own).count() } else { 0 };
                self.findings.check("DeadOnRequest", group.dead <= asked as u64, || {
                    format!(
                        "expected at most {asked} dead letters in group {}, but it has {}",
                        group.name, group.dead
                    )
                });
            }
        }
        if self.healed_ms.is_some() {
            self.audit = Some(topics.to_vec());
        }
    }

    fn latest_log_ms(&self) -> i64 {
        self.log_ms.values().copied().max().unwrap_or_default()
    }
}

fn due_ms(event: &NewEvent) -> i64 {
    let Due::At(ms) = event.due else { panic!("simulated publishers must give absolute due times") };
    ms
}

fn is_red(event: &NewEvent) -> bool {
    event.meta.iter().any(|(key, value)| (key.as_str(), value.as_str()) == RED)
}
