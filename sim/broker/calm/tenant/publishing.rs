//! A tenant's probes, its ballast, and the other calls that make its trouble.

use std::sync::Arc;
use std::time::Duration;

use chronon_broker::api::{
    Authorize, CatchUp, ConnectionId, Coverage, CreateLog, Credential, DescribeAccess, DescribeTopics,
    IfKnown, PauseGroup, PauseTopic, Produce, Publish, PublishBatch, RedriveMatching, Refused,
    RemoveEndpoint, ReplaceEvent, Request, Response, ScheduleOptions, ScheduleWebhook, SeekGroup,
    SetSchedule, SplitTopic, Transact, WEBHOOK_ENDPOINT, WEBHOOK_URL_KEY, WebhookTiming, WhenFull,
};
use chronon_broker::io::Input;
use chronon_broker::records::{BatchWriter, Headers, ProducedBatch, Record};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{Due, EventData, EventName, Expires, Start, TopicConfig};

use super::super::super::names::{HOUR_MS, START_MS, wall_ms};
use super::super::label::Label;
use super::super::line::{Aim, Lane, OpenCall, Turn};
use super::super::plan::{Failure, INTERVENTION_NS, Intake, Outlet, Recall, Resource, Trouble};
use super::super::quota::OCCURRENCES;
use super::preparing::create;
use super::{Act, GROUP, KEYS, Tenant, WANTED};
use crate::time::{MILLISECOND, SECOND, WorldTime};

impl Tenant {
    /// Begins the trial.
    pub(super) fn load(&mut self, turn: &mut Turn<'_>) {
        let trouble = self.habits.trouble;
        let (count, _) = trouble.ballast();
        let is_spread = !matches!(trouble, Trouble::Backlog | Trouble::BlockedKey(_));
        let is_owed = matches!(
            trouble,
            Trouble::SlowConsumer { .. } | Trouble::Shuffled | Trouble::ExpiringJwts | Trouble::ReceiverDown
        );
        let mut events = Vec::new();
        for index in 0..count {
            // One good event lies amid the bad ones.
            let is_buried = matches!(trouble, Trouble::BadEvents(Failure::Status(_))) && index == count / 3;
            let serial = self.next_serial();
            let label = if is_buried { Label::Probe(serial) } else { Label::Ballast(serial) };
            let lane = if is_spread { *turn.draw.pick(&self.lanes) } else { self.ballast_lane() };
            let delay_ms = if trouble == Trouble::Shuffled { 500 + 100 * turn.draw.below(15) } else { 0 };
            let mut event = self.event(label, lane.key, delay_ms);
            if trouble == Trouble::Recalled(Recall::Expiry) {
                event.expires = Some(Expires::At(wall_ms(turn.now.after(INTERVENTION_NS))));
            }
            if is_buried || is_owed {
                self.oracle().owe(label, lane, turn.now, false);
            }
            events.push((self.topic.clone(), event));
        }
        for batch in events.chunks(trouble.ballast_batch()) {
            turn.call(
                self.index,
                self.publishes_at,
                Aim::Check,
                PublishBatch { events: batch.to_vec().into() },
            );
        }
        if trouble == Trouble::FullTopic {
            for _ in 0..4 {
                let label = Label::Ballast(self.next_serial());
                turn.call(
                    self.index,
                    self.publishes_at,
                    Aim::Check,
                    self.schedule(label, CatchUp::All, 5000),
                );
            }
        }
        self.agenda.insert(Act::Probe, turn.now.after(self.habits.probes_after_ns));
        // The planner's node must have read the new identity.
        let lead_ns = if trouble == Trouble::Greedy(Resource::Occurrences) { 3 * SECOND / 2 } else { 0 };
        self.agenda.insert(Act::Pester, turn.now.after(lead_ns));
        // A consumer resubscribes while it has a whole window to work on.
        let delay_ns =
            if matches!(trouble, Trouble::SlowConsumer { .. }) { SECOND / 2 } else { INTERVENTION_NS };
        self.agenda.insert(Act::Intervene, turn.now.after(delay_ns));
    }

