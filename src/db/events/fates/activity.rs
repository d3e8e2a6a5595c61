//! The work that a consensus group still has to do, for a broker that moves the clock forward.

use alloc::string::String;

use crate::events::EventsState;
use crate::events::agenda::Alarm;
use crate::events::api::fate_view::{Activity, GroupActivity};
use crate::events::partition::Partition;
use crate::model::PartitionName;
use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::u64_of;

impl EventsState {
    pub(in crate::events) fn activity(&self, ignored: &[(PartitionName, String)]) -> Activity {
        let numbers = |(topic, group): &(PartitionName, String)| {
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
