//! Runs a scenario: steps the guest's processes in one thread, and injects the faults.
//!
//! Events happen in order of time, and at equal times in the order in which they were scheduled.
//! After the fault phase, probe requests test that the cluster makes progress again.

mod aimed;
mod clients;
mod connections;
mod disk;
mod faults;
mod links;
mod nodes;

use std::collections::{BTreeMap, VecDeque};

use super::guest::{Invariant, Process, Role};
use super::host::Host;
use super::io::{Call, Devices};
use super::marks::Recorder;
use super::scenario::{Fault, Fork, REQUEST_ID_MAX, Scenario};
use super::settings::Settings;
use super::trace::{Detail, Event, Sent, Step, line_of};
use super::verdict::{Failure, Report};
use crate::env::clock::Clock;
use crate::exit::{INVARIANT_BROKE, NO_PROGRESS, NOTHING_COMPARED};
use crate::panics;
use crate::random::{Purpose, Randomness};
use crate::time::{SECOND, WorldTime};
use crate::units::show_span;
use aimed::Armed;
use clients::Clients;
use connections::Stream;
use disk::Disk;
use links::Links;

struct World<'a, P: Process> {
    settings: &'a Settings,
    scenario: &'a Scenario,
    /// The forks that are still to come.
    forks: &'a [Fork],
    detail: Detail,
    randomness: Randomness,
    now: WorldTime,
    agenda: BTreeMap<Slot, Due<P::Message>>,
    scheduled: u64,
    machines: Vec<Machine<P>>,
    host: Option<Box<dyn Host>>,
    links: Links<P::Message>,
    /// The queues of ordered links, by sender and receiver.
    streams: BTreeMap<(u64, u64), Stream<P::Message>>,
    armed: Vec<Armed<'a>>,
    /// The faults that have taken place.
    struck: Vec<Fault>,
    unstruck: Vec<Fault>,
    recorder: Recorder,
    clients: Clients,
    invariants: Vec<Invariant<P>>,
    steps: Vec<Step>,
    /// Number of effects so far.
    effects: usize,
    /// The node whose code is running.
    stepping: Option<u64>,
}

/// A position in the agenda: a time, and a serial number.
type Slot = (WorldTime, u64);

/// A node's process and hardware.
struct Machine<P> {
    process: Option<P>,
    /// The role after the last step, while the node runs.
    role: Option<Role>,
    boots: u64,
    /// True if the power has failed since the last start.
    lost_power: bool,
    devices: Devices,
    clock: Clock,
    disk: Disk,
    timer: Option<Slot>,
    /// The time of the last timeout, and the number of timeouts at that time.
    timeouts: (WorldTime, u32),
    down_until: WorldTime,
    paused_until: WorldTime,
    stalled_until: WorldTime,
    failing_until: WorldTime,
    /// The ids and tokens of the syncs in flight, oldest first.
    syncs: VecDeque<(disk::SyncId, u64)>,
}

/// A scheduled event.
enum Due<M> {
    Start(u64),
    Input(u64, Arrival<M>),
    /// The planned request with this index.
    Ask(usize),
    GiveUp(u64),
    /// The start of the fault with this index.
    Fault(usize),
    /// The end of the fault with this index among those that have struck.
    FaultEnd(usize),
    Heal,
    /// The request of the healing phase with this number, from 0.
    Probe(u64),
    /// The head of an ordered link's queue may be due.
    Stream {
        from: u64,
        to: u64,
    },
    FinalCalls(Call),
    /// The time for the final calls is over.
    End,
}

/// An input on its way to a node. A request or sync belongs to one boot of that node.
enum Arrival<M> {
    Timeout,
    Reset {
        peer: u64,
    },
    Message {
        sent: Sent,
        message: M,
        is_repeat: bool,
    },
    /// The oldest sync in flight.
    Synced {
        boot: u64,
    },
    Request {
        boot: u64,
        id: u64,
        call: Call,
    },
}

