//! Forks: different continuations of a run from one step. Each branch makes new random draws.

use std::collections::BTreeMap;

use super::parallel;
use super::swarm::{Failed, RunRecord};
use crate::exit::{CauseKey, gravest};
use crate::terminal::print;
use crate::units::plural;

/// Runs branches 1 to `count` on `jobs` threads, and returns their results in order. Stops early once
/// `is_enough` accepts a result.
///
/// A world need not be `Send`, so each thread calls `reach` to get to the fork point. `branch`
/// continues from a copy of that moment, or else replays the steps before it.
pub fn run_branches<M, R: Send, E: Send>(
    count: u64,
    jobs: usize,
    reach: &(dyn Fn() -> Result<M, E> + Sync),
    branch: &(dyn Fn(&M, u64) -> R + Sync),
    is_enough: &(dyn Fn(&R) -> bool + Sync),
) -> Result<Vec<R>, E> {
    parallel::map(count, jobs, reach, &|moment, index| branch(moment, index + 1), is_enough)
}

/// Prints the number of failed forks and the first fork of each cause. Returns the exit status.
pub fn print_forks(name: &str, step: u64, records: &[impl RunRecord], json: bool) -> u8 {
    let mut causes: BTreeMap<CauseKey, Vec<Failed>> = BTreeMap::new();
    for failed in records.iter().filter_map(RunRecord::failed) {
        causes.entry(failed.key.clone()).or_default().push(failed);
    }
    if json {
        for record in records {
            println!("{}", record.json_line());
        }
    } else {
        let failed: usize = causes.values().map(Vec::len).sum();
        println!("{name}, from step {step} on: {}, {failed} fail", plural(records.len(), "fork"));
        for (key, failures) in &causes {
            print::verdicts(&format!("FAILED {} x {} (exit {})", failures.len(), key.title(), key.exit));
            println!("  {}\n  replay: {}", failures[0].cause, failures[0].replay);
        }
    }
    gravest(causes.keys().map(|key| key.exit))
}
