//! A user of scheduled webhooks, custom headers, schedule options and a pattern. It also publishes
//! events that try to choose where they are posted, and asks for the clock to be advanced.

use std::time::Duration;

use chronon_broker::api::{
    AdvanceClock, CatchUp, DescribeEvents, GroupRequest, Header, LetterOrder, ListDead, ListScheduled,
    Publish, Refused, Request, Response, ScheduleOptions, ScheduleWebhook, SetEndpoint, SetSchedule,
    SubscribeTopics, WEBHOOK_ENDPOINT, WEBHOOK_URL_KEY, WebhookTiming, WhenFull,
};
use chronon_core::types::Nanos;
use chronon_db::events::{Due, EventData, EventName};

use super::super::names::{
    DEAD_ORIGIN, FEED_GROUP, FEED_PATTERN, FEEDS, FIXED_TOPIC, FIXED_URL, LIVE_ORIGIN, LIVE_TOPIC,
    MIX_HEADER, START_MS,
};
use super::calls::{Caller, Turn};
use super::setup::{create, event};
use crate::config::BrokerSetup;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Customer {
    /// The calls to make, each with its earliest time. Most are repeated until they succeed.
    planned: Vec<(WorldTime, Request)>,
    /// The time of its next webhook or query, or `None` if the run has no customer.
    acts_at: Option<WorldTime>,
    webhooks: u64,
    has_tuned: bool,
}

impl Customer {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let subscribe = SubscribeTopics {
            topics: vec![FEED_PATTERN.to_owned()],
            group: FEED_GROUP.to_owned(),
            options: GroupRequest { ack_timeout: Some(Nanos::from_secs(2)), ..GroupRequest::default() },
            subscription_id: "customer".to_owned(),
            credits: 16,
            deliveries_max: u64::MAX,
            worker: String::new(),
        };
        let at = |seconds| WorldTime::ZERO.after(seconds * SECOND);
        let mut planned = vec![
            (at(0), create(FIXED_TOPIC, 0, 100)),
            (at(0), create(FEEDS[0], 0, 100)),
            (at(1), subscribe.into()),
            (at(2), AdvanceClock { by: Duration::from_secs(3600), patience: None }.into()),
            (at(4), create(FEEDS[1], 1, 100)),
        ];
        planned.retain(|_| setup.customer);
        Self { planned, acts_at: setup.customer.then_some(WorldTime::ZERO), webhooks: 0, has_tuned: false }
    }

    /// Returns a call that it has yet to make. Its subscription never ends.
    pub(super) fn pending(&self) -> Option<&Request> {
        let mut requests = self.planned.iter().map(|(_, request)| request);
        requests.find(|request| !matches!(request, Request::SubscribeTopics(_)))
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        for (_, request) in self.planned.extract_if(.., |(at, _)| *at <= now) {
            let patience_ns =
                if matches!(request, Request::SubscribeTopics(_)) { u64::MAX } else { 10 * SECOND };
            turn.call_for(Caller::Customer, request, patience_ns);
        }
        if self.acts_at.is_none_or(|at| at > now) {
            return;
        }
        self.acts_at = Some(turn.in_about(400 * MILLISECOND));
        if !turn.is_healed {
            self.webhooks += 1;
            let request = webhook(self.webhooks, turn);
            turn.call(Caller::Customer, request);
        }
        let topic = || LIVE_TOPIC.to_owned();
        let page = String::new();
        for _ in 0..2 {
            let message_id = format!("call-{}", turn.draw.below(self.webhooks + 1));
            let event = EventName { partition_key: String::new(), message_id };
            turn.call(Caller::Nobody, DescribeEvents { topic: topic(), event, in_full: true });
        }
        if turn.draw.coin() {
            turn.call(Caller::Nobody, ListScheduled { topic: topic(), limit: 2, page });
        } else {
            let group = format!("endpoint:{WEBHOOK_ENDPOINT}");
            turn.call(
                Caller::Nobody,
                ListDead { topic: topic(), group, limit: 0, page, order: LetterOrder::Position },
            );
        }
    }

    pub(super) fn ended(
        &mut self,
        request: Request,
        result: &Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let next = match (&request, result) {
            (Request::AdvanceClock(_), _) | (Request::SetSchedule(_), Err(Refused::Invalid(_))) => Vec::new(),
            (Request::CreateTopic(call), Ok(_)) if call.topic == FIXED_TOPIC => {
                let headers = Some(vec![Header::new(MIX_HEADER, "fixed")]);
                vec![SetEndpoint { headers, ..impatient(FIXED_TOPIC, "fixed", FIXED_URL.to_owned()) }.into()]
            }
            (Request::CreateTopic(call), Ok(_)) => schedules(&call.topic),
            (Request::SetEndpoint(call), Err(Refused::Invalid(_)))
                if call.target.starts_with(LIVE_ORIGIN) =>
            {
                Vec::new()
            }
            (Request::SetEndpoint(call), Ok(_)) => vec![forged(&call.topic)],
            (_, Ok(Response::ScheduleWebhook(done)))
                if done.topic == LIVE_TOPIC && !std::mem::replace(&mut self.has_tuned, true) =>
            {
                // The second call must be refused: its target would replace the webhooks' own URLs.
                let targets = [String::new(), format!("{LIVE_ORIGIN}/")];
                targets.map(|target| impatient(LIVE_TOPIC, WEBHOOK_ENDPOINT, target).into()).into()
            }
            (Request::SubscribeTopics(_), _) | (_, Err(_)) => vec![request],
            (_, Ok(_)) => Vec::new(),
        };
        self.planned.extend(next.into_iter().map(|request| (turn.in_about(200 * MILLISECOND), request)));
    }
}

