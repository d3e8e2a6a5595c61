//! Pull consumption: a worker claims deliveries from a consumer group, with long polling.
//!
//! Nothing is granted to a worker that did not ask, and a claim on an empty group writes no log
//! entry. Deliveries that the worker will not see are released, so that they use no attempt. A
//! claim passes over the partitions of a stalled consensus group.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::Nanos;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::events::{
    CLAIM_MAX, Delivery, Disposition, GroupOptions, Settlement, Start, answer, command, query,
};

use super::founding::{agreed_options, is_same};
use super::growth::added_joins;
use super::handover::{Leased, hand_over};
use super::joining::{Join, Lookup, member_id, whole_topic_joins};
use super::settler::{settle, settlement};
use super::{topic_set, trim_order};
use crate::api::{
    CallId, Claim, ClaimTopics, Claimed, Delivered, Field, Membership, Partition, Refused, WORKER_LEASE_MAX,
    delivery_bytes,
};
use crate::report::Report;
use crate::shared::{DeliverySize, count_to_ask};
use crate::task::{Catch, Context, Next, Patience, Step};
use crate::topics;
use crate::units::{u32_of, u64_of, usize_of};

/// The partitions that a claim covers. Whole topics include those that a split adds meanwhile.
#[derive(Clone, Copy)]
pub(super) enum Extent {
    WholeTopics,
    NamedPartitions,
}

/// The answer to a claim so far.
#[derive(Clone, Copy, Debug, Default)]
struct Answer {
    wanted: usize,
    count: usize,
    bytes: usize,
    /// True once a delivery did not fit, or the next one is not expected to.
    is_full: bool,
    /// The events that the filter has excluded.
    skipped: usize,
    /// True if a partition granted nothing, but has not looked at all of its events.
    is_partial: bool,
}

/// The state of a claim between its passes over the partitions.
#[derive(Clone, Copy, Debug, Default)]
struct Search {
    is_first: bool,
    has_polled: bool,
    /// The events that the filter has excluded since the claim last had to wait.
    skipped: usize,
    more: bool,
}

/// The partitions to claim from in one pass.
#[derive(Clone, Default)]
struct Candidates {
    joins: Arc<[Join]>,
    reach: Reach,
}

/// The partitions that have answered.
#[derive(Clone, Default)]
enum Reach {
    #[default]
    All,
    Some(Arc<[Join]>),
    None(Refused),
}

/// The outcome of one granted delivery.
#[derive(Clone)]
enum Taken {
    Shown(Box<Delivered>),
    /// The broker settles it. The flag is true if the filter excludes the event.
    Settled(Settlement, bool),
}

pub(crate) fn claim(cx: &mut Context<'_>, call: CallId, request: &Claim) -> Step<Claimed> {
    check(request)?;
    let deadline = cx.now()? + request.wait;
    let topic = topics::get(cx, &request.topic)?;
    let member = member_id(cx, &request.worker)?;
    let joins =
        whole_topic_joins(cx, &topic, (&request.group, &request.options), member, Lookup::WhenMissing)?;
    claim_until(cx, call, (request, joins), Extent::WholeTopics, deadline)
}

pub(crate) fn claim_topics(cx: &mut Context<'_>, call: CallId, request: &ClaimTopics) -> Step<Claimed> {
    let ClaimTopics { topics, group, options, worker, count, wait } = request.clone();
    if options.start == Some(Start::Latest) && topic_set::has_pattern(&topics) {
        return Err(Refused::invalid(LATEST_WITH_PATTERN.to_owned()).into());
    }
    let request = Claim { topic: String::new(), group, options, worker, count, wait };
    check(&request)?;
    let deadline = cx.now()? + wait;
    let joins = cx.scope(|cx| {
        let found = topic_set::resolve(cx, &topics)?;
        let member = member_id(cx, &request.worker)?;
        topic_set::joins(cx, &found, (&request.group, &request.options), member, Lookup::WhenMissing)
    })?;
    claim_until(cx, call, (&request, joins), Extent::WholeTopics, deadline)
}

