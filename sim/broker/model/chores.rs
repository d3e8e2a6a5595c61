//! The calls that the generator must make after the faults, so that the events of its topics can finish.

use std::time::Duration;

use chronon_broker::api::{
    CancelUnfinished, Claim, CreateTopic, DeleteSchedule, DeleteTopic, EndTransaction, GroupRequest,
    PauseGroup, PauseTopic, Request, SetEndpoint, SetGroupLimits, TransactionEnd,
};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Nanos;
use chronon_db::catalog::{Endpoint, TopicEntry};
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery};
use chronon_db::events::{DeliveryState, GroupView, Notice, TopicConfig};

use super::super::history::Findings;
use super::super::names::{MIX_PREFIX, is_generated, is_modelled};
use super::intents::Intents;
use super::ledger::Ledger;
use super::logs::{Catalog, Content, Logs, Place};
use super::window::Window;

/// Returns the calls without which some event could not finish. None of them does a broker's work.
pub(crate) fn chores(logs: &Logs) -> Vec<Request> {
    let present = Window::present(logs);
    let mut requests = Vec::new();
    if let Some(CoordinatorAnswer::Prepared(rows)) =
        present.coordinator(&CoordinatorQuery::PreparedAfter(0)).remove(0)
    {
        for row in rows.into_iter().filter(|row| row.id.starts_with(MIX_PREFIX)) {
            requests.push(EndTransaction { id: row.id, end: TransactionEnd::Commit }.into());
        }
    }
    for entry in topics(logs).filter(|entry| !entry.topic.is_going) {
        let topic = || entry.name.clone();
        let mut idle_groups = Vec::new();
        let mut paused_groups = Vec::new();
        let mut paced_groups = SortedMap::new();
        let mut is_converged = true;
        for place in logs.open_places(entry) {
            for schedule in present.defining_schedules(&place).remove(0) {
                requests.push(DeleteSchedule { topic: topic(), name: schedule.name }.into());
            }
            let Some(partition) = present.partitions(&place).remove(0) else { continue };
            is_converged &= partition.config == entry.topic.config;
            for group in partition.groups {
                // A restore has failed on an endpoint that was set meanwhile, so its topic must be deleted.
                let mode = endpoint_of(entry, &group.name).map(|endpoint| endpoint.group_options().mode);
                if entry.token_base > 0 && mode.is_some_and(|mode| mode != group.options.mode) {
                    return vec![DeleteTopic { topic: topic() }.into()];
                }
                // An interrupted restore holds the events that its transactions acknowledge for 15 minutes. If it cannot
                // resume, its error asks for the topic's deletion.
                if entry.restore.is_some() && group.open > 0 && group.members == 0 {
                    return vec![DeleteTopic { topic: topic() }.into()];
                }
                let is_busy = unfinished(present, &place, &group) > 0;
                let limits = present.limits(&place, &group.name).filter(|_| is_busy);
                if let Some(limits) = limits.filter(|limits| limits.rate.or(limits.flow_rate).is_some()) {
                    paced_groups.insert(group.name.clone(), limits);
                }
                if group.is_paused && !paused_groups.contains(&group.name) {
                    paused_groups.push(group.name);
                } else if is_busy && let Some(endpoint) = endpoint_of(entry, &group.name) {
                    requests.extend(unblock_forward(logs, entry, endpoint));
                    requests.extend(endless_forwards(present, &place, endpoint));
                } else if is_busy && !idle_groups.contains(&group.name) {
                    idle_groups.push(group.name);
                }
            }
        }
        // A further change would finish an interrupted one.
        if entry.topic.config.is_paused && is_converged {
            requests.push(PauseTopic { topic: topic(), pauses: false }.into());
        }
        // A rate may be too low for the rest of the run. The other limits stay.
        for (group, mut limits) in paced_groups {
            limits.rate = None;
            limits.flow_rate = None;
            limits.failure_topic.clear();
            requests.push(SetGroupLimits { topic: topic(), group, limits }.into());
        }
        for group in paused_groups {
            requests.push(PauseGroup { topic: topic(), group, pauses: false }.into());
        }
        for group in idle_groups {
            let options = GroupRequest::default();
            let wait = Duration::from_millis(200);
            requests.push(
                Claim { topic: topic(), group, options, worker: "sweeper".to_owned(), count: 50, wait }
                    .into(),
            );
        }
    }
    requests
}

/// Returns the transactions that the coordinator has decided, and that a broker has yet to complete in some group.
pub(super) fn decided_transactions(logs: &Logs) -> impl Iterator<Item = u64> {
    let decisions = match Window::present(logs).coordinator(&CoordinatorQuery::Decided).remove(0) {
        Some(CoordinatorAnswer::Decided(decisions)) => decisions,
        _ => None,
    };
    decisions
        .into_iter()
        .flat_map(|decisions| decisions.groups.into_values())
        .flatten()
        .map(|(number, _)| number)
}

