//! Checks the customer's webhooks, their recorded attempts, and its schedules with options.

use chronon_broker::api::{
    CatchUp, Delivered, Fate, Fault, Refused, Request, Response, ScheduleOptions, ScheduleWebhook,
    WebhookTiming,
};
use chronon_broker::io::{Post, PostOutcome};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::commands;
use chronon_core::types::{Entry, GroupId, Timestamp};
use chronon_db::events::{AttemptOutcome, DeliveryAttempt, Due, EventData, EventStatus, EventsCommand};

use super::super::names::{FEEDS, FIXED_TOPIC, FIXED_URL, LIVE_ORIGIN, LIVE_TOPIC, SECRET};
use super::findings::Findings;
use super::log_times::LogTimes;
use crate::config::BrokerSetup;
use crate::time::MILLISECOND;

/// All times are in milliseconds since the Unix epoch.
#[derive(Clone, Default)]
pub(crate) struct Customer {
    is_present: bool,
    webhooks: SortedMap<String, Webhook>,
    /// The times to which an operator has reset a log.
    resets: Vec<Timestamp>,
    /// By topic and name.
    schedules: SortedMap<(String, String), Schedule>,
    /// The times of each group's log entries.
    entries: SortedSet<(GroupId, i64)>,
    /// The sequence numbers of the finished webhooks that compaction was told to remove.
    evicted: SortedSet<u64>,
    /// The finished webhooks whose fates had no history.
    without_history: SortedSet<String>,
    /// The topic and message id of each delivery key.
    keys: SortedMap<String, (String, String)>,
    is_fixed_posted: bool,
    healed_ms: i64,
}

#[derive(Clone)]
struct Webhook {
    call: ScheduleWebhook,
    is_accepted: bool,
    /// The attempt number and the status of each post.
    posts: Vec<(u32, Option<u16>)>,
    /// True once a query has shown that it has finished.
    is_finished: bool,
}

#[derive(Clone)]
struct Schedule {
    every_ms: i64,
    options: ScheduleOptions,
    /// The first due time that its declaration named, once that has succeeded.
    first_ms: Option<i64>,
    /// True if it was declared after its end.
    is_refused: bool,
    /// The due time and the time of acceptance of each instant that has occurred.
    occurred: SortedMap<i64, (i64, i64)>,
}

