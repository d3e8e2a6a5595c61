//! The journal of a task, and the primitives that replay it: one-time actions, waits and loops.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use crate::api::Refused;
use crate::config::Config;
use crate::scheduler::{Outcome, Scheduler, Waiter};
use crate::shared::{Placement, Shared};

/// The result of a part of a task.
pub(crate) type Step<T> = Result<T, Stop>;

/// The reason why a part of a task has no result.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The task waits, and will be run again.
    Waiting,
    Refused(Refused),
}

/// The decision at the end of a round of a loop.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Next {
    Again,
    Done,
}

/// Separates a failure from waiting.
pub(crate) trait Catch<T> {
    /// Returns the failure as a value. The error that remains is always [`Stop::Waiting`].
    fn catch(self) -> Step<Result<T, Refused>>;
}

/// A value that a journal can hold.
pub(crate) trait Value: Clone + Send + Sync + 'static {}

/// A task's access to the broker during one run of its function.
pub(crate) struct Context<'a> {
    shared: &'a mut Shared,
    journal: &'a mut Journal,
    /// The number of journal entries that this run has passed.
    position: usize,
    wait: &'a mut Wait,
}

/// The results of a task, or of the current round of one of its loops.
pub(super) type Journal = Vec<Entry>;

#[derive(Clone)]
pub(super) enum Entry {
    Done(Arc<dyn Any + Send + Sync>),
    /// The task waits here. It is the last entry.
    Waiting,
    /// The task waits inside this [`Loop`]. It is the last entry.
    Looping(Arc<dyn Any + Send + Sync>),
}

type Round<'a, S, T> = dyn FnMut(&mut Context<'_>, &mut S, &mut Vec<T>) -> Step<Next> + 'a;

#[derive(Clone)]
struct Loop<S, T> {
    /// The state at the start of the current round.
    state: S,
    /// The output of the finished rounds.
    output: Vec<T>,
    journal: Journal,
}

/// The current wait of a task.
#[derive(Clone)]
pub(super) struct Wait {
    pub waiter: Waiter,
    is_waiting: bool,
    outcome: Option<Outcome>,
    timer: Option<Duration>,
}

impl<T: Clone + Send + Sync + 'static> Value for T {}

impl From<Refused> for Stop {
    fn from(refused: Refused) -> Self {
        Self::Refused(refused)
    }
}

impl<T> Catch<T> for Step<T> {
    fn catch(self) -> Step<Result<T, Refused>> {
        match self {
            Ok(value) => Ok(Ok(value)),
            Err(Stop::Refused(refused)) => Ok(Err(refused)),
            Err(Stop::Waiting) => Err(Stop::Waiting),
        }
    }
}

impl Next {
    pub(crate) fn again_if(condition: bool) -> Self {
        if condition { Self::Again } else { Self::Done }
    }
}

impl Wait {
    pub(super) fn new(waiter: Waiter) -> Self {
        Self { waiter, is_waiting: false, outcome: None, timer: None }
    }

    /// Ends the wait, so that other sources can no longer wake the task.
    pub(super) fn end(&mut self, scheduler: &mut Scheduler, outcome: Option<Outcome>) {
        if let Some(at) = self.timer.take() {
            scheduler.clear_timer(at, self.waiter);
        }
        self.waiter.turn += 1;
        (self.is_waiting, self.outcome) = (false, outcome);
    }
}

impl<'a> Context<'a> {
    pub(super) fn new(shared: &'a mut Shared, journal: &'a mut Journal, wait: &'a mut Wait) -> Self {
        Self { shared, journal, position: 0, wait }
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.wait.is_waiting
    }

    pub(crate) fn config(&self) -> &Config {
        &self.shared.config
    }

    pub(crate) fn placement(&self) -> &Placement {
        &self.shared.placement
    }

    /// Runs `action` in the first run that gets here. Later runs get the same result.
    pub(crate) fn once<T: Value>(&mut self, action: impl FnOnce(&mut Shared) -> T) -> Step<T> {
        if let Some(value) = self.replay()? {
            return Ok(value);
        }
        let value = action(self.shared);
        Ok(self.record(value))
    }

    /// Calls `start`, which must pass the waiter to a source of outcomes or return the time for a
    /// timer, or both. Once the task is woken, `finish` makes the result.
    pub(super) fn wait<T: Value>(
        &mut self,
        start: impl FnOnce(&mut Shared, Waiter) -> Option<Duration>,
        finish: impl FnOnce(&mut Shared, Outcome) -> T,
    ) -> Step<T> {
        if let Some(value) = self.replay()? {
            return Ok(value);
        }
        if self.take_unfinished().is_some() {
            let outcome = self.wait.outcome.take().expect("a waiting task runs only with an outcome");
            let value = finish(self.shared, outcome);
            return Ok(self.record(value));
        }
        self.wait.timer = start(self.shared, self.wait.waiter);
        if let Some(at) = self.wait.timer {
            self.shared.scheduler.set_timer(at, self.wait.waiter);
        }
        self.journal.push(Entry::Waiting);
        self.wait.is_waiting = true;
        Err(Stop::Waiting)
    }

