//! Creates, describes, alters, limits, pauses, moves and deletes consumer groups.

pub(super) mod kafka;
pub(super) mod tasks;

use std::collections::BTreeMap;

use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{GroupChange, GroupView, Mode, Start};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::group_options::{GroupOptions, position};
use crate::http::api::model::job_options::{Limits, LimitsInput};
use crate::http::api::model::numbers::{Count, Uint64};
use crate::http::api::model::paging::ListQuery;
use crate::http::api::model::times::{Calendar, Span, short, span_text};
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};
use chronon_broker::api::{
    AlterGroup, CreateGroup, DeleteGroup, DescribeGroupJobs, DescribeTopics, PartitionState, PauseGroup,
    SeekGroup, SetGroupLimits,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/groups", "listAllGroups", "List the consumer groups of all topics", list_all),
        Route::new(
            "GET /v1/topics/{topic}/groups",
            "listGroups",
            "List the consumer groups of a topic",
            list,
        ),
        Route::new(
            "PUT /v1/topics/{topic}/groups/{group}",
            "createGroup",
            "Create a group, unless it exists",
            create,
        ),
        Route::new("GET /v1/topics/{topic}/groups/{group}", "getGroup", "Show a consumer group", get),
        Route::new(
            "PATCH /v1/topics/{topic}/groups/{group}",
            "alterGroup",
            "Change the options of a group",
            alter,
        ),
        Route::new(
            "DELETE /v1/topics/{topic}/groups/{group}",
            "deleteGroup",
            "Delete a consumer group",
            delete,
        ),
        Route::new(
            "POST /v1/topics/{topic}/groups/{group}/pause",
            "pauseGroup",
            "Stop delivery to a group",
            pause::<true>,
        ),
        Route::new(
            "POST /v1/topics/{topic}/groups/{group}/resume",
            "resumeGroup",
            "Resume a group",
            pause::<false>,
        ),
        Route::new(
            "POST /v1/topics/{topic}/groups/{group}/seek",
            "seekGroup",
            "Move a group to another position",
            seek,
        ),
        Route::new(
            "GET /v1/topics/{topic}/groups/{group}/limits",
            "getGroupLimits",
            "Show the limits of a group",
            |cx, _: Nothing, _: Nothing| limits(cx, Context::group),
        ),
        Route::new(
            "PUT /v1/topics/{topic}/groups/{group}/limits",
            "setGroupLimits",
            "Replace the limits of a group",
            |cx, _: Nothing, input| set_limits(cx, Context::group, input),
        ),
        Route::new(
            "GET /v1/topics/{topic}/groups/{group}/workers",
            "listWorkers",
            "List the workers of a group",
            workers,
        ),
    ]
}

/// Returns the routes that reach the consumer group of an endpoint by the endpoint's name.
pub(super) fn endpoint_routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/topics/{topic}/endpoints/{name}/limits",
            "getEndpointLimits",
            "Show the limits of an endpoint",
            |cx, _: Nothing, _: Nothing| limits(cx, endpoint_group),
        ),
        Route::new(
            "PUT /v1/topics/{topic}/endpoints/{name}/limits",
            "setEndpointLimits",
            "Replace the limits of an endpoint",
            |cx, _: Nothing, input| set_limits(cx, endpoint_group, input),
        ),
    ]
}

/// A consumer group, summed over its partitions.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Group {
    topic: String,
    name: String,
    paused: bool,
    ordered: bool,
    max_attempts: u32,
    lease: String,
    backoff: String,
    max_backoff: String,
    filter: BTreeMap<String, String>,
    members: u32,
    /// Due events that the group has not settled.
    lag: Count,
    /// Deliveries that consumers hold.
    open: Count,
    /// Deliveries that wait for their next attempt.
    resting: Count,
    /// Dead letters.
    dead: Count,
    /// Events that expired before the group settled them.
    expired: Count,
    positions: Vec<Position>,
}

/// The position of a group in one partition.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Position {
    partition: i32,
    /// The group has finished with all events below this position in the order of falling due.
    seq: Uint64,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct GroupList {
    groups: Vec<Group>,
    next_page: Option<String>,
}

/// The options to change. One that is left out keeps its value.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct GroupChangeInput {
    max_attempts: Option<u32>,
    lease: Option<Span>,
    backoff: Option<Span>,
    max_backoff: Option<Span>,
}

/// The new position: either `to` or `seq`.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct SeekInput {
    /// `earliest`, `latest`, or a time.
    #[cfg_attr(test, schema(example = "earliest"))]
    to: Option<String>,
    zone: Option<String>,
    /// A position in the order of falling due.
    seq: Option<Uint64>,
    /// The only partition to move.
    partition: Option<i32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Sought {
    positions: Vec<Position>,
    /// The number of open deliveries that were revoked.
    revoked: Count,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct DeleteQuery {
    /// True to delete the group even if it has members.
    force: Option<bool>,
}

/// The numbers of open deliveries and dead letters that were deleted with a group.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct DeletedGroup {
    open: Count,
    dead: Count,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct WorkerList {
    /// Up to 10,000, by name. A subscription without a `worker` is left out.
    workers: Vec<Worker>,
}

/// A member of a group that has a subscription, or has claimed lately.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Worker {
    /// The `worker` of its claims, cut to 128 bytes.
    name: String,
    /// The deliveries that it holds.
    open: Count,
}

/// Reads the name of a consumer group from a request's path.
type GroupName = fn(&Context) -> String;

