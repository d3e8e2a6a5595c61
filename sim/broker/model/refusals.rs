//! The causes for which a call may be refused as invalid, or because something does not exist.

use chronon_broker::api::{
    BackupRecord, GroupRequest, KafkaRecord, Membership, Request, SetEndpoint, WebhookTiming,
};
use chronon_core::types::Nanos;
use chronon_db::catalog::access::{Action, Allotment, TokenId};
use chronon_db::catalog::{ENDPOINT_GROUP_PREFIX, Endpoint, PARTITIONS_MAX, TOPIC_SCHEME};
use chronon_db::coordinator::{Phase, TopicPartition, TransactionKey};
use chronon_db::events::{
    CatchUp, EventName, EventStatus, EventsCommand, EventsQuery, EventsView, FateReport, GrantId,
    GroupOptions, Mode, ScheduleOptions, Start,
};

use super::super::names::{BAD_PAGE, BAD_RULES, LIVE_TOPIC, MIX_HOOK_TOPICS, hook_topic};
use super::intents::{plain_form, restores};
use super::jobs::has_bad_option;
use super::ledger::Ledger;
use super::logs::{Content, Place};
use super::rights::{Need, Scope, matches_pattern, needs};
use super::window::Window;
use crate::time::WorldTime;

/// Returns true for a request that is invalid in every state. It must never succeed.
pub(super) fn is_malformed(request: &Request) -> bool {
    use Request as R;
    if has_bad_option(request) || plain_form(request).is_some_and(|plain| is_malformed(&plain)) {
        return true;
    }
    match request {
        R::AlterTopic(call) => call.payload_bytes_max == Some(0) || call.dedup_ids_max == Some(0),
        R::RunRetention(call) => call.age.is_none() && call.bytes.is_none() && call.below.is_none(),
        R::SplitTopic(call) => call.from == Some(0),
        R::ListScheduled(call) => call.page == BAD_PAGE,
        R::ListEvents(call) => call.page == BAD_PAGE,
        R::ListDue(call) => call.page == BAD_PAGE,
        R::ListDead(call) => call.page == BAD_PAGE,
        R::Subscribe(call) => call.credits == 0,
        R::SubscribeTopics(call) => call.credits == 0,
        R::SetCredits(call) => call.credits == 0,
        R::Claim(call) => call.worker.is_empty(),
        R::ClaimRecords(call) => call.worker.is_empty(),
        R::ClaimTopics(call) => {
            let has_pattern = call.topics.iter().any(|name| name.ends_with('*'));
            call.worker.is_empty() || has_pattern && call.options.start == Some(Start::Latest)
        }
        R::RedriveMatching(call) => {
            call.died_from_ms.zip(call.died_before_ms).is_some_and(|(from, before)| from >= before)
        }
        R::SetSchedule(call) => {
            call.cron.is_empty() == (call.every_ms == 0) || BAD_RULES.contains(&call.cron.as_str())
        }
        R::Backfill(call) => call.to_ms < call.from_ms,
        R::SetEndpoint(call) => {
            // The webhooks of an origin keep their own URLs.
            let redirects = call.topic == LIVE_TOPIC && !call.target.is_empty();
            redirects || call.concurrency == Some(0) || call.secrets.iter().any(|secret| secret.len() < 32)
        }
        R::ScheduleWebhook(call) => !call.is_allowed,
        R::AdvanceClock(_) => true,
        _ => false,
    }
}

/// Returns true if a replacement may have found a scheduled event in another partition than its own.
fn may_span_partitions(window: Window<'_>, topic: &str, name: &EventName) -> bool {
    let places = window.places(topic);
    let mut reports =
        places.iter().flat_map(|place| window.named(place, name)).flat_map(|named| named.events);
    places.len() > 1 && reports.any(|report| is_scheduled(report.statuses.event))
}

