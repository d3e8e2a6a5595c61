//! The broker's part in placement. Every broker follows the map and reports on its node. The one on
//! the catalog's primary also drives the [`Controller`].

use std::sync::Arc;
use std::time::Duration;

use chronon_core::node::{AdminOp, AdminRequest, Answer, Freshness, Role};
use chronon_core::types::{Monotonic, NodeId};
use chronon_db::placement::{Action, Controller, Observation, PlacementCommand};
use chronon_status::placement::observe;

use super::compaction::history;
use crate::api::Refused;
use crate::io::{NodeReply, NodeRequest};
use crate::placement::{self, query};
use crate::report::Report;
use crate::shared::Shared;
use crate::task::{Context, Next, Step};
use crate::units::nanos;

/// Polls the catalog's replicas for a newer map. It asks them in turn, because any one may lag.
pub(super) fn follow(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat((0, 0), |cx, (turn, failures): &mut (usize, usize)| {
        let (node, version) =
            cx.once(|shared| (source(shared, *turn, *failures), shared.placed.map.version))?;
        let read = cx.attempt("read the placement map", |cx| {
            let (op, body) = query(cx, node, (cx.placement().catalog, Freshness::Stale), version)?;
            cx.once(|shared| placement::note_answer(shared, op, &body))
        })?;
        (*turn, *failures) = (*turn + 1, if read.is_some() { 0 } else { *failures + 1 });
        if *failures > 1 {
            // The catalog may have moved to nodes that the driver does not know. It learns their
            // addresses from status reports.
            cx.attempt("find the catalog", |cx| cx.ask(node, NodeRequest::Status))?;
        }
        let pause = cx.config().timeouts.reconcile / if (1..SEARCH_MAX).contains(failures) { 10 } else { 2 };
        cx.sleep(pause).map(|()| Next::Again)
    })?;
    Ok(())
}

/// Keeps the map's record of the local node current.
pub(super) fn report(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat((), |cx, ()| {
        cx.sleep(cx.config().timeouts.reconcile / 2)?;
        if let Some(report) = cx.once(|shared| shared.due_report())? {
            cx.attempt("confirm an assignment", |cx| {
                placement::execute(cx, &PlacementCommand::Report(report))
            })?;
        }
        Ok(Next::Again)
    })
}

