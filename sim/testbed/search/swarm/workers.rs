//! The threads of a swarm, and the watchdog that notices a run that never ends.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::seeds::Seeds;
use crate::search::parallel;

/// The seeds to run, and the limits.
pub struct Schedule<'a> {
    pub seeds: Seeds,
    /// Seeds to skip because they already have a result.
    pub done: &'a BTreeSet<u64>,
    /// No seed starts after this time.
    pub time: Option<Duration>,
    pub jobs: usize,
    /// The real time after which a run counts as hung.
    pub seed_timeout: Option<Duration>,
}

impl Schedule<'_> {
    /// Returns the number of seeds left to run, if it is bounded.
    pub fn total(&self) -> Option<u64> {
        let done = self.done.iter().filter(|seed| self.seeds.contains(**seed)).count();
        Some(self.seeds.count()? - done as u64)
    }
}

pub enum Event<R> {
    Finished(R),
    /// The runs of these seeds hang, and all others have ended. This is the last event. No thread can
    /// be stopped from outside, so [`run_seeds`] may never return.
    Hung(Vec<u64>),
}

/// A run in progress.
struct Running {
    seed: u64,
    age: Duration,
}

/// Runs seeds until they or the time are used up, `stop` is set, or a run hangs. Each thread then
/// finishes its current run. `tell` is called on the calling thread.
pub fn run_seeds<R: Send>(
    schedule: &Schedule<'_>,
    stop: &AtomicBool,
    run: &(dyn Fn(u64) -> R + Sync),
    tell: &mut dyn FnMut(Event<R>),
) {
    let began = Instant::now();
    let is_overdue = |run: &Running| schedule.seed_timeout.is_some_and(|timeout| run.age >= timeout);
    // A seed stays here until its result is received. An overdue one stays for good.
    let running: Mutex<Vec<Running>> = Mutex::default();
    let seeds = Mutex::new(schedule.seeds.iter().filter(|seed| !schedule.done.contains(seed)));
    let start_next = || {
        let mut running = locked(&running);
        let is_late = schedule.time.is_some_and(|time| began.elapsed() >= time);
        if stop.load(Ordering::Relaxed) || is_late || running.iter().any(is_overdue) {
            return None;
        }
        let seed = locked(&seeds).next()?;
        running.push(Running { seed, age: Duration::ZERO });
        Some(seed)
    };
    thread::scope(|scope| {
        // The channel is bounded, so that an endless swarm cannot pile up results.
        let (sender, results) = mpsc::sync_channel(schedule.jobs.max(1));
        for _ in 0..schedule.jobs.max(1) {
            let sender = sender.clone();
            parallel::spawn(scope, move || {
                while let Some(seed) = start_next()
                    && sender.send((seed, run(seed))).is_ok()
                {}
            });
        }
        drop(sender);
        loop {
            let waiting_since = Instant::now();
            let received = results.recv_timeout(TICK);
            // The time that the process spends suspended, or blocked on its output, does not count.
            let waited = waiting_since.elapsed().min(TICK);
            let is_last = matches!(received, Err(RecvTimeoutError::Disconnected));
            if let Ok((seed, result)) = received {
                let punctual =
                    locked(&running).extract_if(.., |run| run.seed == seed && !is_overdue(run)).count();
                if punctual > 0 {
                    tell(Event::Finished(result));
                }
            }
            for run in locked(&running).iter_mut() {
                run.age += waited;
            }
            let running = locked(&running);
            if !running.is_empty() && running.iter().all(is_overdue) {
                return tell(Event::Hung(running.iter().map(|run| run.seed).collect()));
            }
            if is_last {
                return;
            }
        }
    });
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The longest time between two checks of the watchdog.
const TICK: Duration = Duration::from_millis(100);
