//! Runs lists of candidates on a pool of threads, to find the first that fails like the original.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;

/// Runs a plan and returns its failure. It may stop early once the function returns true.
pub type Runner<'a, P, F> = Box<dyn FnMut(&P, &dyn Fn() -> bool) -> Option<F> + 'a>;

/// The result of trying a list of candidates.
pub(super) struct Trial<F> {
    /// Number of runs.
    pub(super) tried: u64,
    /// The index and the failure of the first candidate that fails alike.
    pub(super) found: Option<(usize, F)>,
}

/// The pool. Its threads outlive one list, so that their runners can keep saved worlds.
pub(super) struct Pool<P, F> {
    workers: Vec<Worker<P, F>>,
}

/// The channels to and from one thread.
struct Worker<P, F> {
    batches: mpsc::Sender<Arc<Batch<P, F>>>,
    trials: mpsc::Receiver<Trial<F>>,
}

struct Batch<P, F> {
    candidates: Vec<P>,
    failure: F,
    next: AtomicUsize,
    /// The lowest index that is known to fail.
    lowest: AtomicUsize,
}

/// Calls `search` with a pool of `jobs` threads, which run nothing once `is_over` returns true.
pub(super) fn with_pool<'a, P: Send + Sync, F: Send + Sync, T>(
    jobs: usize,
    new_runner: &(dyn Fn() -> Runner<'a, P, F> + Sync),
    is_like: fn(&F, &F) -> bool,
    is_over: &(dyn Fn() -> bool + Sync),
    search: impl FnOnce(Pool<P, F>) -> T,
) -> T {
    thread::scope(|scope| {
        let mut workers = Vec::new();
        for _ in 0..jobs.max(1) {
            let (batches, batches_rx) = mpsc::channel::<Arc<Batch<P, F>>>();
            let (trials_tx, trials) = mpsc::channel();
            super::parallel::spawn(scope, move || {
                let mut runner = new_runner();
                for batch in batches_rx {
                    // The receiver is gone only if the search has panicked.
                    if trials_tx.send(batch.work(&mut runner, is_like, is_over)).is_err() {
                        return;
                    }
                }
            });
            workers.push(Worker { batches, trials });
        }
        search(Pool { workers })
    })
}

impl<P, F: Clone> Pool<P, F> {
    /// Runs candidates until the first one that fails like `failure` is known.
    pub(super) fn first_that_fails(&self, candidates: Vec<P>, failure: &F) -> Trial<F> {
        let workers = &self.workers[..self.workers.len().min(candidates.len())];
        let batch = Arc::new(Batch {
            candidates,
            failure: failure.clone(),
            next: 0.into(),
            lowest: usize::MAX.into(),
        });
        for worker in workers {
            worker.batches.send(Arc::clone(&batch)).expect(PANICKED);
        }
        let trials: Vec<_> = workers.iter().map(|worker| worker.trials.recv().expect(PANICKED)).collect();
        Trial {
            tried: trials.iter().map(|trial| trial.tried).sum(),
            found: trials.into_iter().filter_map(|trial| trial.found).min_by_key(|(index, _)| *index),
        }
    }
}

impl<P, F> Batch<P, F> {
    fn work(
        &self,
        runner: &mut Runner<'_, P, F>,
        is_like: fn(&F, &F) -> bool,
        is_over: &dyn Fn() -> bool,
    ) -> Trial<F> {
        let mut tried = 0;
        loop {
            let index = self.next.fetch_add(1, Ordering::Relaxed);
            let is_useless = || self.lowest.load(Ordering::Relaxed) < index || is_over();
            let Some(candidate) = self.candidates.get(index).filter(|_| !is_useless()) else {
                return Trial { tried, found: None };
            };
            tried += 1;
            if let Some(failure) =
                runner(candidate, &is_useless).filter(|other| is_like(other, &self.failure))
            {
                self.lowest.fetch_min(index, Ordering::Relaxed);
                // Indexes only increase, so this thread cannot find an earlier candidate.
                return Trial { tried, found: Some((index, failure)) };
            }
        }
    }
}

const PANICKED: &str = "a thread of the shrinker panicked";
