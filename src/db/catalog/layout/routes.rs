//! Chooses the shared groups of new partitions, and counts the partitions of each group.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Range;

use super::Layout;
use crate::catalog::CatalogState;
use chronon_core::types::GroupId;

impl CatalogState {
    /// Returns the layout of the topic with this number.
    pub(in crate::catalog) fn layout(&self, number: u32) -> Layout {
        self.layouts.get(&number).cloned().unwrap_or_default()
    }

    /// Stores a group for each of a topic's new `positions`, if placement is on. Each goes to the group
    /// with the fewest partitions of this topic, and among those to the one with the fewest of all.
    pub(in crate::catalog) fn route(&self, number: u32, layout: &mut Layout, positions: Range<u32>) {
        if !self.placement.is_enabled() {
            return;
        }
        let formatted: Vec<GroupId> = self.placement.original_event_groups().collect();
        let own = count((0..positions.start).filter_map(|at| layout.group(number, at, &formatted)));
        let all = self.partitions_by_group();
        let load = |group| ([&own, &all].map(|counts| counts.get(&group).copied().unwrap_or(0)), group);
        let mut loads: BTreeSet<_> = self.placement.shared_groups().map(load).collect();
        for position in positions {
            let Some((counts, group)) = loads.pop_first() else { return };
            layout.groups.insert(position, group);
            loads.insert((counts.map(|count| count + 1), group));
        }
    }

    /// Counts the partitions of each group in the placement map, with the children of pending splits.
    pub(in crate::catalog) fn partitions_by_group(&self) -> BTreeMap<GroupId, u32> {
        let formatted = &self.placement.original_event_groups().collect::<Vec<_>>();
        let unstored = Layout::default();
        count(self.topics.values().flat_map(|topic| {
            let layout = self.layouts.get(&topic.number).unwrap_or(&unstored);
            (0..layout.planned_count(topic.partitions))
                .filter_map(move |at| layout.group(topic.number, at, formatted))
        }))
    }

    /// Drops the layout of a removed topic, and retires its dedicated groups.
    pub(in crate::catalog) fn remove_layout(&mut self, number: u32) {
        self.token_bases.remove(&number);
        self.restores.remove(&number);
        let groups = self.layouts.remove(&number).unwrap_or_default().groups;
        groups.into_values().for_each(|group| self.placement.retire(group));
    }
}

fn count(groups: impl Iterator<Item = GroupId>) -> BTreeMap<GroupId, u32> {
    let mut counts = BTreeMap::new();
    groups.for_each(|group| *counts.entry(group).or_default() += 1);
    counts
}
