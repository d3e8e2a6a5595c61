//! Declares the tasks of a consumer group, and shows their runs.

use chronon_broker::api::{DeclareTasks, DeclaredTask, DescribeTasks, RUN_TIME_BOUNDS, TaskRuns};
use serde::{Deserialize, Serialize};

use crate::http::api::context::Context;
use crate::http::api::model::numbers::Count;
use crate::http::api::model::times::{DateTime, span_ms};
use crate::http::api::problem::Problem;
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};

pub(in crate::http::api::routes) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "PUT /v1/topics/{topic}/groups/{group}/tasks",
            "declareTasks",
            "Replace the priorities and flows of a group's tasks",
            declare,
        ),
        Route::new(
            "GET /v1/topics/{topic}/groups/{group}/tasks",
            "listTasks",
            "Count the runs of each task in a group",
            list,
        ),
    ]
}

/// A split or a restore does not copy them, so repeat the request, as workers do.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Declarations {
    /// At most 1,000.
    tasks: Vec<Declaration>,
}

/// The options that the group gives to the calls of one task, if their publisher gave none.
#[derive(Deserialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
#[serde(deny_unknown_fields)]
struct Declaration {
    /// The meta `task` of their events.
    name: String,
    /// From 1, the most urgent, to 5.
    priority: Option<u8>,
    flow: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct TaskList {
    /// The time at which the oldest event fell due that waits for a consumer or a limit.
    waiting_since: Option<DateTime>,
    /// By name, which is the meta `task` of their events. Each partition counts its first 256.
    tasks: Vec<Task>,
}

/// The attempts at the calls of one task, since the group was created.
#[derive(Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
struct Task {
    name: String,
    succeeded: Count,
    failed: Count,
    /// The mean time from the delivery to the end of an attempt.
    mean_ms: Count,
    /// A time within which 95% have ended. Null if that is over an hour.
    p95_within_ms: Option<Count>,
}

async fn declare(cx: Context, _: Nothing, input: Declarations) -> Result<(), Problem> {
    let task = |Declaration { name, priority, flow }| DeclaredTask {
        name,
        priority,
        flow: flow.unwrap_or_default(),
    };
    let tasks = input.tasks.into_iter().map(task).collect();
    Ok(cx.call(DeclareTasks { topic: cx.topic(), group: cx.group(), tasks }).await?)
}

async fn list(cx: Context, _: Nothing, _: Nothing) -> Result<Json<TaskList>, Problem> {
    let described = cx.call(DescribeTasks { topic: cx.topic(), group: cx.group() }).await?;
    Ok(Json(TaskList {
        waiting_since: described.waiting_since.map(DateTime::of),
        tasks: described.tasks.into_iter().map(|(name, runs)| Task::of(name, runs)).collect(),
    }))
}

impl Task {
    fn of(name: String, runs: TaskRuns) -> Self {
        let count = runs.succeeded + runs.failed;
        let p95 = runs.within_bounds.iter().position(|within| within * 20 >= count * 19);
        Self {
            name,
            succeeded: Count(runs.succeeded),
            failed: Count(runs.failed),
            mean_ms: Count(runs.total_us / 1000 / count.max(1)),
            p95_within_ms: p95.map(|index| Count(span_ms(RUN_TIME_BOUNDS[index]))),
        }
    }
}
