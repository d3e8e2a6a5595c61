//! The work that a single broker owes at once while no fault has struck (`NothingWaits`).
//!
//! Faults excuse any delay and any refusal that asks for a retry, so they hide a lost wake-up behind the timeout that
//! makes up for it. In the generator's steady period, each duty follows from the open calls and the logs, and must end
//! well before any such timeout.

use std::time::Duration;

use chronon_broker::api::{CallId, Delivered, Item, Refused, Request, Response, ScheduleOptions};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_db::catalog::TopicEntry;
use chronon_db::catalog::access::Quota;
use chronon_db::events::{
    DeliveryState, Disposition, GrantId, GroupView, KeptView, MemberId, PartitionView, Settled, TopicConfig,
};

use super::super::fields::claimed_by;
use super::super::history::Findings;
use super::call::Call;
use super::chores::{decided_transactions, endpoint_of, topics, waiting_notice};
use super::effects::period_of;
use super::ledger::Ledger;
use super::logs::{Logs, Place};
use super::replies::owed_by_tail;
use super::window::Window;
use crate::broker::names::is_generated;
use crate::time::{MILLISECOND, SECOND, WorldTime};

#[derive(Clone, Default)]
pub(super) struct Duties {
    /// The time at which each current duty was first seen.
    since: SortedMap<Duty, WorldTime>,
    next_survey: WorldTime,
    /// The time until which the cluster may have been starting. An earlier call may meet a node that is not up yet.
    starting_at: WorldTime,
    /// The partition, consumer group, position and attempt of each delivery that a user has received.
    received: SortedSet<(i32, String, u64, u32)>,
    /// The streams that have sent an item, each with its unsettled deliveries.
    streams: SortedMap<CallId, SortedSet<Unsettled>>,
    /// The consumer groups in which a consumer may have left deliveries behind since the last survey.
    excused_groups: SortedSet<String>,
    /// The consumer groups in which a subscription has lost its JWT. Its member stays, to resume with the next one.
    lapsed_groups: SortedSet<String>,
    /// The last time at which each call for a split was open.
    splits: SortedMap<CallId, WorldTime>,
}

/// The partition, consumer group, member and grant of a delivery. Two groups may share all the rest.
type Unsettled = (i32, String, MemberId, GrantId);

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum Duty {
    OpenStream(CallId),
    /// A long poll has what it waits for.
    EndPoll(CallId),
    Stream {
        call: CallId,
        partition: i32,
        seq: u64,
    },
    /// An event is free, and a consumer has room for it.
    Grant {
        partition: i32,
        group: String,
        seq: u64,
    },
    /// A member holds a delivery that no user or receiver has seen.
    HandOver {
        partition: i32,
        group: String,
        seq: u64,
        attempt: u32,
    },
    Plan {
        partition: i32,
        schedule: String,
    },
    ResolveTransaction(u64),
    /// The coordinator has decided it, perhaps at its timeout, and so without a call.
    CompleteTransaction(u64),
    PublishNotice {
        partition: i32,
        number: u64,
    },
}

/// The facts from which duties follow.
pub(super) struct Survey<'a> {
    pub logs: &'a Logs,
    pub ledger: &'a Ledger,
    pub calls: &'a SortedMap<CallId, Call>,
    /// The earliest time that a broker's clock may show, in milliseconds since the Unix epoch.
    pub wall_ms: i64,
    /// The time in which a controller may still wait to try again.
    pub recent: Window<'a>,
}

/// A consumer group in one partition.
struct Share {
    place: Place,
    is_topic_paused: bool,
    view: GroupView,
    rows: Vec<KeptView>,
}

impl Duties {
    pub(super) fn streamed(&mut self, call: CallId, item: &Item) {
        let unsettled = self.streams.entry(call).or_default();
        if let Item::Deliveries(deliveries) = item {
            unsettled.extend(deliveries.iter().map(
                |Delivered { partition, membership, delivery, .. }| {
                    (partition.id, membership.group.clone(), membership.member, delivery.grant)
                },
            ));
            self.note_received(deliveries);
        }
    }