/// Claims from the partitions of `joins`, whatever topic the request names.
pub(super) fn claim_until(
    cx: &mut Context<'_>,
    call: CallId,
    (request, joins): (&Claim, Vec<Join>),
    extent: Extent,
    deadline: Duration,
) -> Step<Claimed> {
    if cx.config().clock_ahead.is_some() && !request.wait.is_zero() {
        cx.once(|shared| {
            shared.note_claim(call, joins.iter().map(|join| (join.partition.name(), request.group.clone())))
        })?;
    }
    let retries_until = cx.now()? + cx.config().timeouts.request;
    let skips_until = deadline.max(cx.now()? + cx.config().timeouts.attempt);

    let start = Search { is_first: true, ..Search::default() };
    let (search, claimed) = cx.collect(start, |cx, search, claimed| {
        let added = match extent {
            Extent::WholeTopics => cx.once(|shared| added_joins(shared, joins.iter()))?,
            Extent::NamedPartitions => Vec::new(),
        };
        let joins =
            if added.is_empty() { Cow::from(&joins) } else { Cow::from([&joins[..], &added].concat()) };
        // A conflict with the options of an empty group must be reported too.
        let is_forced = std::mem::take(&mut search.is_first) && request.options.constrains();
        let candidates = cx.scope(|cx| find_candidates(cx, (request, &joins), is_forced))?;
        let is_one_group = joins.iter().all(|join| join.partition.group == joins[0].partition.group);
        let patience = if is_one_group { Patience::Full } else { Patience::Short };
        let answer = claim_now(
            cx,
            call,
            (request, &candidates.joins),
            (is_forced, search.skipped),
            patience,
            claimed,
        )?;
        search.skipped = if answer.skipped > 0 { search.skipped + answer.skipped } else { 0 };
        search.more = claimed.is_empty() && (answer.skipped > 0 || answer.is_partial || answer.is_full);
        if !claimed.is_empty() || !cx.once(|shared| shared.responses.is_open(call))? {
            return Ok(Next::Done);
        }
        let now = cx.now()?;
        if answer.skipped > 0 {
            return Ok(Next::again_if(now < skips_until));
        }
        let (polled, polls_until) = match &candidates.reach {
            Reach::All if now >= if answer.is_partial { skips_until } else { deadline } => {
                return Ok(Next::Done);
            }
            Reach::All => (&joins[..], deadline),
            Reach::Some(_) if now >= deadline.max(retries_until) => {
                search.more = true;
                return Ok(Next::Done);
            }
            Reach::Some(reached) => (&reached[..], now + STALL_PAUSE),
            Reach::None(error) if now >= retries_until => return Err(error.clone().into()),
            Reach::None(_) => {
                search.is_first = is_forced;
                (&[][..], now + STALL_PAUSE)
            }
        };
        // A poll that has woken the claim in vain may do so again: the replica may lag, or its events be obsolete.
        if std::mem::replace(&mut search.has_polled, true) {
            cx.sleep(PAUSE)?;
        }
        // No node would ever accept this many long polls, so the claim asks again after a pause.
        let (polled, polls_until) = if polled.len() > cx.config().limits.long_polls {
            (&[][..], polls_until.min(now + STALL_PAUSE))
        } else {
            (polled, polls_until)
        };
        let poll = |join: &Join| (join.partition.group, BuiltinQuery::events(buffered(join)));
        cx.long_poll_any(&polled.iter().map(poll).collect::<Vec<_>>(), polls_until)?;
        Ok(Next::again_if(cx.once(|shared| shared.responses.is_open(call))?))
    })?;
    if !cx.once(|shared| shared.responses.is_open(call))? {
        for unseen in claimed.chunk_by(|one, next| one.membership == next.membership) {
            let release = |unseen: &Delivered| (settlement(&unseen.delivery, Disposition::Release), false);
            give_back(cx, &unseen[0].membership, &unseen.iter().map(release).collect::<Vec<_>>())?;
        }
        return Ok(Claimed::default());
    }
    cx.once(|shared| {
        for Delivered { partition, delivery, accepted, event, .. } in claimed.iter() {
            shared.report_delivery((partition, &request.group), delivery, *accepted, event.traced());
        }
    })?;
    Ok(Claimed { deliveries: claimed.to_vec(), more: search.more })
}

