//! The rights that each call needs, and the verdicts that the access state allows. This follows
//! `docs/operations/security.md`, and shares no code with the broker's check.

use chronon_broker::api::{
    CommitOffsets, Credential, DescribePartitions, KeySource, Membership, Request, SearchEvents, SendWebhook,
    SetFilteredEndpoint, SetJwtIssuer, Transact, WebhookTiming,
};
use chronon_core::types::Timestamp;
use chronon_db::catalog::access::Action::{self, Consume, Manage, Publish, Read};
use chronon_db::catalog::access::{AccessState, Identity, Pattern, Right};
use chronon_db::catalog::{ENDPOINT_GROUP_PREFIX, TOPIC_SCHEME};
use chronon_db::events::EventStatus;

use super::super::names::hook_topic;
use super::logs::Logs;
use crate::time::MILLISECOND;

/// One condition on a caller.
#[derive(Clone, Copy, Debug)]
pub(in crate::broker) enum Need<'a> {
    Credential,
    /// Any right on the topic.
    Sight(Scope<'a>),
    /// An action on a consumer group, or with `None`, on a whole topic.
    Right(Action, Scope<'a>, Option<&'a str>),
    /// A right that shows the schedules of a topic.
    Schedules(&'a str),
    /// Any right on a consumer group of a topic.
    GroupSight(&'a str, &'a str),
    /// An action on the Kafka group of this name, in some topic.
    KafkaGroup(Action, &'a str),
    /// The right to publish or to consume somewhere.
    Worker,
    Admin,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::broker) enum Scope<'a> {
    Topic(&'a str),
    Partition(i32),
    Cluster,
}

/// The treatment of a call under one access state, at one time.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Verdict {
    Admitted(Viewer),
    Unauthenticated,
    Denied,
}

/// The name and identity of a caller, or `None` while nothing is checked.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Viewer(pub Option<(String, Identity)>);

impl Viewer {
    pub(super) fn is_unrestricted(&self) -> bool {
        self.0.as_ref().is_none_or(|(_, identity)| identity.is_admin)
    }

    pub(super) fn sees(&self, topic: &str) -> bool {
        self.holds(|right| covers(&right.topics, topic))
    }

    pub(super) fn sees_group(&self, topic: &str, group: &str) -> bool {
        self.may(Consume, topic, Some(group)) || self.may(Read, topic, Some(group))
    }

    pub(super) fn fetches(&self, topic: &str) -> bool {
        let consumes =
            |right: &Right| matches!(right.action, Consume | Manage) && covers(&right.topics, topic);
        self.may(Read, topic, None) || self.holds(consumes)
    }

    pub(super) fn may(&self, action: Action, topic: &str, group: Option<&str>) -> bool {
        self.holds(|right| grants(right, action, group) && covers(&right.topics, topic))
    }

    fn holds(&self, suffices: impl Fn(&Right) -> bool) -> bool {
        self.0.as_ref().is_none_or(|(_, identity)| identity.is_admin || identity.rights.iter().any(suffices))
    }

    fn meets(&self, need: Need<'_>, logs: &Logs) -> bool {
        match need {
            Need::Credential => true,
            Need::Sight(Scope::Topic(topic)) => self.sees(topic),
            Need::Right(action, Scope::Topic(topic), group) => self.may(action, topic, group),
            // The call fails for another reason if its partition has never existed.
            Need::Sight(Scope::Partition(id)) => logs.place(id).is_none_or(|place| self.sees(&place.topic)),
            Need::Right(action, Scope::Partition(id), group) => {
                logs.place(id).is_none_or(|place| self.may(action, &place.topic, group))
            }
            Need::Sight(Scope::Cluster) => self.holds(|right| right.topics.0 == "*"),
            Need::Right(action, Scope::Cluster, group) => {
                self.holds(|right| grants(right, action, group) && right.topics.0 == "*")
            }
            Need::Schedules(topic) => {
                [Read, Consume, Action::Schedule].into_iter().any(|action| self.may(action, topic, None))
            }
            Need::GroupSight(topic, group) => self.sees_group(topic, group),
            Need::KafkaGroup(action, group) => self.holds(|right| grants(right, action, Some(group))),
            Need::Worker => self.holds(|right| right.action != Read),
            Need::Admin => self.is_unrestricted(),
        }
    }
}

/// Judges a call by one access state, at the time `wall_ms` of the node's clock.
pub(super) fn verdict(
    (credential, request): (&Credential, &Request),
    access: &AccessState,
    wall_ms: i64,
    logs: &Logs,
) -> Verdict {
    // Only a certificate protects the requests port of a cluster without access control.
    if !access.is_enabled() && matches!(request, Request::Administer(call) if !call.is_certified) {
        return Verdict::Unauthenticated;
    }
    let needs = needs(request);
    if !access.is_enabled() || needs.is_empty() {
        return Verdict::Admitted(Viewer(None));
    }
    let now = Timestamp::from_nanos(wall_ms.max(0) as u64 * MILLISECOND);
    let Some(caller) = authenticate(credential, access, now) else { return Verdict::Unauthenticated };
    let viewer = Viewer(Some(caller));
    if needs.iter().all(|need| viewer.meets(*need, logs)) {
        Verdict::Admitted(viewer)
    } else {
        Verdict::Denied
    }
}

fn authenticate(credential: &Credential, access: &AccessState, now: Timestamp) -> Option<(String, Identity)> {
    let (name, is_accepted): (&String, fn(&Identity) -> bool) = match credential {
        Credential::Token(hash) => {
            let token = access.tokens().values().find(|token| token.hash == *hash)?;
            if token.expires.is_some_and(|expires| now >= expires) {
                return None;
            }
            (&token.identity, |_| true)
        }
        Credential::Jwt(claims) => {
            let issuer = access.jwt_issuer()?;
            let is_valid = issuer.issuer == claims.issuer
                && issuer.audience == claims.audience
                && issuer.keys.contains(&claims.key)
                && claims.not_before.as_nanos() <= now.as_nanos() + NOT_BEFORE_LEEWAY_NS
                && now < claims.expires;
            if !is_valid {
                return None;
            }
            (&claims.subject, |identity| identity.accepts_jwt)
        }
        Credential::Certificate(name) => (name, |identity| identity.accepts_certificate),
        Credential::None | Credential::Rejected(_) | Credential::Unverified => return None,
    };
    let identity = access.identities().get(name).filter(|identity| is_accepted(identity))?;
    Some((name.clone(), identity.clone()))
}

/// Returns the conditions of a call. One without any is open to everybody.
pub(in crate::broker) fn needs(request: &Request) -> Vec<Need<'_>> {
    use Request as R;
    let need = match request {
        R::CreateTopic(call) => topic(Manage, &call.topic),
        R::AlterTopic(call) => topic(Manage, &call.topic),
        R::PauseTopic(call) => topic(Manage, &call.topic),
        R::DeleteTopic(call) => topic(Manage, &call.topic),
        R::SplitTopic(call) => topic(Manage, &call.topic),
        R::SetSchedule(call) => topic(Action::Schedule, &call.topic),
        R::UpdateSchedule(call) => topic(Action::Schedule, &call.topic),
        R::PauseSchedule(call) => topic(Action::Schedule, &call.topic),
        R::DeleteSchedule(call) => topic(Action::Schedule, &call.topic),
        R::TriggerSchedule(call) => topic(Action::Schedule, &call.topic),
        R::Backfill(call) => topic(Action::Schedule, &call.topic),
        R::RemoveEndpoint(call) => topic(Manage, &call.topic),
        R::CreateLog(call) => topic(Manage, &call.topic),
        R::ConfigureLog(call) => topic(Manage, &call.topic),
        R::GrowLog(call) => topic(Manage, &call.topic),
        R::TruncateLog(call) => topic(Manage, &call.partition.0),
        R::RunRetention(call) => Need::Right(Manage, Scope::Partition(call.partition_id), None),
        R::SetEndpoint(call) | R::SetFilteredEndpoint(SetFilteredEndpoint { endpoint: call, .. }) => {
            let target = call.target.strip_prefix(TOPIC_SCHEME).map(|target| topic(Publish, target));
            return [topic(Manage, &call.topic)].into_iter().chain(target).collect();
        }

        R::Publish(call) => topic(Publish, &call.topic),
        R::ReplaceEvent(call) => topic(Publish, &call.topic),
        R::CancelEvents(call) => topic(Publish, &call.topic),
        R::RescheduleEvents(call) => topic(Publish, &call.topic),
        R::CancelUnfinished(call) => topic(Publish, &call.topic),
        R::CancelMatching(call) => topic(Manage, &call.topic),
        R::Produce(call) => topic(Publish, &call.partition.0),
        R::PublishBatch(call) => {
            return call
                .events
                .listed()
                .iter()
                .map(|(name, _)| topic(Publish, name))
                .chain([Need::Credential])
                .collect();
        }
        R::ScheduleWebhook(call) | R::SendWebhook(SendWebhook { webhook: call, .. })
            if matches!(call.timing, WebhookTiming::Once(_)) =>
        {
            topic(Publish, hook_topic(&call.url))
        }
        R::ScheduleWebhook(call) | R::SendWebhook(SendWebhook { webhook: call, .. }) => {
            topic(Manage, hook_topic(&call.url))
        }

        R::GetScheduled(call) => topic(Read, &call.topic),
        R::ListScheduled(call) => topic(Read, &call.topic),
        R::DescribeEvents(call) => topic(Read, &call.topic),
        R::WatchEvent(call) => topic(Read, &call.topic),
        R::Replay(call) => topic(Read, &call.topic),
        R::InspectEvent(call) => topic(Read, &call.topic),
        R::Tail(call) => topic(Read, &call.topic),
        R::ListSchedules(call) => Need::Schedules(&call.topic),
        R::GetSchedule(call) => Need::Schedules(&call.topic),
        R::ListRuns(call) => topic(Read, &call.topic),
        R::AwaitOutcome(call) => topic(Read, &call.topic),
        R::DescribeGroupJobs(call) => Need::GroupSight(&call.topic, &call.group),
        R::DescribeTasks(call) => group(Read, &call.topic, &call.group),
        R::CompareEvent(call) => topic(Publish, &call.topic),
        R::StopSubscription(call) => group(Consume, &call.topic, &call.group),
        R::SyncPartition(call) => Need::Right(Read, Scope::Partition(call.partition_id), None),
        R::ListEvents(call) | R::SearchEvents(SearchEvents { listing: call, .. })
            if call.group.is_empty() || call.status == EventStatus::Scheduled =>
        {
            topic(Read, &call.topic)
        }
        R::ListEvents(call) | R::SearchEvents(SearchEvents { listing: call, .. }) => {
            group(Read, &call.topic, &call.group)
        }
        R::ListDead(call) => group(Read, &call.topic, &call.group),
        R::GetDead(call) => group(Read, &call.topic, &call.group),

        R::DescribeTopics(call) => sight(call.topic.as_deref()),
        R::ListEndpoints(call) => sight(call.topic.as_deref()),
        R::ListOffset(call) => sight(Some(&call.partition.0)),
        R::DescribePartitions(DescribePartitions::Topic(name)) => sight(Some(name)),
        R::DescribePartitions(DescribePartitions::Id(id)) => Need::Sight(Scope::Partition(*id)),
        R::SelectPartition(call) => Need::Sight(Scope::Partition(call.partition_id)),

        R::DeclareTasks(call) => member(Scope::Topic(&call.topic), &call.group),
        R::CreateGroup(call) => member(Scope::Topic(&call.topic), &call.group),
        R::Subscribe(call) => member(Scope::Topic(&call.topic), &call.group),
        R::Claim(call) => member(Scope::Topic(&call.topic), &call.group),
        R::SubscribeTopics(call) => return members(&call.topics, &call.group),
        R::ClaimTopics(call) => return members(&call.topics, &call.group),
        R::ClaimRecords(call) => return members(&call.topics, &call.group),
        R::Settle(call) => settling(&call.membership),
        R::AlterGroup(call) => group(Manage, &call.topic, &call.group),
        R::PauseGroup(call) => group(Manage, &call.topic, &call.group),
        R::SeekGroup(call) => group(Manage, &call.topic, &call.group),
        R::DeleteGroup(call) => group(Manage, &call.topic, &call.group),
        R::ResolveDead(call) => group(Manage, &call.topic, &call.group),
        R::RedriveMatching(call) => group(Manage, &call.topic, &call.group),

        R::SetGroupLimits(call) => {
            let target = Some(&call.limits.failure_topic).filter(|name| !name.is_empty());
            let publishing = target.map(|name| topic(Publish, name));
            return [group(Manage, &call.topic, &call.group)].into_iter().chain(publishing).collect();
        }
        R::JoinKafkaGroup(call) => {
            let topics = call.join.topics.iter().map(|name| group(Consume, name, &call.group));
            return topics.chain([Need::KafkaGroup(Consume, &call.group)]).collect();
        }
        R::SyncKafkaGroup(call) => Need::KafkaGroup(Consume, &call.group),
        R::KafkaHeartbeat(call) => Need::KafkaGroup(Consume, &call.group),
        R::LeaveKafkaGroup(call) => Need::KafkaGroup(Consume, &call.group),
        R::DeleteKafkaGroup(call) => Need::KafkaGroup(Manage, &call.group),
        R::DeleteOffsets(call) => Need::KafkaGroup(Manage, &call.group),
        R::DescribeProducers(call) => topic(Read, &call.partition.0),
        R::CommitOffsets(call) => return committing(call),
        R::StageOffsets(call) => return committing(&call.commit),
        R::Transact(call) => return working(call),
        R::Stage(call) => return working(&call.work),
        R::AddToTransaction(call) => {
            return call
                .partitions
                .iter()
                .map(|(name, _)| topic(Publish, name))
                .chain([Need::Worker])
                .collect();
        }
        R::BeginTransaction(_) | R::EndTransaction(_) | R::InitProducer(_) | R::EndKafkaTransaction(_) => {
            Need::Worker
        }

        R::Authorize(call) if !call.shows_cluster => Need::Credential,
        R::Authorize(_) | R::ClusterStatus(_) | R::DescribePlacement(_) => {
            Need::Right(Read, Scope::Cluster, None)
        }
        R::DescribePartitions(DescribePartitions::All)
        | R::ListTopics(_)
        | R::FindEvents(_)
        | R::ListDue(_)
        | R::SetCredits(_)
        | R::GetClock(_)
        | R::WatchCredential(_)
        | R::DescribeAccess(_)
        | R::DescribeLogs(_)
        | R::Fetch(_)
        | R::DescribeKafkaGroup(_)
        | R::ListKafkaGroups(_)
        | R::GetKafkaSettings(_)
        | R::ListKafkaTransactions(_)
        | R::ListPrepared(_) => Need::Credential,
        R::AdvanceClock(_)
        | R::TransferLeader(_)
        | R::ChangeNodes(_)
        | R::ChangePlacement(_)
        | R::ConfigureKafka(_)
        | R::Backup(_)
        | R::Restore(_)
        | R::Administer(_)
        | R::SetJwtIssuer(SetJwtIssuer { source: KeySource::Given | KeySource::Url(_), .. })
        | R::EnableAccess(_)
        | R::DisableAccess(_)
        | R::SetIdentity(_)
        | R::ListIdentities(_)
        | R::DeleteIdentity(_)
        | R::CreateToken(_)
        | R::ListTokens(_)
        | R::RevokeToken(_)
        | R::SetScramKeys(_) => Need::Admin,
        R::SetJwtIssuer(SetJwtIssuer { source: KeySource::Rotation { .. }, .. })
        | R::GetJwtIssuer(_)
        | R::GetScramKeys(_)
        | R::AdvertiseKafka(_)
        | R::Handshake(_) => {
            return Vec::new();
        }
    };
    vec![need]
}