/// Returns true if a topic or partition that the call names was absent at some time.
pub(super) fn lacks_its_topic(request: &Request, window: Window<'_>) -> bool {
    let is_pattern_unsteady = |pattern: &str| {
        let mut names = window.catalogs().flat_map(|catalog| catalog.topics.keys());
        names.any(|name| matches_pattern(pattern, name) && window.steady(name).is_none())
    };
    let is_absent = |scope| match scope {
        Scope::Topic(pattern) if pattern.ends_with('*') => is_pattern_unsteady(pattern),
        Scope::Topic(name) => window.steady(name).is_none(),
        Scope::Partition(id) => {
            window.steady_place(id).is_none_or(|place| !window.lasting_places(&place.topic).contains(&place))
        }
        Scope::Cluster => false,
    };
    match request {
        // It waits for its groups, and the new topic may be deleted meanwhile.
        Request::CreateTopic(call) if call.dedicated.is_some() => window
            .catalogs()
            .any(|catalog| catalog.topics.get(&call.topic).is_some_and(|entry| entry.topic.is_going)),
        Request::Backup(call) if call.topics.is_empty() => is_pattern_unsteady("*"),
        Request::Backup(call) => call.topics.iter().any(|name| window.steady(name).is_none()),
        _ => needs(request).into_iter().any(|need| match need {
            Need::Sight(scope) | Need::Right(_, scope, _) => is_absent(scope),
            Need::Schedules(topic) | Need::GroupSight(topic, _) => is_absent(Scope::Topic(topic)),
            Need::Credential | Need::KafkaGroup(..) | Need::Worker | Need::Admin => false,
        }),
    }
}

