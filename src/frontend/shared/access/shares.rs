//! Divides a port's connections, its calls or its jobs among those who keep requests open.
//!
//! | A request of | Its holder has less than | All holders have less than |
//! |---|---|---|
//! | a tenant, if it waits for events | 4/16 | 12/16 |
//! | a tenant otherwise, or a stranger | 5/16 | 13/16 |
//! | an administrator | | 14/16 |
//! | anybody, without access control | | 12/16 |
//!
//! Waiting consumers thus leave room for their own settlements, tenants for administrators, and all for probes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use chronon_broker::api::{Credential, Refused};
use chronon_db::catalog::access::AccessState;

/// The party whose share a request uses.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Holder {
    /// Access control is off, or the node does not know yet.
    Anybody,
    /// The node does not know the credential. It may be new.
    Stranger,
    Tenant {
        name: String,
        has_connection_quota: bool,
    },
    Admin,
}

/// The time for which a request stays open.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Stay {
    Brief,
    /// It is a long poll, or a stream of events.
    Waiting,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Resource {
    /// Each takes a connection.
    HttpRequests,
    /// One connection can start any number of them.
    HttpJobs,
    GrpcConnections,
    GrpcCalls,
}

/// The use of one resource.
#[derive(Debug)]
pub(crate) struct Shares {
    resource: Resource,
    capacity: usize,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    total: usize,
    by_holder: BTreeMap<Holder, usize>,
}

/// One unit of a resource, returned on drop.
#[derive(Debug)]
pub(crate) struct Slot {
    shares: Arc<Shares>,
    pub holder: Holder,
}

impl Holder {
    /// Names the holder of a credential, which the broker may yet refuse.
    pub(super) fn of(state: &AccessState, credential: &Credential) -> Self {
        if !state.is_enabled() {
            return Self::Anybody;
        }
        let named = |name: &String| state.identities().get(name).map(|identity| (name.clone(), identity));
        let found = match credential {
            Credential::Token(hash) => state.token(hash).and_then(|token| named(&token.identity)),
            Credential::Jwt(claims) => named(&claims.subject).filter(|(_, identity)| identity.accepts_jwt),
            Credential::Certificate(name) => named(name).filter(|(_, identity)| identity.accepts_certificate),
            Credential::None | Credential::Rejected(_) | Credential::Unverified => None,
        };
        match found {
            None => Self::Stranger,
            Some((_, identity)) if identity.is_admin => Self::Admin,
            Some((name, identity)) => {
                Self::Tenant { name, has_connection_quota: identity.quota.connections > 0 }
            }
        }
    }
}

impl Shares {
    pub(crate) fn new(resource: Resource, capacity: usize) -> Arc<Self> {
        Arc::new(Self { resource, capacity, usage: Mutex::default() })
    }

    pub(crate) fn take(self: &Arc<Self>, holder: &Holder, stay: Stay) -> Result<Slot, Refused> {
        let mut usage = self.usage.lock().unwrap_or_else(PoisonError::into_inner);
        self.check(&usage, holder, stay)?;
        usage.total += 1;
        *usage.by_holder.entry(holder.clone()).or_default() += 1;
        Ok(Slot { shares: Arc::clone(self), holder: holder.clone() })
    }

    fn check(&self, usage: &Usage, holder: &Holder, stay: Stay) -> Result<(), Refused> {
        let quarter = (self.capacity / 4).max(1);
        let sixteenth = (self.capacity / 16).max(1);
        let headroom = match (holder, stay) {
            (Holder::Anybody, _) | (Holder::Tenant { .. }, Stay::Waiting) => 0,
            (Holder::Stranger, _) | (Holder::Tenant { .. }, Stay::Brief) => sixteenth,
            (Holder::Admin, _) => 2 * sixteenth,
        };
        let (units, remedy) = match self.resource {
            Resource::HttpRequests => ("open HTTP requests", SET_QUOTA),
            Resource::HttpJobs => ("running HTTP jobs", "; wait for one to end"),
            Resource::GrpcConnections => ("busy gRPC connections", SET_QUOTA),
            Resource::GrpcCalls => ("open gRPC calls", ""),
        };
        let full = |max, kind| {
            Refused::Overloaded(format!(
                "this node has reached its limit of {max} {units}{kind}; retry on another node"
            ))
        };
        let share = quarter + headroom;
        let is_connections = matches!(self.resource, Resource::HttpRequests | Resource::GrpcConnections);
        if usage.by_holder.get(holder).is_some_and(|held| *held >= share) {
            match holder {
                Holder::Anybody | Holder::Admin => {}
                // The broker enforces that quota, which replaces the share.
                Holder::Tenant { has_connection_quota: true, .. } if is_connections => {}
                Holder::Tenant { name, .. } => {
                    let why = format!(
                        "identity {name} has reached its share of {share} {units} on this node{remedy}"
                    );
                    return Err(Refused::OverQuota { why, retry_after: RETRY_AFTER });
                }
                Holder::Stranger => return Err(full(share, " with unknown credentials")),
            }
        }
        let total_max = self.capacity - self.capacity / 4 + headroom;
        if usage.total < total_max { Ok(()) } else { Err(full(total_max, "")) }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut usage = self.shares.usage.lock().unwrap_or_else(PoisonError::into_inner);
        usage.total -= 1;
        let held = usage.by_holder.get_mut(&self.holder).expect("every slot is counted");
        *held -= 1;
        if *held == 0 {
            usage.by_holder.remove(&self.holder);
        }
    }
}

const SET_QUOTA: &str = ", which `chronon identity set` raises with --connections";
/// The node cannot know when another request ends, so this is only advice.
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::{Holder, Resource, Shares, Stay};

    #[test]
    fn each_kind_of_request_leaves_room_for_the_next() {
        let shares = Shares::new(Resource::HttpRequests, 1024);
        let tenant =
            |name: &str, has_connection_quota| Holder::Tenant { name: name.to_owned(), has_connection_quota };
        let mut slots = Vec::new();
        for (holder, stay, room) in [
            (tenant("a", false), Stay::Waiting, 256),
            (tenant("a", false), Stay::Brief, 64),
            (tenant("b", true), Stay::Waiting, 448),
            (Holder::Stranger, Stay::Brief, 64),
            (tenant("c", false), Stay::Brief, 0),
            (Holder::Admin, Stay::Waiting, 64),
        ] {
            let before = slots.len();
            while let Ok(slot) = shares.take(&holder, stay) {
                slots.push(slot);
            }
            assert_eq!(slots.len() - before, room, "{holder:?}");
        }
        drop(slots);
        let usage = shares.usage.lock().unwrap();
        assert_eq!((usage.total, usage.by_holder.len()), (0, 0));
    }
}
