//! Drives the broker of each node: feeds it inputs, and carries its effects to nodes, users and the
//! webhook receiver. A broker boots, pauses and crashes with its node.
//!
//! The brokers stop once they owe their users nothing more, so that the replicas can converge.

use std::sync::Arc;

use chronon_broker::io::{Effect, Input, LocalStatus, NodeReply, NodeRequest, RequestId};
use chronon_broker::report::Report;
use chronon_core::codec::frame::ProtocolVersion;
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{self, AdminOp, Answer, Route};
use chronon_core::types::{Entry, GroupId, NodeId};
use chronon_status::{PeerReport, StatusReport};
use jiff::tz::TimeZone;

use super::settle::Stage;
use super::{Failure, Item, STEPS_AT_ONE_MOMENT_MAX, World};
use crate::broker::host::Host;
use crate::broker::users::{Stimulus, Users, wall_ms};
use crate::broker::{receiver, tuning};
use crate::config::{BrokerSetup, SimZone};
use crate::env::net::{Endpoint, MessageKind, Subject};
use crate::oracle::Counts;
use crate::random::{Draw, Purpose};
use crate::record::trace::Entity;
use crate::time::{MILLISECOND, SECOND};
use crate::workload::Workload;

/// The brokers of a run and their users.
#[derive(Clone)]
pub(super) struct Brokers {
    /// One per machine.
    hosts: Vec<Option<Host>>,
    users: Users,
    draws: u64,
    is_stopped: bool,
    /// The time by which a clock fault has extended the healing phase.
    pub(super) delay_ns: u64,
}

/// An event on the agenda that concerns the brokers.
#[derive(Clone, Debug)]
pub(super) enum BrokerEvent {
    /// Users act.
    Tick,
    /// A broker gets the status of its node.
    Status { machine: usize, boot: u64 },
    /// A broker's deadline may have come.
    Timeout { machine: usize, boot: u64 },
    /// An input reaches a broker, unless it has restarted.
    Input { machine: usize, boot: u64, input: Input },
    /// A broker's request reaches a node.
    Request { asker: Asker, to: usize, request: NodeRequest },
}

/// The origin of a request to a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asker {
    machine: usize,
    boot: u64,
    id: RequestId,
}

impl Asker {
    /// Returns the origin of the request on `route`, if a broker sent it.
    pub(super) fn on(Route(route): Route) -> Option<Self> {
        let (machine, boot) = ((route >> 56 & 0xf) as usize, route >> 36 & 0xf_ffff);
        (route >> 60 == 1).then_some(Self { machine, boot, id: RequestId(route & ((1 << 36) - 1)) })
    }

    /// Returns a route that differs from those of all other requests, clients and readers.
    fn route(self) -> Route {
        Route(1 << 60 | (self.machine as u64) << 56 | self.boot << 36 | self.id.0)
    }

    fn subject(self, kind: MessageKind) -> Subject {
        Subject { kind, group: 0, view: self.boot, op: self.id.0, bytes: 0 }
    }
}

impl Brokers {
    pub(super) fn new(setup: &BrokerSetup, machines: usize) -> Self {
        let (hosts, users) = (vec![None; machines], Users::new(setup, machines));
        Self { hosts, users, draws: 0, is_stopped: false, delay_ns: 0 }
    }

    pub(super) fn count(&self, counts: &mut Counts) {
        counts.merge(&self.users.history.findings.counts);
    }

