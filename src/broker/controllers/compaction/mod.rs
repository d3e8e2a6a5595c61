//! Archive compaction. A pending event pins its archive chunk and all later ones. The broker of the
//! group's primary appends such events again, so that the old chunks can be dropped.

pub(super) mod history;
mod plan;
mod references;

use std::ops::Bound;
use std::sync::Arc;

use chronon_core::collections::PersistentMap;
use chronon_core::collections::sorted::{Order as _, SortedSet};
use chronon_core::node::{Freshness, PinnedArchive};
use chronon_core::types::slices::ItemPlace;
use chronon_core::types::{GroupId, Op, Timestamp};
use chronon_db::events::{
    BATCH_MAX, Carried, EventData, EventsCommand, Held, Holder, TopicConfig, command, query,
};
use chronon_db::model::PartitionName;

use crate::api::{Refused, event_bytes};
use crate::format::Packer;
use crate::report::{CompactionReason as Reason, Report};
use crate::shared::Shared;
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::{u64_of, usize_of};
use plan::{Overhead, Planner, Survey};
use references::held;

/// The totals of one compaction.
#[derive(Clone, Copy, Debug, Default)]
struct Done {
    events: usize,
    /// The stored size of the copies beside their payloads and meta.
    overhead_bytes: usize,
    /// The copies since the last pause, which the node's status may not show yet.
    unreported_bytes: usize,
    /// Settled events that were retained for replay and are now dropped.
    ended: usize,
}

