//! Scenario files: TOML descriptions of a simulated run, with its cluster, workload, timed faults
//! and expectations.
//!
//! ```toml
//! name = "the primary crashes"
//! seed = 7
//! length = "20s"
//!
//! [cluster]
//! nodes = 3
//!
//! [[group]]
//! kind = "register"
//!
//! [[fault]]
//! crash = { at = "5s", node = 2, down = "1s" }
//!
//! [expect]
//! committed_min = 100
//! ```
//!
//! `[events]` configures the clients of groups of kind `events`: the mix of their requests, when
//! events are due, and when consumers start. `[expect]` can require event outcomes, as in
//! `fates_min = { duplicate = 100 }`.
//!
//! `[[fork]]` takes all random draws after `at` from another `branch` of the seed. A forked run is
//! saved that way.
//!
//! [`keys()`] and `chronon-sim list --keys` describe every key; see also `docs/simulator/scenarios.md`.
//! Errors give the file, line and column, the offending value and the allowed values.

pub(crate) mod aliases;
mod brokers;
mod changes;
mod consensus;
mod descriptions;
pub(crate) mod error;
mod expect;
mod fault_scope;
mod fault_shape;
pub(crate) mod files;
mod keys;
mod links;
mod placement;
mod save;
pub(crate) mod schema;
mod shape;
mod staged;
mod strikes;
mod value;

use std::num::NonZeroU32;
use std::ops::Range;
use std::path::Path;

use chronon_core::types::{Archiving, ClusterId, GroupId, GroupInit, NodeId, PLACED_NODES_MAX, Protocol};
use chronon_testbed::input::{Limit, is_saved_scenario};

use crate::config::{Asks, CLIENTS_MAX, Fork, GROUPS_MAX, NODES_MAX, Setup};
use crate::faults::plan::kind::sort_plan;
use crate::run::{Cause, Report, Unmet};
use crate::time::{SECOND, WorldTime};
use changes::changes;
use error::Located;
use expect::Expect;
use fault_scope::FaultScope;
use fault_shape::FaultShape;
pub use files::files_of;
pub use keys::{Key, Table, keys};
pub(crate) use save::text_of_run;
use shape::{ClientsShape, File, ForkShape, GroupShape};
use value::{Count, NodesShape, Number, Spanned};

/// A parsed and validated scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The scenario's title. It does not affect the run.
    pub name: String,
    config: Setup,
    expect: Expect,
    is_for_both: bool,
    has_consensus_key: bool,
    ignored_keys: Vec<&'static str>,
}

impl Scenario {
    /// Reads a scenario file. `kinds` lists the group kinds that it may use.
    ///
    /// If `path` does not exist and its folder's `scenarios.index` records it as moved, reads the
    /// moved file.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message gives the line, the column, the offending
    /// value and the allowed values.
    pub fn load(path: &Path, kinds: &[&str]) -> Result<Self, String> {
        let path = &files::current_path(path)?;
        let text = Limit::TOML.read_text(path).map_err(|error| format!("{}: {error}", path.display()))?;
        Self::parse(&text, kinds).map_err(|error| error.show(&path.display().to_string(), &text))
    }