    pub(super) fn answered(
        &mut self,
        call: &Call,
        result: &Result<Response, Refused>,
        logs: &Logs,
        findings: &mut Findings,
    ) {
        let was_open = self.streams.remove(&call.id).is_some();
        self.note_received(claimed_by(result));
        match (&call.request, result) {
            (Request::Settle(settle), Ok(Response::Settle(settled))) => {
                let done = settle
                    .settlements
                    .iter()
                    .zip(&settled.results)
                    .filter(|(_, result)| **result == Settled::Done);
                for (settlement, _) in
                    done.filter(|(settlement, _)| settlement.disposition != Disposition::InProgress)
                {
                    let delivery = (
                        settle.membership.partition,
                        settle.membership.group.clone(),
                        settle.membership.member,
                        GrantId { op: settlement.granted, seq: settlement.seq },
                    );
                    self.streams.values_mut().for_each(|unsettled| _ = unsettled.remove(&delivery));
                }
            }
            // Only a race for a topic or a schedule is a reason to try again.
            (request, Err(Refused::Unavailable(why)))
                if call.asked_at > self.starting_at && !call.is_abandoned && !changes_schedule(request) =>
            {
                findings.check(
                    "NothingWaits",
                    Window { logs, since: call.asked_at }.catalogs().count() > 1,
                    || {
                        format!(
                            "expected a final answer without faults, but {:.400} was told: {why}",
                            format!("{request:?}")
                        )
                    },
                );
            }
            _ => {}
        }
        let has_lapsed = matches!(result, Err(Refused::Unauthenticated(_))) && was_open;
        self.lapsed_groups.extend(consumed_group(&call.request).filter(|_| has_lapsed).cloned());
        // A named subscription keeps its deliveries for its return, and a cancel may cross the answer to a claim.
        let keeps_deliveries = match &call.request {
            Request::Subscribe(request) => !request.subscription_id.is_empty(),
            Request::SubscribeTopics(request) => !request.subscription_id.is_empty(),
            _ => call.is_abandoned,
        };
        self.excused_groups.extend(consumed_group(&call.request).filter(|_| keeps_deliveries).cloned());
    }

    fn note_received(&mut self, deliveries: &[Delivered]) {
        self.received.extend(deliveries.iter().map(|Delivered { membership, delivery, .. }| {
            (membership.partition, membership.group.clone(), delivery.grant.seq, delivery.attempt)
        }));
    }

    /// Returns true unless a subscription may have used up its credits.
    fn has_room(&self, call: CallId) -> bool {
        self.streams.get(&call).is_none_or(SortedSet::is_empty)
    }

    /// Counts the other splits that a call may have to finish, because it changes all partitions of a topic.
    fn splits_before(&self, call: &Call) -> u64 {
        use Request as R;
        let spans_topic = matches!(
            call.request,
            R::SplitTopic(_)
                | R::CreateGroup(_)
                | R::AlterGroup(_)
                | R::PauseGroup(_)
                | R::DeleteGroup(_)
                | R::SetGroupLimits(_)
                | R::SetEndpoint(_)
        );
        let others = self.splits.iter().filter(|(id, open_at)| **id != call.id && **open_at >= call.asked_at);
        if spans_topic { others.count() as u64 } else { 0 }
    }

    pub(super) fn is_survey_due(&self, now: WorldTime) -> bool {
        now >= self.next_survey
    }

