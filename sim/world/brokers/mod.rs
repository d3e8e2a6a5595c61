//! Drives the broker of each node: feeds it inputs, and carries its effects to nodes, users and the
//! webhook receiver. A broker boots, pauses and crashes with its node.
//!
//! Once the brokers owe their users nothing more, any calm phase follows. They then stop, so that the replicas
//! can converge.

mod calm;
mod coverage;
mod interruptions;
mod outages;
mod placement;
mod requests;
mod step;

use chronon_broker::Broker;
use chronon_broker::io::{Input, NodeRequest, ObjectRequest, RequestId};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::ChrApplication;
use chronon_core::node::Role;
use chronon_core::types::{Entry, GroupId, GroupInit, NodeId};

use self::interruptions::Interruption;
use self::outages::Outage;
pub(super) use self::requests::Asker;
use super::Stage;
use super::{Item, World};
use crate::broker::calm::Calm;
use crate::broker::history::{Journeys, Placement};
use crate::broker::host::Host;
use crate::broker::object_store::{self, Course, ObjectStore};
use crate::broker::pages::Listing;
use crate::broker::placement::PlacementHistory;
use crate::broker::tuning;
use crate::broker::users::{Stimulus, Users, wall_ms};
use crate::config::{BrokerSetup, Build};
use crate::oracle::Counts;
use crate::oracle::replay::Replay;
use crate::random::{Draw, Purpose};
use crate::record::marks::MarkCounts;
use crate::record::trace::Entity;
use crate::time::{MILLISECOND, SECOND, WorldTime};
use crate::workload::Workload;

/// The brokers of a run and their users.
#[derive(Clone)]
pub(super) struct Brokers {
    /// One per machine.
    hosts: Vec<Option<Host>>,
    /// The number of times that each machine's broker has started.
    boots: Vec<u64>,
    /// True for each broker that last started with tight limits.
    are_tight: Vec<bool>,
    users: Users,
    replays: SortedMap<GroupId, Replay>,
    /// Replaces the users from the start of the calm phase.
    calm: Option<Calm>,
    placed: Option<PlacementHistory>,
    objects: Option<ObjectStore>,
    /// The routes of the commands and remote queries that have reached a node.
    commands: SortedSet<u64>,
    /// The queries whose answers may be shortened, by route.
    listings: SortedMap<u64, Listing>,
    outage: Option<Outage>,
    interruption: Interruption,
    /// The activations that no member's build can be a reason to decline: the group of each, by route.
    activations: SortedMap<u64, GroupId>,
    draws: u64,
    is_stopped: bool,
    /// The time by which a clock fault and the calm phase have extended the healing phase.
    pub(super) delay_ns: u64,
    /// The time by which moves that copy archives, and schedules that catch up, have extended it.
    pub(super) progress_ns: u64,
    /// The total number of ops that the targets of moves had archived at the last check.
    copied: u64,
    /// The number of occurrences from the fault phase that had been planned then.
    caught_up: usize,
}

/// An event on the agenda that concerns the brokers.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "the agenda boxes every event")]
pub(super) enum BrokerEvent {
    /// Users act.
    Tick,
    /// A broker gets the status of its node.
    Status { machine: usize, boot: u64 },
    /// A broker's deadline may have come.
    Timeout { machine: usize, boot: u64 },
    /// An input reaches a broker, unless it has restarted.
    Input { machine: usize, boot: u64, input: Input },
    /// A broker that has drained or is interrupted is replaced.
    Restart { machine: usize, boot: u64 },
    /// A node sends a reply that it has held back.
    SlowReply { from: usize, asker: Asker, event: Box<Self> },
    /// A broker's request reaches a node.
    Request { asker: Asker, to: usize, request: NodeRequest },
    /// Object storage executes a broker's request.
    Object { machine: usize, boot: u64, id: RequestId, request: ObjectRequest, course: Course },
}

