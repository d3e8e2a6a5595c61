//! Checks the safety of replication by observing disk operations, messages and replica statuses.
//!
//! This module passes each observation to the checks that need it:
//!
//! | Module | Observes | Checks |
//! |---|---|---|
//! | `shadow` | disk operations | which records are durable on each node |
//! | `replication_claims` | messages, `shadow` | a sender has made durable what its message claims |
//! | `replication_commits` | messages, statuses, `shadow` | commits have a quorum and are never lost |
//! | `sessions` | commits, replies | a command is applied at one op |
//! | `view_change_quorum` | messages, statuses | a quorum asked for every view that is entered |
//! | `log_choice` | messages, statuses | a view starts with the log that its primary must choose |
//! | `acks` | messages, statuses | a commit uses acknowledgements from its own view |
//! | `raft` | messages, statuses, `shadow` | Raft's rules for votes, commits and truncation |
//! | `linearizability` | client operations | some sequential order explains every reply |

mod messages;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::{
    AdminOp, AdminRequest, Answer, GroupStatus, NodeEffect, NodeInput, NodeStatus, PeerMessage, Phase, Reply,
    Role,
};
use chronon_core::types::{GroupId, Hash, Membership, MembershipChange, NodeId, Protocol, Protocols, View};

use super::acks::Acks;
use super::log_choice::LogChoices;
use super::raft::{RaftModel, Trigger};
use super::replication_claims::{self as claims, SentMessages};
use super::replication_commits::{Group, NewCommit};
use super::view_change_quorum::ViewChangeRequests;
use crate::oracle::decode::journal::{self, Record, RecordKind, VerifiedEntries};
use crate::oracle::kernel::digests::Digests;
use crate::oracle::kernel::sessions::Sessions;
use crate::oracle::linearizability::History;
use crate::oracle::small_map::SmallMap;
use crate::oracle::storage::shadow::{Broken, DiskShadow, Durable};
use crate::oracle::{Counts, Observed, Oracle, Stall, Violation};
use crate::time::WorldTime;

/// Oracle that checks replication, client sessions and linearizability.
#[derive(Clone, Debug, Default)]
pub struct Replication {
    protocols: Protocols,
    disks: SmallMap<NodeId, DiskShadow>,
    groups: SmallMap<GroupId, GroupModel>,
    /// True for each node whose current process has not reported its replicas yet.
    starting: SmallMap<NodeId, bool>,
    /// The input of the current step.
    trigger: Trigger,
    verified: VerifiedEntries,
    broken: Vec<Broken>,
    ordinal_wins: u64,
    log_view: u64,
    state_safety: u64,
    learner_never_counts: u64,
    caught_up_to_vote: u64,
    handed_over_whole: u64,
    stalls: u64,
}

#[derive(Clone, Debug)]
struct GroupModel {
    group: Group,
    sessions: Sessions,
    requests: ViewChangeRequests,
    choices: LogChoices,
    acks: Acks,
    /// `None` under VSR.
    raft: Option<RaftModel>,
    /// The op of the entry that added each member that joined after bootstrap.
    members_since: SortedMap<NodeId, u64>,
    history: Option<History>,
    said: SmallMap<NodeId, SentMessages>,
    digests: Digests,
}

