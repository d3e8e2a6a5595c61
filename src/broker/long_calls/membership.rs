//! Drives a plan of `membership`, one step at a time. Under placement it changes the map instead, and
//! waits for the controller.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedSet;
use chronon_core::node::{AdminRequest, Answer, Freshness};
use chronon_core::types::{Blob, GroupId, NodeId, Op};
use chronon_status::GroupReport;

use crate::api::{CallId, ChangeNodes, Item, MembershipStep, Refused};
use crate::cluster::{PAUSE, latest_report};
use crate::io::{NodeReply, NodeRequest};
use crate::membership::{self, Attempt, GroupChange, Nodes};
use crate::placement;
use crate::scheduler::Statuses;
use crate::task::{Catch, Context, Next, Step, Stop};

pub(crate) fn change_nodes(cx: &mut Context<'_>, call: CallId, request: &ChangeNodes) -> Step<()> {
    if cx.once(|shared| shared.is_placed())? {
        return change_map(cx, request);
    }
    let Some(reports) = await_current_reports(cx, request.timeout)? else {
        return change_map(cx, request);
    };
    let steps = membership::plan(&request.change, &Vec::from_iter(reports.iter())).map_err(Refused::from)?;
    cx.each(&steps, |cx, step| complete(cx, call, step, request.timeout))?;
    Ok(())
}

/// Repeats [`current_reports`] until every group has a primary that answers.
fn await_current_reports(cx: &mut Context<'_>, timeout: Duration) -> Step<Option<Arc<Vec<GroupReport>>>> {
    let deadline = cx.now()? + timeout;
    cx.repeat(None, |cx, reports| match current_reports(cx).catch()? {
        Ok(current) => {
            *reports = current;
            Ok(Next::Done)
        }
        Err(refusal) if cx.now()? >= deadline => Err(refusal.into()),
        Err(_) => cx.sleep(PAUSE).map(|()| Next::Again),
    })
}

/// Returns a report of each group that has every change committed before now, or `None` if the cluster
/// turns out to use placement.
fn current_reports(cx: &mut Context<'_>) -> Step<Option<Arc<Vec<GroupReport>>>> {
    let statuses = cx.statuses()?;
    // This node may have missed that placement was turned on.
    let catalog = cx.placement().catalog;
    let (_, op, body) = read_at_primary(cx, &statuses, catalog)?;
    let is_placed = cx.once(|shared| {
        placement::note_answer(shared, op, &body);
        shared.is_placed() || shared.placed.map.settings.is_some()
    })?;
    if is_placed {
        return Ok(None);
    }
    // A node that waits for a snapshot of a group does not report that group.
    let reported = statuses.values().flatten().flat_map(|report| &report.groups);
    let mut groups: SortedSet<GroupId> = reported.map(|report| GroupId::new(report.group)).collect();
    groups.extend(cx.config().groups.iter().map(|init| init.group));
    let reports = cx.each(&Vec::from_iter(groups), |cx, group| {
        // The nodes that have answered may all lag, and their primary may be deposed.
        let (primary, op, _) = read_at_primary(cx, &statuses, *group)?;
        let report = cx.report_of(primary, *group)?.filter(|report| report.applied >= op.get());
        Ok(report.ok_or_else(|| Refused::Unavailable(no_primary(*group)))?)
    })?;
    Ok(Some(reports))
}

/// Makes a linearizable read of the placement map, to which a group of any kind gives some answer.
fn read_at_primary(cx: &mut Context<'_>, statuses: &Statuses, group: GroupId) -> Step<(NodeId, Op, Blob)> {
    let primary = latest_report(statuses, group).ok().and_then(|report| report.primary);
    let primary = NodeId::new(primary.ok_or_else(|| Refused::Unavailable(no_primary(group)))?);
    let (op, body) = placement::query(cx, primary, (group, Freshness::Linearizable), 0)?;
    Ok((primary, op, body))
}

fn change_map(cx: &mut Context<'_>, request: &ChangeNodes) -> Step<()> {
    let before = placement::read(cx)?;
    let changes = membership::plan_map(&request.change, None, &before.map).map_err(Refused::from)?;
    membership::check_known(&request.change, &before.map).map_err(Refused::from)?;
    for change in &changes {
        placement::change(cx, change)?;
    }
    cx.repeat((0, Duration::ZERO), |cx, (version, deadline)| {
        let view = placement::read(cx)?;
        let now = cx.now()?;
        if membership::has_taken_effect(&request.change, &view.map) {
            return Ok(Next::Done);
        }
        if view.map.version != *version {
            *version = view.map.version;
            *deadline = now + request.timeout;
        } else if now >= *deadline {
            let why = "the change is recorded but makes no progress; see `chronon cluster plan`";
            return Err(Refused::Unavailable(why.to_owned()).into());
        }
        cx.sleep(cx.config().timeouts.reconcile).map(|()| Next::Again)
    })?;
    Ok(())
}

/// Retries a change until it is done, and reports each new reason for waiting.
fn complete(cx: &mut Context<'_>, call: CallId, step: &GroupChange, timeout: Duration) -> Step<()> {
    let deadline = cx.now()? + timeout;
    cx.repeat(None, |cx, reported| {
        let waits_for = request(cx, step, deadline)?;
        if waits_for.is_none() || waits_for != *reported {
            let step = MembershipStep {
                group: step.group,
                change: step.change.clone(),
                waits_for: waits_for.clone(),
            };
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
fn request(cx: &mut Context<'_>, step: &GroupChange, deadline: Duration) -> Step<Option<String>> {
    let describe = |reason| format!("group {}, {}: {reason}", step.group, step.change);
    match step.attempt(cx)? {
        Attempt::Done(_) => Ok(None),
        Attempt::Declined(reason) => Err(Refused::invalid(describe(reason)).into()),
        Attempt::Pending(reason) if cx.now()? >= deadline => {
            Err(Refused::Unavailable(describe(reason)).into())
        }
        Attempt::Pending(reason) => Ok(Some(reason)),
    }
}

impl Nodes for Context<'_> {
    type Error = Stop;

    fn latest_report(&mut self, group: GroupId) -> Step<Option<GroupReport>> {
        let statuses = self.statuses()?;
        Ok(latest_report(&statuses, group).ok().cloned())
    }

    fn report_of(&mut self, node: NodeId, group: GroupId) -> Step<Option<GroupReport>> {
        Ok(match self.ask(node, NodeRequest::Status).catch()? {
            Ok(NodeReply::Status(status)) => {
                status.groups.into_iter().find(|report| report.group == group.get())
            }
            _ => None,
        })
    }

    fn order(&mut self, node: NodeId, request: AdminRequest) -> Step<Attempt> {
        Ok(match self.admin(node, request)? {
            Ok(Answer::Committed { op, .. }) => Attempt::Done(Some(op)),
            Ok(Answer::Declined { why }) => Attempt::Declined(why),
            Ok(Answer::NotYet { why }) | Err(why) => Attempt::Pending(why),
            Ok(Answer::Busy) => {
                Attempt::Pending(format!("node {node} is busy, or another membership change is in progress"))
            }
            Ok(answer) => Attempt::Pending(format!("node {node} answered {answer:?}")),
        })
    }
}

fn no_primary(group: GroupId) -> String {
    format!("group {group} has no reachable primary")
}

/// The assumed size of a progress report.
const STEP_BYTES: usize = 256;
