//! `chronon status`.

use std::time::Duration;

use chronon_core::types::View;
use clap::Args;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use serde_json::json;

use super::output::cells;
use super::{Answer, NodesArgs};
use chronon_client;
use chronon_wire::status::{AHEAD_TOLD, GroupReport, HaltReport, StatusReport, WaitingReport};

/// Ask nodes how they are.
#[derive(Args, Debug)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    nodes: NodesArgs,
}

/// How they are, and whether any has answered.
pub(super) fn run(args: &StatusArgs) -> anyhow::Result<(Answer, bool)> {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header([
        "node", "state", "group", "role", "view", "commit", "applied", "outbox", "dead", "digest",
    ]);
    let (mut all, mut is_reached) = (Vec::new(), false);
    for address in &args.nodes.nodes {
        match chronon_client::status(*address, args.nodes.timeout()) {
            Ok(report) => {
                is_reached = true;
                rows(&report, &mut table);
                all.push(json!(report));
            }
            Err(error) => {
                table.add_row(cells([format!("{address}: {error}")]));
                all.push(json!({ "address": address.to_string(), "error": error.to_string() }));
            }
        }
    }
    Ok((Answer { text: table.to_string(), json: json!(all) }, is_reached))
}

/// Voters of a group that the node does not reach, where the others are no majority.
fn unreached(report: &StatusReport, group: &GroupReport) -> usize {
    let voters = group.members.iter().filter(|member| member.votes).map(|member| member.node);
    missing_for_majority(&voters.collect::<Vec<_>>(), |node| report.reaches(node))
}

fn missing_for_majority(voters: &[u64], is_here: impl Fn(u64) -> bool) -> usize {
    let here = voters.iter().filter(|voter| is_here(**voter)).count();
    if 2 * here > voters.len() { 0 } else { voters.len() - here }
}

/// Such as `7`, and `2.7` in epoch 2.
pub(super) fn view(view: u64) -> String {
    let view = View::new(view);
    match view.epoch().get() {
        0 => view.in_epoch().to_string(),
        epoch => format!("{epoch}.{}", view.in_epoch()),
    }
}

fn rows(report: &StatusReport, table: &mut Table) {
    let mut state = if report.ready { "ready".to_owned() } else { format!("{}, not ready", report.phase) };
    if report.full {
        state.push_str(", no space left");
    }
    if report.clock_leaps {
        state.push_str(", its wall clock has leapt");
    }
    if report.amnesia.is_some() {
        state.push_str(", mute: its disk is not the one that its peers know");
    }
    if report.groups.is_empty() {
        table.add_row([report.node.to_string(), state.clone()]);
    }
    for WaitingReport { group, at_least } in &report.waiting {
        let role = format!("waits for a snapshot of op {at_least} or later");
        table.add_row([report.node.to_string(), state.clone(), group.to_string(), role]);
    }
    for group in &report.groups {
        let commit = group.commit.map_or("-".to_owned(), |op| op.to_string());
        let role = match group.missing {
            _ if group.halted.is_some() => format!("{}, stands still", group.role),
            _ if let Some(op) = group.differs_at => {
                format!("{}, differs from a voter by op {op}", group.role)
            }
            Some(op) => format!("{}, lacks op {op}", group.role),
            None if unreached(report, group) > 0 => {
                let voters = group.members.iter().filter(|member| member.votes).count();
                format!("{}, {} of {voters} voters cannot be reached", group.role, unreached(report, group))
            }
            None if group.lacks_clock => format!("{}, no majority of clocks agrees", group.role),
            None if group.is_outvoted => format!("{}, the node's clock is off", group.role),
            None if Duration::from_millis(group.ahead_ms) >= AHEAD_TOLD => {
                let ahead = chronon_text::format_span(Duration::from_secs(group.ahead_ms / 1000));
                format!("{}, its time is {ahead} ahead of the clocks and stands still", group.role)
            }
            None if group.keeps_too_much => format!("{}, keeps too much of the journal", group.role),
            None if let Some(rot) = &group.archive_rot => {
                format!("{}, {rot} of its archive has rotted", group.role)
            }
            None => group.role.clone(),
        };
        let digest = group.digest.chars().take(12).collect();
        table.add_row([
            report.node.to_string(),
            state.clone(),
            group.group.to_string(),
            role,
            view(group.view),
            commit,
            group.applied.to_string(),
            group.side_effects.to_string(),
            group.dead.to_string(),
            digest,
        ]);
    }
    for (group, halt) in report.groups.iter().filter_map(|group| Some((group.group, group.halted.as_ref()?)))
    {
        let HaltReport { op, index, what, .. } = halt;
        table.add_row(cells([
            report.node.to_string(),
            String::new(),
            group.to_string(),
            format!("op {op}, event {index}: {what}"),
        ]));
    }
}

#[cfg(test)]
mod tests {
    use super::missing_for_majority;

    #[test]
    fn who_is_away_is_told_once_a_majority_lacks() {
        assert_eq!(missing_for_majority(&[1, 2, 3], |node| node < 3), 0);
        assert_eq!(missing_for_majority(&[1, 2, 3], |node| node == 3), 2);
        assert_eq!(missing_for_majority(&[1, 2], |node| node == 1), 1);
        assert_eq!(missing_for_majority(&[], |_| false), 0);
    }
}
