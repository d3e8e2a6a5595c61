//! Moves the old end of a group's archive to object storage, and deletes the objects that no event needs any more.
//!
//! The broker of the group's primary uploads entries, and then *releases* those that no unfinished event refers to.
//! Compaction moves such events out of the way. See `events/history/mod.rs` in the core.
//!
//! Each step ends with a command, so a new primary continues where the old one stopped. Compaction does not see the
//! settled events that are uploaded. That part of the archive thus looks sparse, and no settled event is copied
//! back.
//!
//! Each object begins at an entry that an event refers to, and the nodes drop the entries between objects. The
//! renewals of an idle group so stay out of the store.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::PersistentMap;
use chronon_core::engine::{At, LogLookup, LookupResult, Overlong};
use chronon_core::node::Freshness;
use chronon_core::types::{Archiving, Blob, GroupId, Op};
use chronon_db::events::{HistoryCommand, HistoryObject, HistoryView, query};

use super::references::held;
use crate::api::Refused;
use crate::format::history::{encode, stored_bytes};
use crate::io::{HistorySettings, NodeReply, NodeRequest, ObjectRequest};
use crate::shared::Shared;
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::topics::objects;
use crate::units::{u64_of, usize_of};

/// The controller's memory. A new primary starts without it.
#[derive(Clone, Debug, Default)]
struct Rounds {
    /// The log below this op was too short for another object.
    too_short_below: Op,
    next_release_at: Duration,
    /// The search for unused objects goes on after this op.
    examined_through: Op,
    /// The first time at which each of those was seen, by its end.
    unused_since: PersistentMap<Op, Duration>,
}

