//! Spawns, joins and aborts tasks.

use std::future::poll_fn;
use std::panic::Location;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use tokio::sync::oneshot;

use super::node::{Output, with_node};
use super::scheduler::TASKS_MAX;

/// A future of a task's result. The task keeps running if its handle is dropped.
#[derive(Debug)]
pub struct JoinHandle<T> {
    result: oneshot::Receiver<T>,
    is_aborted: Arc<AtomicBool>,
    task: Waker,
}

/// The error of joining a task that was aborted.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("the task was aborted")]
#[non_exhaustive]
pub struct Aborted;

/// Starts a task on this node. The future need not be `Send`. A panic in the task fails the run.
///
/// # Panics
/// If the node already has 20,000 tasks.
#[track_caller]
pub fn spawn<F: Future + 'static>(future: F) -> JoinHandle<F::Output> {
    assert!(
        !with_node(|node| node.scheduler.is_full()),
        "the node has {TASKS_MAX} tasks, which is the limit; look for tasks that never end"
    );
    let (result_tx, result_rx) = oneshot::channel();
    let is_aborted = Arc::new(AtomicBool::new(false));
    let abort_flag = is_aborted.clone();
    let mut future = Box::pin(future);
    let abortable = poll_fn(move |context| {
        if abort_flag.load(Ordering::Relaxed) {
            return Poll::Ready(None);
        }
        future.as_mut().poll(context).map(Some)
    });
    let body = Box::pin(async move {
        if let Some(result) = abortable.await {
            // Nobody receives the result of a detached task.
            drop(result_tx.send(result));
        }
    });
    let spawned_at = Location::caller();
    let task = with_node(|node| node.scheduler.spawn(body, spawned_at));
    JoinHandle { result: result_rx, is_aborted, task }
}

/// Gives the node's other tasks a chance to run. No time passes.
pub async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if has_yielded {
            return Poll::Ready(());
        }
        has_yielded = true;
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

/// Adds a line to the trace of the current step.
#[track_caller]
pub fn note(text: impl Into<String>) {
    let output = Output::Note(text.into());
    with_node(|node| node.emit(output));
}

impl<T> JoinHandle<T> {
    /// Drops the task instead of polling it again. A finished task keeps its result.
    pub fn abort(&self) {
        self.is_aborted.store(true, Ordering::Relaxed);
        self.task.wake_by_ref();
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, Aborted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.result).poll(context).map_err(|_| Aborted)
    }
}