impl Customer {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self { is_present: setup.customer, ..Self::default() }
    }

    pub(super) fn healed(&mut self, wall_ms: i64) {
        self.healed_ms = wall_ms;
    }

    pub(super) fn logged(&mut self, group: GroupId, entry: &Entry) {
        if !self.is_present {
            return;
        }
        self.entries.insert((group, (entry.header().timestamp().as_nanos() / MILLISECOND) as i64));
        self.resets.extend(entry.header().resets_time().then(|| entry.header().timestamp()));
        for command in commands(entry.payload()).map_while(Result::ok) {
            if let Ok(EventsCommand::Carry { topic, ended, .. }) =
                EventsCommand::decode(command.body.as_slice())
                && topic == LIVE_TOPIC.into()
            {
                self.evicted.extend(ended);
            }
        }
    }

    /// Returns the accepted webhooks of the working origin that no query has shown to be finished.
    pub(crate) fn unfinished(&self) -> Vec<String> {
        let live = self.webhooks.iter().filter(|(_, of)| of.call.url.starts_with(LIVE_ORIGIN));
        live.filter(|(_, of)| of.is_accepted && !of.is_finished).map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        if !self.is_present {
            return;
        }
        let is_served = self.schedules.len() == SCHEDULES
            && self.schedules.values().all(|of| of.first_ms.is_some() || of.is_refused)
            && self.webhooks.values().all(|of| of.is_accepted);
        findings.check("UsersServed", is_served, || {
            "expected the customer's calls to succeed, but one keeps failing".to_owned()
        });
        let unfinished = self.unfinished();
        findings.check("AcceptedArrives", unfinished.is_empty() && self.is_fixed_posted, || {
            format!("expected the posts to working receivers to finish beside a dead one, but {unfinished:?} or the ordinary endpoint's did not")
        });
        for ((topic, name), schedule) in &self.schedules {
            let Some(first_ms) = schedule.first_ms else { continue };
            let count = schedule.occurred.len() as u32;
            let last = schedule.occurred.keys().next_back();
            let is_complete = match (schedule.options.count, schedule.options.end_ms) {
                (Some(all), _) => count == all,
                (_, Some(end)) => (first_ms..=end)
                    .step_by(schedule.every_ms as usize)
                    .all(|at| schedule.occurred.contains_key(&at)),
                (None, None) => last.is_some_and(|last| *last > self.healed_ms),
            };
            findings.check("ScheduleOptionsHold", is_complete, || {
                format!("expected the subscriber of a pattern to get all occurrences of {name} in {topic}, but it got {count}")
            });
        }
    }

    pub(crate) fn asked(&mut self, request: &Request) {
        match request {
            Request::ScheduleWebhook(call) => {
                let new = || Webhook {
                    call: call.clone(),
                    is_accepted: false,
                    posts: Vec::new(),
                    is_finished: false,
                };
                self.webhooks.entry(call.id.clone()).or_insert_with(new);
            }
            Request::SetSchedule(call) => {
                let every_ms = call.every_ms as i64;
                let options = call.options;
                let occurred = SortedMap::new();
                let new = Schedule { every_ms, options, first_ms: None, is_refused: false, occurred };
                self.schedules.entry((call.topic.clone(), call.name.clone())).or_insert(new);
            }
            _ => {}
        }
    }

    pub(crate) fn answered(
        &mut self,
        request: &Request,
        result: &Result<Response, Refused>,
        findings: &mut Findings,
    ) {
        if let Ok(Response::ListScheduled(_) | Response::ListDead(_) | Response::DescribeEvents(_)) = result {
            findings.check("SecretsHidden", !format!("{result:?}").contains(SECRET), || {
                format!(
                    "expected the reply to {} to hide the values of headers, but it shows one",
                    request.name()
                )
            });
        }
        match (request, result) {
            (Request::AdvanceClock(_), _) => findings.check("NotBeforeDue", result.is_err(), || {
                "expected a node without --dev to refuse to advance its clock, but it agreed".to_owned()
            }),
            (Request::ScheduleWebhook(call), Ok(_)) => {
                self.webhooks.get_mut(&call.id).expect("it was asked for").is_accepted = true;
            }
            (Request::SetSchedule(call), _) => {
                let schedule = self
                    .schedules
                    .get_mut(&(call.topic.clone(), call.name.clone()))
                    .expect("it was asked for");
                match result {
                    Ok(Response::SetSchedule(set)) => {
                        schedule.first_ms = Some(set.next_ms.first().copied().unwrap_or(i64::MAX))
                    }
                    Err(Refused::Invalid(Fault { why, .. })) => {
                        schedule.is_refused = true;
                        findings.check(
                            "ValidAccepted",
                            call.options.end_ms.is_some() && why.contains("never fires"),
                            || format!("expected a valid schedule not to be called invalid, but got {why}"),
                        );
                    }
                    Ok(_) | Err(_) => {}
                }
            }
            (Request::DescribeEvents(call), Ok(Response::DescribeEvents(described))) => {
                let webhook = self.webhooks.get_mut(&call.event.message_id).expect("it was asked for");
                findings.check("PublishOnce", described.events.len() == 1, || {
                    format!(
                        "expected webhook {} to exist once, but it has {} events",
                        webhook.call.id,
                        described.events.len()
                    )
                });
                for fate in &described.events {
                    // An event's history goes with it, so each eviction in the log excuses one webhook.
                    let is_gone = fate.report.attempts.is_empty()
                        && fate.report.statuses.event == EventStatus::Processed;
                    self.without_history.extend(is_gone.then(|| webhook.call.id.clone()));
                    let is_evicted = is_gone && self.without_history.len() <= self.evicted.len();
                    webhook.told(fate, is_evicted, &self.resets, findings);
                }
            }
            _ => {}
        }
    }

    pub(super) fn posted(
        &mut self,
        post: &Post,
        outcome: &PostOutcome,
        logs: &LogTimes,
        findings: &mut Findings,
    ) {
        let header = |name: &str| {
            let values = post.headers.iter().filter(|(key, _)| key == name).map(|(_, value)| value.as_str());
            values.collect::<Vec<_>>().join(",")
        };
        let id = header("Chronon-Message-Id");
        let event = (header("Chronon-Topic"), id.clone());
        let owner = self.keys.entry(post.key.clone()).or_insert_with(|| event.clone());
        findings.check("OneWebhookKey", *owner == event, || {
            format!("expected events {} and {id} to have different keys, but both have {}", owner.1, post.key)
        });
        let (url, secret, body) = match self.webhooks.get_mut(&id) {
            Some(Webhook { call, posts, .. }) => {
                let WebhookTiming::Once(Due::At(due_ms)) = call.timing else {
                    unreachable!("the customer gives a time")
                };
                logs.check_due(&id, due_ms, None, findings);
                posts.push((
                    header("Chronon-Attempt").parse().expect("a post has its attempt"),
                    outcome.status(),
                ));
                (call.url.as_str(), call.headers[0].value.clone(), call.body.as_slice())
            }
            None if header("Chronon-Topic") == FIXED_TOPIC => {
                self.is_fixed_posted = true;
                (FIXED_URL, format!("{SECRET}fixed"), b"forged".as_slice())
            }
            None => ("no URL", String::new(), [].as_slice()),
        };
        let secrets = post.headers.iter().filter(|(_, value)| value.contains(SECRET)).count();
        let is_as_asked = post.target == url && header("Authorization") == secret && secrets == 1;
        findings.check("WebhookAsAsked", is_as_asked, || {
            let target = &post.target;
            format!("expected event {id} to go to {url} with its own secret, but it went to {target} with {secrets}")
        });
        findings.check("PayloadIntact", post.body == body, || {
            format!(
                "expected the post of event {id} to have its body, but it has {} other bytes",
                post.body.len()
            )
        });
    }

    pub(crate) fn delivered(
        &mut self,
        Delivered { partition, delivery, accepted, event, .. }: &Delivered,
        findings: &mut Findings,
    ) {
        let topic = &partition.topic.name;
        let id = &event.name.message_id;
        findings.check("PatternExact", topic.starts_with(FEEDS), || {
            format!("expected a subscription to {FEEDS}* to get only such topics, but it got {id} of {topic}")
        });
        let Some((name, label)) = id.split_once('@') else { return };
        findings.check("PayloadIntact", event.payload.as_slice().is_empty(), || {
            format!("expected occurrence {id} to have its schedule's empty payload, but it has another")
        });
        let at_ms = label
            .parse::<jiff::Timestamp>()
            .expect("an occurrence is named after its instant")
            .as_millisecond();
        let schedule = self.schedules.get_mut(&(topic.clone(), name.to_owned())).expect("it was asked for");
        let ScheduleOptions { start_ms, end_ms, count, jitter_ms, catch_up, grace_ms } = schedule.options;
        let due_ms = delivery.due_ms;
        let accepted_ms = (accepted.as_nanos() / MILLISECOND) as i64;
        let (first_due_ms, _) = *schedule.occurred.entry(at_ms).or_insert((due_ms, accepted_ms));
        let occurred_count = schedule.occurred.len() as i64;
        let mut instants = schedule.occurred.keys();
        let span = instants
            .next_back()
            .zip(instants.next())
            .map_or(0, |(last, first)| (last - first) / schedule.every_ms);
        let mut check = |holds, what: &str| {
            findings.check("ScheduleOptionsHold", holds, || {
                format!("expected {id} of {topic} {what}, but it is not")
            });
        };
        // The schedule's identity is the only field that an occurrence inherits.
        let mut bare = EventData::clone(event);
        bare.take_field(|fields| &mut fields.origin);
        check(
            at_ms % schedule.every_ms == 0 && bare.meta.is_empty() && bare.fields.is_none(),
            "to be an instant of its rule, without meta",
        );
        check(
            start_ms.is_none_or(|start| start <= at_ms) && end_ms.is_none_or(|end| at_ms <= end),
            "to be within its period",
        );
        // After a reset of the time, the rest of a count precedes the instants that have fired.
        let position = if self.resets.is_empty() { span } else { occurred_count - 1 };
        check(count.is_none_or(|count| position < i64::from(count)), "to be within its count");
        check(
            (at_ms..=at_ms + jitter_ms as i64).contains(&due_ms) && due_ms == first_due_ms,
            "to be due within its jitter",
        );
        // A broker decides by the time of a log entry, so the log has one within each window.
        let has_entry_until = |to_ms| {
            self.entries.range((partition.group, due_ms - 1)..=(partition.group, to_ms)).next().is_some()
        };
        match catch_up {
            CatchUp::All => {}
            CatchUp::Skip => check(
                has_entry_until(due_ms + grace_ms.unwrap_or_default() as i64),
                "to be published in time",
            ),
            CatchUp::Latest => check(
                has_entry_until(due_ms + schedule.every_ms),
                "to be published before the next one is due",
            ),
        }
    }
}

