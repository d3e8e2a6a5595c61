//! Starts and steps a node, executes its effects, and checks the guest's invariants.

use std::time::Duration;

use super::{Arrival, Due, World, running};
use crate::exit::{INVARIANT_BROKE, STOPPED};
use crate::process::guest::Process;
use crate::process::io::{Boot, Effect, Effects, Input, Now};
use crate::process::trace::{Detail, Event, Output, Sent, line_of};
use crate::process::verdict::Failure;
use crate::random::Purpose;

impl<P: Process> World<'_, P> {
    /// Starts a node, unless it runs or another fault keeps it down.
    pub(super) fn start(&mut self, node: u64) -> Result<(), Box<Failure>> {
        let (at, now) = (self.now, self.clocks(node));
        let machine = self.machine(node);
        if machine.process.is_some() || machine.down_until > at {
            return Ok(());
        }
        machine.boots += 1;
        self.record(node, Event::Start);
        self.stepping = Some(node);
        let machine = &mut self.machines[node as usize - 1];
        machine.process = Some(P::start(&Boot {
            id: node,
            nodes: (1..=self.scenario.nodes).collect(),
            entropy: self.randomness.draw(Purpose::Entropy, node, &[machine.boots]),
            now,
            disk: machine.disk.contents(),
            options: &self.scenario.options,
            declared: P::OPTIONS,
        }));
        self.finish_step(node)
    }

    /// Gives a node an input, drops it if the node is down, or defers it during a pause or stall.
    pub(super) fn deliver(&mut self, node: u64, arrival: Arrival<P::Message>) -> Result<(), Box<Failure>> {
        let at = self.now;
        let machine = self.machine(node);
        let ready = match arrival {
            _ if machine.process.is_none() => return Ok(()),
            Arrival::Synced { boot } | Arrival::Request { boot, .. } if boot != machine.boots => {
                return Ok(());
            }
            Arrival::Synced { .. } => machine.paused_until.max(machine.stalled_until),
            _ => machine.paused_until,
        };
        if ready > at {
            let is_timeout = matches!(arrival, Arrival::Timeout);
            let slot = self.schedule(ready, Due::Input(node, arrival));
            if is_timeout {
                self.machine(node).timer = Some(slot);
            }
            return Ok(());
        }
        let (event, input) = match arrival {
            Arrival::Timeout => {
                machine.timer = None;
                machine.timeouts = (at, if machine.timeouts.0 == at { machine.timeouts.1 + 1 } else { 1 });
                if machine.timeouts.1 > TIMEOUTS_AT_ONCE_MAX {
                    let what =
                        format!("its deadline is still due after {TIMEOUTS_AT_ONCE_MAX} timeouts at once");
                    return Err(self.stopped("spins", node, what));
                }
                (Event::Timeout, Input::Timeout)
            }
            Arrival::Message { sent, message, is_repeat } => {
                let from = sent.from;
                (Event::Message { sent, is_repeat }, Input::Message(from, message))
            }
            Arrival::Synced { .. } => {
                let (id, token) = machine.syncs.pop_front().expect("each completion of this boot has a sync");
                machine.disk.complete(id);
                (Event::Synced(token), Input::Synced(token))
            }
            Arrival::Request { id, call, .. } => {
                (Event::Request { id, call: line_of(&call.to_string()) }, Input::Request(id, call))
            }
        };
        self.record(node, event);
        self.step(node, input)
    }

    fn step(&mut self, node: u64, input: Input<P::Message>) -> Result<(), Box<Failure>> {
        let (now, mut effects) =
            (self.clocks(node), Effects { list: Vec::new(), nodes: self.scenario.nodes });
        self.stepping = Some(node);
        self.machine(node).process.as_mut().expect("only a running node steps").step(
            now,
            input,
            &mut effects,
        );
        self.effects += effects.list.len();
        let step = self.steps.len() - 1;
        for (index, effect) in effects.list.into_iter().enumerate() {
            let output = self.execute(node, effect, (step, index))?;
            self.steps[step].outputs.push(output);
        }
        self.finish_step(node)
    }

    fn execute(
        &mut self,
        node: u64,
        effect: Effect<P::Message>,
        place: (usize, usize),
    ) -> Result<Output, Box<Failure>> {
        let at = self.now;
        Ok(match effect {
            Effect::Send(to, message) => {
                let text = line_of(&P::describe(&message)).into();
                let sent = Sent { from: node, to, at_ns: at.as_nanos(), place, text };
                let arrivals = self.links.send(&sent, &message);
                for due in arrivals.into_iter().flatten() {
                    let (sent, message) = (sent.clone(), message.clone());
                    self.schedule(due, Due::Input(to, Arrival::Message { sent, message, is_repeat: false }));
                }
                Output::Send { sent, is_lost: arrivals[0].is_none() }
            }
            Effect::Reply(id, _) if !self.clients.was_asked(id) => {
                return Err(self.stopped(
                    "misuse",
                    node,
                    format!("it answers request {id}, which no client sent"),
                ));
            }
            Effect::Reply(id, result) => {
                let answer = line_of(&match &result {
                    Ok(value) => format!("ok, {value}"),
                    Err(reason) => format!("refused, {reason}"),
                });
                Output::Reply { id, answer, is_late: !self.clients.answer(id, result, place.0) }
            }
            Effect::Write(offset, data) => {
                self.machine(node).disk.write(offset, &data);
                Output::Write { offset, bytes: data.len(), checksum: crc32c::crc32c(&data) }
            }
            Effect::Sync(token) => {
                let machine = self.machine(node);
                let ((id, due), boot) = (machine.disk.sync(at), machine.boots);
                machine.syncs.push_back((id, token));
                self.schedule(due, Due::Input(node, Arrival::Synced { boot }));
                Output::Sync(token)
            }
        })
    }

    /// Records the node's state, checks the invariants, and sets the node's timer.
    fn finish_step(&mut self, node: u64) -> Result<(), Box<Failure>> {
        let machine = &self.machines[node as usize - 1];
        let process = machine.process.as_ref().expect("only a running node steps");
        let step = self.steps.last_mut().expect("the step was recorded");
        step.role = process.role();
        if self.detail == Detail::States {
            step.state = line_of(&process.state());
        }
        let all = running(&self.machines);
        for invariant in &mut self.invariants {
            (invariant.check)(process, &all).map_err(|seen| Failure {
                node: Some(node),
                promise: Some(invariant.promise),
                ..Failure::new(invariant.name, INVARIANT_BROKE, step.at_ns, line_of(&seen))
            })?;
        }
        let due = process.deadline().map(|deadline| {
            let ns = u64::try_from(deadline.as_nanos()).unwrap_or(u64::MAX);
            machine.clock.when(ns)
        });
        if due != machine.timer.map(|(at, _)| at) {
            self.cancel_timer(node);
            self.machine(node).timer = due.map(|due| self.schedule(due, Due::Input(node, Arrival::Timeout)));
        }
        self.stepping = None;
        Ok(())
    }

    pub(super) fn cancel_timer(&mut self, node: u64) {
        if let Some(slot) = self.machine(node).timer.take() {
            self.agenda.remove(&slot);
        }
    }

    fn clocks(&self, node: u64) -> Now {
        let now = self.machines[node as usize - 1].clock.now(self.now);
        let [monotonic, wall] = [now.monotonic, now.wall].map(Duration::from_nanos);
        Now { monotonic, wall }
    }

    fn stopped(&self, kind: &'static str, node: u64, what: String) -> Box<Failure> {
        Box::new(Failure { node: Some(node), ..Failure::new(kind, STOPPED, self.now.as_nanos(), what) })
    }
}

const TIMEOUTS_AT_ONCE_MAX: u32 = 10_000;
