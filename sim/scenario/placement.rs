//! The `[placement]` table of a scenario.

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{NODE_REPLICAS_MAX, NodeId, VOTERS_MAX};
use chronon_db::placement::Settings;
use chronon_testbed::dialect::{self, Form, Table, flag, number};

use super::forms::{SPAN_NS_MAX, Scope, count, large_count};
use crate::config::{PlacementSetup, PlacementStep, Setup};
use crate::time::{SECOND, WorldTime};

/// The steps of one time.
type Steps = (WorldTime, Vec<PlacementStep>);

pub(super) fn keys(table: &mut Table<'_>, setup: &mut Setup, scope: &Scope) {
    let mut placement = setup.placement().cloned();
    let meaning = "places the brokers' groups on a changing set of up to 120 nodes";
    table.optional_table("placement", meaning, &mut placement, blank(), |table, placement| {
        settings(table, placement, scope)
    });
    if placement.is_none() || !table.is_reading() {
        return;
    }
    let mut groups = setup.broker.iter().flat_map(|broker| &broker.groups);
    let changes_members = groups.any(|group| setup.changes_members_of(*group));
    let problem = match &mut setup.broker {
        None => "it needs a [broker] table",
        Some(broker) if broker.remove_node => "use a step with `decommission` in place of `remove_node`",
        Some(_) if changes_members => "it chooses the members of the brokers' groups, so no [[change]] may",
        Some(broker) => {
            broker.placement = placement;
            setup.steps_max = setup.placed_steps_max();
            return;
        }
    };
    table.refuse("placement", format!("[placement]: {problem}"));
}

fn blank() -> PlacementSetup {
    let usual = Settings::default();
    PlacementSetup {
        at: WorldTime::ZERO,
        users_at: WorldTime::ZERO,
        replicas: usual.replicas,
        replicas_per_node: usual.replicas_per_node,
        replace_after_ns: usual.replace_after.as_nanos(),
        move_rate: usual.move_rate,
        zones: 1,
        dedicated: false,
        writers: 0,
        steps: Vec::new(),
    }
}

fn settings(table: &mut Table<'_>, setup: &mut PlacementSetup, scope: &Scope) {
    table.key("at", scope.moment_or_end(), &mut setup.at, "time at which the operator turns placement on");
    table.key("users_at", scope.moment_or_end(), &mut setup.users_at, "time at which the other users start");
    table.key("replicas", replicas(), &mut setup.replicas, "voters of each group");
    let meaning = "mean replicas on a node, up to which groups are founded";
    table.key(
        "replicas_per_node",
        number(1..=NODE_REPLICAS_MAX as u32),
        &mut setup.replicas_per_node,
        meaning,
    );
    let meaning = "time after which a silent node is replaced";
    table.key("replace_after", dialect::span(SECOND..=SPAN_NS_MAX), &mut setup.replace_after_ns, meaning);
    let rate = large_count()
        .checked(|rate| (1..1024).contains(rate).then(|| "0, or at least 1024, is allowed".to_owned()));
    table.key(
        "move_rate",
        rate,
        &mut setup.move_rate,
        "bytes a second at which a move copies; 0 is any rate",
    );
    table.key(
        "zones",
        number(1..=100),
        &mut setup.zones,
        "number of zones; a node's zone is its id modulo this",
    );
    let meaning = "a user who creates, writes and deletes topics with groups of their own";
    table.key("dedicated", flag(), &mut setup.dedicated, meaning);
    table.key(
        "writers",
        count(10_000),
        &mut setup.writers,
        "publishers that send 2 KiB events without a pause",
    );
    let mut rows = Vec::from_iter(setup.steps.iter().map(|(at, step)| (*at, vec![*step])));
    let meaning = "changes of nodes; the operator skips one that the cluster refuses";
    table.tables("steps", meaning, &mut rows, Steps::default(), |table, row| step_keys(table, row, scope));
    setup.steps =
        rows.into_iter().flat_map(|(at, steps)| steps.into_iter().map(move |step| (at, step))).collect();
    setup.steps.order_by_key(|(at, _)| *at);
}

fn replicas<'a>() -> Form<'a, u32> {
    number(1..=VOTERS_MAX as u32)
}

fn step_keys(table: &mut Table<'_>, (at, steps): &mut Steps, scope: &Scope) {
    table.required("at", scope.moment_or_end(), at, "time of the change");
    let before = std::mem::take(steps);
    for (name, step_of, meaning) in NODE_STEPS {
        let nodes = before.iter().filter_map(|step| step.node().filter(|node| step_of(*node) == *step));
        let mut nodes = Vec::from_iter(nodes);
        table.key(name, scope.node().list("[1, 2]").or(Vec::new()), &mut nodes, meaning);
        steps.extend(nodes.into_iter().map(step_of));
    }
    let mut count = if let [PlacementStep::Replicas(count)] = before[..] { Some(count) } else { None };
    table.key("replicas", replicas().optional(), &mut count, "new number of voters of each group");
    steps.extend(count.map(PlacementStep::Replicas));
    if table.is_sound() && steps.is_empty() {
        table.refuse("at", "a step must name a change");
    }
}

type NodeStep = fn(NodeId) -> PlacementStep;

/// The steps of one table happen in this order.
const NODE_STEPS: [(&str, NodeStep, &str); 7] = [
    ("add", PlacementStep::Add, "nodes to add"),
    ("enrol", PlacementStep::Enrol, "nodes that join by themselves, in place of any that is decommissioned"),
    ("readdress", PlacementStep::Readdress, "nodes that get another address"),
    ("drain", PlacementStep::Drain, "nodes to drain"),
    ("resume", PlacementStep::Resume, "nodes whose drain to cancel"),
    ("destroy", PlacementStep::Destroy, "machines to lose for good, each once all groups can spare it"),
    ("decommission", PlacementStep::Decommission, "nodes to drain and remove"),
];