/// Returns true if another object that the call needs was absent at some time.
pub(super) fn lacks_its_object(request: &Request, window: Window<'_>, ledger: &Ledger) -> bool {
    use Request as R;
    // No state shows a group that one entry deletes and creates again.
    let was_deleted = |place: &Place, name: &str| {
        let mut acts = ledger.acts_since(window.since, place.id);
        acts.any(|act| matches!(&act.command, EventsCommand::DeleteGroup { group, .. } if group == name))
    };
    let lacks_group = |topic: &str, group: &str| {
        window.groups_in_topic(topic, group).contains(&None)
            || window.places(topic).iter().any(|place| was_deleted(place, group))
    };
    let lacks_event = |topic, event| window.lasting_events(topic, event, |_| true).is_empty();
    let lacks_id = |topic: &str, id: i32| {
        let places = window.lasting_places(topic);
        id != -1 && places.iter().all(|place| id != place.id && id != place.position() as i32)
    };
    let lacks_position = |(topic, position): &TopicPartition| lacks_id(topic, *position as i32);
    let lacks_token =
        |id: &TokenId| window.catalogs().any(|catalog| !catalog.access.tokens().contains_key(id));
    let lacks_identity =
        |name: &String| window.catalogs().any(|catalog| !catalog.access.identities().contains_key(name));
    let lacks_transaction =
        |id: &String| window.transactions(TransactionKey::Named(id.clone())).contains(&None);
    match request {
        R::SplitTopic(call) => {
            let is_beyond =
                |id: i32| call.from.is_some_and(|from| id.unsigned_abs() % PARTITIONS_MAX >= from);
            call.partition_ids.iter().any(|id| lacks_id(&call.topic, *id) || is_beyond(*id))
        }
        R::CancelEvents(call) => lacks_event(&call.topic, &call.event),
        R::RescheduleEvents(call) => !has_only_lasting_schedules(window, &call.topic, &call.event),
        R::WatchEvent(call) => lacks_event(&call.topic, &call.event),
        R::CancelUnfinished(call) => lacks_event(&call.topic, &call.event),
        R::AwaitOutcome(call) => lacks_event(&call.topic, &call.event),
        R::SetGroupLimits(call) => lacks_group(&call.topic, &call.group),
        R::DescribeGroupJobs(call) => lacks_group(&call.topic, &call.group),
        R::DeclareTasks(call) => lacks_group(&call.topic, &call.group),
        R::DescribeTasks(call) => lacks_group(&call.topic, &call.group),
        R::CompareEvent(call) => lacks_event(&call.topic, &call.event),
        R::ListRuns(call) => lacks_schedule(window, &call.topic, &call.name),
        R::InspectEvent(call) => lacks_event(&call.topic, &call.event),
        R::GetScheduled(call) => window.lasting_events(&call.topic, &call.event, is_scheduled).is_empty(),
        R::ListEvents(call) => {
            call.group.is_empty() && call.status == EventStatus::Dead
                || !call.group.is_empty() && lacks_group(&call.topic, &call.group)
        }
        R::Replay(call) => lacks_id(&call.topic, call.partition_id),
        R::Tail(call) => call.next_seqs.iter().any(|(id, _)| lacks_id(&call.topic, *id)),
        R::Subscribe(call) => {
            lacks_id(&call.topic, call.partition_id) || lacks_group(&call.topic, &call.group)
        }
        R::Claim(call) => lacks_group(&call.topic, &call.group),
        R::SubscribeTopics(call) => matching(window, &call.topics).any(|name| lacks_group(name, &call.group)),
        R::ClaimTopics(call) => matching(window, &call.topics).any(|name| lacks_group(name, &call.group)),
        R::ClaimRecords(call) => matching(window, &call.topics).any(|name| lacks_group(name, &call.group)),
        R::AlterGroup(call) => lacks_group(&call.topic, &call.group),
        R::PauseGroup(call) => lacks_group(&call.topic, &call.group),
        R::DeleteGroup(call) => lacks_group(&call.topic, &call.group),
        R::ListDead(call) => lacks_group(&call.topic, &call.group),
        R::RedriveMatching(call) => lacks_group(&call.topic, &call.group),
        R::SeekGroup(call) => {
            lacks_group(&call.topic, &call.group)
                || call.partition_id.is_some_and(|id| lacks_id(&call.topic, id))
        }
        R::ResolveDead(call) => {
            lacks_group(&call.topic, &call.group)
                || call.letters.iter().any(|letter| lacks_id(&call.topic, letter.partition_id))
        }
        R::GetDead(call) => {
            let place =
                window.steady_place(call.letter.partition_id).filter(|place| place.topic == call.topic);
            place.is_none_or(|place| {
                window
                    .dead(&place, &call.group)
                    .iter()
                    .any(|rows| rows.iter().all(|row| row.seq != call.letter.seq))
            })
        }
        R::Settle(call) => lacks_member(window, &call.membership),
        R::Transact(call) => call.acks.iter().any(|ack| lacks_member(window, &ack.membership)),
        R::Stage(call) => {
            lacks_transaction(&call.id)
                || call.work.acks.iter().any(|ack| lacks_member(window, &ack.membership))
        }
        R::EndTransaction(call) => lacks_transaction(&call.id),
        R::SetSchedule(call) => lacks_schedule(window, &call.topic, &call.name),
        R::UpdateSchedule(call) => lacks_schedule(window, &call.topic, &call.name),
        R::GetSchedule(call) => lacks_schedule(window, &call.topic, &call.name),
        R::PauseSchedule(call) => lacks_schedule(window, &call.topic, &call.name),
        R::DeleteSchedule(call) => lacks_schedule(window, &call.topic, &call.name),
        R::TriggerSchedule(call) => lacks_schedule(window, &call.topic, &call.name),
        R::Backfill(call) => lacks_schedule(window, &call.topic, &call.name),
        R::ScheduleWebhook(call) => {
            matches!(call.timing, WebhookTiming::Recurring { .. })
                && lacks_schedule(window, hook_topic(&call.url), &call.id)
        }
        R::Produce(call) => lacks_position(&call.partition),
        R::TruncateLog(call) => lacks_position(&call.partition),
        R::DescribeProducers(call) => lacks_position(&call.partition),
        R::ListOffset(call) => lacks_position(&call.partition),
        R::AddToTransaction(call) => call.partitions.iter().any(lacks_position),
        R::RevokeToken(call) => lacks_token(&call.id),
        R::SetScramKeys(call) => lacks_token(&call.id),
        R::DeleteIdentity(call) => lacks_identity(&call.name),
        R::CreateToken(call) => call.identity.is_none() && lacks_identity(&call.name),
        // The model does not follow the subscriptions of each broker, or the nodes.
        R::SetCredits(_)
        | R::StopSubscription(_)
        | R::TransferLeader(_)
        | R::ChangeNodes(_)
        | R::ChangePlacement(_) => true,
        _ => plain_form(request).is_some_and(|plain| lacks_its_object(&plain, window, ledger)),
    }
}

