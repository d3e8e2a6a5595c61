//! A tenant's set-up: its topics, consumer group, endpoints and identity.

use std::sync::Arc;

use chronon_broker::api::{
    Claims, CreateGroup, CreateTopic, Credential, DescribeTopics, EnableAccess, GroupLimits, GroupRequest,
    KeySource, PublishBatch, Refused, Request, Response, SetEndpoint, SetGroupLimits, SetIdentity,
    SetJwtIssuer, WEBHOOK_ENDPOINT,
};
use chronon_core::types::{Nanos, Timestamp};
use chronon_db::catalog::PARTITIONS_MAX;
use chronon_db::catalog::access::{
    Action, Allotment, Identity, JwtAlgorithm, JwtIssuer, JwtKey, Pattern, Quota, Right,
};
use chronon_db::events::{Mode, TopicConfig};
use chronon_db::model::Retention;

use super::super::super::names::{admin_token, wall_ms};
use super::super::label::Label;
use super::super::line::{Aim, Lane, Turn};
use super::super::plan::{
    CONCURRENCY, HANGING_ENDPOINTS, ID_WINDOW_S, Intake, Outlet, SLOW_LEASE_NS, Trouble,
};
use super::super::quota::{allotment_of, quota_of};
use super::{GROUP, KEYS, Tenant, WANTED};
use crate::time::{MILLISECOND, WorldTime};

impl Tenant {
    pub(super) fn setup(&self, enables_access: bool, turn: &mut Turn<'_>) -> Vec<Request> {
        let mut calls: Vec<Request> = Vec::new();
        if enables_access {
            calls.push(EnableAccess { hash: admin_token() }.into());
            calls.push(SetJwtIssuer { issuer: Some(issuer()), source: KeySource::Given }.into());
        }
        let mut config = TopicConfig::default();
        if self.habits.trouble == Trouble::FullTopic {
            config.pending_max = turn.draw.between(1, 8);
        }
        if self.habits.trouble == Trouble::FullOfIds {
            config.strict = true;
            // A retained event keeps its id.
            config.retention = Retention::Queue(0);
            config.dedup_ids_max = ID_WINDOW_S;
            config.dedup_window = Nanos::from_secs(ID_WINDOW_S);
        }
        if self.habits.trouble == Trouble::Edited {
            // Deduplication must not hide an occurrence that is planned again.
            config.retention = Retention::Queue(0);
            config.dedup_window = Nanos::from_secs(3);
        }
        calls.push(match self.habits.intake {
            Intake::Webhook => self.webhook(Label::Scout(KEYS as u64), 0).into(),
            _ => create(self.topic.clone(), self.habits.partitions, config),
        });
        calls.push(DescribeTopics { topic: Some(self.topic.clone()) }.into());
        let scout = |key| (self.topic.clone(), self.event(Label::Scout(key as u64), key, 0));
        calls.push(PublishBatch { events: (0..KEYS).map(scout).collect() }.into());

        match self.habits.outlet {
            Outlet::Stream
                if matches!(self.habits.trouble, Trouble::SlowConsumer { .. }) && turn.draw.coin() =>
            {
                calls.extend(self.group_with_a_timeout());
            }
            Outlet::Stream | Outlet::Claims { .. } => calls.push(self.group().into()),
            Outlet::Fetch => {}
            Outlet::Endpoint { breaker } => {
                let is_origin = self.habits.intake == Intake::Webhook;
                let target = if is_origin { String::new() } else { format!("{}/in", self.origin) };
                let endpoint = SetEndpoint { breaker_failures: Some(breaker), ..self.endpoint(target) };
                let further = if matches!(self.habits.trouble, Trouble::HangingReceivers { .. }) {
                    HANGING_ENDPOINTS - 1
                } else {
                    0
                };
                calls.extend((0..further).map(|index| {
                    let target = format!("{}/more-{index}", self.origin);
                    SetEndpoint { name: format!("more-{index}"), target, ..endpoint.clone() }.into()
                }));
                calls.push(endpoint.into());
            }
            Outlet::Forward => {
                // The oracle must know the group that each probe passes.
                let partitions = if matches!(self.habits.trouble, Trouble::Recalled(_)) { 3 } else { 1 };
                calls.push(create(self.read_topic(), partitions, TopicConfig::default()));
                calls.push(DescribeTopics { topic: Some(self.read_topic()) }.into());
                calls.push(self.group().into());
                calls.push(self.endpoint(format!("topic:{}", self.read_topic())).into());
            }
        }
        match self.habits.trouble {
            Trouble::Greedy(resource) => {
                let partitions = turn.draw.between(1, 4);
                calls.push(create(self.side_topic("greed"), partitions as u32, TopicConfig::default()));
                let identity = self.identity(&self.side_topic("greed*"), quota_of(resource));
                calls.push(SetIdentity { allotment: allotment_of(resource, partitions), ..identity }.into());
            }
            Trouble::ExpiringJwts => calls.push(self.identity(&self.topic, Quota::default()).into()),
            _ => {}
        }
        calls
    }

    pub(super) fn prepare(&mut self, turn: &mut Turn<'_>) {
        if let Some(request) = self.preparations.front().filter(|_| !turn.line.has(self.index, Aim::Prepare))
        {
            turn.call(self.index, self.publishes_at, Aim::Prepare, request.clone());
        }
    }

