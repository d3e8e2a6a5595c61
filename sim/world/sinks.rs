//! Carries side effect attempts from nodes to the simulated sinks, and their results back.

use chronon_core::kernel::{Attempt, AttemptDone, ChrApplication};
use chronon_core::node::NodeInput;
use chronon_core::types::GroupId;

use super::{Item, World};
use crate::env::sink::{Fate, Verdict};
use crate::oracle::{Observed, Violation};
use crate::workload::Workload;

/// An attempt in flight to its sink.
#[derive(Clone, Debug)]
pub(super) struct OutboundAttempt {
    machine: usize,
    boot: u64,
    group: GroupId,
    attempt: Attempt,
    fate: Fate,
}

/// An attempt's result in flight to its node.
#[derive(Clone, Debug)]
pub(super) struct InboundResult {
    machine: usize,
    boot: u64,
    group: GroupId,
    done: AttemptDone,
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn execute(&mut self, machine: usize, group: GroupId, attempt: Attempt) {
        let boot = self.machines[machine].boot;
        let fate = self.sinks.fate(&attempt);
        let at = self.now.after(fate.arrives_ns);
        self.agenda.put(at, Item::Attempt(Box::new(OutboundAttempt { machine, boot, group, attempt, fate })));
    }

    /// Delivers an attempt to its sink, even if the process that started it has crashed.
    pub(super) fn attempt_arrives(&mut self, going: OutboundAttempt) {
        let OutboundAttempt { machine, boot, group, attempt, fate } = going;
        let (verdict, result) = self.sinks.take(self.now, group, &attempt, &fate);
        self.took_effect(group, &attempt, verdict);
        let node = self.machines[machine].node;
        let seen = Observed::Executed { node, group, attempt: &attempt, verdict };
        self.oracles.see(self.now, &seen);
        let Some(returns_ns) = fate.returns_ns else { return };
        let Attempt { place, number, token, .. } = attempt;
        let done = AttemptDone { place, number, token, result };
        let coming = InboundResult { machine, boot, group, done };
        self.agenda.put(self.now.after(returns_ns), Item::AttemptEnded(Box::new(coming)));
    }

    /// Counts the sink's verdict, and has the workload check a side effect that took effect.
    pub(super) fn took_effect(&mut self, group: GroupId, attempt: &Attempt, verdict: Verdict) {
        self.tally.side_effect(verdict);
        if verdict == Verdict::TookEffect
            && let Some(init) = self.config.groups.iter().find(|init| init.group == group)
            && let Err(what) = self.workload.took_effect(init, attempt.id, &attempt.side_effect)
        {
            self.oracles.report(Violation::new("Workload", what).of(group));
        }
    }

    pub(super) fn attempt_ended(&mut self, coming: InboundResult) {
        let InboundResult { machine, boot, group, done } = coming;
        if self.machines[machine].boot == boot {
            self.step_node(machine, NodeInput::SideEffectDone { group, done });
        }
    }
}
