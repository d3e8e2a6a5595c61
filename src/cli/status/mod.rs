//! `chronon status`: the cluster's verdict, then one row for each replica of the given nodes.
//!
//! `health` and `cluster status` share its parts: `survey` collects the nodes' reports, and
//! `verdict` judges them.

pub(crate) mod health;
pub(crate) mod kinds;
pub(crate) mod map;
pub(crate) mod members;
pub(crate) mod survey;
mod verdict;

use std::net::SocketAddr;
use std::time::Duration;

use chronon_client::ClientError;
use chronon_core::types::{Protocol, View};
use chronon_wire::status::{
    AHEAD_TOLD, ConsensusReport, GroupReport, HaltReport, StatusReport, WaitingReport,
};
use clap::Args;
use serde_json::{Value, json};

use crate::args::NodesArgs;
use crate::output::{self, Answer, table, warn};
use crate::ports::not_the_requests_port;
use kinds::Kinds;
use survey::Survey;
use verdict::Verdict;

/// Show the cluster's health, and the state of each replica on the given nodes.
///
/// Exits with 0 if any node answers. For an exit status that reflects the verdict, use `chronon
/// health`.
#[derive(Args, Debug)]
#[command(after_help = "\
    chronon status\n\
    chronon status --nodes 10.0.0.1:9100,10.0.0.2:9100,10.0.0.3:9100")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    nodes: NodesArgs,
}

/// Returns the answer, and true if any node answered.
pub(crate) fn run(args: &StatusArgs) -> (Answer, bool) {
    let survey = map::survey(&args.nodes);
    let verdict = Verdict::of(&survey);
    let kinds = kinds::of(&survey);
    // Long messages go below the table, where they widen no column.
    let mut rows = Vec::new();
    let mut notes = Vec::new();
    let mut json = Vec::new();
    for (address, answer) in survey.answers.iter().take(args.nodes.nodes.len()) {
        let mut element = match answer {
            Ok(report) => {
                let consensus = &survey.consensus[address];
                rows.extend(replica_rows(&survey, report, consensus, &kinds));
                notes.extend(node_notes(report, consensus));
                report_json(report, consensus, &kinds)
            }
            Err(error) => {
                notes.push(unanswered(*address, error));
                json!({ "error": error.to_string() })
            }
        };
        element["address"] = address.to_string().into();
        element["health"] = verdict.json();
        json.push(element);
    }
    let (leader, term) = headings(&survey);
    let header = [
        "node", "state", "group", "kind", "protocol", "role", term, leader, "commit", "applied", "lag",
        "outbox", "dead", "digest",
    ];
    let replicas = if rows.is_empty() { String::new() } else { table(header, rows) };
    let parts = [output::rows([verdict.to_string()]), replicas, output::rows(notes)];
    let text = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("\n\n");
    (Answer { text, json: json.into() }, survey.answered().next().is_some())
}

/// Formats a view number: `7`, or `2.7` in epoch 2.
pub(crate) fn view(view: u64) -> String {
    let view = View::new(view);
    match view.epoch().get() {
        0 => view.in_epoch().to_string(),
        epoch => format!("{epoch}.{}", view.in_epoch()),
    }
}

/// Returns the headings of the leader's and the term's columns: VSR's words, unless a group runs
/// Raft.
fn headings(survey: &Survey) -> (&'static str, &'static str) {
    let has_raft = survey.groups().iter().any(|(_, group)| survey.protocol(group.group) == Protocol::Raft);
    if has_raft { ("leader", "term") } else { ("primary", "view") }
}

/// Returns a role's name in the words of the protocol.
fn role_name(role: &str, protocol: Protocol) -> &str {
    match (protocol, role) {
        (Protocol::Raft, "primary") => "leader",
        (Protocol::Raft, "backup") => "follower",
        (Protocol::Raft, "view-change") => "election",
        _ => role,
    }
}

pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Prints the reason why each of the given addresses did not answer.
fn warn_of_unanswered(survey: &Survey, nodes: &NodesArgs) {
    for (address, answer) in survey.answers.iter().take(nodes.nodes.len()) {
        if let Err(error) = answer {
            warn(format_args!("{}", unanswered(*address, error)));
        }
    }
}

fn unanswered(address: SocketAddr, error: &ClientError) -> String {
    not_the_requests_port(address).unwrap_or_else(|| error.to_string())
}

fn report_json(report: &StatusReport, consensus: &ConsensusReport, kinds: &Kinds) -> Value {
    let mut json = consensus.status_json(report);
    for (index, group) in report.groups.iter().enumerate() {
        json["groups"][index]["kind"] = json!(kinds.get(&group.group));
    }
    json
}

