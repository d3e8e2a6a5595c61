//! Decides which calls are meant for this node, and which nodes may make them.
//!
//! The replica checks its senders too, and drops a message silently. These checks give the caller
//! a reason, and keep strangers from occupying memory.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use chronon_core::types::{ClusterId, GroupId, Membership, NodeId, View};
use chronon_wire::proto::raft::Recipient;
use tonic::Status;

#[derive(Debug)]
pub(super) struct Roster {
    cluster: ClusterId,
    node: NodeId,
    groups: BTreeMap<GroupId, Group>,
    /// The nodes whose address is known.
    pub peers: BTreeSet<NodeId>,
}

#[derive(Debug, Default)]
struct Group {
    membership: Option<Membership>,
    term: View,
    /// The time at which each node was last asked for a snapshot.
    snapshot_requests: BTreeMap<NodeId, Instant>,
}

impl Roster {
    pub(super) fn new(cluster: ClusterId, node: NodeId, groups: &[GroupId]) -> Self {
        let groups = groups.iter().map(|group| (*group, Group::default())).collect();
        Self { cluster, node, groups, peers: BTreeSet::new() }
    }

    pub(super) fn has(&self, group: GroupId) -> bool {
        self.groups.contains_key(&group)
    }

    pub(super) fn term(&self, group: GroupId) -> View {
        self.groups.get(&group).map(|group| group.term).unwrap_or_default()
    }

    pub(super) fn set_membership(&mut self, group: GroupId, membership: &Membership, term: View) {
        let group = self.groups.entry(group).or_default();
        (group.membership, group.term) = (Some(membership.clone()), term);
    }

    pub(super) fn expect_snapshot(&mut self, group: GroupId, from: NodeId, now: Instant) {
        if let Some(group) = self.groups.get_mut(&group) {
            group.snapshot_requests.insert(from, now);
        }
    }

    pub(super) fn check_recipient(&self, recipient: Option<&Recipient>) -> Result<(), Status> {
        let Some(Recipient { cluster, node_id }) = recipient else {
            return Err(Status::invalid_argument(
                "`recipient` (field 100) is missing: this is a Chronon node, which does not interoperate with \
                 Chronik; build the caller from Chronon's raft_rpc.proto",
            ));
        };
        let cluster = cluster[..].try_into().map(u128::from_be_bytes).map_err(|_| {
            Status::invalid_argument(format!("`recipient.cluster` has {} bytes; an id has 16", cluster.len()))
        })?;
        if cluster != self.cluster.get() {
            return Err(Status::failed_precondition(format!(
                "the call is for cluster {cluster:032x}, and this node belongs to another; check the address"
            )));
        }
        if *node_id != self.node.get() {
            return Err(Status::failed_precondition(format!(
                "the call is for node {node_id}, and this is node {}; check the address",
                self.node
            )));
        }
        Ok(())
    }

    /// Returns the Raft group of this node that a request names.
    pub(super) fn find(&self, recipient: Option<&Recipient>, group: u64) -> Result<GroupId, Status> {
        self.check_recipient(recipient)?;
        u32::try_from(group).ok().map(GroupId::new).filter(|group| self.has(*group)).ok_or_else(|| {
            let own = Vec::from_iter(self.groups.keys().map(ToString::to_string)).join(", ");
            Status::not_found(format!(
                "group {group} is unknown here or runs VSR; this node's Raft groups are {own}"
            ))
        })
    }

    /// Admits a member of `group`. A peer in a later epoch may be a member that this node has not
    /// heard of yet.
    pub(super) fn check_member(&self, group: GroupId, from: NodeId, term: View) -> Result<(), Status> {
        let known = self.groups.get(&group).and_then(|group| group.membership.as_ref());
        let is_ahead = self.peers.contains(&from) && known.is_none_or(|known| known.epoch < term.epoch());
        if from != self.node && (is_ahead || known.is_some_and(|known| known.concerns(from))) {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "node {from} is not among the other members of group {group}; add it to the cluster first"
        )))
    }

    /// Admits a peer, or a member of any group.
    pub(super) fn check_known(&self, from: NodeId) -> Result<(), Status> {
        let is_member = |group: &GroupId| self.check_member(*group, from, View::default()).is_ok();
        if self.peers.contains(&from) || self.groups.keys().any(is_member) {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "node {from} is not a peer of this node; add it to the cluster first"
        )))
    }

    /// Admits a node that was recently asked for a snapshot of `group`.
    pub(super) fn check_snapshot(&self, group: GroupId, from: NodeId, now: Instant) -> Result<(), Status> {
        let asked = self.groups.get(&group).and_then(|group| group.snapshot_requests.get(&from));
        if asked.is_some_and(|asked| now < *asked + SNAPSHOT_REQUEST_LIFETIME) {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "this node has not asked node {from} for a snapshot of group {group}; send one only on request"
        )))
    }
}

const SNAPSHOT_REQUEST_LIFETIME: Duration = Duration::from_secs(60);
