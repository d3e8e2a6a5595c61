//! Planned membership changes and leadership transfers, which the simulated operator requests in
//! order for each group.

use std::fmt;

use chronon_core::collections::sorted::Order as _;
use chronon_core::node::AdminOp;
use chronon_core::types::{GroupId, GroupInit, Membership, MembershipChange, NodeId};

use crate::random::Draw;
use crate::time::{SECOND, WorldTime};

/// One planned change. The operator repeats the request from its due time until it is complete.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Change {
    /// The time at which the change is due.
    pub at: WorldTime,
    /// The group.
    pub group: GroupId,
    /// The requested change.
    pub what: Wanted,
}

/// A change that an operator requests for a group.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Wanted {
    /// A membership change.
    Members(MembershipChange),
    /// A leadership transfer to this voter.
    Lead(NodeId),
}

impl Wanted {
    /// Returns the admin operation that requests this change.
    pub fn deed(&self) -> AdminOp {
        match self {
            Self::Members(change) => AdminOp::Change(change.clone()),
            Self::Lead(node) => AdminOp::Lead(*node),
        }
    }

    /// Returns the membership after this change.
    ///
    /// # Errors
    /// The reason why the change is invalid for `membership`.
    pub fn after(&self, membership: &Membership, init: &GroupInit) -> Result<Membership, String> {
        match self {
            Self::Members(change) => {
                let changed = membership.changed(change, membership.at.next(), init.voters[0]);
                changed.map_err(|error| error.to_string())
            }
            Self::Lead(node) if membership.voters.contains(node) => Ok(membership.clone()),
            Self::Lead(node) => Err(format!("node {node} has no vote by then, so it cannot become primary")),
        }
    }

    /// Returns true if the change names `node`.
    pub fn concerns(&self, node: NodeId) -> bool {
        match self {
            Self::Members(change) => change.concerns(node),
            Self::Lead(to) => *to == node,
        }
    }
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Members(change) => write!(f, "{change}"),
            Self::Lead(node) => write!(f, "lead{{node={node}}}"),
        }
    }
}

/// Returns true if `membership` already reflects the change.
pub(crate) fn is_done(what: &MembershipChange, membership: &Membership) -> bool {
    let votes = |node: &NodeId| membership.voters.contains(node);
    match what {
        MembershipChange::AddLearner { node, .. } => membership.is_member(*node),
        MembershipChange::Promote { node } => votes(node),
        MembershipChange::Remove { node } | MembershipChange::Outlive { node } => {
            !membership.is_member(*node)
        }
        MembershipChange::Replace { node, by } => votes(by) && !votes(node),
    }
}

/// Draws a few leadership transfers for one group, mixed with membership changes among `nodes` if
/// `changes_members` is true.
pub(crate) fn draw_changes(
    draw: &mut Draw,
    init: &GroupInit,
    nodes: &[NodeId],
    (changes_members, until_ns): (bool, u64),
) -> Vec<Change> {
    let mut membership = Membership::founding(init);
    let mut times: Vec<u64> = (0..draw.between(1, 6)).map(|_| draw.between(3 * SECOND, until_ns)).collect();
    times.order();
    let mut changes = Vec::new();
    for at in times {
        let what = if changes_members && draw.below(4) > 0 {
            Wanted::Members(draw.pick(&possible(&membership, nodes)).clone())
        } else {
            Wanted::Lead(*draw.pick(&membership.voters))
        };
        membership = what.after(&membership, init).unwrap_or_else(|error| panic!("{what}: {error}"));
        changes.push(Change { at: WorldTime::from_nanos(at), group: init.group, what });
    }
    changes
}

/// Draws a forced reconfiguration that removes `lost`, one of two voters. In half of the cases
/// `third` then joins.
pub(crate) fn draw_survival(
    draw: &mut Draw,
    init: &GroupInit,
    (lost, third): (NodeId, NodeId),
    (from_ns, until_ns): (u64, u64),
) -> Vec<Change> {
    let at = draw.between(from_ns, until_ns);
    let mut wanted = vec![(at, MembershipChange::Outlive { node: lost })];
    if draw.coin() {
        wanted.push((at, MembershipChange::AddLearner { node: third, address: String::new() }));
        wanted.push((draw.between(at, until_ns), MembershipChange::Promote { node: third }));
    }
    wanted.into_iter().map(|wanted| change_of(init, wanted)).collect()
}

/// Draws the changes that replace `lost` with `other`.
pub(crate) fn draw_replacement(
    draw: &mut Draw,
    init: &GroupInit,
    (lost, other): (NodeId, NodeId),
    (from_ns, until_ns): (u64, u64),
) -> [Change; 2] {
    let added_at = draw.between(from_ns, until_ns);
    let wanted = [
        (added_at, MembershipChange::AddLearner { node: other, address: String::new() }),
        (draw.between(added_at, until_ns), MembershipChange::Replace { node: lost, by: other }),
    ];
    wanted.map(|wanted| change_of(init, wanted))
}

fn change_of(init: &GroupInit, (at, change): (u64, MembershipChange)) -> Change {
    Change { at: WorldTime::from_nanos(at), group: init.group, what: Wanted::Members(change) }
}

fn possible(membership: &Membership, nodes: &[NodeId]) -> Vec<MembershipChange> {
    let mut possible = Vec::new();
    for node in nodes.iter().copied().filter(|node| !membership.is_member(*node)) {
        possible.push(MembershipChange::AddLearner { node, address: String::new() });
    }
    for node in membership.learners.iter().copied() {
        // Make a promotion twice as likely, because that is what learners are for.
        possible.extend([MembershipChange::Promote { node }, MembershipChange::Promote { node }]);
        let replaces = |voter: &NodeId| MembershipChange::Replace { node: *voter, by: node };
        possible.extend(membership.voters.iter().map(replaces));
        possible.push(MembershipChange::Remove { node });
    }
    if membership.voters.len() == 2 {
        // The node that is declared lost may still be running.
        possible.extend(membership.voters.iter().map(|node| MembershipChange::Outlive { node: *node }));
    }
    if membership.voters.len() > 1 {
        possible.extend(membership.voters.iter().map(|node| MembershipChange::Remove { node: *node }));
    }
    possible
}
