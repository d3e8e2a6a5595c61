//! Merges the plan, the chronicle and the narrator's lines into one timeline.

use chronon_core::collections::sorted::{Order as _, SortedMap, SortedSet};
use chronon_core::types::GroupId;

use super::Told;
use crate::config::Setup;
use crate::record::chronicle::{Chronicle, Founded, Source};
use crate::report::hits::{HitText, is_armed, nodes_text, planned_text, with_holders};
use crate::run::{Cause, Report};
use crate::time::WorldTime;
use crate::world::{Deviation, Failure};

/// Returns the timeline of a run. `told` are the narrator's lines.
pub(crate) fn story_of(
    config: &Setup,
    told: impl IntoIterator<Item = Told>,
    chronicle: &Chronicle,
    report: &Report,
) -> Vec<Told> {
    let mut story = changes(config, report);
    story.extend(planned_faults(config, chronicle, report));
    story.extend(hits(config, chronicle, report));
    for Founded { at, init, protocol } in &chronicle.founded {
        let voters = nodes_text(&init.voters);
        let what = format!("placement founds group {} ({}, {protocol}) on {voters}", init.group, init.kind);
        story.push(Told { at: *at, group: Some(init.group), what, is_planned: false });
    }
    story.extend(told);
    // The brokers' users have no part in a violation in a group of the clients.
    if group_of(report.cause.as_ref()).is_none_or(|group| is_of_brokers(group, config, chronicle)) {
        let lines = chronicle.calls.lines(report.cause.as_ref().map(|_| report.simulated));
        story.extend(lines.into_iter().map(|(at, what)| Told { at, group: None, what, is_planned: false }));
    }
    // The sort is stable, so a fault comes before its consequences.
    story.order_by_key(|told| told.at);
    story
}

/// Returns the group in which an invariant was violated.
pub(super) fn group_of(cause: Option<&Cause>) -> Option<GroupId> {
    match cause? {
        Cause::World(Failure::Violation(violation)) => violation.group,
        _ => None,
    }
}

fn is_of_brokers(group: GroupId, config: &Setup, chronicle: &Chronicle) -> bool {
    config.broker.as_ref().is_some_and(|setup| setup.groups.contains(&group))
        || chronicle.founded.iter().any(|founded| founded.init.group == group)
}

/// Returns the changes that were due before the end, with the reason if one had no effect.
fn changes(config: &Setup, report: &Report) -> Vec<Told> {
    let due = config.changes.iter().filter(|change| change.at <= report.simulated);
    due.map(|change| {
        let idle = report.idle_changes.iter().find(|idle| idle.change == *change);
        let why = idle.map_or_else(String::new, |idle| format!(": {}", idle.why));
        let what = format!("change: {} of group {}{why}", change.what, change.group);
        Told { at: change.at, group: Some(change.group), what, is_planned: true }
    })
    .collect()
}

/// Returns a line at the start time of each fault of the plan, with the reason if it did not run as planned.
fn planned_faults(config: &Setup, chronicle: &Chronicle, report: &Report) -> Vec<Told> {
    let deviations = deviations(config, report);
    let mut struck = SortedSet::new();
    for hit in &chronicle.hits {
        if let Source::Plan { index, .. } = hit.source {
            struck.insert(index);
        }
    }
    let begun = config.listed_faults().filter(|(_, fault)| fault.at <= report.simulated);
    begun
        .map(|(index, fault)| {
            let is_armed = is_armed(&fault.what);
            let text = match deviations.get(&index) {
                Some(deviation) => with_holders(deviation.to_string(), index, chronicle),
                None if is_armed && !struck.contains(&index) => {
                    format!("{}: it never struck", planned_text(index, config, chronicle))
                }
                None => planned_text(index, config, chronicle),
            };
            planned(fault.at, format!("{}: {text}", if is_armed { "armed" } else { "fault" }))
        })
        .collect()
}

/// Returns the lines for the faults that struck at a time that the plan does not give, and for the ends
/// of all faults.
fn hits(config: &Setup, chronicle: &Chronicle, report: &Report) -> Vec<Told> {
    let mut story = Vec::new();
    for hit in &chronicle.hits {
        let HitText { text, for_ns, .. } = HitText::new(hit, config, chronicle);
        let start = planned(hit.at, format!("fault: {text}"));
        let has_end = match hit.source {
            Source::Plan { index, .. } => {
                let fault = &config.plan[index].what;
                story.extend(is_armed(fault).then_some(start));
                // A crash needs no end line, because the narrator reports the restart.
                for_ns > 0 && !fault.kills()
            }
            // Resets are brief and many, so a long timeline may omit some.
            Source::Reset { .. } => {
                story.push(Told { is_planned: false, ..start });
                false
            }
            Source::Outage { .. } | Source::Destruction | Source::Drain | Source::Interruption => {
                story.push(start);
                for_ns > 0
            }
        };
        let end = hit.at.after(for_ns);
        if has_end && end <= report.simulated && end.as_nanos() < config.faults_ns {
            story.push(planned(end, format!("over: {text}")));
        }
    }
    story
}

/// Returns the deviation of each fault that has one, by the fault's index in the plan.
fn deviations<'a>(config: &Setup, report: &'a Report) -> SortedMap<usize, &'a Deviation> {
    let indexes: Vec<usize> = config.timed_faults().map(|(index, _)| index).collect();
    report
        .deviations
        .iter()
        .filter_map(|deviation| Some((*indexes.get(deviation.place)?, deviation)))
        .collect()
}

fn planned(at: WorldTime, what: String) -> Told {
    Told { at, group: None, what, is_planned: true }
}
