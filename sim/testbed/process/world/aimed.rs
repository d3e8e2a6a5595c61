//! Holds each aimed fault from its time on, and strikes the first nodes that fit its aim.

use std::cmp::Reverse;

use super::World;
use crate::process::guest::Process;
use crate::process::scenario::{Aim, Fault, Moment, RoleKind};
use crate::process::trace::{Event, Output, Step};

/// An aimed fault that waits.
pub(super) struct Armed<'a> {
    fault: &'a Fault,
    aim: &'a Aim,
    victims: Vec<u64>,
}

impl<'a, P: Process> World<'a, P> {
    pub(super) fn arm(&mut self, fault: &'a Fault, aim: &'a Aim) {
        self.armed.push(Armed { fault, aim, victims: Vec::new() });
        // A deposed leader may not know it yet, so the highest term goes first.
        let mut candidates = fault.nodes.clone();
        candidates.sort_by_key(|node| {
            Reverse(self.machines[*node as usize - 1].role.map(|role| RoleKind::split(role).1))
        });
        for node in candidates {
            self.strike_if(node, |_, _| false);
        }
    }

    /// Ends the wait of the aimed faults.
    pub(super) fn disarm(&mut self) {
        let idle = self.armed.drain(..).filter(|armed| armed.victims.is_empty());
        self.unstruck.extend(idle.map(|armed| armed.fault.clone()));
    }

    /// Strikes a node whose sync is about to complete.
    pub(super) fn strike_before_sync(&mut self, node: u64) {
        self.strike_if(node, |moment, _| *moment == Moment::BeforeSync);
    }

    /// Strikes the node that took the last step.
    pub(super) fn strike_after_step(&mut self, node: u64, has_new_role: bool, has_served: bool) {
        self.strike_if(node, |moment, step| match moment {
            Moment::BeforeSync => false,
            Moment::AfterSync => matches!(step.event, Event::Synced(_)),
            Moment::AfterWrite => step.outputs.iter().any(|output| matches!(output, Output::Write { .. })),
            Moment::AfterReply => has_served,
            Moment::RoleChange => has_new_role,
            Moment::Mark(name) => {
                step.outputs.iter().any(|output| matches!(output, Output::Mark(mark) if mark == name))
            }
        });
    }

    fn strike_if(&mut self, node: u64, has_come: impl Fn(&Moment, &Step) -> bool) {
        let last_step = self.steps.len() - 1;
        for index in 0..self.armed.len() {
            let machine = &self.machines[node as usize - 1];
            let role = machine.role.map(|role| RoleKind::split(role).0);
            let Armed { fault, aim, ref mut victims } = self.armed[index];
            let is_candidate =
                machine.process.is_some() && fault.nodes.contains(&node) && !victims.contains(&node);
            let has_role = aim.role.is_none() || aim.role == role;
            let is_due = aim.moment.as_ref().is_none_or(|moment| has_come(moment, &self.steps[last_step]));
            if !(is_candidate && has_role && is_due) {
                continue;
            }
            victims.push(node);
            let strike = Fault { at_ns: self.now.as_nanos(), nodes: vec![node], aim: None, ..*fault };
            let mut parts = vec![strike.to_string()];
            parts.extend(aim.role.map(|role| format!("as a {}", role.word())));
            parts.extend(aim.moment.as_ref().map(Moment::phrase));
            self.strike(&strike, parts.join(", "));
        }
        self.armed.retain(|armed| armed.victims.len() < armed.aim.count as usize);
    }
}