    /// Runs rounds until one is the last or fails. Returns the final state and everything that the
    /// rounds have appended.
    ///
    /// A round that waits is run again on a clone of the state that it started with, so the state
    /// should be cheap to clone. The output is not cloned.
    pub(crate) fn collect<S: Value, T: Value>(
        &mut self,
        state: S,
        mut round: impl FnMut(&mut Context<'_>, &mut S, &mut Vec<T>) -> Step<Next>,
    ) -> Step<(S, Arc<Vec<T>>)> {
        self.run_rounds(state, &mut round)
    }

    /// The body of [`Self::collect`], compiled once for each pair of types and not for each loop.
    #[inline(never)]
    fn run_rounds<S: Value, T: Value>(
        &mut self,
        state: S,
        round: &mut Round<'_, S, T>,
    ) -> Step<(S, Arc<Vec<T>>)> {
        if let Some(result) = self.replay::<Result<_, Refused>>()? {
            return Ok(result?);
        }
        let mut current = match self.take_unfinished() {
            Some(Entry::Looping(saved)) => Arc::unwrap_or_clone(saved.downcast().expect(DIVERGED)),
            Some(Entry::Done(_) | Entry::Waiting) => panic!("{DIVERGED}"),
            None => Loop { state, output: Vec::new(), journal: Journal::new() },
        };
        let result = loop {
            let (mut state, finished) = (current.state.clone(), current.output.len());
            let mut cx = Context::new(self.shared, &mut current.journal, self.wait);
            match round(&mut cx, &mut state, &mut current.output) {
                Ok(Next::Again) => {
                    current.state = state;
                    current.journal.clear();
                }
                Ok(Next::Done) => break Ok((state, Arc::new(current.output))),
                Err(Stop::Refused(refused)) => break Err(refused),
                Err(Stop::Waiting) => {
                    current.output.truncate(finished);
                    self.journal.push(Entry::Looping(Arc::new(current)));
                    return Err(Stop::Waiting);
                }
            }
        };
        Ok(self.record(result)?)
    }

    /// Like [`Self::collect`], without output.
    pub(crate) fn repeat<S: Value>(
        &mut self,
        state: S,
        mut round: impl FnMut(&mut Context<'_>, &mut S) -> Step<Next>,
    ) -> Step<S> {
        Ok(self.collect(state, |cx, state, _: &mut Vec<()>| round(cx, state))?.0)
    }

    /// Maps the items one after the other, and stops at the first failure.
    pub(crate) fn each<I, T: Value>(
        &mut self,
        items: &[I],
        mut map: impl FnMut(&mut Context<'_>, &I) -> Step<T>,
    ) -> Step<Arc<Vec<T>>> {
        let round = |cx: &mut Context<'_>, index: &mut usize, output: &mut Vec<T>| {
            let Some(item) = items.get(*index) else { return Ok(Next::Done) };
            output.push(map(cx, item)?);
            *index += 1;
            Ok(Next::Again)
        };
        Ok(self.collect(0, round)?.1)
    }

    /// Runs `part` as one entry of the journal, which then holds only its result. Use it for a part
    /// with large intermediate results that is followed by many waits.
    pub(crate) fn scope<T: Value>(&mut self, mut part: impl FnMut(&mut Context<'_>) -> Step<T>) -> Step<T> {
        let result = self.repeat(None, |cx, result| {
            *result = Some(part(cx)?);
            Ok(Next::Done)
        })?;
        Ok(result.expect("the only round has set the result"))
    }

    /// Returns the journal's next result, if an earlier run has got that far.
    #[inline(never)]
    fn replay<T: Value>(&mut self) -> Step<Option<T>> {
        if self.wait.is_waiting {
            return Err(Stop::Waiting);
        }
        let Some(Entry::Done(value)) = self.journal.get(self.position) else { return Ok(None) };
        self.position += 1;
        Ok(Some(value.downcast_ref::<T>().expect(DIVERGED).clone()))
    }

    /// Removes the entry at which the last run stopped, if this run has reached it.
    fn take_unfinished(&mut self) -> Option<Entry> {
        if self.position < self.journal.len() { self.journal.pop() } else { None }
    }

    #[inline(never)]
    fn record<T: Value>(&mut self, value: T) -> T {
        assert_eq!(self.position, self.journal.len(), "{DIVERGED}");
        self.journal.push(Entry::Done(Arc::new(value.clone())));
        self.position += 1;
        value
    }
}

const DIVERGED: &str =
    "a task took another path than in its earlier run, so it read state that is not journaled";
