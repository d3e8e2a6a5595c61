//! Tests one mutant on the runs that reach it, and sums the verdicts up to a score.
//!
//! | Outcome | Meaning |
//! |---|---|
//! | `found` | An invariant, an assertion or a scenario's expectation failed. |
//! | `limit` | A run exceeded its limit on memory or processor time. This counts as found. |
//! | `survived` | All runs passed. |
//! | `unreached` | No run reached a state in which the mutant makes a difference. |

use std::cmp::Reverse;
use std::fmt;

use chronon_core::collections::sorted::Order as _;
use serde::{Deserialize, Serialize};

use super::runner::{Baseline, Failure, Runner, Subject};
use super::sites::Site;
use crate::search::mutants::process::Ended;
use crate::units::plural;

/// The result for one mutant.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    pub name: String,
    pub change: String,
    /// False for a mutant that was asked for by name, which does not count for the score.
    pub drawn: bool,
    pub outcome: Outcome,
    /// Number of seeds and scenarios that reach the mutant.
    pub reached_by: usize,
    /// Number of those that ran with the mutant.
    pub runs: usize,
    /// Number of runs whose trace the mutant changed.
    pub traces_changed: usize,
    /// The run that found the mutant.
    pub found_by: Option<(Subject, Failure)>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    /// An invariant, an assertion or a scenario's expectation failed.
    Found,
    /// A run exceeded its limit on time, memory or steps, which counts as found.
    Limit,
    /// All runs with the mutant passed.
    Survived,
    /// No run came to a state in which the mutant makes a difference.
    Unreached,
}

/// The number of drawn mutants with each outcome.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize)]
pub(crate) struct Score {
    pub found: usize,
    pub limit: usize,
    pub survived: usize,
    pub unreached: usize,
}

impl Verdict {
    /// Runs the mutant with this `index` in the binary until a run fails, at most `runs_max` times.
    pub(super) fn of(
        runner: &Runner<'_>,
        (index, site): (usize, &Site),
        drawn: bool,
        baselines: &[Baseline],
        runs_max: usize,
    ) -> Result<Self, Ended> {
        let reaching = reaching(baselines, index);
        let mut verdict = Self {
            name: site.name.clone(),
            change: site.change.clone(),
            drawn,
            outcome: if reaching.is_empty() { Outcome::Unreached } else { Outcome::Survived },
            reached_by: reaching.len(),
            runs: 0,
            traces_changed: 0,
            found_by: None,
        };
        for baseline in reaching.into_iter().take(runs_max) {
            let (failure, trace_changed) = runner.mutated(baseline, &site.name)?;
            verdict.runs += 1;
            verdict.traces_changed += usize::from(trace_changed);
            if let Some(failure) = failure {
                verdict.outcome = if failure.is_limit { Outcome::Limit } else { Outcome::Found };
                verdict.found_by = Some((baseline.subject.clone(), failure));
                break;
            }
        }
        Ok(verdict)
    }
}

/// Returns the passing runs that reach a site, in the order in which to try them.
///
/// Three queues take turns: the shortest seeds, the scenarios with the most hits per step, and the
/// seeds with the most hits per step. The shortest seeds alone would have few nodes and few faults.
pub(super) fn reaching(baselines: &[Baseline], site: usize) -> Vec<&Baseline> {
    let digits =
        |run: &Baseline| run.reached.iter().find(|(index, _)| *index == site).map(|(_, digits)| *digits);
    let mut dense: Vec<&Baseline> =
        baselines.iter().filter(|run| run.failure.is_none() && digits(run).is_some()).collect();
    dense.sort_by_cached_key(|run| {
        Reverse((1_u128 << (64 + digits(run).unwrap_or(0).min(32))) / u128::from(run.steps + 1))
    });
    let (seeds, scenarios): (Vec<&Baseline>, Vec<&Baseline>) =
        dense.iter().partition(|run| matches!(run.subject, Subject::Seed(_)));
    let mut short = seeds.clone();
    short.order_by_key(|run| run.steps);
    let mut queues = [short, scenarios, seeds].map(Vec::into_iter);
    let mut order: Vec<&Baseline> = Vec::new();
    while order.len() < dense.len() {
        for queue in &mut queues {
            let next = queue.find(|run| order.iter().all(|taken| taken.subject != run.subject));
            order.extend(next);
        }
    }
    order
}

impl Score {
    pub(crate) fn add(&mut self, verdict: &Verdict) {
        let count = match verdict.outcome {
            Outcome::Found => &mut self.found,
            Outcome::Limit => &mut self.limit,
            Outcome::Survived => &mut self.survived,
            Outcome::Unreached => &mut self.unreached,
        };
        *count += usize::from(verdict.drawn);
    }

    pub(crate) fn total(&self) -> usize {
        self.found + self.limit + self.survived + self.unreached
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, change, runs, reached_by, traces_changed, .. } = self;
        match &self.found_by {
            Some((subject, failure)) => {
                write!(f, "found      {name}: {} in {subject}, run {runs}", failure.kind)
            }
            None if *reached_by == 0 => write!(f, "UNREACHED  {name}: {change}"),
            None => write!(
                f,
                "SURVIVED   {name}: {change}; {runs} of {} passed, {traces_changed} with another trace",
                plural(reached_by, "reaching run")
            ),
        }
    }
}

impl fmt::Display for Score {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { found, limit, survived, unreached } = self;
        write!(
            f,
            "found {} of {} ({limit} by a limit), {survived} survived, {unreached} never reached",
            found + limit,
            plural(self.total(), "drawn mutant")
        )
    }
}