/// Returns true if the call was in conflict with the cluster's state at some time.
pub(super) fn conflicts(request: &Request, window: Window<'_>) -> bool {
    use Request as R;
    let has_small_limits = |topic: &str| {
        let mut configs = window.logs.all_versions(topic).into_iter().map(|entry| &entry.topic.config);
        configs.any(|config| {
            config.pending_max.min(config.dedup_ids_max).min(config.payload_bytes_max.into()) < 1000
        })
    };
    let in_any_topic = |patterns: &[String], group: &str, options: &GroupRequest| {
        matching(window, patterns).any(|name| has_other_options(window, name, group, options))
    };
    let is_endpoints = |group: &str| group.starts_with(ENDPOINT_GROUP_PREFIX);
    let is_uneven =
        |topic: &str, group: &str| has_other_options(window, topic, group, &GroupRequest::default());
    let has_phase_but = |id: &String, allowed: &[Phase]| {
        let views = window.transactions(TransactionKey::Named(id.clone()));
        views.iter().flatten().any(|view| !allowed.contains(&view.phase))
    };
    match request {
        R::CreateTopic(call) => {
            let mut entries = window.catalogs().filter_map(|catalog| catalog.topics.get(&call.topic));
            call.dedicated.is_some()
                || entries.any(|entry| {
                    entry.topic.is_going
                        || entry.layout.dedicated.is_some()
                        || entry.layout.original_count(entry.topic.partitions) != call.partitions
                })
        }
        R::SetSchedule(call) if is_being_restored(window, &call.topic) => true,
        R::ScheduleWebhook(call)
            if matches!(call.timing, WebhookTiming::Recurring { .. })
                && is_being_restored(window, hook_topic(&call.url)) =>
        {
            true
        }
        R::SplitTopic(call) if is_being_restored(window, &call.topic) => true,
        R::GrowLog(call) if is_being_restored(window, &call.topic) => true,
        R::SplitTopic(call) => {
            let versions = window.versions(&call.topic).into_iter().flatten();
            // A split that has begun counts.
            let mut counts = versions.flat_map(|entry| {
                [entry.topic.partitions, entry.layout.planned_count(entry.topic.partitions)]
            });
            let first = call.from.or_else(|| counts.next());
            counts.any(|count| Some(count) != first) || is_dedicated(window, &call.topic)
        }
        R::GrowLog(call) if is_dedicated(window, &call.topic) => true,
        R::GrowLog(call) => {
            let mut layouts = window.versions(&call.topic).into_iter().flatten().map(|entry| &entry.layout);
            layouts.any(|layout| !layout.pending.is_empty())
        }
        R::CancelEvents(call) => window.lasting_events(&call.topic, &call.event, is_scheduled).is_empty(),
        R::RescheduleEvents(call) => {
            let expires = |(place, report): &(Place, FateReport)| {
                let content =
                    report.view.open.and_then(|(_, stored)| window.logs.content(place.group, stored));
                matches!(content, Some(Content::Event(event)) if event.expires.is_some())
            };
            !has_only_lasting_schedules(window, &call.topic, &call.event)
                || window.lasting_events(&call.topic, &call.event, is_scheduled).iter().any(expires)
        }
        R::ReplaceEvent(call) => {
            let mut named = window
                .places(&call.topic)
                .into_iter()
                .flat_map(|place| window.named(&place, &call.event.name));
            MIX_HOOK_TOPICS.contains(&call.topic.as_str())
                || named.any(|events| !events.under_other_keys.is_empty())
                || may_span_partitions(window, &call.topic, &call.event.name)
        }
        R::CreateGroup(call) => {
            let is_unconstrained =
                GroupRequest { start: None, ..call.options.clone() } == GroupRequest::default();
            has_other_options(window, &call.topic, &call.group, &call.options)
                || is_unconstrained
                    && window.groups_in_topic(&call.topic, &call.group).iter().any(Option::is_some)
        }
        R::Subscribe(call) => has_other_options(window, &call.topic, &call.group, &call.options),
        R::Claim(call) => has_other_options(window, &call.topic, &call.group, &call.options),
        R::SubscribeTopics(call) => in_any_topic(&call.topics, &call.group, &call.options),
        R::ClaimTopics(call) => in_any_topic(&call.topics, &call.group, &call.options),
        R::ClaimRecords(call) => in_any_topic(&call.topics, &call.group, &GroupRequest::default()),
        R::AlterGroup(call) => is_endpoints(&call.group) || is_uneven(&call.topic, &call.group),
        R::PauseGroup(call) => is_uneven(&call.topic, &call.group),
        R::SetGroupLimits(call) => is_uneven(&call.topic, &call.group),
        R::CancelUnfinished(call) => {
            window.lasting_events(&call.topic, &call.event, |status| !status.is_final()).is_empty()
        }
        R::SetFilteredEndpoint(call) => {
            let group = format!("{ENDPOINT_GROUP_PREFIX}{}", call.endpoint.name);
            let views = window.groups_in_topic(&call.endpoint.topic, &group);
            let is_known =
                window.endpoints(&call.endpoint.topic, &call.endpoint.name).iter().any(Option::is_some);
            views.iter().any(|view| view.as_ref().map_or(is_known, |view| view.options.filter != call.filter))
                || conflicts(&call.endpoint.clone().into(), window)
        }
        R::SeekGroup(call) => is_uneven(&call.topic, &call.group),
        R::DeleteGroup(call) => {
            let mut views = window.groups_in_topic(&call.topic, &call.group).into_iter().flatten();
            is_endpoints(&call.group) || !call.force && views.any(|view| view.members > 0)
        }
        R::SetSchedule(call) => {
            MIX_HOOK_TOPICS.contains(&call.topic.as_str())
                || has_small_limits(&call.topic)
                || may_have_ended(&call.options)
        }
        // The merged declaration may be invalid.
        R::UpdateSchedule(_) => true,
        R::Backfill(call) => {
            // A backfill of the mix goes back by seconds.
            let may_forget = window.logs.all_versions(&call.topic).into_iter().any(|entry| {
                let config = &entry.topic.config;
                config.dedup_window < Nanos::from_secs(3600) || config.dedup_ids_max < 1_000_000
            });
            has_small_limits(&call.topic) || !call.allows_repeats && may_forget
        }
        R::ScheduleWebhook(call) => {
            let has_ended =
                matches!(&call.timing, WebhookTiming::Recurring { options, .. } if may_have_ended(options));
            has_ended || has_small_limits(hook_topic(&call.url))
        }
        R::SetEndpoint(call) => {
            let group = format!("{ENDPOINT_GROUP_PREFIX}{}", call.name);
            let endpoints = window.endpoints(&call.topic, &call.name);
            let has_left_group = window.groups_in_topic(&call.topic, &group).iter().any(Option::is_some)
                && window
                    .logs
                    .all_versions(&call.topic)
                    .iter()
                    .any(|entry| entry.topic.endpoints.iter().all(|known| known.name != call.name));
            endpoints.iter().any(|endpoint| *endpoint != endpoints[0] || cannot_become(*endpoint, call))
                || has_left_group
        }
        R::RemoveEndpoint(call) => window.endpoints(&call.topic, &call.name).contains(&None),
        R::BeginTransaction(call) => has_phase_but(&call.id, &[Phase::Unused, Phase::Open]),
        R::CreateToken(call) => {
            let mut identities =
                window.catalogs().filter_map(|catalog| catalog.access.identities().get(&call.name));
            let was_revoked = window
                .logs
                .catalogs
                .since(WorldTime::ZERO)
                .any(|catalog| catalog.access.token(&call.hash).is_some());
            let has_other_allotment = call.allotment != Allotment::default()
                && window.catalogs().any(|catalog| {
                    catalog.access.identities().contains_key(&call.name)
                        && catalog.access.allotment(&call.name) != call.allotment
                });
            was_revoked
                || window.logs.doomed_tokens.contains(&TokenId::of(&call.hash))
                || has_other_allotment
                || call.identity.is_some()
                    && identities.any(|identity| Some(identity) != call.identity.as_ref())
        }
        // A group seals a transaction before the coordinator ends it, and refuses a part of it in secret.
        R::Stage(_) | R::EndTransaction(_) => true,
        R::Restore(call) => {
            let mut names = window.catalogs().take(1).flat_map(|catalog| catalog.topics.keys());
            let has_members = |record: &BackupRecord| {
                let BackupRecord::Kafka(KafkaRecord::Offsets { group, .. }) = record else { return false };
                window.kafka_groups(group).iter().flatten().any(|group| !group.members.is_empty())
            };
            names.any(|name| restores(call, name)) || call.records.iter().any(has_members)
        }
        // The model does not follow the nodes.
        R::EnableAccess(_)
        | R::TransferLeader(_)
        | R::ChangeNodes(_)
        | R::ChangePlacement(_)
        | R::DescribePlacement(_) => true,
        _ => plain_form(request).is_some_and(|plain| conflicts(&plain, window)),
    }
}

