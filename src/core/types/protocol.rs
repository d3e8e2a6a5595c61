//! The choice of a consensus protocol for each group.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::collections::sorted::Order as _;
use crate::types::GroupId;

/// A consensus protocol. A group keeps the one that it was bootstrapped with.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
#[non_exhaustive]
pub enum Protocol {
    /// Viewstamped Replication.
    #[default]
    Vsr,
    /// Raft.
    Raft,
}

/// A text that names no consensus protocol.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[error("{0:?} is not a consensus protocol; use vsr or raft")]
pub struct UnknownProtocol(String);

impl Protocol {
    /// All protocols.
    pub const ALL: &[Self] = &[Self::Vsr, Self::Raft];

    /// Returns the name used in flags, files and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Vsr => "vsr",
            Self::Raft => "raft",
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// Parses a name in any letter case, with or without surrounding whitespace.
impl FromStr for Protocol {
    type Err = UnknownProtocol;

    fn from_str(text: &str) -> Result<Self, UnknownProtocol> {
        let found = Self::ALL.iter().find(|protocol| protocol.name().eq_ignore_ascii_case(text.trim()));
        found.copied().ok_or_else(|| UnknownProtocol(text.into()))
    }
}

/// The protocol of each group. The default is VSR for all.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct Protocols {
    /// The groups that do not run VSR, ascending.
    others: Vec<(GroupId, Protocol)>,
}

impl Protocols {
    /// Returns the protocol of `group`.
    pub fn of(&self, group: GroupId) -> Protocol {
        self.others.iter().find(|(id, _)| *id == group).map_or(Protocol::Vsr, |(_, protocol)| *protocol)
    }

    /// Sets the protocol of `group`.
    pub fn set(&mut self, group: GroupId, protocol: Protocol) {
        self.others.retain(|(id, _)| *id != group);
        if protocol != Protocol::Vsr {
            self.others.push((group, protocol));
            self.others.order();
        }
    }

    /// Returns true if every group runs VSR.
    pub fn are_all_vsr(&self) -> bool {
        self.others.is_empty()
    }

    /// Returns the groups that run Raft, ascending.
    pub fn raft_groups(&self) -> impl Iterator<Item = GroupId> {
        self.others.iter().filter(|(_, protocol)| *protocol == Protocol::Raft).map(|(group, _)| *group)
    }
}

impl FromIterator<(GroupId, Protocol)> for Protocols {
    fn from_iter<T: IntoIterator<Item = (GroupId, Protocol)>>(groups: T) -> Self {
        let mut protocols = Self::default();
        groups.into_iter().for_each(|(group, protocol)| protocols.set(group, protocol));
        protocols
    }
}
