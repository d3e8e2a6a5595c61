//! The end-to-end oracles. They compute what users must see from the users' own calls and replies.
//!
//! This file passes each call, reply, delivery and post to the part that it concerns. Every part
//! checks those as they happen, and lists what must still happen before the run may end.

mod access;
mod cluster;
mod customer;
mod cuts;
mod deliveries;
pub(super) mod event_limits;
mod findings;
mod journeys;
pub(super) mod kafka;
mod keys;
mod ledger;
mod log_times;
mod node_changes;
mod orders;
mod rates;
mod restores;
mod schedules;
mod splits;
mod topics;
mod trails;
mod vault;

use std::sync::Arc;

use chronon_broker::api::{CallId, Delivered, Fate, Item, Refused, Request, Response};
use chronon_broker::io::{Post, PostOutcome};
use chronon_broker::report::{EndpointChange, Report};
use chronon_core::types::{Entry, GroupId, GroupInit, Membership};
use chronon_db::events::EventName;
use chronon_db::placement::Map;

use super::fields::grant_of;
use super::names::{CAMPAIGN_URL, CUSTOMER_URLS, HOOK, ORDERS, TICKS, VAULT};
use crate::config::BrokerSetup;
use crate::oracle::coordinator::{self, CoordinatorOracle};
use crate::record::marks::MarkCounts;
use crate::time::WorldTime;
use access::Access;
use cluster::Cluster;
pub(crate) use cluster::Placement;
use customer::Customer;
use cuts::Cuts;
use deliveries::Deliveries;
use deliveries::handovers::Handovers;
use event_limits::EventLimits;
pub(crate) use findings::Findings;
pub(crate) use journeys::Journeys;
use kafka::{Kafka, Outcome};
use keys::Keys;
use ledger::Ledger;
use log_times::LogTimes;
use node_changes::NodeChanges;
pub(super) use node_changes::is_definite;
use orders::Orders;
use rates::Rates;
use schedules::Schedules;
use splits::Splits;
use topics::Topics;
pub(super) use trails::Trails;
use vault::Vault;

/// Everything that users have asked for and received.
#[derive(Clone)]
pub(crate) struct History {
    pub findings: Findings,
    pub marks: MarkCounts,
    pub journeys: Journeys,
    /// The part for the officer's and the tenants' calls, which the other parts do not see.
    pub access: Access,
    /// The same for the auditor's calls.
    pub ledger: Ledger,
    has_auditor: bool,
    /// The part for the customer's calls and posts, likewise.
    pub customer: Customer,
    /// The part for the users of logs and transactions, likewise.
    pub kafka: Kafka,
    /// The part for the changes of nodes, likewise.
    pub nodes: NodeChanges,
    /// The part for the events at the limits, likewise.
    pub limits: EventLimits,
    pub splits: Splits,
    /// The part for the backups of all users.
    pub cuts: Cuts,
    pub handovers: Handovers,
    pub rates: Rates,
    coordinator: (GroupId, CoordinatorOracle),
    keys: Keys,
    logs: LogTimes,
    orders: Orders,
    deliveries: Deliveries,
    schedules: Schedules,
    topics: Topics,
    vault: Vault,
    cluster: Cluster,
}

impl History {
    pub(crate) fn new(setup: &BrokerSetup, catalog: &GroupInit, machines: usize) -> Self {
        Self {
            findings: Findings::default(),
            marks: MarkCounts::default(),
            journeys: Journeys::default(),
            nodes: NodeChanges::new(setup, catalog),
            limits: EventLimits::new(setup),
            access: Access::new(setup),
            customer: Customer::new(setup),
            kafka: Kafka::new(setup),
            ledger: Ledger::default(),
            splits: Splits::default(),
            cuts: Cuts::new(setup, catalog.group),
            handovers: Handovers::default(),
            rates: Rates::new(setup, machines),
            coordinator: (catalog.group, CoordinatorOracle::new(catalog)),
            keys: Keys::default(),
            has_auditor: setup.edits,
            logs: LogTimes::new(&setup.groups),
            orders: Orders::new(setup),
            deliveries: Deliveries::default(),
            schedules: Schedules::new(setup),
            topics: Topics::default(),
            vault: Vault::new(setup),
            cluster: Cluster::new(setup, machines),
        }
    }

