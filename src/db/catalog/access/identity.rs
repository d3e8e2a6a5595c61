//! Identities, with their rights and quotas.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::AccessError;
use crate::events::NAME_BYTES_MAX;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::u64_of;

/// A user or a program that calls the cluster. The default has no rights.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Identity {
    /// True for an administrator, who has every right and manages the cluster and its access state.
    pub is_admin: bool,
    /// Its rights on topics.
    pub rights: Vec<Right>,
    /// Its limits.
    pub quota: Quota,
    /// True if a client certificate whose common name is the identity's name authenticates it.
    pub accepts_certificate: bool,
    /// True if a JWT whose subject is the identity's name authenticates it.
    pub accepts_jwt: bool,
}

/// The permission for one action on some topics.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Right {
    /// The action.
    pub action: Action,
    /// The topics.
    pub topics: Pattern,
    /// The consumer groups. Only `*` also covers the calls that concern a whole topic.
    pub groups: Pattern,
}

/// A class of calls.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Action {
    /// Publish, replace, cancel and reschedule events.
    Publish,
    /// Create and join consumer groups, and settle their deliveries.
    Consume,
    /// Read events, their fates and dead letters without consuming them.
    Read,
    /// Change topics, consumer groups, schedules and endpoints. It includes the other actions.
    Manage,
    /// Read the nodes' metrics and status, and nothing of a topic. Its patterns must be `*`.
    Monitor,
    /// Declare, change, run and delete recurring schedules.
    Schedule,
}

/// One name, or with a final `*`, all names that start with the text before it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Pattern(pub String);

/// The limits of an identity. Each node enforces them by itself, and 0 means no limit.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Quota {
    /// Calls a second.
    pub requests_per_s: u64,
    /// Bytes of published events a second.
    pub bytes_per_s: u64,
    /// Open connections.
    pub connections: u64,
    /// Scheduled and unsettled events in the topics that the identity may publish to.
    pub pending_events: u64,
}

/// The quotas of an identity that count in the whole cluster, over the topics that it may create.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Allotment {
    /// Partitions. With 0, the identity has the default share.
    pub partitions: u64,
    /// Dedicated consensus groups. With 0, the identity may found none.
    pub groups: u64,
}

impl Allotment {
    /// Returns the allotment with these quotas.
    pub fn new(partitions: u64, groups: u64) -> Self {
        Self { partitions, groups }
    }
}

impl Identity {
    /// Returns an administrator without limits.
    pub fn admin() -> Self {
        Self { is_admin: true, ..Self::default() }
    }

    /// Returns true if the identity may act on a consumer group, or with `None`, on a whole topic.
    pub fn may(&self, action: Action, topic: &str, group: Option<&str>) -> bool {
        self.holds(action, group, |topics| topics.matches(topic))
    }

    /// Like [`Self::may`], for all present and future topics.
    pub fn may_everywhere(&self, action: Action, group: Option<&str>) -> bool {
        self.holds(action, group, Pattern::is_all)
    }

    /// Like [`Self::may`], for at least one possible topic.
    pub fn may_somewhere(&self, action: Action, group: Option<&str>) -> bool {
        self.holds(action, group, |_| true)
    }

    /// Returns true if the identity may read a topic as a log, which names no consumer group.
    pub fn may_fetch(&self, topic: &str) -> bool {
        let consumes = |right: &Right| {
            matches!(right.action, Action::Consume | Action::Manage) && right.topics.matches(topic)
        };
        self.may(Action::Read, topic, None) || self.rights.iter().any(consumes)
    }

    /// Returns true if the identity has any right on the topic.
    pub fn sees_topic(&self, topic: &str) -> bool {
        let sees = |right: &Right| right.action != Action::Monitor && right.topics.matches(topic);
        self.is_admin || self.rights.iter().any(sees)
    }

    /// Returns true if the identity has a right that schema 4 has introduced.
    pub(super) fn has_newest_right(&self) -> bool {
        self.rights.iter().any(|right| matches!(right.action, Action::Monitor | Action::Schedule))
    }

    /// Returns true if the identity has any right on the consumer group.
    pub fn sees_group(&self, topic: &str, group: &str) -> bool {
        [Action::Consume, Action::Read].into_iter().any(|action| self.may(action, topic, Some(group)))
    }

    fn holds(&self, action: Action, group: Option<&str>, covers: impl Fn(&Pattern) -> bool) -> bool {
        let grants = |right: &Right| {
            (right.action == action || right.action == Action::Manage)
                && covers(&right.topics)
                && group.map_or(right.groups.is_all(), |group| right.groups.matches(group))
        };
        self.is_admin || self.rights.iter().any(grants)
    }

    /// Validates the identity and its name. The error texts are replicated, and must never change.
    pub(super) fn check(&self, name: &str) -> Result<(), AccessError> {
        let refuse = |why: String| Err(AccessError::Invalid(why));
        if !(1..=IDENTITY_NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
            return refuse(format!(
                "an identity's name must have 1 to {IDENTITY_NAME_BYTES_MAX} bytes and no control character"
            ));
        }
        if self.rights.len() > RIGHTS_MAX {
            return refuse(format!("an identity has at most {RIGHTS_MAX} rights; combine them with `*`"));
        }
        for Right { action, topics, groups } in &self.rights {
            topics.check()?;
            groups.check()?;
            if matches!(action, Action::Publish | Action::Schedule) && !groups.is_all() {
                return refuse(format!(
                    "the right to {} cannot be limited to consumer groups",
                    action.word()
                ));
            }
            if *action == Action::Monitor && !(topics.is_all() && groups.is_all()) {
                return refuse(
                    "metrics name every topic, so the right to monitor needs the pattern `*`".into(),
                );
            }
        }
        Ok(())
    }
}

impl Action {
    /// Returns the action's name in lower case.
    pub fn word(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Consume => "consume",
            Self::Read => "read",
            Self::Manage => "manage",
            Self::Monitor => "monitor",
            Self::Schedule => "schedule",
        }
    }

    /// Returns true if the action can change a topic.
    pub fn writes(self) -> bool {
        match self {
            Self::Publish | Self::Consume | Self::Manage | Self::Schedule => true,
            Self::Read | Self::Monitor => false,
        }
    }
}

impl Pattern {
    /// Returns `*`.
    pub fn all() -> Self {
        Self("*".into())
    }

    /// Returns true for `*`.
    pub fn is_all(&self) -> bool {
        self.0 == "*"
    }

    /// Returns true if the pattern covers `name`.
    pub fn matches(&self, name: &str) -> bool {
        self.0.strip_suffix('*').map_or(name == self.0, |prefix| name.starts_with(prefix))
    }

    fn check(&self) -> Result<(), AccessError> {
        let fixed = self.0.strip_suffix('*').unwrap_or(&self.0);
        if self.0.is_empty() || u64_of(fixed.len()) > u64::from(NAME_BYTES_MAX) || fixed.contains('*') {
            return Err(AccessError::Invalid(format!(
                "a pattern must be a name of 1 to {NAME_BYTES_MAX} bytes, or a prefix followed by one `*`"
            )));
        }
        Ok(())
    }
}

const IDENTITY_NAME_BYTES_MAX: usize = 128;
const RIGHTS_MAX: usize = 32;
