//! Archive compaction. A pending event pins its archive chunk and all later ones. The broker of the
//! group's primary appends such events again, so that the old chunks can be dropped.

mod plan;

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::Order as _;
use chronon_core::engine::Overlong;
use chronon_core::events::internal::EventData;
use chronon_core::events::{
    Carried, EventsAnswer, EventsCommand, EventsQuery, EventsView, Held, HeldPlace, Holder,
};
use chronon_core::node::{Freshness, PinnedArchive};
use chronon_core::types::{GroupId, Op, Timestamp};

use crate::api::internal::{Refused, event_bytes, topic_of};
use crate::format::Packer;
use crate::report::{CompactionReason as Reason, Report};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::u64_of;
use plan::{Planner, Survey};

/// The totals of one compaction.
#[derive(Clone, Copy, Debug, Default)]
struct Done {
    events: usize,
    bytes: usize,
    /// Settled events that were retained for replay and are now dropped.
    ended: usize,
}

/// The change for one reference.
#[derive(Clone)]
enum Move {
    Append { holder: Holder, accepted_at: Timestamp, event: EventData },
    Drop { seq: u64 },
}

/// Compacts the archive of one group, for as long as the broker runs.
pub(super) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let Some(archiving) = cx.config().archiving(group) else { return Ok(()) };
    let interval = cx.config().timeouts.reconcile * 2;
    cx.repeat((Planner::new(archiving), interval), |cx, (planner, pause)| {
        cx.sleep(std::mem::replace(pause, interval))?;
        let (began, PinnedArchive { cuts, lacks_space, .. }, overlong) = cx.once(|shared| {
            let led = shared.status.group(group).filter(|_| shared.status.leads(group));
            let overlong = led.and_then(|report| report.overlong);
            let overlong =
                overlong.map(|report| Overlong { below: Op::new(report.below), chunks: report.chunks });
            (shared.now(), shared.status.pinned.get(&group).cloned().unwrap_or_default(), overlong)
        })?;
        let Some(survey) = planner.plan(began, overlong, &cuts, lacks_space) else { return Ok(Next::Again) };
        let reason = survey.reason;
        let compacted = cx.attempt("compact an archive", |cx| compact(cx, group, survey))?;
        if let Some((below, Done { events, bytes, ended })) = compacted.flatten() {
            planner.compacted(reason, below);
            if let Some(excess) = overlong.filter(|_| reason == Reason::Overlong) {
                planner.copied(excess, u64_of(events), u64_of(bytes));
            }
            cx.report(Report::Compacted { group, below, events, ended, reason })?;
        }
        // A survey reads the whole state, so it gets a bounded share of the time.
        let took: Duration = cx.now()? - began;
        *pause = interval.max(took * if lacks_space { 2 } else { 20 }).min(PAUSE_MAX);
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Moves the events out of the prefix that the survey chooses. Returns the end of the prefix, or
/// `None` if each one holds too much.
fn compact(cx: &mut Context<'_>, group: GroupId, survey: Survey) -> Step<Option<(Op, Done)>> {
    let (survey, _) = cx.repeat((survey, None), |cx, (survey, after)| {
        let Some(below) = survey.below() else { return Ok(Next::Done) };
        let (held, next) = held(cx, group, below, *after)?;
        held.iter().for_each(|held| survey.count(held.stored.op, held.bytes, held.ended));
        *after = next;
        Ok(Next::again_if(next.is_some()))
    })?;
    let Some(below) = survey.choice() else { return Ok(None) };
    let (done, _) = cx.repeat((Done::default(), None), |cx, (done, after)| {
        let (held, next) = held(cx, group, below, *after)?;
        (*done, _) = cx.repeat((*done, 0), |cx, (done, moved)| {
            if *moved < held.len() {
                *moved += relocate(cx, group, &held[*moved..], survey.reason, done)?;
            }
            Ok(Next::again_if(*moved < held.len()))
        })?;
        *after = next;
        Ok(Next::again_if(next.is_some()))
    })?;
    Ok(Some((below, done)))
}

/// Returns one page of references, by partition and then by log position, which suits read-ahead.
fn held(
    cx: &mut Context<'_>,
    group: GroupId,
    below: Op,
    after: Option<HeldPlace>,
) -> Step<(Arc<Vec<Held>>, Option<HeldPlace>)> {
    cx.scope(|cx| match &*topics::read(cx, group, Freshness::Stale, EventsQuery::Held { below, after })?.1 {
        EventsView::Held { held, next } => {
            let mut held = held.clone();
            held.order_by(|one, other| place(one).cmp(&place(other)));
            Ok((Arc::new(held), *next))
        }
        other => Err(Refused::unexpected(other).into()),
    })
}

fn place(Held { id, topic, stored, .. }: &Held) -> (u32, &str, Op, u32, u32) {
    (*id, topic, stored.op, stored.index, stored.item)
}

/// Sends one command for the first references, all of one partition. Returns how many it covers.
fn relocate(
    cx: &mut Context<'_>,
    group: GroupId,
    held: &[Held],
    reason: Reason,
    done: &mut Done,
) -> Step<usize> {
    let Held { topic, id, .. } = &held[0];
    let (bytes, moves) = cx.collect(0, |cx, bytes, moves| {
        let Some(next) = held.get(moves.len()).filter(|next| next.id == *id && next.topic == *topic) else {
            return Ok(Next::Done);
        };
        moves.push(match next.holder {
            Holder::Ready { seq } if next.ended && reason.drops_settled() => Move::Drop { seq },
            holder => {
                let (accepted_at, event) = cx.next_event(group, next.stored)?;
                let size = event_bytes(&event);
                if *bytes > 0 && *bytes + size > cx.config().limits.bulk_bytes() {
                    return Ok(Next::Done);
                }
                *bytes += size;
                Move::Append { holder, accepted_at, event }
            }
        });
        Ok(Next::Again)
    })?;
    // End a long move when the disk fills up: the rest of the journal is for acknowledgements.
    let lacks_space =
        cx.once(|shared| shared.status.pinned.get(&group).is_some_and(|pinned| pinned.lacks_space))?;
    if lacks_space && matches!(reason, Reason::Overlong | Reason::Sparse) {
        return Err(Refused::Overloaded("the disk has filled up".to_owned()).into());
    }
    let known = topics::find(cx, topic_of(topic))?.filter(|known| known.topic.number == *id);
    // The deletion of a topic drops its references anyway.
    if let Some(partition) = known.and_then(|known| cx.placement().partition_in(&known, group, topic)) {
        let appended = moves.iter().filter_map(|one| match one {
            Move::Append { event, .. } => Some(event),
            Move::Drop { .. } => None,
        });
        let mut packer = Packer::new(topics::form_for(cx, group, appended)?);
        let mut events = Vec::new();
        let mut ended = Vec::new();
        for one in moves.iter() {
            match one {
                &Move::Append { holder, accepted_at, ref event } => {
                    events.push(Carried { holder, accepted_at, event: packer.pack(event.clone()) });
                }
                Move::Drop { seq } => ended.push(*seq),
            }
        }
        (done.events, done.ended) = (done.events + events.len(), done.ended + ended.len());
        done.bytes += bytes;
        let carry = EventsCommand::Carry { topic: topic.clone(), id: *id, events, ended };
        topics::execute::<EventsAnswer>(cx, &partition, |encoding| {
            encoding.encode_with(carry.clone(), packer.fields.clone())
        })?;
    }
    Ok(moves.len())
}

/// A round that waited for an unavailable cluster must not delay the next one for long.
const PAUSE_MAX: Duration = Duration::from_secs(300);