/// Claims what is available now, from one partition after the other.
fn claim_now(
    cx: &mut Context<'_>,
    call: CallId,
    (request, joins): (&Claim, &[Join]),
    (is_forced, skipped): (bool, usize),
    patience: Patience,
    claimed: &mut Vec<Delivered>,
) -> Step<Answer> {
    let wanted = usize_of(request.count.max(1));
    let mut answer = Answer { wanted, ..Answer::default() };
    let mut all: Vec<Arc<Leased>> = Vec::new();
    let mut stalled = Vec::new();
    let mut visits: VecDeque<&Join> = joins.iter().collect();
    let mut is_first_visit = true;
    while let Some(join) = visits.pop_front() {
        let may_be_empty = !std::mem::take(&mut is_first_visit) && !is_forced;
        if stalled.contains(&join.partition.group) {
            continue;
        }
        let now = cx.now()?;
        let oldest = all.first();
        if answer.count >= wanted || answer.is_full || oldest.is_some_and(|leased| leased.is_aged(now)) {
            break;
        }
        // The more a filter excludes, the more is claimed at once. Surplus matches are released.
        let surplus = (skipped + answer.skipped).min(cx.config().limits.batch_items);
        let page_bytes = cx.config().limits.page_bytes;
        let key = (join.partition.id, request.group.clone());
        let expected = cx.once(|shared| shared.large_deliveries.get(&key).copied())?;
        let missing = wanted - answer.count;
        let asked = count_to_ask(missing, page_bytes.saturating_sub(answer.bytes), expected);
        let count = u32_of(asked + surplus).min(CLAIM_MAX);
        let claim = |cx: &mut Context<'_>| {
            // Other workers may have emptied a later partition meanwhile.
            if may_be_empty && buffered_view(cx, join, patience)? == Some(false) {
                return Ok(None);
            }
            claim_from(cx, call, (request, join), count, patience, answer).map(Some)
        };
        match cx.scope(claim).catch()? {
            Ok(None) => {}
            Ok(Some((after, leased))) => {
                let shown = after.count - answer.count;
                let size = DeliverySize::mean(after.bytes - answer.bytes, shown);
                answer = after;
                if let Some(size) = size {
                    note_size(cx, key, size.overfills(request.count, page_bytes).then_some(size))?;
                    // The partition has given all that was asked, so it may have more.
                    if asked < missing && shown >= asked {
                        answer.is_full |= size.count_in(page_bytes.saturating_sub(answer.bytes)) == 0;
                        visits.push_front(join);
                    }
                }
                all.extend((!leased.deliveries.is_empty()).then_some(leased));
            }
            // The other groups are served now, because the next pass may wait for this one again.
            Err(Refused::Unavailable(_))
                if matches!(patience, Patience::Short)
                    && cx.once(|shared| shared.now() >= now + shared.router.stalls.threshold())? =>
            {
                answer = Answer { is_partial: true, ..answer };
                if answer.count > 0 {
                    break;
                }
                stalled.push(join.partition.group);
            }
            Err(error) if answer.count == 0 => return Err(error.into()),
            // Return what has been claimed already.
            Err(error) => {
                cx.report(Report::Retrying { action: "claim events from a further partition", error })?;
                break;
            }
        }
    }
    claimed.extend(hand_over(cx, all.into_iter().map(Arc::unwrap_or_clone).collect())?);
    answer.is_partial |= claimed.len() < answer.count;
    Ok(answer)
}

/// Records the size of a partition's deliveries if it limits a group's claims, and otherwise forgets it.
fn note_size(cx: &mut Context<'_>, key: (i32, String), limiting: Option<DeliverySize>) -> Step<()> {
    cx.once(|shared| match limiting {
        Some(size) => _ = shared.large_deliveries.insert(key, size),
        None => _ = shared.large_deliveries.remove(&key),
    })
}

fn buffered_view(cx: &mut Context<'_>, join: &Join, patience: Patience) -> Step<Option<bool>> {
    Ok(match patience {
        Patience::Full => topics::ask(cx, &join.partition, buffered(join))?.as_deref().copied(),
        Patience::Short => {
            topics::ask_promptly(cx, std::slice::from_ref(&join.partition), |_| buffered(join))?[0].clone()?
        }
    })
}

