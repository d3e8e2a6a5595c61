//! Unstable: decides if a load balancer should send clients to a node.
//!
//! Without placement every node holds every consensus group, so [`StatusReport::ready`] decides. Under
//! placement a node stays ready while its broker can route, even if some groups have no quorum. A starting
//! node must first rejoin its groups, because a rolling restart stops the next node as soon as it is ready.

use std::time::Duration;

use chronon_core::node::Role;

use crate::{GroupReport, StatusReport};

/// The ability of a node's broker to pass calls on to consensus groups.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Routing {
    /// The cluster does not use placement, or the node has no broker.
    Unplaced,
    /// The broker accepts calls, and reaches a majority of some group.
    Possible,
    /// The broker cannot serve any call.
    Impossible,
}

/// The readiness of one run of a node.
#[derive(Clone, Copy, Debug, Default)]
pub struct Readiness {
    stage: Stage,
    is_ready: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
enum Stage {
    #[default]
    Recovering,
    Rejoining {
        since: Duration,
    },
    Rejoined,
}

impl Readiness {
    /// Returns the verdict on the last status.
    pub fn is_ready(&self) -> bool {
        self.is_ready
    }

    /// Takes the node's status at the monotonic time `now`.
    pub fn observe(&mut self, now: Duration, report: &StatusReport, routing: Routing) {
        self.stage = match self.stage {
            _ if report.ready => Stage::Rejoined,
            Stage::Recovering if report.is_running() => Stage::Rejoining { since: now },
            // A node that has no links yet has not rejoined, although it has no group to wait for.
            Stage::Rejoining { since } if routing == Routing::Possible => {
                let has_rejoined = now >= since + LINK_GRACE && follows_every_quorum(report);
                if has_rejoined { Stage::Rejoined } else { self.stage }
            }
            Stage::Rejoining { .. } => Stage::Rejoining { since: now },
            Stage::Recovering | Stage::Rejoined => self.stage,
        };
        self.is_ready = match routing {
            Routing::Unplaced => report.ready,
            Routing::Possible => self.stage == Stage::Rejoined && !has_own_fault(report),
            Routing::Impossible => false,
        };
    }
}

/// Returns true if the node votes in the group, and hears from its primary and a majority. A replica without
/// a majority may still name the last primary.
pub fn has_leader(report: &StatusReport, group: &GroupReport) -> bool {
    !group.is(Role::Learner) && follows_primary(report, group) && reaches_majority(report, group)
}

fn follows_primary(report: &StatusReport, group: &GroupReport) -> bool {
    // Peers that hang keep their links, but send no clock samples. Only a voter notices that.
    group.primary.is_some_and(|primary| report.reaches(primary)) && !group.lacks_clock
}

fn follows_every_quorum(report: &StatusReport) -> bool {
    report.waiting.is_empty() && groups_with_quorum(report).all(|group| follows_primary(report, group))
}

fn has_own_fault(report: &StatusReport) -> bool {
    // A group without a quorum lacks clock samples too, which says nothing about this node's clock.
    let lacks_clock = groups_with_quorum(report).next().is_some()
        && groups_with_quorum(report).all(|group| group.lacks_clock);
    !report.is_running() || report.amnesia.is_some() || report.full || report.is_outvoted() || lacks_clock
}

fn groups_with_quorum(report: &StatusReport) -> impl Iterator<Item = &GroupReport> {
    report.groups.iter().filter(|group| !group.is(Role::Outside) && reaches_majority(report, group))
}

fn reaches_majority(report: &StatusReport, group: &GroupReport) -> bool {
    let voters = || group.members.iter().filter(|member| member.votes);
    2 * voters().filter(|voter| report.reaches(voter.node)).count() > voters().count()
}

/// The time for which a starting node waits for its other links, before it takes those peers to be down.
const LINK_GRACE: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Readiness, Routing, has_leader};
    use crate::{GroupReport, MemberReport, PeerReport, StatusReport};

    /// Returns the report of node 1, which reaches only node 2. Its second group has no quorum.
    fn partial_outage() -> StatusReport {
        let member = |node| MemberReport { node, votes: true, address: None, acknowledged: None };
        let group = |voters: [u64; 3], lacks_clock| GroupReport {
            primary: Some(1),
            members: voters.map(member).into(),
            lacks_clock,
            ..GroupReport::default()
        };
        StatusReport {
            node: 1,
            phase: "running".to_owned(),
            groups: vec![group([1, 2, 3], false), group([1, 3, 4], true)],
            peers: vec![PeerReport { node: 2, linked: true, requests: None }],
            ..StatusReport::default()
        }
    }

    fn verdict(readiness: &mut Readiness, second: u64, report: &StatusReport, routing: Routing) -> bool {
        readiness.observe(Duration::from_secs(second), report, routing);
        readiness.is_ready()
    }

    #[test]
    fn a_placed_node_stays_ready_unless_it_cannot_route_or_has_a_fault() {
        let readiness = &mut Readiness::default();
        assert!(verdict(readiness, 0, &StatusReport { ready: true, ..partial_outage() }, Routing::Possible));
        assert!(!verdict(readiness, 1, &partial_outage(), Routing::Unplaced));
        assert!(!verdict(readiness, 1, &partial_outage(), Routing::Impossible));
        assert!(verdict(readiness, 1, &partial_outage(), Routing::Possible));
        let faults: [fn(&mut StatusReport); 5] = [
            |report| report.full = true,
            |report| report.phase = "halted".to_owned(),
            |report| report.amnesia = Some("wiped".to_owned()),
            |report| report.groups[0].is_outvoted = true,
            |report| report.groups[0].lacks_clock = true,
        ];
        for fault in faults {
            let mut report = partial_outage();
            fault(&mut report);
            assert!(!verdict(readiness, 2, &report, Routing::Possible), "{report:?}");
        }
    }

    #[test]
    fn a_starting_node_waits_for_its_links_and_for_every_group_with_a_quorum() {
        let readiness = &mut Readiness::default();
        let mut electing = partial_outage();
        electing.groups[0].primary = None;
        assert!(!verdict(readiness, 0, &partial_outage(), Routing::Impossible));
        assert!(!verdict(readiness, 60, &partial_outage(), Routing::Impossible));
        assert!(!verdict(readiness, 69, &partial_outage(), Routing::Possible));
        assert!(!verdict(readiness, 70, &electing, Routing::Possible));
        assert!(verdict(readiness, 71, &partial_outage(), Routing::Possible));
        assert!(verdict(readiness, 72, &electing, Routing::Possible));
    }

    #[test]
    fn a_primary_without_a_majority_is_no_leader() {
        let report = partial_outage();
        assert!(has_leader(&report, &report.groups[0]));
        let unlinked = GroupReport { lacks_clock: false, ..report.groups[1].clone() };
        let hanging = GroupReport { lacks_clock: true, ..report.groups[0].clone() };
        assert!(!has_leader(&report, &unlinked));
        assert!(!has_leader(&report, &hanging));
    }
}
