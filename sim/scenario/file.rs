//! The top level of a scenario file, and the checks across its tables.

use chronon_core::types::PLACED_NODES_MAX;
use chronon_testbed::dialect::{Mistake, Table, flag, seed, text};

use super::forms::{Scope, count, large_count, limit, span, time};
use super::{
    Scenario, brokers, changes, cluster, consensus, expect, faults, groups, nodes_up_to, placement, workloads,
};
use crate::config::{BrokerSetup, Fork, NODES_MAX, Setup};
use crate::time::{SECOND, WorldTime};

/// `kinds` are the kinds of group that the file may have. Without any, it may have all.
pub(super) fn keys(table: &mut Table<'_>, scenario: &mut Scenario, kinds: &[&str]) {
    let Scenario { name, config: setup, expect, choice, ignored_keys, .. } = scenario;
    table.required("name", text(), name, "the scenario's title");
    table.key("seed", seed(), &mut setup.seed, "the seed of all random draws").always();
    let meaning = "duration of the fault phase; faults that would last longer end with it";
    table.required("length", span(), &mut setup.faults_ns, meaning);
    let meaning =
        "the protocol of all groups; `run` tries both unless the file names the messages or marks of one";
    table.key("consensus", consensus::choice().optional(), choice, meaning).usually("by what the file names");
    settings(table, setup);
    let nodes_max = if table.has("placement") { PLACED_NODES_MAX as u32 } else { NODES_MAX };
    if table.is_reading() {
        // With all nodes, a wrong count causes no further mistakes.
        setup.nodes = nodes_up_to(nodes_max);
    }
    table.table("cluster", "nodes, disks, links, clocks and limits", |table| {
        cluster::keys(table, setup, nodes_max);
        ignored_keys.extend(table.has("protocol").then_some("cluster.protocol"));
    });
    let scope = Scope::of(setup);
    cluster::links(table, &mut setup.distances, &scope);
    let protocols = groups::keys(table, setup, kinds);
    let has_schema_time = broker(table, setup, &scope, kinds);
    table.table("clients", "the simulated clients and their request rate", |table| {
        groups::clients(table, setup)
    });
    workloads(table, setup, kinds);
    let scope = Scope::of(setup);
    ignored_keys.extend(faults::keys(table, setup, &scope).then_some("install.protocol"));
    ignored_keys.extend(has_schema_time.then_some("broker.schema_3_at"));
    let change_spans = changes::keys(table, &mut setup.changes, &scope);
    placement::keys(table, setup, &scope);
    forks(table, &mut setup.forks);
    expect::table(table, expect, setup.beyond_budget);
    if !table.is_sound() {
        return;
    }
    setup.steps_max = setup.steps_max.max(setup.faults_ns / SECOND * STEPS_A_SECOND_MAX);
    if let Err((index, what)) = setup.check_changes() {
        table.record(Mistake::at(change_spans[index].clone(), what));
    }
    for (key, checked) in [
        ("cluster", check_limits(setup)),
        ("operations_min", check_requests(setup)),
        ("broker", brokers::check(setup)),
    ] {
        checked.unwrap_or_else(|what| table.refuse(key, what));
    }
    match consensus::apply(*choice, &protocols, expect, setup) {
        Ok(is_for_both) => scenario.is_for_both = is_for_both,
        Err(what) => table.refuse(if choice.is_some() { "consensus" } else { "group" }, what),
    }
}

fn settings(table: &mut Table<'_>, setup: &mut Setup) {
    table.key(
        "heal",
        span(),
        &mut setup.heal_ns,
        "time allowed for the cluster to converge after the fault phase",
    );
    let meaning = "clients continue until this many operations are acknowledged";
    table.key("operations_min", large_count(), &mut setup.operations_min, meaning);
    let meaning = "allows more damage than the design tolerates; the cluster may stall but must stay safe";
    table.key("beyond_budget", flag(), &mut setup.beyond_budget, meaning);
    table.key(
        "disks_lost_max",
        limit(),
        &mut setup.disks_lost_max,
        "maximum number of disks wiped or rolled back",
    );
    let meaning = "dense histories of commands that run without a cluster at the end";
    table.key("mixes", count(ROUNDS_MAX), &mut setup.mixes, meaning);
    let meaning = "rounds of staged disasters that run on clusters of their own at the end";
    table.key("drills", count(ROUNDS_MAX), &mut setup.drills, meaning);
}

