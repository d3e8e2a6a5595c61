//! Checks the answers to `ChangeNodes` against the committed memberships, or the placement map.
//!
//! A request of an interrupted call may take effect at any later time. So an answer must be true at
//! some moment of its call, and a call answers only for the shifts that no earlier call asked for.

use std::sync::Arc;

use chronon_broker::api::{NodeChange, Refused, Request, Response};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{GroupId, GroupInit, Membership, NODE_REPLICAS_MAX, NodeId};
use chronon_db::placement::{Change, Map, NodeState};

use super::findings::Findings;
use crate::config::BrokerSetup;
use crate::record::marks::{BrokerMark, MarkCounts};

#[derive(Clone)]
pub(crate) struct NodeChanges {
    /// The number of planned changes that have had no definite answer.
    unanswered: usize,
    /// The states of the cluster since the last call began. It has none if the run plans no change.
    states: States,
    /// The shifts that were asked for by calls that have not been refused.
    allowed: Vec<Shift>,
    /// The change of the open call.
    open: Option<NodeChange>,
    /// A shift that only the open call has asked for.
    caused: Option<Shift>,
    progress: Progress,
    /// The nodes that have left the map, or a group.
    departed: Vec<(Option<GroupId>, NodeId)>,
}

#[derive(Clone)]
enum States {
    Unwatched,
    Groups(SortedMap<GroupId, Vec<Membership>>),
    Maps(Vec<Arc<Map>>),
}

/// A change in the standing of a node that only an operator can ask for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Shift {
    Admission(NodeId),
    Promotion(NodeId),
    Dismissal(NodeId),
}

/// The progress of a change over all its calls.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Progress {
    Unbegun,
    Begun,
    Interrupted,
}

/// Returns true if the answer says that a change is done, or refused for good.
pub(crate) fn is_definite(result: &Result<Response, Refused>) -> bool {
    matches!(result, Ok(_) | Err(Refused::Invalid(_) | Refused::NotFound(_)))
}

impl NodeChanges {
    /// All of the brokers' groups have the founders of the `catalog`.
    pub(super) fn new(setup: &BrokerSetup, catalog: &GroupInit) -> Self {
        let founding = |group: &GroupId| (*group, vec![Membership::founding(catalog)]);
        let states = match setup.placement {
            _ if setup.node_changes.is_empty() => States::Unwatched,
            Some(_) => States::Maps(vec![Arc::default()]),
            None => States::Groups(setup.groups.iter().map(founding).collect()),
        };
        Self {
            unanswered: setup.node_changes.len(),
            states,
            allowed: Vec::new(),
            open: None,
            caused: None,
            progress: Progress::Unbegun,
            departed: Vec::new(),
        }
    }

    /// Records the start of a call that changes nodes or the placement.
    pub(crate) fn asked(&mut self, request: &Request) {
        match request {
            Request::ChangeNodes(call) => {
                self.open = Some(call.change.clone());
                match &mut self.states {
                    States::Unwatched => {}
                    States::Groups(groups) => groups.values_mut().for_each(keep_last),
                    States::Maps(maps) => keep_last(maps),
                }
            }
            Request::ChangePlacement(call) => match call.change {
                Change::Add { node, .. } | Change::Resume(node) => self.allowed.push(Shift::Admission(node)),
                Change::Enrol { node, replaces, .. } => {
                    self.allowed.push(Shift::Admission(node));
                    self.allowed.extend(replaces.map(Shift::Dismissal));
                }
                Change::Decommission(node) => self.allowed.push(Shift::Dismissal(node)),
                _ => {}
            },
            _ => {}
        }
    }

    /// Checks the membership of a new epoch. Returns true if node changes set the group's members.
    pub(super) fn entered(&mut self, group: GroupId, next: &Membership, findings: &mut Findings) -> bool {
        let States::Groups(groups) = &mut self.states else { return false };
        let Some(memberships) = groups.get_mut(&group) else { return false };
        let shifts = shifts_of_group(&memberships[memberships.len() - 1], next);
        memberships.push(next.clone());
        for shift in &shifts {
            match *shift {
                Shift::Admission(node) => {
                    findings.check("NodeChangeHolds", !self.departed.contains(&(Some(group), node)), || {
                        format!("expected node {node} to stay out of group {group}, which it has left")
                    });
                }
                Shift::Dismissal(node) => self.departed.push((Some(group), node)),
                Shift::Promotion(_) => {}
            }
        }
        self.shifted(&shifts, findings);
        true
    }

    /// Checks the map after an entry of the catalog.
    pub(crate) fn mapped(&mut self, next: &Arc<Map>, findings: &mut Findings) {
        let States::Maps(maps) = &mut self.states else { return };
        let last = &maps[maps.len() - 1];
        if last.version == next.version {
            return;
        }
        // Turning placement on enters the founders.
        let shifts = if last.is_enabled() { shifts_of_map(last, next) } else { Vec::new() };
        let gone = last.nodes.keys().filter(|node| !next.nodes.contains_key(node));
        self.departed.extend(gone.map(|node| (None, *node)));
        maps.push(Arc::clone(next));
        self.shifted(&shifts, findings);
    }

