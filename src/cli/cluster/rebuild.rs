//! `chronon cluster rebuild`: continues the consensus groups that have lost their majority, from a survivor.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context;
use chronon_broker::membership::{GroupRebuild, PlanError, plan_rebuild};
use chronon_core::node::{Freshness, RepairRequest};
use chronon_core::types::{GroupId, NodeId};
use chronon_db::catalog::{ChangeAnswer, TopicChange};
use chronon_db::placement::Map;
use clap::Args;
use serde_json::json;

use super::repairs::{Repairs, format_nanos};
use crate::args::{NodesArgs, parse_node_id};
use crate::output::{Answer, rows};
use crate::status::kinds;
use crate::status::map::Catalog;
use crate::status::survey::Survey;

#[derive(Args, Debug)]
pub(crate) struct RebuildArgs {
    /// The nodes that are lost for good.
    #[arg(long, required = true, value_name = "NODE,...", value_delimiter = ',', value_parser = parse_node_id)]
    lost: Vec<NodeId>,
    /// Rebuild the consensus groups, and give up what only the lost nodes held. This cannot be undone.
    #[arg(long)]
    accept_loss: bool,
    #[command(flatten)]
    nodes: NodesArgs,
}

/// The groups that have no majority.
#[derive(Default)]
struct Plan {
    rebuilds: Vec<GroupRebuild>,
    /// Those without a surviving voter.
    gone: Vec<GroupId>,
    warnings: Vec<String>,
}

pub(super) fn run(args: &RebuildArgs) -> anyhow::Result<Answer> {
    let RebuildArgs { lost, accept_loss, nodes } = args;
    anyhow::ensure!(lost.len() <= LOST_MAX, "--lost takes at most {LOST_MAX} nodes");
    let survey = Survey::of_connected(nodes).require_an_answer()?;
    let repairs = Repairs::new(&survey, nodes);
    let first = plan(&repairs, lost, &known_map(&survey, nodes))?;
    let mut warnings = warn_of_silence(&survey);
    if !accept_loss {
        return Ok(show(&Plan { warnings, ..first }, args));
    }
    repairs.send_to_all(&RepairRequest::ResetBroker)?;
    std::thread::sleep(RESET_TIME);
    // A restarted node shows the map only once the catalog is rebuilt.
    complete(&repairs, lost, &Map::default())?;
    let map = known_map(&survey, nodes);
    let gone = complete(&repairs, lost, &map)?;
    end_rebuild(&Survey::of_connected(nodes), nodes, &gone)?;
    for node in map.nodes.keys().filter(|node| !lost.contains(node) && !survey.is_up(node.get())) {
        warnings
            .push(format!("node {node} did not answer; if it is running, restart it before it reconnects"));
    }
    Ok(show(&Plan { gone, warnings, ..first }, args))
}

/// Names each address that did not answer. Its node may be the last to know of a group, even of the catalog.
fn warn_of_silence(survey: &Survey) -> Vec<String> {
    let silent = survey.answers.iter().filter(|(_, answer)| answer.is_err());
    silent.map(|(address, _)| format!("{address} did not answer; {SILENT}")).collect()
}

/// Has the catalog raise the fencing tokens.
fn end_rebuild(survey: &Survey, nodes: &NodesArgs, gone: &[GroupId]) -> anyhow::Result<()> {
    let catalog = kinds::of(survey).into_iter().find(|(_, kind)| *kind == "catalog");
    let Some(group) = catalog.map(|(group, _)| GroupId::new(group)).filter(|group| !gone.contains(group))
    else {
        return Ok(());
    };
    let _: ChangeAnswer =
        Catalog::at(survey, nodes, group).execute(TopicChange::end_rebuild().body()).context(
            "the groups are rebuilt, but the fencing tokens are not raised yet; run this command again",
        )?;
    std::thread::sleep(RESET_TIME);
    Ok(())
}

/// Returns the placement map, or an empty one if no survivor shows any.
fn known_map(survey: &Survey, nodes: &NodesArgs) -> Map {
    match Catalog::find(survey, nodes).and_then(|catalog| catalog.read(Freshness::Stale)) {
        Ok(view) => view.map,
        Err(error) => {
            tracing::debug!("the plan has only the groups that the survivors hold: {error:#}");
            Map::default()
        }
    }
}

