//! Adds a node to every consensus group or removes it from every group, one change at a time. Under
//! placement it changes the map instead, and waits for the controller.

use std::time::Duration;

use chronon_core::collections::sorted::SortedSet;
use chronon_core::node::{AdminOp, AdminRequest, Answer};
use chronon_core::placement::Change;
use chronon_core::types::{GroupId, MembershipChange, NodeId};
use chronon_status::{GroupReport, members};

use crate::api::{CallId, ChangeNodes, Item, MembershipStep, NodeChange, Refused};
use crate::cluster::{PAUSE, latest_report};
use crate::placement;
use crate::task::{Context, Next, Step};

pub(crate) fn change_nodes(cx: &mut Context<'_>, call: CallId, request: &ChangeNodes) -> Step<()> {
    if cx.once(|shared| shared.is_placed())? {
        return change_map(cx, request);
    }
    let statuses = cx.statuses()?;
    let reports = statuses.values().flatten().flat_map(|report| &report.groups);
    let groups: SortedSet<GroupId> = reports.map(|report| GroupId::new(report.group)).collect();
    if groups.is_empty() {
        let why = "no node has reported its groups; check that the nodes are running";
        return Err(Refused::Unavailable(why.to_owned()).into());
    }
    let reports =
        groups.into_iter().map(|group| latest_report(&statuses, group)).collect::<Result<Vec<_>, _>>()?;
    if let NodeChange::Leave { node } | NodeChange::Replace { node, .. } = &request.change
        && reports.iter().flat_map(|report| &report.members).all(|member| member.node != node.get())
    {
        let why = format!("node {node} is a member of no group; `chronon cluster status` lists the members");
        return Err(Refused::NotFound(why).into());
    }
    let steps = reports.iter().flat_map(|report| {
        changes(&request.change, report).into_iter().map(|change| (GroupId::new(report.group), change))
    });
    cx.each(&steps.collect::<Vec<_>>(), |cx, (group, change)| {
        complete(cx, call, (*group, change), request.timeout)
    })?;
    Ok(())
}

fn change_map(cx: &mut Context<'_>, request: &ChangeNodes) -> Step<()> {
    let (joins, leaves) = match &request.change {
        NodeChange::Join { votes: false, .. } => {
            let why = "a cluster with placement has no lasting learners; add the node as a voter";
            return Err(Refused::Invalid(why.to_owned()).into());
        }
        NodeChange::Join { node, address, .. } => (Some((*node, address)), None),
        NodeChange::Replace { node, by, address } => (Some((*by, address)), Some(*node)),
        NodeChange::Leave { node } => (None, Some(*node)),
    };
    let before = placement::read(cx)?;
    let zone = leaves.and_then(|node| Some(before.map.nodes.get(&node)?.zone.clone()));
    let added = joins.map(|(node, address)| Change::Add { node, address: address.clone(), zone });
    for change in added.into_iter().chain(leaves.map(Change::Decommission)) {
        placement::change(cx, &change)?;
    }
    cx.repeat((0, Duration::ZERO), |cx, (version, deadline)| {
        let (view, now) = (placement::read(cx)?, cx.now()?);
        let has_joined =
            joins.is_none_or(|(node, _)| view.map.nodes.get(&node).is_some_and(|of| of.confirmed > 0));
        if has_joined && leaves.is_none_or(|node| !view.map.nodes.contains_key(&node)) {
            return Ok(Next::Done);
        }
        if view.map.version != *version {
            (*version, *deadline) = (view.map.version, now + request.timeout);
        } else if now >= *deadline {
            let why = "the change is recorded but makes no progress; see `chronon cluster plan`";
            return Err(Refused::Unavailable(why.to_owned()).into());
        }
        cx.sleep(cx.config().timeouts.reconcile).map(|()| Next::Again)
    })?;
    Ok(())
}

fn changes(change: &NodeChange, group: &GroupReport) -> Vec<MembershipChange> {
    match change {
        NodeChange::Join { node, address, votes } => members::to_join(group, *node, address, *votes),
        NodeChange::Replace { node, by, address } => members::to_replace(group, *node, *by, address),
        NodeChange::Leave { node } => members::to_leave(group, *node),
    }
}

/// Retries a change until it is done, and reports each new reason for waiting.
fn complete(
    cx: &mut Context<'_>,
    call: CallId,
    (group, change): (GroupId, &MembershipChange),
    timeout: Duration,
) -> Step<()> {
    let deadline = cx.now()? + timeout;
    cx.repeat(None, |cx, reported| {
        let waits_for = request(cx, group, change)?;
        if let Some(why) = &waits_for
            && cx.now()? >= deadline
        {
            return Err(Refused::Unavailable(format!("group {group}, {change}: {why}")).into());
        }
        if waits_for.is_none() || waits_for != *reported {
            let step = MembershipStep { group, change: change.clone(), waits_for: waits_for.clone() };
            cx.emit(call, |_| Ok((Item::MembershipStep(step.clone()), STEP_BYTES)))?;
        }
        if waits_for.is_some() {
            cx.sleep(PAUSE)?;
        }
        *reported = waits_for;
        Ok(Next::again_if(reported.is_some()))
    })?;
    Ok(())
}

/// Requests a change once. Returns `None` if it is done, or else the reason why it is pending.
fn request(cx: &mut Context<'_>, group: GroupId, change: &MembershipChange) -> Step<Option<String>> {
    let statuses = cx.statuses()?;
    let known = latest_report(&statuses, group)?;
    if members::is_done(known, change) {
        return Ok(None);
    }
    let Some(node) = known.primary.map(NodeId::new) else {
        return Ok(Some(format!("group {group} has no reachable primary")));
    };
    Ok(Some(match cx.admin(node, AdminRequest { group, deed: AdminOp::Change(change.clone()) })? {
        Ok(Answer::Committed { .. }) => return Ok(None),
        Ok(Answer::Declined { why }) => {
            // An earlier request may have committed although its reply was lost.
            if latest_report(&cx.statuses()?, group).is_ok_and(|known| members::is_done(known, change)) {
                return Ok(None);
            }
            return Err(Refused::Invalid(format!("group {group}, {change}: {why}")).into());
        }
        Ok(Answer::NotYet { why }) | Err(why) => why,
        Ok(Answer::Busy) => format!("node {node} is busy, or another membership change is in progress"),
        Ok(answer) => format!("node {node} answered {answer:?}"),
    }))
}

/// The assumed size of a progress report.
const STEP_BYTES: usize = 256;
