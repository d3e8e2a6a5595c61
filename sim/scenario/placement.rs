//! The `[placement]` table of a scenario: reading it, and writing it for a saved run.

use std::fmt;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{NODE_REPLICAS_MAX, VOTERS_MAX};
use chronon_db::placement::Settings;

use super::error::Located;
use super::fault_scope::FaultScope;
use super::value::{Ns, Number, Spanned};
use crate::config::{PlacementSetup, PlacementStep, Setup};
use crate::time::{SECOND, WorldTime};
use crate::units::show_span;

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct PlacementShape {
    at: Option<Ns>,
    users_at: Option<Ns>,
    replicas: Option<Replicas>,
    replicas_per_node: Option<Number<1, { NODE_REPLICAS_MAX as u32 }>>,
    replace_after: Option<Ns>,
    move_rate: Option<u64>,
    zones: Option<Number<1, 100>>,
    #[serde(default)]
    dedicated: bool,
    writers: Option<Number<0, 10_000>>,
    #[serde(default)]
    steps: Vec<StepShape>,
}

#[derive(Debug, serde::Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct StepShape {
    at: Spanned<Ns>,
    #[serde(default)]
    add: Vec<Spanned<i64>>,
    #[serde(default)]
    enrol: Vec<Spanned<i64>>,
    #[serde(default)]
    readdress: Vec<Spanned<i64>>,
    #[serde(default)]
    drain: Vec<Spanned<i64>>,
    #[serde(default)]
    resume: Vec<Spanned<i64>>,
    #[serde(default)]
    decommission: Vec<Spanned<i64>>,
    #[serde(default)]
    destroy: Vec<Spanned<i64>>,
    replicas: Option<Replicas>,
}

type Replicas = Number<1, { VOTERS_MAX as u32 }>;

impl PlacementShape {
    /// Validates the table, and adds it to the run's brokers.
    pub(super) fn apply(&self, scope: &FaultScope, config: &mut Setup) -> Result<(), Located> {
        let usual = Settings::default();
        let time = |at: Option<Ns>| WorldTime::from_nanos(at.map_or(0, |at| at.0));
        let mut placement = PlacementSetup {
            at: time(self.at),
            users_at: time(self.users_at),
            replicas: self.replicas.map_or(usual.replicas, Number::get),
            replicas_per_node: self.replicas_per_node.map_or(usual.replicas_per_node, Number::get),
            replace_after_ns: self.replace_after.map_or(usual.replace_after.as_nanos(), |span| span.0),
            move_rate: self.move_rate.unwrap_or(usual.move_rate),
            zones: self.zones.map_or(1, Number::get),
            dedicated: self.dedicated,
            writers: self.writers.map_or(0, Number::get),
            steps: self.steps.iter().map(|step| step.read(scope)).collect::<Result<Vec<_>, _>>()?.concat(),
        };
        placement.steps.order_by_key(|(at, _)| *at);
        let mut groups = config.broker.iter().flat_map(|broker| &broker.groups);
        let changes_members = groups.any(|group| config.changes_members_of(*group));
        let problem = match &mut config.broker {
            None => "it needs a [broker] table",
            Some(broker) if broker.remove_node => "use a step with `decommission` in place of `remove_node`",
            Some(_) if changes_members => {
                "it chooses the members of the brokers' groups, so no [[change]] may"
            }
            _ if placement.at.max(placement.users_at).as_nanos() > scope.length_ns => {
                "`at` and `users_at` must be within the length"
            }
            _ if placement.replace_after_ns < SECOND => "`replace_after` must be at least 1s",
            _ if (1..1024).contains(&placement.move_rate) => "`move_rate` must be 0, or at least 1024",
            Some(broker) => {
                broker.placement = Some(placement);
                config.steps_max = config.placed_steps_max();
                return Ok(());
            }
        };
        Err(Located::nowhere(format!("[placement]: {problem}")))
    }
}

impl StepShape {
    fn read(&self, scope: &FaultScope) -> Result<Vec<(WorldTime, PlacementStep)>, Located> {
        let kinds = [
            PlacementStep::Add,
            PlacementStep::Enrol,
            PlacementStep::Readdress,
            PlacementStep::Drain,
            PlacementStep::Resume,
            PlacementStep::Destroy,
            PlacementStep::Decommission,
        ];
        let at = WorldTime::from_nanos(self.at.get_ref().0);
        let mut steps = Vec::new();
        for (kind, nodes) in kinds.iter().zip([
            &self.add,
            &self.enrol,
            &self.readdress,
            &self.drain,
            &self.resume,
            &self.destroy,
            &self.decommission,
        ]) {
            for node in nodes {
                steps.push((at, kind(scope.node(node)?)));
            }
        }
        steps.extend(self.replicas.map(|count| (at, PlacementStep::Replicas(count.get()))));
        if steps.is_empty() || at.as_nanos() > scope.length_ns {
            let what = format!(
                "a step must name a change, and be within the length of {}",
                show_span(scope.length_ns)
            );
            return Err(Located::at(self.at.span(), what));
        }
        Ok(steps)
    }
}

pub(super) fn write(f: &mut fmt::Formatter<'_>, setup: &PlacementSetup) -> fmt::Result {
    let PlacementSetup {
        at,
        users_at,
        replicas,
        replicas_per_node,
        replace_after_ns,
        move_rate,
        zones,
        dedicated,
        writers,
        steps,
    } = setup;
    writeln!(f, "\n[placement]")?;
    for (key, ns) in
        [("at", at.as_nanos()), ("users_at", users_at.as_nanos()), ("replace_after", *replace_after_ns)]
    {
        writeln!(f, "{key} = \"{}\"", show_span(ns))?;
    }
    writeln!(f, "replicas = {replicas}\nreplicas_per_node = {replicas_per_node}\nmove_rate = {move_rate}")?;
    writeln!(f, "zones = {zones}\ndedicated = {dedicated}\nwriters = {writers}\nsteps = [")?;
    for (at, step) in steps {
        let change = match step {
            PlacementStep::Add(node) => format!("add = [{node}]"),
            PlacementStep::Enrol(node) => format!("enrol = [{node}]"),
            PlacementStep::Readdress(node) => format!("readdress = [{node}]"),
            PlacementStep::Drain(node) => format!("drain = [{node}]"),
            PlacementStep::Resume(node) => format!("resume = [{node}]"),
            PlacementStep::Decommission(node) => format!("decommission = [{node}]"),
            PlacementStep::Destroy(node) => format!("destroy = [{node}]"),
            PlacementStep::Replicas(count) => format!("replicas = {count}"),
        };
        writeln!(f, "  {{ at = \"{}\", {change} }},", show_span(at.as_nanos()))?;
    }
    writeln!(f, "]")
}
