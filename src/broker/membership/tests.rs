//! The plans for small clusters.

use std::assert_matches;
use std::convert::Infallible;

use chronon_core::node::AdminRequest;
use chronon_core::types::{GroupId, MembershipChange, NodeId};
use chronon_db::placement::{Change, Map, NodeEntry, PlacementError};
use chronon_status::{GroupReport, MemberReport};

use super::{
    Applicant, Attempt, GroupChange, Nodes, PlanError, needs_force, plan, plan_after_loss, plan_forced,
    plan_map,
};
use crate::api::{NodeChange, Refused};

const STAYING: NodeId = NodeId::new(1);
const OLD: NodeId = NodeId::new(2);
const NEW: NodeId = NodeId::new(3);
const ADDRESS: &str = "localhost:9203";

fn group(group: u32, voters: &[NodeId], learners: &[NodeId]) -> GroupReport {
    let member = |node: &NodeId| MemberReport {
        node: node.get(),
        votes: voters.contains(node),
        address: None,
        acknowledged: None,
    };
    GroupReport {
        group,
        members: voters.iter().chain(learners).map(member).collect(),
        ..GroupReport::default()
    }
}

fn led(report: GroupReport) -> GroupReport {
    GroupReport { primary: Some(STAYING.get()), role: "primary".to_owned(), ..report }
}

/// Nodes that decline a request, with their reports before and after it.
struct Declining {
    before: GroupReport,
    after: GroupReport,
}

impl Nodes for Declining {
    type Error = Infallible;

    fn latest_report(&mut self, _: GroupId) -> Result<Option<GroupReport>, Infallible> {
        Ok(Some(self.before.clone()))
    }

    fn report_of(&mut self, _: NodeId, _: GroupId) -> Result<Option<GroupReport>, Infallible> {
        Ok(Some(self.after.clone()))
    }

    fn order(&mut self, node: NodeId, _: AdminRequest) -> Result<Attempt, Infallible> {
        assert_eq!(node, STAYING);
        Ok(declined())
    }
}

fn declined() -> Attempt {
    Attempt::Declined("no".to_owned())
}

fn replacement() -> NodeChange {
    NodeChange::Replace { node: OLD, by: NEW, address: ADDRESS.to_owned() }
}

fn listed(steps: Vec<GroupChange>) -> Vec<(u32, MembershipChange)> {
    steps.into_iter().map(|step| (step.group.get(), step.change)).collect()
}

#[test]
fn an_interrupted_replacement_goes_on_where_it_stopped() {
    let groups = [&group(0, &[NEW], &[]), &group(1, &[OLD], &[NEW]), &group(2, &[OLD], &[])];
    let swap = MembershipChange::Replace { node: OLD, by: NEW };
    let addition = MembershipChange::AddLearner { node: NEW, address: ADDRESS.to_owned() };
    assert_eq!(listed(plan(&replacement(), &groups).unwrap()), [(1, swap.clone()), (2, addition), (2, swap)]);
}

#[test]
fn a_learner_of_one_group_is_replaced_in_none() {
    for voter in [STAYING, NEW] {
        let error = plan(&replacement(), &[&group(0, &[OLD], &[]), &group(1, &[voter], &[OLD])]).unwrap_err();
        assert_eq!(error, PlanError::NotAVoter { node: OLD, by: NEW, group: 1 });
        assert!(matches!(Refused::from(error), Refused::Invalid(_)));
    }
}

#[test]
fn an_absent_node_is_already_gone_only_if_nothing_is_left_to_do() {
    for (change, voter, expected) in [
        (NodeChange::Leave { node: OLD }, STAYING, PlanError::AlreadyGone(OLD)),
        (replacement(), NEW, PlanError::AlreadyGone(OLD)),
        (replacement(), STAYING, PlanError::NotAMember(OLD)),
    ] {
        assert_eq!(plan(&change, &[&group(0, &[voter], &[])]).unwrap_err(), expected);
        assert!(matches!(Refused::from(expected), Refused::NotFound(_)));
    }
}

