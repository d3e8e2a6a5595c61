//! The journal of a task, and the primitives that replay it: one-time actions, waits and loops.
//!
//! Each entry names the call that made it. A run that reaches the entry from another call has taken
//! another path, and panics before it can use the wrong value.

use std::any::Any;
use std::panic::Location;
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

/// The time for which a request waits for its consensus group.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Patience {
    /// The request timeout.
    Full,
    /// The time until the group counts as stalled, for a caller that can go on with other groups.
    Short,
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
    /// The time for which each command, and each read of an event, is awaited.
    pub(super) patience: Patience,
}

/// The results of a task, or of the current round of one of its loops.
pub(super) type Journal = Vec<Entry>;

#[derive(Clone)]
pub(super) struct Entry {
    site: &'static Location<'static>,
    state: EntryState,
}

#[derive(Clone)]
enum EntryState {
    Done(Erased),
    /// The task waits here. It is the last entry.
    Waiting,
    /// The task waits in the round of a loop that has this journal. It is the last entry.
    Looping(Progress, Journal),
}

/// A [`Value`] without its type, so that the journal's logic is compiled once and not for each type.
type Erased = Arc<dyn Any + Send + Sync>;

/// The state and the output of a loop after its finished rounds.
#[derive(Clone, Default)]
struct Progress {
    state: Option<Erased>,
    output: Option<Erased>,
}

type Round<'a> = dyn FnMut(&mut Context<'_>, &mut Progress) -> Step<Next> + 'a;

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
        self.is_waiting = false;
        self.outcome = outcome;
    }
}

