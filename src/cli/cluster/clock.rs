//! `chronon cluster clock`: shows a clock jump that waits for an operator, and accepts it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronon_core::node::{NodeFacts, RepairRequest};
use chronon_core::types::{Nanos, NodeId};
use chronon_text::format_span;
use chronon_wire::status::{AHEAD_TOLD, StatusReport};
use clap::Args;
use serde_json::json;

use super::repairs::{Repairs, format_nanos};
use crate::args::NodesArgs;
use crate::output::{Answer, rows};
use crate::status::survey::Survey;

#[derive(Args, Debug)]
pub(crate) struct ClockArgs {
    /// Declare the clocks right. Events that are due by them fire, and a log whose time is ahead goes back.
    #[arg(long)]
    accept: bool,
    #[command(flatten)]
    nodes: NodesArgs,
}

/// One node's clock, beside the time by which the cluster goes.
struct Reading {
    clock_ns: u64,
    held_jump: Duration,
    log_lead: Duration,
}

pub(super) fn run(ClockArgs { accept, nodes }: &ClockArgs) -> anyhow::Result<Answer> {
    let deadline = Instant::now() + SETTLING_MAX.max(nodes.timeout());
    let request = if *accept { RepairRequest::AcceptClock } else { RepairRequest::Inspect };
    loop {
        let facts =
            Repairs::new(&Survey::of_connected(nodes).require_an_answer()?, nodes).send_to_all(&request)?;
        std::thread::sleep(if *accept { ROUND } else { Duration::ZERO });
        let survey = Survey::of_connected(nodes).require_an_answer()?;
        let read =
            |(node, facts): (&NodeId, &NodeFacts)| (*node, Reading::of(facts, survey.report_of(node.get())));
        let readings: BTreeMap<NodeId, Reading> = facts.iter().map(read).collect();
        // Peers keep their samples of a clock for some seconds, and until then they outvote it.
        let is_outvoted = |report: &StatusReport| report.is_outvoted() || report.lacks_clock();
        let has_settled = readings.values().all(Reading::is_followed) && !survey.reports().any(is_outvoted);
        if !accept || has_settled {
            return Ok(show(&readings, has_settled));
        }
        anyhow::ensure!(
            Instant::now() < deadline,
            "the cluster does not follow all clocks; they must agree, and each group needs a primary; \
             see `chronon cluster clock` and `chronon health`"
        );
    }
}

impl Reading {
    fn of(facts: &NodeFacts, report: Option<&StatusReport>) -> Self {
        let jump_ns = facts.held_jump.map_or(0, Nanos::as_nanos);
        let lead = report.map(StatusReport::ahead).filter(|lead| *lead >= AHEAD_TOLD).unwrap_or_default();
        Self {
            clock_ns: facts.time.as_nanos().saturating_add(jump_ns),
            held_jump: Duration::from_secs(jump_ns / 1_000_000_000),
            log_lead: Duration::from_secs(lead.as_secs()),
        }
    }

    fn is_followed(&self) -> bool {
        self.held_jump.is_zero() && self.log_lead.is_zero()
    }
}

fn show(readings: &BTreeMap<NodeId, Reading>, has_settled: bool) -> Answer {
    let mut lines = Vec::new();
    let mut nodes = Vec::new();
    for (node, Reading { clock_ns, held_jump, log_lead }) in readings {
        let clock = format_nanos(*clock_ns);
        let mut line = format!("node {node}: the clock shows {clock}");
        if !held_jump.is_zero() {
            line += &format!(", after a jump of {} that the node does not follow", format_span(*held_jump));
        }
        if !log_lead.is_zero() {
            line += &format!(", and a log's time is {} ahead", format_span(*log_lead));
        }
        lines.push(line);
        nodes.push(json!({ "node": node.get(), "clock": clock, "held_jump_s": held_jump.as_secs(), "log_ahead_s": log_lead.as_secs() }));
    }
    let advice = if has_settled {
        "the cluster follows these clocks"
    } else if readings.values().all(Reading::is_followed) {
        "the clocks do not all agree, or too few nodes are up to tell; see `chronon health`"
    } else {
        "if these clocks are wrong, correct them; if they are right, run this again with --accept"
    };
    lines.push(advice.to_owned());
    Answer { text: rows(lines), json: json!({ "nodes": nodes, "follows_clocks": has_settled }) }
}

const ROUND: Duration = Duration::from_millis(500);
/// It covers the lifetime of a clock sample, and an election.
const SETTLING_MAX: Duration = Duration::from_secs(30);
