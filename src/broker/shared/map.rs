//! The broker's copy of the placement map, and its consequences for the local node.

use std::sync::Arc;

use chronon_core::kernel::Schema;
use chronon_core::types::{GroupId, Op};
use chronon_db::model::Feature;
use chronon_db::placement::{GroupEntry, Map, NodeReport};
use chronon_status::CutOff;

use super::Shared;
use crate::io::Effect;

/// The latest map that the broker has read. It stays in use while the catalog is unavailable.
#[derive(Clone, Debug, Default)]
pub(crate) struct MapCopy {
    pub map: Arc<Map>,
    /// The newest schema that the catalog has shown. From schema 3 on, that proves that all nodes support it.
    pub catalog_schema: Schema,
    /// The highest op that a replica of the catalog has shown.
    catalog_op: Op,
    /// The version of the map from which the node was last sent its assignment.
    sent: u64,
    /// True while a call of this broker uses log positions long after it has learned them.
    reads_logs: bool,
    holds_archives: bool,
}

impl MapCopy {
    pub(super) fn forget_catalog_op(&mut self) {
        self.catalog_op = Op::default();
    }
}

impl Shared {
    /// Returns true if the cluster is known to use placement.
    pub(crate) fn is_placed(&self) -> bool {
        self.placed.map.is_enabled() || self.status.assignment > 0
    }

    /// Returns all groups of kind `events`, ascending.
    pub(crate) fn event_groups(&self) -> Arc<[GroupId]> {
        let map = &self.placed.map;
        if map.is_enabled() { map.event_groups().collect() } else { Arc::clone(&self.placement.groups) }
    }

    /// Returns those of the [`Self::event_groups`] that the local node is to hold.
    pub(crate) fn local_event_groups(&self) -> Arc<[GroupId]> {
        let is_local = |group: &GroupId| {
            self.placed
                .map
                .groups
                .get(group)
                .is_none_or(|entry| entry.holders.contains_key(&self.config.node))
        };
        self.event_groups().iter().copied().filter(is_local).collect()
    }

    /// Returns an op that the catalog has applied. It changes soon after any topic does.
    pub(crate) fn catalog_op(&self) -> Option<u64> {
        let local = self.status.group(self.placement.catalog).map(|report| report.applied);
        let asks_others = self.is_placed() || self.router.has_left(self.placement.catalog);
        local.max(asks_others.then(|| self.placed.catalog_op.get()))
    }

    /// Records an answer of the catalog. A map that is older than the node's assignment is ignored.
    pub(crate) fn note_map(&mut self, op: Op, map: Map) {
        self.placed.catalog_op = self.placed.catalog_op.max(op);
        if map.version > self.placed.map.version && map.version >= self.status.assignment {
            self.placed.map = Arc::new(map);
            self.follow_map();
        }
    }

    /// Acts on a new map or a new status.
    pub(crate) fn follow_map(&mut self) {
        self.router.set_nodes(&self.status.nodes);
        let groups = self.status.report.groups.iter();
        self.router
            .set_member_counts(groups.map(|report| (GroupId::new(report.group), report.members.len())));
        if !self.is_placed() {
            return self.router.set_left_groups(&self.status);
        }
        let map = Arc::clone(&self.placed.map);
        let is_running = self.is_running();
        self.router.set_placement(&map, &self.status);
        let is_current = is_running && map.version >= self.status.assignment;
        self.access.is_unguarded =
            is_current && map.nodes.contains_key(&self.config.node) && !map.guards_access;
        self.set_reading_logs(self.placed.reads_logs);
        let is_due =
            map.nodes.get(&self.config.node).is_some_and(|own| own.assigned > self.status.assignment);
        if (is_due || self.placed.sent < map.version)
            && is_current
            && !self.has_lost_disk()
            && let Some(mut assignment) = map.assignment(self.config.node)
        {
            if self.placed.catalog_schema.has(Feature::TaggedForm) {
                assignment.schema = self.placed.catalog_schema.0;
            }
            self.placed.sent = map.version;
            let nodes = map.nodes.iter().map(|(node, entry)| (*node, entry.address.clone())).collect();
            self.scheduler.effects.push(Effect::Assign { assignment: Box::new(assignment), nodes });
        }
    }

    /// Has the node keep its unreferenced archive chunks while any broker reads logs.
    pub(crate) fn set_reading_logs(&mut self, reads_logs: bool) {
        let mut others = self.placed.map.nodes.iter().filter(|(node, _)| **node != self.config.node);
        let holds = reads_logs || others.any(|(_, entry)| entry.reads_logs);
        self.placed.reads_logs = reads_logs;
        if std::mem::replace(&mut self.placed.holds_archives, holds) != holds {
            self.scheduler.effects.push(Effect::HoldArchives(holds));
        }
    }

    /// Returns the report about the local node, if the map lacks any of it.
    pub(crate) fn due_report(&self) -> Option<NodeReport> {
        let map = &self.placed.map;
        let node = self.config.node;
        let version = self.status.assignment;
        let own =
            map.nodes.get(&node).filter(|own| map.is_enabled() && self.is_running() && !own.has_lost_disk)?;
        let mut addresses = self.status.addresses.clone();
        addresses.retain(|(other, _)| map.nodes.get(other).is_some_and(|entry| entry.address.is_empty()));
        let reads_logs = self.placed.reads_logs;
        let has_lost_disk = self.has_lost_disk();
        (version > own.confirmed || reads_logs != own.reads_logs || has_lost_disk || !addresses.is_empty())
            .then_some(NodeReport { node, version, reads_logs, has_lost_disk, addresses })
    }

    /// Returns true if the node runs but is no part of the cluster.
    pub(crate) fn is_outside(&self) -> bool {
        let map = &self.placed.map;
        if !self.is_placed() {
            return self.status.is_outside();
        }
        self.has_lost_disk() || map.is_enabled() && !map.nodes.contains_key(&self.config.node)
    }

    /// Returns the reason why clients should use another node. Under placement, a group without a
    /// quorum fails only its own calls.
    pub(crate) fn cut_off(&self) -> Option<CutOff> {
        let map = &self.placed.map;
        let report = &self.status.report;
        if !map.is_enabled() {
            return report.cut_off();
        }
        let is_reached = |GroupEntry { members, .. }: &GroupEntry| {
            2 * members.voters.iter().filter(|voter| report.reaches(voter.get())).count()
                > members.voters.len()
        };
        let why = || CutOff::FromMajority("it reaches a majority of no group".to_owned());
        (!map.groups.values().any(is_reached)).then(why)
    }

    /// Returns true if the node's disk was wiped or rolled back. Its peers may have forgotten the
    /// disk, but the map knows the assignment that it had.
    fn has_lost_disk(&self) -> bool {
        let lacks = |confirmed| self.is_running() && self.status.assignment < confirmed;
        let own = self.placed.map.nodes.get(&self.config.node);
        self.status.report.amnesia.is_some()
            || own.is_some_and(|own| own.has_lost_disk || lacks(own.confirmed))
    }

    fn is_running(&self) -> bool {
        self.status.report.is_running()
    }
}
