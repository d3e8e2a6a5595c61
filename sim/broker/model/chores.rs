//! The work that remains on the generator's topics after the faults: that of users, and that of brokers.

use std::time::Duration;

use chronon_broker::api::internal::{
    Claim, CreateTopic, DeleteSchedule, DeleteTopic, EndTransaction, GroupRequest, PauseGroup, PauseTopic,
    Request, SetEndpoint, TransactionEnd,
};
use chronon_core::catalog::{Endpoint, TopicEntry};
use chronon_core::coordinator::{CoordinatorAnswer, CoordinatorQuery};
use chronon_core::events::{DeliveryState, GroupOptions, GroupView, TopicConfig};
use chronon_core::types::Nanos;

use super::super::history::Findings;
use super::super::names::{MIX_PREFIX, is_generated};
use super::ledger::Ledger;
use super::logs::{Logs, Place};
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
                let is_busy = unfinished(present, &place, &group) > 0;
                if group.is_paused && !paused_groups.contains(&group.name) {
                    paused_groups.push(group.name);
                } else if is_busy && let Some(endpoint) = endpoint_of(entry, &group.name) {
                    requests.extend(unblock_forward(logs, entry, endpoint));
                } else if is_busy && !idle_groups.contains(&group.name) {
                    idle_groups.push(group.name);
                }
            }
        }
        // A further change would finish an interrupted one.
        if entry.topic.config.is_paused && is_converged {
            requests.push(PauseTopic { topic: topic(), pauses: false }.into());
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

/// Checks that every change is complete, and that every consumer group has finished every event.
pub(super) fn owed(logs: &Logs, ledger: &Ledger, findings: &mut Findings) {
    let present = Window::present(logs);
    for entry in topics(logs) {
        let name = &entry.name;
        let is_complete = !entry.topic.is_going && entry.layout.pending.is_empty();
        findings.check("PartitionsConverge", is_complete, || {
            format!("expected the deletion or split of topic {name} to finish, but it stays pending")
        });
        for place in logs.open_places(entry).iter().filter(|_| is_complete) {
            let Some(partition) = present.partitions(place).remove(0) else { continue };
            findings.check("PartitionsConverge", partition.config == entry.topic.config, || {
                format!(
                    "expected partition {} to get {:?}, but it keeps {:?}",
                    place.id, entry.topic.config, partition.config
                )
            });
            for group in &partition.groups {
                let count = unfinished(present, place, group);
                findings.check("ConsumersProgress", count == 0, || {
                    format!("expected {group:?} to finish the events of partition {} of {name}, but {count} are left", place.id)
                });
            }
            for endpoint in &entry.topic.endpoints {
                let group = partition.groups.iter().find(|group| group.name == endpoint.group());
                let wanted = endpoint.group_options();
                let options =
                    group.map(|group| GroupOptions { start: wanted.start, ..group.options.clone() });
                findings.check("PartitionsConverge", options.as_ref() == Some(&wanted), || {
                    format!(
                        "expected partition {} to serve {endpoint:?}, but its group has {options:?}",
                        place.id
                    )
                });
            }
        }
    }
    let is_in_use =
        |group| topics(logs).any(|entry| logs.places(entry).iter().any(|place| place.group == group));
    for (number, transaction) in &ledger.transactions {
        let holder = transaction.undecided.iter().find(|group| is_in_use(**group));
        findings.check("ConsumersProgress", holder.is_none(), || {
            format!(
                "expected transaction {number} of {:?} to end, but group {holder:?} keeps it",
                transaction.author
            )
        });
    }
}

fn topics(logs: &Logs) -> impl Iterator<Item = &TopicEntry> {
    logs.catalog().topics.values().filter(|entry| is_generated(&entry.name))
}

fn endpoint_of<'a>(entry: &'a TopicEntry, group: &str) -> Option<&'a Endpoint> {
    entry.topic.endpoints.iter().find(|endpoint| endpoint.group() == group)
}

fn unfinished(present: Window<'_>, place: &Place, group: &GroupView) -> usize {
    let rows = present.kept(place, &group.name).remove(0).into_iter();
    let is_unfinished = |state: &DeliveryState| {
        matches!(
            state,
            DeliveryState::Buffered
                | DeliveryState::Processing { .. }
                | DeliveryState::FailedRetryable { .. }
        )
    };
    rows.filter_map(|(row, _)| row.delivery).filter(is_unfinished).count()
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
