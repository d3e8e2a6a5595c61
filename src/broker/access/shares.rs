//! Limits each identity to a share of the broker's open calls, so that none can use them all up.

use chronon_core::collections::sorted::SortedMap;

use super::check::Principal;
use crate::api::internal::Refused;
use crate::shared::Shared;

/// The open calls of each identity. Calls that have ended count until the guard's next review.
#[derive(Clone, Debug, Default)]
pub(super) struct Shares(SortedMap<String, usize>);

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

const SHARE_MIN: usize = 16;