/// References by log position.
type References = PersistentMap<ItemPlace, Arc<Held>>;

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
        let (began, PinnedArchive { mut cuts, lacks_space, has_runs, run_bytes, awaits_runs, .. }) =
            cx.once(|shared| (shared.now(), pinned(shared, group)))?;
        planner.follow_runs(run_bytes);
        if awaits_runs {
            return Ok(Next::Again);
        }
        let can_upload = lacks_space && cx.once(|shared| history::can_upload(shared))?;
        if can_upload {
            planner.spare_settled();
        }
        if !cuts.is_empty() && (!lacks_space || can_upload) {
            let limit = cx.attempt("compact an archive", |cx| history::compaction_limit(cx, group))?;
            let Some(limit) = limit else { return Ok(Next::Again) };
            cuts.retain(|cut| limit.is_none_or(|limit| cut.below <= limit));
        }
        let Some(survey) = planner.plan(began, &cuts, lacks_space) else { return Ok(Next::Again) };
        let reason = survey.reason;
        let compacted = cx.attempt("compact an archive", |cx| {
            // The counts on disk include the settled events.
            let has_counts = has_runs && !reason.drops_settled();
            let survey = if has_counts { without_dense_prefixes(cx, group, survey)? } else { survey };
            compact(cx, group, survey)
        })?;
        let now = cx.now()?;
        match compacted {
            Some(Some((below, Done { events, overhead_bytes, ended, .. }))) => {
                planner.compacted(below, Overhead { events: u64_of(events), bytes: u64_of(overhead_bytes) });
                cx.report(Report::Compacted { group, below, events, ended, reason })?;
            }
            Some(None) if lacks_space => *pause = interval.max((now - began) * 2),
            Some(None) => planner.rest(now, now - began),
            None => {}
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

fn pinned(shared: &Shared, group: GroupId) -> PinnedArchive {
    shared.status.pinned.get(&group).cloned().unwrap_or_default()
}

/// Rules out prefixes by the counts of the events on disk, which spares most surveys a scan of those.
fn without_dense_prefixes(cx: &mut Context<'_>, group: GroupId, mut survey: Survey) -> Step<Survey> {
    let payloads = topics::ask_group(cx, group, Freshness::Stale, query::ColdPayloads(survey.prefix_ends()))?;
    survey.rule_out(&payloads);
    Ok(survey)
}

/// Moves the events out of the prefix that the survey chooses. Returns the end of the prefix, or
/// `None` if each one holds too much.
///
/// It goes in log order. The reads are thus sequential, and the oldest chunks make room for the next copies.
fn compact(cx: &mut Context<'_>, group: GroupId, survey: Survey) -> Step<Option<(Op, Done)>> {
    let (survey, _) = cx.repeat((survey, None), |cx, (survey, after)| {
        let Some(below) = survey.below() else { return Ok(Next::Done) };
        let (held, next) = held(cx, group, below, *after)?;
        let topics = expendable_topics(cx, group, &held, survey.reason)?;
        held.iter().for_each(|held| {
            survey.count(held.stored.op, held.bytes, held.ended && topics.contains(&held.topic))
        });
        *after = next;
        Ok(Next::again_if(next.is_some()))
    })?;
    let Some(below) = survey.choice() else { return Ok(None) };
    let (done, _) = cx.repeat((Done::default(), None), |cx, (done, moved_to)| {
        let oldest = oldest_references(cx, group, *moved_to, below)?;
        (*done, *moved_to) = cx.repeat((*done, *moved_to), |cx, (done, moved_to)| {
            let step = cx.once(|_| Arc::new(next_step(&oldest, *moved_to)))?;
            (*done, _) = cx.repeat((*done, 0), |cx, (done, moved)| {
                if *moved < step.len() {
                    *moved += relocate(cx, group, &step[*moved..], survey.reason, done)?;
                }
                Ok(Next::again_if(*moved < step.len()))
            })?;
            *moved_to = step.iter().map(|held| ItemPlace::from(held.stored)).max().or(*moved_to);
            Ok(Next::again_if(!step.is_empty()))
        })?;
        Ok(Next::again_if(oldest.len() == REFERENCES_MAX))
    })?;
    Ok(Some((below, done)))
}

/// Returns the first [`REFERENCES_MAX`] references after `moved_to` and below `below`.
fn oldest_references(
    cx: &mut Context<'_>,
    group: GroupId,
    moved_to: Option<ItemPlace>,
    below: Op,
) -> Step<References> {
    let (oldest, ..) = cx.repeat((References::default(), below, None), |cx, (oldest, below, after)| {
        let (page, next) = held(cx, group, *below, *after)?;
        for held in page.iter().filter(|held| Some(held.stored.into()) > moved_to) {
            oldest.insert(held.stored.into(), Arc::new(held.clone()));
            if oldest.len() > REFERENCES_MAX
                && let Some((&last, _)) = oldest.last()
            {
                oldest.remove(&last);
                *below = last.op.next();
            }
        }
        *after = next;
        Ok(Next::again_if(next.is_some()))
    })?;
    Ok(oldest)
}

/// Returns the references to move next, by partition and then by log position.
fn next_step(oldest: &References, moved_to: Option<ItemPlace>) -> Vec<Held> {
    let mut step = Vec::new();
    let mut bytes = 0;
    for (_, held) in oldest.range(moved_to.as_ref().map_or(Bound::Unbounded, Bound::Excluded)) {
        if bytes >= STEP_BYTES || u64_of(step.len()) == BATCH_MAX {
            break;
        }
        bytes += held.bytes;
        step.push(Held::clone(held));
    }
    step.order_by(|one, other| place(one).cmp(&place(other)));
    step
}

/// Returns the partitions of these references whose settled events may be dropped. If a topic's owner has said
/// how long they stay, not even a full disk ends that.
fn expendable_topics(
    cx: &mut Context<'_>,
    group: GroupId,
    held: &[Held],
    reason: Reason,
) -> Step<SortedSet<PartitionName>> {
    if !reason.drops_settled() {
        return Ok(SortedSet::new());
    }
    let mut names: Vec<&PartitionName> =
        held.iter().filter(|held| held.ended).map(|held| &held.topic).collect();
    names.dedup();
    let retention = |config: &TopicConfig| (config.retain_age, config.retain_bytes, config.retention);
    let found = cx.each(&names, |cx, name| {
        let topic = PartitionName::clone(name);
        let (_, view) =
            topics::ask_as(cx, group, Freshness::Stale, query::Partition { topic: topic.clone() })?;
        let has_defaults =
            view.is_some_and(|partition| retention(&partition.config) == retention(&TopicConfig::default()));
        Ok(has_defaults.then_some(topic))
    })?;
    Ok(found.iter().flatten().cloned().collect())
}

/// Waits until a full disk's journal can take copies of this size, and still has room for acknowledgements.
fn await_journal_room(cx: &mut Context<'_>, group: GroupId, bytes: usize, done: &mut Done) -> Step<()> {
    let deadline = cx.now()? + cx.config().timeouts.request;
    let unreported = cx.repeat(done.unreported_bytes, |cx, unreported| {
        let archive = cx.once(|shared| shared.status.pinned.get(&group).cloned())?;
        let archive = archive
            .ok_or_else(|| Refused::Unavailable(format!("this node no longer leads group {group}")))?;
        let has_room = ROOM_TIMES * u64_of(*unreported + bytes) <= archive.journal_room;
        if !archive.lacks_space || (has_room && !archive.awaits_runs) {
            return Ok(Next::Done);
        }
        if cx.now()? >= deadline {
            return Err(Refused::Overloaded("the disk has no room for the copies".to_owned()).into());
        }
        cx.sleep(cx.config().timeouts.reconcile)?;
        *unreported = 0;
        Ok(Next::Again)
    })?;
    done.unreported_bytes = unreported + bytes;
    Ok(())
}

fn place(Held { id, topic, stored, .. }: &Held) -> (u32, &PartitionName, Op, u32, u32) {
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
    let own = held.iter().take_while(|next| next.topic == *topic).count();
    let drops_settled = expendable_topics(cx, group, &held[..own], reason)?.contains(topic);
    let (bytes, moves) = cx.collect(0, |cx, bytes, moves| {
        let Some(next) = held.get(moves.len()).filter(|next| next.id == *id && next.topic == *topic) else {
            return Ok(Next::Done);
        };
        moves.push(match next.holder {
            Holder::Ready { seq } if next.ended && drops_settled => Move::Drop { seq },
            holder => {
                let (accepted_at, event) = cx.next_event(
                    group,
                    next.stored,
                    held[moves.len()..]
                        .iter()
                        .filter(|later| !(later.ended && drops_settled))
                        .map(|later| later.stored),
                )?;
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
    await_journal_room(cx, group, bytes, done)?;
    let known = topics::find(cx, &topic.topic)?.filter(|known| known.topic.number == *id);
    // The deletion of a topic drops its references anyway.
    if let Some(partition) = known.and_then(|known| cx.placement().partition_in(&known, group, topic)) {
        let mut packer = Packer::default();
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
        let copied = held.iter().zip(moves.iter()).filter(|(_, one)| matches!(one, Move::Append { .. }));
        let counted_bytes: usize = copied.map(|(held, _)| usize_of(held.bytes)).sum();
        done.overhead_bytes +=
            (bytes + COMMAND_BYTES + events.len() * COPY_BYTES).saturating_sub(counted_bytes);
        let carry = EventsCommand::Carry { topic: topic.clone(), id: *id, events, ended };
        topics::execute::<command::Carry>(cx, &partition, &|encoding| {
            encoding.encode_with(carry.clone(), packer.fields.clone())
        })?;
    }
    Ok(moves.len())
}

/// The references that are in memory at a time. A longer prefix takes several scans of the state.
const REFERENCES_MAX: usize = 250_000;
/// The payload bytes of the references that are moved before any later one.
const STEP_BYTES: u32 = 4 << 20;
/// On a full disk, copies take at most the journal's room divided by this.
const ROOM_TIMES: u64 = 3;
/// The stored size of a copy beside its event, and of a command with its entry.
const COPY_BYTES: usize = 28;
const COMMAND_BYTES: usize = 320;
