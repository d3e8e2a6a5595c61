//! The status report of a node, as shown by `chronon status` and `GET /status`.
//!
//! The report is also sent over the native protocol in bincode, so fields cannot be added or
//! reordered. [`ConsensusReport`] holds the later additions.

mod consensus;
pub mod members;
mod of_node;
pub mod placement;
#[doc(hidden)]
pub mod readiness;
mod security;

use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};
use chronon_core::node::{Phase, Role};
use serde::Serialize;

pub use consensus::ConsensusReport;
use of_node::{phase, role};
pub use security::SecurityReport;

/// The status of a node, its replicas and its peer links.
#[derive(Clone, Debug, Default, Eq, PartialEq, EncodeDerive, DecodeDerive, Serialize)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StatusReport {
    /// The cluster id, in hex.
    pub cluster: String,
    /// The node id.
    pub node: u64,
    /// `recovering`, `running` or `halted`.
    pub phase: String,
    /// The number of times the node has started.
    pub incarnation: u64,
    /// True if the node has recovered, has disk space, reaches a majority whose clocks agree with
    /// its own, and knows a primary for every group. Under placement, the readiness probe asks for less.
    pub ready: bool,
    /// True if the disk is full. The node's primaries then reject new commands.
    pub full: bool,
    /// True if the wall clock has jumped. The node adopts the new time once the clock has been
    /// stable for a while.
    pub clock_leaps: bool,
    /// The explanation of a disk rollback: a peer has proved that the disk was wiped or restored
    /// from an older copy, so the node no longer sends messages. Also `disk_rollback` in JSON.
    #[serde(rename = "disk_rollback")]
    pub amnesia: Option<String>,
    /// The node's replicas.
    pub groups: Vec<GroupReport>,
    /// Groups whose local snapshot is lost, and that are fetching one from a peer.
    pub waiting: Vec<WaitingReport>,
    /// Voters that need a snapshot transfer, because this node's journal grew too long and dropped
    /// entries that they lack.
    pub left_behind: Vec<LeftBehindReport>,
    /// The links to the other nodes.
    pub peers: Vec<PeerReport>,
    /// The webhook endpoints that this node's gateway posts to.
    pub endpoints: Vec<EndpointReport>,
}

/// A topic's webhook endpoint, as seen by the node that posts to it.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EndpointReport {
    /// The topic.
    pub topic: String,
    /// The endpoint.
    pub endpoint: String,
    /// The state of the circuit breaker.
    pub breaker: BreakerReport,
    /// Consecutive failures since the target last responded.
    pub failures: u32,
}

/// The state of an endpoint's circuit breaker, ordered from best to worst.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
#[serde(rename_all = "snake_case")]
pub enum BreakerReport {
    /// Events are posted normally.
    Closed,
    /// One event is posted to probe the target.
    HalfOpen,
    /// Posting is suspended.
    Open {
        /// Time for which it stays suspended, in milliseconds.
        ms: u64,
    },
}

