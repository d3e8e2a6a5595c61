//! Checks the timestamps of log entries: `TimeMonotone` (invariant 59) and `TimeBounded` (invariant
//! 60).
//!
//! The oracle reads each node's wall clock at every input, and the timestamp of every entry that a
//! primary creates. A timestamp must be later than the previous one, and within the tolerance of a
//! majority of the group's clocks. After a clock jumps, the oracle ignores the jump until it has
//! lasted for `Timeouts::clock_leap`. A node may ignore a large jump forward for longer, which `JumpWaits`
//! judges. Only an entry that an operator has asked for may go back.

use std::collections::VecDeque;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::{AdminOp, AdminRequest, NodeEffect, NodeInput, PeerMessage, Phase, RepairRequest};
use chronon_core::types::{
    CLOCK_JUMP_MAX, Entry, GroupId, GroupInit, Hash, Membership, MembershipChange, Nanos, NodeId, Now, Op,
    Protocol, Protocols, View,
};

use crate::oracle::decode::messages::Act;
use crate::oracle::small_map::SmallMap;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::{MILLISECOND, WorldTime};

/// Oracle that compares entry timestamps with the recent readings of the nodes' clocks.
#[derive(Clone, Debug, Default)]
pub struct ClusterTime {
    groups: Vec<GroupInit>,
    /// The memberships after the bootstrap membership.
    memberships: Vec<(GroupId, Membership)>,
    /// Forced reconfigurations: the surviving voter, then the voter that was declared lost.
    survivors: Vec<(GroupId, [NodeId; 2])>,
    /// The permitted error of a clock.
    tolerance_ns: i64,
    /// Time for which a node may use a reading of a peer's clock.
    reading_lifetime_ns: u64,
    /// Time after which a clock jump is accepted as the clock's new value.
    leap_lasts_ns: u64,
    accepted: SmallMap<NodeId, AcceptedOffset>,
    clocks: SmallMap<NodeId, Offsets>,
    /// The timestamp of each entry, by hash.
    stamps: SortedMap<(GroupId, Hash), u64>,
    /// The timestamp of the last committed entry.
    committed: SmallMap<GroupId, u64>,
    protocols: Protocols,
    /// True once an operator has accepted the clocks.
    may_reset: bool,
    /// The time of the current input, if it accepts the clock.
    acceptance: Option<Now>,
    /// The time of the current input, if it is a timeout.
    timeout: Option<Now>,
    /// The last op of each replica before the current step.
    heads: SortedMap<(NodeId, GroupId), Op>,
    monotone: u64,
    bounded: u64,
}

/// History of a wall clock's offset from world time, oldest first. Each item holds the time of a
/// change and the new offset in nanoseconds.
#[derive(Clone, Debug, Default)]
struct Offsets(VecDeque<(WorldTime, i64)>);

impl Offsets {
    fn note(&mut self, at: WorldTime, offset: i64) {
        let moved = self.0.back().is_none_or(|(_, last)| last.abs_diff(offset) > JITTER_NS);
        if moved {
            self.0.push_back((at, offset));
        }
    }

    /// Drops the offsets that were superseded before `at`.
    fn forget(&mut self, at: WorldTime) {
        while self.0.get(1).is_some_and(|(since, _)| *since <= at) {
            self.0.pop_front();
        }
    }

    fn latest(&self) -> Option<i64> {
        self.0.back().map(|(_, offset)| *offset)
    }
}

/// The offset of a node's wall clock from its monotonic clock, in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
struct AcceptedOffset {
    /// The offset that the running process has accepted.
    gap: Option<i128>,
    /// A jump that is not accepted yet: its monotonic start time and its latest offset.
    leap: Option<(u64, i128)>,
    /// The wall clock's offset from world time, while the node may or may not follow a large jump.
    undecided: Option<i64>,
}

impl AcceptedOffset {
    /// Returns the wall time, ignoring a jump that has lasted for less than `lasts_ns`.
    fn wall(&mut self, now: &Now, tolerance_ns: i64, lasts_ns: u64) -> i128 {
        let monotonic = now.monotonic.as_nanos();
        let gap = i128::from(now.wall.as_nanos()) - i128::from(monotonic);
        let is_same = |other: i128| (gap - other).abs() <= i128::from(tolerance_ns);
        let since = match self.leap {
            _ if self.gap.is_none_or(is_same) => None,
            Some((since, last)) if is_same(last) => Some(since),
            Some(_) | None => Some(monotonic),
        };
        let is_large = self.gap.is_some_and(|known| gap - known > i128::from(CLOCK_JUMP_MAX.as_nanos()));
        self.leap = since.filter(|since| is_large || monotonic - since < lasts_ns).map(|since| (since, gap));
        if self.leap.is_none() {
            self.gap = Some(gap);
        }
        i128::from(monotonic) + self.gap.unwrap_or(gap)
    }
}