    /// Records a committed entry.
    pub(crate) fn logged(&mut self, group: GroupId, entry: &Entry) {
        self.logs.note(group, entry);
        self.vault.committed(self.logs.ms(group));
        self.customer.logged(group, entry);
        let (catalog, oracle) = &mut self.coordinator;
        if group == *catalog {
            match oracle.logged(entry) {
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

    pub(crate) fn healed(&mut self, now: WorldTime, wall_ms: i64) {
        self.schedules.healed(wall_ms);
        self.customer.healed(wall_ms);
        self.topics.healed();
        self.rates.healed(now);
        self.cluster.healed(now);
    }

    /// Returns the time by which a clock fault has left a log ahead of `wall_ms`. Due times, leases
    /// and backoffs do not end until the clocks have caught up.
    pub(crate) fn log_lead_ms(&self, wall_ms: i64) -> i64 {
        self.logs.latest_live_ms() - wall_ms
    }

    /// Returns the number of delivered occurrences whose instants precede the end of the fault phase.
    pub(crate) fn occurred_before_healing(&self) -> usize {
        self.schedules.occurred_before_healing()
    }

    /// Stops waiting for the events that are due after `due_ms`. They still must not arrive early.
    pub(crate) fn await_events_until(&mut self, due_ms: i64) {
        self.orders.awaited_until_ms = due_ms;
    }

    /// Checks every obligation. The run may end once there is no violation among the findings.
    pub(crate) fn owed(&self, now: WorldTime, placement: &Placement) -> Findings {
        let mut findings = Findings::default();
        self.nodes.owed(&mut findings);
        self.topics.owed(&mut findings);
        self.splits.owed(&mut findings);
        self.orders.owed(&mut findings);
        self.schedules.owed(&mut findings);
        self.topics.owed_by_consumers(&self.orders.due_after_the_run(), &mut findings);
        self.vault.owed(&mut findings);
        self.access.owed(placement.is_whole, &mut findings);
        if self.has_auditor {
            self.ledger.owed(&mut findings);
        }
        self.customer.owed(&mut findings);
        self.kafka.owed(&mut findings);
        self.limits.owed(&mut findings);
        self.rates.owed(&mut findings);
        self.cluster.owed(now, placement, &mut findings);
        findings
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

    /// Returns the events whose fate only a query can tell.
    pub(super) fn undecided(&self) -> Vec<EventName> {
        self.orders.undecided()
    }

    /// Records the start of a call of any user.
    pub(super) fn anyone_asked(&mut self, request: &Request) {
        self.keys.asked(request);
    }

    /// Checks deliveries to any user.
    pub(super) fn anyone_received(&mut self, deliveries: &[Delivered]) {
        deliveries.iter().for_each(|delivered| self.keys.delivered(delivered, &mut self.findings));
    }

    /// Records the start of a call.
    pub(super) fn asked(&mut self, now: WorldTime, call: CallId, request: &Request) {
        match topic_of(request) {
            Some(ORDERS) => self.orders.asked((now, call), request, self.topics.pause(), &mut self.journeys),
            Some(VAULT) => self.vault.asked(request, &self.logs),
            Some(TICKS) => self.schedules.asked(request, &self.logs),
            _ => {}
        }
        self.deliveries.asked(request);
        self.topics.asked(request);
        self.splits.asked(request);
    }

    /// Checks the end of a call. `items` are those of a finite stream.
    pub(super) fn answered(
        &mut self,
        now: WorldTime,
        (call, request): (CallId, &Request),
        items: &[Item],
        result: &Result<Response, Refused>,
    ) {
        let Self { findings, journeys, logs, .. } = self;
        // The catalog refuses some other valid requests while a topic is being deleted.
        if matches!(request, Request::Publish(_) | Request::PublishBatch(_) | Request::SetSchedule(_)) {
            findings.check("ValidAccepted", !matches!(result, Err(Refused::Invalid(_))), || {
                format!("expected a valid {} not to be called invalid, but got {result:?}", request.name())
            });
        }
        match topic_of(request) {
            Some(ORDERS) => self.orders.answered((now, call), request, result, findings, journeys),
            Some(VAULT) => self.vault.answered(request, items, result, findings),
            Some(TICKS) => self.schedules.answered(request, result, logs),
            _ => {}
        }
        self.deliveries.answered(now, request, result, findings, journeys);
        self.topics.answered(request, result, &self.deliveries, findings);
        self.splits.answered(request, result, findings);
        self.cluster.answered(request, result);
    }

    pub(super) fn kafka_asked(&mut self, call: CallId, request: &Request) {
        self.kafka.asked(call, request);
        if let Request::GrowLog(call) = request {
            self.splits.grows_once(&call.topic);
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

    /// Checks a delivery. `is_read` is false if its consumer never reads it.
    pub(super) fn delivered(&mut self, now: WorldTime, delivered: &Delivered, is_read: bool) {
        let Self { findings, logs, .. } = self;
        self.splits.seen(&delivered.partition, findings);
        let label = if delivered.partition.topic.name == TICKS {
            self.schedules.delivered(delivered, logs, findings)
        } else {
            self.orders.delivered(delivered, is_read, (logs, self.topics.pause()), findings)
        };
        if let Some(label) = label {
            self.deliveries.delivered(now, label, delivered, findings, &mut self.journeys);
        }
    }

    /// Checks a report of a watched event.
    pub(super) fn watched(&mut self, call: CallId, name: &EventName, fate: &Fate) {
        self.orders.told(call, name, fate, &mut self.findings);
    }

    /// Checks a webhook request.
    pub(crate) fn posted(&mut self, now: WorldTime, post: &Post, is_processed: bool, outcome: &PostOutcome) {
        let Self { findings, logs, .. } = self;
        self.rates.posted(now, post, findings);
        if post.target == CAMPAIGN_URL {
            return;
        }
        if post.target.starts_with(CUSTOMER_URLS) {
            return self.customer.posted(post, outcome, logs, findings);
        }
        let grant = grant_of(post);
        self.topics.posted(grant, findings);
        let at = (&*logs, self.topics.pause());
        if let Some(label) = self.orders.posted(post, grant.0, is_processed, at, findings) {
            self.journeys.posted(now, &label, grant, outcome);
        }
    }

    /// Records an entry of a broker's log output.
    pub(crate) fn reported(&mut self, now: WorldTime, report: &Report) {
        match report {
            Report::LeaderMoved { .. } => self.cluster.leader_moved(now, &mut self.findings),
            Report::Compacted { events: 1.., .. } => self.vault.compacted(),
            Report::Survey(groups) => self.topics.surveyed(groups),
            Report::Endpoint { topic, endpoint, change: EndpointChange::Paused { .. } }
                if topic == ORDERS && endpoint == HOOK =>
            {
                self.topics.endpoint_paused(&self.logs);
            }
            _ => {}
        }
    }
}

/// Returns the topic of a call that concerns one.
fn topic_of(request: &Request) -> Option<&str> {
    Some(match request {
        Request::Publish(call) => &call.topic,
        Request::PublishBatch(call) => &call.events.listed().first()?.0,
        Request::ReplaceEvent(call) => &call.topic,
        Request::CancelEvents(call) => &call.topic,
        Request::RescheduleEvents(call) => &call.topic,
        Request::DescribeEvents(call) => &call.topic,
        Request::WatchEvent(call) => &call.topic,
        Request::ListScheduled(call) => &call.topic,
        Request::Replay(call) => &call.topic,
        Request::SetSchedule(call) => &call.topic,
        Request::PauseSchedule(call) => &call.topic,
        Request::Backfill(call) => &call.topic,
        Request::Backup(call) if call.topics == [VAULT] => VAULT,
        Request::Restore(_) => VAULT,
        Request::Claim(call) if call.topic == VAULT => VAULT,
        Request::AlterTopic(call) => &call.topic,
        Request::PauseTopic(call) => &call.topic,
        Request::CreateGroup(call) => &call.topic,
        Request::PauseGroup(call) => &call.topic,
        Request::SetEndpoint(call) => &call.topic,
        _ => return None,
    })
}