/// Checks that a split has given its children the limits of each consumer group, and every partition its new share.
pub(super) fn check_split_limits(
    logs: &Logs,
    before: &Catalog,
    (ledger, intents): (&Ledger, &Intents),
    findings: &mut Findings,
) {
    let present = Window::present(logs);
    for entry in modelled_topics(logs) {
        let former = before.topic(&entry.name).filter(|former| former.topic.number == entry.topic.number);
        let Some(former) = former.filter(|former| former.topic.partitions < entry.topic.partitions) else {
            continue;
        };
        let places = logs.open_places(entry);
        let groups = present.partitions(&places[0]).remove(0).into_iter().flat_map(|view| view.groups);
        for GroupView { name, .. } in groups {
            let is_changing = intents.any(|request| match request {
                Request::SetGroupLimits(call) => call.topic == entry.name && call.group == name,
                Request::DeleteGroup(call) => call.topic == entry.name && call.group == name,
                _ => false,
            });
            let elders = &places[..former.topic.partitions as usize];
            if is_changing || elders.iter().any(|place| present.limits(place, &name).is_none()) {
                continue;
            }
            for place in &places {
                let logged = ledger
                    .limits
                    .iter()
                    .filter(|known| known.partition_id == place.id && known.group == name);
                let count = logged.map(|known| known.share.count as usize).max();
                findings.check("LimitsDivided", count >= Some(places.len()), || {
                    format!(
                        "expected partition {} to have one of {} shares of the limits of group {name} after a split, but its count is {count:?}",
                        place.id,
                        places.len()
                    )
                });
            }
        }
    }
}

/// Returns a partition's first notice whose failure topic exists with such limits, and its number.
pub(super) fn waiting_notice(
    logs: &Logs,
    place: &Place,
    is_fit: fn(&TopicConfig) -> bool,
) -> Option<(u64, Notice)> {
    let pages = logs.notices(place.group).into_iter().filter(|page| page.log.topic == place.name);
    let mut notices = pages.flat_map(|page| page.rows).map(|(number, notice, _)| (number, notice));
    notices.find(|(_, notice)| {
        logs.catalog().topic(&notice.target).is_some_and(|entry| is_fit(&entry.topic.config))
    })
}

/// Returns the cancels of the events whose forwards fail, and that have no limit of attempts.
fn endless_forwards(present: Window<'_>, place: &Place, endpoint: &Endpoint) -> Vec<Request> {
    let mut requests = Vec::new();
    for (row, _) in present.kept(place, &endpoint.group()).remove(0) {
        if endpoint.topic().is_some()
            && matches!(row.delivery, Some(DeliveryState::FailedRetryable { .. }))
            && let Some(Content::Event(event)) = present.logs.content(place.group, row.stored)
            && event.job().is_some_and(|job| job.attempts_max == Some(0))
        {
            requests.push(CancelUnfinished { topic: place.topic.clone(), event: event.name }.into());
        }
    }
    requests
}

pub(super) fn modelled_topics(logs: &Logs) -> impl Iterator<Item = &TopicEntry> {
    logs.catalog().topics.values().filter(|entry| is_modelled(&entry.name))
}

/// Returns the topics of the generator.
pub(super) fn topics(logs: &Logs) -> impl Iterator<Item = &TopicEntry> {
    logs.catalog().topics.values().filter(|entry| is_generated(&entry.name))
}

pub(super) fn endpoint_of<'a>(entry: &'a TopicEntry, group: &str) -> Option<&'a Endpoint> {
    entry.topic.endpoints.iter().find(|endpoint| endpoint.group() == group)
}

pub(super) fn unfinished(present: Window<'_>, place: &Place, group: &GroupView) -> usize {
    let rows = present.kept(place, &group.name).remove(0).into_iter();
    rows.filter_map(|(row, _)| row.delivery).filter(is_unfinished).count()
}

pub(super) fn is_unfinished(state: &DeliveryState) -> bool {
    matches!(
        state,
        DeliveryState::Buffered | DeliveryState::Processing { .. } | DeliveryState::FailedRetryable { .. }
    )
}

/// A forward retries until its target takes the event, or its attempts are used up.
fn unblock_forward(logs: &Logs, source: &TopicEntry, endpoint: &Endpoint) -> Option<Request> {
    let target = endpoint.topic()?;
    if !logs.catalog().topics.contains_key(target) {
        let config = TopicConfig::default();
        return Some(CreateTopic { topic: target.to_owned(), partitions: 1, config, dedicated: None }.into());
    }
    let backoff = Some(Nanos::from_millis(50));
    let call = SetEndpoint {
        topic: source.name.clone(),
        name: endpoint.name.clone(),
        attempts_max: Some(2),
        backoff,
        backoff_max: backoff,
        ..SetEndpoint::default()
    };
    (endpoint.attempts_max != 2).then(|| call.into())
}
