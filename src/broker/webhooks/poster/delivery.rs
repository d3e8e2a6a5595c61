//! Sends the attempts of an endpoint, and settles their outcomes.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::{Op, Timestamp};
use chronon_db::catalog::Endpoint;
use chronon_db::events::{Disposition, EventData, EventsCommand, GrantId, Settled, command, query};

use super::breaker::{Change, Health};
use super::queue::{Kind, Waiting};
use super::{Endpoints, Event, Key, Served};
use crate::api::{Header, Refused};
use crate::consumer::{Ended, Join, settlement};
use crate::io::{Effect, PostId, PostOutcome};
use crate::report::{EndpointChange, Report};
use crate::shared::Shared;
use crate::task::Context;
use crate::topics;
use crate::trace_context::Traced;
use crate::units::duration;
use crate::webhooks::poster::forwarder::{self, Arrival, Forward};
use crate::webhooks::poster::webhook::{self, Sent, Verdict};

/// A delivery that occupies a slot.
#[derive(Clone)]
pub(super) struct Attempt {
    pub key: Key,
    pub join: Arc<Join>,
    pub waiting: Waiting,
    pub kind: Kind,
    /// True if the event's own option allows no other.
    pub is_single: bool,
    pub bytes: usize,
    pub started_at: Duration,
}

/// An attempt that is about to be sent.
#[derive(Clone)]
pub(super) struct Unsent {
    pub attempt: Attempt,
    /// True if it was started although the breaker held back its kind.
    pub has_passed_gate: bool,
    pub accepted: Timestamp,
    pub event: EventData,
}

/// A post or a forward in flight.
#[derive(Clone)]
pub(super) struct InFlight {
    attempt: Attempt,
    /// The endpoint as it was when the attempt was sent.
    endpoint: Arc<Endpoint>,
    sent: Sent,
    /// The HTTP status, once a receiver has answered.
    status: Option<u16>,
}

/// The purpose of settlements.
#[derive(Clone)]
pub(super) enum Ticket {
    /// They record the outcome of an attempt.
    Outcome(Key),
    /// They extend the leases of waiting grants.
    Extension(Key),
}

impl Endpoints {
    pub(crate) fn on_posted(&mut self, shared: &mut Shared, id: PostId, outcome: PostOutcome) {
        if let Some(mut post) = self.attempts.remove(&id) {
            post.status = outcome.status();
            let health = webhook::health(post.status, &post.sent);
            let verdict = webhook::verdict(outcome, &post.sent);
            self.end_attempt(shared, post, verdict, health);
        }
    }

    pub(super) fn on_forwarded(&mut self, shared: &mut Shared, id: PostId, arrival: Arrival) {
        if let Some(forward) = self.attempts.remove(&id) {
            let number = forward.attempt.waiting.delivery.attempt;
            let has_answered = arrival.is_ok();
            let disposition = forwarder::disposition(&forward.endpoint, number, arrival);
            let health = if !has_answered && matches!(disposition, Disposition::Nack { .. }) {
                Health::Failing
            } else {
                Health::Working
            };
            self.end_attempt(shared, forward, Verdict::Settle(disposition), health);
        }
    }

    /// Settles an attempt that never left the broker.
    pub(super) fn on_not_sent(&mut self, shared: &mut Shared, id: PostId, disposition: Disposition) {
        if let Some(attempt) = self.attempts.remove(&id) {
            self.end_attempt(shared, attempt, Verdict::Settle(disposition), Health::Unknown);
        }
    }

    pub(super) fn occupy(&mut self, served: &mut Served, attempt: &Attempt) {
        self.load.add(attempt.bytes);
        served.load.add(attempt.bytes);
        if attempt.kind != Kind::Fresh {
            served.lane(attempt.join.partition.id).suspects_in_flight += 1;
            served.suspect_load.add(attempt.bytes);
        }
    }

    /// Reverses [`Self::occupy`]. The attempt may have outlived its lane or its endpoint.
    pub(super) fn vacate(&mut self, served: Option<&mut Served>, attempt: &Attempt) {
        self.load.remove(attempt.bytes);
        let Some(served) = served else { return };
        let is_suspect = attempt.kind != Kind::Fresh;
        served.load.remove(attempt.bytes);
        if is_suspect {
            served.suspect_load.remove(attempt.bytes);
        }
        if let Some(lane) = served.lanes.get_mut(&attempt.join.partition.id) {
            lane.suspects_in_flight = lane.suspects_in_flight.saturating_sub(usize::from(is_suspect));
        }
    }