impl Replication {
    fn step(&mut self, node: NodeId, effects: &[NodeEffect], status: &NodeStatus, changed: &[GroupStatus]) {
        if !changed.is_empty() {
            self.check_boot(node, status);
        }
        // Check leadership transfers first, because the status already reflects them.
        for effect in effects {
            if let NodeEffect::Send {
                message: PeerMessage::Group { group, body: GroupMessage::Vsr(VsrMessage::HandOver { view }) },
                ..
            } = effect
            {
                self.check_leadership_transfer(node, *group, *view, status);
            }
        }
        for status in changed {
            self.check_status(node, status);
        }
        for effect in effects {
            match effect {
                NodeEffect::Send { message: PeerMessage::Group { group, body }, to } => match body {
                    GroupMessage::Raft(message) => self.sent_raft((node, *to), *group, message),
                    GroupMessage::Vsr(message) => self.sent(node, *group, message),
                },
                NodeEffect::Execute { group, .. } => {
                    let raft = self.groups.get(*group).and_then(|model| model.raft.as_ref());
                    let judged = raft.map_or(Ok(()), |raft| raft.check_serves(node, "started a side effect"));
                    self.broken.extend(judged.err().map(|broken| broken.of(*group)));
                }
                NodeEffect::Send { message: PeerMessage::Heartbeat(beat), .. } => {
                    for beat in claims::led(beat) {
                        let durable = self.disks.get(node).and_then(|disk| disk.log(beat.group));
                        let judged = claims::check_heartbeat(beat, durable).and_then(|()| {
                            self.groups.get(beat.group).map_or(Ok(()), |f| f.claims(beat.commit))
                        });
                        self.broken.extend(judged.err().map(|broken| broken.of(beat.group)));
                    }
                }
                NodeEffect::Reply { reply, .. } => self.check_reply(reply),
                NodeEffect::AdminReply { group, answer, .. } => self.check_reply(&Reply::for_operator(*group, answer.clone())),
                // The archive oracles check these.
                NodeEffect::Send {
                    message:
                        PeerMessage::RequestSnapshot(_)
                        | PeerMessage::RequestChunk(_)
                        | PeerMessage::ChunkPiece(_)
                        | PeerMessage::ChunkGone(_) | PeerMessage::Digests(_),
                    ..
                }
                // Queries are checked when the reader receives the result.
                | NodeEffect::Answer { .. }
                // The same goes for side effects.
                | NodeEffect::Worked { .. }
                | NodeEffect::Found { .. }
                | NodeEffect::Meet { .. }
                | NodeEffect::Disk(_)
                | NodeEffect::Halt(_) => {}
                NodeEffect::Send { message: PeerMessage::SnapshotChunk(chunk), .. } => {
                    let op = chunk.name.op.get();
                    let known = self.groups.get(chunk.group).map_or(Ok(()), |model| model.group.known(op));
                    self.broken.extend(known.err().map(|broken| broken.of(chunk.group)));
                }
            }
        }
    }

    fn check_reply(&mut self, reply: &Reply) {
        if let Some(model) = self.groups.get_mut(reply.group) {
            let judged = model.sessions.reply(reply, model.group.commit());
            self.broken.extend(judged.err().map(|broken| broken.of(reply.group)));
        }
    }

    fn history(&mut self, group: GroupId) -> Option<&mut History> {
        self.groups.get_mut(group)?.history.as_mut()
    }

    /// Checks that a booted process resumes from its newest durable hard state (35b).
    fn check_boot(&mut self, node: NodeId, status: &NodeStatus) {
        let Some(starting) = self.starting.get_mut(node).filter(|_| status.phase == Phase::Running) else {
            return;
        };
        if !std::mem::take(starting) {
            return;
        }
        let Some(disk) = self.disks.get_mut(node) else { return };
        disk.started();
        for status in &status.groups {
            let Some(hard_state) = disk.log(status.group).and_then(|log| log.hard_state) else { continue };
            self.ordinal_wins += 1;
            if let Some(model) = self.groups.get_mut(status.group) {
                let judged = model.said.or_default(node).check_boot(hard_state, status.head.get());
                self.broken.extend(judged.err().map(|broken| broken.of(status.group)));
            }
            // A sole voter needs no messages, so it may have started its next view in the same
            // step.
            // Under Raft that depends on the epoch on its disk, which the group may have left.
            let alone = self.groups.get(status.group).is_some_and(|model| {
                let was_alone = |raft: &RaftModel| raft.voters(View::new(hard_state.view)) == [node];
                model.group.is_alone() || model.raft.as_ref().is_some_and(was_alone)
            });
            let moved_on = alone && status.log_view.get() > hard_state.log_view;
            let as_promised = status.log_view.get() == hard_state.log_view;
            // The first view of an epoch needs none either: a replica enters it as soon as it
            // learns that the previous epoch has ended.
            let entered = status.log_view.epoch() > View::new(hard_state.view).epoch();
            // A Raft replica takes the term of its last entry, if that is later. One that had to wait for
            // a snapshot also follows the leader that its node has heard meanwhile.
            let adopted = self.groups.get(status.group).is_some_and(|GroupModel { raft, group, .. }| {
                let end = raft.as_ref().and_then(|raft| raft.log_end(status, group, disk.log(status.group)));
                let follows = matches!(status.role, Role::Backup | Role::Learner);
                end.is_some_and(|(term, _)| term == status.view)
                    || follows && group.was_led(status.view.get())
            });
            if status.view.get() < hard_state.view || !(as_promised || moved_on || entered || adopted) {
                let what = format!(
                    "expected the node to boot from its newest durable hard state (view and log view), \
                     but it booted in view {} with log view {}, and its disk holds {hard_state}",
                    status.view, status.log_view
                );
                self.broken.push(Broken::new("OrdinalWins", what).of(status.group));
            }
        }
    }

