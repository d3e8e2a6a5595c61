//! Passes the messages that replicas send and receive to the checks of their protocol.

use chronon_core::consensus::raft::RaftMessage;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::{Heartbeat, NodeStatus};
use chronon_core::types::{CommitIndex, GroupId, NodeId, View};

use super::{GroupModel, Replication};
use crate::oracle::consensus::replication_claims as claims;
use crate::oracle::decode::messages::Act;
use crate::oracle::storage::shadow::Broken;

impl Replication {
    /// Records that a message from `from` reached `node`.
    pub(super) fn heard(&mut self, node: NodeId, from: NodeId, group: GroupId, message: &GroupMessage) {
        let Some(model) = self.groups.get_mut(group) else { return };
        if let Some(raft) = &mut model.raft {
            let disk = self.disks.get(node).and_then(|disk| disk.log(group));
            self.trigger = raft.receive((from, node), message, &model.group, disk);
        }
        if let GroupMessage::Vsr(VsrMessage::DoViewChange(log)) = message {
            model.choices.hear(node, from, log);
        }
        match Act::of(message) {
            Act::Voted { view } => model.group.leave(from, view.get()),
            Act::Acknowledged { view, op } => model.acks.hear(from, view.get(), op.get()),
            _ => {}
        }
    }

    /// Records the commit indexes that the heartbeat of a Raft leader announces to `node`.
    pub(super) fn heard_heartbeat(&mut self, node: NodeId, from: NodeId, heartbeat: &Heartbeat) {
        for beat in heartbeat.groups.iter().filter(|beat| beat.leads) {
            if let Some(raft) = self.groups.get_mut(beat.group).and_then(|model| model.raft.as_mut()) {
                raft.receive_heartbeat((from, node), beat.view, beat.commit.op_or_genesis());
            }
        }
    }

    /// Checks a leadership transfer: the new primary must hold the whole log. Commits that the old
    /// primary makes in the same step belong to its old view.
    pub(super) fn check_leadership_transfer(
        &mut self,
        node: NodeId,
        id: GroupId,
        view: View,
        status: &NodeStatus,
    ) {
        let Some(own) = status.groups.iter().find(|own| own.group == id) else { return };
        let head = own.head.get();
        let commit = own.commit.op_or_genesis().get();
        let led =
            self.disks.get(node).and_then(|disk| disk.log(id)).map_or(0, |log| log.durable_state().view);
        self.raise(node, id, (led, commit), None);
        let Some(model) = self.groups.get_mut(id) else { return };
        let target = model.requests.hand_over(node, view.get());
        self.check_target(id, target, view, head);
    }

    /// Checks that the target of a leadership transfer holds the log up to `head`.
    fn check_target(&mut self, id: GroupId, target: Result<NodeId, Broken>, view: View, head: u64) {
        let judged = target.and_then(|to| {
            self.handed_over_whole += 1;
            let has_all =
                self.disks.get(to).and_then(|disk| disk.log(id)).is_some_and(|log| log.reaches(head));
            if head == 0 || has_all {
                return Ok(());
            }
            let what = format!(
                "expected the new primary to hold the whole log before a leadership transfer, but view \
                 {view} goes to node {to}, whose disk lacks the last op, {head}"
            );
            Err(Broken::new("HandedOverWhole", what))
        });
        self.broken.extend(judged.err().map(|broken| broken.of(id)));
    }

    pub(super) fn sent(&mut self, node: NodeId, group: GroupId, message: &VsrMessage) {
        let Some(model) = self.groups.get_mut(group) else { return };
        if let VsrMessage::DoViewChange(told) = message {
            self.learner_never_counts += 1;
            if !model.group.may_vote(node, told.view.get()) {
                let what =
                    "expected only voters to send DoViewChange, but this non-voter sent one".to_owned();
                self.broken.push(Broken::new("LearnerNeverCounts", what).of(group));
            }
        }
        let durable = self.disks.get(node).and_then(|disk| disk.log(group));
        let judged = claims::judge(message, durable, model.said.or_default(node));
        let judged = judged.and_then(|()| model.check_message(node, message));
        self.broken.extend(judged.err().map(|broken| broken.of(group)));
    }

    pub(super) fn sent_raft(&mut self, (node, to): (NodeId, NodeId), id: GroupId, message: &RaftMessage) {
        let Some(GroupModel { raft: Some(raft), group, said, requests, .. }) = self.groups.get_mut(id) else {
            let what = "expected only Raft groups to send Raft's messages, but this VSR group sent one";
            return self.broken.push(Broken::new("Addressed", what.to_owned()).of(id));
        };
        let disk = self.disks.get(node).and_then(|disk| disk.log(id));
        let checked = raft.acknowledged(node);
        let judged = raft.send((node, to), message, group, disk);
        let judged = judged.and_then(|()| claims::judge_raft(message, disk, checked, said.or_default(node)));
        self.broken.extend(judged.err().map(|broken| broken.of(id)));
        if let RaftMessage::TimeoutNow { term } = message {
            let target = requests.check_transfer(node, to, term.next().get());
            let head = raft.head(node);
            self.check_target(id, target, term.next(), head);
        }
    }
}

impl GroupModel {
    pub(super) fn claims(&self, commit: CommitIndex) -> Result<(), Broken> {
        self.group.known(commit.op_or_genesis().get())
    }

    fn check_message(&mut self, node: NodeId, message: &VsrMessage) -> Result<(), Broken> {
        match message {
            VsrMessage::Prepare { view, commit, entry } => {
                self.group.see_sent(entry);
                self.group.lead(view.get(), entry.op().get(), entry.hash())?;
                self.claims(*commit)
            }
            VsrMessage::StartView { view, commit, headers, .. } => {
                self.group.known(commit.get())?;
                self.group.start(node, view.get(), headers)?;
                // The survivor of a forced reconfiguration is a quorum by itself.
                if self.group.is_survivor(node) || self.group.is_lone(view.get()) {
                    return Ok(());
                }
                self.choices.start(node, *view, headers)
            }
            VsrMessage::DoViewChange(message) => self.group.known(message.commit.get()),
            VsrMessage::Covered { to } => self.group.known(to.get()),
            VsrMessage::Entries { log_view, commit, entries } => {
                // A primary sends no Prepare before its boot handshake is complete, so its log is
                // known only from these replies.
                for entry in entries.iter().filter(|entry| !commit.covers(entry.op())) {
                    self.group.tell(log_view.get(), entry.op().get(), entry.hash());
                }
                self.claims(*commit)?;
                let mut told = entries.iter().filter(|entry| commit.covers(entry.op()));
                told.try_for_each(|entry| self.group.told(entry.op().get(), entry.hash()))
            }
            VsrMessage::ConfirmView { .. } | VsrMessage::ReadIndex { .. } => {
                self.raft.as_ref().map_or(Ok(()), |raft| raft.check_serves(node, "served a read"))
            }
            VsrMessage::StartViewChange { view } => {
                self.requests.request(node, view.get());
                Ok(())
            }
            VsrMessage::PrepareOk { .. }
            // Already checked at the start of the step.
            | VsrMessage::HandOver { .. }
            | VsrMessage::RequestEntries { .. }
            | VsrMessage::RequestReadIndex { .. }
            | VsrMessage::ViewConfirmed { .. } => Ok(()),
        }
    }
}