    /// Checks the end of the open call.
    pub(crate) fn answered(
        &mut self,
        result: &Result<Response, Refused>,
        findings: &mut Findings,
        marks: &mut MarkCounts,
    ) {
        let change = self.open.take().expect("the call's start has recorded its change");
        let caused = self.caused.take();
        if !is_definite(result) {
            self.allowed.extend(shifts_of_change(&change));
            if self.progress == Progress::Begun {
                self.progress = Progress::Interrupted;
            }
            return;
        }
        self.unanswered -= 1;
        let progress = std::mem::replace(&mut self.progress, Progress::Unbegun);
        let Err(refusal) = result else {
            self.allowed.extend(shifts_of_change(&change));
            self.check_done(&change, findings);
            return self.mark_done(&change, progress, marks);
        };
        marks.hit_broker(BrokerMark::NodeChangeRefused);
        let has_cause = match refusal {
            Refused::NotFound(_) => self.is_unknown(&change),
            _ => self.is_impossible(&change),
        };
        findings.check("NodeRefusalTrue", has_cause, || {
            format!("expected a cause for refusing {change:?}, but the cluster had none: {refusal}")
        });
        // The map takes a replacement as two commands. If too few nodes are active for the second, the
        // new node stays.
        let keeps_successor = matches!((&self.states, &change), (States::Maps(maps), NodeChange::Replace { node, by, .. })
            if caused == Some(Shift::Admission(*by))
                && matches!(refusal, Refused::Invalid(_))
                && maps.iter().any(|map| is_needed(map, *node)));
        findings.check("NodeRefusalTrue", caused.is_none() || keeps_successor, || {
            format!("expected the refused {change:?} to change nothing, but it caused {caused:?}")
        });
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        if !matches!(self.states, States::Unwatched) {
            findings.check("UsersServed", self.unanswered == 0, || {
                format!(
                    "expected an answer to every change of nodes, but {} are left, and the first keeps failing",
                    self.unanswered
                )
            });
        }
    }

    fn shifted(&mut self, shifts: &[Shift], findings: &mut Findings) {
        let asked = self.open.as_ref().map(shifts_of_change).unwrap_or_default();
        for shift in shifts {
            let is_allowed = self.allowed.contains(shift);
            findings.check("NodeChangeHolds", is_allowed || asked.contains(shift), || {
                format!("expected only the changes that an operator asked for, but there was {shift:?}")
            });
            if !is_allowed {
                self.caused = Some(*shift);
            }
            if asked.contains(shift) && self.progress == Progress::Unbegun {
                self.progress = Progress::Begun;
            }
        }
    }

    fn check_done(&self, change: &NodeChange, findings: &mut Findings) {
        match &self.states {
            States::Unwatched => {}
            States::Groups(groups) => {
                for (group, memberships) in groups {
                    let holds = memberships.iter().any(|membership| holds_in_group(change, membership));
                    findings.check("NodeChangeHolds", holds, || {
                        let Membership { voters, learners, .. } = &memberships[memberships.len() - 1];
                        format!(
                            "expected the confirmed {change:?} in group {group}, but it has voters \
                             {voters:?} and learners {learners:?}"
                        )
                    });
                }
            }
            States::Maps(maps) => {
                findings.check("NodeChangeHolds", maps.iter().any(|map| holds_in_map(change, map)), || {
                    format!("expected the confirmed {change:?} in the placement map, but it is not in force")
                });
                if let NodeChange::Replace { node, by, .. } = change {
                    let shares_zone = |map: &Arc<Map>| {
                        map.nodes
                            .get(node)
                            .zip(map.nodes.get(by))
                            .is_some_and(|(old, new)| old.zone == new.zone)
                    };
                    findings.check("NodeChangeHolds", maps.iter().any(shares_zone), || {
                        format!("expected node {by} to take over the zone of node {node}, but it did not")
                    });
                }
            }
        }
    }

    fn mark_done(&self, change: &NodeChange, progress: Progress, marks: &mut MarkCounts) {
        match progress {
            Progress::Unbegun => marks.hit_broker(BrokerMark::NodeChangeNeedless),
            Progress::Begun => {}
            Progress::Interrupted => marks.hit_broker(BrokerMark::NodeChangeResumed),
        }
        if matches!(change, NodeChange::Replace { .. }) {
            let is_placed = matches!(self.states, States::Maps(_));
            marks.hit_broker(if is_placed {
                BrokerMark::ReplacedInMap
            } else {
                BrokerMark::ReplacedInGroups
            });
        }
    }

