//! The part of a run that oracles do not observe and reports must show: the faults as they struck,
//! the groups that placement founded, and the traffic between the brokers and their users.
//!
//! A world keeps a chronicle only for a report. Nothing in it is hashed or affects the run.

mod calls;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{GroupId, GroupInit, NodeId, Protocol};

use crate::time::WorldTime;
pub(crate) use calls::{BROKER_DELIVERIES, BROKER_PUBLISHES, BROKER_TRANSACTIONS, CallLog};
pub(crate) use calls::{count_item, count_reply};

/// The record of one run. Each list is in the order of time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Chronicle {
    pub hits: Vec<Hit>,
    /// The holders of the roles that a fault names, in words, by the fault's index in the plan.
    pub holders: SortedMap<usize, String>,
    pub founded: Vec<Founded>,
    pub calls: CallLog,
}

/// A fault that struck.
#[derive(Clone, Debug)]
pub(crate) struct Hit {
    pub at: WorldTime,
    pub nodes: Vec<NodeId>,
    pub source: Source,
}

/// The origin of a [`Hit`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Source {
    /// The fault with this index in the plan. An aimed one has the group in which its moment came.
    Plan { index: usize, group: Option<GroupId> },
    /// The brokers' commands to a group get no reply. With `executes`, only the replies are lost.
    Outage { group: GroupId, for_ns: u64, executes: bool },
    /// The connections between the first node and the others are reset.
    Reset { for_ns: u64 },
    /// A machine is lost for good.
    Destruction,
    /// A broker is told to shut down.
    Drain,
    /// A broker dies between two steps of a call.
    Interruption,
}

/// A group that placement created during the run.
#[derive(Clone, Debug)]
pub(crate) struct Founded {
    pub at: WorldTime,
    pub init: GroupInit,
    pub protocol: Protocol,
}
