//! Judges a cluster's health from its status reports. This is a pure function of a [`Survey`].
//!
//! A cluster is *unavailable* if no node answers, or if any consensus group cannot accept writes.
//! It is *degraded* if every group accepts writes, but a member is down or reports a problem.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use chronon_core::kernel::Schema;
use chronon_core::node::Role;
use chronon_core::types::CLOCK_JUMP_MAX;
use chronon_db::model::Feature;
use chronon_wire::status::{AHEAD_TOLD, GroupReport, StatusReport};
use serde_json::{Value, json};

use super::survey::Survey;
use crate::output::counted;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Health {
    Healthy,
    Degraded,
    Unavailable,
}

/// A cluster's health, with the reasons for it.
#[derive(Debug)]
pub(crate) struct Verdict {
    pub health: Health,
    /// The number of members, including learners; 0 if no node answered.
    nodes: usize,
    down: Vec<u64>,
    groups: usize,
    /// Outages of groups first, then the problems of each node.
    problems: Vec<String>,
}

impl Verdict {
    pub(crate) fn of(survey: &Survey) -> Self {
        let Some(first) = survey.reports().next() else {
            let problems =
                vec![format!("no node answers at {}", list(survey.answers.iter().map(|(at, _)| at)))];
            return Self { health: Health::Unavailable, nodes: 0, down: Vec::new(), groups: 0, problems };
        };
        let groups: Vec<&GroupReport> = survey.groups().into_iter().map(|(_, group)| group).collect();
        let mut members = members(survey, &groups);
        members.extend(survey.map.active_nodes().map(|node| node.get()));
        let outages = groups.iter().filter_map(|group| Some((outage(survey, group)?, group.group)));
        let mut problems = by_groups(outages, groups.len());
        // A group whose snapshot is lost has no report on that node, only an entry in `waiting`.
        let waiting = survey.reports().flat_map(|report| &report.waiting).map(|waiting| waiting.group);
        // Under placement, all holders of a group may be down while other nodes answer.
        let silent = survey
            .map
            .groups
            .values()
            .filter(|group| group.holders.keys().all(|node| !survey.is_up(node.get())));
        let lost: BTreeSet<u32> = waiting
            .chain(silent.map(|group| group.init.group.get()))
            .filter(|id| groups.iter().all(|group| group.group != *id))
            .collect();
        let group_count = groups.len() + lost.len();
        problems.extend(by_groups(lost.into_iter().map(|id| ("no usable replica", id)), group_count));
        if survey.is_catalog_down {
            problems.push("no node that answers holds the catalog".to_owned());
            // Without the map, only the peers name its holders.
            members.extend(survey.reports().flat_map(|report| &report.peers).map(|peer| peer.node));
        }
        if group_count == 0 {
            problems.push("no consensus group is running".to_owned());
        }
        let is_unavailable = !problems.is_empty();

        for &node in &members {
            let mut troubles = match survey.report_of(node) {
                _ if let Some((by, reason)) = survey.refusal_of(node) => {
                    vec![format!("is incompatible with node {by}: {reason}")]
                }
                Some(report) => node_problems(survey, report, &members),
                None if survey.is_up(node) => {
                    vec!["is connected to its peers but does not answer".to_owned()]
                }
                None => vec!["is down".to_owned()],
            };
            let is_ready = survey.report_of(node).is_none_or(|report| report.ready);
            if troubles.is_empty() && !is_ready && !is_unavailable {
                troubles.push("is not ready".to_owned());
            }
            if !troubles.is_empty() {
                let address = survey.address_of(node).map(|at| format!(" ({at})")).unwrap_or_default();
                problems.push(format!("node {node}{address} {}", troubles.join(" and ")));
            }
        }
        let foreign = survey.answered().filter(|(_, report)| report.cluster != first.cluster);
        problems.extend(foreign.map(|(address, _)| format!("{address} belongs to another cluster")));

        let health = match (is_unavailable, problems.is_empty()) {
            (true, _) => Health::Unavailable,
            (false, false) => Health::Degraded,
            (false, true) => Health::Healthy,
        };
        let down = members.iter().copied().filter(|node| !survey.is_up(*node)).collect();
        Self { health, nodes: members.len(), down, groups: group_count, problems }
    }

    pub(crate) fn json(&self) -> Value {
        json!({
            "status": self.health.word(), "summary": self.to_string(), "nodes": self.nodes,
            "nodes_up": self.nodes - self.down.len(), "nodes_down": self.down, "groups": self.groups,
            "problems": self.problems,
        })
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.health.word();
        let problems = self.problems.join("; ");
        let up = format!("{} of {} up", self.nodes - self.down.len(), counted(self.nodes, "node"));
        match (self.health, self.groups) {
            _ if self.nodes == 0 => write!(f, "{word}: {problems}"),
            (Health::Healthy, 1) => write!(f, "{word}: {up}, the only group has a primary"),
            (Health::Healthy, groups) => write!(f, "{word}: {up}, all {groups} groups have a primary"),
            _ => write!(f, "{word}: {up}; {problems}"),
        }
    }
}

impl Health {
    fn word(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
        }
    }
}

/// Returns the members of all groups. Nodes that are recovering report no groups; their configured
/// peers stand in then.
fn members(survey: &Survey, groups: &[&GroupReport]) -> BTreeSet<u64> {
    if groups.is_empty() {
        let peers = survey.reports().flat_map(|report| &report.peers).map(|peer| peer.node);
        return survey.reports().map(|report| report.node).chain(peers).collect();
    }
    groups.iter().flat_map(|group| &group.members).map(|member| member.node).collect()
}

