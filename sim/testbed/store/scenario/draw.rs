//! Draws a scenario from a seed. Each seed has its own mix of sizes and faults.

use super::{
    Action, LOSSY_SYNC, Profile, Scenario, Step, TRANSACTION_BYTES_MAX, Transaction, VALUE_BYTES_MIN,
};
use crate::files::call::CallKind;
use crate::files::fault::{Aim, Class, Fault, FaultKind, Loss};
use crate::files::model::LOSS_PERCENTS;
use crate::random::{Draw, Purpose, Randomness};

struct Mix {
    draw: Draw,
    key_count: u64,
    value_bytes_max: usize,
    writes_max: usize,
    faults: Vec<FaultKind>,
}

impl Scenario {
    pub(in crate::store) fn draw(profile: &Profile, seed: u64) -> Self {
        let randomness = Randomness::new(seed, 0);
        let mut options = Vec::new();
        for (index, option) in (0..).zip(profile.options) {
            if randomness.draw(Purpose::Config, index, &[]).coin() {
                options.push((*option).to_owned());
            }
        }
        let steps = Mix::new(profile, randomness.draw(Purpose::Plan, 0, &[])).steps();
        // Linux loses the data of a failed sync, and other systems may keep it.
        let has_errors = steps.iter().flat_map(|step| &step.fault).any(|fault| !fault.kind.ends_process());
        if has_errors && randomness.draw(Purpose::DiskCrash, 1, &[]).coin() {
            options.push(LOSSY_SYNC.to_owned());
        }
        Self { seed, options, ignored: Vec::new(), steps }
    }
}

impl Mix {
    fn new(profile: &Profile, mut draw: Draw) -> Self {
        let mut faults = Vec::new();
        for kind in &profile.faults {
            // Most harm shows only after a crash, so every seed has crashes.
            if *kind == FaultKind::Crash {
                faults.extend([*kind; 2]);
            } else if draw.coin() {
                faults.push(*kind);
            }
        }
        let key_count = *draw.pick(&[2, 8, 32]);
        let value_bytes_max = profile.value_bytes_max.min(*draw.pick(&[64, 2 << 10, 16 << 10, usize::MAX]));
        let writes_max = profile.writes_max.min(TRANSACTION_BYTES_MAX / value_bytes_max);
        Self { draw, key_count, value_bytes_max, writes_max, faults }
    }

    fn steps(&mut self) -> Vec<Step> {
        let fault_percent = *self.draw.pick(&[10, 25, 50]);
        let mut steps = Vec::new();
        let mut needs_opening = true;
        for _ in 0..*self.draw.pick(&[6, 15, 40]) {
            let action = match self.draw.below(12) {
                _ if needs_opening => Action::Open,
                0 => Action::Read,
                1 => Action::Compact,
                2 => Action::Close,
                _ => Action::Commit(self.transaction()),
            };
            let has_fault = !self.faults.is_empty() && self.draw.below(100) < fault_percent;
            let fault = if has_fault { Some(self.fault()) } else { None };
            needs_opening = has_fault || action == Action::Close;
            steps.push(Step { action, fault });
        }
        // The store must still take a commit, and keep it.
        steps.push(Step::last_commit(self.transaction(), &self.faults));
        steps
    }

    fn transaction(&mut self) -> Transaction {
        let mut transaction = Transaction::new();
        for _ in 0..self.spread(1, self.writes_max) {
            let key = format!("k{}", self.draw.below(self.key_count));
            let size = self.spread(VALUE_BYTES_MIN, self.value_bytes_max);
            let is_put = self.draw.below(5) > 0;
            transaction.insert(key, is_put.then_some(size));
        }
        transaction
    }

    fn fault(&mut self) -> Fault {
        let kind = *self.draw.pick(&self.faults);
        // A crash has the most to lose just before a sync.
        let aim = match self.draw.below(10) {
            0..=2 => Aim::CallOf(CallKind::Sync, 1),
            3 => Aim::CallOf(CallKind::Sync, self.spread(2, 7) as u64),
            4 | 5 => Aim::CallOf(CallKind::Write, self.spread(1, 15) as u64),
            6 => Aim::CallOf(self.draw.pick(&CallKind::WORDS).0, 1),
            7 => Aim::Call(self.spread(1, 1000) as u64),
            _ => Aim::Call(self.spread(1, 30) as u64),
        };
        let mut fault = Fault::new(kind, aim);
        if kind == FaultKind::Crash {
            for class in [*self.draw.pick(&[Class::Data, Class::Writes]), Class::Lengths, Class::Entries] {
                let percent = *self.draw.pick(&LOSS_PERCENTS);
                if percent > 0 {
                    fault.losses.push(Loss::Share(class, percent));
                }
            }
        }
        fault
    }

    /// Returns a number in `low..=high`. Each power of two is equally likely.
    fn spread(&mut self, low: usize, high: usize) -> usize {
        let power = 1 << self.draw.between(low.ilog2().into(), high.ilog2().into());
        (self.draw.between(power, 2 * power - 1) as usize).clamp(low, high)
    }
}

impl Step {
    /// Returns a commit after which all unsynced changes are lost, if `faults` has crashes.
    pub(in crate::store) fn last_commit(transaction: Transaction, faults: &[FaultKind]) -> Self {
        let crash = Fault { kind: FaultKind::Crash, aim: Aim::End, losses: vec![Loss::ALL] };
        Self { action: Action::Commit(transaction), fault: faults.contains(&crash.kind).then_some(crash) }
    }
}
