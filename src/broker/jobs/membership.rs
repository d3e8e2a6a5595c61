//! Drives a plan of `membership`, one step at a time. Under placement it changes the map instead, and
//! waits for the controller.

use std::time::Duration;

use chronon_core::collections::sorted::SortedSet;
use chronon_core::node::Answer;
use chronon_core::types::{GroupId, NodeId};
use chronon_status::members;

use crate::api::internal::{CallId, ChangeNodes, Item, MembershipStep, Refused};
use crate::cluster::{PAUSE, latest_report};
use crate::membership::{self, GroupChange, Progress, Setback};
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
    let steps = membership::plan(&request.change, &reports).map_err(Refused::from)?;
    cx.each(&steps, |cx, step| complete(cx, call, step, request.timeout))?;
    Ok(())
}

fn change_map(cx: &mut Context<'_>, request: &ChangeNodes) -> Step<()> {
    let before = placement::read(cx)?;
    for change in membership::plan_map(&request.change, None, &before.map).map_err(Refused::from)? {
        placement::change(cx, &change)?;
    }
    cx.repeat((0, Duration::ZERO), |cx, (version, deadline)| {
        let view = placement::read(cx)?;
        let now = cx.now()?;
        if membership::has_taken_effect(&request.change, &view.map) {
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
    let GroupChange { group, change } = step;
    let mut statuses = cx.statuses()?;
    let report = latest_report(&statuses, *group)?;
    if members::is_done(report, change) {
        return Ok(None);
    }
    let mut setback = Setback::Pending;
    let reason = match report.primary.map(NodeId::new) {
        None => format!("group {group} has no reachable primary"),
        Some(node) => match cx.admin(node, step.request())? {
            Ok(Answer::Committed { .. }) => return Ok(None),
            Ok(Answer::Declined { why }) => {
                setback = Setback::Declined;
                statuses = cx.statuses()?;
                why
            }
            Ok(Answer::NotYet { why }) | Err(why) => why,
            Ok(Answer::Busy) => format!("node {node} is busy, or another membership change is in progress"),
            Ok(answer) => format!("node {node} answered {answer:?}"),
        },
    };
    match step.progress(setback, latest_report(&statuses, *group).ok(), cx.now()? >= deadline) {
        Progress::Done => Ok(None),
        Progress::Retry => Ok(Some(reason)),
        Progress::Declined => Err(Refused::invalid(format!("group {group}, {change}: {reason}")).into()),
        Progress::TimedOut => Err(Refused::Unavailable(format!("group {group}, {change}: {reason}")).into()),
    }
}

/// The assumed size of a progress report.
const STEP_BYTES: usize = 256;
