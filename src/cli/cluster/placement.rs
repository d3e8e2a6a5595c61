//! `chronon cluster placement`, `drain` and `decommission`: record a change in the placement map, and
//! wait while the cluster carries it out. An interrupted command leaves the change in force.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::bail;
use chronon_broker::membership;
use chronon_core::node::Freshness;
use chronon_core::types::{Nanos, NodeId};
use chronon_db::placement::{Change, Map, PlacementError};
use chronon_server::config::parse_size;
use chronon_server::net::peer_resolver::Place;
use chronon_server::net::preflight;
use chronon_wire::status::placement::{PlacedNode, PlacementReport};
use clap::Args;
use serde_json::json;

use super::{CatchUpArgs, plan};
use crate::args::{NodesArgs, parse_node_id};
use crate::output::{Answer, counted, note, warn};
use crate::status::map::Catalog;
use crate::status::survey::Survey;

#[derive(Args, Debug)]
pub(crate) struct PlacementArgs {
    /// The number of nodes that hold each consensus group, 1 to 7; at first 3.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    replicas: Option<u32>,
    /// Create consensus groups until a node holds this many on average, 1 to 28; at first 16.
    #[arg(long, value_name = "N", value_parser = parse_count)]
    replicas_per_node: Option<u32>,
    /// Rebuild the replicas of a node that has been silent for this long; at first 10m.
    #[arg(long, value_name = "SPAN", value_parser = |text: &str| chronon_text::parse_seconds(text, 365 * 86_400))]
    replace_after: Option<u64>,
    /// The bytes a second at which a node copies a consensus group's archive, or 0 for no limit; at
    /// first 64MiB.
    #[arg(long, value_name = "SIZE", value_parser = parse_rate)]
    move_rate: Option<u64>,
    /// Put a node in a zone, such as a rack. A consensus group's replicas go to different zones. May
    /// be repeated.
    #[arg(long = "zone", value_name = "NODE=ZONE", value_delimiter = ',', value_parser = parse_zone)]
    zones: Vec<(NodeId, String)>,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Args, Debug)]
pub(crate) struct DrainArgs {
    /// The id of the node.
    #[arg(value_parser = parse_node_id)]
    node: NodeId,
    /// Make the node active again, so that it gets its share of the replicas.
    #[arg(long)]
    cancel: bool,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Args, Debug)]
pub(crate) struct DecommissionArgs {
    /// The id of the node.
    #[arg(value_parser = parse_node_id)]
    node: NodeId,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Args, Debug)]
pub(crate) struct ReaddressArgs {
    /// The id of the node.
    #[arg(value_parser = parse_node_id)]
    node: NodeId,
    /// The address on which it now listens for peers (its --peers-listen).
    #[arg(long, value_name = "HOST:PORT")]
    address: Place,
    #[command(flatten)]
    nodes: NodesArgs,
}

#[derive(Args, Debug)]
pub(super) struct WaitArgs {
    /// With placement, return once the change is recorded. `chronon cluster plan` shows its progress.
    #[arg(long, conflicts_with = "seconds")]
    pub no_wait: bool,
    #[command(flatten)]
    pub catch_up: CatchUpArgs,
    #[command(flatten)]
    pub nodes: NodesArgs,
}

pub(super) fn configure(args: &PlacementArgs) -> anyhow::Result<Answer> {
    let PlacementArgs { replicas, replicas_per_node, replace_after, move_rate, ref zones, ref wait } = *args;
    if replicas.or(replicas_per_node).is_none() && replace_after.or(move_rate).is_none() && zones.is_empty() {
        anyhow::ensure!(!wait.no_wait, "--no-wait needs a change, such as --replicas 3");
        return plan::show(&wait.nodes, false);
    }
    if let Some((node, _)) =
        zones.iter().find(|(node, zone)| zones.iter().any(|other| other.0 == *node && other.1 != *zone))
    {
        bail!("--zone gives node {node} two zones");
    }
    let replace_after = replace_after.map(Nanos::from_secs);
    let zones = zones.clone();
    let change = Change::Configure { replicas, replicas_per_node, replace_after, move_rate, zones };
    wait.carry_out(&[change], |report| {
        (report.settled && !(replicas.is_some() && plan::is_short(report))).then(|| plan::summary(report))
    })
}

pub(super) fn drain(DrainArgs { node, cancel, wait }: &DrainArgs) -> anyhow::Result<Answer> {
    if *cancel {
        return wait.carry_out(&[Change::Resume(*node)], |report| has_share(report, *node));
    }
    wait.carry_out(&[Change::Drain(*node)], |report| {
        (find(report, *node)?.state == "drained")
            .then(|| format!("node {node} is drained: it holds no data, and can be stopped"))
    })
}

pub(super) fn readdress(ReaddressArgs { node, address, nodes }: &ReaddressArgs) -> anyhow::Result<Answer> {
    let survey = Survey::of_connected(nodes).require_an_answer()?;
    let change = Change::Readdress { node: *node, address: address.to_string() };
    record(&survey, &Catalog::find(&survey, nodes)?, &change)?;
    let json = json!({ "node": node.get(), "address": address.to_string() });
    Ok(Answer::line(format!("node {node} has the address {address}"), json))
}