    pub(super) fn probe(&mut self, turn: &mut Turn<'_>) {
        let topic = self.topic.clone();
        let label = Label::Probe(self.next_serial());
        // The first key is that of the ballast, and a key of an ordered group has one delivery at a time.
        let lane = self.lanes[1 + self.serial as usize % (KEYS - 1)];
        let delay_ms =
            if self.habits.intake == Intake::Produce { 0 } else { *turn.draw.pick(&[0, 0, 300, 1500]) };
        let event = self.event(label, lane.key, delay_ms);
        let request: Request = match self.habits.intake {
            Intake::Publish => Publish { topic, event, when_full: WhenFull::Refuse }.into(),
            Intake::Batch => PublishBatch { events: vec![(topic, event)].into() }.into(),
            Intake::Replace => {
                ReplaceEvent { topic, event, rearms: turn.draw.coin(), coverage: Coverage::Safe }.into()
            }
            Intake::Transact => Transact { acks: Vec::new(), events: vec![(topic, event)] }.into(),
            Intake::Produce => self.record(label, lane, turn.now).into(),
            Intake::Webhook => self.webhook(label, delay_ms).into(),
            Intake::Schedule(catch_up) => self.schedule(Label::Occurrence(0), catch_up, 1000).into(),
        };
        let aim = if matches!(request, Request::SetSchedule(_)) {
            Aim::Send { label, lane: self.ballast_lane(), delay_ms }
        } else {
            // More probes must come during a rest than one round of posts takes.
            let is_resting = self.habits.trouble == Trouble::BadEvents(Failure::RetryAfter);
            let pause_ns =
                self.habits.probe_pause_ns + if is_resting { 0 } else { turn.draw.below(2 * SECOND / 3) };
            self.agenda.insert(Act::Probe, turn.now.after(pause_ns));
            Aim::Send { label, lane, delay_ms }
        };
        turn.call(self.index, self.publishes_at, aim, request);
    }

    /// Takes the success of a publish.
    pub(super) fn sent(&mut self, open: &OpenCall, turn: &mut Turn<'_>) {
        let Aim::Send { label: label @ Label::Probe(_), lane, delay_ms } = open.aim else { return };
        let intake = self.habits.intake;
        let oracle = self.oracle();
        if !matches!(intake, Intake::Schedule(_)) {
            return oracle.owe(label, lane, turn.now.after(delay_ms * MILLISECOND), delay_ms == 0);
        }
        for second in turn.now.as_nanos() / SECOND + 2..oracle.conditions.end.as_nanos() / SECOND {
            let label = Label::Occurrence(START_MS as u64 / 1000 + second);
            oracle.owe(label, lane, WorldTime::from_nanos(second * SECOND), false);
        }
    }

    pub(super) fn pester(&mut self, is_publishing: bool, turn: &mut Turn<'_>) {
        let pause_ms = match self.habits.trouble {
            Trouble::ExpiringJwts => {
                let credential = self.credential(turn.now);
                turn.call_with(credential, self.index, self.receives_at, Aim::Check, DescribeAccess.into());
                500
            }
            _ if !is_publishing => return,
            Trouble::Greedy(resource) => return self.spend(resource, turn),
            Trouble::Edited => {
                if turn
                    .line
                    .find(self.index, |open| matches!(open.request, Request::SetSchedule(_)))
                    .is_none()
                {
                    let mut call = self.schedule(Label::Occurrence(0), CatchUp::All, 1000);
                    call.event = self.event(Label::Occurrence(0), turn.draw.pick(&self.lanes).key, 0);
                    turn.call(self.index, self.settles_at, Aim::Check, call);
                }
                1300
            }
            Trouble::FullTopic => {
                self.send_ballast(turn.draw.between(100, 900), turn);
                100
            }
            Trouble::Flood { cancels } => {
                let is_ballast =
                    |open: &OpenCall| matches!(open.aim, Aim::Send { label: Label::Ballast(_), .. });
                if let Some(call) = turn.line.find(self.index, is_ballast).filter(|_| cancels) {
                    let open = turn.line.cancel(call);
                    self.oracle().abandon(turn.now, &open);
                }
                // Those that fall due in the silence must be read from its group.
                self.send_ballast(*turn.draw.pick(&[0, 1500]), turn);
                90
            }
            _ => return,
        };
        self.agenda.insert(Act::Pester, turn.now.after(pause_ms * MILLISECOND));
    }

