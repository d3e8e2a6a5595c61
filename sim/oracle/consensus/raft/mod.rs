//! Checks Raft's own rules, which `docs/internals/consensus.md` numbers.
//!
//! Most breaches of a rule lose data only if a rare sequence of faults follows. These checks
//! therefore judge each act by the evidence that its replica had: the messages that reached it, and
//! its disk. A message counts even if the replica discarded it, so a correct replica never has more
//! evidence than the model.
//!
//! The other invariants hold for Raft groups too, with a term as the view. These differ:
//!
//! * `ViewChangeStable` and `NoStraddle` do not apply, and `NackSound` applies to `EntryAbsent`.
//! * `Undisturbed`: a campaign needs the pre-votes of a majority, or `TimeoutNow`.
//! * `SuspicionTimely` checks neither the age of pre-votes nor the length of an election.
//! * `Bounded`: the no-op may exceed the pipeline limit.
//! * `TimeBounded` exempts a no-op that is stamped one nanosecond after its parent, and an entry that was not sent
//!   in the step that created it.
//! * `OrdinalWins`: a replica may start in a later term than it stored, which is that of its last entry or of a
//!   leader that it follows.
//! * `RotNotTruncated` excludes acknowledged entries that the running replica has since replaced.
//!   `CutOnlyAtConflict` and `NoCommittedTruncate` judge those.

mod commits;
mod elections;
mod truncation;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::{GroupStatus, Role};
use chronon_core::types::{Entry, GroupInit, Hash, Membership, NodeId, Op, Protocol, View};

use super::replication_commits::Group;
use crate::oracle::Counts;
use crate::oracle::decode::journal::{self, RecordKind};
use crate::oracle::small_map::SmallMap;
use crate::oracle::storage::shadow::{Broken, DurableLog};

/// The model of one Raft group.
#[derive(Clone, Debug)]
pub(in crate::oracle) struct RaftModel {
    /// Indexed by epoch.
    memberships: Vec<Membership>,
    /// The term of every entry.
    terms: SortedMap<Hash, View>,
    /// The op of the first entry of each term.
    first_ops: SortedMap<View, u64>,
    /// The terms that some replica has been in.
    entered: SortedSet<View>,
    /// The candidate that each voter chose in each term.
    votes: SortedMap<(View, NodeId), NodeId>,
    replicas: SmallMap<NodeId, Replica>,
    compared: Counts,
}

/// The history of one replica, across its restarts.
#[derive(Clone, Debug, Default)]
struct Replica {
    process: Process,
    /// The highest op in each term up to which its log may be known to equal the leader's.
    matched: SortedMap<View, Op>,
    /// The latest term in which each candidate asked for its vote. The candidate's log end is kept
    /// while the own log has not changed since the first request.
    requests: SmallMap<NodeId, (View, Option<LogEnd>)>,
    journal: truncation::Journal,
    /// The last term in which a dropped replica on the same node voted.
    voted_before: Option<View>,
}

/// The knowledge that a restart loses.
#[derive(Clone, Debug, Default)]
struct Process {
    status: Option<GroupStatus>,
    /// The latest term for which each voter granted a pre-vote.
    pre_votes: SmallMap<NodeId, View>,
    /// True for each node whose last request for a pre-vote named a log behind the own one.
    stale_askers: SmallMap<NodeId, bool>,
    /// The latest term in which each voter granted its vote.
    votes: SmallMap<NodeId, View>,
    /// The latest acknowledgement of each follower.
    acks: SmallMap<NodeId, (View, Op)>,
    /// The term and the commit index in the latest heartbeat of each node that claims to lead.
    announced: SmallMap<NodeId, (View, Op)>,
    /// The latest term for which a leader told it to stand.
    transferred: View,
    /// The last op that it acknowledged in its current term.
    acknowledged: Op,
    /// The entries that it lacked when a winner asked for them.
    lacked: SortedSet<(View, Hash)>,
}