fn webhook(number: u64, turn: &mut Turn<'_>) -> ScheduleWebhook {
    let origin = if turn.draw.below(3) == 0 { DEAD_ORIGIN } else { LIVE_ORIGIN };
    ScheduleWebhook {
        url: format!("{origin}/{}?n={number}", number % 3),
        body: format!("call-{number}").into_bytes().into(),
        headers: vec![Header::new(MIX_HEADER, number.to_string())],
        id: format!("call-{number}"),
        timing: WebhookTiming::Once(Due::At(turn.wall_ms + turn.draw.below(2000) as i64)),
        is_allowed: true,
        ..ScheduleWebhook::default()
    }
}

/// Returns an endpoint whose retries fit into a run.
fn impatient(topic: &str, name: &str, target: String) -> SetEndpoint {
    SetEndpoint {
        topic: topic.to_owned(),
        name: name.to_owned(),
        target,
        timeout: Some(Nanos::from_secs(1)),
        attempts_max: (topic == FIXED_TOPIC).then_some(0),
        backoff: Some(Nanos::from_millis(100)),
        backoff_max: Some(Nanos::from_secs(1)),
        ..SetEndpoint::default()
    }
}

/// Returns an event whose meta names a URL that its topic's endpoint must not post to.
fn forged(topic: &str) -> Request {
    let meta = vec![(WEBHOOK_URL_KEY.to_owned(), format!("{DEAD_ORIGIN}/forged"))];
    let event = EventData { meta, ..event("forged", 1) };
    Publish { topic: topic.to_owned(), event, when_full: WhenFull::Wait }.into()
}

fn schedules(topic: &str) -> Vec<Request> {
    let none = ScheduleOptions::default();
    let policy = |catch_up, jitter_ms| ScheduleOptions { catch_up, jitter_ms, grace_ms: Some(1000), ..none };
    // At the short interval, a slow commit overtakes more instants than one plan holds.
    let (counted_ms, jitter_ms) = if topic.ends_with("late") { (200, 140) } else { (1000, 700) };
    let all = [
        (
            "counted",
            counted_ms,
            ScheduleOptions { start_ms: Some(START_MS + 6000), count: Some(20), jitter_ms, ..none },
        ),
        ("bounded", 2000, ScheduleOptions { end_ms: Some(START_MS + 14_000), ..none }),
        ("skip", 2000, policy(CatchUp::Skip, 500)),
        ("latest", 2000, policy(CatchUp::Latest, 0)),
    ];

    let declare = |(name, every_ms, options): (&str, u64, ScheduleOptions)| {
        let topic = topic.to_owned();
        let name = name.to_owned();
        let cron = String::new();
        let zone = String::new();
        SetSchedule {
            event: event(&format!("{topic} {name}"), 0),
            topic,
            name,
            cron,
            zone,
            every_ms,
            options,
        }
        .into()
    };
    all.into_iter().map(declare).collect()
}