/// Runs `scenario` to its verdict.
pub(super) fn run<P: Process>(settings: &Settings, scenario: &Scenario, detail: Detail) -> Report {
    let mut world = World::<P>::new(settings, scenario, detail);
    let mut failure = None;
    if let Err(caught) = panics::catch(|| failure = world.run().err().map(|boxed| *boxed)) {
        failure = Some(Failure::panic(caught, world.now.as_nanos(), world.stepping));
    }
    world.end_step();
    // A destructor is the guest's code too.
    for (node, machine) in (1..).zip(&mut world.machines) {
        if let Err(caught) = panics::catch(|| drop(machine.process.take())) {
            failure.get_or_insert(Failure::panic(caught, world.now.as_nanos(), Some(node)));
        }
    }
    // A wrong reply outranks a stall or a limit that came after it.
    if failure.as_ref().is_none_or(|failure| failure.node.is_none() && failure.site.is_empty()) {
        let judged = settings.check.as_ref().and_then(|check| world.clients.judge(check, &mut world.steps));
        failure = match judged {
            Some(judged) if judged.exit == INVARIANT_BROKE => Some(judged),
            // The invariants have checked the run.
            Some(judged) if judged.exit == NOTHING_COMPARED && !world.invariants.is_empty() => failure,
            judged => failure.or(judged),
        };
    }
    let answered = world.clients.answered(world.steps.len());
    if failure.is_none() && world.invariants.is_empty() && (settings.check.is_none() || answered == 0) {
        let what = "no invariant is on, and no reply was checked against a model".to_owned();
        failure = Some(Failure::new("compared nothing", NOTHING_COMPARED, world.now.as_nanos(), what));
    }
    Report { unstruck: world.unstruck, ..Report::new(failure, answered, world.struck, world.steps) }
}

impl<'a, P: Process> World<'a, P> {
    fn new(settings: &'a Settings, scenario: &'a Scenario, detail: Detail) -> Self {
        let randomness = Randomness::new(scenario.seed, 0);
        let machine = |node| {
            let mut draw = randomness.draw(Purpose::Clock, node, &[]);
            let origin = draw.below(1000) * SECOND;
            let most = scenario.drift_ppm;
            let drift_ppm = draw.below(2 * u64::from(most) + 1) as i32 - most as i32;
            Machine {
                process: None,
                role: None,
                boots: 0,
                lost_power: false,
                devices: Devices::default(),
                clock: Clock::new(drift_ppm, origin, 0),
                disk: Disk::new(node, scenario.sync_ns, randomness),
                timer: None,
                timeouts: (WorldTime::ZERO, 0),
                down_until: WorldTime::ZERO,
                paused_until: WorldTime::ZERO,
                stalled_until: WorldTime::ZERO,
                failing_until: WorldTime::ZERO,
                syncs: VecDeque::new(),
            }
        };
        Self {
            settings,
            scenario,
            forks: &scenario.forks,
            detail,
            randomness,
            now: WorldTime::ZERO,
            agenda: BTreeMap::new(),
            scheduled: 0,
            machines: (1..=scenario.nodes).map(machine).collect(),
            host: settings.new_host.as_ref().map(|new_host| new_host()),
            links: Links::new(scenario, randomness),
            streams: BTreeMap::new(),
            armed: Vec::new(),
            struck: Vec::new(),
            unstruck: Vec::new(),
            recorder: Recorder::new(&settings.options, &scenario.options),
            clients: Clients::default(),
            invariants: Vec::new(),
            steps: Vec::new(),
            effects: 0,
            stepping: None,
        }
    }

    fn run(&mut self) -> Result<(), Box<Failure>> {
        let scenario = self.scenario;
        self.invariants = P::invariants();
        self.invariants.retain(|invariant| !scenario.ignored.iter().any(|name| name == invariant.name));
        self.schedule_plan();
        loop {
            self.take_forks();
            self.await_host()?;
            let ((at, _), due) = self.agenda.pop_first().expect("the healing phase or a probe is always due");
            self.now = at;
            match due {
                Due::Start(node) => self.start(node)?,
                Due::Input(node, arrival) => self.deliver(node, arrival)?,
                Due::Ask(index) => {
                    let request = &scenario.requests[index];
                    self.ask(request.id, request.node, request.call.clone());
                }
                Due::GiveUp(id) if self.clients.give_up(id) => self.record(0, Event::GivesUp { id }),
                Due::GiveUp(_) => {}
                Due::Fault(index) => self.inject(index),
                Due::FaultEnd(index) => self.mend(index),
                Due::Stream { from, to } => self.advance_stream(from, to)?,
                Due::Heal => self.heal(),
                Due::Probe(number) if self.has_healed(number)? => {
                    let Some(call) = self.settings.final_call.clone() else { return Ok(()) };
                    self.schedule(at.after(scenario.heal_ns), Due::FinalCalls(call));
                }
                Due::Probe(number) => self.probe(number),
                Due::FinalCalls(call) => self.send_final_calls(&call),
                Due::End => return self.check_final_calls(),
            }
            if self.steps.len() > STEPS_MAX || self.effects > EFFECTS_MAX {
                let what = format!("the run exceeds {STEPS_MAX} steps or {EFFECTS_MAX} effects");
                return Err(Failure::gave_up(at.as_nanos(), what).into());
            }
        }
    }

    fn take_forks(&mut self) {
        while let [fork, later @ ..] = self.forks
            && fork.step <= self.steps.len() as u64
        {
            self.forks = later;
            self.randomness = Randomness::new(self.scenario.seed, fork.branch);
            self.links.branch(self.randomness);
            for machine in &mut self.machines {
                machine.disk.branch(self.randomness);
            }
        }
    }