#[test]
fn a_lost_voter_is_forced_out_by_a_voter_that_answers() {
    let pair = group(0, &[STAYING, OLD], &[NEW]);
    assert!(needs_force(&pair, OLD) && !needs_force(&pair, NEW));
    assert_eq!(plan_forced(OLD, &[NEW], &[&pair]).unwrap_err(), PlanError::NoSurvivor(0));
    assert!(plan_forced(NEW, &[STAYING], &[&pair]).unwrap().is_empty());

    let step = plan_forced(OLD, &[NEW, STAYING], &[&pair]).unwrap().remove(0);
    assert_eq!(step.change, MembershipChange::Outlive { node: OLD });
    // The group has no primary.
    assert_eq!(step.attempt(&mut Declining { before: pair.clone(), after: pair }), Ok(declined()));
}

#[test]
fn a_lost_node_does_not_stay_as_a_learner_beside_its_replacement() {
    let steps = plan_after_loss(OLD, NEW, ADDRESS, &[&group(0, &[STAYING], &[OLD, NEW])]);
    assert_eq!(
        listed(steps),
        [(0, MembershipChange::Promote { node: NEW }), (0, MembershipChange::Remove { node: OLD })]
    );
}

#[test]
fn a_step_fails_only_if_the_primary_declines_it_and_it_has_not_taken_effect() {
    let backup = group(0, &[STAYING, OLD], &[]);
    let primary = led(backup.clone());
    let removed = group(0, &[STAYING], &[]);
    let step = plan(&NodeChange::Leave { node: OLD }, &[&backup]).unwrap().remove(0);
    let attempt = |before: &GroupReport, after: &GroupReport| {
        step.attempt(&mut Declining { before: before.clone(), after: after.clone() }).unwrap()
    };
    assert_eq!(attempt(&primary, &primary), declined());
    assert_eq!(attempt(&removed, &primary), Attempt::Done(None));
    assert_eq!(attempt(&primary, &removed), Attempt::Done(None));
    assert_matches!(attempt(&primary, &backup), Attempt::Pending(_));
    assert_matches!(attempt(&backup, &primary), Attempt::Pending(_));
}

#[test]
fn a_report_from_before_the_plan_does_not_finish_a_step() {
    let before_joining = led(group(0, &[STAYING], &[]));
    let joined = GroupReport { epoch: 2, ..led(group(0, &[STAYING, NEW], &[])) };
    let step = plan(&NodeChange::Leave { node: NEW }, &[&joined]).unwrap().remove(0);
    for before in [before_joining.clone(), joined] {
        let mut nodes = Declining { before, after: before_joining.clone() };
        assert_matches!(step.attempt(&mut nodes), Ok(Attempt::Pending(_)));
    }
}

#[test]
fn the_map_takes_no_learner_and_no_replacement_for_an_unknown_node() {
    let map = Map::default();
    let join = |votes| NodeChange::Join { node: NEW, address: ADDRESS.to_owned(), votes };
    let addition = Change::Add { node: NEW, address: ADDRESS.to_owned(), zone: Some("west".to_owned()) };
    assert_eq!(plan_map(&join(true), Some("west".to_owned()), &map), Ok(vec![addition]));
    assert_eq!(plan_map(&join(false), None, &map), Err(PlanError::LastingLearner));
    assert_eq!(plan_map(&replacement(), None, &map), Err(PlacementError::UnknownNode(OLD).into()));
}

#[test]
fn an_applicant_keeps_an_unused_id_and_replaces_only_a_stopped_node() {
    let mut map = Map::default();
    let entry = NodeEntry { address: ADDRESS.to_owned(), ..NodeEntry::default() };
    map.nodes.insert(OLD, entry);
    let mut applicant = Applicant { address: ADDRESS.to_owned(), zone: None, last_used: None };
    let enrolment = |node, replaces| {
        Ok((node, Change::Enrol { node, address: ADDRESS.to_owned(), zone: None, replaces }))
    };
    assert_eq!(applicant.plan(&map, |_| false), enrolment(OLD, None));
    map.nodes.get_mut(&OLD).unwrap().confirmed = 1;
    assert_eq!(applicant.plan(&map, |_| true), Err(PlanError::HolderIsUp(OLD)));
    assert_eq!(applicant.plan(&map, |_| false), enrolment(NEW, Some(OLD)));
    applicant.last_used = Some(NodeId::new(7));
    assert_eq!(applicant.plan(&map, |_| false), enrolment(NodeId::new(8), Some(OLD)));
}
