//! Gauges that are set from the node's status report on every scrape.

use std::time::Instant;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use super::ages::Ages;
use super::{Labels, Seconds, signed};
use chronon_core::node::Role;
use chronon_db::placement::Map;
use chronon_wire::status::readiness::has_leader;
use chronon_wire::status::{ConsensusReport, GroupReport, MemberReport, StatusReport};

#[derive(Clone, Debug, Default)]
pub(super) struct NodeMetrics {
    info: Family<Labels, Gauge>,
    ready: Gauge,
    disk_full: Gauge,
    clock_outvoted: Gauge,
    clocks_disagree: Gauge,
    time_ahead: Seconds,
    groups_diverged: Gauge,
    starts: Gauge,
    peers_linked: Gauge,
    peers_refused: Gauge,
    protocol: Family<Labels, Gauge>,
    has_leader: Family<Labels, Gauge>,
    leader: Family<Labels, Gauge>,
    lag: Family<Labels, Gauge>,
    high_watermark: Family<Labels, Gauge>,
    primary: Family<Labels, Gauge>,
    view: Family<Labels, Gauge>,
    head: Family<Labels, Gauge>,
    applied: Family<Labels, Gauge>,
    side_effects: Family<Labels, Gauge>,
    dead: Family<Labels, Gauge>,
    halted: Family<Labels, Gauge>,
    oldest: Family<Labels, Seconds>,
}