    fn check_status(&mut self, node: NodeId, status: &GroupStatus) {
        let Some(model) = self.groups.get_mut(status.group) else { return };
        self.log_view += 1;
        let committed = |op| model.group.committed(op);
        self.disks.or_default(node).save(status.group, status.saved.get(), committed);
        let judged = if let Some(raft) = &mut model.raft {
            model.said.or_default(node).withdraw_above(status.head.get());
            let disk = self.disks.get(node).and_then(|disk| disk.log(status.group));
            raft.show(node, status, self.trigger, &mut model.group, disk)
        } else {
            if model.group.is_survivor(node) || model.group.is_lone(status.view.get()) {
                model.requests.enter_as_survivor(status.view.get());
            }
            model.choices.show(node, status);
            model.requests.show(node, status.view.get())
        };
        self.broken.extend(judged.err().map(|broken| broken.of(status.group)));
        let normal = status.role != Role::ViewChange;
        if status.log_view > status.view || (normal && status.log_view != status.view) {
            let view = status.view;
            let log_view = status.log_view;
            let role = status.role;
            let what = format!(
                "expected the log view (the last view whose log the replica adopted) to equal the \
                 view, or at most to trail it during a view change, but the replica is in view {view} \
                 with log view {log_view} in role {role:?}"
            );
            self.broken.push(Broken::new("LogView", what).of(status.group));
        }
        let commit = status.commit.op_or_genesis().get();
        let judged = if status.role == Role::Primary {
            self.learner_never_counts += 1;
            if !model.group.may_vote(node, status.view.get()) {
                let what = format!(
                    "expected only a voter to be primary, but this non-voter leads view {}",
                    status.view
                );
                self.broken.push(Broken::new("LearnerNeverCounts", what).of(status.group));
            }
            self.raise(node, status.group, (status.view.get(), commit), None);
            Ok(())
        } else {
            model.group.known(commit)
        };
        self.broken.extend(judged.err().map(|broken| broken.of(status.group)));
        let Some(model) = self.groups.get_mut(status.group) else { return };
        let op = status.applied.get();
        let commit = model.group.commit();
        if let Some(before) = model.digests.first(op, status.applied_digest, commit) {
            self.state_safety += 1;
            let judged = check_digest(status, before);
            self.broken.extend(judged.err().map(|broken| broken.of(status.group)));
        }
    }

    /// Records that `node`, as the primary of `view`, has committed up to `commit`. If the last
    /// entry changes the membership, `next` holds the new voters.
    fn raise(&mut self, node: NodeId, id: GroupId, (view, commit): (u64, u64), next: Option<&[NodeId]>) {
        let Some(model) = self.groups.get_mut(id) else { return };
        let own = self.disks.get(node).and_then(|disk| disk.log(id));
        let lone = model.group.is_lone(view);
        let alone = model.group.is_alone() || lone;
        let own = |op| own.filter(|_| alone).and_then(|log| log.entry(op)).map(|entry| entry.hash);
        let GroupModel { group, sessions, history, acks, .. } = model;
        let broken = &mut self.broken;
        if commit > group.commit() {
            let judged = acks.commit(node, (view, commit), next, lone);
            broken.extend(judged.err().map(|broken| broken.of(id)));
        }
        let backs = |voter| acks.backs(voter, node, view, commit);
        let judged = group.raise((view, commit), next, own, backs, |NewCommit { op, payload }| {
            let Some(payload) = payload.filter(|payload| payload.is_commands) else { return };
            let Some(commands) = journal::commands(&payload.bytes) else {
                let what =
                    format!("expected committed op {op} to hold a batch of commands, but it does not decode");
                broken.push(Broken::new("ApplyOnce", what).of(id));
                return;
            };
            for (index, command) in commands.into_iter().enumerate() {
                let executes = sessions.commit(op, index, command);
                if let Some(history) = history.as_mut().filter(|_| executes) {
                    history.commit(op, command);
                }
            }
        });
        self.broken.extend(judged.err().map(|broken| broken.of(id)));
    }

