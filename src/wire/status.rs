//! What a node tells about itself: to `chronon status`, to HTTP, to tests.

use std::time::Duration;

use chronon_core::codec::wire::{DecodeDerive, EncodeDerive};
use chronon_core::engine::{Amnesia, Overlong};
use chronon_core::kernel::{ChrApplication, Halt};
use chronon_core::node::{GroupStatus, Node, Phase, Role};
use chronon_core::types::{CommitIndex, GroupId, Marks, Membership, NodeId, Op};
use serde::Serialize;

use super::protocol::Greeting;

/// A node from outside, with its links.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct StatusReport {
    /// The cluster, in hex.
    pub cluster: String,
    /// The node.
    pub node: u64,
    /// `recovering`, `running` or `halted`.
    pub phase: String,
    /// How many times it has started.
    pub incarnation: u64,
    /// Whether it recovered, sees a majority whose clocks agree with its own, has space, and every group has a primary.
    pub ready: bool,
    /// No space is left on its disk: its primaries take no new commands.
    pub full: bool,
    /// Its wall clock has leapt, and is followed once it has stayed where it is for a while.
    pub clock_leaps: bool,
    /// Why it says nothing any more: its disk is not what a peer knows that it was.
    pub amnesia: Option<String>,
    /// Its replicas.
    pub groups: Vec<GroupReport>,
    /// Groups that have no state here, for their snapshot is lost: one of a peer is being fetched.
    pub waiting: Vec<WaitingReport>,
    /// Voters that are to fetch a snapshot: this node has let go of entries that they lack, for its journal had become too long.
    pub left_behind: Vec<LeftBehindReport>,
    /// Its links.
    pub peers: Vec<PeerReport>,
    /// What its gateway posts to.
    pub endpoints: Vec<EndpointReport>,
}

/// An endpoint of a topic, as the node sees it that posts there.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct EndpointReport {
    /// The topic.
    pub topic: String,
    /// The endpoint.
    pub endpoint: String,
    /// Whether it is left alone.
    pub breaker: BreakerReport,
    /// Failures since the target answered last.
    pub failures: u32,
}

/// Whether an endpoint is left alone; what is worse comes later.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
#[serde(rename_all = "snake_case")]
pub enum BreakerReport {
    /// It is posted to.
    Closed,
    /// One event is posted to see.
    HalfOpen,
    /// Nothing is posted, for so long.
    Open {
        /// Milliseconds.
        ms: u64,
    },
}

/// A replica from outside.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupReport {
    /// The group.
    pub group: u32,
    /// `primary`, `backup`, `learner`, `outside` or `view-change`.
    pub role: String,
    /// Who leads its view, once that has started here.
    pub primary: Option<u64>,
    /// Counts the changes of its members.
    pub epoch: u32,
    /// Who its members are, voters first, as far as the node knows.
    pub members: Vec<MemberReport>,
    /// Its view.
    pub view: u64,
    /// The view whose log it holds.
    pub log_view: u64,
    /// The highest op it knows to be committed; none when it knows nothing yet.
    pub commit: Option<u64>,
    /// The highest op of its log.
    pub head: u64,
    /// The highest op it has applied.
    pub applied: u64,
    /// A snapshot on its disk covers it up to here.
    pub saved: u64,
    /// Its archive reaches up to here; zero while there is none.
    pub archived: u64,
    /// What that has beyond its length, for old events wait still.
    pub overlong: Option<OverlongReport>,
    /// It keeps too much of the journal, and takes no new commands until that is less.
    pub keeps_too_much: bool,
    /// At this op or before it the log came to other outcomes on some voter than here.
    pub differs_at: Option<u64>,
    /// No majority of its voters' clocks agrees, as far as the node knows: it takes no new commands.
    pub lacks_clock: bool,
    /// This node's clock is off: a majority of the others outvotes it.
    pub is_outvoted: bool,
    /// So many milliseconds the time of its log is ahead of the clocks: it stands still until they have caught up.
    pub ahead_ms: u64,
    /// The behaviour of its application that is in force.
    pub schema: u32,
    /// Side effects that have not ended.
    pub side_effects: u64,
    /// The op that emitted the oldest of them.
    pub oldest_side_effect: Option<u64>,
    /// Side effects that were given up and wait for an operator: `chronon effect list` names them.
    pub dead: u64,
    /// The op that it waits for before it can apply more, if its payload is not here: it is asked of peers.
    pub missing: Option<u64>,
    /// What has rotted of its archive, and is asked of peers: `chunk 3` or `op 77`.
    pub archive_rot: Option<String>,
    /// The event that the application cannot execute, if the group stands still here.
    pub halted: Option<HaltReport>,
    /// Hash over all that was applied, in hex.
    pub digest: String,
}

