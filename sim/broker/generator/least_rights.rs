//! Derives an identity from a call: the least that may make it, and often that with one condition removed.
//!
//! A random identity seldom lacks just one right, so a check that the broker leaves out would hide behind another.

use chronon_broker::api::{Claim, Request, SetIdentity, Subscribe};
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::catalog::access::{Action, Allotment, Identity, Pattern, Quota, Right};

use super::super::model::{Logs, Need, Scope, needs};
use super::super::names::{MIX_PREFIX, MIX_TOPICS};
use crate::random::Draw;

/// `serial` numbers the identities. It may point the call at a name with a rule of its own. Returns `None` if the call names something that no right can.
pub(super) fn identity_for(
    request: &mut Request,
    serial: u64,
    logs: &Logs,
    draw: &mut Draw,
) -> Option<SetIdentity> {
    let needs = needs(request);
    let mut is_admin = needs.iter().any(|need| matches!(need, Need::Admin));
    let mut rights = Vec::from_iter(needs.into_iter().filter_map(|need| least_right(need, logs, draw)));
    rights.dedup();
    if rights.len() > RIGHTS_MAX
        || !rights.iter().all(|right| is_plain(&right.topics) && is_plain(&right.groups))
    {
        return None;
    }
    if let Request::Claim(Claim { topic, group, .. }) | Request::Subscribe(Subscribe { topic, group, .. }) =
        request
        && draw.below(4) == 0
    {
        // This right covers every consumer group but those of endpoints.
        rights = vec![right(Action::Consume, topic, None)];
        *group = format!("{ENDPOINT_GROUP_PREFIX}other");
    } else if draw.below(3) > 0 {
        if std::mem::take(&mut is_admin) {
            rights = vec![right(Action::Manage, "*", None)];
        } else if !rights.is_empty() {
            let index = draw.below(rights.len() as u64) as usize;
            rights[index] = weakened(&rights[index], draw);
        }
    }
    let identity =
        Identity { is_admin, rights, quota: Quota::default(), accepts_certificate: true, accepts_jwt: false };
    // A broker may judge by an access state that is seconds old, so a name must not come back sooner.
    let name = format!("{MIX_PREFIX}least-{}", serial % NAMES);
    Some(SetIdentity { name, identity, allotment: Allotment::default() })
}

fn least_right(need: Need<'_>, logs: &Logs, draw: &mut Draw) -> Option<Right> {
    use Action::{Consume, Publish, Read, Schedule};
    let topic_of = |scope| match scope {
        Scope::Topic(name) => Some(name.to_owned()),
        Scope::Partition(id) => Some(logs.place(id)?.topic),
        Scope::Cluster => Some("*".to_owned()),
    };
    Some(match need {
        Need::Credential | Need::Admin => return None,
        Need::Sight(scope) => right(*draw.pick(&ACTIONS), &topic_of(scope)?, None),
        Need::Right(action, scope, group) => right(action, &topic_of(scope)?, group),
        Need::Schedules(topic) => right(*draw.pick(&[Read, Consume, Schedule]), topic, None),
        Need::GroupSight(topic, group) => right(*draw.pick(&[Read, Consume]), topic, Some(group)),
        Need::KafkaGroup(action, group) => right(action, MIX_TOPICS[0], Some(group)),
        Need::Worker => right(*draw.pick(&[Publish, Consume]), MIX_TOPICS[0], None),
    })
}

/// Returns a right with another action, other topics or another consumer group.
fn weakened(Right { action, topics, groups }: &Right, draw: &mut Draw) -> Right {
    match draw.below(3) {
        0 => right(*draw.pick(&ACTIONS[..4]), &topics.0, Some(&groups.0)),
        1 if has_groups(*action) => right(*action, &topics.0, Some("other")),
        _ => right(*action, if topics.0 == "*" { "mix-*" } else { "other" }, Some(&groups.0)),
    }
}

fn right(action: Action, topics: &str, group: Option<&str>) -> Right {
    let groups = if has_groups(action) { group.unwrap_or("*") } else { "*" };
    Right { action, topics: Pattern(topics.to_owned()), groups: Pattern(groups.to_owned()) }
}

fn has_groups(action: Action) -> bool {
    !matches!(action, Action::Publish | Action::Schedule)
}

/// The generator also draws invalid names.
fn is_plain(Pattern(pattern): &Pattern) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || ".:-".contains(letter);
    (1..100).contains(&pattern.len()) && pattern.strip_suffix('*').unwrap_or(pattern).chars().all(is_allowed)
}

/// The last one includes the others.
const ACTIONS: [Action; 5] =
    [Action::Publish, Action::Consume, Action::Read, Action::Schedule, Action::Manage];
const NAMES: u64 = 24;
const RIGHTS_MAX: usize = 8;
