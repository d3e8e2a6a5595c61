//! Shows and changes the placement of consensus groups on nodes.

use std::collections::BTreeMap;

use chronon_core::types::{Nanos, NodeId};
use chronon_db::placement::Change;
use serde::{Deserialize, Serialize};

use super::cluster::{check_address, node_id};
use crate::http::api::context::Context;
use crate::http::api::model::numbers::{Count, Uint64};
use crate::http::api::model::times::{Span, long, span_text};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{self as api, ChangePlacement, DescribePlacement};
use chronon_broker::drain::CallClass;

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::new("GET /v1/placement", "getPlacement", "Show the nodes of each group, and the moves", get),
        Route::new(
            "PATCH /v1/placement",
            "setPlacement",
            "Turn placement on, or change its settings",
            configure,
        ),
        Route::new("PUT /v1/placement/nodes/{node}", "placeNode", "Add a running node", add),
        Route::new(
            "POST /v1/placement/nodes/{node}/drain",
            "drainNode",
            "Move all replicas off a node",
            drain,
        ),
        Route::new(
            "POST /v1/placement/nodes/{node}/resume",
            "resumeNode",
            "Let a node hold replicas again",
            resume,
        ),
        Route::new(
            "DELETE /v1/placement/nodes/{node}",
            "decommissionNode",
            "Drain a node, and then remove it",
            decommission,
        ),
    ];
    routes.map(|route| route.of_class(CallClass::Cluster)).into()
}

/// The placement of the consensus groups. While it is off, every node holds every group.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Placement {
    /// Null while placement is off. The lists are then empty.
    settings: Option<PlacementSettings>,
    /// True if the controller has nothing left that it can do.
    settled: bool,
    nodes: Vec<PlacedNode>,
    groups: Vec<PlacedGroup>,
    /// The moves in progress, and then the planned ones.
    moves: Vec<ReplicaMove>,
    /// Conditions that need an operator.
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct PlacementSettings {
    replicas: u32,
    replicas_per_node: u32,
    replace_after: String,
    move_rate: Count,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct PlacedNode {
    node: Uint64,
    /// Its peer address.
    address: String,
    zone: Option<String>,
    /// `active`, `draining`, `drained`, `dead` or `leaving`.
    state: String,
    /// True if it answers.
    alive: bool,
    /// The number of groups that it holds.
    replicas: usize,
    /// The number of groups that it leads.
    leads: usize,
    /// The number of partitions in the groups that it holds.
    partitions: u32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct PlacedGroup {
    group: u32,
    kind: String,
    protocol: String,
    /// True if it belongs to one partition.
    dedicated: bool,
    /// Its voters before any move in progress.
    voters: Vec<Uint64>,
    primary: Option<Uint64>,
    partitions: u32,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ReplicaMove {
    group: u32,
    /// The node that loses its replica.
    from: Option<Uint64>,
    /// The node that gets one.
    to: Option<Uint64>,
    /// `repair`, `drain`, `surplus`, `zones` or `load`.
    reason: String,
    /// `planned`, `starting`, `copying` or `finishing`.
    stage: String,
    /// While copying, the entries that the new replica still lacks.
    lag: Option<Count>,
}

/// A setting that is left out keeps its value or gets the default.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct PlacementInput {
    /// The number of voters of each group.
    replicas: Option<u32>,
    /// Groups are founded until a node holds this many replicas on average.
    replicas_per_node: Option<u32>,
    /// The time after which a silent node's replicas are replaced.
    replace_after: Option<Span>,
    /// The bytes a second at which a new replica copies an archive. 0 means no limit.
    move_rate: Option<Count>,
    /// New zones, by node id.
    zones: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct PlaceNodeInput {
    /// Its peer address, as `HOST:PORT`.
    address: String,
    zone: Option<String>,
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Placement>, Problem> {
    let report = cx.call(DescribePlacement).await?;
    let settings = PlacementSettings {
        replicas: report.replicas,
        replicas_per_node: report.replicas_per_node,
        replace_after: span_text(Nanos::from_millis(report.replace_after_ms)),
        move_rate: Count(report.move_bytes_per_s),
    };
    Ok(Json(Placement {
        settings: report.enabled.then_some(settings),
        settled: report.settled,
        nodes: report.nodes.into_iter().map(PlacedNode::of).collect(),
        groups: report.groups.into_iter().map(PlacedGroup::of).collect(),
        moves: report.moves.into_iter().map(ReplicaMove::of).collect(),
        warnings: report.warnings,
    }))
}

async fn configure(cx: Context, _: Nothing, input: PlacementInput) -> Result<(), Problem> {
    let PlacementInput { replicas, replicas_per_node, replace_after, move_rate, zones } = input;
    // Placement cannot be turned off again, so a request about something else must not turn it on.
    if replicas.is_none() && !cx.call(DescribePlacement).await?.enabled {
        return Err(Problem::invalid("replicas", "it is required to turn placement on"));
    }
    let zone = |(node, zone): (String, String)| node_id("zones", node.parse().ok()).map(|node| (node, zone));
    let zones = zones.into_iter().flatten().map(zone).collect::<Result<_, _>>()?;
    let replace_after = long("replace_after", replace_after)?;
    let move_rate = move_rate.map(|rate| rate.0);
    change(&cx, Change::Configure { replicas, replicas_per_node, replace_after, move_rate, zones }).await
}

async fn add(
    cx: Context,
    _: Nothing,
    PlaceNodeInput { address, zone }: PlaceNodeInput,
) -> Result<(), Problem> {
    check_address(&address)?;
    change(&cx, Change::Add { node: node(&cx)?, address, zone }).await
}

async fn drain(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    change(&cx, Change::Drain(node(&cx)?)).await
}

async fn resume(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    change(&cx, Change::Resume(node(&cx)?)).await
}

async fn decommission(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    change(&cx, Change::Decommission(node(&cx)?)).await
}

async fn change(cx: &Context, change: Change) -> Result<(), Problem> {
    cx.call(ChangePlacement { change }).await?;
    Ok(())
}

fn node(cx: &Context) -> Result<NodeId, Problem> {
    node_id("node", cx.path("node").parse().ok())
}

impl PlacedNode {
    fn of(of: api::PlacedNode) -> Self {
        let api::PlacedNode { node, address, zone, state, alive, replicas, leads, partitions, .. } = of;
        let zone = Some(zone).filter(|zone| !zone.is_empty());
        Self { node: Uint64(node), address, zone, state, alive, replicas, leads, partitions }
    }
}

impl PlacedGroup {
    fn of(of: api::PlacedGroup) -> Self {
        let api::PlacedGroup { group, kind, protocol, dedicated, voters, primary, partitions, .. } = of;
        let voters = voters.into_iter().map(Uint64).collect();
        let primary = primary.map(Uint64);
        Self { group, kind, protocol, dedicated, voters, primary, partitions }
    }
}

impl ReplicaMove {
    fn of(api::PlannedMove { group, from, to, reason, stage, lag, .. }: api::PlannedMove) -> Self {
        Self { group, from: from.map(Uint64), to: to.map(Uint64), reason, stage, lag: lag.map(Count) }
    }
}
