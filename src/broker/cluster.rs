//! Procedures that act on consensus groups through the nodes' status reports and admin requests.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::node::{AdminOp, AdminRequest, Answer, Role};
use chronon_core::types::{GroupId, NodeId};
use chronon_db::placement::Usage;
use chronon_status::GroupReport;

use crate::api::{ClusterState, Refused};
use crate::scheduler::Statuses;
use crate::task::{Context, Next, Step};

/// Asks every node for its status.
pub(crate) fn state(cx: &mut Context<'_>) -> Step<ClusterState> {
    let statuses = cx.statuses()?;
    let map = cx.once(|shared| Arc::clone(&shared.placed.map))?;
    let founded = map.groups.values().filter(|group| group.usage != Usage::Original);
    let inits = cx.config().groups.iter().chain(founded.map(|group| &group.init));
    let groups = inits
        .filter_map(|init| Some((latest_report(&statuses, init.group).ok()?.clone(), init.kind.clone())));
    let silent = statuses.iter().filter(|(_, status)| status.is_none()).map(|(node, _)| *node);
    let protocols = map.groups.iter().map(|(id, group)| (id.get(), group.protocol)).collect();
    Ok(ClusterState { groups: groups.collect(), silent: silent.collect(), protocols })
}

/// Transfers leadership of `group` to `to`, retrying until that node reports being primary.
pub(crate) fn transfer(cx: &mut Context<'_>, group: GroupId, to: NodeId) -> Step<()> {
    let deadline = cx.now()? + TRANSFER_TIMEOUT;
    cx.repeat((), |cx, ()| {
        let statuses = cx.statuses()?;
        let known = latest_report(&statuses, group)?;
        let primary = known.primary.map(NodeId::new);
        let mut of_target = statuses.get(&to).into_iter().flatten().flat_map(|report| &report.groups);
        if primary == Some(to) && of_target.any(|own| own.group == group.get() && own.is(Role::Primary)) {
            return Ok(Next::Done);
        }
        if !chronon_status::members::votes(known, to) {
            let why = format!(
                "group {group} has no voter with node id {to}; `chronon cluster status` lists the voters"
            );
            return Err(Refused::invalid(why).into());
        }
        let why = match primary {
            None => format!("group {group} has no known primary"),
            Some(node) => match cx.admin(node, AdminRequest { group, deed: AdminOp::Lead(to) })? {
                Ok(Answer::Declined { why }) if node != to => return Err(Refused::invalid(why).into()),
                Ok(answer) => format!("node {node} answered {answer:?}"),
                Err(why) => why,
            },
        };
        if cx.now()? >= deadline {
            return Err(Refused::Unavailable(why).into());
        }
        cx.sleep(PAUSE)?;
        Ok(Next::Again)
    })
}

/// Returns the report of `group` with the highest view, preferring the primary's.
pub(crate) fn latest_report(statuses: &Statuses, group: GroupId) -> Result<&GroupReport, Refused> {
    let reports = statuses.values().flatten().flat_map(|report| &report.groups);
    let latest = reports
        .filter(|known| known.group == group.get())
        .max_by_key(|known| (known.view, known.is(Role::Primary)));
    latest.ok_or_else(|| {
        Refused::NotFound(format!(
            "no reachable node has a group {group}; `chronon status` lists the consensus groups"
        ))
    })
}

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between two admin requests for the same change.
pub(crate) const PAUSE: Duration = Duration::from_millis(50);
