//! Injects the faults of a scenario, and ends them.

use super::{Arrival, Due, World};
use crate::process::guest::Process;
use crate::process::scenario::Action;
use crate::process::trace::Event;
use crate::random::Purpose;
use crate::time::WorldTime;

impl<P: Process> World<'_, P> {
    pub(super) fn inject(&mut self, index: usize) {
        let scenario = self.scenario;
        let fault = &scenario.faults[index];
        let until = self.now.after(fault.lasts_ns).min(WorldTime::from_nanos(scenario.length_ns));
        self.record(0, Event::Fault(fault.to_string()));
        match fault.action {
            Action::Partition | Action::Cut | Action::Delay | Action::Loss { .. } => {
                self.links.begin(fault, until);
                self.schedule(until, Due::FaultEnd(index));
            }
            // The copies were in the network all along, so a cut does not stop them.
            Action::Repeat { sent_ns, count } => {
                let mut due = self.now;
                for (sent, message) in self.links.old_messages(fault, sent_ns, count) {
                    self.schedule(
                        due,
                        Due::Input(sent.to, Arrival::Message { sent, message, is_repeat: true }),
                    );
                    due = due.after(scenario.net.delay_ns / 10);
                }
            }
            Action::Crash | Action::Kill | Action::Corrupt => {
                fault.nodes.iter().for_each(|node| self.stop(*node, fault.action, until));
            }
            Action::Pause => {
                fault.nodes.iter().for_each(|node| extend(&mut self.machine(*node).paused_until, until))
            }
            Action::Stall => {
                fault.nodes.iter().for_each(|node| extend(&mut self.machine(*node).stalled_until, until))
            }
            Action::ClockJump { by_ns } => {
                fault.nodes.iter().for_each(|node| self.machine(*node).clock.jump(by_ns))
            }
        }
    }

    /// Ends the background faults and starts the probes. The planned faults end by themselves.
    pub(super) fn heal(&mut self) {
        self.record(0, Event::Healed);
        self.links.heal();
        self.machines.iter_mut().for_each(|machine| machine.clock.set_right(self.now));
        self.schedule(self.now, Due::Probe(0));
    }

    fn stop(&mut self, node: u64, action: Action, until: WorldTime) {
        let loses_power = action != Action::Kill;
        self.record(node, Event::Stop { loses_power });
        self.cancel_timer(node);
        let mut draw = self.randomness.draw(Purpose::Rot, node, &[self.now.as_nanos()]);
        let machine = self.machine(node);
        (machine.process, machine.paused_until) = (None, WorldTime::ZERO);
        machine.syncs.clear();
        if loses_power {
            machine.disk.lose_power()
        } else {
            machine.disk.kill()
        }
        if action == Action::Corrupt {
            machine.disk.corrupt(&mut draw);
        }
        extend(&mut machine.down_until, until);
        self.schedule(until, Due::Start(node));
    }
}

fn extend(end: &mut WorldTime, until: WorldTime) {
    *end = until.max(*end);
}
