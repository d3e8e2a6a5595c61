//! Runs long requests as jobs, which outlive their connections.
//!
//! A job is the same call with the same rights. While it runs, it takes from its holder's share of the node's jobs.
//! It lives on one node, and ends with it. Its id cannot be guessed, and lets any authenticated caller watch or
//! cancel it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::response::Response;
use serde::Serialize;
use serde_json::{Value, json};
use tokio::task::AbortHandle;

use super::problem::{Code, Problem};
use crate::shared::access::{Holder, Resource, Shares, Slot, Stay};

/// A node's jobs.
pub(super) struct Jobs {
    /// Oldest first.
    entries: Mutex<VecDeque<Entry>>,
    shares: Arc<Shares>,
}

/// The latest report of a request. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Progress(Arc<Mutex<Option<Value>>>);

/// A request that runs without its client.
#[derive(Clone, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
pub(super) struct Job {
    id: String,
    /// The `operationId` of the request.
    operation: &'static str,
    state: JobState,
    /// The work so far, if the operation reports it.
    #[cfg_attr(test, schema(value_type = Option<Object>))]
    progress: Option<Value>,
    /// The body that the request would have answered with: its reply, or its problem.
    #[cfg_attr(test, schema(value_type = Option<Object>))]
    result: Option<Value>,
}

#[derive(Clone, Copy, PartialEq, Serialize)]
#[cfg_attr(test, derive(utoipa::ToSchema))]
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
    holder: Holder,
    /// `None` once the job has ended.
    slot: Option<Slot>,
}

impl Default for Jobs {
    fn default() -> Self {
        Self { entries: Mutex::default(), shares: Shares::new(Resource::HttpJobs, JOBS_MAX) }
    }
}

impl Jobs {
    pub(super) fn start(
        self: &Arc<Self>,
        node: u64,
        holder: Holder,
        operation: &'static str,
        progress: Progress,
        work: impl Future<Output = Response> + Send + 'static,
    ) -> Result<Job, Problem> {
        let mut secret = [0; 16];
        getrandom::fill(&mut secret)
            .map_err(|error| Problem::new(Code::Internal, format!("cannot draw an id: {error}")))?;
        let id = format!("{node}-{:032x}", u128::from_le_bytes(secret));
        let job = Job { id: id.clone(), operation, state: JobState::Running, progress: None, result: None };

        let slot = self.shares.take(&holder, Stay::Waiting)?;
        let mut entries = lock(&self.entries);
        if entries.len() >= JOBS_MAX {
            forget_one(&mut entries);
        }
        let jobs = Arc::clone(self);
        let task = tokio::spawn(async move { jobs.finish(&id, work.await).await }).abort_handle();
        entries.push_back(Entry { job: job.clone(), progress, task, holder, slot: Some(slot) });
        Ok(job)
    }

    pub(super) fn get(&self, id: &str) -> Option<Job> {
        let entries = lock(&self.entries);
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
        if let Some(Entry { job, task, slot, .. }) = lock(&self.entries).iter_mut().find(is_it) {
            job.state = state;
            job.result = result;
            *slot = None;
            task.abort();
        }
    }
}

impl Progress {
    pub(super) fn set(&self, report: Value) {
        *lock(&self.0) = Some(report);
    }
}

/// Forgets the oldest ended job of the holder who has the most, so that nobody can push out the results of others.
fn forget_one(entries: &mut VecDeque<Entry>) {
    let has_ended = |entry: &Entry| entry.job.state != JobState::Running;
    let mut counts: BTreeMap<&Holder, usize> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| has_ended(entry)) {
        *counts.entry(&entry.holder).or_default() += 1;
    }
    let most = counts.values().max();
    let oldest = entries.iter().position(|entry| has_ended(entry) && counts.get(&entry.holder) == most);
    entries.remove(oldest.expect("the shares admit fewer running jobs than a node remembers"));
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The jobs that a node remembers. The shares of running jobs are fractions of it.
const JOBS_MAX: usize = 1024;
const RESULT_BYTES_MAX: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{Holder, JOBS_MAX, Jobs, Progress};

    fn tenant(name: &str) -> Holder {
        Holder::Tenant { name: name.to_owned(), has_connection_quota: true }
    }

    /// Returns the id of a job that never ends, or `None` if it is refused.
    fn start(jobs: &Arc<Jobs>, holder: &Holder) -> Option<String> {
        jobs.start(1, holder.clone(), "wait", Progress::default(), std::future::pending())
            .ok()
            .map(|job| job.id)
    }

    #[tokio::test]
    async fn tenants_leave_jobs_for_each_other_and_for_the_administrator() {
        let jobs = Arc::new(Jobs::default());
        for (holder, room) in [
            (tenant("a"), 256),
            (tenant("b"), 256),
            (tenant("c"), 256),
            (tenant("d"), 0),
            (Holder::Admin, 128),
        ] {
            assert_eq!(std::iter::from_fn(|| start(&jobs, &holder)).count(), room, "{holder:?}");
        }
    }

    #[tokio::test]
    async fn the_ended_jobs_of_a_tenant_push_out_only_its_own() {
        let jobs = Arc::new(Jobs::default());
        let run = |holder: &Holder| {
            let id = start(&jobs, holder).unwrap();
            jobs.cancel(&id);
            id
        };
        let kept = run(&Holder::Admin);
        let ids = Vec::from_iter((0..JOBS_MAX).map(|_| run(&tenant("a"))));
        assert!(jobs.get(&kept).is_some());
        assert!(jobs.get(&ids[0]).is_none());
    }
}
