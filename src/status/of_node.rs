//! Builds a [`StatusReport`] from the state of a node.

use chronon_core::engine::{Amnesia, Overlong};
use chronon_core::kernel::{ChrApplication, Halt};
use chronon_core::node::{GroupStatus, Node, Phase, Role};
use chronon_core::types::{ClusterId, CommitIndex, GroupId, Marks, Membership, NodeId, Op};

use super::{
    GroupReport, HaltReport, LeftBehindReport, MemberReport, OverlongReport, PeerReport, StatusReport,
    WaitingReport,
};

impl StatusReport {
    /// Builds the report of a node with the given peer links.
    pub fn of<A: ChrApplication, M: Marks>(
        cluster: ClusterId,
        id: NodeId,
        node: &Node<A, M>,
        peers: Vec<PeerReport>,
    ) -> Self {
        let status = node.status();
        let groups: Vec<GroupReport> =
            status.groups.iter().map(|group| GroupReport::of(group, node, &status.halted)).collect();
        // Under placement, a replica that moves in or out serves no client.
        let moves = |group: &GroupReport| node.assignment_version() > 0 && group.role == role(Role::Outside);
        let led =
            status.waiting.is_empty() && groups.iter().all(|group| group.primary.is_some() || moves(group));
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
            primary: node.leader(status.group).filter(|_| has_primary(status)).map(NodeId::get),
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

fn amnesia(Amnesia { by, what }: &Amnesia) -> String {
    format!(
        "disk rollback detected by node {by}: {what}. A disk that was wiped or restored from an older copy has lost data that this node acknowledged, so the node no longer participates; replace it with a node that has a new id (`chronon cluster replace`)"
    )
}

fn has_primary(group: &GroupStatus) -> bool {
    match group.role {
        Role::Primary | Role::Backup | Role::Learner => group.view == group.log_view,
        Role::Outside | Role::ViewChange => false,
    }
}

pub(super) fn phase(phase: Phase) -> &'static str {
    match phase {
        Phase::Recovering => "recovering",
        Phase::Running => "running",
        Phase::Halted => "halted",
    }
}

pub(super) fn role(role: Role) -> &'static str {
    match role {
        Role::Primary => "primary",
        Role::Backup => "backup",
        Role::Learner => "learner",
        Role::Outside => "outside",
        Role::ViewChange => "view-change",
    }
}

fn hex(bytes: &[u8]) -> String {
    let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    nibbles.filter_map(|nibble| char::from_digit(u32::from(nibble), 16)).collect()
}
