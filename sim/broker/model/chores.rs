//! The work that remains on the generator's topics after the faults: that of users, and that of brokers.

use std::time::Duration;

use chronon_broker::api::{
    CancelUnfinished, Claim, CreateTopic, DeleteSchedule, DeleteTopic, EndTransaction, GroupRequest,
    PauseGroup, PauseTopic, Request, SetEndpoint, SetGroupLimits, TransactionEnd,
};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Hash, Nanos};
use chronon_db::catalog::{Endpoint, TopicEntry};
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery, Phase, TransactionKey};
use chronon_db::events::{DeliveryState, GroupOptions, GroupView, Notice, TopicConfig};

use super::super::history::Findings;
use super::super::names::{MIX_PREFIX, is_generated};
use super::intents::Intents;
use super::ledger::{Author, Ledger};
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
            check_notices_leave(logs, place, findings);
            for endpoint in &entry.topic.endpoints {
                let group = partition.groups.iter().find(|group| group.name == endpoint.group());
                let wanted = endpoint.group_options();
                let options = group.map(|group| GroupOptions {
                    start: wanted.start,
                    filter: Vec::new(),
                    ..group.options.clone()
                });
                findings.check("PartitionsConverge", options.as_ref() == Some(&wanted), || {
                    format!(
                        "expected partition {} to serve {endpoint:?}, but its group has {options:?}",
                        place.id
                    )
                });
            }
        }
    }
    let decided = decided_transactions(logs).next();
    findings.check("ConsumersProgress", decided.is_none(), || {
        format!("expected a broker to complete each decided transaction, but {decided:?} still waits")
    });
    let is_in_use =
        |group| topics(logs).any(|entry| logs.places(entry).iter().any(|place| place.group == group));
    for (number, transaction) in &ledger.transactions {
        let holder = transaction.undecided.iter().find(|group| is_in_use(**group));
        let is_in_time = holder.is_none() || awaits_its_restore(present, *number, &transaction.author);
        findings.check("ConsumersProgress", is_in_time, || {
            format!(
                "expected transaction {number} of {:?} to end, but group {holder:?} keeps it",
                transaction.author
            )
        });
    }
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

/// Returns true if an interrupted restore has left the transaction open, under the hash of its id. Its timeout may
/// outlast the run, and the oracle of the coordinator checks that it comes.
fn awaits_its_restore(present: Window<'_>, number: u64, author: &Author) -> bool {
    let Author::Named(id) = author else { return false };
    let hash = Hash::of(id.as_bytes());
    let key = u128::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes"));
    let view = present.transactions(TransactionKey::Unnamed(key)).remove(0);
    view.is_some_and(|view| view.number == number && view.phase == Phase::Open)
}

/// Checks that a split has given its children the limits of each consumer group, and every partition its new share.
pub(super) fn check_split_limits(
    logs: &Logs,
    before: &Catalog,
    (ledger, intents): (&Ledger, &Intents),
    findings: &mut Findings,
) {
    let present = Window::present(logs);
    for entry in topics(logs) {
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

/// Checks that a partition keeps no notice that its failure topic would take.
fn check_notices_leave(logs: &Logs, place: &Place, findings: &mut Findings) {
    let takes_notices =
        |config: &TopicConfig| config.dedup_ids_max.min(config.payload_bytes_max.into()) > 1000;
    let left = waiting_notice(logs, place, takes_notices);
    findings.check("NoticeOnce", left.is_none(), || {
        format!("expected a broker to publish {left:?} of partition {}, but it still waits", place.id)
    });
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

pub(super) fn topics(logs: &Logs) -> impl Iterator<Item = &TopicEntry> {
    logs.catalog().topics.values().filter(|entry| is_generated(&entry.name))
}

pub(super) fn endpoint_of<'a>(entry: &'a TopicEntry, group: &str) -> Option<&'a Endpoint> {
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