/// The term and the op of a log's last entry. The greater pair is the more up-to-date log.
type LogEnd = (View, Op);

/// The kind of input that a step handles.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(in crate::oracle) enum Trigger {
    /// An append or a heartbeat, which carry a leader's commit index.
    Leader,
    PreVote,
    #[default]
    Other,
}

impl RaftModel {
    pub(in crate::oracle) fn new(init: &GroupInit) -> Self {
        Self {
            memberships: vec![Membership::founding(init)],
            terms: SortedMap::from([(init.genesis_under(Protocol::Raft).hash(), View::default())]),
            first_ops: SortedMap::new(),
            entered: SortedSet::new(),
            votes: SortedMap::new(),
            replicas: SmallMap::default(),
            compared: Counts::default(),
        }
    }

    pub(in crate::oracle) fn restart(&mut self, node: NodeId) {
        self.replicas.or_default(node).process = Process::default();
    }

    /// Starts anew for another replica on the same node. Its votes still count.
    pub(in crate::oracle) fn forget(&mut self, node: NodeId) {
        let voted_before = self.votes.keys().rfind(|(_, voter)| *voter == node).map(|(term, _)| *term);
        self.replicas.insert(node, Replica { voted_before, ..Replica::default() });
    }

    /// Records a new epoch. `led` is the leader that committed its membership, with its term.
    pub(in crate::oracle) fn enter(
        &mut self,
        next: &Membership,
        led: Option<(NodeId, View)>,
        group: &Group,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        self.memberships.push(next.clone());
        led.map_or(Ok(()), |leader| self.check_counted(leader, next.at, Some(&next.voters), group, disk))
    }

    /// Records an entry of `term` that is being written or sent.
    pub(in crate::oracle) fn see_entry(
        &mut self,
        term: View,
        op: u64,
        hash: Hash,
        group: &mut Group,
    ) -> Result<(), Broken> {
        if self.terms.insert(hash, term).is_some() {
            return Ok(());
        }
        let first = self.first_ops.entry(term).or_insert(op);
        *first = op.min(*first);
        group.create(term.get(), op, hash)
    }

    /// Records that a message from `from` reached `node`, whose disk is `disk`.
    pub(in crate::oracle) fn receive(
        &mut self,
        (from, node): (NodeId, NodeId),
        message: &GroupMessage,
        group: &Group,
        disk: Option<&DurableLog>,
    ) -> Trigger {
        let replica = self.replicas.or_default(node);
        let GroupMessage::Raft(message) = message else {
            if let GroupMessage::Vsr(VsrMessage::Entries { entries, .. }) = message {
                replica.offer(entries);
            }
            return Trigger::Other;
        };
        let term = message.term();
        let process = &mut replica.process;
        match *message {
            RaftMessage::AppendEntries { prev_op, ref entries, .. } => {
                if process.status.is_some_and(|own| prev_op <= own.head) {
                    raise(
                        replica.matched.entry(term).or_default(),
                        entries.last().map_or(prev_op, Entry::op),
                    );
                    replica.offer(entries);
                }
                return Trigger::Leader;
            }
            RaftMessage::PreVote { last_op, last_term, .. } => {
                let own = process.status.and_then(|status| self.log_end(&status, group, disk));
                let is_stale = own.is_some_and(|own| (last_term, last_op) < own);
                self.replicas.or_default(node).process.stale_askers.insert(from, is_stale);
                return Trigger::PreVote;
            }
            RaftMessage::AppendAccepted { op, .. } => raise(process.acks.or_default(from), (term, op)),
            RaftMessage::PreVoteReply { granted: true, .. } => {
                raise(process.pre_votes.or_default(from), term)
            }
            RaftMessage::VoteReply { granted: true, .. } => raise(process.votes.or_default(from), term),
            RaftMessage::TimeoutNow { .. } => raise(&mut process.transferred, term.next()),
            RaftMessage::RequestVote { last_op, last_term, .. }
                if replica.requests.get(from).is_none_or(|(asked, _)| *asked < term) =>
            {
                replica.requests.insert(from, (term, Some((last_term, last_op))));
            }
            RaftMessage::QueryEntry { op, hash, .. } if !process.holds(op, hash, group, disk) => {
                process.lacked.insert((term, hash));
            }
            RaftMessage::EntryAbsent { hash, .. } => replica.journal.note_absent(hash, term, from),
            _ => {}
        }
        Trigger::Other
    }

