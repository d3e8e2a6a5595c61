//! The conditions that a caller must meet, and those of the calls whose rights depend on their content.

use std::fmt;

use chronon_db::catalog::access::Action::{self, Consume, Manage, Publish, Read};
use chronon_db::catalog::{ENDPOINT_GROUP_PREFIX, TOPIC_SCHEME};
use chronon_db::events::EventStatus;

use crate::api::{
    AddToTransaction, Authorize, CommitOffsets, DescribePartitions, Hosts, JoinKafkaGroup, KeySource,
    ListEvents, Membership, PublishBatch, ScheduleWebhook, SendWebhook, SetEndpoint, SetGroupLimits,
    SetJwtIssuer, Transact, WEBHOOK_TENANT_PREFIX, WebhookTiming, WebhookUrl,
};

/// One condition on the caller.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Need<'a> {
    /// Any valid credential. The reply shows only what its identity may see.
    Identity,
    /// Any right on the topic.
    Sight(Target<'a>),
    /// An action on a consumer group, or with `None`, on a whole topic.
    Right(Action, Target<'a>, Option<&'a str>),
    /// One of several actions on a topic or its consumer group. A refusal names the first.
    AnyOf(&'static [Action], &'a str, Option<&'a str>),
    /// An action on the consumer group of this name, in at least one topic.
    Somewhere(Action, &'a str),
    /// The right to publish or to consume somewhere.
    Worker,
    Admin,
}

/// The topics that a call concerns.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Target<'a> {
    Topic(&'a str),
    /// The topic of a partition id.
    Partition(i32),
    /// The topic of the origin of a URL.
    Webhook(&'a str),
    /// The topic of a tenant's webhooks.
    Tenant(&'a str),
    All,
}

/// The right to see the state of the cluster.
pub(crate) const OVERVIEW: Need<'static> = Need::Right(Read, Target::All, None);

pub(super) fn topic(action: Action, topic: &str) -> Need<'_> {
    Need::Right(action, Target::Topic(topic), None)
}

pub(super) fn partition(action: Action, id: i32) -> Need<'static> {
    Need::Right(action, Target::Partition(id), None)
}

pub(super) fn group<'a>(action: Action, topic: &'a str, group: &'a str) -> Need<'a> {
    Need::Right(action, Target::Topic(topic), Some(group))
}

pub(super) fn listing(topic: Option<&str>) -> Need<'_> {
    topic.map_or(Need::Identity, |name| Need::Sight(Target::Topic(name)))
}

pub(super) fn consuming<'a>(topic: &'a str, group: &'a str) -> Need<'a> {
    member(Target::Topic(topic), group)
}

/// A right matches the text of a pattern only if it covers every topic that the pattern does.
pub(super) fn consuming_each<'a>(topics: &'a [String], group: &'a str) -> impl IntoIterator<Item = Need<'a>> {
    topics.iter().map(|topic| consuming(topic, group)).chain([Need::Identity])
}

pub(super) fn settling(membership: &Membership) -> Need<'_> {
    member(Target::Partition(membership.partition), &membership.group)
}

fn member<'a>(target: Target<'a>, group: &'a str) -> Need<'a> {
    // A member of an endpoint's group would take the events that the endpoint should post.
    let action = if group.starts_with(ENDPOINT_GROUP_PREFIX) { Manage } else { Consume };
    Need::Right(action, target, Some(group))
}

impl DescribePartitions {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        [match self {
            Self::All => Need::Identity,
            Self::Topic(name) => Need::Sight(Target::Topic(name)),
            Self::Id(id) => Need::Sight(Target::Partition(*id)),
        }]
    }
}

impl PublishBatch {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        self.events.runs.iter().map(|run| topic(Publish, &run.topic)).chain([Need::Identity])
    }
}

impl ListEvents {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        // A scheduled event belongs to no consumer group yet.
        let is_whole_topic = self.group.is_empty() || self.status == EventStatus::Scheduled;
        [if is_whole_topic { topic(Read, &self.topic) } else { group(Read, &self.topic, &self.group) }]
    }
}

impl SetEndpoint {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        let target = self.target.strip_prefix(TOPIC_SCHEME);
        let otherwise =
            if Hosts::of_target(&self.target) == Some(Hosts::Public) { Need::Admin } else { Need::Identity };
        [topic(Manage, &self.topic), target.map_or(otherwise, |name| topic(Publish, name))]
    }
}

impl SetGroupLimits {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        let target = Some(self.limits.failure_topic.as_str()).filter(|name| !name.is_empty());
        [group(Manage, &self.topic, &self.group), target.map_or(Need::Identity, |name| topic(Publish, name))]
    }
}

impl ScheduleWebhook {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        let action = if matches!(self.timing, WebhookTiming::Once(_)) { Publish } else { Manage };
        [Need::Right(action, Target::Webhook(&self.url), None)]
    }
}

impl SendWebhook {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        self.webhook.needs().into_iter().map(|need| match need {
            Need::Right(action, ..) if !self.tenant.is_empty() => {
                Need::Right(action, Target::Tenant(&self.tenant), None)
            }
            other => other,
        })
    }
}

impl JoinKafkaGroup {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        let topics = self.join.topics.iter().map(|name| group(Consume, name, &self.group));
        topics.chain([Need::Somewhere(Consume, &self.group)])
    }
}

impl CommitOffsets {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        let topics = self.offsets.iter().map(|((name, _), _)| group(Consume, name, &self.group));
        topics.chain([Need::Somewhere(Consume, &self.group)])
    }
}

impl Transact {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        let events = self.events.iter().map(|(name, _)| topic(Publish, name));
        let acks = self.acks.iter().map(|ack| settling(&ack.membership));
        events.chain(acks).chain([Need::Worker])
    }
}

impl AddToTransaction {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        self.partitions.iter().map(|(name, _)| topic(Publish, name)).chain([Need::Worker])
    }
}

impl SetJwtIssuer {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        match self.source {
            KeySource::Given | KeySource::Url(_) => Some(Need::Admin),
            KeySource::Rotation { .. } => None,
        }
    }
}

impl Authorize {
    pub(super) fn needs(&self) -> impl IntoIterator<Item = Need<'_>> {
        [if self.shows_cluster { OVERVIEW } else { Need::Identity }]
    }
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
            Self::AnyOf(actions, topic, group) => {
                Self::Right(actions[0], Target::Topic(topic), *group).fmt(f)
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
            Self::Webhook(url) => match WebhookUrl::read(url) {
                Ok(url) => write!(f, "topic {}", url.topic),
                Err(_) => f.write_str("the topic of an invalid URL"),
            },
            Self::Tenant(name) => write!(f, "topic {WEBHOOK_TENANT_PREFIX}{name:.255}"),
            Self::All => f.write_str("all topics"),
        }
    }
}