/// Returns the reason why a group accepts no writes, if there is one.
///
/// A voter that did not answer, but is connected to one that did, is assumed to work.
fn outage(survey: &Survey, group: &GroupReport) -> Option<&'static str> {
    let voters = || group.members.iter().filter(|member| member.votes).map(|member| member.node);
    let is_majority =
        |counts: &dyn Fn(u64) -> bool| 2 * voters().filter(|node| counts(*node)).count() > voters().count();
    let works = |node| survey.report_of(node).map_or(survey.is_up(node), is_working);
    if !is_majority(&works) {
        return Some("no quorum");
    }
    let replicas = || {
        let working = survey.reports().filter(|report| is_working(report));
        working
            .filter_map(|report| Some((report, report.groups.iter().find(|own| own.group == group.group)?)))
    };
    let primary = replicas()
        .filter(|(report, own)| own.is(Role::Primary) && is_majority(&|node| report.reaches(node)))
        .max_by_key(|(_, own)| own.view);
    let follows_silent_primary = |(report, own): &(&StatusReport, &GroupReport)| {
        own.primary.is_some_and(|node| report.reaches(node) && survey.report_of(node).is_none())
    };
    // The primary's own report decides. Without it, a backup's report is the best evidence.
    let Some((_, replica)) = primary.or_else(|| replicas().find(follows_silent_primary)) else {
        return Some("no primary");
    };
    let has_space = |node| works(node) && survey.report_of(node).is_none_or(|report| !report.full);
    if replica.halted.is_some() {
        Some("application halted")
    } else if replica.lacks_clock {
        Some("no clock quorum")
    } else if replica.ahead_ms > CLOCK_JUMP_MAX.as_nanos() / 1_000_000
        && Schema(replica.schema).has(Feature::TimeResets)
    {
        Some("log time far ahead of the clocks")
    } else if !is_majority(&has_space) || primary.is_some_and(|(report, _)| report.full) {
        Some("no disk space")
    } else if primary.is_some_and(|(_, own)| own.keeps_too_much) {
        Some("journal limit reached")
    } else {
        None
    }
}

/// Returns true if the node takes part in consensus.
fn is_working(report: &StatusReport) -> bool {
    report.is_running() && report.amnesia.is_none()
}

/// Returns the problems of a node, each as a predicate with the node as its subject.
fn node_problems(survey: &Survey, report: &StatusReport, members: &BTreeSet<u64>) -> Vec<String> {
    if report.amnesia.is_some() {
        return vec!["has a wiped or rolled-back disk and must be replaced".to_owned()];
    }
    if !is_working(report) {
        return vec![format!("is {}", report.phase)];
    }
    let flags = [
        (report.full, "has a full disk"),
        (report.is_outvoted(), "has a wrong clock"),
        (report.clock_leaps, "has a clock that jumped"),
    ];
    let mut problems: Vec<String> =
        flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, text)| text.to_owned()).collect();
    // Each broken link is reported once, by the node with the lower id.
    let higher = members.iter().filter(|node| **node > report.node);
    let unlinked =
        higher.filter(|node| survey.report_of(**node).is_some_and(is_working) && !report.reaches(**node));
    problems.extend(unlinked.map(|node| format!("is not connected to node {node}")));
    let waiting = report.waiting.iter().map(|waiting| ("is waiting for a snapshot", waiting.group));
    let replicas = report.groups.iter().filter_map(|group| Some((replica_problem(group)?, group.group)));
    problems.extend(by_groups(waiting.chain(replicas), survey.groups().len()));
    problems
}

fn replica_problem(group: &GroupReport) -> Option<&'static str> {
    let problems = [
        (group.halted.is_some(), "is halted"),
        (group.differs_at.is_some(), "has diverged from another voter"),
        (group.missing.is_some(), "is missing a log entry"),
        (group.archive_rot.is_some(), "has a corrupt archive"),
        (group.keeps_too_much, "has reached the journal limit"),
        (group.lacks_clock, "sees no clock quorum"),
        (Duration::from_millis(group.ahead_ms) >= AHEAD_TOLD, "has a log time ahead of the clocks"),
    ];
    problems.into_iter().find(|(is_set, _)| *is_set).map(|(_, text)| text)
}

/// Merges equal problems of several groups, as in `no quorum in groups 1, 2`.
fn by_groups(problems: impl Iterator<Item = (&'static str, u32)>, total: usize) -> Vec<String> {
    let mut merged: Vec<(&str, Vec<u32>)> = Vec::new();
    for (problem, group) in problems {
        match merged.iter_mut().find(|(known, _)| *known == problem) {
            Some((_, groups)) => groups.push(group),
            None => merged.push((problem, vec![group])),
        }
    }
    let describe = |(problem, groups): (&str, Vec<u32>)| match groups[..] {
        [group] => format!("{problem} in group {group}"),
        _ if groups.len() == total => format!("{problem} in all {total} groups"),
        _ => format!("{problem} in groups {}", list(groups.iter())),
    };
    merged.into_iter().map(describe).collect()
}

fn list(items: impl Iterator<Item = impl ToString>) -> String {
    items.map(|item| item.to_string()).collect::<Vec<_>>().join(", ")
}
