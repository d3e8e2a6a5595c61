//! Limits the topics, partitions and dedicated consensus groups that tenants add to the cluster.
//!
//! * An identity holds the topics that it may create, whoever has created them.
//! * Only growth is judged, so the topics of an identity that is over its quota keep working.
//! * A call reserves its room at this broker before it changes the catalog. Calls that run at the same
//!   time on different nodes do not see each other.

use chronon_core::collections::sorted::SortedMap;
use chronon_db::catalog::access::{Action, Allotment};
use chronon_db::events::NAME_BYTES_MAX;

use super::check::{Principal, Viewer};
use super::refresh::refresh;
use crate::api::{Field, Need, Refused, Request, Target};
use crate::report::Report;
use crate::shared::{Footprint, Shared};
use crate::task::{Context, Step};
use crate::topics::{self, GROUP_PARTITIONS_MAX};
use crate::units::{u32_of, u64_of, usize_of};

/// The sizes that a call gives to topics, by name.
pub(super) type Growth<'a> = SortedMap<&'a str, Footprint>;

/// Fails unless the caller may give a topic this size, and then reserves the room.
pub(crate) fn reserve_growth(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    topic: &str,
    size: Footprint,
) -> Step<()> {
    check_growth(cx, viewer, topic, size)?;
    if viewer.tenant().is_some() {
        // Nothing waits between the verdict and this, so no other call comes between.
        cx.once(|shared| reserve(shared, &Growth::from_iter([(topic, size)])))?;
    }
    Ok(())
}

/// Fails unless the caller may give a topic this size.
pub(crate) fn check_growth(cx: &mut Context<'_>, viewer: &Viewer, topic: &str, size: Footprint) -> Step<()> {
    let Some((name, identity)) = viewer.tenant() else { return Ok(()) };
    let allotment = refresh(cx)?.state.allotment(name);
    if size.groups > 0 && allotment.groups == 0 {
        cx.report(Report::AccessRefused { reason: "denied" })?;
        let why = format!(
            "identity {name} lacks an administrator's rights or a quota of `--dedicated-groups`, which a new partition of the dedicated topic {topic} needs"
        );
        return Err(Refused::Denied(why).into());
    }
    let growth = Growth::from_iter([(topic, size)]);
    let verdict = |shared: &mut Shared| judge(shared, Principal { name, identity }, &growth);
    // The cache may lag by a moment. That is close enough for the default share, but not for a refusal.
    if allotment == Allotment::default() && cx.once(verdict)?.is_ok() {
        return Ok(());
    }
    topics::list(cx)?;
    let Err(error) = cx.once(verdict)? else { return Ok(()) };
    cx.report(Report::AccessRefused { reason: "quota" })?;
    Err(error.into())
}

/// Returns the topics that a call would create by using them, as far as the cache knows.
pub(super) fn first_uses<'a>(shared: &Shared, request: &'a Request) -> Growth<'a> {
    let mut growth = Growth::new();
    let takes_patterns = matches!(request, Request::SubscribeTopics(_) | Request::ClaimTopics(_));
    let creates = takes_patterns
        || matches!(
            request,
            Request::Publish(_)
                | Request::PublishBatch(_)
                | Request::ReplaceEvent(_)
                | Request::Transact(_)
                | Request::Stage(_)
                | Request::CreateGroup(_)
                | Request::Subscribe(_)
                | Request::Claim(_)
                | Request::SetSchedule(_)
                | Request::SetEndpoint(_)
                | Request::SetFilteredEndpoint(_)
        );
    if creates && shared.config.policy.creates_topics {
        let size = Footprint::new(u32_of(shared.placement.groups.len()), false);
        request.visit_needs(&mut |need| {
            if let Need::Right(_, Target::Topic(name), _) = need
                && shared.catalog.get(name).is_none()
                && name.len() <= usize_of(NAME_BYTES_MAX)
                && !(takes_patterns && name.ends_with('*'))
            {
                growth.insert(name, size);
            }
        });
    }
    growth
}

