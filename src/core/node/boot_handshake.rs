//! Sends and handles heartbeats, and enforces the boot handshake.
//!
//! After each boot a node sends a peer only heartbeats until that peer has durably recorded the
//! boot. A group participates once a quorum of its voters has done so. A node whose disk turns out
//! to be wiped or rolled back goes mute: it sends nothing more. [`super::heartbeat`] describes the
//! messages.

use alloc::vec::Vec;

use super::group::Group;
use super::heartbeat::{GroupBeat, Heard, Heartbeat, OwnFacts};
use super::{Effect, Effects, Life, Message, Node, Running};
use crate::consensus::vsr::Beat;
use crate::engine::{Amnesia, DiskOut, Engine};
use crate::kernel::ChrApplication;
use crate::types::{GroupId, Mark, Marks, NodeId};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    pub(super) fn on_heartbeat(&mut self, from: NodeId, beat: &Heartbeat, effects: &mut Effects) {
        let Life::Running(running) = &mut self.life else { return };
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
            running.heartbeats.meet(from, self.engine.witnessed(from));
        }
        if let Err(what) = self.engine.judge(beat.witnessed) {
            return self.fall_mute(Amnesia { by: from, what }, effects);
        }
        let when = (self.now.monotonic, self.config.timeouts.trust());
        let heard = running.heartbeats.hear(when, from, beat, &mut self.marks);
        if heard == Heard::Stale {
            return;
        }
        if heard == Heard::Restarted {
            self.marks.hit(Mark::PeerRestarted);
            running.waiting.values_mut().for_each(|waiting| waiting.beats.retain(|of, _| *of != from));
            self.for_each_group(effects, |group, turn| group.on_peer_restarted(turn, from));
        }
        self.write_introductions(from, effects);
        // A node whose boot is not announced keeps sending heartbeats. Only an announced node
        // replies at once, so that two such nodes do not loop.
        let waits_for_an_answer = match heard {
            Heard::First | Heard::Restarted => true,
            Heard::Unnamed => self.engine.is_announced(),
            Heard::GoesOn | Heard::Stale => false,
        };
        if waits_for_an_answer {
            self.send_heartbeat(from, effects);
        }
        self.let_groups_arrive(effects);
        for GroupBeat { group, view, leads, commit, head, released, complete_to } in
            beat.groups.iter().copied()
        {
            let beat = Beat { view, leads, commit, head, released, complete_to };
            if let Life::Running(running) = &mut self.life
                && let Some(waiting) = running.waiting.get_mut(&group)
            {
                waiting.beats.insert(from, beat);
            }
            self.with_group(group, effects, |group, turn| group.on_beat(turn, from, beat));
        }
    }

    /// Starts the manifest writes that a heartbeat from `from` triggers: announcing this boot, and
    /// recording the peer's boot if it is verified.
    fn write_introductions(&mut self, from: NodeId, effects: &mut Effects) {
        let Life::Running(running) = &mut self.life else { return };
        let to_note = running.heartbeats.to_note(from);
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        let announced = self.engine.announce(out);
        let noted = to_note.map_or(Ok(()), |noted| self.engine.witness(self.now.monotonic, from, noted, out));
        if let Err(error) = announced.and(noted) {
            return self.halt_over(error, effects);
        }
        self.emit_disk_ops(effects);
    }

    /// Mutes the node for good after a peer has shown that its disk was wiped or rolled back.
    fn fall_mute(&mut self, amnesia: Amnesia, effects: &mut Effects) {
        let Life::Running(running) = &mut self.life else { return };
        self.marks.hit(Mark::DiskDisowned);
        running.amnesia = Some(amnesia.clone());
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        if let Err(error) = self.engine.disown(amnesia, out) {
            return self.halt_over(error, effects);
        }
        self.emit_disk_ops(effects);
        // Settle each group once more, so that it abandons its side effects in flight.
        self.for_each_group(effects, |_, _| ());
    }

    pub(super) fn send_heartbeats(&mut self, effects: &mut Effects) {
        let Life::Running(running) = &mut self.life else { return };
        running.next_beat = self.now.monotonic.after(self.config.timeouts.heartbeat);
        for to in running.heartbeats.peers() {
            self.send_heartbeat(to, effects);
        }
    }

    fn send_heartbeat(&mut self, to: NodeId, effects: &mut Effects) {
        let Life::Running(running) = &mut self.life else { return };
        let Running { groups, heartbeats, amnesia: None, .. } = running.as_mut() else { return };
        let shared =
            groups.iter().filter(|group| !group.is_arriving() && group.replica.membership().concerns(to));
        let own =
            OwnFacts { flush: self.engine.durable_flush(), full: self.engine.is_full(), schema: A::SCHEMA };
        let beat = heartbeats.beat(self.now, to, own, shared.map(Group::beat), &mut self.marks);
        effects.push(Effect::Send { to, message: Message::Heartbeat(beat) });
    }

    /// Sends an immediate heartbeat to the peers that wait for one: to all once this boot is
    /// durably announced, and to a peer once its boot is durably recorded.
    pub(super) fn introduce(&mut self, effects: &mut Effects) {
        let Life::Running(running) = &mut self.life else { return };
        let is_new = self.engine.is_announced() && running.heartbeats.announce();
        if !is_new && !running.heartbeats.is_noting() {
            return;
        }
        let mut told = running.heartbeats.peers();
        told.retain(|peer| running.heartbeats.set_noted(*peer, self.engine.witnessed(*peer)) || is_new);
        told.into_iter().for_each(|peer| self.send_heartbeat(peer, effects));
    }

    /// Sends a message if the peer has recorded this node's boot. Otherwise drops it, as the
    /// network might.
    pub(super) fn send(&mut self, to: NodeId, message: Message, effects: &mut Effects) {
        match &self.life {
            Life::Running(running) if running.may_speak_to(to) => effects.push(Effect::Send { to, message }),
            _ => self.marks.hit(Mark::NotIntroduced),
        }
    }

    /// Activates each group once a quorum of its voters has recorded this node's boot. Until then
    /// its messages could not be sent. The same applies to a replica that has become a voter.
    pub(super) fn let_groups_arrive(&mut self, effects: &mut Effects) {
        let Life::Running(running) = &self.life else { return };
        let Running { groups, heartbeats, amnesia: None, .. } = running.as_ref() else { return };
        let me = self.config.node;
        let knows_me = |voter: NodeId| voter == me || heartbeats.is_introduced_to(voter);
        // A non-voter does not need to prove its disk to a quorum.
        let may_arrive = |group: &&Group<A>| !group.replica.votes() || group.is_quorum(knows_me);
        let arrive = groups.iter().filter(|group| group.is_arriving()).filter(may_arrive);
        let arrive: Vec<GroupId> = arrive.map(Group::id).collect();
        for id in arrive {
            self.with_group(id, effects, |group, turn| group.arrive(turn));
        }
        self.let_new_voters_take_part(effects);
    }

    /// Activates the replicas that have become voters: see
    /// [`crate::consensus::vsr::VsrNode::waits_to_vote`].
    pub(super) fn let_new_voters_take_part(&mut self, effects: &mut Effects) {
        let Life::Running(running) = &self.life else { return };
        let Running { groups, heartbeats, amnesia: None, .. } = running.as_ref() else { return };
        let me = self.config.node;
        let knows_me = |voter: NodeId| voter == me || heartbeats.is_introduced_to(voter);
        let is_known = |group: &&Group<A>| group.replica.waits_to_vote() && group.is_quorum(knows_me);
        let known: Vec<GroupId> = groups.iter().filter(is_known).map(Group::id).collect();
        for id in known {
            self.with_group(id, effects, |group, turn| group.replica.take_part(turn));
        }
    }
}

impl<A: ChrApplication> Running<A> {
    /// Adds the members of a group's new membership as peers, and removes peers that no longer
    /// share a group with this node.
    pub(super) fn meet_members(&mut self, index: usize, me: NodeId, engine: &mut Engine) {
        let group = &mut self.groups[index];
        let membership = group.replica.membership();
        group.met = membership.epoch;
        for node in membership.members().filter(|node| *node != me) {
            self.heartbeats.meet(node, engine.witnessed(node));
        }
        let is_outside = self.groups.iter().any(|group| group.replica.is_outside());
        let (groups, waiting) = (&self.groups, &self.waiting);
        let is_kept = |peer| {
            is_outside
                || groups.iter().any(|group| group.replica.membership().concerns(peer))
                || waiting.values().any(|waiting| waiting.members.contains(&peer))
        };
        self.heartbeats.keep(is_kept);
        engine.keep_witnessed(is_kept);
    }

    /// Returns true if `peer` has recorded this node's boot and no disk rollback was detected.
    pub(super) fn may_speak_to(&self, peer: NodeId) -> bool {
        self.amnesia.is_none() && self.heartbeats.is_introduced_to(peer)
    }
}
