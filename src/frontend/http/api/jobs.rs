//! Runs long requests as jobs, which outlive their connections.
//!
//! A job is the same call with the same rights, and keeps its caller's share of open requests. It lives on one node,
//! and ends with it. Its id cannot be guessed, and lets any authenticated caller watch or cancel it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::response::Response;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::AbortHandle;
use utoipa::ToSchema;

use super::problem::{Code, Problem};

/// A node's jobs, oldest first.
#[derive(Default)]
pub(super) struct Jobs(Mutex<VecDeque<Entry>>);

/// The latest report of a request. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<Mutex<Option<Value>>>);

/// A request that runs without its client.
#[derive(Clone, Serialize, ToSchema)]
pub(super) struct Job {
    id: String,
    /// The `operationId` of the request.
    operation: &'static str,
    state: JobState,
    /// The work so far, if the operation reports it.
    #[schema(value_type = Option<Object>)]
    progress: Option<Value>,
    /// The body that the request would have answered with: its reply, or its problem.
    #[schema(value_type = Option<Object>)]
    result: Option<Value>,
}

#[derive(Clone, Copy, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum JobState {
    Running,
    Succeeded,
    Failed,
    Cancelled,
}

struct Entry {
    job: Job,
    progress: Progress,
    task: AbortHandle,
}

impl Jobs {
    pub(super) fn start(
        self: &Arc<Self>,
        node: u64,
        operation: &'static str,
        progress: Progress,
        work: impl Future<Output = Response> + Send + 'static,
    ) -> Result<Job, Problem> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret)
            .map_err(|error| Problem::new(Code::Internal, format!("cannot draw an id: {error}")))?;
        let id = format!("{node}-{:032x}", u128::from_le_bytes(secret));
        let job = Job { id: id.clone(), operation, state: JobState::Running, progress: None, result: None };

        let mut entries = lock(&self.0);
        if entries.len() >= JOBS_MAX {
            let ended = entries.iter().position(|entry| entry.job.state != JobState::Running);
            entries.remove(ended.ok_or_else(|| {
                Problem::new(Code::Overloaded, format!("this node runs {JOBS_MAX} jobs; wait for one"))
            })?);
        }
        let jobs = Arc::clone(self);
        let task = tokio::spawn(async move { jobs.finish(&id, work.await).await }).abort_handle();
        entries.push_back(Entry { job: job.clone(), progress, task });
        Ok(job)
    }

    pub(super) fn get(&self, id: &str) -> Option<Job> {
        let entries = lock(&self.0);
        let Entry { job, progress, .. } = entries.iter().find(|entry| entry.job.id == id)?;
        Some(Job { progress: lock(&progress.0).clone(), ..job.clone() })
    }

    /// Stops a job as the departure of its client would.
    pub(super) fn cancel(&self, id: &str) {
        self.end(id, JobState::Cancelled, None);
    }

    async fn finish(&self, id: &str, response: Response) {
        let state = if response.status().is_success() { JobState::Succeeded } else { JobState::Failed };
        let result = match axum::body::to_bytes(response.into_body(), RESULT_BYTES_MAX).await {
            Ok(body) => serde_json::from_slice(&body).ok(),
            Err(error) => Some(json!({ "detail": format!("the reply is not kept: {error}") })),
        };
        self.end(id, state, result);
    }

    fn end(&self, id: &str, state: JobState, result: Option<Value>) {
        let is_it = |entry: &&mut Entry| entry.job.id == id && entry.job.state == JobState::Running;
        if let Some(Entry { job, task, .. }) = lock(&self.0).iter_mut().find(is_it) {
            job.state = state;
            job.result = result;
            task.abort();
        }
    }
}

impl Progress {
    pub(super) fn set(&self, report: Value) {
        *lock(&self.0) = Some(report);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A new job takes the place of the oldest one that has ended.
const JOBS_MAX: usize = 1024;
const RESULT_BYTES_MAX: usize = 64 << 10;