async fn list_all(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<GroupList>, Problem> {
    let all = groups(&cx, None).await?;
    let (groups, next_page) = query.cut(all, |group| (group.topic.clone(), group.name.clone()))?;
    Ok(Json(GroupList { groups, next_page }))
}

async fn list(cx: Context, query: ListQuery, _: Nothing) -> Result<Json<GroupList>, Problem> {
    let all = groups(&cx, Some(cx.topic())).await?;
    let (groups, next_page) = query.cut(all, |group| (group.topic.clone(), group.name.clone()))?;
    Ok(Json(GroupList { groups, next_page }))
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Group>, Problem> {
    let name = cx.group();
    let found = groups(&cx, Some(cx.topic())).await?.into_iter().find(|group| group.name == name);
    if found.is_none() {
        cx.require_whole()?;
    }
    found.map(Json).ok_or_else(|| Problem::new(Code::NotFound, format!("no such consumer group: {name}")))
}

async fn create(cx: Context, _: Nothing, options: GroupOptions) -> Result<(), Problem> {
    let options = options.into_request(&mut Calendar::new(cx.now()))?;
    Ok(cx.call(CreateGroup { topic: cx.topic(), group: cx.group(), options }).await?)
}

async fn alter(cx: Context, _: Nothing, input: GroupChangeInput) -> Result<(), Problem> {
    let change = GroupChange {
        ack_timeout: short("lease", input.lease)?,
        attempts_max: input.max_attempts,
        rest: short("backoff", input.backoff)?,
        rest_max: short("max_backoff", input.max_backoff)?,
    };
    Ok(cx.call(AlterGroup { topic: cx.topic(), group: cx.group(), change }).await?)
}

async fn pause<const PAUSES: bool>(cx: Context, _: Nothing, _: Nothing) -> Result<(), Problem> {
    Ok(cx.call(PauseGroup { topic: cx.topic(), group: cx.group(), pauses: PAUSES }).await?)
}

async fn seek(cx: Context, _: Nothing, input: SeekInput) -> Result<Json<Sought>, Problem> {
    let to = match (input.to, input.seq, input.zone) {
        (Some(to), None, zone) => position("to", &to, zone.as_deref(), &mut Calendar::new(cx.now()))?,
        (None, Some(seq), None) => Start::At(seq.0),
        _ => return Err(Problem::invalid("to", "give either `to`, with an optional `zone`, or `seq`")),
    };
    let sought = cx
        .call(SeekGroup {
            topic: cx.topic(),
            group: cx.group(),
            to,
            partition_id: input.partition,
            coverage: cx.coverage(),
        })
        .await?;
    Ok(Json(Sought {
        positions: sought
            .iter()
            .map(|of| Position { partition: of.partition_id, seq: Uint64(of.seq) })
            .collect(),
        revoked: Count(sought.iter().map(|of| of.closed).sum()),
    }))
}

async fn delete(cx: Context, query: DeleteQuery, _: Nothing) -> Result<Json<DeletedGroup>, Problem> {
    let gone = cx
        .call(DeleteGroup { topic: cx.topic(), group: cx.group(), force: query.force == Some(true) })
        .await?;
    Ok(Json(DeletedGroup { open: Count(gone.closed), dead: Count(gone.dead) }))
}

async fn limits(cx: Context, group: GroupName) -> Result<Json<Limits>, Problem> {
    let described = cx.call(DescribeGroupJobs { topic: cx.topic(), group: group(&cx) }).await?;
    Ok(Json(Limits::of(described.limits)))
}

async fn set_limits(cx: Context, group: GroupName, input: LimitsInput) -> Result<Json<Limits>, Problem> {
    let limits = input.decode()?;
    cx.call(SetGroupLimits { topic: cx.topic(), group: group(&cx), limits: limits.clone() }).await?;
    Ok(Json(Limits::of(limits)))
}

async fn workers(cx: Context, _: Nothing, _: Nothing) -> Result<Json<WorkerList>, Problem> {
    let described = cx.call(DescribeGroupJobs { topic: cx.topic(), group: cx.group() }).await?;
    let workers = described.workers.into_iter().map(|(name, open)| Worker { name, open: Count(open) });
    Ok(Json(WorkerList { workers: workers.collect() }))
}

fn endpoint_group(cx: &Context) -> String {
    format!("{ENDPOINT_GROUP_PREFIX}{}", cx.path("name"))
}

async fn groups(cx: &Context, topic: Option<String>) -> Result<Vec<Group>, Problem> {
    let topics = cx.call(DescribeTopics { topic }).await?;
    let mut groups = BTreeMap::new();
    for PartitionState { partition, view } in topics.iter().flat_map(|topic| &topic.partitions) {
        let topic = &partition.topic.name;
        for view in view.iter().flat_map(|view| &view.groups) {
            groups
                .entry((topic, &view.name))
                .or_insert_with(|| Group::new(topic, view))
                .add(partition.shown_id, view);
        }
    }
    Ok(groups.into_values().collect())
}

impl Group {
    fn new(topic: &str, GroupView { name, options, .. }: &GroupView) -> Self {
        Self {
            topic: topic.to_owned(),
            name: name.clone(),
            paused: false,
            ordered: options.mode == Mode::Ordered,
            max_attempts: options.attempts_max,
            lease: span_text(options.ack_timeout),
            backoff: span_text(options.rest),
            max_backoff: span_text(options.rest_max),
            filter: options.filter.iter().cloned().collect(),
            members: 0,
            lag: Count(0),
            open: Count(0),
            resting: Count(0),
            dead: Count(0),
            expired: Count(0),
            positions: Vec::new(),
        }
    }

    fn add(&mut self, partition: i32, view: &GroupView) {
        self.paused |= view.is_paused;
        self.members = self.members.max(view.members);
        self.lag.0 += view.lag;
        self.open.0 += view.open;
        self.resting.0 += view.resting;
        self.dead.0 += view.dead;
        self.expired.0 += view.expired;
        self.positions.push(Position { partition, seq: Uint64(view.floor) });
    }
}
