//! Injects the faults of a scenario, and ends them.

use super::{Arrival, Due, World};
use crate::process::guest::Process;
use crate::process::scenario::{Action, Fault};
use crate::process::settings::Links;
use crate::process::trace::Event;
use crate::random::Purpose;
use crate::time::WorldTime;

impl<P: Process> World<'_, P> {
    pub(super) fn inject(&mut self, index: usize) {
        let fault = &self.scenario.faults[index];
        match &fault.aim {
            Some(aim) => self.arm(fault, aim),
            None => self.strike(fault, fault.to_string()),
        }
    }

    /// Starts a fault now. `text` describes it in the trace.
    pub(super) fn strike(&mut self, fault: &Fault, text: String) {
        assert!(fault.aim.is_none(), "an aimed fault chooses its nodes first");
        let scenario = self.scenario;
        let until = self.now.after(fault.lasts_ns).min(WorldTime::from_nanos(scenario.length_ns));
        self.record(0, Event::Fault(text));
        self.struck.push(fault.clone());
        match fault.action {
            Action::Partition | Action::Cut | Action::Delay | Action::Loss { .. } => {
                self.links.begin(fault, until);
                self.schedule(until, Due::FaultEnd(self.struck.len() - 1));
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
            Action::Reset => self.reset(fault.nodes[0], fault.nodes[1]),
            Action::IoError => {
                for node in &fault.nodes {
                    extend(&mut self.machine(*node).failing_until, until);
                }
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

    /// Ends the fault of the network that has this index in `struck`.
    pub(super) fn mend(&mut self, index: usize) {
        let fault = &self.struck[index];
        self.links.end(fault);
        let was_cut = matches!(fault.action, Action::Partition | Action::Cut | Action::Loss { percent: 100 });
        let has_timed_out = was_cut && self.now.as_nanos() - fault.at_ns > self.scenario.timeout_ns;
        if self.settings.links == Links::Ordered && has_timed_out {
            for (from, to) in self.links.affected(fault) {
                self.time_out(from, to);
            }
        }
        self.resume_streams();
    }

    /// Ends the background faults and starts the probes. The planned faults end by themselves.
    pub(super) fn heal(&mut self) {
        self.record(0, Event::Healed);
        self.disarm();
        self.links.heal();
        self.machines.iter_mut().for_each(|machine| machine.clock.set_right(self.now));
        self.schedule(self.now, Due::Probe(0));
    }

    pub(super) fn stop(&mut self, node: u64, action: Action, until: WorldTime) {
        let loses_power = action != Action::Kill;
        self.record(node, Event::Stop { loses_power });
        self.cancel_timer(node);
        let mut draw = self.randomness.draw(Purpose::Rot, node, &[self.now.as_nanos()]);
        let machine = self.machine(node);
        let was_running = machine.process.take().is_some();
        machine.role = None;
        machine.paused_until = WorldTime::ZERO;
        machine.lost_power |= loses_power;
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
        if was_running && self.settings.links == Links::Ordered {
            self.disconnect(node, loses_power);
        }
    }
}

fn extend(end: &mut WorldTime, until: WorldTime) {
    *end = until.max(*end);
}
