//! Spreads numbered tasks over threads, and reports their results in order while the rest still run.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use chronon_core::collections::sorted::SortedMap;

/// Calls `run` with each place below `count` on `jobs` threads, and passes the results to `tell` in the order of
/// their places. `run` also gets the number of its thread. After `tell` fails, each thread ends with its current task.
pub(crate) fn in_order<R: Send, E>(
    count: usize,
    jobs: usize,
    run: &(dyn Fn(usize, usize) -> R + Sync),
    tell: &mut dyn FnMut(usize, R) -> Result<(), E>,
) -> Result<(), E> {
    let next = &AtomicUsize::new(0);
    let (sender, finished) = mpsc::channel();
    thread::scope(|scope| {
        for job in 0..jobs.min(count) {
            let sender = sender.clone();
            scope.spawn(move || {
                loop {
                    let place = next.fetch_add(1, Ordering::Relaxed);
                    if place >= count || sender.send((place, run(place, job))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        let mut early = SortedMap::new();
        let mut due = 0;
        for (place, result) in finished {
            early.insert(place, result);
            while let Some(result) = early.remove(&due) {
                tell(due, result)?;
                due += 1;
            }
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::in_order;

    #[test]
    fn results_keep_their_order_until_the_first_failure() {
        // The first task ends only after the other thread has finished the second.
        let meeting = Barrier::new(2);
        let run = |place: usize, _| {
            if matches!(place, 0 | 2) {
                meeting.wait();
            }
            10 * place
        };
        let mut told = Vec::new();
        let outcome = in_order(6, 2, &run, &mut |place, result| {
            told.push(result);
            if place == 3 { Err("enough") } else { Ok(()) }
        });
        assert_eq!(outcome, Err("enough"));
        assert_eq!(told, [0, 10, 20, 30]);
    }
}
