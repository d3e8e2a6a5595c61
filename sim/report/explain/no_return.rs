//! Finds the point of no return: the last step of a failing run from which some fork still passes.
//!
//! ```text
//! 0 ---- some fork passes ----*---- all forks fail ---- FAILED
//!                             '- the decisive event
//! ```
//!
//! The forks get no new faults. The search bisects the steps, so a run of 50,000 steps needs about
//! 16 probes. If passing and failing steps alternate, it finds one of several boundaries.

use std::fmt;
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;

use crate::config::{Ahead, Setup};
use crate::run::{Report, Simulation};
use crate::time::WorldTime;
use crate::workload::Workload;
use crate::world::World;

/// The point after which a failure was unavoidable.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NoReturn {
    /// Every fork that was tried fails, even from the start and without faults.
    Always,
    /// Some fork from `step` passes, and no fork that was tried from the next step does.
    After {
        /// Number of node steps before the decisive event.
        step: u64,
        /// The time at which the decisive event ended.
        at: WorldTime,
        /// The trace of the decisive event.
        event: String,
    },
    /// The search timed out. The point lies between these steps.
    Between(u64, u64),
}

impl fmt::Display for NoReturn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Always => f.write_str("The failure is unavoidable: the run fails even without faults."),
            Self::After { step, event, .. } => {
                write!(
                    f,
                    "The point of no return is after step {step}. This event made the failure unavoidable:\n{event}"
                )
            }
            Self::Between(open, closed) => {
                write!(
                    f,
                    "The point of no return lies between steps {open} and {closed}; the search timed out."
                )
            }
        }
    }
}

/// Bisects the steps of the failed run in `report`, for at most `time`.
pub(super) fn find<A, W>(
    simulation: &Simulation<A, W>,
    config: &Setup,
    report: &Report,
    jobs: usize,
    time: Duration,
) -> NoReturn
where
    A: ChrApplication,
    W: Workload<A>,
    Simulation<A, W>: Sync,
{
    let until = Instant::now() + time;
    let escapes = |step: u64| {
        let has_escaped = |report: &Report| report.cause.is_none();
        let futures = simulation.execute_forks(config, (step, FUTURES), Ahead::Nothing, jobs, &has_escaped);
        futures.is_ok_and(|reports| reports.iter().any(has_escaped))
    };
    if !escapes(0) {
        return NoReturn::Always;
    }
    // Invariant: some fork from `open` passes, and none from `closed` does.
    let mut open = 0;
    let mut closed = report.steps;
    while open + 1 < closed {
        if Instant::now() >= until {
            return NoReturn::Between(open, closed);
        }
        let middle = open + (closed - open) / 2;
        if escapes(middle) { open = middle } else { closed = middle }
    }
    let (at, event) = between(simulation, config, [open, closed]);
    NoReturn::After { step: open, at, event: super::shortened(&event) }
}

/// Returns the time of step `until`, and the trace from the end of step `after` up to it.
fn between<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    config: &Setup,
    [after, until]: [u64; 2],
) -> (WorldTime, String) {
    let Ok(mut world) = simulation.begin(config.clone(), Vec::new(), false) else {
        return (WorldTime::ZERO, String::new());
    };
    let goes_on = |step| move |world: &World<A, W>| world.steps() < step || !world.is_between_moments();
    world.run_while(Instant::now(), &mut None, goes_on(after));
    world.keep_lines();
    let mut lines = Vec::new();
    let mut keep = |line: &str| lines.push(line.to_owned());
    // The very last step may be the one that fails.
    world.run_while(Instant::now(), &mut Some(&mut keep), goes_on(until));
    (world.now(), lines.join("\n"))
}

/// Number of forks that must fail before a step counts as past the point of no return.
const FUTURES: u64 = 12;