    pub(super) fn survey(&mut self, now: WorldTime, survey: &Survey<'_>, findings: &mut Findings) {
        self.next_survey = now.after(SURVEY_EVERY_NS);
        if !survey.logs.is_activated() {
            self.starting_at = self.next_survey;
        }
        let mut duties = Vec::new();
        let splits = survey.calls.values().filter(|call| matches!(call.request, Request::SplitTopic(_)));
        self.splits.extend(splits.map(|call| (call.id, now)));
        for call in survey.calls.values() {
            let age_ns = now.since(call.asked_at);
            let is_in_time = allowed_wait(&call.request, survey).is_none_or(|wait| {
                age_ns <= wait.as_nanos() as u64 + (1 + self.splits_before(call)) * CALL_NS_MAX
            });
            findings.check("NothingWaits", is_in_time, || {
                format!(
                    "expected an answer by now, but for {age_ns} ns there is none to {:.400}",
                    format!("{:?}", call.request)
                )
            });
            self.add_duties_of_call(call, survey, &mut duties);
            // Each partition has a credit, so a full subscription may hold more deliveries than it has sent.
            self.excused_groups
                .extend(consumed_group(&call.request).filter(|_| !self.has_room(call.id)).cloned());
        }
        for entry in topics(survey.logs).filter(|entry| !entry.topic.is_going && entry.restore.is_none()) {
            self.add_deliveries(entry, survey, &mut duties);
            add_plans_and_notices(entry, survey, &mut duties);
        }
        let transactions = survey.ledger.transactions.iter();
        let decided = transactions
            .filter(|(_, known)| known.is_committed == Some(true) && !known.is_visible(survey.logs));
        duties.extend(decided.map(|(number, _)| Duty::ResolveTransaction(*number)));
        duties.extend(decided_transactions(survey.logs).map(Duty::CompleteTransaction));

        let earlier = std::mem::take(&mut self.since);
        let excused_groups = std::mem::take(&mut self.excused_groups);
        for duty in duties {
            if let Duty::HandOver { partition, group, seq, attempt } = &duty
                && (excused_groups.contains(group) || self.lapsed_groups.contains(group))
            {
                self.received.insert((*partition, group.clone(), *seq, *attempt));
                continue;
            }
            let allowed_ns = match &duty {
                Duty::PublishNotice { .. } => NOTICE_NS_MAX,
                // The controller notices a new endpoint, and leaves the group of a removed one, in its next round.
                Duty::Grant { group, .. } | Duty::HandOver { group, .. }
                    if group.starts_with("endpoint:") =>
                {
                    CONTROLLER_NS_MAX
                }
                Duty::Plan { .. } => CONTROLLER_NS_MAX,
                Duty::CompleteTransaction(_) => DECISION_NS_MAX,
                _ => DUTY_NS_MAX,
            };
            let since = earlier.get(&duty).copied().unwrap_or(now);
            findings.check("NothingWaits", now.since(since) <= allowed_ns, || {
                format!("expected brokers without faults to work at once, but they owe this since {since}: {duty:?}")
            });
            self.since.insert(duty, since);
        }
    }

    fn add_duties_of_call(&self, call: &Call, survey: &Survey<'_>, duties: &mut Vec<Duty>) {
        let present = Window::present(survey.logs);
        let during = Window { logs: survey.logs, since: call.asked_at };
        match &call.request {
            Request::Subscribe(_) | Request::SubscribeTopics(_) | Request::WatchEvent(_)
                if !self.streams.contains_key(&call.id) =>
            {
                duties.extend((!survey.has_split()).then_some(Duty::OpenStream(call.id)));
            }
            Request::Tail(tail) => {
                let owed = owed_by_tail(tail, &call.items, present, &during.lasting_places(&tail.topic));
                duties.extend(owed.into_iter().map(|(partition, seq)| Duty::Stream {
                    call: call.id,
                    partition,
                    seq,
                }));
            }
            Request::AwaitOutcome(poll) => {
                let events = present.lasting_events(&poll.topic, &poll.event, |_| true);
                if !events.is_empty() && events.iter().all(|(_, report)| report.statuses.event.is_final()) {
                    duties.push(Duty::EndPoll(call.id));
                }
            }
            Request::Fetch(fetch) if fetch.bytes_min <= 1 => {
                let has_records = fetch.partitions.iter().any(|from| {
                    let (topic, position) = &from.partition;
                    let places = during.lasting_places(topic);
                    let Some(place) = places.get(*position as usize) else { return false };
                    let page = present.pages(place).remove(0);
                    !page.is_paused
                        && page
                            .runs
                            .iter()
                            .any(|run| (from.offset..page.stable_end as i64).contains(&(run.seq as i64)))
                });
                duties.extend(has_records.then_some(Duty::EndPoll(call.id)));
            }
            _ => {}
        }
    }

