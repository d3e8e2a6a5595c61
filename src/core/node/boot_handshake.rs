//! Sends and handles heartbeats, and enforces the boot handshake.
//!
//! After each boot a node sends a peer only heartbeats until that peer has durably recorded the
//! boot. A group participates once a quorum of its voters has done so. A node whose disk turns out
//! to be wiped or rolled back goes mute: it sends nothing more. [`super::heartbeat`] describes the
//! messages.
//!
//! * A peer records the boot's id and its last durable flush. A plain counter would miss a directory that was
//!   formatted again and started equally often, or an image from the middle of a boot.
//! * Even stale reads wait for the quorum, because a wiped node would show a state that it never had.
//! * A mute node keeps running. A process that exits is restarted in a loop, while a running one can report the
//!   reason.
//!
//! A loss that no peer has heard of, or that the peers have also forgotten, cannot be detected.

use alloc::vec::Vec;

use super::group::Group;
use super::heartbeat::{GroupBeat, Heard, Heartbeat, LocalState};
use super::{Lifecycle, Node, NodeEffect, NodeEffects, PeerMessage, Running};
use crate::consensus::Beat;
use crate::engine::{Amnesia, DiskOut, Engine};
use crate::kernel::ChrApplication;
use crate::types::{GroupId, Mark, Marks, NodeId};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    pub(super) fn on_heartbeat(&mut self, from: NodeId, beat: &Heartbeat, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        if running.amnesia.is_some() {
            return;
        }
        if !running.heartbeats.is_peer(from) {
            // A joining node does not know its future peers, so it accepts a heartbeat from any
            // node.
            if !running.groups.iter().any(|group| group.replica.is_outside()) {
                return;
            }
            self.marks.hit(Mark::StrangerMet);
            running.heartbeats.add_peer(from, self.engine.witnessed(from));
        }
        if let Err(what) = self.engine.judge(beat.witnessed) {
            return self.mute(Amnesia { by: from, what }, effects);
        }
        let when = (self.now.monotonic, self.config.timeouts.trust());
        let heard = running.heartbeats.hear(when, from, beat, &mut self.marks);
        if heard == Heard::Stale {
            return;
        }
        if heard == Heard::Restarted {
            self.marks.hit(Mark::PeerRestarted);
            running.waiting.values_mut().for_each(|waiting| waiting.heartbeats.retain(|of, _| *of != from));
            self.for_each_group(effects, |group, ctx| group.on_peer_restarted(ctx, from));
        }
        self.record_boots(from, effects);
        // A node whose boot is not announced keeps sending heartbeats. Only an announced node
        // replies at once, so that two such nodes do not loop.
        let waits_for_an_answer = match heard {
            Heard::First | Heard::Restarted => true,
            Heard::Unannounced => self.engine.is_announced(),
            Heard::SameBoot | Heard::Stale => false,
        };
        if waits_for_an_answer {
            self.send_heartbeat(from, effects);
        }
        self.start_ready_groups(effects);
        for GroupBeat { group, view, leads, commit, head, released, complete_to } in
            beat.groups.iter().copied()
        {
            let beat = Beat { view, leads, commit, head, released, complete_to };
            if let Lifecycle::Running(running) = &mut self.lifecycle
                && let Some(waiting) = running.waiting.get_mut(&group)
            {
                waiting.heartbeats.insert(from, beat);
            }
            self.with_group(group, effects, |group, ctx| group.on_beat(ctx, from, beat));
        }
    }

    /// Starts the manifest writes that a heartbeat from `from` triggers: announcing this boot, and
    /// recording the peer's boot if it is verified.
    fn record_boots(&mut self, from: NodeId, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let boot_to_record = running.heartbeats.boot_to_record(from);
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        let announced = self.engine.announce(out);
        let recorded = boot_to_record
            .map_or(Ok(()), |recorded| self.engine.witness(self.now.monotonic, from, recorded, out));
        if let Err(error) = announced.and(recorded) {
            return self.halt_on_engine_error(error, effects);
        }
        self.emit_disk_ops(effects);
    }

    /// Mutes the node for good after a peer has shown that its disk was wiped or rolled back.
    fn mute(&mut self, amnesia: Amnesia, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        self.marks.hit(Mark::DiskDisowned);
        running.amnesia = Some(amnesia.clone());
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        if let Err(error) = self.engine.disown(amnesia, out) {
            return self.halt_on_engine_error(error, effects);
        }
        self.emit_disk_ops(effects);
        // Settle each group once more, so that it abandons its side effects in flight.
        self.for_each_group(effects, |_, _| ());
    }

    pub(super) fn send_heartbeats(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        running.next_heartbeat = self.now.monotonic.after(self.config.timeouts.heartbeat);
        for to in running.heartbeats.peers() {
            self.send_heartbeat(to, effects);
        }
    }

    fn send_heartbeat(&mut self, to: NodeId, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Running { groups, heartbeats, amnesia: None, .. } = running.as_mut() else { return };
        let shared = groups
            .iter()
            .filter(|group| !group.awaits_handshake() && group.replica.membership().concerns(to));
        // A late append can make a peer follow a Raft leader that has stepped down.
        for group in shared.clone().filter(|group| group.replica.leader().is_none() && group.replica.votes())
        {
            heartbeats.report_again(to, group.id());
        }
        if self.engine.assignment_version() > 0 {
            heartbeats.repeat_periodically(to);
        }
        let own =
            LocalState { flush: self.engine.durable_flush(), full: self.engine.is_full(), schema: A::SCHEMA };
        let beat = heartbeats.beat(self.now, to, own, shared.map(Group::beat), &mut self.marks);
        effects.push(NodeEffect::Send { to, message: PeerMessage::Heartbeat(beat) });
    }

    /// Sends an immediate heartbeat to the peers that wait for one: to all once this boot is
    /// durably announced, and to a peer once its boot is durably recorded.
    pub(super) fn continue_handshake(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let is_new = self.engine.is_announced() && running.heartbeats.announce();
        if !is_new && !running.heartbeats.is_recording() {
            return;
        }
        let mut told = running.heartbeats.peers();
        told.retain(|peer| running.heartbeats.set_recorded(*peer, self.engine.witnessed(*peer)) || is_new);
        told.into_iter().for_each(|peer| self.send_heartbeat(peer, effects));
    }

    /// Sends a message if the peer has recorded this node's boot. Otherwise drops it, as the
    /// network might.
    pub(super) fn send(&mut self, to: NodeId, message: PeerMessage, effects: &mut NodeEffects) {
        match &self.lifecycle {
            Lifecycle::Running(running) if running.may_send_to(to) => {
                effects.push(NodeEffect::Send { to, message })
            }
            _ => self.marks.hit(Mark::NotIntroduced),
        }
    }

    /// Activates each group once a quorum of its voters has recorded this node's boot. Until then
    /// its messages could not be sent. The same applies to a replica that has become a voter.
    pub(super) fn start_ready_groups(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let Running { groups, heartbeats, amnesia: None, .. } = running.as_ref() else { return };
        let me = self.config.node;
        let knows_me = |voter: NodeId| voter == me || heartbeats.is_boot_recorded_by(voter);
        // A non-voter does not need to prove its disk to a quorum.
        let may_start = |group: &&Group<A>| !group.replica.votes() || group.is_quorum(knows_me);
        let ready = groups.iter().filter(|group| group.awaits_handshake()).filter(may_start);
        let ready: Vec<GroupId> = ready.map(Group::id).collect();
        for id in ready {
            self.with_group(id, effects, |group, ctx| group.start(ctx));
        }
        self.start_new_voters(effects);
    }

    /// Activates the replicas that have become voters: see
    /// [`crate::consensus::Replica::waits_to_vote`].
    pub(super) fn start_new_voters(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let Running { groups, heartbeats, amnesia: None, .. } = running.as_ref() else { return };
        let me = self.config.node;
        let knows_me = |voter: NodeId| voter == me || heartbeats.is_boot_recorded_by(voter);
        let is_known = |group: &&Group<A>| group.replica.waits_to_vote() && group.is_quorum(knows_me);
        let known: Vec<GroupId> = groups.iter().filter(is_known).map(Group::id).collect();
        for id in known {
            self.with_group(id, effects, |group, ctx| group.replica.start_voting(ctx));
        }
    }
}

