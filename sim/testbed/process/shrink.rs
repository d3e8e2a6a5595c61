//! Shrinks a failing scenario by delta debugging (Zeller and Hildebrandt, 2002).
//!
//! ```text
//! cut the end -> drop faults, requests, nodes and settings -> weaken faults -> start earlier
//!   -> repeat; once nothing changes, try each removal again under other seeds
//! ```
//!
//! A removal changes the delays of the messages that depend on it, and so can hide a failure that
//! does not need the removed part. Other seeds give the timing more chances.

use std::ops::Range;

use super::scenario::{Action, Fault, Scenario};
use super::verdict::Failure;
use crate::time::MILLISECOND;

/// The result of shrinking.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Shrunk {
    /// The smallest failing scenario that was found.
    pub scenario: Scenario,
    /// Its failure, which is like the original one.
    pub failure: Failure,
    /// Number of runs.
    pub tried: u64,
    /// False if the search was stopped before all reductions were tried.
    pub finished: bool,
}

pub(super) struct Shrinker<'a> {
    pub(super) run: &'a dyn Fn(&Scenario) -> Option<Failure>,
    pub(super) is_stopped: &'a dyn Fn() -> bool,
    /// The cluster sizes that the guest supports.
    pub(super) sizes: &'a [u64],
    pub(super) best: Shrunk,
}

/// A list of a scenario: its length, and a function that removes a range of it.
type List = (fn(&Scenario) -> usize, fn(&mut Scenario, Range<usize>));

const FAULTS: List = (Scenario::faults, |scenario, range| drop(scenario.faults.drain(range)));
const REQUESTS: List = (Scenario::requests, |scenario, range| drop(scenario.requests.drain(range)));
const OPTIONS: List =
    (|scenario| scenario.options.len(), |scenario, range| drop(scenario.options.drain(range)));

impl Shrinker<'_> {
    pub(super) fn shrink(mut self) -> Shrunk {
        for seeds in [0, 4, SEEDS_MAX] {
            while self.round(seeds) {}
        }
        Shrunk { finished: !(self.is_stopped)(), ..self.best }
    }

    /// Tries every reduction, also under `seeds` other seeds. Returns true if any succeeded.
    fn round(&mut self, seeds: u64) -> bool {
        let before = self.best.scenario.clone();
        self.cut_the_end();
        [FAULTS, REQUESTS, OPTIONS].into_iter().for_each(|list| self.drop_from(list, seeds));
        self.drop_nodes(seeds);
        self.attempt(seeds, |scenario| scenario.net.loss_ppm = 0);
        self.attempt(seeds, |scenario| scenario.net.duplicate_ppm = 0);
        self.attempt(seeds, |scenario| scenario.drift_ppm = 0);
        for index in 0..self.best.scenario.faults() {
            for weaken in WEAKENINGS {
                while self.attempt(0, |scenario| weaken(&mut scenario.faults[index])) {}
            }
        }
        while self.attempt(seeds, start_earlier) {}
        self.best.scenario != before
    }

    fn cut_the_end(&mut self) {
        let end_at = |scenario: &mut Scenario, ns: u64| {
            scenario.length_ns = scenario.length_ns.min((ns + 1).next_multiple_of(MILLISECOND));
            scenario.faults.retain(|fault| fault.at_ns <= ns);
            scenario.requests.retain(|request| request.at_ns <= ns);
        };
        let failed_ns = self.best.failure.at_ns();
        self.attempt(0, |scenario| end_at(scenario, failed_ns));
        // A failure in the healing phase may need only the start of the last fault.
        if failed_ns >= self.best.scenario.length_ns {
            self.attempt(0, |scenario| end_at(scenario, starts(scenario).max().unwrap_or(0)));
        }
    }

    /// Removes ever smaller slices of a list, from its end.
    fn drop_from(&mut self, (length, remove): List, seeds: u64) {
        let mut slice = length(&self.best.scenario);
        while slice > 0 {
            let mut end = length(&self.best.scenario);
            while end > 0 {
                let start = end.saturating_sub(slice);
                self.attempt(seeds, |scenario| remove(scenario, start..end));
                end = start;
            }
            slice /= 2;
        }
    }

    /// Tries the next smaller cluster size, without each run of consecutive nodes.
    fn drop_nodes(&mut self, seeds: u64) {
        let nodes = self.best.scenario.nodes;
        let Some(size) = self.sizes.iter().copied().filter(|size| *size < nodes).max() else { return };
        for first in 0..nodes {
            let mut kept: Vec<u64> = (first..first + size).map(|index| index % nodes + 1).collect();
            kept.sort();
            if self.attempt(seeds, |scenario| keep_nodes(scenario, &kept)) {
                return;
            }
        }
    }

    /// Adopts the edited scenario if it fails alike, under its own seed or one of `seeds` others.
    fn attempt(&mut self, seeds: u64, edit: impl FnOnce(&mut Scenario)) -> bool {
        if (self.is_stopped)() {
            return false;
        }
        let mut candidate = self.best.scenario.clone();
        edit(&mut candidate);
        if candidate == self.best.scenario {
            return false;
        }
        for _ in (0..=seeds).take_while(|_| !(self.is_stopped)()) {
            self.best.tried += 1;
            if let Some(failure) =
                (self.run)(&candidate).filter(|failure| failure.is_like(&self.best.failure))
            {
                (self.best.scenario, self.best.failure) = (candidate, failure);
                return true;
            }
            candidate.seed = candidate.seed.wrapping_add(1);
        }
        false
    }
}