/// Asks all partitions at once whether they have events.
fn find_candidates(
    cx: &mut Context<'_>,
    (request, joins): (&Claim, &[Join]),
    is_forced: bool,
) -> Step<Candidates> {
    let Some(first) = joins.first() else { return Ok(Candidates::default()) };
    let partitions: Vec<_> = joins.iter().map(|join| join.partition.clone()).collect();
    let query = |partition: &Partition| query::Buffered {
        topic: partition.name(),
        group: first.membership.group.clone(),
    };
    if partitions.iter().all(|partition| partition.group == first.partition.group) {
        let buffered = topics::ask_all(cx, &partitions, query)?;
        return Ok(Candidates {
            joins: worth_claiming(cx, (request, joins), buffered, is_forced)?,
            reach: Reach::All,
        });
    }
    let views = topics::ask_promptly(cx, &partitions, query)?;
    let answered = joins.iter().zip(views.iter()).filter(|(_, view)| view.is_ok());
    let reached: Arc<[Join]> = answered.map(|(join, _)| join.clone()).collect();
    let buffered = Arc::new(views.iter().flatten().copied().collect());

    let joins = worth_claiming(cx, (request, &reached), buffered, is_forced)?;
    let reach = match views.iter().find_map(|view| view.as_ref().err()) {
        None => Reach::All,
        Some(error) if reached.is_empty() => Reach::None(error.clone()),
        Some(_) => Reach::Some(reached),
    };
    Ok(Candidates { joins, reach })
}

/// Leaves out the partitions in which [`claim_from`] would do nothing.
fn worth_claiming(
    cx: &mut Context<'_>,
    (request, joins): (&Claim, &[Join]),
    mut buffered: Arc<Vec<Option<bool>>>,
    is_forced: bool,
) -> Step<Arc<[Join]>> {
    let Some(group) = joins.first().map(|join| &join.membership.group) else { return Ok(Arc::default()) };
    let partitions: Vec<_> = joins.iter().map(|join| join.partition.clone()).collect();
    let is_wide = joins.len() > cx.placement().groups.len();
    // A claim may end before it has visited every partition. A later one might miss events, or bring other options.
    let starts_now = joins[0].options.start == Start::Latest;
    let is_divided = joins.iter().any(|join| join.partition.topic.topic.partitions > 1);
    if (is_wide || starts_now || is_divided) && buffered.contains(&None) {
        make_missing(cx, (request, joins), &buffered)?;
        buffered = topics::ask_all(cx, &partitions, |partition| query::Buffered {
            topic: partition.name(),
            group: group.clone(),
        })?;
    }
    let needs_states = is_forced && buffered.contains(&Some(false));
    let states = if needs_states { topics::partition_views(cx, &partitions)? } else { Vec::new() };
    let is_idle = |index: usize| {
        let mut groups = states.get(index).into_iter().flatten().flat_map(|state| &state.groups);
        buffered[index] == Some(false)
            && (!is_forced
                || groups.any(|of| of.name == *group && is_same(&joins[index].options, &of.options)))
    };
    let mut chosen: Vec<Join> =
        (0..joins.len()).filter(|index| !is_idle(*index)).map(|index| joins[index].clone()).collect();
    // A counter would fall into step with a client that polls several groups or nodes in turn.
    rotate_randomly(cx, &mut chosen)?;
    Ok(chosen.into())
}

fn rotate_randomly(cx: &mut Context<'_>, joins: &mut [Join]) -> Step<()> {
    let first = cx.once(|shared| shared.scheduler.random_id())? % u128::from(u64_of(joins.len().max(1)));
    joins.rotate_left(usize_of(first));
    Ok(())
}

/// Creates the consumer group in the partitions that lack it, many at a time. If one refuses, the
/// claim there gives the reason.
fn make_missing(
    cx: &mut Context<'_>,
    (request, joins): (&Claim, &[Join]),
    views: &[Option<bool>],
) -> Step<()> {
    let missing = joins.iter().zip(views).filter(|(_, view)| view.is_none());
    let mut missing: Vec<&Join> = missing.map(|(join, _)| join).collect();
    missing.order_by_key(|join| join.partition.id);
    let is_alike = |one: &&Join, next: &&Join| {
        one.partition.topic.name == next.partition.topic.name && one.options == next.options
    };
    let alike: Vec<_> = missing.chunk_by(is_alike).collect();
    cx.each(&alike, |cx, joins| {
        let partitions: Vec<_> = joins.iter().map(|join| join.partition.clone()).collect();
        let Join { partition, membership, options, .. } = joins[0];
        let group = &membership.group;
        let options = if partition.topic.topic.partitions > 1 {
            GroupOptions {
                start: options.start,
                ..agreed_options(cx, &partition.topic, group, &request.options)?
            }
        } else {
            options.clone()
        };
        let make = |topic| command::MakeGroup { topic, group: group.clone(), options: options.clone() };
        topics::try_commands(cx, &partitions, make).map(drop)
    })?;
    Ok(())
}