/// Returns true if a name, or a prefix that ends in `*`, matches `name`.
pub(super) fn matches_pattern(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

fn covers(pattern: &Pattern, name: &str) -> bool {
    matches_pattern(&pattern.0, name)
}

fn grants(right: &Right, action: Action, group: Option<&str>) -> bool {
    let has_group = group.map_or(right.groups.0 == "*", |group| covers(&right.groups, group));
    has_group && [action, Manage].contains(&right.action)
}

fn topic(action: Action, name: &str) -> Need<'_> {
    Need::Right(action, Scope::Topic(name), None)
}

fn group<'a>(action: Action, topic: &'a str, group: &'a str) -> Need<'a> {
    Need::Right(action, Scope::Topic(topic), Some(group))
}

fn sight(topic: Option<&str>) -> Need<'_> {
    topic.map_or(Need::Credential, |name| Need::Sight(Scope::Topic(name)))
}

fn member<'a>(scope: Scope<'a>, group: &'a str) -> Need<'a> {
    Need::Right(if group.starts_with(ENDPOINT_GROUP_PREFIX) { Manage } else { Consume }, scope, Some(group))
}

fn members<'a>(topics: &'a [String], group: &'a str) -> Vec<Need<'a>> {
    topics.iter().map(|name| member(Scope::Topic(name), group)).chain([Need::Credential]).collect()
}

fn settling(membership: &Membership) -> Need<'_> {
    member(Scope::Partition(membership.partition), &membership.group)
}

fn committing(call: &CommitOffsets) -> Vec<Need<'_>> {
    let topics = call.offsets.iter().map(|((name, _), _)| group(Consume, name, &call.group));
    topics.chain([Need::KafkaGroup(Consume, &call.group)]).collect()
}

fn working(work: &Transact) -> Vec<Need<'_>> {
    let events = work.events.iter().map(|(name, _)| topic(Publish, name));
    events.chain(work.acks.iter().map(|ack| settling(&ack.membership))).chain([Need::Worker]).collect()
}

const NOT_BEFORE_LEEWAY_NS: u64 = 60_000 * MILLISECOND;
