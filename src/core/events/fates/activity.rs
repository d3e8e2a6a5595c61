//! The work that a consensus group still has to do, for a broker that moves the clock forward.

use alloc::string::String;
use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::SortedSet;
use crate::events::EventsState;
use crate::events::agenda::Alarm;
use crate::events::partition::Partition;
use crate::types::{Timestamp, u64_of};

/// The timers and unfinished deliveries of a consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct Activity {
    /// The time of the first timer of any kind.
    pub first_timer: Option<Timestamp>,
    /// The time of the first timer that concerns an event. Members' leases do not.
    pub first_event_timer: Option<Timestamp>,
    /// True if a recurring schedule waits for its next plan.
    pub needs_plan: bool,
    /// The consumer groups that have a subscriber or a delivery to make.
    pub groups: Vec<GroupActivity>,
}

/// The unfinished deliveries of a consumer group in one partition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub struct GroupActivity {
    /// The topic.
    pub topic: String,
    /// The consumer group.
    pub group: String,
    /// True if a member has credits, so that events are pushed to it.
    pub has_subscriber: bool,
    /// True if an event could be granted now.
    pub has_buffered: bool,
    /// The number of open deliveries.
    pub open: u64,
    /// The number of unsettled events that are not backing off or waiting for a limit.
    pub unfinished: u64,
}

impl EventsState {
    pub(super) fn activity(&self, ignored: &[(String, String)]) -> Activity {
        let numbers = |(topic, group): &(String, String)| {
            let partition = self.partition_of(topic)?;
            Some((partition.number, partition.group_named(group).ok()?))
        };
        let ignored: SortedSet<(u32, u32)> = ignored.iter().filter_map(numbers).collect();
        let concerns_event = |alarm: Alarm| match alarm {
            Alarm::LeaseExpired { .. } => false,
            Alarm::Unsettled { topic, group, .. } | Alarm::BackoffEnded { topic, group, .. } => {
                !ignored.contains(&(topic, group))
            }
            Alarm::Paced { topic, group, .. } => {
                let partition = self.partitions.get(&topic);
                !partition.is_some_and(|partition| ignored.contains(&(topic, partition.paced_group(group))))
            }
            Alarm::Due { .. }
            | Alarm::Grant { .. }
            | Alarm::Expires { .. }
            | Alarm::Retain { .. }
            | Alarm::Plan { .. }
            | Alarm::Close { .. } => true,
        };
        let open = self.partitions.values().filter(|partition| partition.closes.is_none());
        Activity {
            first_timer: self.agenda.next(),
            first_event_timer: self.agenda.next_where(concerns_event),
            needs_plan: self.agenda.unplanned().next().is_some(),
            groups: open.flat_map(Partition::active_groups).take(GROUPS_MAX).collect(),
        }
    }
}

impl Partition {
    fn active_groups(&self) -> impl Iterator<Item = GroupActivity> {
        let all = self.present().map(|(number, group)| GroupActivity {
            topic: self.name.clone(),
            group: group.head.name.clone(),
            has_subscriber: group.saved_members(None).any(|(_, member)| member.credits > 0),
            has_buffered: self.has_buffered(number),
            open: u64_of(group.counts().open),
            unfinished: if (group.limits().is_some() || self.log.uncommitted.first().is_some())
                && !group.has_buffered(self.stable_end())
            {
                u64_of(group.counts().open)
            } else {
                group.lag(self.backlog.next_seq()) - u64_of(group.counts().resting)
            },
        });
        all.filter(|group| group.has_subscriber || group.has_buffered || group.open > 0)
    }
}

/// The consumer groups in one answer. With the longest names, it has less than 3 MiB.
const GROUPS_MAX: usize = 5000;
