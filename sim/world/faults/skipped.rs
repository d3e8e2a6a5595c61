//! Records the faults that were skipped or altered instead of injected as planned.
//!
//! A seed draws its plan without regard to the fault budget, so skipped faults are normal there.
//! The author of a scenario must be told, or would believe that the cluster survived a fault that
//! never happened.

use std::fmt;
use std::sync::Arc;

use chronon_core::collections::sorted::SortedSet;
use chronon_core::kernel::ChrApplication;

use crate::config::Feature;
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::workload::Workload;
use crate::world::World;
use crate::world::execution::Execution;

/// A fault that was not injected as planned.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Deviation {
    /// The fault's index in the plan.
    pub place: usize,
    /// The planned fault.
    pub(crate) fault: Fault,
    /// True if the fault was skipped, false if it hit another target or was cut short.
    pub is_spared: bool,
    /// The reason, or a description of what happened instead.
    pub why: String,
}

impl fmt::Display for Deviation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spared = if self.is_spared { "spared, " } else { "" };
        write!(f, "{}: {spared}{}", self.fault.what, self.why)
    }
}

/// The result of injecting a fault.
pub(in crate::world) enum Injection {
    /// The fault was injected as planned.
    Done,
    /// The fault hit another target.
    Redirected(String),
    /// The fault is armed and waits for its trigger, which may never come.
    Armed,
    /// The fault waits for its moment, and is counted when it strikes or is disarmed.
    Staged,
    /// The fault was skipped.
    Skipped(String),
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Records the result of the fault at index `place` of the plan.
    pub(in crate::world) fn note_fault(&mut self, place: usize, injection: Injection) {
        let (is_spared, why) = match injection {
            Injection::Done => {
                self.awaited.remove(&place);
                self.tally.fault(self.config.plan[place].what.word());
                self.record_planned_hit(place);
                return;
            }
            Injection::Armed => {
                self.awaited.insert(place);
                return;
            }
            Injection::Staged => return,
            Injection::Redirected(why) => (false, why),
            Injection::Skipped(why) => (true, why),
        };
        self.awaited.remove(&place);
        let word = self.config.plan[place].what.word();
        if is_spared {
            self.tally.spare(word);
        } else {
            self.tally.fault(word);
            self.record_planned_hit(place);
        }
        self.deviate(place, is_spared, why);
    }

    fn deviate(&mut self, index: usize, is_spared: bool, why: String) {
        let fault = &self.config.plan[index];
        let spared = if is_spared { "spared, " } else { "" };
        self.trace.remark(self.now, format_args!("{}: {spared}{why}", fault.what));
        // A report lists only timed faults. Its tally counts the staged ones that were skipped.
        if !fault.what.is_staged() {
            let fault = fault.clone();
            self.deviations.push(Deviation { place: self.config.fault_number(index), fault, is_spared, why });
        }
    }

    /// Records the faults that still wait for a disk operation as skipped.
    pub(in crate::world) fn skip_disarmed_faults(&mut self) {
        self.skip_awaited(
            |what| !what.loses_a_disk(),
            "no such disk operation came in time to trigger the fault",
        );
    }

    /// Records the timed faults that the end of the fault phase cuts short.
    pub(in crate::world) fn note_faults_cut_short(&mut self) {
        let config = Arc::clone(&self.config);
        let told: SortedSet<usize> = self.deviations.iter().map(|deviation| deviation.place).collect();
        for (number, (index, fault)) in config.timed_faults().enumerate() {
            let until = fault.what.clone().span_mut().map(|span| fault.at.after(*span));
            let is_cut_short = until.is_some_and(|until| until > self.now);
            if is_cut_short && !told.contains(&number) && !self.awaited.contains(&index) {
                let why = format!("the fault was cut short, all faults end at {}", self.now);
                self.deviate(index, false, why);
            }
        }
    }

    /// Records the faults that are still pending at the end of the run as skipped.
    pub(in crate::world) fn skip_pending_faults(&mut self) {
        self.skip_awaited(|_| true, "the run ended before the fault could take effect");
    }

    fn skip_awaited(&mut self, is_over: impl Fn(&FaultKind) -> bool, why: &str) {
        let over = self.awaited.iter().copied().filter(|place| is_over(&self.config.plan[*place].what));
        for place in over.collect::<Vec<_>>() {
            self.note_fault(place, Injection::Skipped(why.to_owned()));
        }
    }

    /// Returns the features that are faults, if those have struck.
    pub(in crate::world) fn struck_features(&self) -> impl Iterator<Item = Feature> {
        let has_struck = |is_of_kind: fn(&FaultKind) -> bool| {
            let planned = self.config.plan.iter().map(|fault| &fault.what);
            planned.filter(|what| is_of_kind(what)).any(|what| self.tally.faults.contains_key(what.word()))
        };
        let features = [
            has_struck(FaultKind::installs).then_some(Feature::Upgrades),
            has_struck(FaultKind::corrupts).then_some(Feature::Corruption),
            (self.tally.disks_lost > 0).then_some(Feature::Wipes),
            self.executions.iter().any(Execution::has_had_runs).then_some(Feature::Runs),
        ];
        features.into_iter().flatten()
    }

    /// Returns the faults so far that were not injected as planned, in the order in which this
    /// became known.
    pub fn deviations(&self) -> &[Deviation] {
        &self.deviations
    }
}