    /// Records the start of a new epoch.
    fn epoch(&mut self, node: NodeId, group: GroupId, membership: &Membership, led: Option<View>) {
        let at = membership.at.get();
        self.check_new_voters(group, membership);
        if let Some(GroupModel { raft: Some(raft), group: log, .. }) = self.groups.get_mut(group) {
            let disk = self.disks.get(node).and_then(|disk| disk.log(group));
            let judged = raft.enter(membership, led.map(|term| (node, term)), log, disk);
            self.broken.extend(judged.err().map(|broken| broken.of(group)));
        }
        match led {
            Some(view) => self.raise(node, group, (view.get(), at), Some(&membership.voters)),
            None => {
                let known = self.groups.get(group).map_or(Ok(()), |model| model.group.known(at));
                self.broken.extend(known.err().map(|broken| broken.of(group)));
            }
        }
        if let Some(GroupModel { group, requests, choices, acks, members_since, .. }) =
            self.groups.get_mut(group)
        {
            members_since.retain(|member, _| membership.is_member(*member));
            let came = membership.learners.iter().filter(|learner| !group.votes(**learner));
            came.for_each(|learner| {
                members_since.entry(*learner).or_insert(at);
            });
            let first = membership.first_view.get();
            group.enter(&membership.voters, first);
            requests.enter(&membership.voters, first);
            choices.enter(membership.voters.len(), membership.first_view);
            acks.enter(&membership.voters);
        }
    }

    /// Checks that each new voter durably holds the log up to the entry that made it a member, so
    /// that it knows of its membership.
    fn check_new_voters(&mut self, id: GroupId, membership: &Membership) {
        let Some(model) = self.groups.get(id) else { return };
        for voter in membership.voters.iter().filter(|voter| !model.group.votes(**voter)) {
            self.caught_up_to_vote += 1;
            let since = model.members_since.get(voter).copied().unwrap_or_default();
            let log = self.disks.get(*voter).and_then(|disk| disk.log(id));
            let held = log.and_then(|log| log.entry(since)).map(|entry| entry.hash);
            if since == 0 || held != model.group.committed(since) {
                let what = format!(
                    "expected a new voter to have caught up with the log, but node {voter} is promoted \
                     at op {} while its disk lacks op {since}, which made it a member",
                    membership.at
                );
                self.broken.push(Broken::new("CaughtUpToVote", what).of(id));
            }
        }
    }

    fn submitted(&mut self, node: NodeId, op: &chronon_core::engine::DiskOp) {
        let disk = self.disks.or_default(node);
        let Some(flush) = disk.submit(op, &mut self.verified, &mut self.broken) else { return };
        for record in &flush.records {
            if let (RecordKind::Entry(entry), Some(model)) = (&record.kind, self.groups.get_mut(record.group))
            {
                model.group.see_entry(entry.op, entry.hash, entry.parent, || entry.payload.clone());
                if let Some(raft) = &mut model.raft {
                    let judged =
                        raft.see_entry(View::new(entry.view), entry.op, entry.hash, &mut model.group);
                    self.broken.extend(judged.err().map(|broken| broken.of(record.group)));
                }
            }
        }
    }

    fn check_histories(&mut self, found: &mut Vec<Violation>) {
        for (group, model) in self.groups.iter_mut() {
            for Broken { invariant, what, site, .. } in model.history.iter_mut().flat_map(History::judge) {
                found.push(Violation { invariant, node: None, group: Some(group), what, site });
            }
        }
    }