    /// Records that a heartbeat of `leader` reached `node`.
    pub(in crate::oracle) fn receive_heartbeat(
        &mut self,
        (leader, node): (NodeId, NodeId),
        term: View,
        commit: Op,
    ) {
        self.replicas.or_default(node).process.announced.insert(leader, (term, commit));
    }

    /// Records that a chunk of a snapshot of `op` reached `node`.
    pub(in crate::oracle) fn receive_snapshot(&mut self, node: NodeId, op: u64) {
        self.replicas.or_default(node).journal.note_snapshot(op);
    }

    /// Checks a change of a replica's status.
    pub(in crate::oracle) fn show(
        &mut self,
        node: NodeId,
        status: &GroupStatus,
        trigger: Trigger,
        group: &mut Group,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        let replica = self.replicas.or_default(node);
        let before = replica.process.status.replace(*status);
        let in_term = before.filter(|before| before.view == status.view);
        if before.is_none_or(|before| (before.head, before.saved) != (status.head, status.saved)) {
            replica.forget_requests();
            replica.journal.forget_up_to(status.saved.get());
        }
        if in_term.is_none() {
            replica.process.acknowledged = Op::GENESIS;
            self.check_new_term(node, status.view, trigger, group)?;
        }
        if status.role == Role::Primary && in_term.is_none_or(|before| before.role != Role::Primary) {
            self.check_elected(node, status.view, group)?;
        }
        let commit = status.commit.op_or_genesis();
        let advanced = before.filter(|before| {
            before.view.epoch() == status.view.epoch() && before.commit.op_or_genesis() < commit
        });
        match advanced.map(|before| (before.role, status.role)) {
            Some((Role::Primary, Role::Primary)) => {
                self.check_counted((node, status.view), commit, None, group, disk)
            }
            Some(_) if trigger == Trigger::Leader => self.check_matched(node, status.view, commit),
            _ => Ok(()),
        }
    }

    /// Checks a message from `node`, whose disk is `disk`.
    pub(in crate::oracle) fn send(
        &mut self,
        (node, to): (NodeId, NodeId),
        message: &RaftMessage,
        group: &mut Group,
        disk: Option<&DurableLog>,
    ) -> Result<(), Broken> {
        let term = message.term();
        match *message {
            RaftMessage::AppendEntries { commit, ref entries, .. } => {
                for entry in entries {
                    group.see_sent(entry);
                    self.see_entry(entry.header().view(), entry.op().get(), entry.hash(), group)?;
                    group.lead(term.get(), entry.op().get(), entry.hash())?;
                    self.check_proposed(entry, term, commit)?;
                }
                group.known(commit.get())
            }
            RaftMessage::AppendAccepted { op, .. } => {
                self.replicas.or_default(node).process.acknowledged = op;
                Ok(())
            }
            RaftMessage::CatchUp { to, .. } => group.known(to.get()),
            RaftMessage::PreVoteReply { granted, .. } => {
                self.compared.add("PreVoteChangesNothing", 1);
                if granted { self.check_pre_vote(node, to) } else { Ok(()) }
            }
            RaftMessage::RequestVote { last_op, last_term, transfer, .. } => {
                self.check_vote(node, term, node, disk)?;
                self.check_campaign(node, term, transfer, group)?;
                self.check_claimed_log(node, (last_term, last_op), group, disk)
            }
            RaftMessage::VoteReply { granted: true, .. } => {
                self.check_vote(node, term, to, disk)?;
                self.check_up_to_date(node, term, to, group, disk)
            }
            RaftMessage::EntryAbsent { op, hash, .. } => {
                self.check_absent(node, (term, op, hash), group, disk)
            }
            _ => Ok(()),
        }
    }

