//! Faults that are not carried out as they were planned.
//!
//! A plan says what is to go wrong, and the budget what may. A seed draws its plan without a look at the budget, so sparing is normal
//! there; who wrote a scenario must hear of it, or takes for survived what never was.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use chronon_core::kernel::ChrApplication;

use crate::faults::plan::{Fault, FaultKind};
use crate::workload::Workload;
use crate::world::World;

/// A fault that was not carried out as it was planned.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Deviation {
    /// Its place in the plan.
    pub place: usize,
    /// What was planned.
    pub fault: Fault,
    /// It was not carried out at all; or else on something else.
    pub is_spared: bool,
    /// Why, or on what.
    pub why: String,
}

impl fmt::Display for Deviation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spared = if self.is_spared { "spared, " } else { "" };
        write!(f, "{}: {spared}{}", self.fault.what, self.why)
    }
}

/// What became of a fault.
pub(in crate::world) enum Carried {
    /// It was carried out.
    Out,
    /// It was, on something else than was planned.
    Otherwise(String),
    /// It will be when something happens that it waits for, if that ever does.
    Later,
    /// It was not.
    Spared(String),
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    /// Counts the fault at `place` by what became of it.
    pub(in crate::world) fn note_fault(&mut self, place: usize, carried: Carried) {
        let (is_spared, why) = match carried {
            Carried::Out => {
                self.awaited.remove(&place);
                self.tally.fault(self.config.plan[place].what.word());
                return;
            }
            Carried::Later => {
                self.awaited.insert(place);
                return;
            }
            Carried::Otherwise(why) => (false, why),
            Carried::Spared(why) => (true, why),
        };
        self.awaited.remove(&place);
        let fault = self.config.plan[place].clone();
        let word = fault.what.word();
        if is_spared {
            self.tally.spare(word)
        } else {
            self.tally.fault(word)
        }
        self.deviate(Deviation { place, fault, is_spared, why });
    }

    fn deviate(&mut self, deviation: Deviation) {
        self.trace.remark(self.now, &deviation);
        self.deviations.push(deviation);
    }

    /// What waits for a disk operation waits in vain from now on.
    pub(in crate::world) fn spare_what_is_disarmed(&mut self) {
        self.spare_awaited(|what| !what.loses_a_disk(), "no such disk operation came in time");
    }

    /// Everything is put right now, whatever was to last longer.
    pub(in crate::world) fn note_what_is_cut_short(&mut self) {
        let config = Arc::clone(&self.config);
        let told: BTreeSet<usize> = self.deviations.iter().map(|deviation| deviation.place).collect();
        for (place, fault) in config.plan.iter().enumerate() {
            let until = fault.what.clone().span_mut().map(|span| fault.at.after(*span));
            let is_cut_short = until.is_some_and(|until| until > self.now);
            if is_cut_short && !told.contains(&place) && !self.awaited.contains(&place) {
                let why = format!("cut short, all faults end at {}", self.now);
                self.deviate(Deviation { place, fault: fault.clone(), is_spared: false, why });
            }
        }
    }

    /// What still waits as the run ends never comes.
    pub(in crate::world) fn spare_the_rest(&mut self) {
        self.spare_awaited(|_| true, "the run ended before");
    }

    fn spare_awaited(&mut self, is_over: impl Fn(&FaultKind) -> bool, why: &str) {
        let over = self.awaited.iter().copied().filter(|place| is_over(&self.config.plan[*place].what));
        for place in over.collect::<Vec<_>>() {
            self.note_fault(place, Carried::Spared(why.to_owned()));
        }
    }

    /// The faults so far that were not carried out as planned, in the order in which that showed.
    pub fn deviations(&self) -> &[Deviation] {
        &self.deviations
    }
}