    pub(crate) fn parse(text: &str, kinds: &[&str]) -> Result<Self, Located> {
        let mut file: File = toml::from_str(text).map_err(|error| Located::of_toml(&error, text))?;
        let is_placed = file.placement.is_some();
        let nodes = nodes(&file.cluster.nodes, if is_placed { PLACED_NODES_MAX as u32 } else { NODES_MAX })?;
        let mut config = quiet_run(&nodes, &[]);
        config.seed = file.seed.unwrap_or(1);
        config.faults_ns = file.length.0;
        config.beyond_budget = file.beyond_budget;
        config.disks_lost_max = file.disks_lost_max.map_or(config.disks_lost_max, Count::get);
        config.heal_ns = file.heal.map_or(config.heal_ns, |heal| heal.0);
        file.cluster.apply(&mut config)?;
        config.close_on_kill = file.cluster.close_on_kill;
        config.reset_every_ns = file.cluster.reset_every.map_or(0, |every| every.0);
        config.disk_writes_max = file.cluster.disk_writes_max.and_then(|most| NonZeroU32::new(most.get()));
        config.flush_gap_ns = file.cluster.flush_gap.map_or(0, |gap| gap.0);
        config.hot_rows = file.cluster.hot_rows.and_then(|rows| NonZeroU32::new(rows.get()));
        config.operations_min = file.operations_min.unwrap_or(config.operations_min);
        let broker_mixes = file.broker.as_ref().and_then(|broker| broker.mixes).map_or(0, Number::get);
        config.mixes = file.mixes.map_or(broker_mixes, Number::get);
        config.drills = file.drills.map_or(broker_mixes.min(1), Number::get);
        let cluster = file.cluster.id.map_or(config.groups[0].cluster, |id| ClusterId::new(u128::from(id)));
        config.groups = groups(&file.group, kinds, &nodes, cluster)?;
        if let Some(broker) = &mut file.broker {
            broker.supply_groups(&mut config, file.group.is_empty(), kinds)?;
        }
        check_limits(&config)?;
        file.clients.apply(&mut config.clients);
        if let Some(sinks) = &file.sinks {
            check_table_applies((sinks.span(), "sinks"), "post", kinds, &config.groups)?;
            sinks.get_ref().apply(&mut config.sinks);
        }
        file.operator.apply(&mut config.operator);
        if let Some(events) = &file.events {
            check_table_applies((events.span(), "events"), "events", kinds, &config.groups)?;
            events.get_ref().apply(&mut config.events);
        }
        if let Some(topics) = &file.topics {
            check_table_applies((topics.span(), "topics"), "events", kinds, &config.groups)?;
            topics.get_ref().apply(&mut config.topics);
        }
        file.habits.apply(&mut config.habits);
        config.broker = file.broker.as_ref().map(|broker| broker.read(&config, is_placed)).transpose()?;
        let mut of_clients = config.groups.clone();
        of_clients.retain(|init| config.broker.iter().all(|broker| !broker.groups.contains(&init.group)));
        config.asking = asking(&file.clients, &of_clients)?;
        check_requests_suffice(&config)?;
        let groups = config.groups.iter().map(|init| init.group).collect();
        let scope = FaultScope { nodes, groups, clients: config.client_ids(), length_ns: config.faults_ns };
        config.distances = links::read(&file.link, &scope)?;
        scope.add_faults(&file.fault, &mut config)?;
        if let Some(fault) = file.fault.first()
            && config.has_ideal_log()
        {
            let what = "with `ideal_log`, nothing checks the nodes under this fault; remove one of the two";
            return Err(Located::at(fault.span(), what.to_owned()));
        }
        sort_plan(&mut config.plan);
        config.changes = changes(&file.change, &scope, &config.groups)?;
        file.placement.iter().try_for_each(|placement| placement.apply(&scope, &mut config))?;
        brokers::check_one_operator(&config)?;
        config.forks = forks(&file.fork)?;
        let checked = config.check_changes();
        checked.map_err(|(place, what)| Located::at(file.change[place].span(), what))?;
        config.steps_max = config.steps_max.max(config.faults_ns / SECOND * STEPS_A_SECOND_MAX);
        // A saved file holds the faults of a seed, which draws them without regard to whether they can strike.
        file.expect.all_faults.get_or_insert(!config.plan.is_empty() && !is_saved_scenario(text));
        let expect = Expect::read(std::mem::take(&mut file.expect), file.beyond_budget)?;
        let is_for_both = consensus::apply(&file, &expect, &mut config)?;
        let has_consensus_key = file.consensus.is_some();
        let ignored_keys = ignored_keys(&file);
        Ok(Self { name: file.name, config, expect, is_for_both, has_consensus_key, ignored_keys })
    }

