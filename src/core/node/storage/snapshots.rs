//! Takes snapshots of groups, serves them to peers, and fetches them from peers.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;

use super::writing_snapshot::WritingSnapshot;
use crate::engine::{DiskOut, SnapshotChunk};
use crate::kernel::ChrApplication;
use crate::node::transfer::snapshot::{CHUNKS_AT_ONCE, RequestSnapshot, Transfer};
use crate::node::{Group, HaltReason, Lifecycle, Node, NodeEffects, PeerMessage, Running};
use crate::types::{EntryHeader, GroupId, Mark, Marks, Monotonic, NodeId, Op};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Returns true if `node` is a current or recently removed member of the group.
    pub(in crate::node) fn concerns(&self, id: GroupId, node: NodeId) -> bool {
        self.group(id).is_some_and(|group| group.replica.membership().concerns(node))
    }

    pub(in crate::node) fn save_snapshot(&mut self, id: GroupId) {
        // A halted group has no state to save, only its current snapshot.
        let Some(group) = self.group(id).filter(|group| group.halted().is_none()) else { return };
        if !group.replica.is_applied_durable() {
            // The next heartbeat may find the same, if writes keep step with heartbeats.
            self.group_mut(id).expect("the group was just found").is_snapshot_deferred = true;
            return;
        }
        let is_wanted =
            |last: &EntryHeader| last.op() > self.engine.saved(id) || self.engine.is_snapshot_rotten(id);
        let news = group.replica.last_applied().filter(is_wanted);
        let Some(last) = news else { return };
        let is_writing = matches!(&self.lifecycle, Lifecycle::Running(running) if running.writing.is_some());
        if is_writing || !self.engine.can_save_snapshot() {
            self.marks.hit(Mark::SnapshotWaits);
            return;
        }
        let writer = group.executor().snapshot(last);
        let now = self.now.monotonic;
        let chunk_bytes = self.config.engine.snapshot_chunk_bytes;
        if let Lifecycle::Running(running) = &mut self.lifecycle {
            running.writing = Some(WritingSnapshot::new(now, id, writer, chunk_bytes));
        }
        self.group_mut(id).into_iter().for_each(Group::note_snapshot_state);
    }

    /// Starts the snapshots that have waited for the journal.
    pub(in crate::node) fn save_deferred_snapshots(&mut self) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let mut deferred = Vec::new();
        for group in &mut running.groups {
            if core::mem::take(&mut group.is_snapshot_deferred) {
                deferred.push(group.id());
            }
        }
        for id in deferred {
            self.save_snapshot(id);
        }
    }

    /// Serializes the next piece of the snapshot in progress, if one is due. After the last piece
    /// it passes the snapshot to the engine.
    pub(in crate::node) fn continue_snapshot(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let now = self.now.monotonic;
        let chunk_bytes = self.config.engine.snapshot_chunk_bytes;
        let Some(writing) = running.writing.as_mut().filter(|writing| writing.due() <= now) else { return };
        if !writing.go_on(now, chunk_bytes) {
            self.marks.hit(Mark::SnapshotPiece);
            return;
        }
        // The disk had space when the snapshot was started, but may not now.
        if !self.engine.can_save_snapshot() {
            writing.wait(now, self.config.timeouts.heartbeat);
            self.marks.hit(Mark::SnapshotWaits);
            return;
        }
        let Some(WritingSnapshot { group, writer, body, .. }) = running.writing.take() else { return };
        // A newer snapshot may have arrived from a peer meanwhile.
        let op = writer.op();
        let saved = self.engine.saved(group);
        if op > saved || op == saved && self.engine.is_snapshot_rotten(group) {
            self.marks.hit(Mark::SnapshotTaken);
            let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
            self.engine.save_snapshot(group, op, body, out);
            self.emit_disk_ops(effects);
        }
    }

    /// Serves a peer's snapshot request. If no snapshot is recent enough, it starts one, and the
    /// peer asks again.
    pub(in crate::node) fn on_request_snapshot(
        &mut self,
        from: NodeId,
        ask: RequestSnapshot,
        effects: &mut NodeEffects,
    ) {
        let RequestSnapshot { group: id, at_least, name, mut chunks } = ask;
        if !self.concerns(id, from) {
            return;
        }
        let in_force = self.engine.snapshot(id).filter(|name| name.op >= at_least);
        let known = name.filter(|name| self.engine.has_snapshot(id, name));
        let Some(name) = known.or(in_force) else {
            if self.group(id).is_some_and(|group| group.replica.applied() >= at_least) {
                self.save_snapshot(id);
                self.emit_disk_ops(effects);
            }
            return;
        };
        if known.is_none() {
            chunks = Vec::from([0]);
        }
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        for index in chunks.into_iter().take(CHUNKS_AT_ONCE) {
            self.engine.read_chunk(self.now.monotonic, from, (id, name, index), out);
        }
        self.emit_disk_ops(effects);
    }

    /// Handles a snapshot chunk from a peer.
    pub(in crate::node) fn on_chunk(
        &mut self,
        from: NodeId,
        chunk: SnapshotChunk,
        effects: &mut NodeEffects,
    ) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(transfer) = &mut running.transfer else { return };
        let is_wanted =
            transfer.group == chunk.group && transfer.peers.has(from) && chunk.name.op >= transfer.at_least;
        if !is_wanted {
            return;
        }
        // The engine may have given up an earlier transfer of the same snapshot.
        if self.engine.incoming_prefix().is_none() {
            running.restoring = None;
        }
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        let coming = self.engine.incoming(0);
        let is_another = coming.is_some_and(|(group, name, _)| (group, name) != (chunk.group, chunk.name));
        let begins_anew = is_another && transfer.may_switch_snapshot();
        let result = if begins_anew {
            transfer.peers.select(from);
            out.marks.hit(Mark::TransferBegunAnew);
            self.engine.forsake_incoming(out).map(|()| false)
        } else {
            self.engine.take_chunk(chunk, out)
        };
        let is_over = *result.as_ref().unwrap_or(&false) && transfer.on_data(self.now.monotonic);
        self.emit_disk_ops(effects);
        if matches!(result, Ok(true)) {
            self.continue_restore();
        }
        match result {
            Err(error) => self.halt_on_engine_error(error, effects),
            Ok(_) if is_over || begins_anew => self.ask_for_snapshot(effects),
            Ok(_) => {}
        }
    }

    /// Installs a peer's snapshot after the engine has made it current.
    pub(in crate::node) fn on_received(&mut self, id: GroupId, body: Bytes, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        running.transfer.take_if(|transfer| transfer.group == id);
        if let Some(waiting) = running.waiting.remove(&id) {
            self.marks.hit(Mark::GroupBackByTransfer);
            match self.recover_group(waiting.init, Some(body), waiting.log, waiting.heartbeats) {
                Ok(group) => self.add_group(group, effects),
                Err(what) => self.halt(HaltReason::Storage { what }, effects),
            }
            return;
        }
        let Some(group) = self.group_mut(id) else { return };
        group.lost_snapshot = None;
        let init = group.replica.init().clone();
        match self.finish_restore(init, &body) {
            Ok((executor, last)) => {
                let executor = executor.guarded(self.guard);
                self.with_group(id, effects, |group, ctx| group.install(ctx, executor, last));
            }
            Err(error) => {
                self.halt(HaltReason::Storage { what: format!("group {id}: {error}") }, effects);
            }
        }
    }

    /// Drives the snapshot transfer: starts one if a group needs it, retries overdue requests, and
    /// ends one that is no longer needed.
    pub(in crate::node) fn drive_snapshot_transfer(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let Some(transfer) = &running.transfer else { return self.begin_transfer(None, effects) };
        if !running.lacks(transfer.group, transfer.at_least) {
            self.end_transfer(effects);
            return self.begin_transfer(None, effects);
        }
        if !transfer.peers.is_overdue(self.now.monotonic, self.config.timeouts.resend) {
            return;
        }
        // Groups take turns in order of their ids.
        let others = running.wanted().filter(|(group, ..)| *group != transfer.group);
        let next = others.min_by_key(|(group, ..)| (*group < transfer.group, *group));
        if next.is_some() && self.is_stalled(running, transfer) {
            self.marks.hit(Mark::TransferGivesWay);
            self.end_transfer(effects);
            return self.begin_transfer(next, effects);
        }
        self.ask_next_peer(effects);
    }

    /// Returns true if no peer is supplying the snapshot. While any of its peers is alive, a
    /// partial transfer is abandoned only after a delay longer than a slow disk explains. The peer
    /// may have lost the snapshot.
    fn is_stalled(&self, running: &Running<A>, transfer: &Transfer) -> bool {
        let now = self.now.monotonic;
        let timeouts = &self.config.timeouts;
        let is_lately = |at: &Monotonic| now.since(*at) < timeouts.abdicate;
        let is_heard = |peer| running.heartbeats.heard().get(peer).is_some_and(is_lately);
        transfer.is_exhausted()
            && self.engine.incoming(1).is_none_or(|(.., lacking)| {
                let is_overdue =
                    !lacking.is_empty() && now.since(transfer.last_chunk_at) >= timeouts.disk_patience;
                is_overdue || !transfer.peers.all().iter().any(is_heard)
            })
    }

    fn end_transfer(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        (running.transfer, running.restoring) = (None, None);
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        let result = self.engine.forsake_incoming(out);
        self.emit_disk_ops(effects);
        if let Err(error) = result {
            self.halt_on_engine_error(error, effects);
        }
    }

    /// Starts a snapshot transfer, for `next` if it is given. Otherwise it continues the current
    /// round of turns, or prefers a transfer that a restart interrupted.
    fn begin_transfer(&mut self, next: Option<Wanted>, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let me = self.config.node;
        let coming = self.engine.incoming(0).map(|(group, name, _)| (group, name.op, None));
        let coming = coming.filter(|(group, op, _)| running.lacks(*group, *op));
        // Finish the round: restarting it would make each group wait again for all groups that have
        // yielded.
        let last = running.last_in_round.take();
        let later = running.wanted().filter(|(group, ..)| last.is_some_and(|last| *group > last));
        let next = next.or_else(|| later.min_by_key(|(group, ..)| *group));
        let Some((id, at_least, first)) = next.or(coming).or_else(|| running.wanted().next()) else { return };
        running.last_in_round = next.map(|(group, ..)| group);
        let mut peers = running.peers(id, me);
        // A joining node may learn of the snapshot from a member that it does not know yet.
        peers.extend(first.filter(|first| !peers.contains(first)));
        running.transfer = Some(Transfer::new(self.now.monotonic, id, at_least, peers, first));
        self.marks.hit(Mark::TransferBegun);
        self.ask_for_snapshot(effects);
    }

    fn ask_next_peer(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(id) = running.transfer.as_ref().map(|transfer| transfer.group) else { return };
        // All the members that this replica knows may have dropped the group.
        let holder = running.wanted().filter(|(group, ..)| *group == id).find_map(|(.., peer)| peer);
        let Some(transfer) = &mut running.transfer else { return };
        holder.into_iter().for_each(|peer| transfer.peers.add(peer));
        self.marks.hit(Mark::TransferAskedAgain);
        transfer.peers.advance();
        self.ask_for_snapshot(effects);
    }

    fn ask_for_snapshot(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Some(transfer) = &mut running.transfer else { return };
        let coming = self.engine.incoming(CHUNKS_AT_ONCE);
        let coming = coming.filter(|(group, ..)| *group == transfer.group);
        let chunks = coming.map(|(_, name, chunks)| (name, chunks));
        // All chunks have arrived, and the engine is making the snapshot current.
        if chunks.as_ref().is_some_and(|(_, chunks)| chunks.is_empty()) {
            return;
        }
        if let Some((to, ask)) = transfer.ask(self.now.monotonic, chunks) {
            self.send(to, PeerMessage::RequestSnapshot(ask), effects);
        }
    }
}