fn is_being_restored(window: Window<'_>, topic: &str) -> bool {
    window.versions(topic).into_iter().flatten().any(|entry| entry.restore.is_some())
}

/// Returns true if `restore` is a restore, and `request` may change or fill its topic.
pub(super) fn disturbs(request: &Request, restore: &Request) -> bool {
    let is_same_topic = restore_alike(request, restore);
    let Request::Restore(restore) = restore else { return false };
    let changes = |need: &Need<'_>| match need {
        Need::Right(Action::Read, ..) => false,
        Need::Right(_, Scope::Topic(name), _) => name.ends_with('*') || restores(restore, name),
        _ => false,
    };
    is_same_topic || needs(request).iter().any(changes)
}

/// Returns true if two calls restore the same topic.
pub(super) fn restore_alike(request: &Request, other: &Request) -> bool {
    let Request::Restore(call) = request else { return false };
    let Request::Restore(other) = other else { return false };
    call.records
        .iter()
        .any(|record| matches!(record, BackupRecord::Topic { topic, .. } if restores(other, topic)))
}

/// Returns true if a consumer was outside its group at some time.
pub(super) fn lacks_member(window: Window<'_>, membership: &Membership) -> bool {
    let Some(place) = window.steady_place(membership.partition) else { return true };
    let query = EventsQuery::Deliveries {
        topic: place.name.clone(),
        group: membership.group.clone(),
        member: membership.member,
        after: GrantId::default(),
    };
    window.views(&place, &query).iter().any(|view| !matches!(view, EventsView::Deliveries(_)))
}