    /// Takes the end of a greedy client's call, and plans the next.
    pub(super) fn spent(&mut self, open: &OpenCall, result: Result<Response, Refused>, turn: &mut Turn<'_>) {
        let quota = self.quota.as_mut().expect("a greedy client has a quota");
        if let Ok(Response::DescribeTopics(states)) = &result {
            let views = states[0].partitions.iter().flat_map(|state| &state.view);
            quota.occurred(open.asked_at, turn.now, views.map(|view| view.next_offset).sum(), turn.findings);
        } else if let Err(Refused::Invalid(_)) = result {
            quota.refused(open.asked_at, turn.now, Duration::ZERO, turn.findings);
        } else if let Err(Refused::OverQuota { retry_after, .. }) = result {
            quota.refused(open.asked_at, turn.now, retry_after, turn.findings);
            if let Some(connection) = self.connections.pop_if(|_| turn.draw.coin()) {
                turn.line.outbox.push((open.machine, Input::Disconnected(connection)));
                quota.disconnected();
            }
        } else {
            quota.accepted(open.asked_at, turn.now, turn.findings);
            if let Request::Authorize(call) = &open.request {
                self.connections.push(call.connection);
            }
        }
        // A long pause must save up no more than a burst.
        let pause_ms = if turn.draw.below(30) == 0 { 2500 } else { 50 };
        let pause_ms = match quota.resource {
            Resource::PendingEvents | Resource::Partitions | Resource::Occurrences => 800,
            Resource::Requests | Resource::Bytes | Resource::Connections => pause_ms,
        };
        self.agenda.insert(Act::Pester, turn.now.after(pause_ms * MILLISECOND));
    }

    pub(super) fn intervene(&mut self, turn: &mut Turn<'_>) {
        let topic = self.topic.clone();
        let group = match self.habits.outlet {
            Outlet::Endpoint { .. } | Outlet::Forward => format!("{ENDPOINT_GROUP_PREFIX}{WEBHOOK_ENDPOINT}"),
            _ => GROUP.to_owned(),
        };
        let request: Request = match self.habits.trouble {
            Trouble::SlowConsumer { resubscribes: true } => return self.resubscribe(turn),
            Trouble::Recalled(Recall::Expiry) => return self.oracle().recall(turn.now),
            Trouble::Recalled(Recall::PauseGroup) => PauseGroup { topic, group, pauses: true }.into(),
            Trouble::Recalled(Recall::PauseTopic) => PauseTopic { topic, pauses: true }.into(),
            Trouble::Recalled(Recall::Seek) => {
                SeekGroup { topic, group, to: Start::Latest, partition_id: None, coverage: Coverage::Safe }
                    .into()
            }
            Trouble::Recalled(Recall::RemoveEndpoint) => {
                RemoveEndpoint { topic, name: WEBHOOK_ENDPOINT.to_owned() }.into()
            }
            Trouble::Recalled(Recall::MoveEndpoint) => self.endpoint(format!("{}/moved", self.origin)).into(),
            Trouble::ExpiringJwts if !self.inbox.is_empty() || self.is_settling(turn) => {
                self.agenda.insert(Act::Intervene, turn.now);
                return;
            }
            Trouble::ExpiringJwts => {
                RedriveMatching { topic, group, rate_per_s: 1, ..RedriveMatching::default() }.into()
            }
            _ => return,
        };
        turn.call_with(self.credential(turn.now), self.index, self.receives_at, Aim::Intervene, request);
    }

    pub(super) fn intervened(&mut self, open: &OpenCall, response: Response, turn: &mut Turn<'_>) {
        if !matches!(response, Response::RedriveMatching(())) {
            return self.oracle().recall(turn.now);
        }
        let (count, _) = self.habits.trouble.ballast();
        turn.findings.check("QuotaExact", turn.now.since(open.asked_at) > (count - 2) * SECOND, || {
            format!("expected a redrive of {count} letters to keep to one a second, but it was faster")
        });
    }

    pub(super) fn event(&self, label: Label, key: usize, delay_ms: u64) -> EventData {
        let is_ballast = matches!(label, Label::Ballast(_));
        let mut meta = if is_ballast { Vec::new() } else { vec![(WANTED.0.to_owned(), WANTED.1.to_owned())] };
        if self.habits.intake == Intake::Webhook {
            let path = if is_ballast { "dead" } else { "in" };
            meta.push((WEBHOOK_URL_KEY.to_owned(), format!("{}/{path}?{}", self.origin, label.id())));
        }
        EventData {
            name: EventName { partition_key: String::new(), message_id: label.id() },
            ordering_key: format!("key-{key}"),
            due: Due::In(delay_ms),
            expires: None,
            payload: label.payload(if is_ballast { self.habits.trouble.ballast().1 } else { 0 }).into(),
            meta,
            allow_duplicate: false,
            fields: None,
        }
    }