/// Repeats the requests until no group needs one. Returns the groups that are gone.
fn complete(repairs: &Repairs<'_>, lost: &[NodeId], map: &Map) -> anyhow::Result<Vec<GroupId>> {
    let deadline = Instant::now() + REBUILD_MAX;
    loop {
        let Plan { rebuilds, gone, .. } = plan(repairs, lost, map)?;
        let Some(first) = rebuilds.first() else { return Ok(gone) };
        anyhow::ensure!(
            Instant::now() < deadline,
            "group {} is not rebuilt yet; see the log of node {}, and run this command again",
            first.log.group,
            first.survivor
        );
        for GroupRebuild { voters, request, .. } in &rebuilds {
            voters.iter().try_for_each(|voter| repairs.send(*voter, request).map(drop))?;
        }
        std::thread::sleep(ROUND);
    }
}

fn plan(repairs: &Repairs<'_>, lost: &[NodeId], map: &Map) -> anyhow::Result<Plan> {
    let facts = repairs.send_to_all(&RepairRequest::Inspect)?;
    if let Some(node) = lost.iter().find(|node| facts.contains_key(node)) {
        anyhow::bail!("node {node} answers, so it is not lost");
    }
    let held = facts.values().flat_map(|node| &node.replicas).map(|replica| replica.group);
    let mut plan = Plan::default();
    for group in BTreeSet::from_iter(held.chain(map.groups.keys().copied())) {
        match plan_rebuild(group, lost, &facts, map.groups.get(&group).map(|entry| &entry.members)) {
            Err(PlanError::NoLog(_)) => plan.gone.push(group),
            rebuild => plan.rebuilds.extend(rebuild?),
        }
    }
    Ok(plan)
}

fn show(Plan { rebuilds, gone, warnings }: &Plan, args: &RebuildArgs) -> Answer {
    let verb = if args.accept_loss { "goes" } else { "would go" };
    let mut lines = Vec::new();
    let mut groups = Vec::new();
    for GroupRebuild { survivor, log, .. } in rebuilds {
        let time = format_nanos(log.head_time.as_nanos());
        let end = if log.head.get() == 0 {
            "is empty".to_owned()
        } else {
            format!("ends with op {} of {time}", log.head)
        };
        lines.push(format!("group {} {verb} on from node {survivor}, whose log {end}", log.group));
        groups.push(json!({ "group": log.group.get(), "survivor": survivor.get(), "op": log.head.get(), "time": time }));
    }
    lines.extend(gone.iter().map(|group| PlanError::NoLog(*group).to_string()));
    let advice = match (rebuilds.is_empty(), args.accept_loss) {
        (true, _) if gone.is_empty() => &[UNNEEDED][..],
        (true, _) => &[],
        (false, false) => &[LOSS, UNCHANGED],
        (false, true) => &[LOSS, NEXT],
    };
    lines.extend(advice.iter().map(|line| (*line).to_owned()));
    lines.extend_from_slice(warnings);
    let gone: Vec<u32> = gone.iter().map(|group| group.get()).collect();
    Answer {
        text: rows(lines),
        json: json!({ "rebuilt": args.accept_loss, "groups": groups, "gone": gone, "warnings": warnings }),
    }
}

const UNNEEDED: &str =
    "every group has a majority without these nodes; remove them with `chronon cluster remove`";
const LOSS: &str = "whatever a group committed after the end of that log is lost: accepted events may be missing, \
    settled ones may come again, and changes of topics, schedules and rights may be undone";
const SILENT: &str = "unless its node is lost, start it and run this command again, because the groups that only it \
    holds are left out";
const UNCHANGED: &str =
    "nothing has changed; to rebuild, erase the lost nodes' data, and run this again with --accept-loss";
const NEXT: &str = "never start the lost nodes with their data; add new nodes, and run `chronon cluster remove` for each lost one";
const LOST_MAX: usize = 256;
/// A broker learns of a reset from its node's status or from the catalog, and reads both several times a second.
const RESET_TIME: Duration = Duration::from_secs(1);
const ROUND: Duration = Duration::from_millis(200);
const REBUILD_MAX: Duration = Duration::from_secs(60);
