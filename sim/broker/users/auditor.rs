//! The auditor, who takes a topic of its own through the calls that no other user makes, once the
//! faults have ended. It makes one call at a time, so that each result follows from the earlier ones.
//! After a call with an unknown outcome it starts again with a new topic.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_broker::api::{
    Backfill, Claim, Claimed, ClusterStatus, Coverage, CreateGroup, DeleteGroup, DeleteSchedule, Delivered,
    DescribeEvents, GetDead, GetScheduled, GroupRequest, LetterId, LetterOrder, ListDead, ListEvents,
    ListSchedules, Publish, PublishBatch, RedriveMatching, Refused, Request, Resolution, ResolveDead,
    Response, SeekGroup, SetSchedule, Settle, TransferLeader, TriggerSchedule, WhenFull,
};
use chronon_core::types::{GroupId, Nanos, NodeId};
use chronon_db::events::{Disposition, EventStatus, Settled, Settlement, Start};

use super::super::names::{self, AUDITED, HOUR_MS, IDLE, NEVER_MS, START_MS};
use super::calls::{Caller, Turn};
use super::setup::{create, event};
use crate::config::BrokerSetup;
use crate::random::Draw;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Auditor {
    /// The remaining calls of the current topic, without the open one.
    duties: VecDeque<Request>,
    /// The time at which it starts a new topic, or `None` while it works or has finished.
    starts_at: Option<WorldTime>,
    topics: u64,
    /// The partitions of each, or 0 to draw them.
    partitions: u32,
    /// The machines for the topic's creation and for the other calls. They differ, so that a broker has
    /// to look the topic up.
    machines: [usize; 2],
    /// True until it has had every event once. It fails some of those deliveries.
    is_first_round: bool,
}

impl Auditor {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let starts_at = setup.edits.then_some(WorldTime::ZERO);
        Self {
            duties: VecDeque::new(),
            starts_at,
            topics: 0,
            partitions: setup.spread_partitions(),
            machines: [0, 1],
            is_first_round: true,
        }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if turn.is_healed && self.starts_at.take_if(|at| *at <= turn.now).is_some() {
            self.topics += 1;
            self.duties = duties(&names::ledger(self.topics), self.partitions, turn.draw);
            self.is_first_round = true;
            self.call_next(turn);
        }
    }

    pub(super) fn ended(&mut self, request: Request, result: Result<Response, Refused>, turn: &mut Turn<'_>) {
        let role = role(&request);
        let follow_ups = match result {
            Ok(response) => self.follow_ups(request, response, turn),
            Err(Refused::Invalid(_)) if matches!(request, Request::SetSchedule(_)) => Some(Vec::new()),
            Err(_) => None,
        };
        let Some(follow_ups) = follow_ups else {
            self.machines[role] += 1;
            self.starts_at = Some(turn.in_about(500 * MILLISECOND));
            return;
        };
        follow_ups.into_iter().rev().for_each(|request| self.duties.push_front(request));
        self.call_next(turn);
    }

    fn call_next(&mut self, turn: &mut Turn<'_>) {
        if let Some(request) = self.duties.pop_front() {
            turn.call_at(
                self.machines[role(&request)] % turn.machines,
                Caller::Auditor,
                request,
                PATIENCE_NS,
            );
        }
    }

    /// Returns the calls that a reply leads to, or `None` if a delivery has gone astray.
    fn follow_ups(
        &mut self,
        request: Request,
        response: Response,
        turn: &mut Turn<'_>,
    ) -> Option<Vec<Request>> {
        Some(match (request, response) {
            (request, Response::Claim(Claimed { deliveries: claimed, .. })) => {
                let mut calls: Vec<_> = claimed.iter().map(|of| self.settle(of, turn.draw)).collect();
                if calls.is_empty() {
                    return None;
                } else if turn.history.ledger.has_buffered() {
                    calls.push(request);
                } else {
                    self.is_first_round = false;
                }
                calls
            }
            (_, Response::Settle(settled)) if settled.results != [Settled::Done] => return None,
            (Request::ListEvents(call), Response::ListEvents(page)) if !page.next.is_empty() => {
                vec![ListEvents { page: page.next, ..call }.into()]
            }
            (Request::ListDead(call), Response::ListDead(page)) => {
                let first = page.rows.first().map(|row| {
                    let letter = LetterId { partition_id: row.event.partition.shown_id, seq: row.seq };
                    GetDead { topic: call.topic.clone(), group: call.group.clone(), letter }.into()
                });
                let next = (!page.next.is_empty()).then(|| ListDead { page: page.next, ..call }.into());
                first.into_iter().chain(next).collect()
            }
            // A transfer to the primary leaves the balancer's work as it is.
            (_, Response::ClusterStatus(state)) => {
                let (report, _) = state.groups.first()?;
                let group = GroupId::new(report.group);
                let to = NodeId::new(report.primary?);
                vec![TransferLeader { group, to }.into()]
            }
            _ => Vec::new(),
        })
    }

    /// Fails the events whose ids name a reason, and others at random.
    fn settle(&self, Delivered { membership, delivery, event, .. }: &Delivered, draw: &mut Draw) -> Request {
        let named = REASONS.into_iter().find(|reason| event.name.message_id == *reason);
        let disposition = match named.or_else(|| draw.coin().then(|| *draw.pick(&REASONS))) {
            Some(why) if self.is_first_round => Disposition::Nack { rest: None, why: why.to_owned() },
            _ => Disposition::Ack,
        };
        let seq = delivery.grant.seq;
        let attempt = delivery.attempt;
        let granted = delivery.grant.op;
        let settlements = vec![Settlement { seq, attempt, granted, disposition }];
        Settle { membership: (**membership).clone(), settlements, reports: Vec::new() }.into()
    }
}

