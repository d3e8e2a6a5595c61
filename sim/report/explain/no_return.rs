//! The point of no return: the last moment of a failing run from which some future still escapes.
//!
//! ```text
//!  0 ------- escapes ------*---- none does ---- FAILED
//!            `-> held      |`-> FAILED
//!                          the event that closed the door
//! ```
//!
//! A future escapes when nothing more goes wrong from outside and all holds to the end. Its moments are halved, so it takes some
//! sixteen looks at a run of 50,000 steps; where they do not lie so neatly, one such event is found of several.

use std::fmt;
use std::time::{Duration, Instant};

use chronon_core::kernel::ChrApplication;

use crate::config::{Ahead, WorldConfig};
use crate::run::{Report, Simulation};
use crate::time::WorldTime;
use crate::workload::Workload;
use crate::world::World;

/// When a failure could be escaped no more.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NoReturn {
    /// It was lost from the beginning: whatever is drawn, it fails.
    Always,
    /// Some future escapes after so many steps of nodes, and none that was tried after the next one.
    After {
        /// The steps.
        step: u64,
        /// When the next one was over.
        at: WorldTime,
        /// The next one, as the trace shows it.
        event: String,
    },
    /// There was no time to find it: it lies between these steps.
    Between(u64, u64),
}

impl fmt::Display for NoReturn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Always => {
                f.write_str("There was no escape: without any fault it fails from the beginning on.")
            }
            Self::After { step, event, .. } => {
                write!(f, "The point of no return is after step {step}. What closed the door:\n{event}")
            }
            Self::Between(open, closed) => {
                write!(f, "The point of no return lies between steps {open} and {closed}; time was up.")
            }
        }
    }
}

/// Halves the steps of a run that failed as `report` says, for so long at most.
pub(super) fn find<A, W>(
    simulation: &Simulation<A, W>,
    config: &WorldConfig,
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
        let futures = simulation.futures(config, (step, FUTURES), Ahead::Nothing, jobs, &has_escaped);
        futures.is_ok_and(|reports| reports.iter().any(has_escaped))
    };
    if !escapes(0) {
        return NoReturn::Always;
    }
    // Some future escapes from the first, and none from the second.
    let (mut open, mut closed) = (0, report.steps);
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

/// What happens after the moment of one step up to that of another, as the trace shows it, and when that is.
fn between<A: ChrApplication, W: Workload<A>>(
    simulation: &Simulation<A, W>,
    config: &WorldConfig,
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
    // The run may fail by the very last step.
    world.run_while(Instant::now(), &mut Some(&mut keep), goes_on(until));
    (world.now(), lines.join("\n"))
}

/// Futures of a moment that are tried before it counts as lost.
const FUTURES: u64 = 12;