    /// Checks a journal record of `node` that became durable.
    pub(in crate::oracle) fn store(&mut self, node: NodeId, record: &RecordKind) -> Result<(), Broken> {
        match record {
            RecordKind::Entry(journal::EntryRecord { op, hash, .. })
            | RecordKind::FaultyEntry { op, hash, .. } => {
                self.replicas.or_default(node).journal.put(*op, *hash);
                Ok(())
            }
            RecordKind::Truncation(above) => self.check_truncation(node, *above),
            RecordKind::HardState(bytes) => {
                let (state, vote, _) = journal::hard_state(bytes, Protocol::Raft)
                    .map_err(|what| Broken::new("FlushPrefix", what))?;
                self.check_stored_vote(node, View::new(state.view), vote)
            }
        }
    }

    /// Returns the op up to which the snapshot or earlier acknowledgements cover the log of `node`.
    pub(in crate::oracle) fn acknowledged(&self, node: NodeId) -> u64 {
        let acknowledged = self.replicas.get(node).map(|replica| replica.process.acknowledged);
        acknowledged.max(self.status(node).map(|status| status.saved)).unwrap_or_default().get()
    }

    /// Returns the last op of the log of `node`.
    pub(in crate::oracle) fn head(&self, node: NodeId) -> u64 {
        self.status(node).map_or(0, |status| status.head.get())
    }

    /// Returns the end of a replica's log, provided that all its records are durable.
    pub(in crate::oracle) fn log_end(
        &self,
        status: &GroupStatus,
        group: &Group,
        disk: Option<&DurableLog>,
    ) -> Option<LogEnd> {
        let head = status.head;
        let hash = if head <= status.commit.op_or_genesis() {
            group.committed(head.get())?
        } else {
            disk?.entry(head.get())?.hash
        };
        Some((*self.terms.get(&hash)?, head))
    }

    pub(in crate::oracle) fn count(&self, counts: &mut Counts) {
        counts.merge(&self.compared);
    }

    fn status(&self, node: NodeId) -> Option<&GroupStatus> {
        self.replicas.get(node)?.process.status.as_ref()
    }

    fn membership(&self, term: View) -> Option<&Membership> {
        self.memberships.get(term.epoch().get() as usize)
    }

    pub(in crate::oracle) fn voters(&self, term: View) -> &[NodeId] {
        self.membership(term).map_or(&[], |membership| &membership.voters)
    }

    /// Returns the leader of an epoch's first term, or `None` for a term that has an election.
    fn named_leader(&self, term: View) -> Option<NodeId> {
        self.membership(term)
            .filter(|membership| membership.first_view == term)
            .map(|membership| membership.primary_of(term))
    }
}

impl Replica {
    /// Records entries that may change the log.
    fn offer(&mut self, entries: &[Entry]) {
        let Some(own) = self.process.status else { return };
        self.forget_requests();
        for entry in entries {
            // Only a term's leader creates its entries, so each of them shows a match.
            raise(self.matched.entry(entry.header().view()).or_default(), entry.op());
            if entry.op() <= own.head && !own.commit.covers(entry.op()) {
                self.journal.note_rival(entry.op().get(), entry.hash());
            }
        }
    }

    fn forget_requests(&mut self) {
        self.requests.iter_mut().for_each(|(_, (_, log))| *log = None);
    }
}

fn raise<T: Ord + Copy>(highest: &mut T, value: T) {
    *highest = value.max(*highest);
}

fn is_majority(voters: &[NodeId], counts: impl Fn(NodeId) -> bool) -> bool {
    voters.iter().filter(|voter| counts(**voter)).count() > voters.len() / 2
}