    pub(super) fn logged(&mut self, group: GroupId, entry: &Entry) {
        self.users.history.logged(group, entry.header().timestamp());
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn broker_event(&mut self, event: BrokerEvent) {
        if self.brokers.as_ref().is_none_or(|brokers| brokers.is_stopped) {
            return;
        }
        match event {
            BrokerEvent::Tick => {
                self.stimulate(Stimulus::Tick);
                let pause_ns = self.broker_draw().between(MILLISECOND, TICK_NS_MAX);
                self.put_broker_event(pause_ns, BrokerEvent::Tick);
            }
            BrokerEvent::Status { machine, boot } if self.host(machine, boot).is_some() => {
                if let Some(status) = self.local_status(machine) {
                    self.step_broker(machine, boot, Input::Status(Box::new(status)));
                }
                self.put_broker_event(STATUS_NS, BrokerEvent::Status { machine, boot });
            }
            BrokerEvent::Status { .. } => {}
            BrokerEvent::Timeout { machine, boot } => {
                let now = self.now;
                if self.host(machine, boot).is_some_and(|host| host.timer.take_if(|at| *at == now).is_some())
                {
                    self.step_broker(machine, boot, Input::Timeout);
                }
            }
            BrokerEvent::Input { machine, boot, input } => self.step_broker(machine, boot, input),
            BrokerEvent::Request { asker, to, request } => self.broker_request_arrives(asker, to, request),
        }
        if let Some(brokers) = &mut self.brokers {
            brokers.users.history.findings.violations.drain(..).for_each(|found| self.oracles.report(found));
        }
    }

    pub(super) fn put_broker_event(&mut self, after_ns: u64, event: BrokerEvent) {
        self.agenda.put(self.now.after(after_ns), Item::Broker(Box::new(event)));
    }

    /// Boots the broker of a process that has just started.
    pub(super) fn start_broker(&mut self, machine: usize) {
        let (Some(brokers), Some(setup)) = (&mut self.brokers, &self.config.broker) else { return };
        let (node, boot) = (self.machines[machine].node, self.machines[machine].boot);
        let entropy = self.randomness.draw(Purpose::Entropy, node.get(), &[boot, 1]).bytes32();
        let host = Host::new(tuning::config(setup, &self.config, node), entropy);
        brokers.hosts[machine] = Some(host.unwrap_or_else(|error| panic!("{error}")));
        self.feed_broker(machine, 0, Input::ZoneTable("simulated".to_owned()));
        self.put_broker_event(0, BrokerEvent::Status { machine, boot });
    }

    /// Drops the broker of a process that has crashed, and breaks its users' connections.
    pub(super) fn crash_broker(&mut self, machine: usize) {
        if self.brokers.as_mut().and_then(|brokers| brokers.hosts[machine].take()).is_some() {
            self.stimulate(Stimulus::Down(machine));
        }
    }

    /// Delivers the inputs that were held while the process was paused.
    pub(super) fn resume_broker(&mut self, machine: usize) {
        let boot = self.machines[machine].boot;
        let held = self.host(machine, boot).map(|host| std::mem::take(&mut host.held));
        held.into_iter().flatten().for_each(|input| self.step_broker(machine, boot, input));
    }

    pub(super) fn heal_brokers(&mut self) {
        let Some(brokers) = &mut self.brokers else { return };
        brokers.users.heal(self.now);
        let lead_ns = brokers.users.history.log_lead_ms(wall_ms(self.now)).max(0) as u64 * MILLISECOND;
        brokers.delay_ns = lead_ns.min(DELAY_NS_MAX);
    }

    /// Stops the brokers if they owe nothing more, and reports what they owe when three quarters of
    /// the healing time have passed. Returns true if no broker runs.
    pub(super) fn finish_brokers(&mut self) -> bool {
        let Some(brokers) = self.brokers.as_mut().filter(|brokers| !brokers.is_stopped) else { return true };
        let healing_ns = self.now.as_nanos() - self.config.faults_ns;
        if !healing_ns.is_multiple_of(SECOND) {
            return false;
        }
        let is_late = healing_ns >= brokers.delay_ns + self.config.heal_ns / 4 * 3;
        let cannot_wait = brokers.delay_ns == DELAY_NS_MAX;
        let owed = brokers.users.history.owed();
        match owed.violations.into_iter().next() {
            None => brokers.users.history.findings.counts.merge(&owed.counts),
            Some(_) if cannot_wait || is_late && self.config.beyond_budget => {}
            Some(violation) if is_late => self.oracles.report(violation),
            Some(_) => return false,
        }
        brokers.is_stopped = true;
        brokers.hosts.fill(None);
        self.trace.note(self.now, Entity::World, "brokers stop", [0, 0], "");
        true
    }

    /// Returns a node's answer to the broker that asked.
    pub(super) fn answer_broker(&mut self, from: usize, asker: Asker, reply: Result<NodeReply, String>) {
        let Asker { machine, boot, id } = asker;
        let event = BrokerEvent::Input { machine, boot, input: Input::Reply { id, reply } };
        self.carry_for_broker((from, machine), asker.subject(MessageKind::Reply), event);
    }

    fn carry_for_broker(&mut self, (from, to): (usize, usize), subject: Subject, event: BrokerEvent) {
        if from == to {
            return self.put_broker_event(0, event);
        }
        let ends = (Endpoint::Node(self.nodes[from]), Endpoint::Node(self.nodes[to]));
        self.carry(ends, subject, || Item::Broker(Box::new(event)));
    }

    fn broker_request_arrives(&mut self, asker: Asker, to: usize, request: NodeRequest) {
        if self.machines[to].process.is_none() {
            return self.answer_broker(to, asker, Err("connection refused".to_owned()));
        }
        let (route, is_old) = (asker.route(), self.machines[to].speaks == ProtocolVersion::V1);
        let input = match request {
            NodeRequest::Command(request) => node::Input::Client { route, request },
            NodeRequest::Query(query) => node::Input::Query { route, query },
            NodeRequest::LookUp { group, sought } => node::Input::LookUp { route, group, sought },
            // An old build runs the current code here, so the simulator refuses in its place.
            NodeRequest::Admin(order) if is_old && matches!(order.deed, AdminOp::Activate(_)) => {
                let why = "this build knows only the first schema".to_owned();
                return self.answer_broker(to, asker, Ok(NodeReply::Answer(Answer::Declined { why })));
            }
            NodeRequest::Admin(order) => node::Input::Order { route, order },
            NodeRequest::Status => {
                if let Some(status) = self.local_status(to) {
                    self.answer_broker(to, asker, Ok(NodeReply::Status(Box::new(status.report))));
                }
                return;
            }
        };
        self.step_node(to, input);
    }

    /// Returns the status of the brokers' groups on a node, unless it is down or paused.
    fn local_status(&self, index: usize) -> Option<LocalStatus> {
        let (machine, groups) = (&self.machines[index], &self.config.broker.as_ref()?.groups);
        let process = machine.process.as_ref().filter(|_| !machine.is_paused())?;
        let is_cut = |from: NodeId, to: NodeId| self.net.is_cut(Endpoint::Node(from), Endpoint::Node(to));
        let peers = self.machines.iter().filter(|peer| peer.node != machine.node).map(|peer| PeerReport {
            node: peer.node.get(),
            linked: peer.process.is_some()
                && !is_cut(peer.node, machine.node)
                && !is_cut(machine.node, peer.node),
            requests: None,
        });
        let mut report =
            StatusReport::of(self.config.groups[0].cluster, machine.node, &process.node, peers.collect());
        report.groups.retain(|of| groups.contains(&GroupId::new(of.group)));
        let pinned = groups.iter().filter_map(|group| Some((*group, process.node.pinned_archive(*group)?)));
        Some(LocalStatus { report, pinned: pinned.collect(), nodes: self.nodes.to_vec() })
    }

    fn host(&mut self, machine: usize, boot: u64) -> Option<&mut Host> {
        self.brokers.as_mut()?.hosts[machine].as_mut().filter(|_| self.machines[machine].boot == boot)
    }

    fn feed_broker(&mut self, machine: usize, after_ns: u64, input: Input) {
        let boot = self.machines[machine].boot;
        self.put_broker_event(after_ns, BrokerEvent::Input { machine, boot, input });
    }

    fn step_broker(&mut self, index: usize, boot: u64, input: Input) {
        let machine = &self.machines[index];
        let Some(Brokers { hosts, users, .. }) = &mut self.brokers else { return };
        let Some(host) = hosts[index].as_mut().filter(|_| machine.boot == boot) else { return };
        if machine.is_paused() {
            return host.held.push(input);
        }
        let (node, entity) = (machine.node, Entity::Node(machine.node));
        match &input {
            Input::Status(_) => {
                self.trace.note(self.now, entity, "broker", [0, 0], format_args!("{node} <- Status"))
            }
            _ => self.trace.note(
                self.now,
                entity,
                "broker",
                input_words(&input),
                format_args!("{node} <- {input:?}"),
            ),
        }
        let effects = host.step(machine.clock.now(self.now), input, &mut users.history.findings);
        let due = host.deadline().map(|deadline| machine.clock.when(deadline).max(self.now));
        let sooner = due.filter(|due| host.timer.is_none_or(|at| *due < at));
        host.timer = sooner.or(host.timer);
        self.steps_now += 1;
        if self.steps_now > STEPS_AT_ONE_MOMENT_MAX {
            self.failure.get_or_insert(Failure::Spins { node });
        }
        for effect in effects {
            self.trace.note(
                self.now,
                entity,
                "broker",
                effect_words(&effect),
                format_args!("{node} -> {effect:?}"),
            );
            self.carry_out_for_broker(index, effect);
        }
        if let Some(due) = sooner {
            self.put_broker_event(due.since(self.now), BrokerEvent::Timeout { machine: index, boot });
        }
    }

    fn carry_out_for_broker(&mut self, machine: usize, effect: Effect) {
        let config = Arc::clone(&self.config);
        let (Some(brokers), Some(setup)) = (&mut self.brokers, &config.broker) else { return };
        match effect {
            // The user has cancelled the call.
            Effect::Item { call, bytes, .. } | Effect::Respond { call, bytes, .. }
                if !brokers.users.awaits(call) =>
            {
                if bytes > 0 {
                    self.feed_broker(machine, 0, Input::Consumed { call, bytes });
                }
            }
            Effect::Item { call, item, bytes } => self.stimulate(Stimulus::Item { call, item, bytes }),
            Effect::Respond { call, result, bytes } => {
                self.stimulate(Stimulus::Reply { call, result, bytes })
            }
            Effect::Disconnect { call } => self.stimulate(Stimulus::Disconnect(call)),
            Effect::Send { id, to, request, .. } => {
                let (asker, to) =
                    (Asker { machine, boot: self.machines[machine].boot, id }, self.machine_of(to));
                let event = BrokerEvent::Request { asker, to, request };
                self.carry_for_broker((machine, to), asker.subject(MessageKind::Request), event);
            }
            Effect::Post { id, post } => {
                let fail_ppm = if self.stage == Stage::Faults { setup.webhook_fail_ppm } else { 0 };
                let mut draw = self.randomness.draw(Purpose::Sink, USERS, &[self.now.as_nanos(), id.0]);
                let handling = receiver::handle(&post, fail_ppm, &mut draw);
                brokers.users.history.posted(&post, handling.is_processed);
                self.feed_broker(machine, handling.after_ns, Input::Posted { id, outcome: handling.outcome });
            }
            Effect::LoadZone { name } => {
                let known = SimZone::WORDS.iter().find(|(_, word)| *word == name);
                let zone = known.ok_or_else(|| format!("unknown time zone {name}"));
                let zone = zone
                    .and_then(|(zone, _)| TimeZone::posix(zone.posix()).map_err(|error| error.to_string()));
                self.feed_broker(machine, MILLISECOND, Input::Zone { name, zone });
            }
            Effect::HoldArchives(is_held) => {
                self.machines[machine]
                    .process
                    .iter_mut()
                    .for_each(|process| process.node.hold_archives(is_held));
            }
            Effect::Report(Report::LeaderMoved { .. }) => brokers.users.history.leader_moved(),
            Effect::Serving(_) | Effect::Drained | Effect::Report(_) => {}
        }
    }

    /// Lets the users react, and passes on their calls. A call to a node that is down fails.
    fn stimulate(&mut self, stimulus: Stimulus) {
        let mut draw = self.broker_draw();
        let Some(brokers) = &mut self.brokers else { return };
        for (machine, input) in brokers.users.react(self.now, stimulus, &mut draw) {
            if self.machines[machine].process.is_some() {
                self.feed_broker(machine, CALL_NS, input);
            } else if matches!(input, Input::Call { .. }) {
                self.stimulate(Stimulus::Down(machine));
            }
        }
    }

    fn broker_draw(&mut self) -> Draw {
        let count = self.brokers.as_mut().map_or(0, |brokers| {
            brokers.draws += 1;
            brokers.draws
        });
        self.randomness.draw(Purpose::Workload, USERS, &[count])
    }
}

/// Returns the numbers that identify an input in the trace's hash.
fn input_words(input: &Input) -> [u64; 2] {
    match input {
        Input::Timeout => [1, 0],
        Input::Call { call, .. } => [2, call.0],
        Input::Cancel { call } => [3, call.0],
        Input::Consumed { call, bytes } => [4 | (*bytes as u64) << 8, call.0],
        Input::Reply { id, reply } => [5 | u64::from(reply.is_ok()) << 8, id.0],
        Input::Posted { id, .. } => [6, id.0],
        Input::Status(_) | Input::Zone { .. } | Input::ZoneTable(_) | Input::Drain => [7, 0],
    }
}

/// Like [`input_words`]. The content of a request is hashed when it reaches its node.
fn effect_words(effect: &Effect) -> [u64; 2] {
    match effect {
        Effect::Item { call, bytes, .. } => [8 | (*bytes as u64) << 8, call.0],
        Effect::Respond { call, result, bytes } => {
            [9 | u64::from(result.is_ok()) << 8 | (*bytes as u64) << 9, call.0]
        }
        Effect::Disconnect { call } => [10, call.0],
        Effect::Send { id, to, .. } => [11 | to.get() << 8, id.0],
        Effect::Post { id, post } => [12 | u64::from(crc32c::crc32c(post.key.as_bytes())) << 8, id.0],
        Effect::HoldArchives(is_held) => [13, u64::from(*is_held)],
        Effect::LoadZone { .. } | Effect::Serving(_) | Effect::Drained | Effect::Report(_) => [14, 0],
    }
}

/// The entity of the users' draws, which no client or group has.
const USERS: u64 = 1 << 48;
const STATUS_NS: u64 = 100 * MILLISECOND;
const TICK_NS_MAX: u64 = 60 * MILLISECOND;
/// The time from a user to a broker.
const CALL_NS: u64 = MILLISECOND / 4;
/// The longest lead of a log over the clocks that a run waits out. With more, it skips the checks
/// of what the brokers owe.
const DELAY_NS_MAX: u64 = 60 * SECOND;
