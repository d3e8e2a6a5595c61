//! Consensus time, judged from outside: TimeMonotone (59) and TimeBounded (60).
//!
//! The judge sees what every node's wall clock shows, at every input that the node takes, and what its own primary puts
//! on each entry that it makes. A timestamp lies within what a majority of the group's clocks bears out, and is above the
//! one before it. A clock that leaps bears nothing out until it has stayed where it is: then it is taken at its word.

use std::collections::{BTreeMap, VecDeque};

use chronon_core::consensus::VsrMessage;
use chronon_core::node::{AdminOp, AdminRequest, Effect, Input, Message};
use chronon_core::types::{
    Entry, GroupId, GroupInit, Hash, Membership, MembershipChange, Nanos, NodeId, Now, View,
};

use crate::oracle::small_map::Few;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::{MILLISECOND, WorldTime};

/// What each node's clock has shown of late, and what each entry was stamped with.
#[derive(Clone, Debug, Default)]
pub struct ClusterTime {
    groups: Vec<GroupInit>,
    /// Those that came after the founding ones.
    memberships: Vec<(GroupId, Membership)>,
    /// Voters that an operator told to go on without the only other one, and that one.
    survivors: Vec<(GroupId, [NodeId; 2])>,
    /// A clock may be off by so much.
    tolerance_ns: i64,
    /// For so long a node may believe what it heard of another's clock.
    heard_lasts_ns: u64,
    /// A leap that has lasted for so long is none any more.
    leap_lasts_ns: u64,
    believed: Few<NodeId, Believed>,
    clocks: Few<NodeId, Offsets>,
    /// By hash: what each entry was stamped with.
    stamps: BTreeMap<(GroupId, Hash), u64>,
    monotone: u64,
    bounded: u64,
}

/// How far a wall clock has been ahead of the world's time, in nanoseconds since the epoch: since when, oldest first.
#[derive(Clone, Debug, Default)]
struct Offsets(VecDeque<(WorldTime, i64)>);

impl Offsets {
    fn note(&mut self, at: WorldTime, offset: i64) {
        let moved = self.0.back().is_none_or(|(_, last)| last.abs_diff(offset) > JITTER_NS);
        if moved {
            self.0.push_back((at, offset));
        }
    }

    /// Forgets what was over before `at`.
    fn forget(&mut self, at: WorldTime) {
        while self.0.get(1).is_some_and(|(since, _)| *since <= at) {
            self.0.pop_front();
        }
    }

    fn latest(&self) -> Option<i64> {
        self.0.back().map(|(_, offset)| *offset)
    }
}

/// How far a node's wall clock is ahead of its clock that never goes back, in nanoseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Believed {
    /// As it has been taken since the node started.
    gap: Option<i128>,
    /// When that clock first showed something else, and what it showed last.
    leap: Option<(u64, i128)>,
}