/// Whom a node cannot reach, in words.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum CutOff {
    /// A majority of a group's voters: it can do nothing for anybody.
    FromMajority(String),
    /// Who leads a group: others can do more than this node.
    FromLeader(String),
}

impl std::fmt::Display for CutOff {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (Self::FromMajority(what) | Self::FromLeader(what)) = self;
        f.write_str(what)
    }
}

/// What an archive has too much of.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct OverlongReport {
    /// It lies below this op.
    pub below: u64,
    /// So many chunks.
    pub chunks: u64,
}

/// A member of a group.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MemberReport {
    /// The node.
    pub node: u64,
    /// Whether it votes; a learner does not.
    pub votes: bool,
    /// Where the others find it, if it came later than the group.
    pub address: Option<String>,
    /// Up to where its log is known to be durable there; told by the primary alone.
    pub acknowledged: Option<u64>,
}

/// Where a group stands still, and why.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct HaltReport {
    /// The entry.
    pub op: u64,
    /// Which of its events, from 0.
    pub index: u32,
    /// Whether an operator may have the event skipped.
    pub skippable: bool,
    /// What is wrong.
    pub what: String,
}

/// A group whose snapshot is lost here.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct WaitingReport {
    /// The group.
    pub group: u32,
    /// The snapshot that comes must cover it at least so far.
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

/// A link from outside.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, EncodeDerive, DecodeDerive)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct PeerReport {
    /// The other node.
    pub node: u64,
    /// Whether there is a connection to it.
    pub linked: bool,
    /// Where it listens for requests, as far as that is known.
    pub requests: Option<String>,
}

impl StatusReport {
    /// Puts together what node and links say.
    pub fn of<A: ChrApplication, M: Marks>(
        Greeting { cluster, node: id }: Greeting,
        node: &Node<A, M>,
        peers: Vec<PeerReport>,
    ) -> Self {
        let status = node.status();
        let groups: Vec<GroupReport> =
            status.groups.iter().map(|group| GroupReport::of(group, node, &status.halted)).collect();
        let led = status.waiting.is_empty() && status.groups.iter().all(has_primary);
        let stateless = status.groups.iter().filter_map(|group| Some((group.group, group.lost_snapshot?)));
        let waiting = status.waiting.iter().copied().chain(stateless);
        let waiting = waiting.map(|(group, op)| WaitingReport { group: group.get(), at_least: op.get() });
        let left_behind = status.left_behind.iter();
        let left_behind =
            left_behind.map(|(group, node)| LeftBehindReport { group: group.get(), node: node.get() });
        let disagrees = groups.iter().any(|group| group.lacks_clock || group.is_outvoted);
        let report = Self {
            cluster: format!("{:032x}", cluster.get()),
            node: id.get(),
            phase: phase(status.phase).to_owned(),
            incarnation: status.incarnation.get(),
            full: status.full,
            clock_leaps: status.clock_leaps,
            ready: status.phase == Phase::Running
                && led
                && status.amnesia.is_none()
                && !status.full
                && !disagrees,
            amnesia: status.amnesia.as_ref().map(amnesia),
            groups,
            waiting: waiting.collect(),
            left_behind: left_behind.collect(),
            peers,
            endpoints: Vec::new(),
        };
        Self { ready: report.ready && report.cut_off().is_none(), ..report }
    }

