//! Roles, by which a scenario's fault names whichever node leads or follows when it begins.
//!
//! A fault has no field for a role. A role is stored as a
//! reserved [`NodeId`], far above the ids of a cluster. It stays in the plan while a run is edited
//! and saved, and the world replaces it before injecting the fault.

use std::fmt;

use chronon_core::types::{GroupId, NodeId};

use crate::env::net::{DropRule, Endpoint};

/// A role in a consensus group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Role {
    pub(crate) part: Part,
    /// The group, or `None` for the first one of the run.
    pub(crate) group: Option<GroupId>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Part {
    /// The running primary with the highest view.
    Primary,
    /// The running backup with the lowest id.
    Backup,
}

impl Role {
    /// Parses `primary`, `backup` or their Raft names, with an optional group as in `primary:2`.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (word, group) = match text.split_once(':') {
            Some((word, group)) => (word, Some(GroupId::new(group.parse().ok().filter(|group| *group > 0)?))),
            None => (text, None),
        };
        let part = match word {
            "primary" | "leader" => Part::Primary,
            "backup" | "follower" => Part::Backup,
            _ => return None,
        };
        Some(Self { part, group })
    }

    /// Returns the role that `node` stands for, or `None` for the id of a real node.
    pub(crate) fn of(node: NodeId) -> Option<Self> {
        let code = node.get().checked_sub(FIRST_ID)?;
        let group = u32::try_from(code / 2).ok()?;
        let part = if code % 2 == 0 { Part::Primary } else { Part::Backup };
        Some(Self { part, group: (group > 0).then(|| GroupId::new(group)) })
    }

    /// Returns the reserved id that stands for the role.
    pub(crate) fn id(self) -> NodeId {
        let group = u64::from(self.group.map_or(0, GroupId::get));
        NodeId::new(FIRST_ID + 2 * group + u64::from(self.part == Part::Backup))
    }

    /// Returns the role as a phrase, such as `the primary of group 2`.
    pub(crate) fn phrase(self) -> String {
        let part = if self.part == Part::Primary { "the primary" } else { "a backup" };
        self.group.map_or_else(|| part.to_owned(), |group| format!("{part} of group {group}"))
    }
}

/// Prints the form that [`Role::parse`] reads.
impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.part == Part::Primary { "primary" } else { "backup" })?;
        self.group.map_or(Ok(()), |group| write!(f, ":{group}"))
    }
}

/// Returns `node 2`, or the phrase of a role.
pub(crate) fn node_text(node: NodeId) -> String {
    Role::of(node).map_or_else(|| format!("node {node}"), Role::phrase)
}

/// Returns `2`, `c2` or the name of a role.
pub(crate) fn end_text(end: Endpoint) -> String {
    role_at(end).map_or_else(|| end.to_string(), |role| role.to_string())
}

/// Returns `text`, which describes `rule`, with the names of the rule's roles in place of their ids.
pub(super) fn naming_roles(rule: &DropRule, text: impl fmt::Display) -> String {
    let ends = rule.from.into_iter().chain(rule.to).filter(|end| role_at(*end).is_some());
    ends.fold(text.to_string(), |text, end| text.replace(&end.to_string(), &end_text(end)))
}

/// Returns the role that `end` stands for, if any.
pub(crate) fn role_at(end: Endpoint) -> Option<Role> {
    node_at(&mut { end }).and_then(|node| Role::of(*node))
}

pub(super) fn node_at(end: &mut Endpoint) -> Option<&mut NodeId> {
    match end {
        Endpoint::Node(node) => Some(node),
        Endpoint::Client(_) => None,
    }
}

/// Returns the nodes and roles that a drop rule names.
pub(super) fn nodes_of_rule(rule: &mut DropRule) -> Vec<&mut NodeId> {
    rule.from.iter_mut().chain(&mut rule.to).filter_map(node_at).collect()
}

/// The id of the first role.
const FIRST_ID: u64 = 1 << 62;