/// Edits that make a fault weaker, or leave it as it is.
const WEAKENINGS: [fn(&mut Fault); 4] = [
    |fault| fault.lasts_ns = fault.lasts_ns.min((fault.lasts_ns / 2).next_multiple_of(MILLISECOND).max(1)),
    |fault| {
        if let Action::Repeat { count, .. } = &mut fault.action {
            *count = count.div_ceil(2);
        }
    },
    |fault| {
        if let Action::Repeat { count: count @ 2.., .. } = &mut fault.action {
            *count -= 1;
        }
    },
    |fault| {
        if !fault.action.is_on_link() && fault.nodes.len() > 1 {
            fault.nodes.pop();
        }
    },
];

fn starts(scenario: &Scenario) -> impl Iterator<Item = u64> {
    let faults = scenario.faults.iter().map(|fault| fault.at_ns);
    faults.chain(scenario.requests.iter().map(|request| request.at_ns))
}

/// Halves the time before the first fault or request.
fn start_earlier(scenario: &mut Scenario) {
    let by_ns = starts(scenario).min().unwrap_or(0) / 2 / (10 * MILLISECOND) * (10 * MILLISECOND);
    scenario.length_ns -= by_ns;
    scenario.requests.iter_mut().for_each(|request| request.at_ns -= by_ns);
    for fault in &mut scenario.faults {
        fault.at_ns -= by_ns;
        if let Action::Repeat { sent_ns, .. } = &mut fault.action {
            *sent_ns = sent_ns.saturating_sub(by_ns);
        }
    }
}

/// Renumbers the `kept` nodes from 1. Requests to the other nodes move to one of them.
fn keep_nodes(scenario: &mut Scenario, kept: &[u64]) {
    let renamed = |node: &u64| kept.iter().position(|other| other == node).map(|index| index as u64 + 1);
    scenario.nodes = kept.len() as u64;
    for request in &mut scenario.requests {
        request.node = renamed(&request.node).unwrap_or(request.node % scenario.nodes + 1);
    }
    scenario.faults.retain_mut(|fault| {
        fault.nodes = fault.nodes.iter().filter_map(renamed).collect();
        fault.nodes.len() > usize::from(fault.action.is_on_link())
    });
}

/// The most other seeds under which a reduction is tried.
const SEEDS_MAX: u64 = 32;