    /// Whether it is this node, or one with which there is a connection.
    pub fn reaches(&self, node: u64) -> bool {
        node == self.node || self.peers.iter().any(|peer| peer.linked && peer.node == node)
    }

    /// What keeps the node from serving clients, if it cannot reach whom it needs for that.
    pub fn cut_off(&self) -> Option<CutOff> {
        let groups = || self.groups.iter().filter(|group| group.role != role(Role::Outside));
        let voters = |group: &GroupReport| -> Vec<u64> {
            group.members.iter().filter(|member| member.votes).map(|member| member.node).collect()
        };
        let from_majority = groups().find_map(|group| {
            let voters = voters(group);
            let (here, all) = (voters.iter().filter(|voter| self.reaches(**voter)).count(), voters.len());
            let what = || format!("it reaches {here} of the {all} voters of group {}", group.group);
            (2 * here <= all).then(|| CutOff::FromMajority(what()))
        });
        let from_leader = || {
            groups().find_map(|group| {
                let leader = group.primary.filter(|leader| !self.reaches(*leader))?;
                let what = format!("it does not reach node {leader}, which leads group {}", group.group);
                Some(CutOff::FromLeader(what))
            })
        };
        from_majority.or_else(from_leader)
    }
}

fn amnesia(Amnesia { by, what }: &Amnesia) -> String {
    format!(
        "this disk is not the one that node {by} knows: {what}. A disk that was wiped or put back has forgotten what its \
         node promised, so this node says nothing; it must come back under another id"
    )
}

impl StatusReport {
    /// Whether this node's clock is off.
    pub fn is_outvoted(&self) -> bool {
        self.groups.iter().any(|group| group.is_outvoted)
    }

    /// Whether some group takes no commands, for no majority of clocks agrees.
    pub fn lacks_clock(&self) -> bool {
        self.groups.iter().any(|group| group.lacks_clock)
    }

    /// How far the time of some group's log is ahead of the clocks.
    pub fn ahead(&self) -> Duration {
        Duration::from_millis(self.groups.iter().map(|group| group.ahead_ms).max().unwrap_or_default())
    }

