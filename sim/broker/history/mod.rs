//! The oracles of the brokers beside the model of the API: those of Kafka's clients, of the cluster's members, and of
//! rules that span calls.
//!
//! This file passes each call, reply, delivery and post to the part that it concerns. Every part
//! checks those as they happen, and lists what must still happen before the run may end.

mod cluster;
mod cuts;
pub(super) mod event_limits;
mod findings;
mod handovers;
mod journeys;
pub(super) mod kafka;
mod keys;
mod log_times;
mod node_changes;
mod rates;
mod trails;

use std::sync::Arc;

use chronon_broker::api::{CallId, Delivered, Refused, Request, Response};
use chronon_broker::report::Report;
use chronon_core::types::{GroupId, GroupInit, Membership};
use chronon_db::placement::Map;

use crate::config::BrokerSetup;
use crate::oracle::coordinator::{self, CoordinatorOracle};
use crate::oracle::replay::Replayed;
use crate::record::marks::MarkCounts;
use crate::time::WorldTime;
use cluster::Cluster;
pub(crate) use cluster::Placement;
use cuts::Cuts;
use event_limits::EventLimits;
pub(crate) use findings::Findings;
use handovers::Handovers;
pub(crate) use journeys::Journeys;
use kafka::{Kafka, Outcome};
use keys::Keys;
use log_times::LogTimes;
use node_changes::NodeChanges;
pub(super) use node_changes::is_definite;
use rates::Rates;
use trails::Trails;

/// Everything that users have asked for and received.
#[derive(Clone)]
pub(crate) struct History {
    pub findings: Findings,
    pub marks: MarkCounts,
    pub trails: Trails,
    /// The part for the users of logs and transactions.
    pub kafka: Kafka,
    /// The part for the changes of nodes.
    pub nodes: NodeChanges,
    /// The part for the events at the limits.
    pub limits: EventLimits,
    /// The part for the backups of all users.
    pub cuts: Cuts,
    pub handovers: Handovers,
    pub rates: Rates,
    pub cluster: Cluster,
    coordinator: CoordinatorOracle,
    keys: Keys,
    logs: LogTimes,
}

impl History {
    pub(crate) fn new(setup: &BrokerSetup, catalog: &GroupInit, machines: usize) -> Self {
        Self {
            findings: Findings::default(),
            marks: MarkCounts::default(),
            trails: Trails::default(),
            nodes: NodeChanges::new(setup, catalog),
            limits: EventLimits::new(setup),
            kafka: Kafka::new(setup),
            cuts: Cuts::new(setup, catalog.group),
            handovers: Handovers::default(),
            rates: Rates::new(setup, machines),
            coordinator: CoordinatorOracle::default(),
            keys: Keys::default(),
            logs: LogTimes::new(&setup.groups),
            cluster: Cluster::new(setup, machines),
        }
    }

    /// Records a committed entry.
    pub(crate) fn logged(&mut self, now: WorldTime, init: &GroupInit, replayed: &Replayed) {
        self.logs.note(init.group, &replayed.entry);
        self.cuts.logged(init.group, replayed);
        self.handovers.logged(now, init, &replayed.entry);
        if init.kind == "catalog" {
            match self.coordinator.logged(replayed) {
                Ok(count) => self.findings.counts.add(coordinator::INVARIANT, count),
                Err(violation) => self.findings.violations.push(violation),
            }
        }
    }

    /// Records the membership of a new epoch.
    pub(crate) fn entered(&mut self, now: WorldTime, group: GroupId, next: &Membership) {
        if self.nodes.entered(group, next, &mut self.findings) {
            self.cluster.members_changed(now);
        }
    }

    pub(crate) fn healed(&mut self, now: WorldTime) {
        self.rates.healed(now);
        self.cluster.healed(now);
    }

    /// Returns the time by which a clock fault has left a log ahead of `wall_ms`. Due times, leases
    /// and backoffs do not end until the clocks have caught up.
    pub(crate) fn log_lead_ms(&self, wall_ms: i64) -> i64 {
        self.logs.latest_live_ms() - wall_ms
    }

    /// Checks every obligation. The run may end once there is no violation among the findings.
    pub(crate) fn owed(&self, now: WorldTime, placement: &Placement, findings: &mut Findings) {
        self.nodes.owed(findings);
        self.kafka.owed(findings);
        self.limits.owed(findings);
        self.rates.owed(findings);
        self.cluster.owed(now, placement, findings);
    }

    pub(crate) fn has_newest_schema_in(&self, group: GroupId) -> bool {
        self.logs.has_newest_schema(group)
    }

    /// Returns true if every group has the newest schema.
    pub(crate) fn has_newest_schema(&self) -> bool {
        self.logs.have_all_newest_schema()
    }

    pub(crate) fn mapped(&mut self, map: &Arc<Map>) {
        self.nodes.mapped(map, &mut self.findings);
        self.logs.note_retired(map);
    }

    /// Records the start of a call of any user.
    pub(super) fn anyone_asked(&mut self, request: &Request) {
        self.keys.asked(request);
    }

    /// Checks deliveries to any user.
    pub(super) fn anyone_received(&mut self, deliveries: &[Delivered]) {
        for delivered in deliveries {
            self.keys.delivered(delivered, &mut self.findings);
            let id = &delivered.event.name.message_id;
            let source = Some(delivered.partition.group);
            self.logs.check_due(id, delivered.delivery.due_ms, source, &mut self.findings);
        }
    }

    pub(super) fn kafka_answered(&mut self, call: (CallId, &Request), result: &Result<Response, Refused>) {
        self.kafka.answered(call, result, &self.logs, &mut self.findings);
    }

    /// Records what a client has learnt about a batch or a transaction.
    pub(super) fn conclude(&mut self, write: usize, outcome: Outcome) {
        self.kafka.conclude(write, outcome, &mut self.findings);
    }

    /// Returns the time of a group's last entry, in milliseconds since the Unix epoch.
    pub(super) fn log_ms(&self, group: GroupId) -> i64 {
        self.logs.ms(group)
    }

    /// Records an entry of a broker's log output.
    pub(crate) fn reported(&mut self, now: WorldTime, report: &Report) {
        if let Report::LeaderMoved { .. } = report {
            self.cluster.leader_moved(now, &mut self.findings);
        }
    }
}
