//! Calls that act on all events of one message id: cancel, reschedule and replace.
//!
//! An event's ordering key chooses its partition, so the events of an id may be in any of them.

use std::cmp::Reverse;
use std::iter::successors;
use std::sync::Arc;

use chronon_core::collections::sorted::{Order as _, SortedSet};
use chronon_core::types::Timestamp;
use chronon_db::events::{
    BATCH_MAX, Due, EventData, EventName, EventState, EventStatus, EventsError, Expires, FateReport,
    Published, SplitKey, Stored, answer, command, query,
};

use super::page::Found;
use crate::api::{
    CallId, CancelEvents, Coverage, GetScheduled, KnownTopic, Partition, Receipt, Refused, ReplaceEvent,
    Replaced, RescheduleEvents, Rescheduled, StoredEvent, error_text,
};
use crate::format::{Packer, packed};
use crate::task::{Catch, Context, Next, Step};
use crate::topics::Outage;
use crate::topics::{self, Routed};
use crate::trace_context::{TRACEPARENT, TRACESTATE};
use crate::units::u64_of;

/// The events of one id in all partitions of a topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Named {
    /// Scheduled events by due time, then unfinished ones, then the newest.
    pub events: Vec<(Partition, FateReport)>,
    /// True if a partition has more events of the id than it listed.
    pub more: bool,
    /// True if some of those are scheduled.
    more_scheduled: bool,
    under_other_keys: Vec<(Partition, Stored)>,
    /// The partitions that the lookup has left out.
    outage: Arc<Outage>,
}

/// The terms on which a call that stores an id may leave out the partitions that are down.
#[derive(Clone, Copy)]
pub(crate) struct Consent {
    pub call: CallId,
    pub coverage: Coverage,
    /// The text that tells a refused caller how to consent.
    pub offer: &'static str,
}

/// A new event, and the events that its id has so far.
struct Replacement<'a> {
    event: EventData,
    rearms: bool,
    named: &'a Named,
}

pub(crate) fn cancel(
    cx: &mut Context<'_>,
    call: CallId,
    CancelEvents { topic, event }: &CancelEvents,
) -> Step<u64> {
    let named = known(cx, Some(call), topic, event)?;
    let cancelled =
        cx.each(&named.partitions_with_scheduled(), |cx, partition| cancel_in(cx, partition, event))?;
    Ok(cancelled.iter().find_map(|offsets| offsets.first().copied()).ok_or_else(|| named.not_scheduled())?)
}

