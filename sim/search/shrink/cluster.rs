//! Chronon's cluster as a subject of the testbed: the order of its reductions.

use chronon_core::collections::sorted::Order as _;
use chronon_testbed::search::shrink::{self, Shrinker, Subject};

use super::{candidates, weaken};
use crate::config::Setup;
use crate::run::{Cause, Report};
use crate::time::WorldTime;

/// Runs a candidate on one thread. It may stop early once the function returns true.
pub(crate) type Runner<'a> = Box<dyn FnMut(&Setup, &dyn Fn() -> bool) -> Report + 'a>;

/// A simulated cluster of any application.
pub(crate) struct Cluster<'a> {
    pub new_runner: &'a (dyn Fn() -> Runner<'a> + Sync),
    pub goal: Goal<'a>,
}

/// The failure that the candidates must keep.
#[derive(Clone, Copy)]
pub(crate) struct Goal<'a> {
    /// May turn the report of a finished run into a failure, as a scenario's expectations do.
    pub judge: &'a (dyn Fn(Report) -> Report + Sync),
    pub scope: Scope,
}

impl Goal<'static> {
    /// The goal for a failure that a run reports by itself.
    pub(crate) const OWN_FAILURE: Self = Self { judge: &|report| report, scope: Scope::Everything };
}

/// The parts of a run that may be reduced.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Scope {
    Everything,
    /// For a run that did too little, as a shorter or emptier one would for another reason.
    Faults,
}

impl Subject for Cluster<'_> {
    type Plan = Setup;
    type Failure = (Cause, WorldTime);

    const KEEPS_REJECTED: bool = true;

    fn runner(&self) -> shrink::Runner<'_, Setup, Self::Failure> {
        let mut runner = (self.new_runner)();
        Box::new(move |config, is_abandoned| {
            let report = runner(config, is_abandoned);
            // A run that was cut short misses minimums that the whole run may meet.
            let report = if is_abandoned() { report } else { (self.goal.judge)(report) };
            Some((report.cause?, report.simulated))
        })
    }

    fn is_like((cause, _): &Self::Failure, (other, _): &Self::Failure) -> bool {
        cause.is_like(other)
    }

    fn reduce(&self, shrinker: &mut Shrinker<'_, Self>) {
        shrinker.repeat(round);
    }

    fn admits(&self, config: &Setup, candidate: &Setup) -> bool {
        let is_in_scope = match self.goal.scope {
            Scope::Everything => true,
            Scope::Faults => candidate.with_faults(|_| false) == config.with_faults(|_| false),
        };
        // Invalid membership changes never complete, which looks like any other stall.
        is_in_scope && candidate.check_changes().is_ok()
    }

    fn seed_mut(config: &mut Setup) -> &mut u64 {
        &mut config.seed
    }
}

/// Tries every kind of reduction once.
fn round(shrinker: &mut Shrinker<'_, Cluster<'_>>) {
    let faults_before = shrinker.plan().plan.len();
    cut_the_end(shrinker);
    shrinker.attempt(|config| config.plan.clear());
    shrinker.sweep(candidates::fewer_groups);
    shrinker.sweep(candidates::fewer_clients);
    shrinker.sweep(candidates::fewer_changes);
    shrinker.sweep(candidates::fewer_nodes);
    cut_the_end(shrinker);
    shrinker.drop_slices(&|config| config.plan.len(), &|config, range| {
        let later = config.plan.len() - range.end;
        let slice: Vec<usize> = latest_first(config).skip(later).take(range.len()).collect();
        *config = config.with_faults(|place| !slice.contains(&place));
    });
    cut_the_end(shrinker);
    shrinker.sweep(|config| candidates::resets(config).into_iter().map(|reset| reset(config)).collect());
    // The other reductions multiply the candidates by the number of faults, so they wait until no
    // fault can be dropped.
    if shrinker.plan().plan.len() < faults_before {
        return;
    }
    shrinker.sweep(|config| latest_first(config).flat_map(|place| weaken::weaker(config, place)).collect());
    shrinker.sweep(candidates::fewer_calls);
    shrinker.adopt_first(candidates::fewer_requests(shrinker.plan()));
    shrinker.sweep(candidates::earlier);
}

fn cut_the_end(shrinker: &mut Shrinker<'_, Cluster<'_>>) {
    let (_, failed_at) = *shrinker.failure();
    shrinker.adopt_first(candidates::ends_at(shrinker.plan(), failed_at));
}

/// Returns the indexes of the faults, from the one that starts last to the one that starts first.
fn latest_first(config: &Setup) -> impl Iterator<Item = usize> + use<> {
    let mut indexes: Vec<usize> = config.listed_faults().map(|(index, _)| index).collect();
    indexes.order_by_key(|index| config.plan[*index].at);
    indexes.into_iter().rev()
}
