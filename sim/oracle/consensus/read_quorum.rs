//! Checks that a majority of the voters confirms the primary after each linearizable query begins
//! (`ReadConfirmed`).
//!
//! A read without such a confirmation is stale only if another primary commits at that very time.
//! This oracle finds the missing confirmation in every run, and needs no such coincidence.

use std::collections::VecDeque;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::consensus::{GroupMessage, VsrMessage};
use chronon_core::node::{AdminOp, AdminRequest, Freshness, NodeEffect, NodeInput, PeerMessage};
use chronon_core::types::{GroupId, MembershipChange, NodeId, View};

use crate::oracle::small_map::SmallMap;
use crate::oracle::{Counts, Kind, Observed, Oracle, Violation};
use crate::time::WorldTime;

/// Oracle that counts the confirmations behind each linearizable query.
#[derive(Clone, Debug, Default)]
pub(in crate::oracle) struct ReadConfirmed {
    groups: SmallMap<GroupId, GroupModel>,
    /// The time and the epoch at which each pending query began.
    open: SortedMap<u64, (u64, usize)>,
    /// Number of linearizable queries so far. It serves as the clock.
    asked: u64,
    compared: u64,
}

#[derive(Clone, Debug, Default)]
struct GroupModel {
    /// The voters of each epoch.
    voters: Vec<Vec<NodeId>>,
    /// The latest confirmation rounds, each with the time at which it began.
    rounds: VecDeque<((View, u64), u64)>,
    /// For each epoch and node, the start of the latest round that the node confirmed.
    confirmed: SortedMap<(usize, NodeId), u64>,
    /// True once a forced reconfiguration was requested, after which one voter may answer alone.
    is_forced: bool,
}

impl Oracle for ReadConfirmed {
    fn observe(&mut self, _at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>) {
        match seen {
            Observed::Begin { groups, .. } => {
                groups
                    .iter()
                    .for_each(|init| self.groups.or_default(init.group).voters.push(init.voters.clone()));
            }
            Observed::Epoch { group, membership, .. } => {
                self.groups.or_default(*group).voters.push(membership.voters.clone());
            }
            Observed::Input {
                input: NodeInput::Order { order: AdminRequest { group, deed }, .. }, ..
            } => {
                let is_forced = matches!(deed, AdminOp::Change(MembershipChange::Outlive { .. }));
                self.groups.or_default(*group).is_forced |= is_forced;
            }
            Observed::Step { node, effects, .. } => {
                for effect in *effects {
                    if let NodeEffect::Send {
                        message: PeerMessage::Group { group, body: GroupMessage::Vsr(body) },
                        ..
                    } = effect
                    {
                        self.sent(*node, *group, body);
                    }
                }
            }
            Observed::Asked { read, group, freshness: Freshness::Linearizable, .. } => {
                self.asked += 1;
                // A primary may still lead the previous epoch, if it has not learnt of its end.
                let epoch = self.groups.or_default(*group).voters.len().saturating_sub(2);
                self.open.insert(*read, (self.asked, epoch));
            }
            Observed::Told { node, read, group, .. } => {
                let Some(began) = self.open.remove(read) else { return };
                self.compared += 1;
                if !self.groups.or_default(*group).is_confirmed_since(began) {
                    let what = "expected a majority of the voters to confirm the primary in a round that began \
                                after the linearizable query, but the query was answered without that";
                    found.push(Violation::new("ReadConfirmed", what.to_owned()).at(*node).of(*group));
                }
            }
            _ => {}
        }
    }

    fn wants(&self, kind: Kind) -> bool {
        !matches!(kind, Kind::Disk | Kind::Lost)
    }

    fn invariants(&self) -> &'static [&'static str] {
        &["ReadConfirmed"]
    }

    fn count(&self, counts: &mut Counts) {
        counts.add("ReadConfirmed", self.compared);
    }

    fn fork(&self) -> Box<dyn Oracle> {
        Box::new(self.clone())
    }
}

impl ReadConfirmed {
    fn sent(&mut self, node: NodeId, group: GroupId, message: &VsrMessage) {
        let (VsrMessage::ConfirmView { view, round } | VsrMessage::ViewConfirmed { view, round }) = message
        else {
            return;
        };
        let model = self.groups.or_default(group);
        let known = model.rounds.iter().rev().find(|(known, _)| *known == (*view, *round));
        let began = known.map(|(_, began)| *began);
        if matches!(message, VsrMessage::ViewConfirmed { .. }) {
            let latest = model.confirmed.entry((view.epoch().get() as usize, node)).or_default();
            *latest = began.unwrap_or(self.asked).max(*latest);
        } else if began.is_none() {
            model.rounds.push_back(((*view, *round), self.asked));
            model.rounds.drain(..model.rounds.len().saturating_sub(ROUNDS_KEPT));
        }
    }
}

impl GroupModel {
    /// Returns true if a majority has confirmed since `began`, in `epoch` or a later one. The
    /// primary counts itself.
    fn is_confirmed_since(&self, (began, epoch): (u64, usize)) -> bool {
        let has_majority = |(epoch, voters): (usize, &Vec<NodeId>)| {
            let has_confirmed =
                |voter: &&NodeId| self.confirmed.get(&(epoch, **voter)).is_some_and(|at| *at >= began);
            voters.iter().filter(has_confirmed).count() + 1 > voters.len() / 2
        };
        self.is_forced || self.voters.iter().enumerate().skip(epoch).any(has_majority)
    }
}

/// Number of rounds per group whose start is remembered. An older one counts as new.
const ROUNDS_KEPT: usize = 64;