    fn add_deliveries(&self, entry: &TopicEntry, survey: &Survey<'_>, duties: &mut Vec<Duty>) {
        let present = Window::present(survey.logs);
        let mut groups: SortedMap<String, Vec<Share>> = SortedMap::new();
        for place in survey.logs.open_places(entry) {
            let Some(PartitionView { config, groups: views, .. }) = present.partitions(&place).remove(0)
            else {
                continue;
            };
            for view in views.into_iter().filter(|view| view.lag + view.open + view.resting > 0) {
                let rows =
                    present.kept(&place, &view.name).remove(0).into_iter().map(|(row, _)| row).collect();
                let share = Share { place: place.clone(), is_topic_paused: config.is_paused, view, rows };
                groups.entry(share.view.name.clone()).or_default().push(share);
            }
        }
        for (group, shares) in groups.iter() {
            let endpoint = endpoint_of(entry, group);
            // Rates and breakers hold deliveries back, and a forward may lack its target.
            if endpoint
                .is_some_and(|endpoint| endpoint.rate > 0 || !takes_events(survey.logs, endpoint.topic()))
            {
                continue;
            }
            let is_idle = shares.iter().all(|share| share.view.open == 0 && share.view.resting == 0);
            for share in shares {
                let has_consumer = endpoint.is_some()
                    || survey
                        .calls
                        .values()
                        .any(|call| self.has_room(call.id) && waits_for(call, share, survey));
                let is_held = share.is_topic_paused
                    || share.view.is_paused
                    || present.limits(&share.place, group).is_some();
                if is_idle && has_consumer && !is_held {
                    duties.extend(share.first_free(present));
                }
                if endpoint.is_none() && entry.token_base == 0 {
                    duties.extend(share.rows.iter().filter_map(|row| self.unseen_delivery(share, row)));
                }
            }
        }
    }

    fn unseen_delivery(&self, share: &Share, row: &KeptView) -> Option<Duty> {
        let Some(DeliveryState::Processing { attempt, .. }) = row.delivery else { return None };
        let partition = share.place.id;
        let group = share.view.name.clone();
        let is_seen = self.received.contains(&(partition, group.clone(), row.seq, attempt));
        (!is_seen).then_some(Duty::HandOver { partition, group, seq: row.seq, attempt })
    }
}

impl Survey<'_> {
    /// Returns true unless a quota or a limit of these topics may lately have refused an occurrence.
    fn may_plan(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        let mut identities = self.recent.catalogs().flat_map(|catalog| catalog.access.identities().values());
        identities.all(|identity| identity.quota == Quota::default())
            && self
                .recent_topics()
                .filter(|entry| is_meant(&entry.name))
                .all(|entry| has_room(&entry.topic.config))
    }

    /// Returns true if calls may still wait for a split.
    fn has_split(&self) -> bool {
        self.recent_topics().any(|entry| !entry.layout.pending.is_empty())
    }

    fn recent_topics(&self) -> impl Iterator<Item = &TopicEntry> {
        self.recent
            .catalogs()
            .flat_map(|catalog| catalog.topics.values())
            .filter(|entry| is_generated(&entry.name))
    }
}

impl Share {
    /// Returns the duty to deliver the first event that waits, unless an open transaction may hold it back.
    fn first_free(&self, present: Window<'_>) -> Option<Duty> {
        let row = self.rows.iter().find(|row| row.delivery == Some(DeliveryState::Buffered))?;
        let is_stable = row.seq < present.pages(&self.place)[0].stable_end;
        is_stable.then(|| Duty::Grant {
            partition: self.place.id,
            group: self.view.name.clone(),
            seq: row.seq,
        })
    }
}

/// Returns true if a call consumes from a partition.
fn waits_for(call: &Call, share: &Share, survey: &Survey<'_>) -> bool {
    let (topic, group, partition_id) = match &call.request {
        Request::Subscribe(request)
            if call.delivery_count < request.deliveries_max && !call.may_be_stopped =>
        {
            (&request.topic, &request.group, request.partition_id)
        }
        Request::Claim(request) => (&request.topic, &request.group, -1),
        _ => return false,
    };
    let during = Window { logs: survey.logs, since: call.asked_at };
    (topic, group) == (&share.place.topic, &share.view.name)
        && [-1, share.place.id].contains(&partition_id)
        && during.lasting_places(topic).contains(&share.place)
}

fn consumed_group(request: &Request) -> Option<&String> {
    match request {
        Request::Subscribe(call) => Some(&call.group),
        Request::SubscribeTopics(call) => Some(&call.group),
        Request::Claim(call) => Some(&call.group),
        Request::ClaimTopics(call) => Some(&call.group),
        Request::ClaimRecords(call) => Some(&call.group),
        _ => None,
    }
}

