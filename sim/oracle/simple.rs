//! Oracles that need no model of the log: `OnePrimary`, `AckedSurvives`, `SameReply`, `Bounded`,
//! `FailStop` and `FullDiskPrefix`.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::engine::{DiskOp, DiskOpId, DiskOutcome};
use chronon_core::kernel::Outcome;
use chronon_core::node::{Answer, GroupStatus, HaltReason, Limits, NodeEffect, NodeInput, PeerMessage, Role};
use chronon_core::types::{GroupId, NodeId, Op, View};

use super::small_map::SmallMap;
use super::{Counts, Kind, Observed, Oracle, Violation};
use crate::oracle::decode::messages::Act;
use crate::oracle::summary;
use crate::time::WorldTime;

/// Oracle that checks that at most one node ever leads a view.
#[derive(Clone, Debug, Default)]
pub struct OnePrimary {
    /// The primary of each view of each group. Old views are retained, because a late claim to one
    /// is a violation too.
    leaders: SmallMap<GroupId, SortedMap<View, NodeId>>,
    compared: u64,
}

impl Oracle for OnePrimary {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        let Observed::Step { node, changed, .. } = seen else { return };
        for status in changed.iter().filter(|status| status.role == Role::Primary) {
            self.compared += 1;
            let leader = *self.leaders.or_default(status.group).entry(status.view).or_insert(*node);
            if leader != *node {
                let what = format!(
                    "expected one primary in view {}, but both node {leader} and node {node} led it",
                    status.view
                );
                found.push(Violation::new("OnePrimary", what).at(*node).of(status.group));
            }
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        kind == Kind::Change
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["OnePrimary"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("OnePrimary", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

/// Oracle that checks that acknowledged commands are never lost. A retry gets the same reply, and
/// at the end of the run every replica has applied every acknowledged op.
#[derive(Clone, Debug, Default)]
pub struct AckedSurvives {
    groups: SmallMap<GroupId, Acked>,
    survived: u64,
    same: u64,
}

#[derive(Clone, Debug)]
struct Acked {
    sessions_max: u64,
    sessions: u64,
    members: Vec<NodeId>,
    /// The last op that each replica has applied.
    applied: SmallMap<NodeId, Op>,
    highest: Op,
}

impl AckedSurvives {
    fn acknowledged(&mut self, group: GroupId, answer: &Answer) {
        let Answer::Committed { op, outcome } = answer else { return };
        if let Some(acked) = self.groups.get_mut(group) {
            acked.highest = acked.highest.max(*op);
            acked.sessions += u64::from(matches!(outcome, Outcome::Registered { .. }));
        }
    }

    fn repeated(&mut self, group: GroupId, first: &Answer, answer: &Answer) -> Option<Violation> {
        let (Answer::Committed { op: first_op, outcome: was }, Answer::Committed { op, outcome: is }) =
            (first, answer)
        else {
            return None;
        };
        // A registration that is retried after an eviction opens a new session.
        let anew = matches!(is, Outcome::Registered { .. }) && first_op != op;
        if *is == Outcome::Evicted || anew {
            return self.evicted(group);
        }
        self.same += 1;
        if first_op != op {
            let what = format!(
                "expected a retry to return op {first_op}, where the command was acknowledged, but it \
                 returned op {op}: the command was lost or executed twice"
            );
            return Some(Violation::new("AckedSurvives", what).of(group));
        }
        (was != is).then(|| {
            let was = summary::outcome(was);
            let is = summary::outcome(is);
            let what = format!("expected a retry of op {op} to get the first reply, {was}, but it got {is}");
            Violation::new("SameReply", what).of(group)
        })
    }

    /// Checks a missing session. If the session table was far from full, only a lost log can
    /// explain it.
    fn evicted(&self, group: GroupId) -> Option<Violation> {
        let acked = self.groups.get(group)?;
        (acked.sessions <= acked.sessions_max / 4).then(|| {
            let Acked { sessions, sessions_max, .. } = acked;
            let what = format!(
                "expected no eviction with only {sessions} of {sessions_max} sessions registered, but \
                 a client session whose registration was acknowledged is gone"
            );
            Violation::new("AckedSurvives", what).of(group)
        })
    }

    fn check_end(&mut self, found: &mut Vec<Violation>) {
        for (group, acked) in self.groups.iter() {
            for member in &acked.members {
                self.survived += 1;
                let applied = acked.applied.get(*member).copied().unwrap_or(Op::GENESIS);
                if applied < acked.highest {
                    let highest = acked.highest;
                    let what = format!(
                        "expected the replica to apply acknowledged op {highest} by the end of the run, \
                         but it stopped at op {applied}"
                    );
                    found.push(Violation::new("AckedSurvives", what).at(*member).of(group));
                }
            }
        }
    }
}

impl Oracle for AckedSurvives {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, .. } => {
                for init in *groups {
                    let members = init.voters.clone();
                    let sessions_max = u64::from(init.sessions_max);
                    let applied = SmallMap::default();
                    let highest = Op::GENESIS;
                    let acked = Acked { sessions_max, sessions: 0, members, applied, highest };
                    self.groups.insert(init.group, acked);
                }
            }
            Observed::Step { node, changed, .. } => {
                for GroupStatus { group, applied, .. } in *changed {
                    if let Some(acked) = self.groups.get_mut(*group) {
                        acked.applied.insert(*node, *applied);
                    }
                }
            }
            Observed::DiskLost { node } => {
                for (_, acked) in self.groups.iter_mut() {
                    acked.members.retain(|member| member != node);
                }
            }
            Observed::Epoch { group, membership, .. } => {
                if let Some(acked) = self.groups.get_mut(*group) {
                    acked.members = membership.members().collect();
                }
            }
            Observed::Return { group, answer, .. } => self.acknowledged(*group, answer),
            Observed::Repeated { group, first, answer, .. } => {
                found.extend(self.repeated(*group, first, answer))
            }
            Observed::End => self.check_end(found),
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        matches!(kind, Kind::Change | Kind::Rest)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["AckedSurvives", "SameReply"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("AckedSurvives", self.survived);
        counts.add("SameReply", self.same);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

/// Oracle that checks that a node only halts after a failed write, barrier or allocation, and that
/// a full disk alone does not halt it.
#[derive(Clone, Debug, Default)]
pub struct FailStop {
    /// Reads that have not completed.
    reads: SmallMap<NodeId, Vec<DiskOpId>>,
    failed: SmallMap<NodeId, bool>,
    /// True if an allocation by the current process found the disk full.
    full: SmallMap<NodeId, bool>,
    /// True if the node's disk was corrupted. The world then decides from the halt reason whether a
    /// halt is justified.
    rotted: SmallMap<NodeId, bool>,
    compared: u64,
    compared_full: u64,
}

impl Oracle for FailStop {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Start { node, .. } => {
                self.failed.insert(*node, false);
                self.full.insert(*node, false);
                self.reads.or_default(*node).clear();
            }
            Observed::DiskSubmitted { node, op: DiskOp::Read { id, .. } } => {
                self.reads.or_default(*node).push(*id);
            }
            Observed::Rot { node, .. } => {
                self.rotted.insert(*node, true);
            }
            // The failure counts from when the node receives it, which is late if the node is
            // paused.
            Observed::Input { node, input: NodeInput::Disk(done), .. } => {
                let reads = self.reads.or_default(*node);
                let read = reads.iter().position(|id| *id == done.id).map(|place| reads.swap_remove(place));
                if read.is_none() && done.outcome == DiskOutcome::Failed {
                    self.failed.insert(*node, true);
                }
                if done.outcome == DiskOutcome::Full {
                    self.compared_full += 1;
                    self.full.insert(*node, true);
                }
            }
            Observed::Step { node, effects, .. } if self.failed.get(*node) == Some(&true) => {
                self.compared += 1;
                if let Some(effect) = effects.iter().find(|effect| !matches!(effect, NodeEffect::Halt(_))) {
                    let effect = summary::effect(*node, effect);
                    let what = format!(
                        "expected the node to halt after a failed disk operation, but it emitted \
                         {effect}"
                    );
                    found.push(Violation::new("FailStop", what).at(*node));
                }
            }
            Observed::Step { node, effects, .. } if self.full.get(*node) == Some(&true) => {
                let is_for_space = |effect: &&NodeEffect| match effect {
                    NodeEffect::Halt(HaltReason::Storage { what }) if !what.contains("space") => {
                        self.rotted.get(*node) != Some(&true)
                    }
                    effect => matches!(effect, NodeEffect::Halt(_)),
                };
                if let Some(effect) = effects.iter().find(is_for_space) {
                    let effect = summary::effect(*node, effect);
                    let what =
                        format!("expected the node to keep running on a full disk, but it emitted {effect}");
                    found.push(Violation::new("FullDiskPrefix", what).at(*node));
                }
            }
            _ => {}
        }
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["FailStop", "FullDiskPrefix"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("FailStop", self.compared);
        counts.add("FullDiskPrefix", self.compared_full);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

/// Oracle that checks that a node's messages, effects and disk operations stay within their limits.
#[derive(Clone, Debug, Default)]
pub struct Bounded {
    limits: Limits,
    disk_ops: SmallMap<NodeId, u64>,
    compared: u64,
}

/// A node has at most this many disk operations in flight.
const DISK_OPS_MAX: u64 = 1024;
/// A step has at most this many effects.
const EFFECTS_MAX: usize = 65_536;

impl Bounded {
    fn message(&mut self, message: &PeerMessage) -> Option<String> {
        let PeerMessage::Group { body, .. } = message else { return None };
        let entries = match Act::of(body) {
            Act::Proposed { entries, .. } | Act::Supplied { entries } => entries,
            _ => return None,
        };
        self.compared += 1;
        let max = self.limits.batch_bytes_max as usize;
        if let Some(entry) = entries.iter().find(|entry| entry.payload().len() > max) {
            let op = entry.op();
            let bytes = entry.payload().len();
            return Some(format!("expected log entries of at most {max} bytes, but op {op} has {bytes}"));
        }
        let count = entries.len();
        let max = self.limits.repair_entries_max as usize;
        if count > max {
            return Some(format!("expected at most {max} entries per message, but one has {count}"));
        }
        let bytes: usize = entries.iter().map(|entry| entry.payload().len()).sum();
        let max = self.limits.repair_bytes_max as usize;
        (count > 1 && bytes > max)
            .then(|| format!("expected at most {max} bytes of entries per message, but one has {bytes}"))
    }
}

impl Oracle for Bounded {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { limits, .. } => self.limits = **limits,
            Observed::Step { node, effects, .. } => {
                if effects.len() > EFFECTS_MAX {
                    let what = format!(
                        "expected at most {EFFECTS_MAX} effects per step, but one step emitted {}",
                        effects.len()
                    );
                    found.push(Violation::new("Bounded", what).at(*node));
                }
                for effect in *effects {
                    if let NodeEffect::Send { message, .. } = effect
                        && let Some(what) = self.message(message)
                    {
                        found.push(Violation::new("Bounded", what).at(*node));
                    }
                }
            }
            Observed::DiskSubmitted { node, .. } => {
                let count = self.disk_ops.or_default(*node);
                *count += 1;
                self.compared += 1;
                if *count > DISK_OPS_MAX {
                    let what = format!(
                        "expected at most {DISK_OPS_MAX} disk operations in flight, but there are \
                         {count}"
                    );
                    found.push(Violation::new("Bounded", what).at(*node));
                }
            }
            Observed::DiskCompleted { node, .. } => {
                let count = self.disk_ops.or_default(*node);
                *count = count.saturating_sub(1);
            }
            Observed::Crash { node, .. } => {
                self.disk_ops.insert(*node, 0);
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        kind != Kind::Input
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["Bounded"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("Bounded", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}