fn claim_from(
    cx: &mut Context<'_>,
    call: CallId,
    (request, join): (&Claim, &Join),
    count: u32,
    patience: Patience,
    mut answer: Answer,
) -> Step<(Answer, Arc<Leased>)> {
    let Join { partition, options, .. } = join;
    // The membership must outlast its open deliveries, but only the answer tells the ack timeout.
    let key = (partition.id, request.group.clone());
    let assumed = cx.once(|shared| shared.ack_timeouts.get(&key).copied())?;
    let assumed = lease(assumed.unwrap_or(options.ack_timeout));
    let (topic, group, member) = join.names();
    let insists = request.options.constrains();
    let claim = command::Claim {
        topic,
        group,
        options: options.clone(),
        insists,
        member,
        count,
        lease: assumed,
        worker: Some(request.worker.clone()),
    };
    let asked_at = cx.now()?;
    let send = |cx: &mut Context<'_>| match patience {
        Patience::Full => topics::command(cx, partition, &claim),
        Patience::Short => topics::prompt_claim(cx, partition, &join.membership, &claim),
    };
    let claimed = cx.scope(|cx| match send(cx)? {
        answer::Claimed { options, granted } if trim_order::is_mixed(&granted.deliveries) => {
            let repeats_lead = cx.once(|shared| shared.scheduler.random_id())?.is_multiple_of(2);
            Ok(Arc::new((options, trim_order::alternate(granted.deliveries, repeats_lead))))
        }
        answer::Claimed { options, granted } => Ok(Arc::new((options, granted.deliveries))),
    })?;
    let answered_at = cx.now()?;
    let (options, granted) = &*claimed;
    let is_slow = cx.once(|shared| {
        if shared.ack_timeouts.len() >= ACK_TIMEOUTS_MAX {
            shared.ack_timeouts.clear();
            shared.large_deliveries.clear();
            shared.prompt_claims.slow_reads.clear();
        }
        shared.ack_timeouts.insert(key.clone(), options.ack_timeout);
        if answered_at < asked_at + shared.router.stalls.threshold() {
            shared.prompt_claims.slow_groups.remove(&partition.group);
        }
        shared.prompt_claims.slow_groups.contains(&partition.group)
            || shared.prompt_claims.slow_reads.contains(&key)
    })?;
    // The group may also stall right after the grant.
    let patience = if is_slow { Patience::Full } else { patience };
    if assumed < lease(options.ack_timeout) {
        let extend = |cx: &mut Context<'_>| join.attach(cx, (0, lease(options.ack_timeout)), false);
        if let Err(error) = cx.with_patience(patience, extend).catch()? {
            let release = |unseen: &Delivery| (settlement(unseen, Disposition::Release), false);
            let releases: Vec<_> = granted.iter().map(release).collect();
            cx.with_patience(patience, |cx| give_back(cx, &join.membership, &releases))?;
            return Err(error.into());
        }
    }

    // One command passes only so many events that have expired or wait behind their keys.
    if granted.is_empty() && buffered_view(cx, join, patience)? == Some(true) {
        answer.is_partial = true;
    }

    let ((_, answer), taken) = cx.collect((0, answer), |cx, (index, answer), taken| {
        let Some(delivery) = granted.get(*index) else { return Ok(Next::Done) };
        let upcoming = &granted[*index..];
        taken.push(
            cx.with_patience(patience, |cx| take(cx, call, (join, options), delivery, upcoming, answer))?,
        );
        *index += 1;
        Ok(Next::Again)
    })?;
    cx.once(|shared| {
        if shared.now() >= answered_at + shared.router.stalls.threshold() {
            shared.prompt_claims.slow_reads.insert(key);
        } else if !granted.is_empty() {
            shared.prompt_claims.slow_reads.remove(&key);
        }
    })?;
    let settled = |taken: &Taken| match taken {
        Taken::Settled(settlement, is_filtered) => Some((settlement.clone(), *is_filtered)),
        Taken::Shown(_) => None,
    };
    let unseen: Vec<_> = taken.iter().filter_map(settled).collect();
    cx.with_patience(patience, |cx| give_back(cx, &join.membership, &unseen))?;
    let shown =
        |taken: &Taken| if let Taken::Shown(delivered) = taken { Some((**delivered).clone()) } else { None };
    let mut deliveries: Vec<_> = taken.iter().filter_map(shown).collect();
    deliveries.order_by_key(|shown| shown.delivery.grant.seq);
    Ok((answer, Arc::new(Leased { deliveries, asked_at, answered_at, patience })))
}