impl<'a> Context<'a> {
    pub(super) fn new(shared: &'a mut Shared, journal: &'a mut Journal, wait: &'a mut Wait) -> Self {
        Self { shared, journal, position: 0, wait, patience: Patience::Full }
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

    /// Runs `part` with this patience for its commands and its reads of events. A command that it stops waiting for may still commit.
    pub(crate) fn with_patience<T>(
        &mut self,
        patience: Patience,
        part: impl FnOnce(&mut Self) -> Step<T>,
    ) -> Step<T> {
        let outer = std::mem::replace(&mut self.patience, patience);
        let result = part(self);
        self.patience = outer;
        result
    }

    /// Runs `action` in the first run that gets here. Later runs get the same result.
    #[track_caller]
    pub(crate) fn once<T: Value>(&mut self, action: impl FnOnce(&mut Shared) -> T) -> Step<T> {
        if self.wait.is_waiting {
            return Err(Stop::Waiting);
        }
        if self.entry().is_none() {
            let value = erase(action(self.shared));
            self.push(EntryState::Done(value));
        }
        Ok(restore(self.pass()))
    }

    /// Calls `start`, which must pass the waiter to a source of outcomes or return the time for a
    /// timer, or both. Once the task is woken, `finish` makes the result.
    #[track_caller]
    pub(super) fn wait<T: Value>(
        &mut self,
        start: impl FnOnce(&mut Shared, Waiter) -> Option<Duration>,
        finish: impl FnOnce(&mut Shared, Outcome) -> T,
    ) -> Step<T> {
        if self.wait.is_waiting {
            return Err(Stop::Waiting);
        }
        match self.entry() {
            None => {
                let timer = start(self.shared, self.wait.waiter);
                self.begin_wait(timer);
                return Err(Stop::Waiting);
            }
            Some(EntryState::Waiting) => {
                let outcome = self.end_wait();
                let value = erase(finish(self.shared, outcome));
                self.push(EntryState::Done(value));
            }
            Some(EntryState::Done(_) | EntryState::Looping(..)) => {}
        }
        Ok(restore(self.pass()))
    }

    /// Runs rounds until one is the last or fails. Returns the final state and everything that the
    /// rounds have appended.
    ///
    /// A round that waits is run again on a clone of the state that it started with, so the state
    /// should be cheap to clone. The output is not cloned.
    #[track_caller]
    pub(crate) fn collect<S: Value, T: Value>(
        &mut self,
        state: S,
        mut round: impl FnMut(&mut Context<'_>, &mut S, &mut Vec<T>) -> Step<Next>,
    ) -> Step<(S, Arc<Vec<T>>)> {
        let progress = self.run_rounds(&mut |cx, progress| {
            let mut state = progress.state_or(&state);
            let output = progress.output_mut();
            let finished = output.len();
            let next = round(cx, &mut state, output).inspect_err(|_| output.truncate(finished))?;
            progress.set_state(state);
            Ok(next)
        })?;
        Ok((progress.state(), progress.output()))
    }

    /// Like [`Self::collect`], without output.
    #[track_caller]
    pub(crate) fn repeat<S: Value>(
        &mut self,
        state: S,
        mut round: impl FnMut(&mut Context<'_>, &mut S) -> Step<Next>,
    ) -> Step<S> {
        let progress = self.run_rounds(&mut |cx, progress| {
            let mut state = progress.state_or(&state);
            let next = round(cx, &mut state)?;
            progress.set_state(state);
            Ok(next)
        })?;
        Ok(progress.state())
    }

    /// Maps the items one after the other, and stops at the first failure.
    #[track_caller]
    pub(crate) fn each<I, T: Value>(
        &mut self,
        items: &[I],
        mut map: impl FnMut(&mut Context<'_>, &I) -> Step<T>,
    ) -> Step<Arc<Vec<T>>> {
        let progress = self.run_rounds(&mut |cx, progress| {
            let output = progress.output_mut();
            let Some(item) = items.get(output.len()) else { return Ok(Next::Done) };
            output.push(map(cx, item)?);
            Ok(Next::Again)
        })?;
        Ok(progress.output())
    }

    /// Runs `part` as one entry of the journal, which then holds only its result. Use it for a part
    /// with large intermediate results that is followed by many waits.
    #[track_caller]
    pub(crate) fn scope<T: Value>(&mut self, mut part: impl FnMut(&mut Context<'_>) -> Step<T>) -> Step<T> {
        let progress = self.run_rounds(&mut |cx, progress| {
            progress.set_state(part(cx)?);
            Ok(Next::Done)
        })?;
        Ok(progress.state())
    }

    /// Runs or replays a loop. A round that waits must leave the progress as it found it.
    #[track_caller]
    #[inline(never)]
    fn run_rounds(&mut self, round: &mut Round<'_>) -> Step<&Progress> {
        if self.wait.is_waiting {
            return Err(Stop::Waiting);
        }
        match self.entry() {
            None => self.continue_loop(Progress::default(), Journal::new(), round)?,
            Some(EntryState::Looping(progress, journal)) => {
                let progress = std::mem::take(progress);
                let journal = std::mem::take(journal);
                self.journal.pop();
                self.continue_loop(progress, journal, round)?;
            }
            Some(EntryState::Done(_) | EntryState::Waiting) => {}
        }
        let result: &Result<Progress, Refused> = self.pass().downcast_ref().expect(DIVERGED);
        result.as_ref().map_err(|refused| refused.clone().into())
    }

    #[track_caller]
    fn continue_loop(
        &mut self,
        mut progress: Progress,
        mut journal: Journal,
        round: &mut Round<'_>,
    ) -> Step<()> {
        let result = loop {
            let mut inner = Context::new(self.shared, &mut journal, self.wait);
            inner.patience = self.patience;
            match round(&mut inner, &mut progress) {
                Ok(Next::Again) => journal.clear(),
                Ok(Next::Done) => break Ok(progress),
                Err(Stop::Refused(refused)) => break Err(refused),
                Err(Stop::Waiting) => {
                    self.push(EntryState::Looping(progress, journal));
                    return Err(Stop::Waiting);
                }
            }
        };
        self.push(EntryState::Done(erase(result)));
        Ok(())
    }

    #[track_caller]
    #[inline(never)]
    fn begin_wait(&mut self, timer: Option<Duration>) {
        self.wait.timer = timer;
        if let Some(at) = timer {
            self.shared.scheduler.set_timer(at, self.wait.waiter);
        }
        self.push(EntryState::Waiting);
        self.wait.is_waiting = true;
    }

    #[inline(never)]
    fn end_wait(&mut self) -> Outcome {
        self.journal.pop();
        self.wait.outcome.take().expect("a waiting task runs only with an outcome")
    }

    /// Returns the entry of this call, if an earlier run has got that far.
    #[track_caller]
    #[inline(never)]
    fn entry(&mut self) -> Option<&mut EntryState> {
        let entry = self.journal.get_mut(self.position)?;
        let site = Location::caller();
        let is_same_call = std::ptr::eq(entry.site, site) || entry.site == site;
        assert!(is_same_call, "{DIVERGED}: it went to {} and now to {site}", entry.site);
        Some(&mut entry.state)
    }

    #[track_caller]
    #[inline(never)]
    fn push(&mut self, state: EntryState) {
        assert_eq!(self.position, self.journal.len(), "only the last entry can be unfinished");
        self.journal.push(Entry { site: Location::caller(), state });
    }

    /// Moves past a finished entry, and returns its result.
    #[inline(never)]
    fn pass(&mut self) -> &Erased {
        let EntryState::Done(value) = &self.journal[self.position].state else { panic!("{DIVERGED}") };
        self.position += 1;
        value
    }
}

impl Progress {
    fn state<S: Value>(&self) -> S {
        restore(self.state.as_ref().expect("a round has finished"))
    }

    fn state_or<S: Value>(&self, initial: &S) -> S {
        self.state.as_ref().map_or(initial, |state| state.downcast_ref().expect(DIVERGED)).clone()
    }

    fn set_state<S: Value>(&mut self, state: S) {
        self.state = Some(erase(state));
    }

    #[inline(never)]
    fn output<T: Value>(&self) -> Arc<Vec<T>> {
        self.output.clone().expect("a round has finished").downcast().expect(DIVERGED)
    }

    #[inline(never)]
    fn output_mut<T: Value>(&mut self) -> &mut Vec<T> {
        let output = self.output.get_or_insert_with(|| erase(Vec::<T>::new()));
        // A clone of the broker shares the output until either appends to it.
        if Arc::get_mut(output).is_none() {
            *output = erase(restore::<Vec<T>>(output));
        }
        Arc::get_mut(output).and_then(|output| output.downcast_mut()).expect(DIVERGED)
    }
}

#[inline(never)]
fn erase<T: Value>(value: T) -> Erased {
    Arc::new(value)
}

#[inline(never)]
fn restore<T: Value>(value: &Erased) -> T {
    value.downcast_ref::<T>().expect(DIVERGED).clone()
}

const DIVERGED: &str =
    "a task took another path than in its earlier run, so it read state that is not journaled";