    /// Returns a note for the user if the file has keys without effect.
    pub(crate) fn note(&self) -> Option<String> {
        if self.ignored_keys.is_empty() {
            return None;
        }
        Some(format!(
            "{}: no effect, because no node runs a version before 0.3.0; for an upgrade from that version, set \
             `build = \"previous\"` in [cluster]",
            self.ignored_keys.join(", ")
        ))
    }

    /// Returns the run that the file describes.
    pub(crate) fn run_config(&self) -> Setup {
        self.run_config_under(None)
    }

    /// Like [`Self::run_config`], with all groups under `consensus` if that is given.
    pub(crate) fn run_config_under(&self, consensus: Option<Protocol>) -> Setup {
        let setup = self.config.clone();
        match consensus.or(self.is_for_both.then_some(Protocol::Vsr)) {
            Some(protocol) => setup.under(protocol),
            None => setup,
        }
    }

    /// Returns the run in the form in which `replay --save` writes it.
    pub fn saved_text(&self) -> String {
        text_of_run(&self.name, &self.config)
    }

    /// Returns true if the scenario is meant for both protocols: it says so, or it names no protocol
    /// and none of a protocol's messages or marks. Its own run then uses VSR.
    pub fn is_for_both_protocols(&self) -> bool {
        self.is_for_both
    }

    /// Returns true if the expectations were written for a run under `consensus`. A file that names
    /// no protocol may predate Raft, and depend on VSR's order of primaries.
    pub(crate) fn has_expectations_for(&self, consensus: Option<Protocol>) -> bool {
        consensus != Some(Protocol::Raft) || !self.is_for_both || self.has_consensus_key
    }

    /// Returns the scenario's `[expect]` table as TOML, to append to a saved run.
    pub fn expectations(&self) -> String {
        self.expect.to_string()
    }

    /// Returns true if `cause` includes an expectation that asks for more than the run did.
    pub(crate) fn misses_a_minimum(&self, cause: &Cause) -> bool {
        matches!(cause, Cause::Unexpected { unmet } if unmet.iter().any(|unmet| !self.expect.is_maximum(&unmet.key)))
    }

    pub(crate) fn unmet(&self, report: &Report) -> Vec<Unmet> {
        self.expect.unmet(&self.run_config(), report)
    }

    /// Returns the report, marked as failed if the run misses an expectation.
    pub fn judge(&self, mut report: Report) -> Report {
        let unmet = self.unmet(&report);
        if report.cause.is_none() && !unmet.is_empty() {
            report.cause = Some(Cause::Unexpected { unmet });
        }
        report
    }
}

/// Returns the keys of a file that chose builds and schemas before those of version 0.3.0.
fn ignored_keys(file: &File) -> Vec<&'static str> {
    let mut keys = Vec::new();
    if file.cluster.protocol.is_some() {
        keys.push("cluster.protocol");
    }
    let installs_protocol =
        |fault: &FaultShape| matches!(fault, FaultShape::Install(install) if install.protocol.is_some());
    if file.fault.iter().any(|fault| installs_protocol(fault.get_ref())) {
        keys.push("install.protocol");
    }
    if file.broker.as_ref().is_some_and(|broker| broker.schema_3_at.is_some()) {
        keys.push("broker.schema_3_at");
    }
    keys
}

/// Rejects a table that only applies to groups of `kind` if the scenario has no such group.
/// Simulations without that kind skip the check, because their own kinds may use the table.
fn check_table_applies(
    (span, table): (Range<usize>, &str),
    kind: &str,
    kinds: &[&str],
    groups: &[GroupInit],
) -> Result<(), Located> {
    if !kinds.contains(&kind) || groups.iter().any(|init| init.kind == kind) {
        return Ok(());
    }
    let what =
        format!("[{table}] only applies to groups of kind `{kind}`; add such a group or remove the table");
    Err(Located::at(span, what))
}