impl Believed {
    /// What the wall clock is taken to show.
    fn wall(&mut self, now: &Now, tolerance_ns: i64, lasts_ns: u64) -> i128 {
        let monotonic = now.monotonic.as_nanos();
        let gap = i128::from(now.wall.as_nanos()) - i128::from(monotonic);
        let is_same = |other: i128| (gap - other).abs() <= i128::from(tolerance_ns);
        let since = match self.leap {
            _ if self.gap.is_none_or(is_same) => None,
            Some((since, last)) if is_same(last) => Some(since),
            Some(_) | None => Some(monotonic),
        };
        self.leap = since.filter(|since| monotonic - since < lasts_ns).map(|since| (since, gap));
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
                self.groups = groups.to_vec();
                self.tolerance_ns = signed(timeouts.clock_tolerance);
                self.leap_lasts_ns = timeouts.clock_leap.as_nanos();
                self.heard_lasts_ns = HEARD_LASTS_PATIENCES * timeouts.abdicate.as_nanos();
            }
            Observed::Input { node, now, input, .. } => {
                self.note_clock(at, *node, now);
                if let Input::Order { order: AdminRequest { group, deed: AdminOp::Change(change) }, .. } =
                    input
                    && let MembershipChange::Outlive { node: lost } = change
                {
                    self.survivors.push((*group, [*node, *lost]));
                }
            }
            Observed::Start { node, .. } => {
                self.survivors.retain(|(_, pair)| pair[0] != *node);
                *self.believed.or_default(*node) = Believed::default();
            }
            Observed::Epoch { group, membership, .. } => {
                self.memberships.push((*group, (*membership).clone()));
                let is_pair = |pair: &[NodeId; 2]| {
                    membership.voters.len() == 2 && pair.iter().all(|node| membership.voters.contains(node))
                };
                self.survivors.retain(|(of, pair)| of != group || is_pair(pair));
            }
            Observed::Step { node, effects, .. } => {
                for effect in *effects {
                    if let Effect::Send { message: Message::Group { group, body }, .. } = effect
                        && let VsrMessage::Prepare { entry, .. } = body
                    {
                        self.judge(at, (*node, *group), entry, found);
                    }
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        // The clocks of a node whose disk was lost are clocks still.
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
        let wall = self.believed.or_default(node).wall(now, self.tolerance_ns, self.leap_lasts_ns);
        let offset = wall as i64 - at.as_nanos() as i64;
        let oldest = WorldTime::from_nanos(at.as_nanos().saturating_sub(self.heard_lasts_ns));
        let offsets = self.clocks.or_default(node);
        offsets.note(at, offset);
        offsets.forget(oldest);
    }

    /// An entry goes out; the first time that it does, it has just been made.
    fn judge(
        &mut self,
        at: WorldTime,
        (node, group): (NodeId, GroupId),
        entry: &Entry,
        found: &mut Vec<Violation>,
    ) {
        let (header, hash) = (entry.header(), entry.hash());
        let stamp = header.timestamp().as_nanos();
        if self.stamps.insert((group, hash), stamp).is_some() {
            return;
        }
        let parent = self.stamps.get(&(group, header.parent())).copied();
        let report = |invariant, what: String| Violation::new(invariant, what).at(node).of(group);
        if let Some(parent) = parent {
            self.monotone += 1;
            if stamp <= parent {
                let what = format!("op {} is stamped {stamp}, and the op before it {parent}", entry.op());
                found.push(report("TimeMonotone", what));
            }
        }
        self.bounded += 1;
        let Some(voters) = self.voters(group, header.view()) else { return };
        let shown = stamp as i64 - at.as_nanos() as i64;
        // Who was alone has sent the entry below to nobody: where the log stood is not known then.
        let below = if entry.op().get() == 1 { Some(0) } else { parent };
        let follows = below.is_none_or(|below| stamp == below + 1);
        let late = self.clocks_within(voters, node, |offset, off| offset + off >= shown);
        let early = self.clocks_within(voters, node, |offset, off| offset - off <= shown);
        // Of two voters who was told that the other one is lost asks nobody else for the time.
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
                "op {} is stamped {side} what its voters' clocks show: {clocks} of {} bear it out",
                entry.op(),
                voters.len()
            );
            found.push(report("TimeBounded", what));
        }
    }

    /// Who votes in a view.
    fn voters(&self, group: GroupId, view: View) -> Option<&[NodeId]> {
        let is_its =
            |(of, membership): &&(GroupId, Membership)| *of == group && membership.epoch == view.epoch();
        let later = self.memberships.iter().find(is_its).map(|(_, membership)| membership.voters.as_slice());
        let founding = || self.groups.iter().find(|init| init.group == group);
        later.or_else(|| founding().map(|init| init.voters.as_slice()))
    }

    /// How many voters' clocks bear something out: of the maker its own clock as it is, of others also as it was a while
    /// ago.
    fn clocks_within(&self, voters: &[NodeId], maker: NodeId, holds: impl Fn(i64, i64) -> bool) -> usize {
        let own = self.tolerance_ns + JITTER_NS as i64;
        // What is known of another's clock is off by the way there and back, and by drift.
        let others = own + self.tolerance_ns + self.heard_lasts_ns as i64 / DRIFT_ONE_IN;
        let bears_out = |node: &NodeId| {
            let Some(offsets) = self.clocks.get(*node) else { return false };
            if *node == maker {
                return offsets.latest().is_some_and(|offset| holds(offset, own));
            }
            offsets.0.iter().any(|(_, offset)| holds(*offset, others))
        };
        voters.iter().filter(|node| bears_out(node)).count()
    }
}

fn signed(span: Nanos) -> i64 {
    i64::try_from(span.as_nanos()).unwrap_or(i64::MAX)
}

/// A clock that drifts does not move by this much between two looks that matter.
const JITTER_NS: u64 = MILLISECOND;
/// What was heard of a clock is believed for so many of a primary's patiences; once as much again for what was on its way.
const HEARD_LASTS_PATIENCES: u64 = 8;
/// Clocks drift apart by no more than a nanosecond in so many.
const DRIFT_ONE_IN: i64 = 1000;