/// Runs for as long as the broker does.
pub(in crate::controllers) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let Some(archiving) = cx.config().archiving(group) else { return Ok(()) };
    let interval = cx.config().timeouts.reconcile * 2;
    cx.repeat((Rounds::default(), interval), |cx, (rounds, pause)| {
        cx.sleep(std::mem::replace(pause, interval))?;
        let settings = cx.once(|shared| shared.router.objects.settings)?;
        let Some(settings) = settings else {
            *pause = cx.config().timeouts.review;
            cx.attempt("look for events in object storage", |cx| require_no_objects(cx, group))?;
            return Ok(Next::Again);
        };
        if !cx.leads(group)? {
            *rounds = Rounds::default();
            return Ok(Next::Again);
        }
        let has_uploaded = cx.attempt("move events to object storage", |cx| {
            let view = view_of(cx, group)?;
            // Each may fail alone: a bucket at its quota takes only deletions.
            if view.objects > 0 {
                cx.attempt("delete unused objects", |cx| delete_unused(cx, group, settings, rounds))?;
            }
            release(cx, group, &view, rounds)?;
            upload(cx, (group, archiving), settings, &view, rounds)
        })?;
        if has_uploaded == Some(true) {
            *pause = Duration::ZERO;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Writes an empty object at the start and after each failure, so that `health` shows whether the store works.
pub(in crate::controllers) fn probe(cx: &mut Context<'_>) -> Step<()> {
    let cluster = cx.config().groups[0].cluster;
    let key = format!("{:032x}/probe", cluster.get());
    cx.repeat(false, |cx, has_probed| {
        cx.sleep(cx.config().timeouts.reconcile * 4)?;
        let (has_store, has_problem) = cx.once(|shared| {
            (shared.router.objects.settings.is_some(), shared.router.objects.problem.is_some())
        })?;
        if has_store && (has_problem || !*has_probed) {
            let request = || ObjectRequest::Put { key: key.clone(), content: Blob::default() };
            cx.attempt("write to object storage", |cx| cx.object(request))?;
        }
        *has_probed = true;
        Ok(Next::again_if(has_store))
    })?;
    Ok(())
}

/// Returns the op up to which compaction may go while settled events move to object storage. Beyond it, compaction would
/// copy those that are about to be uploaded, and scan all the others.
pub(super) fn compaction_limit(cx: &mut Context<'_>, group: GroupId) -> Step<Option<Op>> {
    if cx.once(|shared| shared.router.objects.settings.is_none())? {
        return Ok(None);
    }
    let view = view_of(cx, group)?;
    let has_uploaded_history = view.first_with_history.is_some_and(|first| first < view.uploaded);
    Ok(if has_uploaded_history { view.next_to_upload } else { None })
}

/// Returns true if settled events can leave the disk for object storage.
pub(super) fn can_upload(shared: &Shared) -> bool {
    let objects = &shared.router.objects;
    objects.settings.is_some() && objects.problem.is_none()
}

/// Returns true if a group may still list objects.
pub(in crate::controllers) fn has_objects(cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
    if cx.once(|shared| shared.router.objects.settings.is_none())? {
        return Ok(false);
    }
    Ok(view_of(cx, group)?.objects > 0)
}

fn view_of(cx: &mut Context<'_>, group: GroupId) -> Step<Arc<HistoryView>> {
    topics::ask_group(cx, group, Freshness::Stale, query::History)
}

fn require_no_objects(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let view = view_of(cx, group)?;
    let lacks_events = view.first_reference.is_some_and(|first| first < view.released);
    let problem = "settled events are there, but this node lacks the key `history_url` and cannot read them";
    cx.once(|Shared { router, scheduler, .. }| {
        if lacks_events {
            router.objects.note_problem(scheduler, Some(problem.to_owned()));
        }
    })
}

/// Stores the next object, if it lies wholly before the part of the log that stays local. Returns true if it did.
fn upload(
    cx: &mut Context<'_>,
    (group, archiving): (GroupId, Archiving),
    settings: HistorySettings,
    view: &HistoryView,
    rounds: &mut Rounds,
) -> Step<bool> {
    let below = cx.once(|shared| {
        let archive = shared.status.pinned.get(&group)?;
        let local_bytes = settings.local_bytes / u64_of(shared.local_event_groups().len().max(1));
        let local_chunks =
            if archive.lacks_space { 0 } else { local_bytes / u64::from(archiving.chunk_bytes) };
        before_newest(&archive.cuts, local_chunks)
    })?;
    let Some(first) = view.next_to_upload else { return Ok(false) };
    let is_due = |below: &Op| {
        *below > first.max(rounds.too_short_below) && view.first_with_history.is_some_and(|op| op < *below)
    };
    let Some(below) = below.filter(is_due) else { return Ok(false) };
    let object_bytes = (OBJECT_CHUNKS * usize_of(archiving.chunk_bytes)).min(OBJECT_BYTES_MAX);
    let Some((object, content)) = cx.scope(|cx| read_object(cx, group, first..below, object_bytes))? else {
        rounds.too_short_below = below;
        return Ok(false);
    };
    let key = cx.once(|shared| shared.router.object_key(group, &object))?;
    cx.scope(|cx| {
        cx.object(|| ObjectRequest::Put { key: key.clone(), content: content.clone() })?;
        let end = u64_of(content.as_slice().len());
        let stored = cx.object(|| ObjectRequest::Get { key: key.clone(), start: 0, end })?;
        let differs = || Refused::Unavailable(format!("object storage has returned other bytes for {key}"));
        Ok((stored == content).then_some(()).ok_or_else(differs)?)
    })?;
    objects::execute(cx, group, HistoryCommand::Record(object))
}

/// Returns the end of the longest prefix that leaves this many chunks. `cuts` are ordered shortest first.
fn before_newest(cuts: &[Overlong], chunks: u64) -> Option<Op> {
    let all = cuts.last()?.chunks;
    cuts.iter().rfind(|cut| all - cut.chunks >= chunks).map(|cut| cut.below)
}

/// Returns the object with the first `bytes_min` of these ops, or `None` if they have fewer. Its end depends on the log
/// alone, so another attempt overwrites it and leaves no orphan.
fn read_object(
    cx: &mut Context<'_>,
    group: GroupId,
    ops: std::ops::Range<Op>,
    bytes_min: usize,
) -> Step<Option<(HistoryObject, Blob)>> {
    let first_entry = first_kept(cx, group, &ops)?;
    let ((_, bytes), entries) = cx.collect((first_entry, 0), |cx, (next, bytes), entries| {
        let read_ahead = u32::try_from(bytes_min - *bytes).unwrap_or(u32::MAX).min(READ_BYTES);
        for entry in cx.entries(group, *next, read_ahead)?.iter() {
            if *bytes < bytes_min && *next < ops.end {
                *next = entry.op().next();
                *bytes += stored_bytes(entry);
                entries.push(entry.clone());
            }
        }
        Ok(Next::again_if(*bytes < bytes_min && *next < ops.end))
    })?;
    Ok((bytes >= bytes_min)
        .then(|| encode(&entries))
        .map(|(object, content)| (HistoryObject { first: first_entry, ..object }, Blob(content))))
}

/// Returns the first of these ops that this node has not dropped. The first reference is rounded down, perhaps to an
/// entry that went while no event referred to the log, or to the genesis, which no archive has.
fn first_kept(cx: &mut Context<'_>, group: GroupId, ops: &std::ops::Range<Op>) -> Step<Op> {
    cx.repeat(ops.start.max(Op::GENESIS.next()), |cx, op| {
        let request = NodeRequest::LookUp { group, sought: LogLookup { at: At::Op(*op), room: 0 } };
        let is_gone = matches!(cx.ask(cx.config().node, request)?, NodeReply::LookUp(LookupResult::Gone));
        if is_gone {
            *op = op.next();
        }
        Ok(Next::again_if(is_gone && *op < ops.end))
    })
}

/// Lets the nodes drop the uploaded entries, up to the first one that an unfinished event refers to.
fn release(cx: &mut Context<'_>, group: GroupId, view: &HistoryView, rounds: &mut Rounds) -> Step<()> {
    let began = cx.now()?;
    let dropped = view.next_to_release.unwrap_or(view.uploaded);
    let below = view.uploaded.min(view.first_staged.unwrap_or(view.uploaded));
    if below <= dropped || began < rounds.next_release_at {
        return Ok(());
    }
    let (below, _) = cx.repeat((below, None), |cx, (below, after)| {
        let (page, next) = held(cx, group, *below, *after)?;
        *below = page.iter().map(|held| held.stored.op).fold(*below, Op::min);
        *after = next;
        Ok(Next::again_if(next.is_some() && *below > dropped))
    })?;
    let now = cx.now()?;
    rounds.next_release_at = now + ((now - began) * REST_TIMES).min(REST_MAX);
    if below > dropped {
        objects::execute(cx, group, HistoryCommand::Release { below, revision: view.revision })?;
    }
    Ok(())
}

/// Examines the next objects, and deletes those that have been unused for the grace period.
fn delete_unused(
    cx: &mut Context<'_>,
    group: GroupId,
    settings: HistorySettings,
    rounds: &mut Rounds,
) -> Step<()> {
    let page = objects::unused(cx, group, Freshness::Stale, rounds.examined_through)?;
    let now = cx.now()?;
    let mut expired = Vec::new();
    for object in &page.objects {
        let since = rounds.unused_since.get(&object.end).copied().unwrap_or(now);
        rounds.unused_since.insert(object.end, since);
        expired.extend((now >= since + settings.grace).then_some(*object));
    }
    rounds.examined_through = page.next.unwrap_or(Op::GENESIS);
    if !expired.is_empty() {
        objects::delete(cx, group, &expired)?;
        expired.iter().for_each(|object| _ = rounds.unused_since.remove(&object.end));
    }
    Ok(())
}

/// An object has as much of the log as this many archive chunks.
const OBJECT_CHUNKS: usize = 2;
const OBJECT_BYTES_MAX: usize = 16 << 20;
/// The entries of one read from the node.
const READ_BYTES: u32 = 1 << 20;
/// A release scans the scheduled events, so a pause this many times as long follows it.
const REST_TIMES: u32 = 10;
const REST_MAX: Duration = Duration::from_secs(60);
