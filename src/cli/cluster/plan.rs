//! `chronon cluster plan`: shows the placement's settings, its nodes and its moves.

use chronon_core::node::Freshness;
use chronon_wire::status::placement::{PlacementReport, PlannedMove};
use clap::Args;
use indicatif::BinaryBytes;
use serde_json::json;

use crate::args::NodesArgs;
use crate::output::{Answer, counted, rows, table, warn};
use crate::status::map::Catalog;
use crate::status::or_dash;
use crate::status::survey::Survey;

#[derive(Args, Debug)]
pub(crate) struct PlanArgs {
    /// Also list every consensus group with its nodes.
    #[arg(long)]
    pub(super) groups: bool,
    #[command(flatten)]
    pub(super) nodes: NodesArgs,
}

pub(super) fn show(nodes: &NodesArgs, lists_groups: bool) -> anyhow::Result<Answer> {
    let survey = Survey::of_all(nodes).require_an_answer()?;
    let catalog = Catalog::find(&survey, nodes)?;
    let view = catalog.read(Freshness::Linearizable).or_else(|error| {
        warn(format_args!("{error:#}; this plan may be out of date"));
        catalog.read(Freshness::Stale)
    })?;
    let report = PlacementReport::of(&view, &Vec::from_iter(survey.reports()));
    if !report.enabled {
        let text = "placement is off, so every node holds all data; turn it on with `chronon cluster placement --replicas 3`";
        return Ok(Answer::line(text, json!(report)));
    }
    let parts = [
        Some(rows([summary(&report), settings(&report)])),
        Some(node_table(&report)),
        lists_groups.then(|| group_table(&report)),
        (!report.moves.is_empty()).then(|| move_table(&report)),
        (!report.warnings.is_empty())
            .then(|| rows(report.warnings.iter().map(|warning| format!("warning: {warning}")))),
    ];
    Ok(Answer { text: Vec::from_iter(parts.into_iter().flatten()).join("\n\n"), json: json!(report) })
}

pub(super) fn summary(report: &PlacementReport) -> String {
    let groups = counted(report.groups.len(), "group");
    let replicas = counted(report.replicas, "replica");
    let state = match report.moves.len() {
        0 if report.settled && is_short(report) => {
            return format!("blocked: not all of {groups} have {replicas} on active nodes");
        }
        0 if report.settled => "settled".to_owned(),
        0 => "updating the nodes".to_owned(),
        moves => format!("{} left", counted(moves, "move")),
    };
    format!("{state}: {groups} with {replicas} each, on {}", counted(report.nodes.len(), "node"))
}

/// Returns true if some group does not have exactly its replicas, all on active nodes.
pub(super) fn is_short(report: &PlacementReport) -> bool {
    report.groups.iter().any(|group| group.voters.len() != report.replicas as usize)
        || report.nodes.iter().any(|node| node.state != "active" && node.replicas > 0)
}

/// Describes the remaining work in one line.
pub(super) fn progress(report: &PlacementReport) -> String {
    let copying = report.moves.iter().filter_map(|step| {
        Some(format!(
            "node {} lacks {} of group {}",
            step.to?,
            counted(step.lag.filter(|lag| *lag > 0)?, "entry"),
            step.group
        ))
    });
    let head = match report.moves.len() {
        0 => "waiting for the nodes".to_owned(),
        moves => format!("{} left", counted(moves, "move")),
    };
    Vec::from_iter([head].into_iter().chain(copying.take(3)).chain(report.warnings.iter().take(3).cloned()))
        .join("; ")
}

fn settings(report: &PlacementReport) -> String {
    let rate = match report.move_bytes_per_s {
        0 => "unlimited".to_owned(),
        bytes => format!("{}/s", BinaryBytes(bytes)),
    };
    let after = chronon_text::format_span_ms(report.replace_after_ms);
    format!("replicas per node {}, replace after {after}, move rate {rate}", report.replicas_per_node)
}

fn node_table(report: &PlacementReport) -> String {
    let text = |text: &str| or_dash(Some(text).filter(|text| !text.is_empty()));
    let rows = report.nodes.iter().map(|of| {
        let state =
            if of.alive || of.state == "dead" { of.state.clone() } else { format!("{}, silent", of.state) };
        [
            of.node.to_string(),
            text(&of.zone),
            state,
            of.replicas.to_string(),
            of.leads.to_string(),
            of.partitions.to_string(),
            text(&of.address),
        ]
    });
    table(["node", "zone", "state", "replicas", "leads", "partitions", "peer address"], rows)
}

fn group_table(report: &PlacementReport) -> String {
    let rows = report.groups.iter().map(|of| {
        let kind = if of.dedicated { format!("{}, dedicated", of.kind) } else { of.kind.clone() };
        let voters = Vec::from_iter(of.voters.iter().map(u64::to_string)).join(",");
        [
            of.group.to_string(),
            kind,
            of.protocol.clone(),
            voters,
            or_dash(of.primary),
            of.partitions.to_string(),
        ]
    });
    table(["group", "kind", "protocol", "voters", "leader", "partitions"], rows)
}

fn move_table(report: &PlacementReport) -> String {
    let rows = report.moves.iter().map(|PlannedMove { group, from, to, reason, stage, lag, .. }| {
        [group.to_string(), or_dash(*from), or_dash(*to), reason.clone(), stage.clone(), or_dash(*lag)]
    });
    table(["group", "from", "to", "reason", "stage", "lag"], rows)
}