    pub(super) fn send(&mut self, shared: &mut Shared, served: &Served, unsent: Unsent) {
        let Unsent { attempt, accepted, mut event, .. } = unsent;
        let Join { partition, membership, .. } = &*attempt.join;
        let Waiting { delivery, received, .. } = &attempt.waiting;
        let lane = &served.lanes[&partition.id];
        let endpoint = Arc::clone(&served.endpoint);
        let id = PostId(shared.scheduler.number());
        let now = shared.now();
        self.started.insert((membership.member, delivery.grant));
        shared.report_delivery(
            (partition, &membership.group),
            delivery,
            accepted,
            Traced::of(&event.borrowed()),
        );
        let own_headers = event.take_field(|fields| &mut fields.webhook_headers).unwrap_or_default();
        let own_headers = own_headers.into_iter().map(|(name, value)| Header { name, value }).collect();
        let mut sent = Sent::default();
        let mut obstacle = None;
        if let Some(topic) = endpoint.topic() {
            match forwarder::renamed(webhook::position(partition, delivery, accepted, &event), event) {
                Ok(event) => {
                    // The target remembers ops, and a rebuilt source uses them again. Its tokens keep rising.
                    let by_token =
                        |grant: GrantId| GrantId { op: Op::new(partition.fencing_token(grant.op)), ..grant };
                    let watermark = by_token(lane.watermark);
                    let grant = by_token(delivery.grant);
                    let source = Arc::clone(membership);
                    let forward = Forward { id, source, watermark, grant, event, queued_at: now };
                    self.forwarder.forward(shared, topic, forward);
                }
                Err(why) => obstacle = Some(why),
            }
        } else {
            crate::records::reveal(&mut event);
            // An event's own timeout lengthens the lease, from which the time of the grant was estimated.
            let own_timeout = event.job().and_then(|job| job.timeout).map(duration).unwrap_or_default();
            let earliest = (attempt.waiting.granted + (now - *received)).saturating_sub(own_timeout);
            // A broker that takes an endpoint over receives its open grants late. Its own clock then counts, unless
            // that shows a time outside the lease.
            let wall = Duration::from_millis(shared.scheduler.wall_ms().unsigned_abs());
            let is_plausible = (earliest..Duration::from_nanos(delivery.until.as_nanos())).contains(&wall);
            // A receiver compares the time of a signature with a clock that was not advanced.
            let present = if is_plausible { wall } else { earliest }.saturating_sub(shared.scheduler.ahead);
            match webhook::request(&endpoint, (partition, delivery), (accepted, event, own_headers), present)
            {
                Ok((post, facts)) => {
                    sent = facts;
                    shared.scheduler.effects.push(Effect::Post { id, post: Box::new(post) });
                }
                Err(why) => obstacle = Some(why),
            }
        }
        self.attempts.insert(id, InFlight { attempt, endpoint, sent, status: None });
        if let Some(why) = obstacle {
            self.tasks.timer(shared, now, Event::Unsendable(id, why));
        }
    }

    fn end_attempt(&mut self, shared: &mut Shared, ended: InFlight, verdict: Verdict, health: Health) {
        let InFlight { attempt, endpoint, status, .. } = ended;
        let Attempt { key, join, waiting: Waiting { delivery, .. }, .. } = &attempt;
        let result = match &verdict {
            Verdict::Settle(Disposition::Release) => None,
            Verdict::Settle(Disposition::Ack) => Some("done"),
            Verdict::Settle(Disposition::Term { .. }) | Verdict::Gone { .. } => Some("refused"),
            Verdict::Settle(_) | Verdict::Rest(..) => Some("failed"),
        };
        if let Some(result) = result {
            shared.scheduler.report(Report::Posted { result });
        }
        let mut served = self.served.remove(key);
        self.vacate(served.as_mut(), &attempt);
        // An answer says nothing about a target that has replaced the one that gave it.
        let mut concerned = served.as_mut().filter(|served| served.endpoint.target == endpoint.target);
        if let Some(served) = &mut concerned {
            served.record(shared, &attempt, &verdict, health);
            self.share_time(served, shared.now(), shared.now() - attempt.started_at);
        }
        let disposition = match (verdict, concerned) {
            (Verdict::Rest(span, disposition), Some(served)) => {
                if served.throttle.rest(shared.now(), shared.now() + span) {
                    served.report(shared, EndpointChange::Resting(span));
                }
                served.throttle.delay_retries(span, delivery.attempt);
                disposition
            }
            (Verdict::Settle(disposition) | Verdict::Rest(_, disposition), _) => disposition,
            (Verdict::Gone { why }, Some(served)) if !served.is_pausing => {
                self.pause(shared, served, join, why);
                Disposition::Release
            }
            (Verdict::Gone { .. }, _) => Disposition::Release,
        };
        self.served.extend(served.map(|served| (key.clone(), served)));
        let outcome = (settlement(delivery, disposition), status);
        self.settler.settle_post(shared, &join.membership, Ticket::Outcome(key.clone()), outcome);
        self.share_room(shared, key);
    }

