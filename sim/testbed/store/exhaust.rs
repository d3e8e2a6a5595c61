//! Tries every fault at every call of a workload, and then at every call of the recovery.
//!
//! Unsynced changes only accumulate between two syncs. So the images of a crash just before a sync,
//! or after a step, include those of every crash since the previous sync.

use std::ops::ControlFlow::{self, Break, Continue};

use super::images;
use super::report::{Failure, Operation, Report};
use super::scenario::{Action, Scenario, Step, TORN_SECTORS, VALUE_BYTES_MIN};
use super::testbed::Testbed;
use crate::files::call::CallKind;
use crate::files::event::Event;
use crate::files::fault::{Aim, Fault, FaultKind};

/// The extent of [`Testbed::exhaust`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct ExhaustLimits {
    /// The most faults in a row. Each but the first strikes the recovery from the previous one.
    pub depth: u8,
    /// The most disk images of one crash. A crash with more gets a sample of this size.
    pub images: u64,
}

/// The result of [`Testbed::exhaust`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Exhausted {
    /// The first run that failed.
    pub failed: Option<(Scenario, Failure)>,
    /// Number of runs.
    pub runs: u64,
    /// Number of crash points of which only some images were tried.
    pub sampled_points: u64,
    /// The depth up to which the search has finished.
    pub depth: u8,
}

struct Search<'a> {
    testbed: &'a Testbed,
    limits: ExhaustLimits,
    is_over: &'a dyn Fn() -> bool,
    /// The step that follows the last recovery, and shows that the store still works.
    last_step: Step,
    result: Exhausted,
}

impl Default for ExhaustLimits {
    fn default() -> Self {
        Self { depth: 2, images: 32 }
    }
}

impl Testbed {
    /// Takes the operations of `scenario` without its faults, and injects each fault at each call.
    /// It stops at the first failure, or once `is_over` returns true.
    pub fn exhaust(
        &self,
        scenario: &Scenario,
        limits: ExhaustLimits,
        is_over: &dyn Fn() -> bool,
    ) -> Exhausted {
        let key = scenario.keys().first().copied().unwrap_or("k0").to_owned();
        let last_step = Step::last_commit([(key, Some(VALUE_BYTES_MIN))].into(), &self.profile.faults);
        let mut search = Search { testbed: self, limits, is_over, last_step, result: Exhausted::default() };
        // All short sequences of faults come first, because they are far fewer.
        for depth in 1..=limits.depth {
            if search.attack_workload(scenario, depth).is_break() {
                break;
            }
            search.result.depth = depth;
        }
        search.result
    }
}

impl Search<'_> {
    fn attack_workload(&mut self, scenario: &Scenario, depth: u8) -> ControlFlow<()> {
        let mut prefix = Scenario { steps: Vec::new(), ..scenario.clone() };
        // A run without faults spells out the openings and closings that the steps imply.
        let steps = scenario.steps.iter().map(|step| step.action.clone().into()).collect();
        let report = self.run(&Scenario { steps, ..prefix.clone() })?;
        for operation in report.operations {
            prefix.steps.push(operation.action.into());
            self.attack_last_step(&prefix, depth)?;
        }
        Continue(())
    }

    /// Tries each fault in the last step of `prefix`, followed by `depth - 1` faults in recoveries.
    fn attack_last_step(&mut self, prefix: &Scenario, depth: u8) -> ControlFlow<()> {
        let Some(operation) = self.run_prefix(prefix)? else { return Continue(()) };
        let mut follows_change = false;
        for (number, event) in (1..).zip(&operation.events) {
            let Event::Call { kind: call, .. } = *event else { unreachable!("the step has no fault yet") };
            for kind in &self.testbed.profile.faults {
                let fault = Fault::new(*kind, Aim::Call(number));
                match kind {
                    FaultKind::Crash if matches!(call, CallKind::Sync | CallKind::SyncDir) => {
                        self.crash(prefix, fault.aim, depth)?
                    }
                    FaultKind::Crash | FaultKind::Kill if !follows_change => {}
                    FaultKind::Enospc if !call.needs_space() => {}
                    _ => self.inject(prefix, fault, depth)?,
                }
            }
            follows_change = call.is_change();
        }
        for kind in &self.testbed.profile.faults {
            match kind {
                FaultKind::Crash => self.crash(prefix, Aim::End, depth)?,
                FaultKind::Kill => self.inject(prefix, Fault::new(*kind, Aim::End), depth)?,
                FaultKind::Eio | FaultKind::Enospc => {}
            }
        }
        Continue(())
    }

    fn crash(&mut self, prefix: &Scenario, aim: Aim, depth: u8) -> ControlFlow<()> {
        let operation = self.run_prefix(&with_fault(prefix, Fault::new(FaultKind::Crash, aim)))?;
        let Some(damage) = operation.as_ref().and_then(Operation::damage) else { return Continue(()) };
        let count = images::count(damage);
        let is_sampled = count > self.limits.images;
        // The seed chooses the byte at which a sector tears. Outer points were counted in earlier passes.
        if depth == 1 && (is_sampled || (count > 1 && prefix.has(TORN_SECTORS))) {
            self.result.sampled_points += 1;
        }
        for number in 0..count.min(self.limits.images) {
            let losses = if is_sampled {
                images::sampled(damage, prefix.seed, number)
            } else {
                images::numbered(damage, number)
            };
            self.inject(prefix, Fault { kind: FaultKind::Crash, aim, losses }, depth)?;
        }
        Continue(())
    }

    fn inject(&mut self, prefix: &Scenario, fault: Fault, depth: u8) -> ControlFlow<()> {
        let mut scenario = with_fault(prefix, fault);
        scenario.steps.push(Action::Open.into());
        if depth > 1 {
            return self.attack_last_step(&scenario, depth - 1);
        }
        self.run_prefix(&scenario)?;
        Continue(())
    }

    /// Returns the last operation of `prefix`, unless an ignored invariant ends the run before it.
    fn run_prefix(&mut self, prefix: &Scenario) -> ControlFlow<(), Option<Operation>> {
        let mut scenario = prefix.clone();
        scenario.steps.push(self.last_step.clone());
        Continue(self.run(&scenario)?.operation(prefix.steps.len() - 1).cloned())
    }

    fn run(&mut self, scenario: &Scenario) -> ControlFlow<(), Report> {
        if (self.is_over)() {
            return Break(());
        }
        self.result.runs += 1;
        let report = self.testbed.run(scenario);
        let Some(failure) = report.failure else { return Continue(report) };
        self.result.failed = Some((scenario.clone(), failure));
        Break(())
    }
}

fn with_fault(prefix: &Scenario, fault: Fault) -> Scenario {
    let mut scenario = prefix.clone();
    scenario.steps.last_mut().expect("a prefix has a step").fault = Some(fault);
    scenario
}