impl Webhook {
    /// Compares a fate with the posts that the receiver saw.
    fn told(
        &mut self,
        Fate { report, .. }: &Fate,
        is_evicted: bool,
        resets: &[Timestamp],
        findings: &mut Findings,
    ) {
        let id = &self.call.id;
        let status = report.statuses.event;
        let attempts = report.attempts.first().map_or(&[][..], Vec::as_slice);
        let is_seen = |attempt: &DeliveryAttempt| {
            let has_succeeded = attempt.outcome == AttemptOutcome::Succeeded;
            // A timeout of the lease ends an attempt too, perhaps before it was posted.
            let is_answered = attempt.status.is_some() || attempt.reason.starts_with("status ");
            has_succeeded == matches!(attempt.status, Some(200..300))
                && (!is_answered
                    || attempt.status.is_some() && self.posts.contains(&(attempt.number, attempt.status)))
        };
        let is_final =
            |attempt: &DeliveryAttempt| attempt.status == Some(410) || attempt.number == ATTEMPTS_MAX;
        let is_in_order = attempts.iter().zip(attempts.iter().skip(1)).all(|(before, after)| {
            // The operator redrives dead letters, and their attempts then count from 1 again.
            let is_redriven = is_final(before) && after.number == 1;
            let spans_reset = resets.iter().any(|reset| *reset < before.at && *reset <= after.at);
            (before.at <= after.at || spans_reset)
                && (is_redriven || matches!(after.number.checked_sub(before.number), Some(0 | 1)))
        });
        let ends_right = match (status, attempts.last()) {
            _ if is_evicted => self.posts.iter().any(|(_, status)| matches!(status, Some(200..300))),
            (EventStatus::Processed, last) => {
                last.is_some_and(|last| last.outcome == AttemptOutcome::Succeeded)
            }
            (EventStatus::Dead, last) => last.is_some_and(is_final),
            (_, last) => last.is_none_or(|last| last.outcome == AttemptOutcome::Failed),
        };
        findings.check("AttemptsTrue", attempts.iter().all(is_seen) && is_in_order && ends_right, || {
            format!("expected the attempts of {id} to match its posts {:?}, but it is {status:?} after {attempts:?}", self.posts)
        });
        self.is_finished |= matches!(status, EventStatus::Processed | EventStatus::Dead);
    }
}

/// The customer declares four schedules in each of two topics.
const SCHEDULES: usize = 8;
/// The default attempt limit of an endpoint.
const ATTEMPTS_MAX: u32 = 20;
