//! Enforces the quotas of identities at this broker. The counts are soft state: each node has its
//! own, and a restart clears them.

use std::time::Duration;

use chronon_core::catalog::access::{AccessState, Action, Quota};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::model::Retention;

use super::bucket::Bucket;
use super::check::Principal;
use crate::api::internal::{Budget, ConnectionId, Refused, Request, topic_of};
use crate::shared::Shared;
use crate::units::u64_of;

/// The usage of each identity that has a quota.
#[derive(Clone, Debug, Default)]
pub(super) struct Quotas(SortedMap<String, Usage>);

#[derive(Clone, Debug, Default)]
struct Usage {
    /// The limits under which the buckets were charged.
    quota: Quota,
    requests: Bucket,
    bytes: Bucket,
    connections: SortedSet<ConnectionId>,
    /// The number of the survey that was last counted, and its pending events.
    pending: (u64, u64),
}

impl Quotas {
    /// Charges a call, or refuses it without a charge.
    pub(super) fn charge(
        &mut self,
        shared: &Shared,
        caller: Principal<'_>,
        request: &Request,
    ) -> Result<(), Refused> {
        let (quota, now) = (caller.identity.quota, shared.now());
        if quota == Quota::default() {
            return Ok(());
        }
        let usage = self.0.entry(caller.name.clone()).or_default();
        if std::mem::replace(&mut usage.quota, quota) != quota {
            (usage.requests, usage.bytes) = Default::default();
        }
        let over = |max: u64, what: &str, retry_after| Refused::OverQuota {
            why: format!("identity {} has reached its quota of {max} {what}", caller.name),
            retry_after,
        };
        if let Request::Authorize(call) = request
            && quota.connections > 0
            && !usage.connections.contains(&call.connection)
        {
            if u64_of(usage.connections.len()) >= quota.connections {
                return Err(over(quota.connections, "connections to this node", CONNECTION_RETRY));
            }
            usage.connections.insert(call.connection);
        }
        let published = match request.budget() {
            Budget::Free => return Ok(()),
            Budget::Counted | Budget::Acks(_) => None,
            Budget::Occurrences => Some(0),
            Budget::Events(bytes) | Budget::StreamedEvents(bytes) => Some(bytes),
        };
        if let Some(wait) = usage.requests.wait(now) {
            return Err(over(quota.requests_per_s, "requests a second", wait));
        }
        if let Some(bytes) = published {
            if let Some(wait) = usage.bytes.wait(now) {
                return Err(over(quota.bytes_per_s, "bytes a second", wait));
            }
            if quota.pending_events > 0 && usage.pending_events(shared, caller) >= quota.pending_events {
                return Err(over(quota.pending_events, "pending events", shared.config.timeouts.survey));
            }
            usage.bytes.charge(now, u64_of(bytes), quota.bytes_per_s);
        }
        usage.requests.charge(now, 1, quota.requests_per_s);
        Ok(())
    }

    pub(super) fn disconnected(&mut self, connection: ConnectionId) {
        for usage in self.0.values_mut() {
            usage.connections.remove(&connection);
        }
    }

    /// Forgets the identities that were deleted.
    pub(super) fn prune(&mut self, state: &AccessState) {
        self.0.retain(|name, _| state.identities().contains_key(name));
    }
}

impl Usage {
    /// Returns the pending events in the caller's topics, as of the last survey.
    fn pending_events(&mut self, shared: &Shared, caller: Principal<'_>) -> u64 {
        let (number, groups) = &shared.survey;
        if self.pending.0 != *number {
            let partitions = groups.iter().flat_map(|group| group.partitions.iter());
            let own =
                partitions.filter(|(name, _)| caller.identity.may(Action::Publish, topic_of(name), None));
            self.pending = (
                *number,
                own.map(|(_, view)| {
                    // The records of a log without native consumers wait for nobody.
                    let is_log = view.config.retention() == Retention::Log && view.groups.is_empty();
                    view.scheduled + if is_log { 0 } else { view.ready }
                })
                .sum(),
            );
        }
        self.pending.1
    }
}

/// The broker cannot know when another connection closes, so this is only advice.
const CONNECTION_RETRY: Duration = Duration::from_secs(1);