impl NodeMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        to.register("node_info", "Always 1; the label has the node's id", self.info.clone());
        to.register(
            "ready",
            "1 if the node can serve clients, so that /readyz answers 200",
            self.ready.clone(),
        );
        to.register("disk_full", "1 if the disk is full", self.disk_full.clone());
        let outvoted = "1 if this node's clock disagrees with a majority of the other nodes";
        to.register("clock_outvoted", outvoted, self.clock_outvoted.clone());
        let disagree = "1 if no majority of clocks agrees, so that commands are rejected";
        to.register("clocks_disagree", disagree, self.clocks_disagree.clone());
        to.register_with_unit(
            "time_ahead",
            "Furthest that any consensus group's log timestamps are ahead of the nodes' clocks; the \
             group's time does not advance until the clocks catch up",
            Unit::Seconds,
            self.time_ahead.clone(),
        );
        let diverged = "Consensus groups in which another voter computed a different state from the same log";
        to.register("groups_diverged", diverged, self.groups_diverged.clone());
        to.register(
            "starts",
            "Number of times that the node has started on this data directory",
            self.starts.clone(),
        );
        to.register("peers_linked", "Connected peers", self.peers_linked.clone());
        let refused = "Peers whose link was refused because they run other consensus protocols";
        to.register("peers_refused", refused, self.peers_refused.clone());
        let protocol = "Always 1; the label names the consensus group's protocol";
        to.register("group_protocol", protocol, self.protocol.clone());
        let leader = "Node id of the consensus group's leader (primary); 0 if this node knows none";
        to.register("group_leader", leader, self.leader.clone());
        let is_led = "1 if this node votes in the consensus group, and reaches its leader and a majority whose \
             clocks agree; 0 for every other group of the cluster";
        to.register("group_has_leader", is_led, self.has_leader.clone());
        to.register("group_term", "Raft's name for chronon_group_view", self.view.clone());
        let lag = "Entries in the leader's log that are not known to be durable on the member; only the \
             leader exports it";
        to.register("group_member_lag_entries", lag, self.lag.clone());
        let high_watermark = "Newest log entry (op) that is known to be durable on the member; only the \
             leader exports it";
        to.register("group_member_high_watermark_op", high_watermark, self.high_watermark.clone());
        to.register(
            "group_primary",
            "1 if this node is the primary (leader) of the consensus group",
            self.primary.clone(),
        );
        to.register(
            "group_view",
            "View number (election term) of this node's replica of the consensus group",
            self.view.clone(),
        );
        to.register(
            "group_head_op",
            "Number of the newest entry (op) in this node's log of the consensus group",
            self.head.clone(),
        );
        to.register(
            "group_applied_op",
            "Number of the newest log entry (op) that this node has applied to the consensus group's \
             state",
            self.applied.clone(),
        );
        to.register("group_side_effects", "Unfinished side effects", self.side_effects.clone());
        to.register("group_dead_side_effects", "Dead-lettered side effects", self.dead.clone());
        to.register(
            "group_halted",
            "1 if the consensus group is halted on this node: it has stopped applying its log at an entry \
             that it cannot execute",
            self.halted.clone(),
        );
        to.register_with_unit(
            "group_side_effects_oldest",
            "Age of the oldest unfinished side effect, at most this process's uptime",
            Unit::Seconds,
            self.oldest.clone(),
        );
    }

    pub(super) fn set_consensus(&self, report: &StatusReport, consensus: &ConsensusReport) {
        self.peers_refused.set(consensus.refusals().map(|_| 1).sum());
        self.protocol.clear();
        for GroupReport { group, .. } in &report.groups {
            let labels =
                vec![("group", group.to_string()), ("protocol", consensus.protocol(*group).to_string())];
            self.protocol.get_or_create(&labels).set(1);
        }
    }

    /// Gives every group of the map a series, so that one whose replicas are all down still has some.
    pub(super) fn set_leaders(&self, report: &StatusReport, map: &Map) {
        let placed = map.groups.keys().map(|group| (group.get(), false));
        let waiting = report.waiting.iter().map(|waiting| (waiting.group, false));
        let replicas = report.groups.iter().filter(|group| !group.is(Role::Outside));
        let held = replicas.map(|group| (group.group, has_leader(report, group)));
        self.has_leader.clear();
        for (group, is_led) in placed.chain(waiting).chain(held) {
            self.has_leader.get_or_create(&vec![("group", group.to_string())]).set(is_led.into());
        }
    }

    pub(super) fn set(&self, report: &StatusReport, ages: &Ages) {
        self.info.clear();
        self.info.get_or_create(&vec![("node", report.node.to_string())]).set(1);
        self.ready.set(report.ready.into());
        self.disk_full.set(report.full.into());
        self.clock_outvoted.set(report.is_outvoted().into());
        self.clocks_disagree.set(report.lacks_clock().into());
        self.time_ahead.set(report.ahead().as_secs_f64());
        self.groups_diverged
            .set(report.groups.iter().map(|group| i64::from(group.differs_at.is_some())).sum());
        self.starts.set(signed(report.incarnation));
        self.peers_linked.set(report.peers.iter().map(|peer| i64::from(peer.linked)).sum());
        // The series of former members, and of groups that this node no longer leads or holds, must go.
        let Self {
            lag,
            high_watermark,
            primary,
            leader,
            view,
            head,
            applied,
            side_effects,
            dead,
            halted,
            ..
        } = self;
        [lag, high_watermark, primary, leader, view, head, applied, side_effects, dead, halted]
            .into_iter()
            .for_each(Family::clear);
        self.oldest.clear();
        for group in &report.groups {
            for &MemberReport { node, acknowledged, .. } in &group.members {
                let Some((lag, durable)) = group.lag(node).zip(acknowledged) else { continue };
                let labels = vec![("group", group.group.to_string()), ("member", node.to_string())];
                self.lag.get_or_create(&labels).set(signed(lag));
                self.high_watermark.get_or_create(&labels).set(signed(durable));
            }
            let set = |family: &Family<Labels, Gauge>, value: i64| {
                family.get_or_create(&vec![("group", group.group.to_string())]).set(value);
            };
            let GroupReport { view, head, applied, side_effects, dead, .. } = group;
            set(&self.primary, (group.is(Role::Primary)).into());
            set(&self.leader, group.primary.map_or(0, signed));
            set(&self.view, signed(*view));
            set(&self.head, signed(*head));
            set(&self.applied, signed(*applied));
            set(&self.side_effects, signed(*side_effects));
            set(&self.dead, signed(*dead));
            set(&self.halted, group.halted.is_some().into());
            let age = ages.of(group.group, Instant::now()).as_secs_f64();
            self.oldest.get_or_create(&vec![("group", group.group.to_string())]).set(age);
        }
    }
}
