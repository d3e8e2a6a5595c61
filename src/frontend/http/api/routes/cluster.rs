//! Shows the cluster, moves its primaries and changes its nodes.

use std::time::Duration;

use chronon_core::types::{GroupId, NodeId};
use chronon_server::net::peer_resolver::Place;
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::numbers::{Count, Uint64};
use crate::http::api::model::times::{Span, short};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{ChangeNodes, ClusterStatus, Item, NodeChange, TransferLeader};
use chronon_broker::drain::CallClass;

pub(super) fn routes() -> Vec<Route> {
    let routes = [
        Route::new("GET /v1/cluster", "getCluster", "Show the consensus groups and their members", status),
        Route::new(
            "POST /v1/cluster/groups/{group}/transfer",
            "transferLeader",
            "Make a voter the primary of a consensus group",
            transfer,
        ),
        Route::new(
            "PUT /v1/cluster/nodes/{node}",
            "addNode",
            "Add a running node, or replace a voter with it",
            add,
        )
        .job(),
        Route::new("DELETE /v1/cluster/nodes/{node}", "removeNode", "Remove a node from every group", remove)
            .job(),
    ];
    routes.map(|route| route.of_class(CallClass::Cluster)).into()
}

/// The cluster, as its nodes report it.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Cluster {
    /// The node that has answered.
    node: Uint64,
    /// The nodes that did not report.
    silent_nodes: Vec<Uint64>,
    groups: Vec<ConsensusGroup>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct ConsensusGroup {
    group: u32,
    /// Its application, such as `catalog` or `events`.
    kind: String,
    /// `vsr` or `raft`.
    protocol: String,
    primary: Option<Uint64>,
    /// The view, which Raft calls the term.
    view: Uint64,
    /// The highest committed op.
    commit: Option<Uint64>,
    /// The reason why the application has halted.
    halted: Option<String>,
    members: Vec<Member>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Member {
    node: Uint64,
    /// True for a voter, and false for a learner.
    votes: bool,
    /// The primary's entries that are not known to be durable on this member.
    lag: Option<Count>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct TransferInput {
    /// The node.
    to: Uint64,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct AddNodeInput {
    /// Its peer address, as `HOST:PORT`.
    address: String,
    /// True to add it without a vote.
    learner: Option<bool>,
    /// The voter whose place it takes.
    replaces: Option<Uint64>,
    /// The time for each step, which includes catching up. The default is 10m.
    timeout: Option<Span>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct RemoveQuery {
    /// The time for each step. The default is 10m.
    timeout: Option<Span>,
}

/// The changes that were made. A request that was interrupted can be sent again.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct MembershipChanges {
    changes: Vec<MembershipChange>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct MembershipChange {
    group: u32,
    change: String,
}

async fn status(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Cluster>, Problem> {
    let state = cx.call(ClusterStatus).await?;
    let (_, consensus) = cx.gateway().status.get_with_consensus();
    let groups = state.groups.into_iter().map(|(report, kind)| {
        let members = report.members.iter().map(|member| Member {
            node: Uint64(member.node),
            votes: member.votes,
            lag: report.lag(member.node).map(Count),
        });
        ConsensusGroup {
            group: report.group,
            kind,
            protocol: state
                .protocols
                .get(&report.group)
                .unwrap_or(&consensus.protocol(report.group))
                .to_string(),
            primary: report.primary.map(Uint64),
            view: Uint64(report.view),
            commit: report.commit.map(Uint64),
            members: members.collect(),
            halted: report.halted.map(|halt| halt.what),
        }
    });
    Ok(Json(Cluster {
        node: Uint64(cx.gateway().config.node.get()),
        silent_nodes: state.silent.iter().map(|node| Uint64(node.get())).collect(),
        groups: groups.collect(),
    }))
}

async fn transfer(cx: Context, _: Nothing, input: TransferInput) -> Result<(), Problem> {
    let group = cx
        .group()
        .parse()
        .map_err(|_| Problem::invalid("group", "it must be the number of a consensus group"))?;
    Ok(cx.call(TransferLeader { group: GroupId::new(group), to: node_id("to", Some(input.to.0))? }).await?)
}

async fn add(cx: Context, _: Nothing, input: AddNodeInput) -> Result<Json<MembershipChanges>, Problem> {
    let node = node_id("node", cx.path("node").parse().ok())?;
    let address = input.address;
    check_address(&address)?;
    let votes = input.learner != Some(true);
    let change = match input.replaces.map(|voter| node_id("replaces", Some(voter.0))).transpose()? {
        None => NodeChange::Join { node, address, votes },
        Some(voter) if votes && voter != node => NodeChange::Replace { node: voter, by: node, address },
        Some(_) => {
            return Err(Problem::invalid("replaces", "only a voter with another id can replace a voter"));
        }
    };
    change_nodes(&cx, change, input.timeout).await
}

async fn remove(cx: Context, query: RemoveQuery, _: Nothing) -> Result<Json<MembershipChanges>, Problem> {
    change_nodes(
        &cx,
        NodeChange::Leave { node: node_id("node", cx.path("node").parse().ok())? },
        query.timeout,
    )
    .await
}

async fn change_nodes(
    cx: &Context,
    change: NodeChange,
    timeout: Option<Span>,
) -> Result<Json<MembershipChanges>, Problem> {
    let timeout =
        short("timeout", timeout)?.map_or(STEP_TIMEOUT, |span| Duration::from_nanos(span.as_nanos()));
    let mut items = cx.stream(ChangeNodes { change, timeout });
    let mut changes = Vec::new();
    while let Some(item) = items.next().await {
        let Item::MembershipStep(step) = item? else { return Err(Problem::unexpected()) };
        cx.release_items();
        cx.progress().set(serde_json::json!({ "group": step.group.get(), "change": step.change.to_string(), "waits_for": step.waits_for }));
        if step.waits_for.is_none() {
            changes.push(MembershipChange { group: step.group.get(), change: step.change.to_string() });
        }
    }
    Ok(Json(MembershipChanges { changes }))
}

pub(super) fn check_address(address: &str) -> Result<(), Problem> {
    let invalid = |_| {
        Problem::invalid(
            "address",
            format_args!("{address:?} is not IP:PORT or HOST:PORT, as in 10.0.0.4:9200"),
        )
    };
    address.parse::<Place>().map(drop).map_err(invalid)
}

pub(super) fn node_id(field: &str, number: Option<u64>) -> Result<NodeId, Problem> {
    let invalid = || Problem::invalid(field, "a node id must be a whole number from 1");
    number.filter(|number| *number > 0).map(NodeId::new).ok_or_else(invalid)
}

const STEP_TIMEOUT: Duration = Duration::from_secs(600);
