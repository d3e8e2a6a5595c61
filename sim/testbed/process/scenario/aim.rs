//! The conditions under which an aimed fault strikes.

use crate::process::guest::Role;

/// Makes a fault wait for a node that has a role, reaches a moment, or both.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Aim {
    pub role: Option<RoleKind>,
    pub moment: Option<Moment>,
    /// The number of different nodes to strike, each as soon as it fits.
    pub count: u32,
}

/// A [`Role`] in any term.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum RoleKind {
    Leader,
    Follower,
    Candidate,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Moment {
    /// The last instant at which a sync has not completed.
    BeforeSync,
    AfterSync,
    AfterWrite,
    /// After a step that tells a client of a success.
    AfterReply,
    /// After a step that changes the node's role or term.
    RoleChange,
    /// After a step that reaches this mark.
    Mark(String),
}

impl Aim {
    /// Describes the nodes that are struck, among the `candidates`.
    pub fn targets(&self, candidates: &str) -> String {
        let noun = self.role.map_or("node", RoleKind::word);
        match self.count {
            1 => format!("a {noun} among {candidates}"),
            count => format!("each of {count} {noun}s among {candidates}"),
        }
    }
}

impl RoleKind {
    pub const ALL: [Self; 3] = [Self::Leader, Self::Follower, Self::Candidate];

    pub fn word(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
        }
    }

    /// Also takes the names that VSR has for the roles.
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "primary" => Some(Self::Leader),
            "backup" => Some(Self::Follower),
            _ => Self::ALL.into_iter().find(|role| role.word() == name),
        }
    }

    /// Returns the kind and the term of a role.
    pub fn split(role: Role) -> (Self, u64) {
        match role {
            Role::Leader(term) => (Self::Leader, term),
            Role::Follower(term) => (Self::Follower, term),
            Role::Candidate(term) => (Self::Candidate, term),
        }
    }
}

impl Moment {
    /// The moments that every guest has.
    pub const BUILT_IN: [Self; 5] =
        [Self::BeforeSync, Self::AfterSync, Self::AfterWrite, Self::AfterReply, Self::RoleChange];

    pub fn word(&self) -> &str {
        match self {
            Self::BeforeSync => "before_sync",
            Self::AfterSync => "after_sync",
            Self::AfterWrite => "after_write",
            Self::AfterReply => "after_reply",
            Self::RoleChange => "role_change",
            Self::Mark(name) => name,
        }
    }

    pub fn phrase(&self) -> String {
        match self {
            Self::BeforeSync => "just before a sync completes".to_owned(),
            Self::AfterSync => "just after a sync".to_owned(),
            Self::AfterWrite => "just after a write".to_owned(),
            Self::AfterReply => "just after a reply".to_owned(),
            Self::RoleChange => "just after a change of role".to_owned(),
            Self::Mark(name) => format!("at the mark `{name}`"),
        }
    }
}