/// Reads a granted event, and adds it to the answer if it fits. The replicated state does not know
/// how long a delivery is, so a claim is granted by count and trimmed afterwards.
fn take(
    cx: &mut Context<'_>,
    call: CallId,
    (join, options): (&Join, &GroupOptions),
    delivery: &Delivery,
    upcoming: &[Delivery],
    answer: &mut Answer,
) -> Step<Taken> {
    let Join { partition, membership, .. } = join;
    let released = || Ok(Taken::Settled(settlement(delivery, Disposition::Release), false));
    if answer.is_full {
        return released();
    }
    let (accepted, event) = match cx
        .next_event(partition.group, delivery.stored, upcoming.iter().map(|next| next.stored))
        .catch()?
    {
        Ok(read) => read,
        Err(error) => {
            cx.report(Report::Retrying { action: "read a claimed event", error })?;
            answer.is_full = true;
            return released();
        }
    };
    if !event.matches(&options.filter) {
        answer.skipped += 1;
        return Ok(Taken::Settled(settlement(delivery, Disposition::Ack), true));
    }
    if answer.count == answer.wanted {
        return released();
    }
    let bytes = delivery_bytes(&partition.topic.name, &event) + membership.group.len();
    let fits = answer.count == 0 || answer.bytes + bytes <= cx.config().limits.page_bytes;
    if !fits || !cx.try_reserve(call, bytes)? {
        answer.is_full = true;
        if answer.count == 0 {
            // Wait here, so that stalled clients are disconnected and the next claim finds room.
            cx.attempt("wait for memory for a claim", |cx| cx.await_room(call, bytes))?;
        }
        return released();
    }
    (answer.count, answer.bytes) = (answer.count + 1, answer.bytes + bytes);
    let partition = partition.clone();
    let membership = Arc::clone(membership);
    let delivery = delivery.clone();
    let ack_timeout = options.ack_timeout;
    let event = event.into();
    Ok(Taken::Shown(Box::new(Delivered { partition, membership, delivery, ack_timeout, accepted, event })))
}

/// Settles deliveries that the worker will not see. It waits for the commit, so that the worker's
/// next claim finds the released ones.
fn give_back(cx: &mut Context<'_>, of: &Membership, marked: &[(Settlement, bool)]) -> Step<()> {
    if !marked.is_empty()
        && let Err(error) = settle(cx, of, marked, &[], &[]).catch()?
    {
        cx.report(Report::ClaimLeftOpen { partition: of.partition, error })?;
    }
    Ok(())
}

fn buffered(join: &Join) -> query::Buffered {
    let (topic, group, _) = join.names();
    query::Buffered { topic, group }
}

pub(super) fn check(claim: &Claim) -> Result<(), Refused> {
    let (field, why) = if claim.group.is_empty() {
        (Field::Group, "consumer_group is required".to_owned())
    } else if claim.worker.is_empty() {
        (Field::Worker, "worker is required".to_owned())
    } else if claim.count > CLAIM_MAX {
        (Field::Count, format!("count is {}: it must be 1 to {CLAIM_MAX}, or 0 for 1", claim.count))
    } else if claim.wait > WAIT_MAX {
        (
            Field::Wait,
            format!("wait_ms is {}: it must be 0 to {}", claim.wait.as_millis(), WAIT_MAX.as_millis()),
        )
    } else {
        return Ok(());
    };
    Err(Refused::invalid_field(field, why))
}

/// Returns a worker's membership lease: somewhat longer than the ack timeout, and at most an hour.
fn lease(ack_timeout: Nanos) -> Nanos {
    Nanos::from_nanos(ack_timeout.as_nanos().saturating_add(LEASE_MARGIN.as_nanos())).min(WORKER_LEASE_MAX)
}

const LATEST_WITH_PATTERN: &str = "a claim with a pattern cannot start at `latest`, because it would miss \
    the first events of a new topic; start at a time, and give the same one in every claim";
const LEASE_MARGIN: Nanos = Nanos::from_secs(15);
/// The number of groups whose ack timeout is cached.
const ACK_TIMEOUTS_MAX: usize = 10_000;
/// The longest wait of a claim.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// The pause after a claim that found nothing.
const PAUSE: Duration = Duration::from_millis(20);
/// The interval at which a waiting claim looks whether a stalled consensus group is back.
const STALL_PAUSE: Duration = Duration::from_millis(500);