    /// Checks that a group that is stalled on a missing entry has a valid reason: no running voter
    /// holds that entry.
    fn check_stall(&mut self, stall: Stall, absent: &[NodeId]) -> Option<Violation> {
        let group = stall.group;
        let op = stall.op.get();
        let is_missed = |entry: &Durable| stall.wants_payload && entry.is_covered();
        self.stalls += 1;
        let entries =
            || self.disks.iter().filter_map(|(node, disk)| Some((node, disk.log(group)?.entry(op)?)));
        let faulty = entries().find(|(_, entry)| entry.may_be_faulty() || is_missed(entry));
        let Some((_, lost)) = faulty else {
            let what = format!(
                "expected the group to make progress, but it is waiting for op {op}, which was not \
                 corrupted on any disk"
            );
            return Some(Violation::new("Heals", what).of(group));
        };
        let mut running = entries().filter(|(node, _)| !absent.contains(node));
        let lacks_payload =
            |entry: &Durable| is_missed(entry) || stall.wants_payload && entry.has_no_record();
        let (node, _) = running
            .find(|(_, entry)| entry.hash == lost.hash && entry.is_intact() && !lacks_payload(entry))?;
        let what = format!(
            "expected the group to make progress, but it is waiting for op {op}, which is intact on the \
             disk of this voter"
        );
        Some(Violation::new("Heals", what).at(node).of(group))
    }

    /// Records that a journal record of `node` became durable.
    fn became_durable(
        groups: &mut SmallMap<GroupId, GroupModel>,
        node: NodeId,
        record: &Record,
    ) -> Option<Broken> {
        let model = groups.get_mut(record.group)?;
        if let Some(raft) = &mut model.raft {
            if let Err(broken) = raft.store(node, &record.kind) {
                return Some(broken.of(record.group));
            }
            if let RecordKind::Truncation(above) = record.kind {
                model.said.or_default(node).withdraw_above(above);
            }
        }
        match &record.kind {
            RecordKind::Entry(entry) => model.group.hold(node, entry.op, entry.hash),
            RecordKind::Truncation(above) => {
                return model.group.cut(node, *above).err().map(|broken| broken.of(record.group));
            }
            RecordKind::FaultyEntry { .. } | RecordKind::HardState(_) => {}
        }
        None
    }
}

/// Checks that replicas that applied the same op have the same digest (1).
fn check_digest(status: &GroupStatus, before: Hash) -> Result<(), Broken> {
    if before == status.applied_digest {
        return Ok(());
    }
    let what = format!(
        "expected replicas that applied op {} to have the same state, but this one has digest {:?} and \
         another had {before:?}",
        status.applied, status.applied_digest
    );
    Err(Broken::new("StateSafety", what))
}