impl Brokers {
    pub(super) fn new(setup: &BrokerSetup, groups: &[GroupInit], nodes: &[NodeId]) -> Self {
        let catalog = groups.iter().find(|init| init.kind == "catalog" && setup.groups.contains(&init.group));
        let catalog = catalog.expect("brokers have a catalog");
        let own = groups.iter().filter(|init| setup.groups.contains(&init.group));
        let users = Users::new(setup, catalog, &Vec::from_iter(own.clone().cloned()), nodes);
        Self {
            hosts: vec![None; nodes.len()],
            boots: vec![0; nodes.len()],
            are_tight: vec![false; nodes.len()],
            placed: setup.placement.as_ref().map(|placement| PlacementHistory::new(placement, own)),
            objects: setup.history.then(ObjectStore::default),
            users,
            replays: SortedMap::new(),
            calm: None,
            commands: SortedSet::new(),
            listings: SortedMap::new(),
            outage: None,
            interruption: Interruption::Resting(WorldTime::ZERO),
            activations: SortedMap::new(),
            draws: 0,
            is_stopped: false,
            delay_ns: 0,
            progress_ns: 0,
            copied: 0,
            caught_up: 0,
        }
    }

    pub(super) fn broker(&self, machine: usize) -> Option<&Broker> {
        Some(&self.hosts[machine].as_ref()?.broker)
    }

    pub(super) fn count(&self, counts: &mut Counts) {
        counts.merge(&self.users.history.findings.counts);
    }

    pub(super) fn add_marks(&self, sum: &mut MarkCounts) {
        sum.merge(&self.users.history.marks);
    }

    /// Records an entry of any group.
    pub(super) fn logged(&mut self, now: WorldTime, init: &GroupInit, entry: &Entry) {
        if let Some(objects) = &mut self.objects {
            objects.logged(init, entry, &mut self.users.history.findings);
        }
        if let Some(calm) = &mut self.calm {
            calm.logged(now, init, entry);
        }
    }

