//! Spreads numbered runs over threads.

use std::panic::resume_unwind;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::{self, Scope, ScopedJoinHandle};

/// Prepares a thread with at least the stack of a main thread, on which a replay runs.
pub(crate) fn builder() -> thread::Builder {
    let asked = std::env::var("RUST_MIN_STACK").ok().and_then(|bytes| bytes.parse().ok());
    thread::Builder::new().stack_size(STACK_BYTES_MIN.max(asked.unwrap_or(0)))
}

/// Starts a thread from [`builder`].
pub(crate) fn spawn<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> ScopedJoinHandle<'scope, T> {
    builder().spawn_scoped(scope, work).expect("cannot start a thread; lower --jobs")
}

/// Calls `run` with each index below `count`, and returns the results in that order. Each thread
/// first makes a state of its own with `prepare`. No run starts after `is_enough` accepts a result.
pub(super) fn map<S, R: Send, E: Send>(
    count: u64,
    jobs: usize,
    prepare: &(dyn Fn() -> Result<S, E> + Sync),
    run: &(dyn Fn(&mut S, u64) -> R + Sync),
    is_enough: &(dyn Fn(&R) -> bool + Sync),
) -> Result<Vec<R>, E> {
    let next = AtomicU64::new(0);
    let work = || {
        let mut state = prepare()?;
        let mut results = Vec::new();
        loop {
            let index = next.fetch_add(1, Ordering::Relaxed);
            if index >= count {
                return Ok(results);
            }
            let result = run(&mut state, index);
            if is_enough(&result) {
                next.store(count, Ordering::Relaxed);
            }
            results.push((index, result));
        }
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..count.min(jobs as u64).max(1)).map(|_| spawn(scope, work)).collect();
        let mut results = Vec::new();
        for worker in workers {
            results.extend(worker.join().unwrap_or_else(|panic| resume_unwind(panic))?);
        }
        results.sort_by_key(|(index, _)| *index);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    })
}

const STACK_BYTES_MIN: usize = 8 << 20;
