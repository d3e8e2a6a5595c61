//! The reductions of a store's scenario: fewer steps, faults and writes, smaller values, plainer losses.

use super::report::{Failure, Operation, Position};
use super::scenario::{Action, Scenario, Step, VALUE_BYTES_MIN};
use super::testbed::Testbed;
use crate::files::fault::{Aim, Fault, Loss};
use crate::search::shrink::{Runner, Shrinker, Subject};

impl Subject for Testbed {
    type Plan = Scenario;
    type Failure = Failure;

    fn runner(&self) -> Runner<'_, Scenario, Failure> {
        Box::new(|scenario, _| (self.run_once)(scenario).failure)
    }

    fn is_like(failure: &Failure, other: &Failure) -> bool {
        failure.is_like(other)
    }

    fn reduce(&self, shrinker: &mut Shrinker<'_, Self>) {
        if let Position::Before(step) | Position::Step(step) = shrinker.failure().position {
            shrinker.attempt(|scenario| scenario.steps.truncate(step));
        }
        shrinker.repeat(|shrinker| {
            shrinker.drop_from(
                |scenario| scenario.steps.len(),
                |scenario, range| drop(scenario.steps.drain(range)),
            );
            for option in shrinker.plan().options.clone() {
                if !self.forced.contains_key(&option) {
                    shrinker.attempt(|scenario| scenario.options.retain(|name| *name != option));
                }
            }
            for index in 0..shrinker.plan().steps.len() {
                sweep_step(shrinker, index, plainer_faults);
                sweep_step(shrinker, index, smaller_commits);
            }
            // A step may serve only to carry its fault.
            for index in (1..shrinker.plan().steps.len()).rev() {
                shrinker
                    .attempt(|scenario| scenario.steps[index - 1].fault = scenario.steps.remove(index).fault);
            }
        });
        // Any other edit would renumber the changes, so this comes last.
        for index in 0..shrinker.plan().steps.len() {
            self.number_losses(shrinker, index);
        }
    }

    fn seed_mut(scenario: &mut Scenario) -> &mut u64 {
        &mut scenario.seed
    }
}

impl Testbed {
    /// Replaces the random losses of a step's crash with the few changes that must be lost.
    fn number_losses(&self, shrinker: &mut Shrinker<'_, Self>, index: usize) {
        let Some(fault) = shrinker.plan().steps[index].fault.clone() else { return };
        if fault.losses.iter().all(|loss| Loss::PLAIN.contains(loss)) {
            return;
        }
        let report = (self.run_once)(shrinker.plan());
        let Some(damage) = report.operation(index).and_then(Operation::damage) else { return };
        let lose = |scenario: &mut Scenario, numbers: &[usize]| {
            scenario.steps[index].fault = Some(Fault { losses: Loss::of_numbers(numbers), ..fault.clone() });
        };
        let lost = |scenario: &Scenario| {
            let mut numbers = Vec::new();
            for loss in scenario.steps[index].fault.iter().flat_map(|fault| &fault.losses) {
                if let Loss::Numbers(range) = loss {
                    numbers.extend(range.clone());
                }
            }
            numbers
        };
        let numbers = damage.lost();
        if fault.losses == Loss::of_numbers(&numbers) || shrinker.attempt(|scenario| lose(scenario, &numbers))
        {
            shrinker.drop_slices(&|scenario| lost(scenario).len(), &|scenario, range| {
                let mut numbers = lost(scenario);
                numbers.drain(range);
                lose(scenario, &numbers);
            });
        }
    }
}

/// Replaces one step with each of its variants in turn. Only one scenario is built at a time.
fn sweep_step(shrinker: &mut Shrinker<'_, Testbed>, index: usize, variants: fn(&Step) -> Vec<Step>) {
    let mut next = 0;
    loop {
        let base = shrinker.plan().clone();
        let candidates = variants(&base.steps[index]).into_iter().skip(next).map(|step| {
            let mut scenario = base.clone();
            scenario.steps[index] = step;
            scenario
        });
        let Some(rejected_count) = shrinker.adopt_first(candidates) else { return };
        next += rejected_count;
    }
}

fn plainer_faults(step: &Step) -> Vec<Step> {
    let Some(fault) = &step.fault else { return Vec::new() };
    let mut faults = vec![None];
    if fault.kind.ends_process() {
        faults.push(Some(Fault { aim: Aim::End, ..fault.clone() }));
    }
    if !fault.losses.is_empty() {
        faults.push(Some(Fault::new(fault.kind, fault.aim)));
        for loss in Loss::PLAIN.into_iter().take_while(|loss| fault.losses != [loss.clone()]) {
            faults.push(Some(Fault { losses: vec![loss], ..fault.clone() }));
        }
    }
    let mut steps: Vec<Step> = faults.into_iter().map(|fault| Step { fault, ..step.clone() }).collect();
    // A fault may matter only because the store is reopened after it.
    steps.insert(1, Action::Close.into());
    steps
}

fn smaller_commits(step: &Step) -> Vec<Step> {
    let Action::Commit(transaction) = &step.action else { return Vec::new() };
    let mut transactions = Vec::new();
    for (key, size) in transaction {
        let mut fewer = transaction.clone();
        fewer.remove(key);
        transactions.push(fewer);
        let Some(size) = *size else { continue };
        for smaller_size in [VALUE_BYTES_MIN, VALUE_BYTES_MIN.max(size.next_power_of_two() / 2)] {
            let mut smaller = transaction.clone();
            smaller.insert(key.clone(), Some(smaller_size));
            transactions.push(smaller);
        }
    }
    transactions.into_iter().map(|smaller| Step { action: Action::Commit(smaller), ..step.clone() }).collect()
}
