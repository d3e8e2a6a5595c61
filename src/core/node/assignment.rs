//! Takes up and drops groups as placement assigns them.
//!
//! A replica stops before the manifest forgets it, and starts after the manifest lists it. After a
//! crash in between, the node recovers the groups of one assignment or of the other.
//!
//! A new replica starts in epoch 0. On a node that founded the group and dropped it later, that would be a voter
//! without its votes. So each replica has a first epoch, below which it stays outside.
//!
//! A node sends heartbeats only to nodes with which it shares a group, and forgets the disks of the others. The
//! catalog detects a wiped or rolled-back disk too, because that lacks a confirmed assignment.

use alloc::format;
use alloc::vec::Vec;

use super::{AdminOp, AdminRequest, Answer, HaltReason, Lifecycle, Node, NodeEffects, Running};
use crate::collections::sorted::{Order as _, SortedMap, SortedSet};
use crate::engine::{Engine, RecoveredLog};
use crate::kernel::ChrApplication;
use crate::types::{Assignment, Epoch, GroupId, Marks, MembershipChange, NodeId};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Tells the node which groups to hold, which it acts on at its next heartbeat. A node that is
    /// not running ignores it, so repeat it until [`Node::assignment_version`] shows it.
    pub fn assign(&mut self, assignment: Assignment) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let latest = running.assignment.as_ref().map_or(self.engine.assignment_version(), |of| of.version);
        if assignment.version >= latest {
            if running.assignment.as_ref().is_some_and(|old| old.copy_rate != assignment.copy_rate) {
                running.copies_from = self.now.monotonic;
            }
            running.assignment = Some(assignment);
        }
    }

    /// Returns the version of the assignment on the node's disk, or 0 if it has none or is not running.
    pub fn assignment_version(&self) -> u64 {
        self.engine.assignment_version()
    }

    /// Returns the groups that the manifest lists. A replica that is being dropped stops earlier.
    pub fn stored_groups(&self) -> Vec<GroupId> {
        self.engine.held().iter().map(|held| held.init.group).collect()
    }

    /// Returns the refusal of an admin request that a driver must not pass on. Under placement, a
    /// membership change has to name the group's current `epoch`.
    pub fn refusal_of(&self, request: &AdminRequest, epoch: Option<Epoch>) -> Option<Answer> {
        let why = match (&request.deed, epoch) {
            (_, Some(epoch)) if self.membership(request.group).is_some_and(|of| of.epoch != epoch) => {
                format!("the group is not in epoch {epoch} here")
            }
            (AdminOp::Change(MembershipChange::Outlive { .. }), _) => return None,
            (AdminOp::Change(_), None) if self.assignment_version() > 0 => {
                "placement chooses the members of this group; use `chronon cluster add`, `drain` or \
                 `decommission` of the cluster's version"
                    .into()
            }
            (_, None) => return self.refusal_of_return(request),
            (_, Some(_)) => return None,
        };
        Some(Answer::Declined { why })
    }

    /// The part of [`Self::refusal_of`] that keeps an operator from adding a node that has left.
    pub fn refusal_of_return(&self, request: &AdminRequest) -> Option<Answer> {
        let AdminOp::Change(MembershipChange::AddLearner { node, .. }) = request.deed else { return None };
        let replica = &self.group(request.group)?.replica;
        if !replica.membership().has_left(node, &replica.init().voters) {
            return None;
        }
        let why = format!("the cluster has used the id {node}; format the new node under a higher one");
        Some(Answer::Declined { why })
    }

    pub(super) fn follow_assignment(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(assignment) = running.assignment.as_ref().filter(|_| running.amnesia.is_none()) else {
            return;
        };
        let wanted = assignment.version;
        let stored = self.engine.assignment_version();
        if running.storing.take_if(|version| *version == stored).is_some() {
            self.start_stored_groups(effects);
        } else if wanted > stored && self.engine.can_assign() {
            let mut groups = self.engine.formatted();
            groups.retain(|group| !assignment.adopted.contains(&group.init.group));
            groups.extend(assignment.groups.iter().cloned());
            groups.order_by_key(|group| group.init.group);
            running.stop_groups(|id| groups.iter().all(|group| group.init.group != id), effects);
            running.storing = Some(wanted);
            self.engine.assign(wanted, groups);
        }
        if let Lifecycle::Running(running) = &mut self.lifecycle {
            running.keep_assigned_peers(self.config.node, &mut self.engine);
        }
    }

    fn start_stored_groups(&mut self, effects: &mut NodeEffects) {
        for held in self.engine.held() {
            if self.protocol(held.init.group).is_none() {
                match self.recover_group(held.init, None, RecoveredLog::default(), SortedMap::new()) {
                    Ok(group) => self.add_group(group, effects),
                    Err(what) => return self.halt(HaltReason::Storage { what }, effects),
                }
            }
        }
    }
}

impl<A: ChrApplication> Running<A> {
    /// Exchanges heartbeats with the members and the other holders of this node's groups. Former
    /// members need none, because the map tells them to drop the group.
    pub(super) fn keep_assigned_peers(&mut self, me: NodeId, engine: &mut Engine) {
        let Some(assignment) = &self.assignment else { return };
        let members = self.groups.iter().flat_map(|group| group.replica.membership().members());
        let others = self.waiting.values().flat_map(|waiting| &waiting.members).chain(&assignment.peers);
        let peers: SortedSet<NodeId> = members.chain(others.copied()).filter(|peer| *peer != me).collect();
        for peer in &peers {
            if !self.heartbeats.is_peer(*peer) {
                self.heartbeats.add_peer(*peer, engine.witnessed(*peer));
            }
        }
        if !self.groups.iter().any(|group| group.replica.is_outside()) {
            self.heartbeats.retain_peers(|peer| peers.contains(&peer));
            engine.keep_witnessed(|peer| peers.contains(&peer));
        }
    }

    /// Removes replicas from memory, together with the snapshots and transfers in progress for them.
    fn stop_groups(&mut self, is_dropped: impl Fn(GroupId) -> bool, effects: &mut NodeEffects) {
        for mut group in self.groups.extract_if(.., |group| is_dropped(group.id())) {
            group.queries.end_all(&super::QueryAnswer::UnknownGroup, effects);
        }
        self.waiting.retain(|group, _| !is_dropped(*group));
        self.writing.take_if(|writing| is_dropped(writing.group));
        self.fetch.take_if(|fetch| is_dropped(fetch.group));
        self.chunk_senders.retain(|group, _| !is_dropped(*group));
        if self.transfer.take_if(|transfer| is_dropped(transfer.group)).is_some() {
            self.restoring = None;
        }
    }
}