    /// Logs what an operator would want to know of the way from `before` to here.
    pub fn tell_changes_since(&self, before: &Self) {
        if self.phase != before.phase {
            tracing::info!(
                phase = self.phase,
                incarnation = self.incarnation,
                "the node has changed its phase"
            );
        }
        if self.ready != before.ready {
            tracing::info!(ready = self.ready, "readiness has changed");
        }
        if self.full != before.full && self.full {
            tracing::warn!(
                "no space is left on the disk: new commands are refused, what was accepted goes on"
            );
        } else if self.full != before.full {
            tracing::info!("there is space on the disk again");
        }
        if let (Some(amnesia), None) = (&self.amnesia, &before.amnesia) {
            tracing::error!("{amnesia}");
        }
        for WaitingReport { group, at_least } in &self.waiting {
            if !before.waiting.iter().any(|other| other.group == *group) {
                tracing::warn!(
                    group,
                    at_least,
                    "the group's snapshot is lost here, and is fetched from a peer"
                );
            }
        }
        for WaitingReport { group, .. } in &before.waiting {
            if !self.waiting.iter().any(|other| other.group == *group) {
                tracing::info!(group, "the group has a snapshot again, and takes part");
            }
        }
        for left_behind @ LeftBehindReport { group, node } in &self.left_behind {
            if !before.left_behind.contains(left_behind) {
                tracing::warn!(
                    group,
                    node,
                    "the journal was too long to wait for this voter: it is to fetch a snapshot"
                );
            }
        }
        match (before.cut_off(), self.cut_off()) {
            (None, Some(why)) => tracing::warn!("this node is cut off: {why}"),
            (Some(_), None) => tracing::info!("this node is cut off no more"),
            _ => {}
        }
        match (before.is_outvoted(), self.is_outvoted()) {
            (false, true) => tracing::warn!("this node's clock is off: the others' clocks outvote it"),
            (true, false) => tracing::info!("this node's clock agrees with the others' again"),
            _ => {}
        }
        if self.clock_leaps && !before.clock_leaps {
            tracing::warn!(
                "this node's wall clock has leapt: it is followed once it has stayed where it is for a while"
            );
        }
        let is_ahead = |report: &Self| report.ahead() >= AHEAD_TOLD;
        match (is_ahead(before), is_ahead(self)) {
            (false, true) => tracing::warn!(
                ahead_s = self.ahead().as_secs(),
                "a majority of clocks was ahead, and what they showed is in the log: time stands still until they are there again"
            ),
            (true, false) => tracing::info!("the clocks have caught up with the log's time"),
            _ => {}
        }
        for group in &self.groups {
            let seen = before.groups.iter().find(|other| other.group == group.group);
            if seen.is_none_or(|seen| (&seen.role, seen.view) != (&group.role, group.view)) {
                tracing::info!(
                    group = group.group,
                    role = group.role,
                    view = group.view,
                    "the replica has changed its role"
                );
            }
            let was_halted = seen.and_then(|seen| seen.halted.as_ref());
            match &group.halted {
                Some(halt) if was_halted != Some(halt) => tracing::error!(
                    group = group.group,
                    op = halt.op,
                    event = halt.index,
                    "the group stands still here: {}",
                    halt.what
                ),
                None if was_halted.is_some() => tracing::info!(group = group.group, "the group goes on"),
                Some(_) | None => {}
            }
            if let Some(op) = group.differs_at.filter(|_| seen.is_none_or(|seen| seen.differs_at.is_none())) {
                tracing::error!(
                    group = group.group,
                    op,
                    "the same log came to other outcomes on another voter"
                );
            }
            if group.keeps_too_much && seen.is_none_or(|seen| !seen.keeps_too_much) {
                tracing::warn!(
                    group = group.group,
                    "the group keeps too much of the journal, and takes no new commands"
                );
            }
            let loses_clock = group.lacks_clock && seen.is_some_and(|seen| !seen.lacks_clock);
            // Who is cut off hears no clocks either.
            if loses_clock && self.cut_off().is_none() {
                tracing::warn!(
                    group = group.group,
                    "no majority of the voters' clocks agrees, or too few are heard: the group can take no commands"
                );
            }
            if let Some(rot) = &group.archive_rot
                && seen.is_none_or(|seen| seen.archive_rot != group.archive_rot)
            {
                tracing::warn!(
                    group = group.group,
                    "{rot} of the archive has rotted, and is asked of the others"
                );
            }
            if let Some(op) = group.missing.filter(|op| seen.is_none_or(|seen| seen.missing != Some(*op))) {
                tracing::warn!(
                    group = group.group,
                    op,
                    "an entry is not here, and is asked of the other voters"
                );
            }
        }
    }
}