/// Returns true if a group has every option that a request gives.
pub(super) fn has_options(options: &GroupOptions, request: &GroupRequest) -> bool {
    request
        .mode
        .is_none_or(|mode| mode == options.mode || (mode, options.mode) == (Mode::Shared, Mode::Kafka))
        && request.attempts_max.is_none_or(|attempts| attempts == options.attempts_max)
        && request.ack_timeout.is_none_or(|timeout| timeout == options.ack_timeout)
        && request.backoff.is_none_or(|backoff| backoff == options.rest)
        && request.backoff_max.is_none_or(|backoff| backoff == options.rest_max)
        && (request.filter.is_empty() || request.filter == options.filter)
}

pub(super) fn is_scheduled(status: EventStatus) -> bool {
    status == EventStatus::Scheduled
}

/// Returns true if a new partition needs a new group. The model does not follow the nodes' room for one.
fn is_dedicated(window: Window<'_>, topic: &str) -> bool {
    window.versions(topic).into_iter().flatten().any(|entry| entry.layout.dedicated.is_some())
}

/// Returns the topics that match one of the patterns.
fn matching<'a>(window: Window<'a>, patterns: &'a [String]) -> impl Iterator<Item = &'a String> {
    let names = window.logs.catalog().topics.keys();
    names.filter(|name| patterns.iter().any(|pattern| matches_pattern(pattern, name)))
}

/// Returns true if the group differs from the request, or between partitions or times.
fn has_other_options(window: Window<'_>, topic: &str, group: &str, request: &GroupRequest) -> bool {
    let without_start = |options| GroupOptions { start: Start::Earliest, ..options };
    let views = window.groups_in_topic(topic, group).into_iter();
    let versions: Vec<_> = views.map(|view| view.map(|view| without_start(view.options))).collect();
    versions.iter().any(|version| *version != versions[0])
        || versions.iter().flatten().any(|options| !has_options(options, request))
}

fn lacks_schedule(window: Window<'_>, topic: &str, name: &str) -> bool {
    window
        .lasting_places(topic)
        .iter()
        .all(|place| window.schedules(place).iter().any(|rows| rows.iter().all(|row| row.name != name)))
}

/// Returns true if the name has scheduled events, and the same ones all the time.
fn has_only_lasting_schedules(window: Window<'_>, topic: &str, event: &EventName) -> bool {
    let lasting = window.lasting_events(topic, event, is_scheduled);
    let is_all = window.places(topic).iter().all(|place| {
        let mut reports = window.named(place, event).into_iter().flat_map(|named| named.events);
        reports.all(|report| {
            !is_scheduled(report.statuses.event)
                || lasting
                    .iter()
                    .any(|(holder, known)| holder == place && known.view.offset == report.view.offset)
        })
    });
    !lasting.is_empty() && is_all
}

/// A node's clock decides whether a period is over.
fn may_have_ended(options: &ScheduleOptions) -> bool {
    options.end_ms.is_some() || options.grace_ms.is_some() && options.catch_up == CatchUp::All
}

fn cannot_become(endpoint: Option<&Endpoint>, call: &SetEndpoint) -> bool {
    let Some(endpoint) = endpoint else { return call.target.is_empty() };
    let target = if call.target.is_empty() { &endpoint.target } else { &call.target };
    call.is_ordered.is_some_and(|is_ordered| is_ordered != endpoint.is_ordered)
        || target.starts_with(TOPIC_SCHEME) != endpoint.topic().is_some()
}