    /// Pauses the consumer group of an endpoint whose receiver is gone.
    fn pause(&mut self, shared: &mut Shared, served: &mut Served, join: &Join, why: String) {
        served.is_pausing = true;
        let partition = join.partition.clone();
        let topic = Arc::clone(&served.topic);
        let group = served.endpoint.group();
        let pause = move |cx: &mut Context<'_>| {
            let limits = topics::ask(
                cx,
                &partition,
                query::GroupJobs { topic: partition.name(), group: group.clone() },
            )?;
            // The notice comes first, because nothing would repeat it after the pause.
            if limits.is_some_and(|jobs| !jobs.limits.failure_topic.is_empty()) {
                topics::command(
                    cx,
                    &partition,
                    &command::NoticePause { topic: partition.name(), group: group.clone(), why: why.clone() },
                )?;
            }
            let pause = |topic| EventsCommand::PauseGroup { topic, group: group.clone(), pauses: true };
            topics::across_splits(cx, &topic, |cx, partitions| {
                topics::commands(cx, partitions, pause).map(drop)
            })?;
            Ok(why.clone())
        };
        let key = served.key.clone();
        self.tasks.spawn(shared, pause, move |result| Event::Paused(key.clone(), result));
    }

    /// Gives the waiting grants back once the group is paused. If the pause has failed, the next post
    /// finds out again whether the receiver is gone.
    pub(super) fn on_paused(&mut self, shared: &mut Shared, key: &Key, result: Result<String, Refused>) {
        let Some(mut served) = self.served.remove(key) else { return };
        served.is_pausing = false;
        served.throttle.rest(shared.now(), shared.now() + shared.config.timeouts.reconcile);
        for partition in served.partitions() {
            self.release_waiting(shared, &mut served, partition);
        }
        match result {
            Ok(why) => served.report(shared, EndpointChange::Paused { why }),
            Err(error) => shared.report_retry("pause an endpoint whose receiver is gone", error),
        }
        self.served.insert(key.clone(), served);
        self.share_room(shared, key);
    }

    pub(super) fn on_settled(&mut self, shared: &mut Shared, ended: Ended<Ticket>) {
        let Ended { ticket, membership, settlements, result } = ended;
        let mut grants = settlements.iter().map(|one| GrantId { op: one.granted, seq: one.seq });
        let (Ticket::Outcome(key) | Ticket::Extension(key)) = &ticket;
        let lane = self.served.get_mut(key).and_then(|served| served.lanes.get_mut(&membership.partition));
        if matches!(ticket, Ticket::Outcome(_)) {
            for grant in grants.by_ref() {
                self.started.remove(&(membership.member, grant));
            }
        }
        match (result, lane) {
            (Ok(applied), Some(lane)) => {
                lane.watermark = lane.watermark.max(applied.watermark);
                for (revoked, _) in grants.zip(applied.results).filter(|(_, result)| *result != Settled::Done)
                {
                    lane.queue.remove(revoked);
                }
            }
            (Ok(_), None) => {}
            (Err(error), _) => shared.report_retry("record a webhook's outcome or extend its lease", error),
        }
    }
}

impl Served {
    /// Learns from the result of an attempt.
    fn record(&mut self, shared: &mut Shared, attempt: &Attempt, verdict: &Verdict, health: Health) {
        let now = shared.now();
        let partition = attempt.join.partition.id;
        if attempt.is_single && health != Health::Unknown {
            self.breaker.note_single_attempt();
        }
        match self.breaker.record(now, attempt.kind, (partition, attempt.waiting.delivery.grant.seq), health)
        {
            Some(Change::Opened(span)) => self.report(shared, EndpointChange::BreakerOpened(span)),
            Some(Change::Closed) => self.report(shared, EndpointChange::BreakerClosed),
            None => {}
        }
        let is_accepted = *verdict == Verdict::Settle(Disposition::Ack);
        match attempt.waiting.path {
            Some(path) if is_accepted => {
                if self.paths.forget(path).is_some() || attempt.kind == Kind::FailingPath {
                    self.lanes.values_mut().for_each(|lane| lane.queue.promote(path));
                }
            }
            Some(path) if attempt.kind != Kind::Retry => self.paths.count_failure(path),
            Some(_) | None => {}
        }
        // A single slot cannot be halved, so failing suspects get half of its time.
        if self.endpoint.concurrency == 1 && attempt.kind != Kind::Fresh && !is_accepted {
            self.suspects_wait_until = now + (now - attempt.started_at);
        }
    }
}