/// Validates the `[[fork]]` tables, whose times must be strictly increasing.
fn forks(shapes: &[ForkShape]) -> Result<Vec<Fork>, Located> {
    let mut forks: Vec<Fork> = Vec::new();
    for ForkShape { at, branch } in shapes {
        let fork = Fork { at: WorldTime::from_nanos(at.get_ref().0), branch: *branch };
        if forks.last().is_some_and(|last| last.at >= fork.at) {
            return Err(Located::at(
                at.span(),
                "each [[fork]] must be later than the previous one".to_owned(),
            ));
        }
        forks.push(fork);
    }
    Ok(forks)
}

/// Checks that `requests_max` lets the clients reach `operations_min`.
fn check_requests_suffice(config: &Setup) -> Result<(), Located> {
    let most = config.clients.requests_max.saturating_mul(config.asking.len() as u64);
    if config.operations_min <= most {
        return Ok(());
    }
    Err(Located::nowhere(format!(
        "operations_min is {}, but with requests_max {} the clients send at most {most} requests; lower the first or raise the second",
        config.operations_min, config.clients.requests_max
    )))
}

/// Checks that the node and storage limits are consistent with each other.
fn check_limits(config: &Setup) -> Result<(), Located> {
    config.node(config.nodes[0]).validate().map_err(|error| Located::nowhere(error.to_string()))?;
    config.engine.validate(config.groups.len()).map_err(|error| Located::nowhere(error.to_string()))
}

/// Returns the default configuration of a scenario: no faults, and one group per kind with all
/// nodes as voters.
pub(crate) fn quiet_run(nodes: &[NodeId], kinds: &[&str]) -> Setup {
    let cluster = ClusterId::new(1);
    let kinds = if kinds.is_empty() { &["register"] } else { kinds };
    let groups: Vec<GroupInit> = (1..)
        .zip(kinds)
        .map(|(group, kind)| GroupInit {
            cluster,
            group: GroupId::new(group),
            kind: (*kind).to_owned(),
            voters: nodes.to_vec(),
            sessions_max: 1024,
            archive: None,
        })
        .collect();
    Setup {
        nodes: nodes.to_vec(),
        asking: Asks::everything(CLIENTS_DEFAULT, &groups),
        groups,
        // A file states its length. Programs that set none get that of the default seed.
        faults_ns: Setup::base_of_seed(1, &["register"]).faults_ns,
        ..Setup::default()
    }
}

/// Step budget per simulated second. A run that exceeds it is assumed to loop, and fails.
const STEPS_A_SECOND_MAX: u64 = 1_000;
/// Default number of clients.
const CLIENTS_DEFAULT: u32 = 3;

/// Returns the node ids 1 to `count`.
pub fn nodes_up_to(count: u32) -> Vec<NodeId> {
    (1..=u64::from(count)).map(NodeId::new).collect()
}

fn nodes(shape: &Spanned<NodesShape>, most: u32) -> Result<Vec<NodeId>, Located> {
    let count = |count: i64| within(&Spanned::new(shape.span(), count), 1, most, "nodes");
    match shape.get_ref() {
        NodesShape::Count(found) => Ok(nodes_up_to(count(*found)?)),
        NodesShape::Ids(ids) => {
            count(ids.len() as i64)?;
            let ids = ids.iter().map(|id| within(&Spanned::new(shape.span(), *id), 1, most, "node"));
            let ids = ids.collect::<Result<Vec<u32>, _>>()?;
            ascending(&ids, "nodes", shape.span())?;
            Ok(ids.into_iter().map(|id| NodeId::new(u64::from(id))).collect())
        }
    }
}

