//! Limits each identity to a share of the broker's open calls, so that none can use them all up.
//! Several together can, so administrators have a reserve.

use chronon_core::collections::sorted::{SortedMap, SortedSet};

use super::check::Principal;
use crate::api::{CallId, Refused};
use crate::shared::Shared;

/// The open calls of each identity. Calls that have ended count until the guard's next review.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares(SortedMap<String, usize>);

/// The calls of administrators that were opened beyond the broker's limit. Some may have ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reserve(SortedSet<CallId>);

impl Shares {
    /// Fails if the caller may open no further call. Administrators have no limit.
    pub(super) fn check(&self, shared: &Shared, caller: Principal<'_>) -> Result<(), Refused> {
        let max = (shared.config.limits.calls / 4).max(SHARE_MIN);
        if caller.identity.is_admin || self.0.get(caller.name).is_none_or(|open| *open < max) {
            return Ok(());
        }
        Err(Refused::OverQuota {
            why: format!("identity {} has reached the limit of {max} open streams and claims", caller.name),
            retry_after: shared.config.timeouts.access_refresh,
        })
    }

    pub(super) fn count(&mut self, caller: Principal<'_>) {
        match self.0.get_mut(caller.name) {
            Some(open) => *open += 1,
            None => drop(self.0.insert(caller.name.clone(), 1)),
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

impl Reserve {
    /// Returns true if the call has got a place.
    pub(crate) fn enter(&mut self, shared: &Shared, call: CallId) -> bool {
        self.0.retain(|call| shared.responses.is_open(*call));
        if self.0.len() >= ADMIN_RESERVE {
            return false;
        }
        self.0.insert(call);
        true
    }
}

/// The calls that administrators may have beyond the limits of open calls, waiting calls and watchers.
pub(crate) const ADMIN_RESERVE: usize = 256;
const SHARE_MIN: usize = 16;
