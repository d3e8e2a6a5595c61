//! Draws the limits of consumer groups, the reports of settlements, and the calls about jobs.

use std::time::Duration;

use chronon_broker::api::{
    AttemptReport, AwaitOutcome, CancelMatching, CancelUnfinished, CompareEvent, DeclareTasks, DeclaredTask,
    DescribeGroupJobs, DescribeTasks, EventFilter, GroupLimits, ListRuns, Rate, SearchEvents, SetGroupLimits,
};
use chronon_core::types::Nanos;
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::{Disposition, EventName, Settlement};

use super::scene::Scene;
use super::scene::job_options::{FLOWS, JITTERS_PERCENT, TIMEOUTS_MS};
use super::{events, schedules};

pub(super) fn cancel(scene: &mut Scene<'_>) -> Option<CancelUnfinished> {
    Some(CancelUnfinished { topic: scene.topic_or_hooks(), event: busy_name(scene) })
}

pub(super) fn cancel_matching(scene: &mut Scene<'_>) -> Option<CancelMatching> {
    let filter = filter(scene);
    let all = (filter == EventFilter::default()) != scene.one_in(10);
    Some(CancelMatching { topic: scene.topic_or_hooks(), filter, all, dry_run: scene.one_in(3) })
}

pub(super) fn search(scene: &mut Scene<'_>) -> Option<SearchEvents> {
    Some(SearchEvents { listing: events::list(scene)?, filter: filter(scene) })
}

pub(super) fn set_limits(scene: &mut Scene<'_>) -> Option<SetGroupLimits> {
    let group = scene.any_group();
    let is_for_workers = !group.starts_with(ENDPOINT_GROUP_PREFIX) || scene.one_in(8);
    let mut limits = GroupLimits {
        concurrency: scene.maybe(3, &[1, 2, 5]),
        rate: scene.maybe(4, &RATES),
        flow_concurrency: scene.maybe(3, &[1, 2]),
        flow_rate: scene.maybe(4, &RATES),
        timeout: scene.maybe_span(3, &TIMEOUTS_MS).filter(|_| is_for_workers),
        jitter_percent: scene.maybe(3, &JITTERS_PERCENT),
        lost_leases_max: scene.maybe(3, &[0, 1, 3]).filter(|_| is_for_workers),
        ..GroupLimits::default()
    };
    if !scene.one_in(3) {
        limits.failure_topic = scene.other_topic();
    }
    match scene.draw.below(80) {
        0 => limits.concurrency = Some(0),
        1 => limits.flow_concurrency = Some(1_000_001),
        2 => limits.rate = Some(Rate { count: 0, period: Nanos::from_secs(1) }),
        3 => limits.flow_rate = Some(Rate { count: 1, period: Nanos::from_millis(999) }),
        4 => limits.timeout = Some(Nanos::from_millis(999)),
        5 => limits.jitter_percent = Some(101),
        6 => limits.lost_leases_max = Some(1_000_001),
        7 => limits.failure_topic = scene.topic(),
        _ => {}
    }
    Some(SetGroupLimits { topic: scene.topic(), group, limits })
}

pub(super) fn describe_group(scene: &mut Scene<'_>) -> Option<DescribeGroupJobs> {
    Some(DescribeGroupJobs { topic: scene.topic(), group: scene.any_group() })
}

pub(super) fn declare_tasks(scene: &mut Scene<'_>) -> Option<DeclareTasks> {
    let name = if scene.one_in(20) { "" } else { "mail" };
    let priority = scene.maybe(2, &[1, 1, 5, 6]);
    let mut tasks = Vec::new();
    if !scene.one_in(3) {
        tasks.push(DeclaredTask { name: name.to_owned(), priority, flow: "x".to_owned() });
    }
    Some(DeclareTasks { topic: scene.topic(), group: scene.any_group(), tasks })
}

pub(super) fn describe_tasks(scene: &mut Scene<'_>) -> Option<DescribeTasks> {
    Some(DescribeTasks { topic: scene.topic(), group: scene.any_group() })
}

pub(super) fn compare(scene: &mut Scene<'_>) -> Option<CompareEvent> {
    let payload = b"no generated event has this".to_vec().into();
    Some(CompareEvent { topic: scene.topic(), event: scene.known_name(), payload, task: None })
}

pub(super) fn await_outcome(scene: &mut Scene<'_>) -> Option<AwaitOutcome> {
    let reported = scene.memory.reported.take();
    let (topic, event) = reported.unwrap_or_else(|| (scene.topic(), busy_name(scene)));
    Some(AwaitOutcome {
        topic,
        event,
        group: if scene.draw.coin() { scene.any_group() } else { String::new() },
        wait: Duration::from_millis(if scene.one_in(20) {
            60_001
        } else {
            *scene.draw.pick(&[0, 200, 1500])
        }),
    })
}

pub(super) fn list_runs(scene: &mut Scene<'_>) -> Option<ListRuns> {
    Some(ListRuns { topic: scene.topic_or_hooks(), name: scene.text(&schedules::NAMES) })
}

/// Draws results and stack traces. Few are invalid, and the valid ones fit the commands of a simulated node.
pub(super) fn reports(scene: &mut Scene<'_>, settlements: &[Settlement]) -> Vec<AttemptReport> {
    let mut reports = Vec::new();
    if !scene.memory.has_jobs {
        return reports;
    }
    for (index, settlement) in (0..).zip(settlements) {
        let has_result = settlement.disposition == Disposition::Ack || scene.one_in(40);
        let has_trace = matches!(settlement.disposition, Disposition::Nack { .. } | Disposition::Term { .. });
        if (has_result || has_trace) && scene.draw.coin() {
            let trace = if has_trace { format!("trace-{}", scene.serial()) } else { String::new() };
            reports.push(AttemptReport { index, trace, result: has_result.then(|| scene.payload()) });
        }
    }
    match (scene.draw.below(60), reports.last_mut()) {
        (0, Some(last)) => last.index = settlements.len() as u32,
        (1, Some(last)) => last.result = Some(vec![0; (64 << 10) + 1].into()),
        (2, _) => reports.reverse(),
        _ => {}
    }
    reports
}

/// Returns the name of a held, a retained or a scheduled event.
fn busy_name(scene: &mut Scene<'_>) -> EventName {
    let held = scene.memory.held.iter().find(|held| held.partition.topic.name == scene.focus);
    if let Some(name) = held.map(|held| held.event.name.clone())
        && scene.draw.coin()
    {
        return name;
    }
    let names = scene.present().retained_names(scene.focus);
    if names.is_empty() || scene.one_in(3) { scene.known_name() } else { scene.draw.pick(&names).clone() }
}

fn filter(scene: &mut Scene<'_>) -> EventFilter {
    EventFilter {
        key: scene.text(&["", "", "", "", "k0", "part"]),
        flow: if scene.one_in(3) { scene.text(&FLOWS) } else { String::new() },
        meta: scene.filter(4),
        due_from_ms: scene.one_in(4).then(|| scene.recent_ms() - 1000),
        due_before_ms: scene.one_in(4).then(|| scene.recent_ms() + 2000),
    }
}

const RATES: [Rate; 3] = [
    Rate { count: 3, period: Nanos::from_secs(1) },
    Rate { count: 50, period: Nanos::from_secs(1) },
    Rate { count: 1, period: Nanos::from_secs(3600) },
];