    pub(super) fn prepared(&mut self, request: &Request, result: Result<Response, Refused>) {
        match result {
            Ok(Response::DescribeTopics(states)) => {
                let mut groups = states[0].partitions.iter().map(|state| state.partition.group);
                if states[0].topic.name == self.topic {
                    self.groups = groups.collect();
                } else {
                    self.target_group = groups.next();
                }
            }
            Ok(Response::PublishBatch(receipts)) => {
                for (key, receipt) in receipts.into_iter().flatten().enumerate() {
                    let position = receipt.partition_id.unsigned_abs() % PARTITIONS_MAX;
                    self.lanes.push(Lane { key, position, group: self.groups[position as usize] });
                }
                // A reader that always begins at the first partition then meets the ballast first.
                self.lanes.sort_by_key(|lane| lane.position);
            }
            Ok(_) => {}
            // An earlier user has turned it on.
            Err(Refused::Invalid(_)) if matches!(request, Request::EnableAccess(_)) => {}
            Err(_) => return,
        }
        self.preparations.pop_front();
    }

    /// Returns the topic of its consumer.
    pub(super) fn read_topic(&self) -> String {
        if self.habits.outlet == Outlet::Forward { self.side_topic("copy") } else { self.topic.clone() }
    }

    /// Returns the credential of its consumer. A JWT comes from an issuer whose clock is ahead.
    pub(super) fn credential(&self, now: WorldTime) -> Credential {
        if self.habits.trouble != Trouble::ExpiringJwts {
            return Credential::Token(admin_token());
        }
        let issued = Timestamp::from_nanos(wall_ms(now) as u64 * MILLISECOND);
        let JwtIssuer { issuer, audience, mut keys } = issuer();
        Credential::Jwt(Arc::new(Claims {
            subject: self.name.clone(),
            issuer,
            audience,
            key: keys.remove(0),
            not_before: issued.after(Nanos::from_secs(1)),
            expires: issued.after(Nanos::from_millis(2500)),
        }))
    }

    pub(super) fn endpoint(&self, target: String) -> SetEndpoint {
        let trouble = self.habits.trouble;
        SetEndpoint {
            topic: self.topic.clone(),
            name: WEBHOOK_ENDPOINT.to_owned(),
            target,
            concurrency: Some(CONCURRENCY),
            timeout: Some(Nanos::from_nanos(trouble.post_timeout_ns())),
            // A forward uses up its attempts only if its target is missing.
            attempts_max: Some((self.habits.outlet == Outlet::Forward).into()),
            backoff: Some(Nanos::from_nanos(trouble.backoff_ns())),
            backoff_max: Some(Nanos::from_nanos(4 * trouble.backoff_ns())),
            rate_per_s: match trouble {
                Trouble::Backlog => Some(8),
                Trouble::Recalled(_) if self.habits.outlet == Outlet::Forward => Some(3),
                Trouble::Recalled(_) => Some(1),
                _ => None,
            },
            ..SetEndpoint::default()
        }
    }

    fn group(&self) -> CreateGroup {
        let mut options = GroupRequest { ack_timeout: Some(Nanos::from_secs(10)), ..GroupRequest::default() };
        match self.habits.trouble {
            Trouble::BlockedKey(_) => options.mode = Some(Mode::Ordered),
            Trouble::Filtered => options.filter = vec![(WANTED.0.to_owned(), WANTED.1.to_owned())],
            Trouble::BadEvents(_) => options.ack_timeout = Some(Nanos::from_secs(3)),
            Trouble::SlowConsumer { .. } => {
                options.ack_timeout = Some(Nanos::from_nanos(SLOW_LEASE_NS));
                options.backoff = Some(Nanos::from_millis(50));
                options.backoff_max = options.backoff;
            }
            _ => {}
        }
        CreateGroup { topic: self.read_topic(), group: GROUP.to_owned(), options }
    }

    /// Returns a group whose jobs time out as soon as a slow consumer's leases would end.
    fn group_with_a_timeout(&self) -> [Request; 2] {
        let mut group = self.group();
        let timeout = group.options.ack_timeout.replace(Nanos::from_secs(10));
        let limits = GroupLimits { timeout, ..GroupLimits::default() };
        [group.into(), SetGroupLimits { topic: self.read_topic(), group: GROUP.to_owned(), limits }.into()]
    }

    fn identity(&self, topic: &str, quota: Quota) -> SetIdentity {
        let right =
            |action| Right { action, topics: Pattern(topic.to_owned()), groups: Pattern("*".to_owned()) };
        let mut rights: Vec<Right> = [Action::Publish, Action::Consume, Action::Manage].map(right).into();
        // The backlog of topics that it only reads must not count against its quota.
        rights.push(Right { topics: Pattern("*".to_owned()), ..right(Action::Read) });
        let identity =
            Identity { is_admin: false, rights, quota, accepts_certificate: true, accepts_jwt: true };
        SetIdentity { name: self.name.clone(), identity, allotment: Allotment::default() }
    }
}

pub(super) fn create(topic: String, partitions: u32, config: TopicConfig) -> Request {
    CreateTopic { topic, partitions, config, dedicated: None }.into()
}

fn issuer() -> JwtIssuer {
    let key = JwtKey { id: "calm".to_owned(), algorithm: JwtAlgorithm::EdDsa([9; 32]) };
    JwtIssuer { issuer: "https://calm.invalid".to_owned(), audience: "chronon".to_owned(), keys: vec![key] }
}