impl Oracle for Replication {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        let node = match seen {
            Observed::Begin { groups, nodes, .. } => {
                nodes.iter().for_each(|node| self.disks.or_default(*node).protocols = self.protocols.clone());
                for init in *groups {
                    let protocol = self.protocols.of(init.group);
                    let raft = (protocol == Protocol::Raft).then(|| RaftModel::new(init));
                    let sessions = Sessions::new(init);
                    let said = SmallMap::default();
                    let group = Group::new(init, nodes, protocol);
                    let history = History::new(init);
                    let digests = Digests::default();
                    let requests = ViewChangeRequests::new(init);
                    let choices = LogChoices::new(init);
                    let acks = Acks::new(init, nodes);
                    let members_since = SortedMap::new();
                    let model = GroupModel {
                        group,
                        sessions,
                        requests,
                        choices,
                        acks,
                        raft,
                        members_since,
                        history,
                        said,
                        digests,
                    };
                    self.groups.insert(init.group, model);
                }
                return;
            }
            Observed::Start { node, .. } => {
                self.starting.insert(*node, true);
                self.disks.or_default(*node).start();
                for (_, model) in self.groups.iter_mut() {
                    model.group.restart(*node);
                    model.requests.restart(*node);
                    model.raft.iter_mut().for_each(|raft| raft.restart(*node));
                }
                return;
            }
            Observed::Rot { node, offset, flush, harmed, .. } => {
                self.disks.or_default(*node).rot(*offset, flush, harmed, &mut self.verified);
                return;
            }
            Observed::Input { node, input, .. } => {
                let is_heartbeat =
                    matches!(input, NodeInput::Message { message: PeerMessage::Heartbeat(_), .. });
                self.trigger = if is_heartbeat { Trigger::Leader } else { Trigger::Other };
                match input {
                    NodeInput::Message { from, message: PeerMessage::Group { group, body } } => {
                        self.heard(*node, *from, *group, body);
                    }
                    NodeInput::Message { from, message: PeerMessage::Heartbeat(heartbeat) } => {
                        self.heard_heartbeat(*node, *from, heartbeat);
                    }
                    NodeInput::Message { message: PeerMessage::SnapshotChunk(chunk), .. } => {
                        if let Some(raft) =
                            self.groups.get_mut(chunk.group).and_then(|model| model.raft.as_mut())
                        {
                            raft.receive_snapshot(*node, chunk.name.op.get());
                        }
                    }
                    NodeInput::Order { order: AdminRequest { group, deed }, .. } => {
                        let Some(model) = self.groups.get_mut(*group) else { return };
                        match deed {
                            AdminOp::Lead(to) => model.requests.ask(*node, *to),
                            AdminOp::Change(MembershipChange::Outlive { node: lost }) => {
                                model.group.outlive(*node, *lost);
                            }
                            _ => {}
                        }
                    }
                    NodeInput::Leave => {
                        self.groups.iter_mut().for_each(|(_, model)| model.requests.leave(*node))
                    }
                    _ => {}
                }
                return;
            }
            Observed::Step { node, effects, status, changed, .. } => {
                if effects.is_empty() && changed.is_empty() {
                    return;
                }
                self.step(*node, effects, status, changed);
                node
            }
            Observed::DiskSubmitted { node, op } => {
                self.submitted(*node, op);
                node
            }
            Observed::DiskCompleted { node, done } => {
                let Self { disks, groups, broken, .. } = self;
                let disk = disks.or_default(*node);
                let mut cut = None;
                disk.complete(done, broken, &mut |record| {
                    cut = cut.take().or(Self::became_durable(groups, *node, record));
                });
                broken.extend(cut);
                node
            }
            Observed::Crash { node, disk, .. } => {
                let Self { disks, groups, broken, .. } = self;
                let shadow = disks.or_default(*node);
                let mut cut = None;
                shadow.crash(disk, broken, &mut |record| {
                    cut = cut.take().or(Self::became_durable(groups, *node, record));
                });
                broken.extend(cut);
                node
            }
            Observed::Invoke { operation, group, command, .. } => {
                if let Some(history) = self.history(*group) {
                    history.invoke(*operation, command);
                }
                return;
            }
            Observed::Return { operation, group, answer: Answer::Committed { outcome, .. }, .. } => {
                if let Some(history) = self.history(*group) {
                    history.answer(*operation, outcome);
                }
                return;
            }
            Observed::Asked { group, read, body, freshness, .. } => {
                if let Some(history) = self.history(*group) {
                    history.ask(*read, body, *freshness);
                }
                return;
            }
            Observed::Told { group, read, op, body, .. } => {
                if let Some(history) = self.history(*group) {
                    history.tell(*read, *op, body);
                }
                return;
            }
            Observed::Epoch { node, group, membership, led } => {
                self.epoch(*node, *group, membership, *led);
                node
            }
            Observed::Stalled { stalls, absent } => {
                for stall in *stalls {
                    found.extend(self.check_stall(*stall, absent));
                }
                self.check_histories(found);
                return;
            }
            Observed::End => {
                self.check_histories(found);
                return;
            }
            _ => return,
        };
        for Broken { invariant, group, what, site } in self.broken.drain(..) {
            found.push(Violation { invariant, node: Some(*node), group, what, site });
        }
    }

    fn observe_protocols(&mut self, protocols: &Protocols) {
        self.protocols = protocols.clone();
    }

    fn observe_kill(&mut self, node: NodeId) {
        self.disks.or_default(node).keeps_cache = true;
    }

    fn observe_holding(&mut self, node: NodeId, group: GroupId, is_held: bool) {
        // Records of a dropped replica may still become durable, so its history lasts until the next one.
        let Some(model) = self.groups.get_mut(group).filter(|_| is_held) else { return };
        self.disks.or_default(node).forget(group);
        model.group.forget_copies_on(node);
        model.said.or_default(node).forget();
        model.raft.iter_mut().for_each(|raft| raft.forget(node));
    }

    fn invariants(&self) -> &'static [&'static str] {
        &[
            "StateSafety",
            "CommittedImmutable",
            "CommittedOnQuorum",
            "NoCommittedTruncate",
            "LeaderComplete",
            "ChainMatch",
            "DurableMonotone",
            "SendImpliesDurable",
            "Intersect",
            "Undisturbed",
            "LogChosen",
            "OwnAcks",
            "LogView",
            "ViewChangeStable",
            "NoStraddle",
            "FaultySilent",
            "NackSound",
            "RotNotTruncated",
            "FlushPrefix",
            "NoGap",
            "OrdinalWins",
            "Linearizable",
            "ReadAsOf",
            "ApplyOnce",
            "SameReply",
            "EvictDeterministic",
            "ReplyOnlyCommitted",
            "StallNamed",
            "LearnerNeverCounts",
            "CaughtUpToVote",
            "HandedOverWhole",
            "VoteOnce",
            "VoteDurable",
            "VoteUpToDate",
            "ElectedByQuorum",
            "OwnTermCommit",
            "CommitWithinMatch",
            "CutOnlyAtConflict",
            "PreVoteChangesNothing",
        ]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("OrdinalWins", self.ordinal_wins);
        counts.add("LogView", self.log_view);
        counts.add("StateSafety", self.state_safety);
        counts.add("StallNamed", self.stalls);
        counts.add("LearnerNeverCounts", self.learner_never_counts);
        counts.add("CaughtUpToVote", self.caught_up_to_vote);
        counts.add("HandedOverWhole", self.handed_over_whole);
        for disk in self.disks.values() {
            counts.add("FlushPrefix", disk.compared.flush_prefix);
            counts.add("DurableMonotone", disk.compared.durable_monotone);
            counts.add("NoGap", disk.compared.no_gap);
        }
        for GroupModel { group, sessions, requests, choices, acks, raft, said, history, .. } in
            self.groups.values()
        {
            raft.iter().for_each(|raft| raft.count(counts));
            if let Some(history) = history {
                counts.add("Linearizable", history.compared);
                counts.add("ReadAsOf", history.read_as_of);
                counts.add(crate::oracle::GIVEN_UP, history.given_up);
            }
            counts.add("CommittedOnQuorum", group.compared.committed_on_quorum);
            counts.add("CommittedImmutable", group.compared.committed_immutable);
            counts.add("NoCommittedTruncate", group.compared.no_committed_truncate);
            counts.add("LeaderComplete", group.compared.leader_complete);
            counts.add("ChainMatch", group.compared.chain_match);
            counts.add("Intersect", group.compared.intersect);
            counts.add("Undisturbed", requests.compared);
            counts.add("LogChosen", choices.compared);
            counts.add("OwnAcks", acks.compared);
            counts.add("ApplyOnce", sessions.compared.apply_once);
            counts.add("SameReply", sessions.compared.same_reply);
            counts.add("EvictDeterministic", sessions.compared.evict_deterministic);
            counts.add("ReplyOnlyCommitted", sessions.compared.reply_only_committed);
            for said in said.values() {
                counts.add("SendImpliesDurable", said.compared.send_implies_durable);
                counts.add("ViewChangeStable", said.compared.view_change_stable);
                counts.add("NoStraddle", said.compared.no_straddle);
                counts.add("FaultySilent", said.compared.faulty_silent);
                counts.add("NackSound", said.compared.nack_sound);
                counts.add("RotNotTruncated", said.compared.rot_not_truncated);
            }
        }
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