/// A needed snapshot: the group, the op that it must cover, and a peer known to have one.
type Wanted = (GroupId, Op, Option<NodeId>);

impl<A: ChrApplication> Running<A> {
    /// Returns the needed snapshots. Those without which a group cannot run come first, then those
    /// that replace entries which peers have dropped.
    fn wanted(&self) -> impl Iterator<Item = Wanted> {
        let waiting = self.waiting.iter().map(|(id, waiting)| (*id, waiting.at_least, None));
        let halted = self.groups.iter().filter_map(|group| Some((group.id(), group.lost_snapshot?, None)));
        // The peers may have merged the runs that this replica cannot read, and dropped their chunks.
        let stranded = self.groups.iter().filter(|group| group.is_stranded() && !group.replica.leads());
        let stranded = stranded.map(|group| (group.id(), group.replica.applied().next(), None));
        waiting.chain(halted).chain(stranded).chain(self.groups.iter().filter_map(|group| {
            let (peer, to) = group.replica.needs_snapshot()?;
            Some((group.id(), to, Some(peer)))
        }))
    }

    /// Returns true if the group has no usable state here, or has not applied `op`.
    fn lacks(&self, group: GroupId, op: Op) -> bool {
        let known = self.groups.binary_search_by_key(&group, Group::id);
        let lacks = |group: &Group<A>| group.lost_snapshot.is_some() || group.replica.applied() < op;
        known.map_or(self.waiting.contains_key(&group), |index| lacks(&self.groups[index]))
    }

    /// Returns the group's members other than `me`.
    pub(in crate::node) fn peers(&self, group: GroupId, me: NodeId) -> Vec<NodeId> {
        let members: Vec<NodeId> = match self.groups.binary_search_by_key(&group, Group::id) {
            Ok(index) => self.groups[index].replica.membership().members().collect(),
            Err(_) => {
                let waiting = self.waiting.get(&group);
                waiting.map(|waiting| waiting.members.iter().copied().collect()).unwrap_or_default()
            }
        };
        members.into_iter().filter(|member| *member != me).collect()
    }
}