    /// Executes an entry of one of the brokers' groups, and shows the oracles its effect.
    pub(super) fn judge_entry(&mut self, now: WorldTime, init: &GroupInit, entry: &Entry) {
        let Users { model, history, .. } = &mut self.users;
        let is_catalog = init.kind == "catalog";
        let is_calm = self.calm.is_some();
        // Of the oracles that read states, only those of placement go on in the calm phase.
        if is_calm && !is_catalog {
            return;
        }
        let replayed = self.replays.entry(init.group).or_insert_with(|| Replay::new(init)).apply(entry);
        if !is_calm {
            history.logged(now, init, &replayed);
            model.logged(now, init, &replayed, &mut history.findings);
        }
        if is_catalog && let Some(placed) = &mut self.placed {
            placed.logged(&replayed.state, &mut history.findings);
            if !is_calm {
                history.mapped(placed.map());
            }
        }
    }
}

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn broker_event(&mut self, event: BrokerEvent) {
        if self.brokers.as_ref().is_none_or(|brokers| brokers.is_stopped) {
            return;
        }
        match event {
            BrokerEvent::Tick => {
                self.destroy_due_machines();
                self.note_upgrade();
                self.stimulate(Stimulus::Tick);
                self.restart_for_trial();
                let pause_ns = self.broker_draw().between(MILLISECOND, TICK_NS_MAX);
                self.put_broker_event(pause_ns, BrokerEvent::Tick);
                if !self.is_setting_up() && !self.is_steady() {
                    self.drain_at_random(pause_ns);
                    self.start_outage_at_random(pause_ns);
                }
            }
            BrokerEvent::Status { machine, boot } if self.host(machine, boot).is_some() => {
                if let Some(status) = self.local_status(machine) {
                    if let Some(Brokers { placed: None, users, .. }) = &mut self.brokers {
                        let lacks_a_group = status.report.groups.iter().any(|group| group.is(Role::Outside));
                        users.follow_probe(machine, lacks_a_group);
                    }
                    self.step_broker(machine, boot, Input::Status(Box::new(status)));
                }
                self.put_broker_event(STATUS_NS, BrokerEvent::Status { machine, boot });
            }
            BrokerEvent::Restart { machine, boot } if self.host(machine, boot).is_some() => {
                self.restart_broker(machine)
            }
            BrokerEvent::Status { .. } | BrokerEvent::Restart { .. } => {}
            BrokerEvent::Timeout { machine, boot } => {
                let now = self.now;
                if self.host(machine, boot).is_some_and(|host| host.timer.take_if(|at| *at == now).is_some())
                {
                    self.step_broker(machine, boot, Input::Timeout);
                }
            }
            BrokerEvent::Input { machine, boot, input } => self.step_broker(machine, boot, input),
            BrokerEvent::Object { machine, boot, id, request, course } => {
                let objects = self.brokers.as_mut().and_then(|brokers| brokers.objects.as_mut());
                if let Some(result) = objects.and_then(|objects| objects.execute(request, course)) {
                    self.step_broker(machine, boot, Input::Object { id, result });
                }
            }
            BrokerEvent::SlowReply { from, asker, event } => self.carry_reply(from, asker, *event),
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
        brokers.boots[machine] += 1;
        let node = self.machines[machine].node;
        let boot = brokers.boots[machine];
        let entropy = self.randomness.draw(Purpose::Entropy, node.get(), &[boot, 1]).bytes32();
        let given = self.manual.as_ref().and_then(|manual| manual.broker.clone());
        let mut config = given.unwrap_or_else(|| tuning::config(setup, &self.config, node));
        config.node = node;
        let mut draw = self.randomness.draw(Purpose::Config, node.get(), &[boot, TIGHT_LIMITS]);
        // At its first start a broker must serve the set-up.
        let may_be_tight = setup.tight_limits && self.stage == Stage::Faults && boot > 1;
        brokers.are_tight[machine] = may_be_tight && draw.coin();
        if brokers.are_tight[machine] {
            tuning::tighten(&mut config.limits, &mut draw);
        }
        brokers.calm.iter().for_each(|calm| calm.configure(&mut config));
        brokers.users.model.started(machine, &config);
        let host = Host::new(setup, config, entropy);
        brokers.hosts[machine] = Some(host.unwrap_or_else(|error| panic!("{error}")));
        if let Some(settings) = setup.history.then(|| object_store::settings(setup)) {
            self.feed_broker(machine, 0, Input::History(settings));
        }
        self.feed_broker(machine, 0, Input::ZoneTable("simulated".to_owned()));
        self.put_broker_event(0, BrokerEvent::Status { machine, boot });
    }

    /// Drops the broker of a process that has crashed, and breaks its users' connections.
    pub(super) fn crash_broker(&mut self, machine: usize) {
        let Some(brokers) = &mut self.brokers else { return };
        if brokers.hosts[machine].take().is_some() {
            brokers.users.history.rates.leads(self.now, machine, &[]);
            self.stimulate(Stimulus::Down(machine));
        }
    }

    /// Delivers the inputs that were held while the process was paused.
    pub(super) fn resume_broker(&mut self, machine: usize) {
        let boot = self.broker_boot(machine);
        let held = self.host(machine, boot).map(|host| std::mem::take(&mut host.held));
        held.into_iter().flatten().for_each(|input| self.step_broker(machine, boot, input));
    }

    pub(super) fn heal_brokers(&mut self) {
        let Some(brokers) = &mut self.brokers else { return };
        // Placement and node changes take out a lost node by themselves.
        let is_left = brokers.placed.is_none() && self.config.node_changes().is_empty();
        let wiped = self.losses.lost.iter().copied().filter(|_| is_left);
        brokers.users.heal(self.now, &wiped.collect::<Vec<_>>());
        let lead_ns = brokers.users.history.log_lead_ms(wall_ms(self.now)).max(0) as u64 * MILLISECOND;
        brokers.delay_ns = lead_ns.min(DELAY_NS_MAX);
        let is_tight = |machine: &usize| brokers.are_tight[*machine] && brokers.hosts[*machine].is_some();
        let tight: Vec<usize> = (0..self.machines.len()).filter(is_tight).collect();
        tight.into_iter().for_each(|machine| self.restart_broker(machine));
    }

    /// Stops the brokers if they owe nothing more, and reports what they owe when three quarters of
    /// the healing time have passed. Returns true if no broker runs.
    pub(super) fn finish_brokers(&mut self) -> bool {
        if self.brokers.as_ref().is_none_or(|brokers| brokers.is_stopped) {
            return true;
        }
        let healing_ns = self.now.as_nanos() - self.config.faults_ns;
        if !healing_ns.is_multiple_of(SECOND) {
            return false;
        }
        if let Some(Brokers { calm: Some(calm), delay_ns, progress_ns, .. }) = &mut self.brokers {
            if !calm.is_over() {
                *delay_ns += SECOND;
                return false;
            }
            // A trial's last topics may have made placement found a group, which only brokers can start.
            let is_late = healing_ns >= *delay_ns + *progress_ns + self.config.heal_ns / 4 * 3;
            if !is_late && !self.owed_by_placement().violations.is_empty() {
                return false;
            }
            self.stop_brokers();
            return true;
        }
        self.note_progress();
        let can_activate = !self.has_old_build() && !self.has_lost_member();
        let placement = self.placement();
        let mut owed = self.owed_by_placement();
        let Some(brokers) = &mut self.brokers else { return true };
        let is_late = healing_ns >= brokers.delay_ns + brokers.progress_ns + self.config.heal_ns / 4 * 3;
        // An event gets a quarter of the healing time to arrive.
        let last_due = || WorldTime::from_nanos(self.now.as_nanos() - self.config.heal_ns / 4);
        let due_ms_max = if is_late { wall_ms(last_due()) } else { i64::MAX };
        let lead_ms = brokers.users.history.log_lead_ms(wall_ms(self.now));
        owed.check("JumpWaits", lead_ms <= LEAD_MS_MAX, || {
            format!("expected the logs' time to return to the clocks, but one is {lead_ms} ms ahead")
        });
        brokers.users.owed(self.now, &placement, due_ms_max, &mut owed);
        owed.check("SchemaActivates", !can_activate || brokers.users.history.has_newest_schema(), || {
            "expected every group to get the newest schema once all nodes know it, but one lacks it"
                .to_owned()
        });
        if brokers.hosts.iter().flatten().any(|host| host.is_draining) {
            owed.check("DrainEnds", false, || {
                "expected a broker to finish draining, but it never did".to_owned()
            });
        }
        match owed.violations.into_iter().next() {
            None => {
                brokers.users.history.findings.counts.merge(&owed.counts);
                if self.begin_calm() {
                    return false;
                }
            }
            Some(_) if is_late && self.config.beyond_budget => {
                brokers.users.history.findings.waive("brokers' duties: beyond the fault budget");
            }
            Some(violation) if is_late => self.oracles.report(violation),
            Some(_) => return false,
        }
        self.stop_brokers();
        true
    }

    fn stop_brokers(&mut self) {
        let Some(brokers) = &mut self.brokers else { return };
        brokers.is_stopped = true;
        brokers.hosts.fill(None);
        self.trace.note(self.now, Entity::World, "brokers stop", [0, 0], "");
    }

    fn host(&mut self, machine: usize, boot: u64) -> Option<&mut Host> {
        let brokers = self.brokers.as_mut()?;
        brokers.hosts[machine].as_mut().filter(|_| brokers.boots[machine] == boot)
    }

    fn broker_boot(&self, machine: usize) -> u64 {
        self.brokers.as_ref().map_or(0, |brokers| brokers.boots[machine])
    }

    fn has_old_build(&self) -> bool {
        self.machines.iter().any(|machine| machine.build == Build::Previous)
    }

    fn note_upgrade(&mut self) {
        let has_old_build = self.has_old_build();
        let will_activate = self.config.build == Build::Previous && !has_old_build && !self.has_lost_member();
        if let Some(brokers) = &mut self.brokers {
            // A primary may not have heard of the last node's new build yet.
            let awaits_schema = will_activate && !brokers.users.history.has_newest_schema();
            brokers.users.is_upgrading = awaits_schema || has_old_build && self.stage == Stage::Faults;
        }
    }

    /// Returns true while the operator creates the topics in the time before the first planned fault.
    fn is_setting_up(&self) -> bool {
        self.brokers.as_ref().is_some_and(|brokers| !brokers.users.has_set_up())
            && self.config.plan.first().is_some_and(|fault| self.now < fault.at)
    }

    /// Returns true in the generator's steady period.
    pub(super) fn is_steady(&self) -> bool {
        let generator = self.config.broker.as_ref().and_then(|setup| setup.generator.as_ref());
        generator.is_some_and(|generator| self.now.as_nanos() < generator.steady_ns)
            && self.stage == Stage::Faults
            && self.config.plan.iter().all(|fault| self.now < fault.at)
    }

    /// Tells a random broker to shut down, as often as the setup asks for `elapsed_ns`.
    fn drain_at_random(&mut self, elapsed_ns: u64) {
        let every_ns = self.config.broker.as_ref().map_or(0, |setup| setup.drain_every_ns);
        let mut draw = self.broker_draw();
        if self.stage == Stage::Faults && every_ns > 0 && draw.below(every_ns) < elapsed_ns {
            self.feed_broker(draw.below(self.machines.len() as u64) as usize, 0, Input::Drain);
        }
    }

    /// Replaces a broker. Its node keeps running, so this adds no fault to the plan.
    pub(super) fn restart_broker(&mut self, machine: usize) {
        self.crash_broker(machine);
        self.hold_archives(machine, false);
        self.start_broker(machine);
    }

    fn hold_archives(&mut self, index: usize, is_held: bool) {
        let machine = &mut self.machines[index];
        machine.process.iter_mut().for_each(|process| process.node.hold_archives(is_held));
        self.oracles.see_archive_hold(machine.node, is_held);
    }

    fn placement(&self) -> Placement {
        let mut led = SortedMap::new();

        for init in self.config.groups.iter().filter(|init| self.is_of_brokers(init.group)) {
            for node in self.members(init) {
                let status =
                    self.machine(node).process.as_ref().and_then(|of| of.node.group_status(init.group));
                *led.entry(node).or_default() +=
                    usize::from(status.is_some_and(|of| of.role == Role::Primary));
            }
        }
        Placement { is_whole: self.losses.lost.is_empty(), led }
    }

    /// Returns the steps of each event that the brokers' users have seen.
    pub(crate) fn journeys(&self) -> Journeys {
        self.brokers.as_ref().map(|brokers| brokers.users.history.trails.journeys.clone()).unwrap_or_default()
    }

    pub(super) fn feed_broker(&mut self, machine: usize, after_ns: u64, input: Input) {
        let boot = self.broker_boot(machine);
        self.put_broker_event(after_ns, BrokerEvent::Input { machine, boot, input });
    }

    /// Lets the users react, and passes on their calls. A call to a node that is down fails.
    fn stimulate(&mut self, stimulus: Stimulus) {
        let mut draw = self.broker_draw();
        self.record_stimulus(&stimulus);
        let is_steady = self.is_steady();
        let Some(brokers) = &mut self.brokers else { return };
        if !is_steady {
            brokers.users.model.end_steady_period();
        }
        for (machine, input) in brokers.react(self.now, stimulus, &mut draw) {
            self.record_call(machine, &input);
            self.arm_interruption(machine, &input);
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

/// The entity of the users' draws, which no client or group has.
const USERS: u64 = 1 << 48;
/// Draw key for the tight limits of a broker.
const TIGHT_LIMITS: u64 = 0xb5;
const STATUS_NS: u64 = 100 * MILLISECOND;
const TICK_NS_MAX: u64 = 60 * MILLISECOND;
/// The time from a user to a broker.
const CALL_NS: u64 = MILLISECOND / 4;
/// The longest lead of a log over the clocks that a run waits out. With more, it skips the checks
/// of what the brokers owe.
const DELAY_NS_MAX: u64 = 60 * SECOND;
/// The lead of a log over the clocks that the calm phase tolerates.
const LEAD_MS_MAX: i64 = 1000;
