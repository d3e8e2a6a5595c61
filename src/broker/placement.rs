//! Procedures that read and change the placement map.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::node::{About, Freshness, Query, QueryAnswer};
use chronon_core::types::{Blob, GroupId, NodeId, Op};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::placement::{Change, MapQuery, MapView, PlacementCommand, PlacementError};
use chronon_status::StatusReport;
use chronon_status::placement::PlacementReport;

use crate::api::Refused;
use crate::io::{NodeReply, NodeRequest};
use crate::membership::{PlanError, map_command};
use crate::scheduler::Statuses;
use crate::shared::Shared;
use crate::task::{Context, Step, encoded, refused};
use crate::topics;

/// Reads the map linearizably, and updates the broker's copy.
pub(crate) fn read(cx: &mut Context<'_>) -> Step<Arc<MapView>> {
    let (op, view) = cx.query(
        (cx.placement().catalog, Freshness::Linearizable),
        || BuiltinQuery::placement(MapQuery::Full),
        |view| view.placement().map(Arc::new).ok_or_else(|| Refused::unexpected(&view)),
    )?;
    cx.once(|shared| shared.note_map(op, view.map.clone()))?;
    Ok(view)
}

/// Asks one replica for a map after `version`. A group of any kind gives some answer.
pub(crate) fn query(
    cx: &mut Context<'_>,
    node: NodeId,
    (group, freshness): (GroupId, Freshness),
    version: u64,
) -> Step<(Op, Blob)> {
    let body = encoded(&BuiltinQuery::placement(MapQuery::After(version)));
    match cx
        .ask(node, NodeRequest::Query(Query { number: 0, group, about: About::State, body, freshness }))?
    {
        NodeReply::Query(QueryAnswer::State { op, body }) => Ok((op, body)),
        other => {
            Err(Refused::Unavailable(format!("node {node} answered {other:?} for group {group}")).into())
        }
    }
}

/// Updates the broker's copy from the catalog's answer to a [`query`].
pub(crate) fn note_answer(shared: &mut Shared, op: Op, body: &Blob) {
    let view = codec::decode(body.as_slice()).ok().as_ref().and_then(BuiltinView::placement);
    shared.note_map(op, view.unwrap_or_default().map);
}

pub(crate) fn execute(cx: &mut Context<'_>, command: &PlacementCommand) -> Step<()> {
    let executed = cx.execute_in_catalog::<Result<(), PlacementError>>(|| command.body())?;
    Ok(executed
        .map_err(|failure| refused(&failure))?
        .1
        .map_err(|error| Refused::from(PlanError::Placement(error)))?)
}

pub(crate) fn describe(cx: &mut Context<'_>) -> Step<PlacementReport> {
    let view = read(cx)?;
    if view.map.settings.is_none() {
        return Ok(PlacementReport::default());
    }
    let statuses = cx.statuses()?;
    cx.once(|_| PlacementReport::of(&view, &answered(&statuses)))
}

/// Records an operator's change.
pub(crate) fn change(cx: &mut Context<'_>, change: &Change) -> Step<PlacementReport> {
    let command = match (read(cx)?.map.settings, change) {
        (Some(_), _) => map_command(change, &[]),
        (None, Change::Configure { .. }) => map_command(change, &answered(&cx.statuses()?)),
        (None, _) => return Err(Refused::invalid(PlacementError::Off.to_string()).into()),
    };
    // Under placement, a new schema has to wait for every node.
    topics::seek_newest_schema(cx, cx.placement().catalog)?;
    execute(cx, &command)?;
    describe(cx)
}

/// Makes all brokers depend on the catalog's access state. Returns a node that has yet to confirm.
pub(crate) fn guard_access(cx: &mut Context<'_>) -> Step<Option<NodeId>> {
    execute(cx, &PlacementCommand::GuardAccess)?;
    let map = &read(cx)?.map;
    let lagging = map.nodes.iter().find(|(_, entry)| !entry.is_current() && !entry.has_lost_disk);
    Ok(lagging.filter(|_| map.is_enabled()).map(|(node, _)| *node))
}

pub(crate) fn answered(statuses: &Statuses) -> Vec<&StatusReport> {
    statuses.values().flatten().collect()
}
