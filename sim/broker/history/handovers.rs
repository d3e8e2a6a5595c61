//! Checks that a slow claim hands out no lease that has run out. A worker counts from the arrival.

use chronon_broker::api::Delivered;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::commands;
use chronon_core::types::{Entry, EntryKind, GroupId, GroupInit, Op};
use chronon_db::events::{Disposition, EventsCommand, Settlement};

use super::findings::Findings;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone, Default)]
pub(crate) struct Handovers {
    /// The time at which each entry with a claim was first applied.
    claims: SortedMap<(GroupId, Op), WorldTime>,
    /// The entries of which a grant has been renewed.
    renewed: SortedSet<(GroupId, Op)>,
}

impl Handovers {
    pub(crate) fn logged(&mut self, now: WorldTime, init: &GroupInit, entry: &Entry) {
        if init.kind != "events" || entry.header().kind() != EntryKind::Commands {
            return;
        }
        for command in commands(entry.payload()).map_while(Result::ok) {
            match EventsCommand::decode(command.body.as_slice()) {
                Ok(EventsCommand::Claim { .. }) => {
                    self.claims.insert((init.group, entry.op()), now);
                }
                Ok(EventsCommand::Settle { settlements, .. }) => {
                    settlements.iter().for_each(|settlement| self.settled(init.group, settlement));
                }

                _ => {}
            }
        }
    }

    pub(crate) fn claimed(&self, now: WorldTime, delivered: &Delivered, findings: &mut Findings) {
        let grant = (delivered.partition.group, delivered.delivery.grant.op);
        let Some(granted_at) = self.claims.get(&grant) else { return };
        // A lease that is shorter than a commit cannot be renewed in time.
        let age_ns_max = delivered.ack_timeout.as_nanos().max(SECOND) + DRIFT_NS;
        findings.check(
            "LeaseFresh",
            now.since(*granted_at) <= age_ns_max || self.renewed.contains(&grant),
            || {
                format!(
                    "expected a slow claim to renew or drop a spent lease, but it returned {:?}",
                    delivered.delivery
                )
            },
        );
    }

    fn settled(&mut self, group: GroupId, settlement: &Settlement) {
        if settlement.disposition == Disposition::InProgress {
            self.renewed.insert((group, settlement.granted));
        }
    }
}

/// Allows for the drift of the broker's clock.
const DRIFT_NS: u64 = 50 * MILLISECOND;
