//! Reads whether the grants that wait in a broker may still be sent. A pause, an expiry, a seek or a
//! lost lease changes only the partition.

use std::time::Duration;

use chronon_core::collections::sorted::SortedSet;
use chronon_core::node::Freshness;
use chronon_core::types::Op;
use chronon_db::events::{EventsView, GrantId, query};

use super::joining::Join;
use crate::task::{Context, Step};
use crate::topics;

/// The state of a member in its partition.
#[derive(Clone)]
pub(crate) struct Check {
    pub began_at: Duration,
    pub is_paused: bool,
    /// The open deliveries. The set is complete for the grants up to `op`.
    open: SortedSet<GrantId>,
    op: Op,
}

impl Check {
    pub(crate) fn read(cx: &mut Context<'_>, join: &Join, freshness: Freshness) -> Step<Self> {
        let began_at = cx.now()?;
        let query = query::Partition { topic: join.partition.name() };
        let is_paused = match topics::ask_as(cx, join.partition.group, freshness, query)?.1 {
            Some(view) => {
                let group = view.groups.iter().find(|group| group.name == join.membership.group);
                view.config.is_paused || group.is_some_and(|group| group.is_paused)
            }
            _ => false,
        };
        let mut open = SortedSet::new();
        loop {
            let query = join.deliveries_after(open.last().copied().unwrap_or_default());
            let (op, view) = topics::ask_as(cx, join.partition.group, freshness, query)?;
            let Some(EventsView::Deliveries(page)) = view.as_deref() else {
                // The member, its consumer group or the topic is gone.
                return Ok(Self { began_at, is_paused, open: SortedSet::new(), op });
            };
            open.extend(page.deliveries.iter().map(|delivery| delivery.grant));
            if !page.more {
                return Ok(Self { began_at, is_paused, open, op });
            }
        }
    }

    pub(crate) fn is_open(&self, grant: GrantId) -> bool {
        grant.op > self.op || self.open.contains(&grant)
    }
}