fn role(request: &Request) -> usize {
    usize::from(!matches!(request, Request::CreateTopic(_)))
}

fn duties(name: &str, partitions: u32, draw: &mut Draw) -> VecDeque<Request> {
    let topic = || name.to_owned();
    let group = || AUDITED.to_owned();
    let ready = |id: &str| event(id.to_owned(), 1, id);
    let scheduled = |id: &str| event(id.to_owned(), NEVER_MS, id);
    let others = (0..draw.below(4)).map(|number| ready(&format!("event-{number}")));
    let batch = REASONS.map(ready).into_iter().chain(others).chain(["later", "last"].map(scheduled));
    let options = GroupRequest {
        attempts_max: Some(1),
        ack_timeout: Some(Nanos::from_secs(3600)),
        ..GroupRequest::default()
    };
    let limit = draw.between(1, 4) as u32;
    let count = draw.between(1, 8) as u32;
    let list =
        |status| ListEvents { topic: topic(), status, group: group(), limit, page: String::new() }.into();
    let list_dead = || {
        ListDead { topic: topic(), group: group(), limit, page: String::new(), order: LetterOrder::Position }
            .into()
    };
    let claim = || {
        let options = GroupRequest::default();
        let worker = "auditor".to_owned();
        Claim { topic: topic(), group: group(), options, worker, count, wait: Duration::from_secs(1) }.into()
    };
    let redrive = |dry_run| {
        let why_contains = REASONS[0].to_owned();
        RedriveMatching {
            topic: topic(),
            group: group(),
            why_contains,
            dry_run,
            ..RedriveMatching::default()
        }
        .into()
    };
    let describe = || DescribeEvents { topic: topic(), event: ready("first").name, in_full: false }.into();
    let mut duties = VecDeque::from([
        create(name, *draw.pick(&[partitions, 1]), 1000),
        Publish { topic: topic(), event: ready("first"), when_full: WhenFull::Wait }.into(),
        CreateGroup { topic: topic(), group: group(), options }.into(),
        // This group has no consumer, so compaction keeps the events that the other has finished.
        CreateGroup { topic: topic(), group: IDLE.to_owned(), options: GroupRequest::default() }.into(),
        PublishBatch { events: batch.map(|event| (topic(), event)).collect() }.into(),
        GetScheduled { topic: topic(), event: scheduled("later").name }.into(),
        list(EventStatus::Scheduled),
        list(EventStatus::Buffered),
        claim(),
        list(EventStatus::Dead),
        list_dead(),
        redrive(true),
        redrive(false),
        list_dead(),
        ResolveDead { topic: topic(), group: group(), letters: Vec::new(), resolution: Resolution::Discard }
            .into(),
        claim(),
        list(EventStatus::Discarded),
        list(EventStatus::Processed),
        SeekGroup {
            topic: topic(),
            group: group(),
            to: Start::Earliest,
            partition_id: None,
            coverage: Coverage::Safe,
        }
        .into(),
        claim(),
        describe(),
        DeleteGroup { topic: topic(), group: IDLE.to_owned(), force: false }.into(),
        describe(),
    ]);
    duties.extend(schedule_duties(name, draw));
    duties.push_back(ClusterStatus.into());
    duties
}

fn schedule_duties(name: &str, draw: &mut Draw) -> [Request; 8] {
    let topic = || name.to_owned();
    let name = || "hourly".to_owned();
    let set = |cron: &str, every_ms| {
        let cron = cron.to_owned();
        let event = event(name(), 0, "report");
        SetSchedule {
            topic: topic(),
            name: name(),
            cron,
            zone: String::new(),
            every_ms,
            event,
            options: Default::default(),
        }
        .into()
    };
    let mut backfill = || {
        let from_ms = START_MS - (10_000 + draw.below(3) as i64) * HOUR_MS + draw.below(2) as i64;
        let to_ms = START_MS - (9_999 - draw.below(3) as i64) * HOUR_MS - draw.below(2) as i64;
        Backfill { topic: topic(), name: name(), from_ms, to_ms, is_job: false, allows_repeats: true }.into()
    };
    [
        set("", 1),
        set("@every 1h", 0),
        backfill(),
        backfill(),
        TriggerSchedule { topic: topic(), name: name() }.into(),
        ListSchedules { topic: topic(), after: String::new(), count: u32::MAX }.into(),
        DeleteSchedule { topic: topic(), name: name() }.into(),
        ListSchedules { topic: topic(), after: String::new(), count: u32::MAX }.into(),
    ]
}

/// The reasons for which deliveries fail. The auditor redrives the first, and discards the second.
const REASONS: [&str; 2] = ["timeout", "malformed"];
/// Longer than a broker works on any of these calls.
const PATIENCE_NS: u64 = 60 * SECOND;
