//! Shows and cancels the requests that run as jobs.

use crate::http::api::context::Context;
use crate::http::api::jobs::Job;
use crate::http::api::problem::{Code, Problem};
use crate::http::api::reply::Json;
use crate::http::api::route::{Nothing, Route};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/jobs/{id}", "getJob", "Show the progress or the result of a long call", get),
        Route::new("DELETE /v1/jobs/{id}", "cancelJob", "Stop a job; what it has done stays done", cancel),
    ]
}

async fn get(cx: Context, _: Nothing, _: Nothing) -> Result<Json<Job>, Problem> {
    let id = cx.path("id");
    cx.jobs().get(&id).map(Json).ok_or_else(|| {
        match id.split_once('-').and_then(|(node, _)| node.parse::<u64>().ok()) {
            Some(node) if node != cx.gateway().status.get().node => {
                Problem::new(Code::Unavailable, format!("only node {node} knows this job; ask that node"))
            }
            _ => {
                Problem::new(Code::NotFound, "this node has no such job; a restart ends and forgets its jobs")
            }
        }
    })
}

async fn cancel(cx: Context, query: Nothing, body: Nothing) -> Result<Json<Job>, Problem> {
    cx.jobs().cancel(&cx.path("id"));
    get(cx, query, body).await
}