/// The status of one replica of a consensus group.
#[derive(Clone, Debug, Default, Eq, PartialEq, EncodeDerive, DecodeDerive, Serialize)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupReport {
    /// The group.
    pub group: u32,
    /// `primary`, `backup`, `learner`, `outside` or `view-change`.
    pub role: String,
    /// The primary of the current view, once that view has started on this replica.
    pub primary: Option<u64>,
    /// The number of membership changes so far.
    pub epoch: u32,
    /// The members known to this node, voters first.
    pub members: Vec<MemberReport>,
    /// The current view, which Raft calls the term.
    pub view: u64,
    /// The view whose log the replica holds.
    pub log_view: u64,
    /// The highest op known to be committed; `None` if none is known yet.
    pub commit: Option<u64>,
    /// The highest op in the log.
    pub head: u64,
    /// The highest applied op.
    pub applied: u64,
    /// The highest op covered by a snapshot on disk.
    pub saved: u64,
    /// The highest archived op; zero if there is no archive.
    pub archived: u64,
    /// The part of the archive beyond its size limit, retained because old events are still
    /// pending. Also `archive_excess` in JSON.
    #[serde(rename = "archive_excess")]
    pub overlong: Option<OverlongReport>,
    /// True if the group retains too much of the journal and rejects new commands until it retains
    /// less. Also `journal_limit_reached` in JSON.
    #[serde(rename = "journal_limit_reached")]
    pub keeps_too_much: bool,
    /// An op at or before which another voter's state diverged from this replica's.
    pub differs_at: Option<u64>,
    /// True if this node sees no majority of voters whose clocks agree. The group then rejects new
    /// commands. Also `no_clock_quorum` in JSON.
    #[serde(rename = "no_clock_quorum")]
    pub lacks_clock: bool,
    /// True if this node's clock disagrees with a majority of the others.
    pub is_outvoted: bool,
    /// Milliseconds by which the log's time is ahead of the clocks. The log's time does not advance
    /// until they catch up.
    pub ahead_ms: u64,
    /// The active version of the application's behaviour.
    pub schema: u32,
    /// The number of unfinished side effects.
    pub side_effects: u64,
    /// The op that emitted the oldest of them.
    pub oldest_side_effect: Option<u64>,
    /// The number of dead-lettered side effects that wait for an operator. `chronon effect list`
    /// shows them.
    pub dead: u64,
    /// The next op to apply, if its payload is missing locally and is being fetched from peers.
    pub missing: Option<u64>,
    /// The corrupt part of the archive that is being fetched from peers, such as `chunk 3` or
    /// `op 77`.
    pub archive_rot: Option<String>,
    /// The event that the application cannot execute, if the group is halted on this node.
    pub halted: Option<HaltReport>,
    /// The hash of everything applied so far, in hex.
    pub digest: String,
}

/// The reason why a node cannot serve clients. Each variant holds a message for users.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum CutOff {
    /// The node cannot reach a majority of a group's voters, so it can serve no request.
    FromMajority(String),
    /// The node cannot reach a group's primary, so clients are better served by other nodes.
    FromLeader(String),
}

impl std::fmt::Display for CutOff {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::FromMajority(what) | Self::FromLeader(what)) = self;
        f.write_str(what)
    }
}

/// The part of an archive that exceeds its size limit.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct OverlongReport {
    /// The excess ends just before this op.
    pub below: u64,
    /// The number of excess chunks.
    pub chunks: u64,
}

/// A member of a group.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MemberReport {
    /// The node.
    pub node: u64,
    /// True for a voter, false for a learner.
    pub votes: bool,
    /// The peer address, if the member joined after the group was created.
    pub address: Option<String>,
    /// The highest op known to be durable on this member. Only the primary reports it.
    pub acknowledged: Option<u64>,
}

/// The event at which a group is halted, and the reason.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct HaltReport {
    /// The op of the entry.
    pub op: u64,
    /// The index of the event within the entry, from 0.
    pub index: u32,
    /// True if an operator may skip the event.
    pub skippable: bool,
    /// The reason.
    pub what: String,
}

/// A group whose local snapshot is lost.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct WaitingReport {
    /// The group.
    pub group: u32,
    /// The op that the fetched snapshot must cover.
    pub at_least: u64,
}

/// A voter that lags too far behind.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct LeftBehindReport {
    /// The group.
    pub group: u32,
    /// The voter.
    pub node: u64,
}

/// The status of the link to a peer.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PeerReport {
    /// The other node.
    pub node: u64,
    /// True if the link is connected.
    pub linked: bool,
    /// The peer's address for client requests, if known.
    pub requests: Option<String>,
}

impl GroupReport {
    /// Returns true if the replica has this role.
    pub fn is(&self, wanted: Role) -> bool {
        self.role == role(wanted)
    }
}

impl StatusReport {
    /// Returns true if the node has recovered and has not halted.
    pub fn is_running(&self) -> bool {
        self.phase == phase(Phase::Running)
    }