/// Returns true if the table has the key `schema_3_at`.
fn broker(table: &mut Table<'_>, setup: &mut Setup, scope: &Scope, kinds: &[&str]) -> bool {
    let mut mixes = 0;
    let mut has_schema_time = false;
    let meaning = "a broker on every node, and the users who call it";
    table.optional_table("broker", meaning, &mut setup.broker, BrokerSetup::default(), |table, broker| {
        brokers::keys(table, broker, scope);
        table.key("mixes", count(ROUNDS_MAX), &mut mixes, "sets the file's `mixes`, and `drills = 1`");
        has_schema_time = table.has("schema_3_at");
    });
    if !table.is_reading() {
        return false;
    }
    if !table.has("mixes") {
        setup.mixes = mixes;
    }
    if !table.has("drills") {
        setup.drills = mixes.min(1);
    }
    brokers::supply_groups(setup, !table.has("group"), kinds)
        .unwrap_or_else(|what| table.refuse("broker", what));
    has_schema_time
}

fn workloads(table: &mut Table<'_>, setup: &mut Setup, kinds: &[&str]) {
    let meaning = "receivers of side effects; for groups of kind `post`";
    table.table("sinks", meaning, |table| workloads::sinks(table, &mut setup.sinks));
    let meaning = "handling of dead-lettered side effects";
    table.table("operator", meaning, |table| workloads::operator(table, &mut setup.operator));
    let meaning = "client behaviour for groups of kind `events`";
    table.table("events", meaning, |table| workloads::events(table, &mut setup.events));
    let meaning = "topic and consumer group settings for groups of kind `events`";
    table.table("topics", meaning, |table| workloads::topics(table, &mut setup.topics));
    let meaning = "inconvenient behaviour of clients, workers and sinks";
    table.table("habits", meaning, |table| workloads::habits(table, &mut setup.habits));
    for (name, kind) in [("sinks", "post"), ("events", "events"), ("topics", "events")] {
        // The own kinds of a custom application may use the table too.
        if table.is_sound() && table.has(name) && kinds.contains(&kind) && !setup.has_kind(kind) {
            table.refuse(
                name,
                format!(
                    "[{name}] only applies to groups of kind `{kind}`; add such a group or remove the table"
                ),
            );
        }
    }
}

fn forks(table: &mut Table<'_>, forks: &mut Vec<Fork>) {
    let mut last_at = None;
    let meaning =
        "times at which the run switches to another stream of random numbers (a branch of the seed)";
    table.tables("fork", meaning, forks, Fork { at: WorldTime::ZERO, branch: 0 }, |table, fork| {
        table.required("at", time(span()), &mut fork.at, "the last instant before the switch");
        table.required("branch", seed(), &mut fork.branch, "number of the stream after it");
        if table.is_sound() && last_at.replace(fork.at) >= Some(fork.at) {
            table.refuse("at", "each [[fork]] must be later than the previous one");
        }
    });
}

fn check_requests(setup: &Setup) -> Result<(), String> {
    let most = setup.clients.requests_max.saturating_mul(setup.asking.len() as u64);
    if setup.operations_min <= most {
        return Ok(());
    }
    Err(format!(
        "operations_min is {}, but with requests_max {} the clients send at most {most} requests; lower the first or \
         raise the second",
        setup.operations_min, setup.clients.requests_max
    ))
}

/// Checks that the node and storage limits are consistent with each other.
fn check_limits(setup: &Setup) -> Result<(), String> {
    setup.node(setup.nodes[0]).validate().map_err(|error| error.to_string())?;
    setup.engine.validate(setup.groups.len()).map_err(|error| error.to_string())
}

/// Step budget per simulated second. A run that exceeds it is assumed to loop, and fails.
const STEPS_A_SECOND_MAX: u64 = 1_000;
const ROUNDS_MAX: u32 = 10_000;
