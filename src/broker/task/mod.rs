//! Tasks: sequential procedures whose state is plain data.
//!
//! Most of the broker's work is a sequence of requests, each depending on the last answer. A task
//! writes such a sequence as an ordinary function of a [`Context`]. When the function needs an
//! answer that has not arrived, it returns `Stop::Waiting`, and is run again from its start once
//! the answer is there. The task's *journal* holds the results so far, so the new run repeats no
//! request and takes the same path.
//!
//! A task is thus its function and its journal, and a broker can be cloned at any moment, which the
//! simulator's forks need. An `async` function would hide its state in a future, which cannot be
//! cloned.
//!
//! Rules for the function:
//!
//! * It reads and changes [`Shared`] only through the context, which journals the result.
//! * It loops with [`Context::repeat`], [`Context::collect`] or [`Context::each`] unless the loop is
//!   short. They drop the journal of each finished round, so time and memory stay linear.
//! * It handles a failure with [`Catch::catch`], which passes `Waiting` on.

mod concurrent;
mod journal;
mod reads;
mod requests;
#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;
use std::time::Duration;

use crate::api::Refused;
use crate::scheduler::{Outcome, Owner, Waiter};
use crate::shared::Shared;
use chronon_core::collections::sorted::SortedMap;
pub(crate) use journal::{Catch, Context, Next, Patience, Step, Stop, Value};
use journal::{Journal, Wait};
pub(crate) use requests::{encoded, refused};

/// The running tasks of one part of the broker. Each ends with a `T`, which the owner handles.
#[derive(Clone)]
pub(crate) struct Tasks<T> {
    owner: Owner,
    running: SortedMap<TaskId, Task<T>>,
}

/// The id of a task.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub(crate) struct TaskId(u64);

#[derive(Clone)]
struct Task<T> {
    function: Function<T>,
    journal: Journal,
    wait: Wait,
}

/// Returns `None` while the task waits.
type Function<T> = Arc<dyn Fn(&mut Context<'_>) -> Option<T> + Send + Sync>;

impl<T> Tasks<T> {
    pub(crate) fn new(owner: Owner) -> Self {
        Self { owner, running: SortedMap::new() }
    }

    pub(crate) fn len(&self) -> usize {
        self.running.len()
    }

    /// Starts a task within the current step. `end` turns its result into the owner's event.
    pub(crate) fn spawn<R>(
        &mut self,
        shared: &mut Shared,
        function: impl Fn(&mut Context<'_>) -> Step<R> + Send + Sync + 'static,
        end: impl Fn(Result<R, Refused>) -> T + Send + Sync + 'static,
    ) -> TaskId {
        let function = move |cx: &mut Context<'_>| {
            let result = function(cx).catch().ok();
            assert_eq!(result.is_none(), cx.is_waiting(), "a task must pass `Stop::Waiting` on");
            result.map(&end)
        };
        self.start(shared, Arc::new(function))
    }

    #[inline(never)]
    fn start(&mut self, shared: &mut Shared, function: Function<T>) -> TaskId {
        let waiter = Waiter { owner: self.owner, task: shared.scheduler.number(), turn: 0 };
        let task = Task { function, journal: Journal::new(), wait: Wait::new(waiter) };
        self.running.insert(TaskId(waiter.task), task);
        shared.scheduler.wake(waiter, Outcome::Woken);
        TaskId(waiter.task)
    }

    /// Starts a task that ends with `event` at the time `at`, but not before the next timeout. A
    /// driver feeds all ready inputs first, so a timer for now collects a batch.
    pub(crate) fn timer(&mut self, shared: &mut Shared, at: Duration, event: T) -> TaskId
    where
        T: Clone + Send + Sync + 'static,
    {
        self.spawn(shared, move |cx| cx.sleep_until(at), move |_| event.clone())
    }

    /// Continues the task that `waiter` belongs to. Returns its event if it has ended.
    pub(crate) fn resume(&mut self, shared: &mut Shared, waiter: Waiter, outcome: Outcome) -> Option<T> {
        let id = TaskId(waiter.task);
        let task = self.running.get_mut(&id).filter(|task| task.wait.waiter == waiter)?;
        task.wait.end(&mut shared.scheduler, Some(outcome));
        let event = (task.function)(&mut Context::new(shared, &mut task.journal, &mut task.wait))?;
        self.running.remove(&id);
        Some(event)
    }

    pub(crate) fn cancel_all(&mut self, shared: &mut Shared) {
        for id in Vec::from_iter(self.running.keys().copied()) {
            self.cancel(shared, id);
        }
    }

    /// Drops a task. A command that it has begun may still be executed.
    pub(crate) fn cancel(&mut self, shared: &mut Shared, id: TaskId) {
        if let Some(mut task) = self.running.remove(&id) {
            task.wait.end(&mut shared.scheduler, None);
        }
    }
}