    /// Returns true if `node` is this node or a connected peer.
    pub fn reaches(&self, node: u64) -> bool {
        node == self.node || self.peers.iter().any(|peer| peer.linked && peer.node == node)
    }

    /// Returns the reason why the node cannot serve clients, if it cannot reach a majority or a
    /// primary.
    pub fn cut_off(&self) -> Option<CutOff> {
        let groups = || self.groups.iter().filter(|group| group.role != role(Role::Outside));
        let voters = |group: &GroupReport| -> Vec<u64> {
            group.members.iter().filter(|member| member.votes).map(|member| member.node).collect()
        };
        let from_majority = groups().find_map(|group| {
            let voters = voters(group);
            let here = voters.iter().filter(|voter| self.reaches(**voter)).count();
            let all = voters.len();
            let what = || format!("it reaches {here} of the {all} voters of group {}", group.group);
            (2 * here <= all).then(|| CutOff::FromMajority(what()))
        });
        let from_leader = || {
            groups().find_map(|group| {
                let leader = group.primary.filter(|leader| !self.reaches(*leader))?;
                let what = format!("it cannot reach node {leader}, the primary of group {}", group.group);
                Some(CutOff::FromLeader(what))
            })
        };
        from_majority.or_else(from_leader)
    }

    /// Returns true if this node's clock disagrees with a majority of the others.
    pub fn is_outvoted(&self) -> bool {
        self.groups.iter().any(|group| group.is_outvoted)
    }

    /// Returns true if some group rejects commands because no majority of clocks agrees.
    pub fn lacks_clock(&self) -> bool {
        self.groups.iter().any(|group| group.lacks_clock)
    }

    /// Returns the largest amount by which a group's log time is ahead of the clocks.
    pub fn ahead(&self) -> Duration {
        Duration::from_millis(self.groups.iter().map(|group| group.ahead_ms).max().unwrap_or_default())
    }
}

/// The error message for `Answer::NoTime`.
pub const CLOCKS_DISAGREE: &str = "no majority of the nodes' clocks agrees, so requests are rejected; check time synchronization (NTP) on the nodes, and `chronon cluster clock` for a log whose time is ahead of them";
/// The smallest lead of a log's time over the clocks that is reported.
pub const AHEAD_TOLD: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::{CutOff, GroupReport, MemberReport, PeerReport, StatusReport};

    /// Returns the report of node 1 of 3, with links to `linked` and the given primary of group 4.
    fn report(linked: &[u64], primary: Option<u64>) -> StatusReport {
        let member = |node| MemberReport { node, votes: true, address: None, acknowledged: None };
        let members = (1..=3).map(member).collect();
        let peer = |node| PeerReport { node, linked: linked.contains(&node), requests: None };
        let group =
            GroupReport { group: 4, role: "backup".to_owned(), primary, members, ..Default::default() };
        StatusReport { node: 1, groups: vec![group], peers: vec![peer(2), peer(3)], ..Default::default() }
    }

    #[test]
    fn a_node_is_cut_off_if_it_cannot_reach_a_majority_or_the_primary() {
        let majority = |what: &str| Some(CutOff::FromMajority(what.to_owned()));
        let leader = |what: &str| Some(CutOff::FromLeader(what.to_owned()));
        assert_eq!(report(&[2, 3], Some(2)).cut_off(), None);
        assert_eq!(report(&[3], Some(1)).cut_off(), None);
        assert_eq!(report(&[3], None).cut_off(), None, "a view change is in progress");
        let apart = leader("it cannot reach node 2, the primary of group 4");
        assert_eq!(report(&[3], Some(2)).cut_off(), apart);
        assert_eq!(report(&[], Some(2)).cut_off(), majority("it reaches 1 of the 3 voters of group 4"));
        let mut outside = report(&[], None);
        outside.groups[0].role = "outside".to_owned();
        assert_eq!(outside.cut_off(), None, "it is no member");
    }
}
