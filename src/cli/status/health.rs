//! `chronon health`: prints the cluster's verdict, and reports it as the exit status.

use chronon_core::types::Protocol;
use chronon_wire::status::GroupReport;
use clap::Args;

use super::map;
use super::verdict::{Health, Verdict};
use super::{or_dash, view, warn_of_unanswered};
use crate::args::NodesArgs;
use crate::output::{Answer, rows, warn};

/// Check the cluster's health in one line, with an exit status for scripts.
///
/// Each Raft group adds a line with its term, its leader and the lag of its members.
/// One address is enough: the other nodes are found through it. The exit status is
///
///   0  healthy: every node is up and ready, and every consensus group has a primary
///   3  degraded: every consensus group accepts writes, but a node is down or has a problem
///   4  unavailable: no node answers, or at least one consensus group cannot accept writes
///
/// As for all commands, 2 is wrong usage and 1 is any other error.
#[derive(Args, Debug)]
#[command(
    verbatim_doc_comment,
    about = "Check the cluster's health; exits with 0 (healthy), 3 (degraded) or 4 (unavailable)",
    after_help = "\
        chronon health\n\
        chronon health --nodes 10.0.0.1:9100,10.0.0.2:9100 --timeout 5s --json"
)]
pub(crate) struct HealthArgs {
    #[command(flatten)]
    nodes: NodesArgs,
}

/// Returns the verdict and the exit status.
pub(crate) fn run(args: &HealthArgs) -> (Answer, i32) {
    let survey = map::survey(&args.nodes);
    warn_of_unanswered(&survey, &args.nodes);
    let verdict = Verdict::of(&survey);
    let status = match verdict.health {
        Health::Healthy => 0,
        Health::Degraded => 3,
        Health::Unavailable => 4,
    };
    let mut lines = vec![verdict.to_string()];
    let mut groups = Vec::new();
    for (_, group) in survey.groups() {
        let protocol = survey.protocol(group.group);
        lines.extend((protocol == Protocol::Raft).then(|| raft_line(group)));
        groups.push(group.consensus_json(protocol));
    }
    let mut warnings = Vec::new();
    for (address, report) in survey.own() {
        let own = &survey.consensus[&address].security().warnings;
        warnings.extend(own.iter().map(|warning| format!("node {}: {warning}", report.node)));
    }
    warnings.iter().for_each(|warning| warn(format_args!("{warning}")));
    let mut json = verdict.json();
    json["warnings"] = warnings.into();
    json["consensus"] = groups.into();
    (Answer { text: rows(lines), json }, status)
}

fn raft_line(group: &GroupReport) -> String {
    let start = format!("group {}: raft, term {}", group.group, view(group.view));
    let Some(leader) = group.primary else { return format!("{start}, no leader") };
    let lags =
        group.members.iter().map(|member| format!("{}={}", member.node, or_dash(group.lag(member.node))));
    format!("{start}, leader {leader}, lag by node {}", Vec::from_iter(lags).join(" "))
}
