//! Node recovery: rebuilds each group from the snapshots and journal records found on disk.
//!
//! A corrupt snapshot is replaced under the same node id, because the journal still has the hard state. The group
//! waits for a peer's snapshot that covers at least as much. The peers come from the journal's membership, because
//! a group may have grown since its bootstrap. Only a node without peers stops.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::consensus::{Beat, Replica};
use crate::engine::{Opened, RecoveredLog};
use crate::kernel::{ChrApplication, Executor};
use crate::node::{Group, HaltReason, Heartbeats, Lifecycle, Node, NodeEffects, Running, Waiting};
use crate::types::{GroupInit, Mark, Marks, NodeId, Protocol};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Recovers all groups after the engine has read the disk, and moves the node to the running
    /// state.
    pub(in crate::node) fn run(&mut self, mut opened: Opened, effects: &mut NodeEffects) {
        let me = self.config.node;
        let mut groups = Vec::new();
        let mut waiting = SortedMap::new();
        let mut peers = SortedSet::new();
        for init in self.engine.held().into_iter().map(|held| held.init) {
            peers.extend(&init.voters);
            let log = opened.logs.remove(&init.group).unwrap_or_default();
            if let Some(at_least) = opened.lost.remove(&init.group) {
                let last = Replica::last_membership_under(self.stored_protocol(&init), &init, &log);
                if last.members().all(|member| member == me) {
                    let what = format!(
                        "group {}: its snapshot, which goes up to op {at_least}, is not as it was written, and no other node is a \
                         member that could have one",
                        init.group
                    );
                    return self.halt(HaltReason::Storage { what }, effects);
                }
                let members: SortedSet<NodeId> = init.voters.iter().copied().chain(last.members()).collect();
                peers.extend(&members);
                waiting.insert(
                    init.group,
                    Waiting { init, members, log, at_least, heartbeats: SortedMap::new() },
                );
                continue;
            }
            let snapshot = opened.snapshots.remove(&init.group);
            match self.recover_group(init, snapshot, log, SortedMap::new()) {
                Ok(group) => {
                    let membership = group.replica.membership();
                    peers.extend(membership.members().chain(membership.former.iter().copied()));
                    groups.push(group);
                }
                Err(what) => return self.halt(HaltReason::Storage { what }, effects),
            }
        }
        peers.remove(&me);
        let recorded = |peer| (peer, opened.witnessed.get(&peer).copied().unwrap_or_default());
        let heartbeats = Heartbeats::new(opened.boot, peers.into_iter().map(recorded));
        let running = Running {
            groups,
            waiting,
            writing: None,
            transfer: None,
            restoring: None,
            last_in_round: None,
            next_to_seal: 0,
            fetch: None,
            fetches: 0,
            chunk_senders: SortedMap::new(),
            chunk_backoffs: SortedMap::new(),
            is_storing_fetched: false,
            last_corrupt_chunk: Default::default(),
            heartbeats,
            next_heartbeat: self.now.monotonic,
            amnesia: opened.amnesia,
            assignment: None,
            storing: None,
            copies_from: self.now.monotonic,
        };
        self.lifecycle = Lifecycle::Running(Box::new(running));
        self.start_ready_groups(effects);
    }

    /// Rebuilds one group from its snapshot and its journal records.
    pub(in crate::node) fn recover_group(
        &mut self,
        init: GroupInit,
        snapshot: Option<Bytes>,
        log: RecoveredLog,
        heartbeats: SortedMap<NodeId, Beat>,
    ) -> Result<Group<A>, String> {
        let named = |error: &dyn ToString| format!("group {}: {}", init.group, error.to_string());
        let protocol = self.stored_protocol(&init);
        let (executor, last) = match snapshot {
            Some(bytes) => {
                self.marks.hit(Mark::SnapshotRestored);
                self.finish_restore(init.clone(), &bytes).map_err(|error| named(&error))?
            }
            None => (Executor::new(self.application.clone(), init.clone()), init.genesis_under(protocol)),
        };
        let executor = executor.guarded(self.guard);
        let base = (last, executor.membership().clone());
        let held = self.engine.held().into_iter().find(|held| held.init.group == init.group);
        let me = (self.config.node, held.map(|held| held.from_epoch).unwrap_or_default());
        let replica = Replica::recover_from_epoch(protocol, init.clone(), me, base, &log, &mut self.marks)
            .map_err(|error| named(&error))?;
        Ok(Group::new(replica, executor, heartbeats))
    }

    fn stored_protocol(&self, init: &GroupInit) -> Protocol {
        let Some(protocol) = self.engine.protocol(init.group) else {
            panic!("groups are recovered while the engine runs");
        };
        protocol
    }

    /// Adds a newly assigned group, or one whose lost snapshot was replaced by a peer's.
    pub(in crate::node) fn add_group(&mut self, group: Group<A>, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let id = group.id();
        let Err(index) = running.groups.binary_search_by_key(&id, Group::id) else {
            panic!("group {id} takes part already");
        };
        running.groups.insert(index, group);
        self.start_ready_groups(effects);
    }
}
