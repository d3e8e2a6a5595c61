//! The rights that each call needs. `docs/operations/access-control.md` has the same table for users.

use std::fmt;

use chronon_core::catalog::access::Action::{self, Consume, Manage, Publish, Read};
use chronon_core::catalog::{ENDPOINT_GROUP_PREFIX, TOPIC_SCHEME};
use chronon_core::events::EventStatus;

use crate::api::{
    ClaimTopics, DescribePartitions, Request, Stage, StageOffsets, SubscribeTopics, WebhookTiming, WebhookUrl,
};

/// One condition on the caller.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Need<'a> {
    /// Any valid credential. The reply shows only what its identity may see.
    Identity,
    /// Any right on the topic.
    Sight(Target<'a>),
    /// An action on a consumer group, or with `None`, on a whole topic.
    Right(Action, Target<'a>, Option<&'a str>),
    /// An action on the consumer group of this name, in at least one topic.
    Somewhere(Action, &'a str),
    /// The right to publish or to consume somewhere.
    Worker,
    Admin,
}

/// The topics that a call concerns.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Target<'a> {
    Topic(&'a str),
    /// The topic of a partition id.
    Partition(i32),
    /// The topic of the origin of a URL.
    Webhook(&'a str),
    All,
}

/// The right to see the state of the cluster.
pub(super) const OVERVIEW: Need<'static> = Need::Right(Read, Target::All, None);

/// Passes each need of a call to `check`, and stops at its first error. A call without needs is open
/// to everybody.
#[deny(clippy::wildcard_enum_match_arm, reason = "a new call must state its needs")]
pub(super) fn each_need<'a, E>(
    request: &'a Request,
    mut check: impl FnMut(Need<'a>) -> Result<(), E>,
) -> Result<(), E> {
    let topic = |action, topic: &'a str| Need::Right(action, Target::Topic(topic), None);
    let group =
        |action, topic: &'a str, group: &'a str| Need::Right(action, Target::Topic(topic), Some(group));
    // A member of an endpoint's group would take the events that the endpoint should post.
    let consuming = |target, group: &'a str| {
        Need::Right(
            if group.starts_with(ENDPOINT_GROUP_PREFIX) { Manage } else { Consume },
            target,
            Some(group),
        )
    };
    let listing =
        |topic: Option<&'a str>| topic.map_or(Need::Identity, |name| Need::Sight(Target::Topic(name)));
    let need = match request {
        // Groups are a scarce resource of the whole cluster.
        Request::CreateTopic(call) if call.dedicated.is_some() => Need::Admin,
        Request::SplitTopic(call) => topic(Manage, &call.topic),
        Request::CreateTopic(call) => topic(Manage, &call.topic),
        Request::AlterTopic(call) => topic(Manage, &call.topic),
        Request::PauseTopic(call) => topic(Manage, &call.topic),
        Request::DeleteTopic(call) => topic(Manage, &call.topic),
        Request::RunRetention(call) => Need::Right(Manage, Target::Partition(call.partition_id), None),
        Request::ListTopics(_) | Request::DescribePartitions(DescribePartitions::All) => Need::Identity,
        Request::DescribeTopics(call) => listing(call.topic.as_deref()),
        Request::DescribePartitions(DescribePartitions::Topic(name)) => listing(Some(name)),
        Request::DescribePartitions(DescribePartitions::Id(id)) => Need::Sight(Target::Partition(*id)),
        Request::SelectPartition(call) => Need::Sight(Target::Partition(call.partition_id)),

        Request::Publish(call) => topic(Publish, &call.topic),
        Request::PublishBatch(call) => {
            let runs = call.events.chunk_by(|(one, _), (next, _)| one == next);
            runs.into_iter().try_for_each(|run| check(topic(Publish, &run[0].0)))?;
            Need::Identity
        }
        Request::ReplaceEvent(call) => topic(Publish, &call.topic),
        Request::CancelEvents(call) => topic(Publish, &call.topic),
        Request::RescheduleEvents(call) => topic(Publish, &call.topic),
        Request::GetScheduled(call) => topic(Read, &call.topic),
        Request::ListScheduled(call) => topic(Read, &call.topic),
        // A scheduled event belongs to no consumer group yet.
        Request::ListEvents(call) if call.group.is_empty() || call.status == EventStatus::Scheduled => {
            topic(Read, &call.topic)
        }
        Request::ListEvents(call) => group(Read, &call.topic, &call.group),
        Request::DescribeEvents(call) => topic(Read, &call.topic),
        Request::WatchEvent(call) => topic(Read, &call.topic),
        Request::Replay(call) => topic(Read, &call.topic),
        Request::InspectEvent(call) => topic(Read, &call.topic),
        Request::Tail(call) => topic(Read, &call.topic),
        Request::FindEvents(_) | Request::ListDue(_) => Need::Identity,
        Request::SyncPartition(call) => Need::Right(Read, Target::Partition(call.partition_id), None),

        Request::CreateGroup(call) => consuming(Target::Topic(&call.topic), &call.group),
        Request::Subscribe(call) => consuming(Target::Topic(&call.topic), &call.group),
        Request::Claim(call) => consuming(Target::Topic(&call.topic), &call.group),
        // A right matches the text of a pattern only if it covers every topic that the pattern does.
        Request::SubscribeTopics(SubscribeTopics { topics, group: name, .. })
        | Request::ClaimTopics(ClaimTopics { topics, group: name, .. }) => {
            topics.iter().try_for_each(|topic| check(consuming(Target::Topic(topic), name)))?;
            Need::Identity
        }
        Request::Settle(call) => {
            consuming(Target::Partition(call.membership.partition), &call.membership.group)
        }
        // Only the front end that serves a subscription knows its id.
        Request::SetCredits(_) => Need::Identity,
        Request::AlterGroup(call) => group(Manage, &call.topic, &call.group),
        Request::PauseGroup(call) => group(Manage, &call.topic, &call.group),
        Request::SeekGroup(call) => group(Manage, &call.topic, &call.group),
        Request::DeleteGroup(call) => group(Manage, &call.topic, &call.group),
        Request::ListDead(call) => group(Read, &call.topic, &call.group),
        Request::GetDead(call) => group(Read, &call.topic, &call.group),
        Request::ResolveDead(call) => group(Manage, &call.topic, &call.group),
        Request::RedriveMatching(call) => group(Manage, &call.topic, &call.group),

        Request::ListSchedules(call) => topic(Read, &call.topic),
        Request::GetSchedule(call) => topic(Read, &call.topic),
        Request::UpdateSchedule(call) => topic(Manage, &call.topic),
        Request::SetSchedule(call) => topic(Manage, &call.topic),
        Request::PauseSchedule(call) => topic(Manage, &call.topic),
        Request::DeleteSchedule(call) => topic(Manage, &call.topic),
        Request::TriggerSchedule(call) => topic(Manage, &call.topic),
        Request::Backfill(call) => topic(Manage, &call.topic),

        Request::SetEndpoint(call) => {
            check(topic(Manage, &call.topic))?;
            call.target.strip_prefix(TOPIC_SCHEME).map_or(Need::Identity, |target| topic(Publish, target))
        }
        Request::RemoveEndpoint(call) => topic(Manage, &call.topic),
        Request::ListEndpoints(call) => listing(call.topic.as_deref()),

        Request::ScheduleWebhook(call) => {
            let action = if matches!(call.timing, WebhookTiming::Once(_)) { Publish } else { Manage };
            Need::Right(action, Target::Webhook(&call.url), None)
        }
        Request::GetClock(_) => Need::Identity,
        Request::AdvanceClock(_) => Need::Admin,
        Request::ClusterStatus(_) | Request::DescribePlacement(_) => OVERVIEW,
        Request::TransferLeader(_)
        | Request::ChangeNodes(_)
        | Request::ChangePlacement(_)
        | Request::Backup(_)
        | Request::Restore(_)
        | Request::Administer(_) => Need::Admin,

        Request::CreateLog(call) => topic(Manage, &call.topic),
        Request::ConfigureLog(call) => topic(Manage, &call.topic),
        Request::GrowLog(call) => topic(Manage, &call.topic),
        Request::TruncateLog(call) => topic(Manage, &call.partition.0),
        Request::Produce(call) => topic(Publish, &call.partition.0),
        Request::ListOffset(call) => listing(Some(&call.partition.0)),
        // These judge each topic or group by itself.
        Request::DescribeLogs(_)
        | Request::Fetch(_)
        | Request::DescribeKafkaGroup(_)
        | Request::ListKafkaGroups(_) => Need::Identity,
        Request::ListPrepared(_) => Need::Identity,
        Request::JoinKafkaGroup(call) => {
            call.join.topics.iter().try_for_each(|name| check(group(Consume, name, &call.group)))?;
            Need::Somewhere(Consume, &call.group)
        }
        Request::CommitOffsets(commit) | Request::StageOffsets(StageOffsets { commit, .. }) => {
            commit
                .offsets
                .iter()
                .try_for_each(|((name, _), _)| check(group(Consume, name, &commit.group)))?;
            Need::Somewhere(Consume, &commit.group)
        }
        Request::SyncKafkaGroup(call) => Need::Somewhere(Consume, &call.group),
        Request::KafkaHeartbeat(call) => Need::Somewhere(Consume, &call.group),
        Request::LeaveKafkaGroup(call) => Need::Somewhere(Consume, &call.group),
        Request::DeleteKafkaGroup(call) => Need::Somewhere(Manage, &call.group),

        Request::Transact(work) | Request::Stage(Stage { work, .. }) => {
            work.events.iter().try_for_each(|(name, _)| check(topic(Publish, name)))?;
            let mut members = work.acks.iter().map(|ack| &ack.membership);
            members.try_for_each(|of| check(consuming(Target::Partition(of.partition), &of.group)))?;
            Need::Worker
        }
        Request::AddToTransaction(call) => {
            call.partitions.iter().try_for_each(|(name, _)| check(topic(Publish, name)))?;
            Need::Worker
        }
        // The coordinator checks that a transaction is the caller's own.
        Request::BeginTransaction(_)
        | Request::EndTransaction(_)
        | Request::InitProducer(_)
        | Request::EndKafkaTransaction(_) => Need::Worker,

        Request::GetJwtIssuer(_)
        | Request::GetScramKeys(_)
        | Request::AdvertiseKafka(_)
        | Request::Handshake(_) => return Ok(()),
        Request::Authorize(call) if call.shows_cluster => OVERVIEW,
        Request::Authorize(_) | Request::WatchCredential(_) | Request::DescribeAccess(_) => Need::Identity,
        Request::EnableAccess(_)
        | Request::DisableAccess(_)
        | Request::SetIdentity(_)
        | Request::ListIdentities(_)
        | Request::DeleteIdentity(_)
        | Request::CreateToken(_)
        | Request::ListTokens(_)
        | Request::RevokeToken(_)
        | Request::SetScramKeys(_)
        | Request::SetJwtIssuer(_) => Need::Admin,
    };
    check(need)
}

/// Returns the first need of a call that satisfies `matches`.
pub(super) fn find_need<'a>(request: &'a Request, matches: impl Fn(&Need<'a>) -> bool) -> Option<Need<'a>> {
    each_need(request, |need| if matches(&need) { Err(need) } else { Ok(()) }).err()
}

impl fmt::Display for Need<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Identity => f.write_str("a valid credential"),
            Self::Sight(target) => write!(f, "a right on {target}"),
            Self::Right(action, target, None) => write!(f, "the right `{}` on {target}", action.word()),
            Self::Right(action, target, Some(group)) => {
                write!(f, "the right `{}` on consumer group {group:.255} of {target}", action.word())
            }
            Self::Somewhere(action, group) => {
                write!(f, "the right `{}` on consumer group {group:.255}", action.word())
            }
            Self::Worker => f.write_str("the right `publish` or `consume`"),
            Self::Admin => f.write_str("an administrator's rights"),
        }
    }
}

/// Cuts a name off at the length of a valid one, because it has not been validated yet.
impl fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(name) => write!(f, "topic {name:.255}"),
            Self::Partition(id) => write!(f, "partition {id}"),
            Self::Webhook(url) => match WebhookUrl::parse(url) {
                Ok(url) => write!(f, "topic {}", url.topic),
                Err(_) => f.write_str("the topic of an invalid URL"),
            },
            Self::All => f.write_str("all topics"),
        }
    }
}