    fn schedule_plan(&mut self) {
        let scenario = self.scenario;
        for node in 1..=scenario.nodes {
            self.schedule(WorldTime::ZERO, Due::Start(node));
        }
        for (index, fault) in scenario.faults.iter().enumerate() {
            self.schedule(WorldTime::from_nanos(fault.at_ns), Due::Fault(index));
        }
        for (index, request) in scenario.requests.iter().enumerate() {
            self.schedule(WorldTime::from_nanos(request.at_ns), Due::Ask(index));
        }
        self.schedule(WorldTime::from_nanos(scenario.length_ns), Due::Heal);
    }

    /// Sends a request. A request to a node that is down is lost.
    fn ask(&mut self, id: u64, node: u64, call: Call) {
        self.record(node, Event::Asks { id, call: line_of(&call.to_string()) });
        self.clients.ask(id, node, &call, id > REQUEST_ID_MAX);
        let boot = self.machine(node).boots;
        self.schedule(self.now, Due::Input(node, Arrival::Request { boot, id, call }));
        self.schedule(self.now.after(self.scenario.timeout_ns), Due::GiveUp(id));
    }

    fn probe(&mut self, number: u64) {
        let id = REQUEST_ID_MAX + 1 + number;
        let draw =
            |attempt| (self.settings.call)(id, &mut self.randomness.draw(Purpose::Workload, id, &[attempt]));
        // Prefer a kind of call that is still owed, so that a rare one gets enough chances.
        let attempts = if number < PROBES_MIN { 0 } else { PROBE_DRAWS_MAX };
        let owed = (0..attempts).filter_map(draw).find(|call| self.clients.is_owed(&call.name));
        if let Some(call) = owed.or_else(|| draw(0)) {
            self.ask(id, number % self.scenario.nodes + 1, call);
        }
        self.schedule(self.now.after(self.scenario.heal_ns / PROBES_MAX), Due::Probe(number + 1));
    }

    /// Returns true once each kind of call has succeeded and the guest has settled, after `probes`
    /// probes.
    fn has_healed(&self, probes: u64) -> Result<bool, Box<Failure>> {
        if probes < PROBES_MIN {
            return Ok(false);
        }
        let Some(missing) = self
            .clients
            .unserved(self.settings.liveness)
            .or_else(|| P::settled(&running(&self.machines)).err())
        else {
            return Ok(true);
        };
        if probes < PROBES_MAX {
            return Ok(false);
        }
        Err(self.stalled(&format!("{} after the faults ended, {missing}", show_span(self.scenario.heal_ns))))
    }

    fn send_final_calls(&mut self, call: &Call) {
        for node in 1..=self.scenario.nodes {
            self.ask(FINAL_ID + node, node, call.clone());
        }
        self.schedule(self.now.after(self.scenario.timeout_ns), Due::End);
    }

    fn check_final_calls(&self) -> Result<(), Box<Failure>> {
        match (1..=self.scenario.nodes).find(|node| !self.clients.has_succeeded(FINAL_ID + node)) {
            Some(node) => Err(self.stalled(&format!("the final call to node {node} has not succeeded"))),
            None => Ok(()),
        }
    }

    fn stalled(&self, what: &str) -> Box<Failure> {
        let promise = Some("the cluster makes progress once the faults have ended");
        Box::new(Failure {
            promise,
            ..Failure::new("Heals", NO_PROGRESS, self.now.as_nanos(), line_of(what))
        })
    }

    fn schedule(&mut self, at: WorldTime, due: Due<P::Message>) -> Slot {
        self.scheduled += 1;
        let slot = (at.max(self.now), self.scheduled);
        self.agenda.insert(slot, due);
        slot
    }

    fn record(&mut self, node: u64, event: Event) {
        let at_ns = self.now.as_nanos();
        let outputs = Vec::new();
        let state = String::new();
        self.steps.push(Step { at_ns, node, event, outputs, role: None, state });
    }

    fn machine(&mut self, node: u64) -> &mut Machine<P> {
        &mut self.machines[node as usize - 1]
    }
}

fn running<P>(machines: &[Machine<P>]) -> Vec<&P> {
    machines.iter().filter_map(|machine| machine.process.as_ref()).collect()
}

const STEPS_MAX: usize = 500_000;
const EFFECTS_MAX: usize = 2_000_000;
/// The least number of probes, so that each node gets some.
const PROBES_MIN: u64 = 20;
/// The number of probes that fill the healing phase.
const PROBES_MAX: u64 = 200;
/// A final call's id is this number plus its node.
const FINAL_ID: u64 = REQUEST_ID_MAX + 1000;
const PROBE_DRAWS_MAX: u64 = 100;
