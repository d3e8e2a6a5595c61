//! Steps a broker, records the step in the trace, and carries out its effects.

use std::sync::Arc;

use chronon_broker::api::Refused;
use chronon_broker::drain::ServingState;
use chronon_broker::io::{Effect, Input};
use chronon_broker::report::Report;
use chronon_core::kernel::ChrApplication;
use chronon_core::types::Wall;
use jiff::tz::TimeZone;

use super::{BrokerEvent, Brokers, USERS};
use crate::broker::receiver;
use crate::broker::users::{Stimulus, wall_ms};
use crate::config::SimZone;
use crate::random::Purpose;
use crate::record::chronicle::{BROKER_DELIVERIES, Hit, Source, count_item, count_reply};
use crate::record::trace::Entity;
use crate::time::{MILLISECOND, SECOND};
use crate::workload::Workload;
use crate::world::Stage;
use crate::world::taping::taped_for_broker;
use crate::world::{Failure, STEPS_AT_ONE_MOMENT_MAX, World};

impl<A: ChrApplication, W: Workload<A>> World<A, W> {
    pub(super) fn step_broker(&mut self, index: usize, boot: u64, input: Input) {
        let is_steady = self.is_steady();
        let machine = &self.machines[index];
        let Some(Brokers { hosts, boots, users, .. }) = &mut self.brokers else { return };
        let Some(host) = hosts[index].as_mut().filter(|_| boots[index] == boot) else { return };
        if machine.is_paused() {
            return host.held.push(input);
        }
        let node = machine.node;
        if let Some((deaf, held)) = self.manual.as_mut().and_then(|manual| manual.deaf.as_mut())
            && *deaf == node
            && matches!(input, Input::Reply { .. })
        {
            return held.push(input);
        }
        let entity = Entity::Node(machine.node);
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
        if matches!(input, Input::Drain)
            && let Some(chronicle) = &mut self.chronicle
        {
            chronicle.hits.push(Hit { at: self.now, nodes: vec![node], source: Source::Drain });
        }
        let mut reading = machine.clock.now(self.now);
        // As in the server, the broker goes by the time that its node follows.
        if let Some(held) = machine.process.as_ref().and_then(|process| process.node.held_jump()) {
            reading.wall = Wall::from_nanos(reading.wall.as_nanos() - held.as_nanos());
        }
        let lead_ms = (reading.wall.as_nanos() / MILLISECOND) as i64 - wall_ms(self.now);
        users.model.clock_read(self.now, index, lead_ms);
        let (reading, input) = if is_steady { taped_for_broker(reading, input) } else { (reading, input) };
        let effects = host.step(reading, input, &mut users.history.findings);
        users.history.rates.leads(self.now, index, host.led());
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
            if let Some(effect) = self.overhear_broker(index, effect) {
                self.carry_out_for_broker(index, effect);
            }
        }
        if let Some(due) = sooner {
            self.put_broker_event(due.since(self.now), BrokerEvent::Timeout { machine: index, boot });
        }
    }

    fn carry_out_for_broker(&mut self, machine: usize, effect: Effect) {
        // The replicas of a node that has left stay as they were.
        if matches!(effect, Effect::Report(Report::Survey(_))) && !self.serves_brokers(self.nodes[machine]) {
            return;
        }
        let config = Arc::clone(&self.config);
        let is_under_faults = self.is_under_faults();
        let may_fail = self.stage == Stage::Faults && !self.is_steady();
        let (Some(brokers), Some(setup)) = (&mut self.brokers, &config.broker) else { return };
        brokers.note_coverage(&effect, is_under_faults);
        match effect {
            // The user has cancelled the call.
            Effect::Item { call, bytes, .. } | Effect::Respond { call, bytes, .. }
                if brokers.request_of(call).is_none() =>
            {
                if bytes > 0 {
                    self.feed_broker(machine, 0, Input::Consumed { call, bytes });
                }
            }
            Effect::Item { call, item, bytes } => {
                count_item(&mut self.tally, &item);
                self.stimulate(Stimulus::Item { call, item, bytes })
            }
            Effect::Respond { call, result, bytes } => {
                if let Some(request) = brokers.request_of(call)
                    && let Ok(response) = &result
                {
                    count_reply(&mut self.tally, request, response);
                }
                self.stimulate(Stimulus::Reply { call, result: Box::new(result), bytes })
            }
            // The users are of the kind that takes no partial reply.
            Effect::RespondInPart { call, bytes, left_out, .. } => self.carry_out_for_broker(
                machine,
                Effect::Respond { call, result: Err(Refused::partitions_down(&left_out)), bytes },
            ),
            Effect::Disconnect { call } => self.stimulate(Stimulus::Disconnect(call)),
            Effect::Send { id, to, request, .. } => {
                self.interrupt_if_due(machine, &request);
                self.send_for_broker(self.asker(machine, id), to, request);
            }
            Effect::Post { id, post } => {
                let fail_ppm = if may_fail { setup.webhook_fail_ppm } else { 0 };
                let mut draw = self.randomness.draw(Purpose::Sink, USERS, &[self.now.as_nanos(), id.0]);
                let mut period =
                    self.randomness.draw(Purpose::Sink, USERS, &[self.now.as_nanos() / (SECOND / 2)]);
                let mut handling = receiver::handle(&post, fail_ppm, &mut period, &mut draw);
                let limits = (brokers.calm.as_ref().and_then(|calm| calm.endpoint_limits(&post)))
                    .or_else(|| brokers.users.endpoint_limits(setup, &post));
                if let Some(host) = &mut brokers.hosts[machine] {
                    host.posting.sent(id, &post, limits, &mut brokers.users.history.findings);
                }
                if let Some(calm) = &mut brokers.calm {
                    let findings = &mut brokers.users.history.findings;
                    handling = calm.posted(self.now, machine, &post, findings).unwrap_or(handling);
                } else {
                    brokers.users.posted(self.now, machine, &post, &handling.outcome);
                }
                self.tally.fate(BROKER_DELIVERIES, 1);
                if let Some(chronicle) = &mut self.chronicle {
                    chronicle.calls.post(self.now, self.nodes[machine], &post, &handling.outcome);
                }
                self.feed_broker(machine, handling.after_ns, Input::Posted { id, outcome: handling.outcome });
            }
            Effect::Object { id, request, .. } => {
                let mut draw = self.randomness.draw(Purpose::Sink, USERS, &[self.now.as_nanos(), id.0]);
                let objects = brokers.objects.as_mut().expect("only a broker with object storage uses it");
                let (delay_ns, course) = objects.draw_course(self.now, may_fail, &mut draw);
                let boot = brokers.boots[machine];
                self.put_broker_event(delay_ns, BrokerEvent::Object { machine, boot, id, request, course });
            }
            Effect::LoadZone { name } => {
                let known = SimZone::WORDS.iter().find(|(_, word)| *word == name);
                let zone = known.ok_or_else(|| format!("unknown time zone {name}"));
                let zone = zone
                    .and_then(|(zone, _)| TimeZone::posix(zone.posix()).map_err(|error| error.to_string()));
                self.feed_broker(machine, MILLISECOND, Input::Zone { name, zone });
            }
            Effect::HoldArchives(is_held) => self.hold_archives(machine, is_held),
            Effect::Assign { assignment, .. } => {
                if let Some(process) = &mut self.machines[machine].process {
                    process.node.assign(*assignment);
                }
            }
            Effect::SetClockAhead(_) => {
                panic!("a broker that is not on a development node advanced its clock")
            }
            Effect::Report(report) if let Some(calm) = &mut brokers.calm => {
                calm.reported(&report, &mut brokers.users.history.findings)
            }
            Effect::Report(report) => brokers.users.reported(self.now, &report),
            Effect::Drained => {
                if let Some(chronicle) = &mut self.chronicle {
                    chronicle.calls.drained(self.now, self.nodes[machine]);
                }
                let boot = brokers.boots[machine];
                self.put_broker_event(0, BrokerEvent::Restart { machine, boot });
            }
            Effect::Serving(state) => brokers.users.avoid(machine, state == ServingState::Outside),
        }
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
        Input::Object { id, result } => [21 | u64::from(result.is_ok()) << 8, id.0],
        Input::Status(_)
        | Input::History(_)
        | Input::Zone { .. }
        | Input::ZoneTable(_)
        | Input::Drain
        | Input::Disconnected(_) => [7, 0],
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
        Effect::Assign { assignment, .. } => [15, assignment.version],
        Effect::RespondInPart { call, .. } => [20, call.0],
        Effect::Object { id, .. } => [22, id.0],
        Effect::HoldArchives(is_held) => [13, u64::from(*is_held)],
        Effect::LoadZone { .. }
        | Effect::SetClockAhead(_)
        | Effect::Serving(_)
        | Effect::Drained
        | Effect::Report(_) => [14, 0],
    }
}