/// Returns true if a node of the map answers at another address than the map's. Its id is then no typing error.
pub(super) fn has_moved(map: &Map, node: NodeId, address: &Place) -> bool {
    let cluster = map.groups.values().next().map(|group| group.init.cluster);
    map.nodes
        .get(&node)
        .is_some_and(|entry| !entry.address.is_empty() && entry.address != address.to_string())
        && cluster.is_some_and(|cluster| {
            preflight::identify(address).is_ok_and(|found| found == Some((cluster, node)))
        })
}

pub(super) fn decommission(args: &DecommissionArgs) -> anyhow::Result<Answer> {
    remove(args.node, &args.wait)
}

pub(super) fn remove(node: NodeId, wait: &WaitArgs) -> anyhow::Result<Answer> {
    let answer = wait.carry_out(&[Change::Decommission(node)], |report| {
        find(report, node)
            .is_none()
            .then(|| format!("node {node} has left the cluster; stop it, and delete its data directory"))
    });
    match answer {
        Err(error) if error.downcast_ref() == Some(&PlacementError::UnknownNode(node)) => {
            let text = format!("node {node} is not in the cluster; no change was needed");
            Ok(Answer { text, ..plan::show(&wait.nodes, false)? })
        }
        answer => answer,
    }
}

/// Records the changes that add a node, and waits until it has its share and `old` has left.
pub(super) fn add(
    changes: &[Change],
    node: NodeId,
    old: Option<NodeId>,
    wait: &WaitArgs,
) -> anyhow::Result<Answer> {
    wait.carry_out(changes, |report| {
        has_share(report, node).filter(|_| old.is_none_or(|old| find(report, old).is_none()))
    })
}

fn has_share(report: &PlacementReport, node: NodeId) -> Option<String> {
    let own = find(report, node).filter(|own| report.settled && own.alive && own.state == "active")?;
    Some(format!("node {node} holds {} of {}", own.replicas, counted(report.groups.len(), "group")))
}

fn find(report: &PlacementReport, node: NodeId) -> Option<&PlacedNode> {
    report.nodes.iter().find(|own| own.node == node.get())
}

impl WaitArgs {
    /// Records the changes, and prints progress until `outcome` returns the command's answer.
    fn carry_out(
        &self,
        changes: &[Change],
        outcome: impl Fn(&PlacementReport) -> Option<String>,
    ) -> anyhow::Result<Answer> {
        let survey = Survey::of_connected(&self.nodes).require_an_answer()?;
        let catalog = Catalog::find(&survey, &self.nodes)?;
        changes.iter().try_for_each(|change| record(&survey, &catalog, change))?;
        // The given node may be the one that leaves.
        let nodes =
            NodesArgs { nodes: survey.own().map(|(address, _)| address).collect(), ..self.nodes.clone() };
        let mut shown = String::new();
        let mut since = Instant::now();
        loop {
            thread::sleep(POLL);
            let survey = Survey::of_connected(&nodes);
            let progress = match Catalog::at(&survey, &nodes, catalog.group).read(Freshness::Linearizable) {
                Ok(view) => {
                    let report = PlacementReport::of(&view, &Vec::from_iter(survey.reports()));
                    if let Some(text) = outcome(&report).or(self.no_wait.then(|| RECORDED.to_owned())) {
                        report.warnings.iter().for_each(|warning| warn(format_args!("{warning}")));
                        return Ok(Answer::line(text, json!(report)));
                    }
                    plan::progress(&report)
                }
                Err(error) if self.no_wait => return Err(error.context(RECORDED)),
                Err(error) => format!("{error:#}"),
            };
            if progress != shown {
                note(format_args!("{progress}"));
                shown = progress;
                since = Instant::now();
            } else if since.elapsed() >= self.catch_up.timeout() {
                bail!("no progress within --catch-up-timeout: {progress}\n{RECORDED}");
            }
        }
    }
}

fn record(survey: &Survey, catalog: &Catalog, change: &Change) -> anyhow::Result<()> {
    let reports = Vec::from_iter(survey.reports());
    if catalog.read(Freshness::Linearizable)?.map.settings.is_none() {
        membership::check_activation(change, &reports)?;
    }
    catalog.change(change, &reports)
}

fn parse_count(text: &str) -> Result<u32, String> {
    text.trim().parse().map_err(|_| "expected a whole number, such as 3".to_owned())
}

fn parse_rate(text: &str) -> Result<u64, String> {
    let size = parse_size(text.trim().trim_end_matches("/s"));
    size.map(|bytes| bytes as u64)
        .ok_or_else(|| "expected a whole number of bytes, with an optional unit: 500KB, 64MiB".to_owned())
}

fn parse_zone(text: &str) -> Result<(NodeId, String), String> {
    let (node, zone) =
        text.split_once('=').ok_or("expected a node's id and its zone, such as 1=eu-west-1a")?;
    Ok((parse_node_id(node.trim()).map_err(|error| error.to_string())?, zone.trim().to_owned()))
}

const RECORDED: &str = "the change is recorded; `chronon cluster plan` shows its progress";
const POLL: Duration = Duration::from_millis(500);