impl Oracle for ClusterTime {
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, timeouts, .. } => {
                self.groups.extend_from_slice(groups);
                self.tolerance_ns = signed(timeouts.clock_tolerance);
                self.leap_lasts_ns = timeouts.clock_leap.as_nanos();
                self.reading_lifetime_ns = READING_LIFETIME_TIMEOUTS * timeouts.abdicate.as_nanos();
            }
            Observed::Input { node, now, input, .. } => {
                let accepts = matches!(input, NodeInput::Query { query, .. } if RepairRequest::from_query(query) == Some(RepairRequest::AcceptClock));
                self.may_reset |= accepts;
                self.acceptance = accepts.then_some(*now);
                self.timeout = matches!(input, NodeInput::Timeout).then_some(*now);
                self.note_clock(at, *node, now);
                if let NodeInput::Order {
                    order: AdminRequest { group, deed: AdminOp::Change(change) }, ..
                } = input
                    && let MembershipChange::Outlive { node: lost } = change
                {
                    self.survivors.push((*group, [*node, *lost]));
                }
            }
            Observed::Start { node, .. } => {
                self.survivors.retain(|(_, pair)| pair[0] != *node);
                *self.accepted.or_default(*node) = AcceptedOffset::default();
            }
            Observed::Epoch { group, membership, .. } => {
                self.memberships.push((*group, (*membership).clone()));
                let is_pair = |pair: &[NodeId; 2]| {
                    membership.voters.len() == 2 && pair.iter().all(|node| membership.voters.contains(node))
                };
                self.survivors.retain(|(of, pair)| of != group || is_pair(pair));
            }
            // A sole voter sends no entries, so its timestamps show only here.
            Observed::Applied { group, entry } => {
                let stamp = entry.header().timestamp().as_nanos();
                let before = std::mem::replace(self.committed.or_default(*group), stamp);
                self.monotone += 1;
                if stamp <= before && !(self.may_reset && entry.header().resets_time()) {
                    let what = format!(
                        "expected timestamps to increase, but committed op {} has timestamp {stamp} after {before}",
                        entry.op()
                    );
                    found.push(Violation::new("TimeMonotone", what).of(*group));
                }
            }
            Observed::Step { node, effects, changed, status } => {
                // A node that still reads its disk refuses the operator.
                let accepted_at = self.acceptance.take().filter(|_| status.phase == Phase::Running);
                let has_followed = !status.clock_leaps && self.accepted.or_default(*node).undecided.is_some();
                if let Some(now) = accepted_at.or(self.timeout.filter(|_| has_followed)) {
                    *self.accepted.or_default(*node) = AcceptedOffset::default();
                    self.note_clock(at, *node, &now);
                }
                for effect in *effects {
                    if let NodeEffect::Send { message: PeerMessage::Group { group, body }, .. } = effect
                        && let Act::Proposed { entries, .. } = Act::of(body)
                    {
                        entries.iter().for_each(|entry| self.judge(at, (*node, *group), entry, found));
                    }
                }
                self.heads.extend(changed.iter().map(|status| ((*node, status.group), status.head)));
            }
            _ => {}
        }
    }

    fn observe_protocols(&mut self, protocols: &Protocols) {
        self.protocols = protocols.clone();
    }

    fn wants(&self, kind: Kind) -> bool {
        // A node's clock still counts after its disk is lost.
        kind != Kind::Disk
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["TimeMonotone", "TimeBounded"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("TimeMonotone", self.monotone);
        counts.add("TimeBounded", self.bounded);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl ClusterTime {
    fn note_clock(&mut self, at: WorldTime, node: NodeId, now: &Now) {
        let accepted = self.accepted.or_default(node);
        let wall = accepted.wall(now, self.tolerance_ns, self.leap_lasts_ns);
        let has_persisted =
            accepted.leap.is_some_and(|(since, _)| now.monotonic.as_nanos() - since >= self.leap_lasts_ns);
        accepted.undecided = has_persisted.then(|| now.wall.as_nanos() as i64 - at.as_nanos() as i64);
        let offset = wall as i64 - at.as_nanos() as i64;
        let oldest = WorldTime::from_nanos(at.as_nanos().saturating_sub(self.reading_lifetime_ns));
        let offsets = self.clocks.or_default(node);
        offsets.note(at, offset);
        offsets.forget(oldest);
    }

    /// Checks an entry the first time that it is sent.
    fn judge(
        &mut self,
        at: WorldTime,
        (node, group): (NodeId, GroupId),
        entry: &Entry,
        found: &mut Vec<Violation>,
    ) {
        let header = entry.header();
        let hash = entry.hash();
        let stamp = header.timestamp().as_nanos();
        if self.stamps.insert((group, hash), stamp).is_some() {
            return;
        }
        let parent = self.stamps.get(&(group, header.parent())).copied();
        let report = |invariant, what: String| Violation::new(invariant, what).at(node).of(group);
        if let Some(parent) = parent {
            self.monotone += 1;
            if stamp <= parent && !(self.may_reset && header.resets_time()) {
                let what = format!(
                    "expected timestamps to increase, but op {} has timestamp {stamp} and the previous \
                     op has {parent}",
                    entry.op()
                );
                found.push(report("TimeMonotone", what));
            }
        }
        // A Raft leader may send an entry long after its creation, when the clocks have moved on.
        let is_old = self.heads.get(&(node, group)).is_some_and(|head| entry.op() <= *head);
        if is_old && self.protocols.of(group) == Protocol::Raft {
            return;
        }
        self.bounded += 1;
        let Some(voters) = self.voters(group, header.view()) else { return };
        let shown = stamp as i64 - at.as_nanos() as i64;
        // A sole voter sends no entries, so the previous timestamp may be unknown.
        let below = if entry.op().get() == 1 { Some(0) } else { parent };
        let follows = below.is_none_or(|below| stamp == below + 1);
        // Raft's no-op does not wait for a clock quorum.
        if follows && header.is_noop() {
            return;
        }
        let late = self.clocks_within(voters, node, |offset, off| offset + off >= shown);
        let early = self.clocks_within(voters, node, |offset, off| offset - off <= shown);
        // The survivor of a forced reconfiguration uses only its own clock.
        let is_lone = |(of, pair): &(GroupId, [NodeId; 2])| {
            *of == group
                && pair[0] == node
                && voters.len() == 2
                && pair.iter().all(|node| voters.contains(node))
        };
        let majority = if self.survivors.iter().any(is_lone) { 1 } else { voters.len() / 2 + 1 };
        if late < majority && !follows || early < majority {
            let (side, clocks) = if early < majority { ("behind", early) } else { ("ahead of", late) };
            let what = format!(
                "expected a majority of the voters' clocks to agree with the timestamp of op {}, but \
                 it is {side} them: only {clocks} of {} are within the tolerance",
                entry.op(),
                voters.len()
            );
            found.push(report("TimeBounded", what));
        }
    }

    /// Returns the voters of `view`.
    fn voters(&self, group: GroupId, view: View) -> Option<&[NodeId]> {
        let is_its =
            |(of, membership): &&(GroupId, Membership)| *of == group && membership.epoch == view.epoch();
        let later = self.memberships.iter().find(is_its).map(|(_, membership)| membership.voters.as_slice());
        let founding = || self.groups.iter().find(|init| init.group == group);
        later.or_else(|| founding().map(|init| init.voters.as_slice()))
    }

    /// Counts the voters whose clock offset satisfies `holds`. Uses only the current offset of
    /// `maker`, the entry's creator, and any recent offset of the other voters.
    fn clocks_within(&self, voters: &[NodeId], maker: NodeId, holds: impl Fn(i64, i64) -> bool) -> usize {
        let own = self.tolerance_ns + JITTER_NS as i64;
        // A reading of a peer's clock is also off by the round-trip time and by drift.
        let others = own + self.tolerance_ns + self.reading_lifetime_ns as i64 / DRIFT_ONE_IN;
        let agrees = |node: &NodeId| {
            let Some(offsets) = self.clocks.get(*node) else { return false };
            let undecided = self.accepted.get(*node).and_then(|accepted| accepted.undecided);
            if undecided.is_some_and(|offset| holds(offset, if *node == maker { own } else { others })) {
                return true;
            }
            if *node == maker {
                return offsets.latest().is_some_and(|offset| holds(offset, own));
            }
            offsets.0.iter().any(|(_, offset)| holds(*offset, others))
        };
        voters.iter().filter(|node| agrees(node)).count()
    }
}

fn signed(span: Nanos) -> i64 {
    i64::try_from(span.as_nanos()).unwrap_or(i64::MAX)
}

/// Offset changes up to this size are treated as drift and not recorded.
const JITTER_NS: u64 = MILLISECOND;
/// Lifetime of a reading of a peer's clock, in multiples of `Timeouts::abdicate`. It is twice the
/// node's own limit, to allow for messages in flight.
const READING_LIFETIME_TIMEOUTS: u64 = 8;
/// Clocks drift apart by at most one part in this many.
const DRIFT_ONE_IN: i64 = 1000;
