//! Exchanges state digests between replicas to detect divergence.
//!
//! A node halts if a majority of the voters contradicts its digest. If no majority agrees, all
//! replicas continue and report the mismatch in their status.
//!
//! Only live voters count. After a rebuild, the survivors put other entries at the ops that the lost voters reported.

use alloc::vec::Vec;

use super::digests::Digests;
use super::{HaltReason, Lifecycle, Node, NodeEffects, PeerMessage};
use crate::kernel::ChrApplication;
use crate::types::{Mark, Marks, NodeId};

impl<A: ChrApplication, M: Marks> Node<A, M> {
    pub(super) fn ask_for_digests(&mut self, effects: &mut NodeEffects) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let mut questions = Vec::new();
        for group in running.groups.iter_mut().filter(|group| group.compares_digests()) {
            let voters =
                group.comparison.voters_to_ask(self.now.monotonic, &group.replica.membership().voters);
            let others = voters.into_iter().filter(|voter| *voter != self.config.node);
            questions.extend(others.map(|to| (to, group.comparison.digests(group.id(), true))));
        }
        for (to, digests) in questions {
            self.send(to, PeerMessage::Digests(digests), effects);
        }
    }

    pub(super) fn on_digests(&mut self, from: NodeId, digests: Digests, effects: &mut NodeEffects) {
        let Digests { group: id, asks, checkpoints } = digests;
        if !self.concerns(id, from) || self.amnesia().is_some() {
            return;
        }
        let live = self.live_peers();
        let Some(group) = self.group_mut(id).filter(|group| group.compares_digests()) else { return };
        let voters = &group.replica.membership().voters;
        let is_compared = voters.contains(&from) && group.comparison.hear(from, checkpoints);
        if let Some(op) = group.comparison.outvoted_at(voters, &live) {
            return self.halt(HaltReason::Diverged { group: id, op }, effects);
        }
        if asks {
            let answer = group.comparison.digests(id, false);
            self.send(from, PeerMessage::Digests(answer), effects);
        }
        if is_compared {
            self.marks.hit(Mark::DigestsCompared);
        }
    }

    fn live_peers(&self) -> Vec<NodeId> {
        let Lifecycle::Running(running) = &self.lifecycle else { return Vec::new() };
        let is_recent = |at| self.now.monotonic.since(at) < self.config.timeouts.primary_silence;
        let heard = running.heartbeats.heard();
        heard.iter().filter(|(_, at)| is_recent(**at)).map(|(peer, _)| *peer).collect()
    }
}
