//! Starts and steps a node, executes its effects, and checks the guest's invariants.

use std::panic::AssertUnwindSafe;
use std::time::Duration;

use super::{Arrival, Due, STEPS_MAX, World, running};
use crate::exit::{INVARIANT_BROKE, STOPPED};
use crate::process::guest::Process;
use crate::process::io::{Boot, Effect, Effects, Input, Now};
use crate::process::scenario::Action;
use crate::process::settings::Links;
use crate::process::trace::{Detail, Event, Output, Sent, Step, line_of, lines_of};
use crate::process::verdict::Failure;
use crate::random::Purpose;
use crate::time::WorldTime;

impl<P: Process> World<'_, P> {
    /// Starts a node, unless it runs or another fault keeps it down.
    pub(super) fn start(&mut self, node: u64) -> Result<(), Box<Failure>> {
        let at = self.now;
        let now = self.clocks(node);
        let machine = self.machine(node);
        if machine.process.is_some() || machine.down_until > at {
            return Ok(());
        }
        machine.boots += 1;
        self.record(node, Event::Start);
        self.resume_streams();
        self.begin_step(node);
        let machine = &mut self.machines[node as usize - 1];
        machine.process = Some(P::start(&Boot {
            id: node,
            nodes: (1..=self.scenario.nodes).collect(),
            entropy: self.randomness.draw(Purpose::Entropy, node, &[machine.boots]),
            now,
            starts: machine.boots,
            lost_power: std::mem::take(&mut machine.lost_power),
            context: AssertUnwindSafe(
                self.host.as_deref().map(|host| host as _).or(self.settings.context.as_deref()),
            ),
            devices: &machine.devices,
            disk: machine.disk.contents(),
            options: &self.scenario.options,
            declared: &self.settings.options,
        }));
        self.step(node, P::started)
    }

    /// Gives a node an input, drops it if the node is down, or defers it during a pause or stall.
    pub(super) fn deliver(&mut self, node: u64, arrival: Arrival<P::Message>) -> Result<(), Box<Failure>> {
        let at = self.now;
        if matches!(arrival, Arrival::Synced { .. })
            && self.ready_at(node, &arrival).is_some_and(|ready| ready <= at)
        {
            self.strike_before_sync(node);
        }
        let Some(ready) = self.ready_at(node, &arrival) else { return Ok(()) };
        if ready > at {
            let is_timeout = matches!(arrival, Arrival::Timeout);
            let slot = self.schedule(ready, Due::Input(node, arrival));
            if is_timeout {
                self.machine(node).timer = Some(slot);
            }
            return Ok(());
        }
        let machine = self.machine(node);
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
                if machine.failing_until > at {
                    machine.disk.fail(id);
                    (Event::SyncFailed(token), Input::SyncFailed(token))
                } else {
                    machine.disk.complete(id);
                    (Event::Synced(token), Input::Synced(token))
                }
            }
            Arrival::Reset { peer } => (Event::Reset { peer }, Input::Reset(peer)),
            Arrival::Request { id, call, .. } => {
                (Event::Request { id, call: line_of(&call.to_string()) }, Input::Request(id, call))
            }
        };
        self.record(node, event);
        let deaf_node =
            self.scenario.deaf_from_step.and_then(|index| self.steps.get(index)).map(|step| step.node);
        if deaf_node == Some(node) && self.steps.last().is_some_and(Step::has_outside_input) {
            return Ok(());
        }
        self.begin_step(node);
        self.step(node, |process, now, effects| process.step(now, input, effects))
    }

    /// Steps the nodes that act by themselves before the next event is due.
    pub(super) fn await_host(&mut self) -> Result<(), Box<Failure>> {
        while let Some(host) = &self.host
            && let Some(&(due, _)) = self.agenda.keys().next()
            && due > self.now
            && self.steps.len() <= STEPS_MAX
        {
            let pause_ends = self.machines.iter().map(|machine| machine.paused_until);
            let until = pause_ends.filter(|end| *end > self.now).fold(due, WorldTime::min);
            let span = Duration::from_nanos(until.as_nanos() - self.now.as_nanos());
            let is_paused = |node: u64| self.machines[node as usize - 1].paused_until > self.now;
            let (elapsed, nodes) = host.wait(span, &is_paused);
            assert!(elapsed <= span, "a host does not wait past the next event");
            self.now = self.now.after(elapsed.as_nanos() as u64);
            for node in nodes {
                // An aimed fault may have stopped this node after the step of another.
                if self.machine(node).process.is_some() {
                    self.record(node, Event::Prints);
                    self.begin_step(node);
                    self.step(node, |process, now, effects| process.step(now, Input::Timeout, effects))?;
                }
            }
        }
        Ok(())
    }

    /// Returns the time from which a node can take an input, or `None` if the input is lost.
    fn ready_at(&self, node: u64, arrival: &Arrival<P::Message>) -> Option<WorldTime> {
        let machine = &self.machines[node as usize - 1];
        match arrival {
            _ if machine.process.is_none() => None,
            Arrival::Synced { boot } | Arrival::Request { boot, .. } if *boot != machine.boots => None,
            Arrival::Synced { .. } => Some(machine.paused_until.max(machine.stalled_until)),
            _ => Some(machine.paused_until),
        }
    }

    fn begin_step(&mut self, node: u64) {
        self.stepping = Some(node);
        let has_faults = self.now.as_nanos() < self.scenario.length_ns;
        self.recorder.begin_step(node, has_faults.then(|| self.randomness.key(Purpose::Worker, node)));
    }

    /// Runs the node's code for the step that was recorded last, and all that follows from it.
    fn step(
        &mut self,
        node: u64,
        code: impl FnOnce(&mut P, Now, &mut Effects<P::Message>),
    ) -> Result<(), Box<Failure>> {
        let now = self.clocks(node);
        let mut effects = Effects { list: Vec::new(), nodes: self.scenario.nodes };
        code(self.machine(node).process.as_mut().expect("only a running node steps"), now, &mut effects);
        let step = self.steps.len() - 1;
        for (index, effect) in effects.list.into_iter().enumerate() {
            if let Effect::Stop { loses_power, down_for } = effect {
                self.end_step();
                self.stop_itself(node, loses_power, down_for);
                return Ok(());
            }
            let output = self.execute(node, effect, (step, index))?;
            self.steps[step].outputs.push(output);
        }
        self.inspect(node)?;
        self.end_step();
        let role = self.steps[step].role;
        let previous_role = std::mem::replace(&mut self.machine(node).role, role);
        self.strike_after_step(node, role != previous_role, self.clients.was_served_by(step));
        Ok(())
    }

    /// Adds the marks to the step in progress, if there is one.
    pub(super) fn end_step(&mut self) {
        if self.stepping.take().is_some() {
            let outputs = &mut self.steps.last_mut().expect("the step was recorded").outputs;
            self.recorder.end_step(outputs);
            self.effects += outputs.len();
        }
    }

    fn stop_itself(&mut self, node: u64, loses_power: bool, down_for: Duration) {
        let (action, verb) =
            if loses_power { (Action::Crash, "cuts its own power") } else { (Action::Kill, "exits") };
        self.record(0, Event::Fault(format!("node {node} {verb}")));
        self.stop(node, action, self.now.after(u64::try_from(down_for.as_nanos()).unwrap_or(u64::MAX)));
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
                let bytes = P::payload(&message);
                let payload = (!bytes.is_empty()).then(|| bytes[..bytes.len().min(PAYLOAD_BYTES_MAX)].into());
                let sent = Sent { from: node, to, at_ns: at.as_nanos(), place, text, payload };
                if self.settings.links == Links::Ordered {
                    let is_lost = !self.send_in_order(&sent, message);
                    return Ok(Output::Send { sent, is_lost });
                }
                let arrivals = self.links.send(&sent, &message);
                for due in arrivals.into_iter().flatten() {
                    let sent = sent.clone();
                    let message = message.clone();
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
                let (id, due) = machine.disk.sync(at);
                let boot = machine.boots;
                machine.syncs.push_back((id, token));
                self.schedule(due, Due::Input(node, Arrival::Synced { boot }));
                Output::Sync(token)
            }
            Effect::Note(text) => Output::Note(line_of(&text)),
            Effect::Fail { kind, exit, what, detail } => {
                let failure = Failure::new(kind, exit, at.as_nanos(), line_of(&what));
                return Err(Failure { node: Some(node), diagram: lines_of(&detail), ..failure }.into());
            }
            Effect::Stop { .. } => unreachable!("a stop ends the step"),
        })
    }

    /// Records the node's state, checks the invariants, and sets the node's timer.
    fn inspect(&mut self, node: u64) -> Result<(), Box<Failure>> {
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

/// The part of a payload that the trace keeps, which is enough for the headers of HTTP.
const PAYLOAD_BYTES_MAX: usize = 512;
const TIMEOUTS_AT_ONCE_MAX: u32 = 10_000;