    /// Returns true if the node that is to leave was not in the cluster.
    fn is_unknown(&self, change: &NodeChange) -> bool {
        let (NodeChange::Leave { node } | NodeChange::Replace { node, .. }) = *change else { return false };
        match &self.states {
            States::Unwatched => false,
            States::Groups(groups) => {
                groups.values().all(|memberships| memberships.iter().any(|members| !members.is_member(node)))
            }
            States::Maps(maps) => maps.iter().any(|map| !map.nodes.contains_key(&node)),
        }
    }

    fn is_impossible(&self, change: &NodeChange) -> bool {
        if let NodeChange::Join { node, .. } | NodeChange::Replace { by: node, .. } = change
            && self.departed.iter().any(|(_, departed)| departed == node)
        {
            return true;
        }
        match &self.states {
            _ if matches!(change, NodeChange::Replace { node, by, .. } if node == by) => true,
            States::Unwatched => false,
            States::Groups(groups) => groups.values().flatten().any(|members| group_forbids(change, members)),
            States::Maps(maps) => maps.iter().any(|map| map_forbids(change, map)),
        }
    }
}

fn holds_in_group(change: &NodeChange, members: &Membership) -> bool {
    match *change {
        NodeChange::Join { node, votes: true, .. } => members.voters.contains(&node),
        NodeChange::Join { node, votes: false, .. } => members.is_member(node),
        NodeChange::Replace { node, by, .. } => members.voters.contains(&by) && !members.is_member(node),
        NodeChange::Leave { node } => !members.is_member(node),
    }
}

fn holds_in_map(change: &NodeChange, map: &Map) -> bool {
    let has_joined = |node| map.nodes.get(&node).is_some_and(|entry| entry.confirmed > 0);
    match *change {
        NodeChange::Join { node, votes, .. } => votes && has_joined(node),
        NodeChange::Replace { node, by, .. } => has_joined(by) && !map.nodes.contains_key(&node),
        NodeChange::Leave { node } => !map.nodes.contains_key(&node),
    }
}

/// A run without placement has too few nodes to reach the limits on voters and learners.
fn group_forbids(change: &NodeChange, members: &Membership) -> bool {
    match *change {
        NodeChange::Join { .. } => false,
        NodeChange::Replace { node, by, .. } if members.voters.contains(&node) => {
            members.voters.contains(&by)
        }
        NodeChange::Replace { .. } => !holds_in_group(change, members),
        NodeChange::Leave { node } => members.voters == [node],
    }
}

fn map_forbids(change: &NodeChange, map: &Map) -> bool {
    let has_lost_disk = |node| map.nodes.get(&node).is_some_and(|entry| entry.has_lost_disk);
    match *change {
        NodeChange::Join { node, votes, .. } => !votes || has_lost_disk(node),
        NodeChange::Replace { node, by, .. } => has_lost_disk(by) || is_needed(map, node),
        NodeChange::Leave { node } => is_needed(map, node),
    }
}

/// Returns true if the other active nodes cannot hold every replica.
fn is_needed(map: &Map, node: NodeId) -> bool {
    let others = map.active_nodes().filter(|other| *other != node).count();
    let replicas = map.settings.unwrap_or_default().replicas as usize;
    others < replicas || map.groups.len() * replicas > others * NODE_REPLICAS_MAX
}

fn shifts_of_change(change: &NodeChange) -> Vec<Shift> {
    match *change {
        NodeChange::Join { node, votes: true, .. } => vec![Shift::Admission(node), Shift::Promotion(node)],
        NodeChange::Join { node, votes: false, .. } => vec![Shift::Admission(node)],
        NodeChange::Replace { node, by, .. } => {
            vec![Shift::Admission(by), Shift::Promotion(by), Shift::Dismissal(node)]
        }
        NodeChange::Leave { node } => vec![Shift::Dismissal(node)],
    }
}

fn shifts_of_group(last: &Membership, next: &Membership) -> Vec<Shift> {
    let admitted = next.members().filter(|node| !last.is_member(*node)).map(Shift::Admission);
    let promoted = next.voters.iter().copied().filter(|node| !last.voters.contains(node));
    let dismissed = last.members().filter(|node| !next.is_member(*node)).map(Shift::Dismissal);
    admitted.chain(promoted.map(Shift::Promotion)).chain(dismissed).collect()
}

/// The controller declares nodes dead, revives them and forgets those that have left. Those are no shifts.
fn shifts_of_map(last: &Map, next: &Map) -> Vec<Shift> {
    let shifts = next.nodes.iter().filter_map(|(node, entry)| {
        match (last.nodes.get(node).map(|before| before.state), entry.state) {
            (None | Some(NodeState::Draining | NodeState::Leaving), NodeState::Active) => {
                Some(Shift::Admission(*node))
            }
            (Some(NodeState::Leaving), NodeState::Leaving) => None,
            (_, NodeState::Leaving) => Some(Shift::Dismissal(*node)),
            _ => None,
        }
    });
    shifts.collect()
}

fn keep_last<T>(states: &mut Vec<T>) {
    states.drain(..states.len() - 1);
}