    pub(super) fn webhook(&self, label: Label, delay_ms: u64) -> ScheduleWebhook {
        ScheduleWebhook {
            url: format!("{}/in", self.origin),
            body: label.payload(0).into(),
            headers: Vec::new(),
            // Tenants may share an identity, and with it their ids.
            id: format!("{}-{}", self.index, label.id()),
            timing: WebhookTiming::Once(Due::In(delay_ms)),
            expires: None,
            if_known: IfKnown::Duplicate,
            is_allowed: true,
        }
    }

    fn schedule(&self, label: Label, catch_up: CatchUp, every_ms: u64) -> SetSchedule {
        SetSchedule {
            topic: self.topic.clone(),
            name: label.id(),
            cron: String::new(),
            zone: String::new(),
            every_ms,
            event: self.event(label, self.ballast_lane().key, 0),
            options: ScheduleOptions {
                catch_up,
                count: (self.habits.trouble == Trouble::Edited).then_some(100),
                grace_ms: (catch_up != CatchUp::All).then_some(1500),
                ..ScheduleOptions::default()
            },
        }
    }

    fn record(&self, label: Label, lane: Lane, now: WorldTime) -> Produce {
        let value = label.payload(0);
        let mut writer = BatchWriter::new(0);
        writer.push(
            0,
            &Record { timestamp: wall_ms(now), key: None, value: Some(&value), headers: Headers::NONE },
        );
        let mut bytes = Vec::new();
        writer.finish(&mut bytes);
        let batch = ProducedBatch::parse(&bytes.into()).expect("the batch is valid");
        Produce {
            partition: (self.topic.clone(), lane.position),
            transactional_id: None,
            batches: vec![batch],
        }
    }

    fn send_ballast(&mut self, delay_ms: u64, turn: &mut Turn<'_>) {
        let label = Label::Ballast(self.next_serial());
        let lane = self.ballast_lane();
        let event = self.event(label, lane.key, delay_ms);
        let call = Publish { topic: self.topic.clone(), event, when_full: WhenFull::Refuse };
        turn.call(self.index, self.publishes_at, Aim::Send { label, lane, delay_ms }, call);
    }

    /// Makes a greedy client's call. Every call that publishes must count against the quota.
    fn spend(&mut self, resource: Resource, turn: &mut Turn<'_>) {
        let serial = self.next_serial();
        let topic = self.side_topic("greed");
        let delay_ms = *turn.draw.pick(&[0, HOUR_MS as u64]);
        let event = self.event(Label::Ballast(serial), serial as usize, delay_ms);
        let request: Request = match turn.draw.below(5) {
            _ if resource == Resource::Connections => {
                let connection = ConnectionId((self.index as u64) << 32 | serial);
                Authorize { method: "Greedy".to_owned(), connection, shows_cluster: false }.into()
            }
            _ if resource == Resource::Occurrences => self.declare_or_count(topic),
            choice if resource == Resource::Partitions => add_partition(topic, serial, choice),
            0 => Publish { topic, event, when_full: WhenFull::Refuse }.into(),
            1 => Publish { topic, event, when_full: WhenFull::Wait }.into(),
            2 => PublishBatch { events: vec![(topic, event)].into() }.into(),
            3 => ReplaceEvent { topic, event, rearms: false, coverage: Coverage::Safe }.into(),
            _ => Transact { acks: Vec::new(), events: vec![(topic, event)] }.into(),
        };
        let credential = Credential::Certificate(Arc::new(self.name.clone()));
        turn.call_with(credential, self.index, self.publishes_at, Aim::Spend, request);
    }

    /// Returns the call that declares a schedule which outruns its quota, and later those that count its events.
    fn declare_or_count(&self, topic: String) -> Request {
        if !self.quota.as_ref().expect("a greedy client has a quota").is_unused() {
            return DescribeTopics { topic: Some(topic) }.into();
        }
        let mut call = SetSchedule { topic, ..self.schedule(Label::Ballast(0), CatchUp::All, 100) };
        call.options.count = Some(OCCURRENCES);
        call.into()
    }

    pub(super) fn is_settling(&self, turn: &Turn<'_>) -> bool {
        turn.line.find(self.index, |open| matches!(open.aim, Aim::Settle(_))).is_some()
    }
}

/// Returns one of the calls that add a single partition.
fn add_partition(topic: String, serial: u64, choice: u64) -> Request {
    let new_topic = format!("{topic}-{serial}");
    match choice {
        0 | 1 => SplitTopic { topic, partition_ids: vec![0], moves_keys: true, from: None }.into(),
        2 => CreateLog { topic: new_topic, partitions: Some(1), settings: Vec::new(), validates_only: false }
            .into(),
        _ => create(new_topic, 1, TopicConfig::default()),
    }
}
