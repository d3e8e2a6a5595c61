//! Resumes a group that halted because its application could not execute an event.
//!
//! 1. The application panics at op n, and its state is discarded. Voting, the log and the archive
//!    continue. Clients and queries get the reason.
//! 2. An operator sends `AdminOp::Skip` to the primary, which commits it as an ordinary entry.
//! 3. Each replica reloads its current snapshot from disk, replays the log up to op n - 1, and
//!    applies op n without the event.
//!
//! If that snapshot is corrupt, the replica fetches a peer's: a halted group has no state from
//! which to write a new one.
//!
//! The state is discarded because a clone before every event would slow all of them. A halted primary keeps
//! leading, since the other replicas stop at the same event. It keeps its workers' leases, because it resumes under
//! the same fencing token. If it alone has panicked, restart it.

use alloc::format;

use super::{HaltReason, Lifecycle, Node, NodeEffects};
use crate::engine::{DiskOut, SnapshotChunk};
use crate::kernel::{ChrApplication, Executor};
use crate::node::group::state_reads::StateReads;
use crate::types::{EntryHeader, GroupId, Mark, Marks, Op};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn halt_first_group(&mut self, halt: crate::kernel::Halt, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { panic!("the node runs") };
        running.groups[0].enter_halt(halt, effects, &mut self.marks);
    }

    /// Reloads the snapshots of halted groups that may resume, one chunk at a time. Repeats reads
    /// that did not complete.
    pub(super) fn resume_halted_groups(&mut self, effects: &mut NodeEffects) {
        for index in 0..self.groups().len() {
            let Lifecycle::Running(running) = &mut self.lifecycle else { return };
            let group = &mut running.groups[index];
            let id = group.id();
            // A permanently halted group may be unable to decode even a peer's snapshot.
            let waits = group.halted().is_some_and(|halt| halt.skippable);
            let is_lost = waits && self.engine.is_snapshot_rotten(id);
            group.lost_snapshot = is_lost.then(|| self.engine.saved(id));
            if is_lost {
                self.marks.hit(Mark::StateLacksSnapshot);
            } else if (group.may_resume() && !group.is_replaying())
                || ((waits || group.is_stranded()) && self.engine.saved(id) > group.replica.applied())
            {
                self.read_state(id, effects);
            }
        }
    }

    fn read_state(&mut self, id: GroupId, effects: &mut NodeEffects) {
        let Some(name) = self.engine.snapshot(id) else {
            if let Some(group) = self.group(id).filter(|_| self.engine.saved(id) == Op::GENESIS) {
                let init = group.replica.init();
                let executor = Executor::new(self.application.clone(), init.clone());
                self.resume_from(id, (executor, init.genesis_under(group.replica.protocol())), effects);
            }
            return;
        };
        let me = self.config.node;
        let Some(group) = self.group_mut(id) else { return };
        let reads = group.state_reads.take_if(|reads| reads.name == name);
        let reads = group.state_reads.insert(reads.unwrap_or_else(|| StateReads::of(name)));
        let chunk = (id, name, reads.next());
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        self.engine.read_chunk(self.now.monotonic, me, chunk, out);
        self.emit_disk_ops(effects);
    }

    /// Handles a chunk read from this node's own snapshot.
    pub(super) fn on_own_chunk(&mut self, chunk: &SnapshotChunk, effects: &mut NodeEffects) {
        let SnapshotChunk { group: id, name, index, bytes } = chunk;
        let Some(group) = self.group_mut(*id) else { return };
        let Some(reads) = &mut group.state_reads else { return };
        // A repeated read delivers the chunk twice.
        if reads.name != *name || reads.next() != *index {
            return;
        }
        let Some(payload) = name.open(*id, *index, &bytes.0) else { return };
        reads.payloads.push(payload);
        if reads.next() < name.chunks() {
            return self.read_state(*id, effects);
        }
        let payloads = core::mem::take(&mut reads.payloads);
        let init = group.replica.init().clone();
        let Some(body) = name.join(payloads) else { return };
        match Executor::restore(self.application.clone(), init, &body) {
            Ok(restored) => self.resume_from(*id, restored, effects),
            // A restart would halt on this error too.
            Err(error) => self.halt(HaltReason::Storage { what: format!("group {id}: {error}") }, effects),
        }
    }

    fn resume_from(
        &mut self,
        id: GroupId,
        (executor, last): (Executor<A>, EntryHeader),
        effects: &mut NodeEffects,
    ) {
        let executor = executor.guarded(self.guard);
        self.with_group(id, effects, |group, ctx| group.rebuild_state(ctx, executor, last));
    }
}
