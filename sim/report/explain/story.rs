//! A passive oracle that records the timeline of a run: crashes, role changes and acknowledged
//! requests.

use std::sync::mpsc;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::consensus::GroupMessage;
use chronon_core::consensus::raft::RaftMessage;
use chronon_core::node::{Answer, GroupStatus, NodeEffect, PeerMessage, Role, Route};
use chronon_core::types::{GroupId, NodeId, Op, Protocol, Protocols, View};

use crate::env::sink::Verdict;
use crate::oracle::{Counts, Observed, Oracle, Violation};
use crate::time::WorldTime;
use crate::units::{in_words, plural};
use crate::words::Words;
use crate::workload::client::Session;

/// One line of the timeline.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Told {
    /// The simulated time.
    pub at: WorldTime,
    /// The group concerned, or `None` for all groups.
    pub group: Option<GroupId>,
    /// The text.
    pub what: String,
    /// True for a planned fault or change, or its consequence. Such a line is never omitted from a
    /// long timeline.
    pub is_planned: bool,
}

/// The oracle that sends timeline lines to a channel.
#[derive(Clone, Debug)]
pub(crate) struct Narrator {
    listener: mpsc::Sender<Told>,
    replicas: SortedMap<(GroupId, NodeId), GroupStatus>,
    /// For each group, the number of requests acknowledged since its last line, and their highest
    /// op.
    acknowledged: SortedMap<GroupId, (u64, Op)>,
    protocols: Protocols,
    words: Words,
    /// The last term in which each replica's vote was reported.
    voted: SortedMap<(GroupId, NodeId), View>,
}

impl Narrator {
    pub(crate) fn new(listener: mpsc::Sender<Told>, words: Words) -> Self {
        Self {
            listener,
            words,
            replicas: SortedMap::new(),
            acknowledged: SortedMap::new(),
            protocols: Protocols::default(),
            voted: SortedMap::new(),
        }
    }

    fn emit(&mut self, at: WorldTime, group: Option<GroupId>, what: String) {
        self.emit_line(Told { at, group, what, is_planned: false });
    }

    /// Emits a consequence of a fault or change.
    fn emit_planned(&mut self, at: WorldTime, group: Option<GroupId>, what: String) {
        self.emit_line(Told { at, group, what, is_planned: true });
    }

    fn emit_line(&mut self, told: Told) {
        let Told { at, group, .. } = told;
        match group {
            Some(group) => self.emit_acknowledged(at, group),
            None => {
                let groups: Vec<GroupId> = self.acknowledged.keys().copied().collect();
                groups.into_iter().for_each(|group| self.emit_acknowledged(at, group));
            }
        }
        self.pass(told);
    }

    /// Emits the group's pending count of acknowledged requests. Called before any other line.
    fn emit_acknowledged(&mut self, at: WorldTime, group: GroupId) {
        if let Some((count, op)) = self.acknowledged.remove(&group) {
            let what = format!("{} acknowledged in group {group}, up to op {op}", plural(count, "request"));
            self.pass(Told { at, group: Some(group), what, is_planned: false });
        }
    }

    fn pass(&self, told: Told) {
        // The receiver may have been dropped, which is harmless.
        let _ = self.listener.send(told);
    }

    fn step(&mut self, at: WorldTime, node: NodeId, changed: &[GroupStatus], effects: &[NodeEffect]) {
        for status in changed {
            let before = self.replicas.insert((status.group, node), *status);
            if let Some(what) = change(node, before.as_ref(), status, self.protocols.of(status.group)) {
                self.emit(at, Some(status.group), what);
            }
        }
        for effect in effects {
            if let NodeEffect::Halt(reason) = effect {
                self.emit_planned(at, None, format!("node {node} halts: {reason}"));
            }
            if let NodeEffect::Send { to, message: PeerMessage::Group { group, body } } = effect {
                let (term, does) = match *body {
                    GroupMessage::Raft(RaftMessage::RequestVote { term, .. }) => {
                        (term, "stands for election".to_owned())
                    }
                    GroupMessage::Raft(RaftMessage::VoteReply { term, granted: true }) => {
                        (term, format!("votes for node {to}"))
                    }
                    _ => continue,
                };
                if self.voted.insert((*group, node), term) != Some(term) {
                    let what = format!("node {node} {does} in term {} of group {group}", in_words(term));
                    self.emit(at, Some(*group), what);
                }
            }
        }
    }
}