/// Judges a tenant's growth by the cached topics and the reservations.
pub(super) fn judge(shared: &Shared, caller: Principal<'_>, growth: &Growth<'_>) -> Result<(), Refused> {
    let additions = growth.iter().map(|(topic, size)| uncached(shared, topic, *size));
    let added = additions.fold(Footprint::default(), Footprint::plus);
    if added == Footprint::default() {
        return Ok(());
    }
    let mut census = Census { shared, caller, held: Footprint::default(), total: Footprint::default() };
    for known in shared.catalog.topics() {
        census.count(&known.name, Footprint::of(known));
    }
    census.check_room(added).map_err(|why| Refused::invalid_field(Field::Partitions, why))?;
    for (topic, reservation) in &shared.reservations {
        if !growth.contains_key(&topic.as_str()) {
            census.count(topic, uncached(shared, topic, reservation.footprint));
        }
    }
    // The calls that hold the reservations may yet fail.
    census
        .check_room(added)
        .map_err(|why| Refused::Overloaded(format!("with the topics that other calls are adding, {why}")))
}

pub(super) fn reserve(shared: &mut Shared, growth: &Growth<'_>) {
    for (topic, size) in growth {
        let expires = shared.now() + shared.config.timeouts.request;
        let reservation = shared.reservations.entry((*topic).to_owned()).or_default();
        reservation.footprint = reservation.footprint.at_least(*size);
        reservation.expires = expires;
    }
}

/// Drops the reservations that the cache shows as fulfilled, and those of calls that must have failed.
pub(super) fn prune(shared: &mut Shared) {
    let mut reservations = std::mem::take(&mut shared.reservations);
    reservations.retain(|topic, reservation| {
        shared.now() < reservation.expires
            && uncached(shared, topic, reservation.footprint) != Footprint::default()
    });
    shared.reservations = reservations;
}

/// Returns the part of a size that the cached topic lacks.
fn uncached(shared: &Shared, topic: &str, size: Footprint) -> Footprint {
    shared.catalog.get(topic).map_or(size, |known| size.beyond(Footprint::of(known)))
}

/// The room that is taken by one tenant, and in the whole cluster.
struct Census<'a> {
    shared: &'a Shared,
    caller: Principal<'a>,
    held: Footprint,
    total: Footprint,
}

impl Census<'_> {
    fn count(&mut self, topic: &str, size: Footprint) {
        let identity = self.caller.identity;
        let may_create = if self.shared.config.policy.creates_topics {
            identity.rights.iter().any(|right| right.action.writes() && right.topics.matches(topic))
        } else {
            identity.may(Action::Manage, topic, None)
        };
        if may_create {
            self.held = self.held.plus(size);
        }
        self.total = self.total.plus(size);
    }

    fn check_room(&self, added: Footprint) -> Result<(), String> {
        let name = self.caller.name;
        let allotment = self.shared.access.state.allotment(name);
        let quota = match allotment.partitions {
            0 => Footprint { groups: allotment.groups, ..self.eighths(DEFAULT_EIGHTHS) },
            partitions => Footprint { topics: u64::MAX, partitions, groups: allotment.groups },
        };
        if let Some(excess) = excess(self.held, added, quota) {
            return Err(format!(
                "the quota of identity {name} is {excess}; delete a topic, or raise the quota with `chronon identity set`"
            ));
        }
        if let Some(excess) = excess(self.total, added, self.eighths(TENANTS_EIGHTHS)) {
            return Err(format!(
                "the cluster's limit for callers without `--admin` is {excess}; delete a topic, or ask an administrator"
            ));
        }
        Ok(())
    }

    /// Returns a part of the cluster's room. It holds as many topics as one group holds partitions.
    fn eighths(&self, count: u64) -> Footprint {
        let group_count =
            self.shared.placed.map.shared_groups().count().max(self.shared.placement.groups.len());
        let topics = u64_of(GROUP_PARTITIONS_MAX) * count / 8;
        Footprint { topics, partitions: topics * u64_of(group_count), groups: u64::MAX }
    }
}

/// Describes the first limit that an addition would pass.
fn excess(used: Footprint, added: Footprint, max: Footprint) -> Option<String> {
    let resources = [
        ("dedicated groups", used.groups, added.groups, max.groups),
        ("partitions", used.partitions, added.partitions, max.partitions),
        ("topics", used.topics, added.topics, max.topics),
    ];
    let (unit, used, added, max) =
        resources.into_iter().find(|(_, used, added, max)| *added > 0 && used + added > *max)?;
    Some(format!("{max} {unit}, with {used} in use, and this call needs {added} more"))
}

/// The share of an identity without a quota of partitions.
const DEFAULT_EIGHTHS: u64 = 2;
/// The rest is kept for administrators.
const TENANTS_EIGHTHS: u64 = 7;