fn add_plans_and_notices(entry: &TopicEntry, survey: &Survey<'_>, duties: &mut Vec<Duty>) {
    let present = Window::present(survey.logs);
    for place in survey.logs.open_places(entry) {
        let partition = place.id;
        duties.extend(
            waiting_notice(survey.logs, &place, has_room)
                .map(|(number, ..)| Duty::PublishNotice { partition, number }),
        );
        for schedule in present.schedules(&place).remove(0) {
            let version = survey.ledger.versions(&entry.name, &schedule.name).last();
            let is_endless = version.is_some_and(|version| version.options == ScheduleOptions::default());
            let is_behind =
                period_of(&schedule.rule).is_some_and(|ms| schedule.until_ms < survey.wall_ms / ms * ms);
            if is_endless && is_behind && !schedule.is_paused && survey.may_plan(|name| name == entry.name) {
                duties.push(Duty::Plan { partition, schedule: schedule.name });
            }
        }
    }
}

/// Returns true unless an endpoint forwards to a topic that has ever been absent or short of room.
fn takes_events(logs: &Logs, target: Option<&str>) -> bool {
    let Some(target) = target else { return true };
    let history = Window { logs, since: WorldTime::ZERO }.versions(target);
    let mut since_creation = history.into_iter().skip_while(Option::is_none).peekable();
    since_creation.peek().is_some()
        && since_creation.all(|entry| entry.is_some_and(|entry| has_room(&entry.topic.config)))
}

fn changes_schedule(request: &Request) -> bool {
    use Request as R;
    matches!(
        request,
        R::SetSchedule(_)
            | R::UpdateSchedule(_)
            | R::PauseSchedule(_)
            | R::DeleteSchedule(_)
            | R::Backfill(_)
            | R::ScheduleWebhook(_)
            | R::SendWebhook(_)
    )
}

/// Returns true if no run reaches the limits of a topic.
fn has_room(config: &TopicConfig) -> bool {
    config.pending_max.min(config.dedup_ids_max).min(config.payload_bytes_max.into()) > 1000
}

/// Returns the time for which a call asks to wait, or `None` if its end is up to others or to its size.
fn allowed_wait(request: &Request, survey: &Survey<'_>) -> Option<Duration> {
    use Request as R;
    match request {
        R::Claim(call) => Some(call.wait),
        R::ClaimTopics(call) => Some(call.wait),
        R::ClaimRecords(call) => Some(call.wait),
        R::Fetch(call) => Some(call.wait),
        R::AwaitOutcome(call) => Some(call.wait),
        R::Replay(call) if call.nanos_per_second > 0 => None,
        R::RedriveMatching(call) if call.rate_per_s > 0 => None,
        // A change of a schedule waits for its due occurrences, which a full topic or a quota may refuse.
        _ if changes_schedule(request) && !survey.may_plan(|_| true) => None,
        R::Subscribe(_)
        | R::SubscribeTopics(_)
        | R::WatchEvent(_)
        | R::Tail(_)
        | R::WatchCredential(_)
        | R::Backup(_)
        | R::Restore(_)
        | R::Administer(_)
        | R::JoinKafkaGroup(_)
        | R::SyncKafkaGroup(_) => None,
        _ => Some(Duration::ZERO),
    }
}

const SURVEY_EVERY_NS: u64 = 80 * MILLISECOND;
/// Shorter than an attempt of a request, and than a long poll of a broker.
const DUTY_NS_MAX: u64 = 350 * MILLISECOND;
/// A call may take hundreds of steps, if the broker's limits are small.
const CALL_NS_MAX: u64 = SECOND;
/// Longer than a controller's pause after a refusal.
pub(super) const RECENT_NS: u64 = 2 * SECOND;
/// A broker looks for new endpoints and schedules at least twice a second.
const CONTROLLER_NS_MAX: u64 = DUTY_NS_MAX + SECOND / 2;
/// It looks for decided transactions once a second.
const DECISION_NS_MAX: u64 = DUTY_NS_MAX + SECOND;
/// Brokers poll for notices.
const NOTICE_NS_MAX: u64 = 5 * SECOND;