fn replica_rows(
    survey: &Survey,
    report: &StatusReport,
    consensus: &ConsensusReport,
    kinds: &Kinds,
) -> Vec<Vec<String>> {
    let node = [report.node.to_string(), node_state(report)];
    let row = |group: u32, rest: &[String]| {
        let kind = kinds.get(&group).copied().unwrap_or("-");
        [&node[..], &[group.to_string(), kind.to_owned(), consensus.protocol(group).to_string()], rest]
            .concat()
    };
    let mut rows = if report.groups.is_empty() { vec![node.to_vec()] } else { Vec::new() };
    for WaitingReport { group, at_least } in &report.waiting {
        rows.push(row(*group, &[format!("waiting for a snapshot of op {at_least} or later")]));
    }
    // Only a leader knows the lag. The survey has no leaders of another cluster.
    let is_own = survey.reports().any(|own| own.cluster == report.cluster);
    let newest = if is_own { survey.groups() } else { Vec::new() };
    for group in &report.groups {
        let of_leader = newest.iter().find(|(_, known)| known.group == group.group);
        let problem = replica_problem(report, group).map(|problem| format!(", {problem}"));
        let cells = [
            format!(
                "{}{}",
                role_name(&group.role, consensus.protocol(group.group)),
                problem.unwrap_or_default()
            ),
            view(group.view),
            or_dash(group.primary),
            or_dash(group.commit),
            group.applied.to_string(),
            or_dash(of_leader.and_then(|(_, known)| known.lag(report.node))),
            group.side_effects.to_string(),
            group.dead.to_string(),
            group.digest.chars().take(12).collect(),
        ];
        rows.push(row(group.group, &cells));
    }
    rows
}

fn node_state(report: &StatusReport) -> String {
    let mut state = if report.ready { "ready".to_owned() } else { format!("{}, not ready", report.phase) };
    let flags = [
        (report.full, ", disk full"),
        (report.clock_leaps, ", clock jumped"),
        (report.amnesia.is_some(), ", disk rollback"),
    ];
    state.extend(flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, text)| text));
    state
}

/// Returns the most serious problem of a replica, with its details.
fn replica_problem(report: &StatusReport, group: &GroupReport) -> Option<String> {
    let voters = group.members.iter().filter(|member| member.votes).map(|member| member.node);
    let voters: Vec<u64> = voters.collect();
    let unreached = missing_for_majority(&voters, |node| report.reaches(node));
    Some(match group.missing {
        _ if group.halted.is_some() => "halted".to_owned(),
        _ if let Some(op) = group.differs_at => format!("diverged from a voter by op {op}"),
        Some(op) => format!("missing op {op}"),
        None if unreached > 0 => format!("{unreached} of {} voters unreachable", voters.len()),
        None if group.lacks_clock => "no clock quorum".to_owned(),
        None if group.is_outvoted => "wrong clock".to_owned(),
        None if Duration::from_millis(group.ahead_ms) >= AHEAD_TOLD => {
            let ahead = chronon_text::format_span(Duration::from_secs(group.ahead_ms / 1000));
            format!("log time is {ahead} ahead of the clocks")
        }
        None if group.keeps_too_much => "journal limit reached".to_owned(),
        None => format!("archive {} is corrupt", group.archive_rot.as_ref()?),
    })
}

fn node_notes(report: &StatusReport, consensus: &ConsensusReport) -> Vec<String> {
    let node = report.node;
    let halts = report.groups.iter().filter_map(|group| {
        let HaltReport { op, index, what, .. } = group.halted.as_ref()?;
        Some(format!("node {node}: group {} halted at op {op}, event {index}: {what}", group.group))
    });
    let refusals =
        consensus.refusals().map(|(peer, reason)| format!("node {node}: no link to node {peer}: {reason}"));
    report
        .amnesia
        .iter()
        .map(|reason| format!("node {node}: {reason}"))
        .chain(halts)
        .chain(refusals)
        .chain(consensus.security().warnings.iter().map(|warning| format!("node {node}: warning: {warning}")))
        .collect()
}

/// Returns the number of unreachable voters if the reachable ones are no majority, or else 0.
fn missing_for_majority(voters: &[u64], is_reached: impl Fn(u64) -> bool) -> usize {
    let reached = voters.iter().filter(|voter| is_reached(**voter)).count();
    if 2 * reached > voters.len() { 0 } else { voters.len() - reached }
}

#[cfg(test)]
mod tests;
