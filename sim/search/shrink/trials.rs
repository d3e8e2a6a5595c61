//! Runs lists of candidates on a pool of threads, to find the first that fails like the original.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

use crate::config::RunConfig;
use crate::run::{Cause, Report};

/// Runs a candidate on one thread. It may stop early once the function returns true.
pub(super) type Runner<'a> = Box<dyn FnMut(&RunConfig, &dyn Fn() -> bool) -> Report + 'a>;

/// The index and the report of a candidate that fails.
type Found = Option<(usize, Report)>;

/// The pool. Its threads outlive one list, so that their runners can keep saved worlds.
pub(super) struct Trials {
    workers: Vec<Worker>,
}

/// The channels to and from one thread.
type Worker = (mpsc::Sender<Arc<Batch>>, mpsc::Receiver<(u64, Found)>);

struct Batch {
    candidates: Vec<RunConfig>,
    cause: Cause,
    next: AtomicUsize,
    /// The lowest index that is known to fail.
    lowest: AtomicUsize,
}

/// Calls `search` with a pool of `jobs` threads, which run nothing once `is_over` returns true.
pub(super) fn with_pool<'a, T>(
    jobs: usize,
    new_runner: &(dyn Fn() -> Runner<'a> + Sync),
    is_over: &(dyn Fn() -> bool + Sync),
    search: impl FnOnce(Trials) -> T,
) -> T {
    thread::scope(|scope| {
        let worker = |_| {
            let ((ask, asked), (reply, replied)) = (mpsc::channel::<Arc<Batch>>(), mpsc::channel());
            scope.spawn(move || {
                let mut runner = new_runner();
                // The receiver is gone only if the search has panicked.
                asked.iter().all(|batch| reply.send(batch.work(&mut runner, is_over)).is_ok())
            });
            (ask, replied)
        };
        search(Trials { workers: (0..jobs.max(1)).map(worker).collect() })
    })
}

impl Trials {
    /// Runs candidates until the first one that fails like `cause` is known. Returns the number of
    /// runs, and that candidate's index and report.
    pub(super) fn first_that_fails(&self, candidates: Vec<RunConfig>, cause: &Cause) -> (u64, Found) {
        let workers = &self.workers[..self.workers.len().min(candidates.len())];
        let (next, lowest) = (AtomicUsize::new(0), AtomicUsize::new(usize::MAX));
        let batch = Arc::new(Batch { candidates, cause: cause.clone(), next, lowest });
        workers.iter().for_each(|(ask, _)| ask.send(Arc::clone(&batch)).expect(PANICKED));
        let ran: Vec<_> = workers.iter().map(|(_, replied)| replied.recv().expect(PANICKED)).collect();
        let tried = ran.iter().map(|(tried, _)| tried).sum();
        (tried, ran.into_iter().filter_map(|(_, found)| found).min_by_key(|(index, _)| *index))
    }
}

impl Batch {
    fn work(&self, runner: &mut Runner<'_>, is_over: &dyn Fn() -> bool) -> (u64, Found) {
        let mut tried = 0;
        loop {
            let index = self.next.fetch_add(1, Ordering::Relaxed);
            let is_useless = || self.lowest.load(Ordering::Relaxed) < index || is_over();
            let Some(candidate) = self.candidates.get(index).filter(|_| !is_useless()) else {
                return (tried, None);
            };
            tried += 1;
            let report = runner(candidate, &is_useless);
            if report.cause.as_ref().is_some_and(|other| other.is_like(&self.cause)) {
                self.lowest.fetch_min(index, Ordering::Relaxed);
                // Indexes only increase, so this thread cannot find an earlier candidate.
                return (tried, Some((index, report)));
            }
        }
    }
}

const PANICKED: &str = "a thread of the shrinker panicked";