/// Describes a change of role or view, or a log truncation.
fn change(
    node: NodeId,
    before: Option<&GroupStatus>,
    status: &GroupStatus,
    protocol: Protocol,
) -> Option<String> {
    let unit = if protocol == Protocol::Raft { "term" } else { "view" };
    let GroupStatus { group, role, view, head, commit, .. } = status;
    let view = in_words(*view);
    let log = format!("its log ends at op {head}, committed up to op {commit}");
    let moved = before.is_none_or(|before| (before.role, before.view) != (*role, status.view));
    if moved {
        return Some(match role {
            Role::Primary => format!("node {node} leads {unit} {view} of group {group}; {log}"),
            Role::Backup => format!("node {node} follows {unit} {view} of group {group}; {log}"),
            Role::Learner => {
                format!("node {node} follows {unit} {view} of group {group} without a vote; {log}")
            }
            Role::Outside => format!("node {node} is not a member of group {group} in {unit} {view}; {log}"),
            Role::ViewChange if protocol == Protocol::Raft => {
                format!("node {node} knows no leader in term {view} of group {group}; {log}")
            }
            Role::ViewChange => match before {
                Some(before) if before.view == status.view => {
                    format!("node {node} stops participating in view {view} of group {group}; {log}")
                }
                Some(before) => {
                    let before = in_words(before.view);
                    format!("node {node} leaves view {before} of group {group} for view {view}; {log}")
                }
                None => {
                    format!("node {node} starts during a view change to view {view} of group {group}; {log}")
                }
            },
        });
    }
    let before = before.filter(|before| before.head > *head)?;
    Some(format!("node {node} truncates its log of group {group} from op {} to op {head}", before.head))
}

impl Oracle for Narrator {
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, _found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, boot: 1 } => self.emit(at, None, format!("node {node} starts")),
            Observed::Start { node, .. } => {
                self.emit_planned(at, None, format!("node {node} restarts from its disk"))
            }
            Observed::Crash { node, .. } => {
                self.replicas.retain(|(_, other), _| other != node);
                self.emit_planned(at, None, format!("node {node} crashes"));
            }
            Observed::DiskLost { node } => {
                self.emit_planned(at, None, format!("the disk of node {node} is wiped or rolled back"));
            }
            Observed::Rot { node, what, harmed, .. } => {
                self.emit_planned(
                    at,
                    None,
                    format!("{what} is corrupted on node {node} ({})", plural(harmed.len(), "byte")),
                );
            }
            Observed::Step { node, changed, effects, .. } => self.step(at, *node, changed, effects),
            Observed::Invoke { process, group, command, .. }
                if let Some(command) = self.words.command(*group, command) =>
            {
                let client = Session::asks_on(Route(*process)).client;
                self.emit(at, Some(*group), format!("client {client} sends `{command}` to group {group}"));
            }
            Observed::Return { process, group, answer: answer @ Answer::Committed { op, .. }, .. }
                if let Some(answer) = self.words.answer(*group, answer) =>
            {
                let client = Session::asks_on(Route(*process)).client;
                self.emit(
                    at,
                    Some(*group),
                    format!("client {client} gets `{answer}` from op {op} of group {group}"),
                );
            }
            Observed::Return { group, answer: Answer::Committed { op, .. }, .. } => {
                let acknowledged = self.acknowledged.entry(*group).or_default();
                *acknowledged = (acknowledged.0 + 1, acknowledged.1.max(*op));
            }
            Observed::Abandoned { process, operation } => {
                let client = Session::asks_on(Route(*process)).client;
                self.emit(
                    at,
                    None,
                    format!("client {client} abandons operation {operation}, whose outcome is unknown"),
                );
            }
            Observed::Epoch { node, group, membership, .. } => {
                let ids =
                    |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
                let voters = ids(&membership.voters);
                let learners = ids(&membership.learners);
                let learners =
                    if learners.is_empty() { String::new() } else { format!(", learners {learners}") };
                let what = format!(
                    "node {node} is the first to enter epoch {} of group {group}: voters {voters}{learners}",
                    membership.epoch
                );
                self.emit_planned(at, Some(*group), what);
            }
            Observed::Healed => self.emit_planned(at, None, "all faults are over".to_owned()),
            Observed::Stalled { .. } => {
                self.emit(at, None, "the lost data cannot be recovered, and the run ends".to_owned());
            }
            Observed::End => self.emit(at, None, "the replicas have converged, and the run ends".to_owned()),
            Observed::Executed { group, attempt, verdict: Verdict::TookEffect, .. } => {
                let place = attempt.place;
                self.emit(at, Some(*group), format!("the side effect of op {} takes effect", place.op));
            }
            Observed::Begin { .. }
            | Observed::Executed { .. }
            | Observed::Applied { .. }
            | Observed::ToldOfTheDead { .. }
            | Observed::Recorded { .. }
            | Observed::Input { .. }
            | Observed::DiskSubmitted { .. }
            | Observed::DiskCompleted { .. }
            | Observed::Invoke { .. }
            | Observed::Asked { .. }
            | Observed::Told { .. }
            | Observed::Return { .. }
            | Observed::Repeated { .. } => {}
        }
    }

    fn observe_protocols(&mut self, protocols: &Protocols) {
        self.protocols = protocols.clone();
    }

    fn invariants(&self) -> &'static [&'static str] {
        &[]
    }

    fn count(&self, _counts: &mut Counts) {}

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