impl GroupReport {
    fn of<A: ChrApplication, M: Marks>(
        status: &GroupStatus,
        node: &Node<A, M>,
        halted: &[(GroupId, Halt)],
    ) -> Self {
        let membership = node.membership(status.group);
        let halted = halted.iter().find(|(group, _)| *group == status.group);
        Self {
            group: status.group.get(),
            role: role(status.role).to_owned(),
            primary: membership
                .filter(|_| has_primary(status))
                .map(|known| known.primary_of(status.view).get()),
            epoch: membership.map_or(0, |membership| membership.epoch.get()),
            members: membership.map(|known| members(status.group, known, node)).unwrap_or_default(),
            view: status.view.get(),
            log_view: status.log_view.get(),
            commit: match status.commit {
                CommitIndex::None => None,
                CommitIndex::At(op) => Some(op.get()),
            },
            head: status.head.get(),
            applied: status.applied.get(),
            saved: status.saved.get(),
            archived: status.archived.get(),
            overlong: status
                .overlong
                .map(|Overlong { below, chunks }| OverlongReport { below: below.get(), chunks }),
            differs_at: status.differs_at.map(|op| op.get()),
            keeps_too_much: status.keeps_too_much,
            lacks_clock: status.lacks_clock,
            is_outvoted: status.is_outvoted,
            ahead_ms: status.ahead.as_nanos() / 1_000_000,
            schema: status.schema.0,
            side_effects: status.side_effects,
            oldest_side_effect: status.oldest_side_effect.map(Op::get),
            dead: status.dead,
            missing: status.missing.map(Op::get),
            archive_rot: status.archive_rot.map(|rot| rot.to_string()),
            halted: halted.map(|(_, halt)| HaltReport {
                op: halt.place.op.get(),
                index: halt.place.index,
                skippable: halt.skippable,
                what: halt.what.clone(),
            }),
            digest: hex(status.applied_digest.as_bytes()),
        }
    }
}

fn members<A: ChrApplication, M: Marks>(
    group: GroupId,
    membership: &Membership,
    node: &Node<A, M>,
) -> Vec<MemberReport> {
    let report = |member: NodeId| MemberReport {
        node: member.get(),
        votes: membership.voters.contains(&member),
        address: membership.addresses.iter().find(|(of, _)| *of == member).map(|(_, at)| at.clone()),
        acknowledged: node.acknowledged(group, member).map(Op::get),
    };
    membership.members().map(report).collect()
}

/// A log whose time is ahead of the clocks by less is nothing to speak of.
pub const AHEAD_TOLD: Duration = Duration::from_secs(5);

fn has_primary(group: &GroupStatus) -> bool {
    match group.role {
        Role::Primary | Role::Backup | Role::Learner => group.view == group.log_view,
        Role::Outside | Role::ViewChange => false,
    }
}

fn phase(phase: Phase) -> &'static str {
    match phase {
        Phase::Recovering => "recovering",
        Phase::Running => "running",
        Phase::Halted => "halted",
    }
}

fn role(role: Role) -> &'static str {
    match role {
        Role::Primary => "primary",
        Role::Backup => "backup",
        Role::Learner => "learner",
        Role::Outside => "outside",
        Role::ViewChange => "view-change",
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::{CutOff, GroupReport, MemberReport, PeerReport, StatusReport};

    /// Node 1 of three, which has links to some of the others, and knows who leads group 4.
    fn report(linked: &[u64], primary: Option<u64>) -> StatusReport {
        let member = |node| MemberReport { node, votes: true, address: None, acknowledged: None };
        let members = (1..=3).map(member).collect();
        let peer = |node| PeerReport { node, linked: linked.contains(&node), requests: None };
        let group =
            GroupReport { group: 4, role: "backup".to_owned(), primary, members, ..Default::default() };
        StatusReport { node: 1, groups: vec![group], peers: vec![peer(2), peer(3)], ..Default::default() }
    }

    #[test]
    fn a_node_is_cut_off_that_cannot_reach_a_majority_or_who_leads() {
        let majority = |what: &str| Some(CutOff::FromMajority(what.to_owned()));
        let leader = |what: &str| Some(CutOff::FromLeader(what.to_owned()));
        assert_eq!(report(&[2, 3], Some(2)).cut_off(), None);
        assert_eq!(report(&[3], Some(1)).cut_off(), None);
        assert_eq!(report(&[3], None).cut_off(), None, "they choose another one");
        let apart = leader("it does not reach node 2, which leads group 4");
        assert_eq!(report(&[3], Some(2)).cut_off(), apart);
        assert_eq!(report(&[], Some(2)).cut_off(), majority("it reaches 1 of the 3 voters of group 4"));
        let mut outside = report(&[], None);
        outside.groups[0].role = "outside".to_owned();
        assert_eq!(outside.cut_off(), None, "it is no member");
    }
}
