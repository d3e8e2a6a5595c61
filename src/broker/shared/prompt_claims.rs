//! The claim commands whose callers stop waiting when the consensus group stalls, to serve other groups.
//!
//! Such a command may still commit. Its deliveries are then released, so that they use no attempt.

use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;
use chronon_db::events::{Delivery, EventsAnswer};

use crate::api::Membership;
use crate::scheduler::{Outcome, Waiter};

#[derive(Clone, Debug, Default)]
pub(crate) struct PromptClaims {
    in_flight: SortedMap<Waiter, InFlight>,
    /// The groups whose last claim committed late. Callers wait for these, or a slow cluster would deliver nothing.
    pub slow_groups: SortedSet<GroupId>,
    /// The partitions and consumer groups whose last events took long to read. Callers wait for these too.
    pub slow_reads: SortedSet<(i32, String)>,
}

#[derive(Clone, Debug)]
struct InFlight {
    group: GroupId,
    membership: Arc<Membership>,
    is_abandoned: bool,
}

impl PromptClaims {
    pub(crate) fn len(&self) -> usize {
        self.in_flight.len()
    }

    pub(crate) fn begin(&mut self, waiter: Waiter, group: GroupId, membership: Arc<Membership>) {
        self.in_flight.insert(waiter, InFlight { group, membership, is_abandoned: false });
    }

    /// Takes note of any outcome of a call's task. Returns the deliveries that no worker will see.
    pub(crate) fn observe(
        &mut self,
        waiter: Waiter,
        outcome: &Outcome,
    ) -> Option<(Arc<Membership>, Vec<Delivery>)> {
        let Outcome::Answered(answer) = outcome else {
            self.in_flight.get_mut(&waiter)?.is_abandoned = true;
            return None;
        };
        let claim = self.in_flight.remove(&waiter).filter(|claim| claim.is_abandoned)?;
        // Without an answer, any deliveries end by their timeout.
        let (_, body) = answer.as_ref().ok()?;
        let Ok(EventsAnswer::Claimed { granted, .. }) = EventsAnswer::from_body(body.as_slice()) else {
            return None;
        };
        self.slow_groups.insert(claim.group);
        Some((claim.membership, granted.deliveries))
    }
}