/// Runs the controller while this node leads the catalog. An idle one looks less often.
pub(super) fn control(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat((Controller::default(), 0, Duration::ZERO), |cx, (controller, seen_version, due)| {
        let interval = cx.config().timeouts.reconcile;
        cx.sleep(interval / 4)?;
        let (map, now) = cx.once(|shared| (Arc::clone(&shared.placed.map), shared.now()))?;
        if map.settings.is_none() || !cx.leads(cx.placement().catalog)? {
            *controller = Controller::default();
        } else if map.version != *seen_version || now >= *due {
            let has_acted = cx.attempt("place the consensus groups", |cx| round(cx, controller))?;
            *seen_version = map.version;
            *due = if has_acted == Some(false) { now + interval * 4 } else { now };
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Observes the cluster and acts once. Returns false if there was nothing to do.
fn round(cx: &mut Context<'_>, controller: &mut Controller) -> Step<bool> {
    let view = placement::read(cx)?;
    let statuses = cx.statuses()?;
    let observed = cx.once(|_| Arc::new(observe(&view, &placement::answered(&statuses))))?;
    let spare = view.map.spare_groups(&observed.conditions.partitions);
    let have_objects = cx.each(&spare, |cx, group| {
        Ok(cx.attempt("read the objects of a spare group", |cx| history::has_objects(cx, *group))?
            != Some(false))
    })?;
    let decided = cx.once(|shared| {
        let mut seen = Observation::clone(&observed);
        let mut controller = controller.clone();
        // A group has the only list of its objects, so no group counts as empty until those are deleted.
        if have_objects.contains(&true) {
            for group in view.map.groups.keys() {
                seen.conditions.partitions.entry(*group).or_insert(1);
            }
        }
        let now = Monotonic::from_nanos(nanos(shared.now()).as_nanos());
        let actions = if view.map.is_enabled() {
            controller.step(now, &view.map, &seen, nanos(shared.config.timeouts.balance * 3))
        } else {
            adoption(shared, &seen).into_iter().collect()
        };
        Arc::new((controller, seen, actions))
    })?;
    let (next, seen, actions) = &*decided;
    controller.clone_from(next);
    let results =
        cx.each(actions, |cx, action| cx.attempt("move a replica", |cx| perform(cx, action, seen)))?;
    let finished = actions.iter().zip(results.iter()).filter_map(|done| match done {
        (Action::Finish(group, members), Some(())) => Some((*group, members.clone())),
        _ => None,
    });
    let finished: Vec<_> = finished.collect();
    if !finished.is_empty() {
        perform(cx, &Action::Execute(PlacementCommand::Finish(finished)), seen)?;
    }
    Ok(!actions.is_empty())
}

/// Returns the action that enters the groups from formatting, once each has a primary.
fn adoption(shared: &Shared, seen: &Observation) -> Option<Action> {
    let groups = shared.config.groups.iter().map(|init| {
        // The local node reports the protocol only of a group that runs.
        let (_, members) = shared.status.group(init.group).and(seen.primaries.get(&init.group))?;
        Some((init.clone(), shared.status.protocols.of(init.group), members.clone()))
    });
    Some(Action::Execute(PlacementCommand::Adopt(groups.collect::<Option<_>>()?)))
}

fn perform(cx: &mut Context<'_>, action: &Action, seen: &Observation) -> Step<()> {
    let primary = |group| seen.primaries[&group].0;
    match action.clone() {
        Action::Execute(command) => {
            placement::execute(cx, &command)?;
            cx.report(Report::Placement(command))
        }
        Action::Finish(group, _) => {
            query(cx, primary(group), (group, Freshness::Linearizable), u64::MAX).map(drop)
        }
        Action::Change(group, epoch, change) => {
            let request = NodeRequest::AdminIn(epoch, AdminRequest { group, deed: AdminOp::Change(change) });
            match cx.ask(primary(group), request)? {
                NodeReply::Answer(Answer::Committed { .. }) => Ok(()),
                other => Err(Refused::Unavailable(format!("group {group} answered {other:?}")).into()),
            }
        }
        Action::Lead(group, to) => {
            match cx
                .ask(primary(group), NodeRequest::Admin(AdminRequest { group, deed: AdminOp::Lead(to) }))?
            {
                NodeReply::Answer(Answer::NotYet { .. }) => Ok(()),
                other => Err(Refused::Unavailable(format!("group {group} answered {other:?}")).into()),
            }
        }
    }
}

/// Chooses the node to ask for the map: mostly a replica of the catalog, and now and then any node,
/// in case all the replicas that this broker knows have been replaced.
fn source(shared: &Shared, turn: usize, failures: usize) -> NodeId {
    let Shared { status, placed, placement, config, .. } = shared;
    let is_down =
        |node: &NodeId| status.report.peers.iter().any(|peer| peer.node == node.get() && !peer.linked);
    let nth = |nodes: &[NodeId], index: usize| {
        let nodes: Vec<NodeId> = nodes.iter().copied().filter(|node| !is_down(node)).collect();
        index.checked_rem(nodes.len()).map(|index| nodes[index])
    };
    let is_member = status.group(placement.catalog).is_some_and(|report| !report.is(Role::Outside));
    let chosen = match placed.map.groups.get(&placement.catalog) {
        _ if failures % 3 == 2 => nth(&status.nodes, turn / 3),
        _ if turn % ANY_NODE_EVERY == ANY_NODE_EVERY - 1 => nth(&status.nodes, turn / ANY_NODE_EVERY),
        Some(catalog) => nth(&catalog.members.voters, turn),
        None => is_member.then_some(config.node),
    };
    chosen.or_else(|| nth(&status.nodes, turn)).unwrap_or(config.node)
}

const ANY_NODE_EVERY: usize = 8;
/// The number of failed polls that follow each other quickly. It covers the largest cluster.
const SEARCH_MAX: usize = 400;