impl<A: ChrApplication> Running<A> {
    /// Adds the members of a group's new membership as peers, and removes peers that no longer
    /// share a group with this node.
    pub(super) fn update_peers(&mut self, index: usize, me: NodeId, engine: &mut Engine) {
        let group = &mut self.groups[index];
        let membership = group.replica.membership();
        group.peers_epoch = membership.epoch;
        if self.assignment.is_some() {
            return self.keep_assigned_peers(me, engine);
        }
        for node in membership.members().filter(|node| *node != me) {
            self.heartbeats.add_peer(node, engine.witnessed(node));
        }
        let is_outside = self.groups.iter().any(|group| group.replica.is_outside());
        let groups = &self.groups;
        let waiting = &self.waiting;
        let is_kept = |peer| {
            is_outside
                || groups.iter().any(|group| group.replica.membership().concerns(peer))
                || waiting.values().any(|waiting| waiting.members.contains(&peer))
        };
        self.heartbeats.retain_peers(is_kept);
        engine.keep_witnessed(is_kept);
    }

    /// Returns true if `peer` has recorded this node's boot and no disk rollback was detected.
    pub(super) fn may_send_to(&self, peer: NodeId) -> bool {
        self.amnesia.is_none() && self.heartbeats.is_boot_recorded_by(peer)
    }
}