/// Returns the client-group pairs. By default every client uses every group.
fn asking(shape: &ClientsShape, groups: &[GroupInit]) -> Result<Vec<Asks>, Located> {
    let Some(named) = &shape.asking else {
        let count = shape.count.as_ref().map(|count| within(count, 1, CLIENTS_MAX, "clients"));
        return Ok(Asks::everything(count.transpose()?.unwrap_or(CLIENTS_DEFAULT), groups));
    };
    if let Some(count) = &shape.count {
        return Err(Located::at(count.span(), "set either `count` or `asking`, not both".to_owned()));
    }
    let mut asking = Vec::new();
    let mut clients = Vec::new();
    for shape in named {
        let client = within(&shape.get_ref().client, 1, CLIENTS_MAX, "client")?;
        clients.push(client);
        ascending(&clients, "clients", shape.get_ref().client.span())?;
        let Some(asked) = &shape.get_ref().groups else {
            asking.extend(groups.iter().map(|init| Asks { client, group: init.group }));
            continue;
        };
        let mut own = Vec::new();
        for group in asked {
            let found = within(group, 1, GROUPS_MAX, "group")?;
            if !groups.iter().any(|init| init.group.get() == found) {
                return Err(Located::at(
                    group.span(),
                    format!("there is no group {found}; use the id of a [[group]]"),
                ));
            }
            own.push(found);
            ascending(&own, "groups", group.span())?;
        }
        asking.extend(own.into_iter().map(|group| Asks { client, group: GroupId::new(group) }));
    }
    Ok(asking)
}

fn ascending(ids: &[u32], what: &str, span: Range<usize>) -> Result<(), Located> {
    if ids.is_sorted_by(|a, b| a < b) {
        return Ok(());
    }
    Err(Located::at(span, format!("{what} {ids:?}: list them in ascending order, without duplicates")))
}

fn groups(
    shapes: &[GroupShape],
    kinds: &[&str],
    nodes: &[NodeId],
    cluster: ClusterId,
) -> Result<Vec<GroupInit>, Located> {
    if shapes.len() > GROUPS_MAX as usize {
        let found = shapes.len();
        return Err(Located::nowhere(format!("{found} groups; at most {GROUPS_MAX} are allowed")));
    }
    let mut groups = Vec::new();
    let mut ids = Vec::new();
    for shape in shapes {
        let mut voters = nodes.to_vec();
        if let Some(named) = &shape.voters {
            let scope =
                FaultScope { nodes: nodes.to_vec(), groups: Vec::new(), clients: Vec::new(), length_ns: 0 };
            voters = named.iter().map(|voter| scope.node(voter)).collect::<Result<_, _>>()?;
        }
        match &shape.id {
            Some(id) => ids.push(within(id, 1, GROUPS_MAX, "group")?),
            None => ids.push(ids.last().map_or(1, |last| last + 1)),
        }
        ascending(&ids, "groups", shape.kind.span())?;
        let kind = shape.kind.get_ref().clone();
        if !kinds.contains(&kind.as_str()) {
            let known = kinds.join(", ");
            let what = format!("unknown kind `{kind}`; the known kinds are {known}");
            return Err(Located::at(shape.kind.span(), what));
        }
        let group = GroupId::new(ids[ids.len() - 1]);
        let init = GroupInit {
            cluster,
            group,
            kind,
            voters,
            sessions_max: shape.sessions_max.unwrap_or(1024),
            archive: shape.archive.as_ref().map(|archive| Archiving {
                chunk_bytes: archive.chunk_bytes,
                chunks_max: archive.chunks_max,
            }),
        };
        init.validate().map_err(|error| Located::at(shape.kind.span(), error.to_string()))?;
        groups.push(init);
    }
    if groups.is_empty() {
        let usual =
            if kinds.contains(&"register") { &["register"] } else { &kinds[kinds.len().saturating_sub(1)..] };
        groups = quiet_run(nodes, usual).groups;
        groups.iter_mut().for_each(|group| group.cluster = cluster);
    }
    Ok(groups)
}

/// Returns the number if it is in `least..=most`, and an error that names `what` otherwise.
fn within(number: &Spanned<i64>, least: u32, most: u32, what: &str) -> Result<u32, Located> {
    let found = *number.get_ref();
    match u32::try_from(found) {
        Ok(found) if (least..=most).contains(&found) => Ok(found),
        _ => Err(Located::at(number.span(), format!("{what} {found}: {least} to {most} are allowed"))),
    }
}

#[cfg(test)]
mod tests;