pub(crate) fn reschedule(
    cx: &mut Context<'_>,
    call: CallId,
    request: &RescheduleEvents,
) -> Step<Rescheduled> {
    let RescheduleEvents { topic, event, due } = request;
    let named = known(cx, Some(call), topic, event)?;
    if named.more_scheduled {
        return Err(Refused::invalid(format!(
            "too many scheduled events have the id {} to move them at once; cancel them and publish again",
            event.message_id
        ))
        .into());
    }
    let mut moved = Vec::new();
    for (partition, report) in named.events.iter().filter(|(_, report)| is_scheduled(report)) {
        match cx.scope(|cx| reschedule_one(cx, (partition, report), event, *due)).catch()? {
            Ok(one) => moved.push(one),
            Err(error @ Refused::Invalid(_)) if !moved.is_empty() => {
                let count = moved.len();
                let why = format!(
                    "{count} of the events with this message id were rescheduled, and another was not: {error}"
                );
                return Err(Refused::invalid(why).into());
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(moved.first().copied().ok_or_else(|| named.not_scheduled())?)
}

pub(crate) fn replace(
    cx: &mut Context<'_>,
    call: CallId,
    ReplaceEvent { topic, event, rearms, coverage }: &ReplaceEvent,
) -> Step<Replaced> {
    let known = topics::get(cx, topic)?;
    known.check_holds_no_webhooks()?;
    let consent = Consent { call, coverage: *coverage, offer: REPLACE_OFFER };
    let named = find_replaced(cx, consent, &known, &[], event)?;
    if event.name.partition_key.is_empty()
        && named.partitions_with_scheduled().is_empty()
        && let Some(key) = other_keys(cx, &named)?.first()
    {
        return Err(Refused::invalid(format!(
            "the id is scheduled under partition key {key:?}; to replace that event, give the new one the same \
             meta partition_key"
        ))
        .into());
    }
    Ok(replace_named(cx, &known, &named, event, *rearms)?.1)
}

/// Like [`replace`], but the same id under another partition key is another identity's webhook. The id may also be
/// in the partitions of `other_origins`. Returns the topic that the receipt belongs to.
pub(crate) fn replace_webhook(
    cx: &mut Context<'_>,
    consent: Consent,
    known: &Arc<KnownTopic>,
    other_origins: &[Partition],
    event: &EventData,
    rearms: bool,
) -> Step<(String, Replaced)> {
    let named = find_replaced(cx, consent, known, other_origins, event)?;
    replace_named(cx, known, &named, event, rearms)
}

/// Finds the events that `event` is to replace. A partition that is down may need consent.
fn find_replaced(
    cx: &mut Context<'_>,
    consent: Consent,
    known: &Arc<KnownTopic>,
    other_origins: &[Partition],
    event: &EventData,
) -> Step<Arc<Named>> {
    // The cached topic may lack the children of a split.
    let current = topics::existing(cx, &known.name)?;
    let partitions = [&cx.placement().partitions(&current), other_origins].concat();
    let outage = Outage::among(cx, &partitions)?;
    if consent.coverage == Coverage::Whole || !outage.spares(&cx.placement().partition_for(&current, event)) {
        outage.refuse()?;
    }
    let named = find_among(cx, &outage.spared(&partitions), &event.name)?;
    if !outage.is_empty() && !has_predecessor(cx, &named, event)? {
        outage.require_consent(consent.coverage, consent.offer)?;
    }
    outage.name_in_reply(cx, consent.call)?;
    Ok(named)
}

/// Looks for an id that a call is about to store. Unless it finds the id, a partition that is down needs consent.
pub(crate) fn find_before_storing(
    cx: &mut Context<'_>,
    consent: Consent,
    partitions: &[Partition],
    event: &EventName,
) -> Step<Arc<Named>> {
    let outage = Outage::among(cx, partitions)?;
    let named = find_among(cx, &outage.spared(partitions), event)?;
    if named.events.is_empty() {
        outage.require_consent(consent.coverage, consent.offer)?;
        outage.name_in_reply(cx, consent.call)?;
    }
    Ok(named)
}

/// Returns true if a lookup has found the event that `event` is to replace. An event with the same content may
/// instead come from an earlier attempt that has missed the real predecessor in a partition that is down.
fn has_predecessor(cx: &mut Context<'_>, named: &Named, event: &EventData) -> Step<bool> {
    let scheduled = named.events.iter().filter(|(_, report)| is_scheduled(report));
    let places = Vec::from_iter(
        scheduled.filter_map(|(partition, report)| Some((partition.group, report.view.open?.1))),
    );
    let repeats = cx.each(&places, |cx, (group, stored)| {
        let found = cx.event(*group, *stored)?;
        // Every replacement is logged as an allowed duplicate.
        Ok(found.allow_duplicate && content(found) == content(event.clone()))
    })?;
    Ok(!repeats.is_empty() && !repeats.contains(&true) && !named.more_scheduled)
}

fn replace_named(
    cx: &mut Context<'_>,
    known: &Arc<KnownTopic>,
    named: &Named,
    event: &EventData,
    rearms: bool,
) -> Step<(String, Replaced)> {
    let mut partition = cx.placement().partition_for(known, event);
    // A backup restores the event as it was logged, perhaps beside another event of its id.
    let replacement =
        Replacement { event: EventData { allow_duplicate: true, ..event.clone() }, rearms, named };
    let mut judged = None;
    // Only one partition can cancel the old event and store the new one atomically.
    match named.partitions_with_scheduled()[..] {
        // The partition of the new event sees only whether the id has fired there.
        [] if !rearms => {
            if let Some((holder, receipt)) = named.duplicate(cx, &event.name)?
                && holder.id != partition.id
                && !receipt.was_cancelled
            {
                return Ok((holder.topic.name.clone(), Replaced { receipt, count: 0 }));
            }
        }
        [] => {}
        [holder] if holder.topic.name == known.name => {
            // The holder's topic is not from the cache, so it has all splits.
            partition = cx.placement().partition_for(&holder.topic, event);
            let mut owners = successors(Some(partition.position()), |at| holder.topic.layout.parent(*at));
            if !owners.any(|position| position == holder.position()) {
                // No order and no limit ties an event without a key or a flow to its partition.
                if [event.ordering_key.as_str(), event.name.partition_key.as_str(), event.flow()] != [""; 3] {
                    return Err(Refused::invalid(OTHER_PARTITION.to_owned()).into());
                }
                judged = replacement.send(cx, holder, None)?.swap_remove(0);
            }
        }
        [holder] => {
            let why = format!(
                "the id is scheduled for another host, and cannot move there atomically; cancel it in topic {} \
                 first, and then replace it",
                holder.topic.name
            );
            return Err(Refused::invalid(why).into());
        }
        [..] => return Err(Refused::invalid(OTHER_PARTITION.to_owned()).into()),
    }
    let (partition, published, count) = match judged {
        Some(judged) => judged,
        None => topics::route(cx, &partition, &replacement)?.swap_remove(0),
    };
    let receipt = Receipt { partition_id: partition.shown_id, published, was_cancelled: false };
    Ok((known.name.clone(), Replaced { receipt, count }))
}

pub(crate) fn get_scheduled(cx: &mut Context<'_>, call: CallId, request: &GetScheduled) -> Step<StoredEvent> {
    let named = known(cx, Some(call), &request.topic, &request.event)?;
    let (partition, report) = &named.events[0];
    let Some((due_ms, stored)) = report.view.open.filter(|_| is_scheduled(report)) else {
        let id = &request.event.message_id;
        let why = format!("event {id} is not scheduled any more; `chronon event show` shows its status");
        return Err(Refused::NotFound(why).into());
    };
    Found { partition, offset: report.view.offset, due_ms, stored }.read_for(cx, call)
}

/// With `partial`, that call leaves out the partitions that are down. An id that no other has is then an error.
pub(crate) fn find(
    cx: &mut Context<'_>,
    partial: Option<CallId>,
    topic: &str,
    event: &EventName,
) -> Step<Arc<Named>> {
    cx.scope(|cx| {
        let known = topics::existing(cx, topic)?;
        let outage = partial
            .map(|call| Outage::of_topics(cx, call, std::slice::from_ref(&known)))
            .transpose()?
            .unwrap_or_default();
        let named = find_among(cx, &outage.spared(&cx.placement().partitions(&known)), event)?;
        if named.events.is_empty() {
            outage.refuse()?;
        }
        Ok(Arc::new(Named { outage, ..Arc::unwrap_or_clone(named) }))
    })
}

pub(crate) fn find_among(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    event: &EventName,
) -> Step<Arc<Named>> {
    cx.scope(|cx| {
        let views = topics::ask_all(cx, partitions, |partition| query::Named {
            topic: partition.name(),
            event: event.clone(),
        })?;
        let mut named = Named::default();
        for (partition, view) in partitions.iter().zip(views.iter()) {
            let Some(here) = view else { continue };
            named.more |= here.more;
            named.more_scheduled |= here.more && here.events.iter().all(is_scheduled);
            named.events.extend(here.events.iter().map(|report| (partition.clone(), report.clone())));
            named.under_other_keys.extend(here.under_other_keys.iter().map(|at| (partition.clone(), *at)));
        }
        named.events.order_by_key(|(_, report)| {
            let due_ms = report.view.open.filter(|_| is_scheduled(report)).map(|(due_ms, _)| due_ms);
            (due_ms.is_none(), due_ms, report.statuses.event.is_final(), Reverse(report.view.accepted_at))
        });
        Ok(Arc::new(named))
    })
}

/// Like [`find`], but an unknown id is an error that says where else to look.
pub(super) fn known(
    cx: &mut Context<'_>,
    partial: Option<CallId>,
    topic: &str,
    event: &EventName,
) -> Step<Arc<Named>> {
    let named = find(cx, partial, topic, event)?;
    if !named.events.is_empty() {
        return Ok(named);
    }
    let unknown = error_text::of_events(&EventsError::UnknownEvent(event.message_id.clone()));
    Err(Refused::NotFound(match other_keys(cx, &named)?.first() {
        Some(key) => format!(
            "{unknown}; one is scheduled under partition key {key:?}: pass it as partition_key (--partition-key)"
        ),
        None if event.partition_key.is_empty() => {
            format!(
                "{unknown}; a recurring schedule has calls of its own, and an event that was published with a \
                 partition_key needs that too (--partition-key)"
            )
        }
        None => unknown,
    })
    .into())
}

/// Returns the other partition keys under which the id is scheduled.
pub(super) fn other_keys(cx: &mut Context<'_>, named: &Named) -> Step<Vec<String>> {
    let some = &named.under_other_keys[..named.under_other_keys.len().min(DESCRIBED_MAX)];
    let keys =
        cx.each(some, |cx, (partition, stored)| Ok(cx.event(partition.group, *stored)?.name.partition_key))?;
    Ok(keys.iter().cloned().collect::<SortedSet<_>>().into_iter().collect())
}

pub(crate) fn is_scheduled(report: &FateReport) -> bool {
    report.statuses.event == EventStatus::Scheduled
}

/// Cancels the scheduled events of an id in one partition, and returns their offsets.
pub(super) fn cancel_in(
    cx: &mut Context<'_>,
    partition: &Partition,
    event: &EventName,
) -> Step<Arc<Vec<u64>>> {
    let cancel = command::Cancel { topic: partition.name(), event: event.clone() };
    let ((), cancelled) = cx.collect((), |cx, (), cancelled| {
        let offsets = topics::command(cx, partition, &cancel)?;
        cancelled.extend(&offsets);
        Ok(Next::again_if(u64_of(offsets.len()) >= BATCH_MAX))
    })?;
    Ok(cancelled)
}

fn reschedule_one(
    cx: &mut Context<'_>,
    (partition, report): (&Partition, &FateReport),
    event: &EventName,
    due: Due,
) -> Step<Rescheduled> {
    // Only the log knows whether the publisher gave a time to live or an expiry time.
    let expires = match report.view.open {
        Some((_, stored)) => cx.event(partition.group, stored)?.expires,
        None => None,
    };
    let ttl_ms = if let Some(Expires::After(ttl_ms)) = expires { Some(ttl_ms) } else { None };
    let topic = partition.name();
    let offset = report.view.offset;
    let command = command::Reschedule { topic, event: event.clone(), offset, due, ttl_ms };
    let answer::Rescheduled { offset, due_ms } = topics::command(cx, partition, &command)?;
    Ok(Rescheduled { offset, due_ms })
}

/// Removes what may differ between two attempts of one call.
fn content(mut event: EventData) -> EventData {
    event.meta.retain(|(key, _)| key != TRACEPARENT && key != TRACESTATE);
    event.meta.order();
    EventData { allow_duplicate: true, ..event }
}

impl Routed for Replacement<'_> {
    /// The partition that has judged it, its verdict, and the number of events that it has cancelled.
    type Result = (Partition, Published, usize);

    fn keys(&self) -> Vec<SplitKey> {
        vec![self.event.split_key()]
    }

    /// The lookup may be older than the fence, so only a scheduled event in a younger partition lets the
    /// replacement pass a former owner.
    fn concerns(&self, _: &mut Context<'_>, former: &Partition, _: &[usize]) -> Step<Vec<bool>> {
        let child = |position: &u32| former.topic.layout.child_with(*position, self.event.split_key());
        let scheduled = self.named.partitions_with_scheduled();
        let mut younger = successors(child(&former.position()), child);
        Ok(vec![!younger.any(|position| scheduled.iter().any(|of| of.position() == position))])
    }

    fn send(
        &self,
        cx: &mut Context<'_>,
        to: &Partition,
        _: Option<&[usize]>,
    ) -> Step<Vec<Option<Self::Result>>> {
        topics::require_schema_for(cx, to.group, [&self.event])?;
        let replace = |packer: &mut Packer| {
            let event = packer.pack(self.event.clone());
            command::Replace { topic: to.name(), event, rearms: self.rearms }
        };
        let (_, answer::Replaced { published, cancelled }) =
            topics::execute::<command::Replace>(cx, to, &|encoding| packed(encoding, replace))?;
        let is_judged = published != Published::KeyMoved;
        Ok(vec![is_judged.then(|| (to.clone(), published, cancelled.len()))])
    }
}

impl Named {
    /// Returns the answer to a repetition of the id, and the partition that has it, unless its window is over.
    pub(crate) fn duplicate(
        &self,
        cx: &mut Context<'_>,
        event: &EventName,
    ) -> Step<Option<(&Partition, Receipt)>> {
        let scheduled = self.events.first().filter(|(_, report)| is_scheduled(report));
        let newest =
            || self.events.iter().max_by_key(|(_, report)| (report.view.accepted_at, report.view.offset));
        let Some((holder, report)) = scheduled.or_else(newest) else { return Ok(None) };
        // A partition forgets an id only at its next publish. No window begins before the acceptance.
        let wall_ms = cx.once(|shared| shared.scheduler.wall_ms())?;
        let at = Timestamp::from_nanos(wall_ms.unsigned_abs().saturating_mul(1_000_000));
        if at.since(report.view.accepted_at) >= holder.topic.topic.config.dedup_window {
            let query = query::InWindow { topic: holder.name(), event: event.clone(), at };
            if topics::ask(cx, holder, query)?.as_deref() != Some(&true) {
                return Ok(None);
            }
        }
        let receipt = Receipt {
            partition_id: holder.shown_id,
            published: Published::Duplicate { offset: report.view.offset },
            was_cancelled: report.statuses.event == EventStatus::Cancelled,
        };
        Ok(Some((holder, receipt)))
    }

    fn partitions_with_scheduled(&self) -> Vec<&Partition> {
        self.partitions_with(is_scheduled)
    }

    pub(super) fn partitions_with(&self, is_wanted: fn(&FateReport) -> bool) -> Vec<&Partition> {
        let wanted = self.events.iter().filter(|(_, report)| is_wanted(report));
        let mut partitions: Vec<&Partition> = wanted.map(|(partition, _)| partition).collect();
        partitions.order_by_key(|partition| partition.id);
        partitions.dedup_by_key(|partition| partition.id);
        partitions
    }

    /// Returns the error of a cancel in any state that has found nothing to cancel.
    pub(super) fn not_unfinished(&self) -> Refused {
        match self.events.first().map(|(_, report)| report.statuses.event) {
            Some(status) if status.is_final() && self.outage.refuse().is_ok() => Refused::not_scheduled(
                format!("the event is not scheduled any more, and has finished: it is {}", status.word()),
            ),
            _ => self.not_scheduled(),
        }
    }

    fn not_scheduled(&self) -> Refused {
        // A partition that is down may have a scheduled event of the id, so the refusal cannot be final.
        if let Err(refusal) = self.outage.refuse() {
            return refusal;
        }
        let state = match self.events.first().map(|(_, report)| report.view.state) {
            Some(EventState::Ready { .. }) => "ready",
            Some(EventState::Settled) => "settled",
            Some(EventState::Cancelled) => "cancelled",
            Some(EventState::Expired { .. }) => "expired",
            // It changed between the lookup and the command.
            Some(EventState::Scheduled) | None => "ready or cancelled by now",
        };
        Refused::not_scheduled(EventsError::NotScheduled(state.to_owned()).to_string())
    }
}

/// The events of one description. With 256 deliveries each, it stays below 4 MiB.
pub(super) const DESCRIBED_MAX: usize = 16;
const OTHER_PARTITION: &str = "the id is scheduled under another key or flow in another partition, so the replacement \
    would not be atomic; give the same key and flow, or cancel the id first and then replace it";
const REPLACE_OFFER: &str = "one of them may have the id under another key, so this attempt has stored nothing; if the \
    id always has the same key, pass --partial, or send the header `chronon-allow-partial: true`";
