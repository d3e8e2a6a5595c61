//! Moves the old end of a group's archive to object storage, and deletes the objects that no event needs any more.
//!
//! The broker of the group's primary uploads entries, and then *releases* those that no unfinished event refers to.
//! Compaction moves such events out of the way. See `docs/internals/history.md`.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::engine::Overlong;
use chronon_core::events::internal::{HistoryCommand, HistoryObject, HistoryView};
use chronon_core::events::{ExtendedAnswer, ExtendedCommand, FateQuery, FateView};
use chronon_core::model::Form;
use chronon_core::node::Freshness;
use chronon_core::types::{Archiving, Blob, GroupId, Op};

use super::references::held;
use crate::api::internal::Refused;
use crate::format::history::{encode, stored_bytes};
use crate::io::{HistorySettings, ObjectRequest};
use crate::report::Report;
use crate::shared::Shared;
use crate::task::{Context, Next, Step, refused};
use crate::topics;
use crate::units::{u64_of, usize_of};

/// The controller's memory. A new primary starts without it.
#[derive(Clone, Copy, Debug, Default)]
struct Rounds {
    /// The log below this op was too short for another object.
    too_short_below: Op,
    next_release_at: Duration,
    /// The first time at which no event referred to the entries below an op.
    unused: Option<(Duration, Op)>,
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
            let Some(view) = view_of(cx, group)? else { return Ok(false) };
            release(cx, group, &view, rounds)?;
            let has_uploaded = upload(cx, (group, archiving), settings, &view, rounds)?;
            delete_unused(cx, group, settings, &view, rounds)?;
            Ok(has_uploaded)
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
    let has_uploaded_history =
        |view: &Arc<HistoryView>| view.first_with_history.is_some_and(|first| first < view.uploaded);
    Ok(view.filter(has_uploaded_history).and_then(|view| view.next_to_upload))
}

/// Returns true if the group's settled events can leave the disk for object storage.
pub(super) fn can_upload(shared: &mut Shared, group: GroupId) -> bool {
    let objects = &shared.router.objects;
    objects.settings.is_some() && objects.problem.is_none() && shared.form(group) != Form::Folded
}

/// Returns `None` until the group has the schema for objects.
fn view_of(cx: &mut Context<'_>, group: GroupId) -> Step<Option<Arc<HistoryView>>> {
    if cx.once(|shared| shared.form(group))? == Form::Folded {
        return Ok(None);
    }
    match &*topics::fates_as(cx, group, Freshness::Stale, &FateQuery::History)? {
        FateView::History(view) => Ok(Some(Arc::new(view.clone()))),
        other => Err(Refused::unexpected(other).into()),
    }
}

fn require_no_objects(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let Some(view) = view_of(cx, group)? else { return Ok(()) };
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
    execute(cx, group, HistoryCommand::Record(object))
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
    // The first reference is rounded down, perhaps to the op of the genesis, which no archive has.
    let first_entry = ops.start.max(Op::GENESIS.next());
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
        .map(|(object, content)| (HistoryObject { first: ops.start, ..object }, Blob(content))))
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
        execute(cx, group, HistoryCommand::Release { below, revision: view.revision })?;
    }
    Ok(())
}

fn delete_unused(
    cx: &mut Context<'_>,
    group: GroupId,
    settings: HistorySettings,
    view: &HistoryView,
    rounds: &mut Rounds,
) -> Step<()> {
    let now = cx.now()?;
    if view.unused.is_empty() {
        rounds.unused = None;
        return Ok(());
    }
    let (since, below) = *rounds.unused.get_or_insert((now, view.first_reference.unwrap_or(view.uploaded)));
    if now < since + settings.grace {
        return Ok(());
    }
    let objects = &view.unused[..view.unused.partition_point(|object| object.end <= below)];
    let Some(last) = objects.last() else {
        rounds.unused = None;
        return Ok(());
    };
    cx.each(objects, |cx, object| {
        let key = cx.once(|shared| shared.router.object_key(group, object))?;
        cx.object(|| ObjectRequest::Delete { key })
    })?;
    execute(cx, group, HistoryCommand::Forget(last.end)).map(drop)
}

/// Returns true if the command has had its effect.
fn execute(cx: &mut Context<'_>, group: GroupId, command: HistoryCommand) -> Step<bool> {
    let answer = cx.execute(group, |encoding| encoding.encode(ExtendedCommand::History(command)))?;
    match answer.map_err(|failure| refused(&failure))?.1 {
        ExtendedAnswer::History(true) => cx.report(Report::History { group, command }).map(|()| true),
        ExtendedAnswer::History(false) => Ok(false),
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// An object has as much of the log as this many archive chunks.
const OBJECT_CHUNKS: usize = 2;
const OBJECT_BYTES_MAX: usize = 16 << 20;
/// The entries of one read from the node.
const READ_BYTES: u32 = 1 << 20;
/// A release scans the scheduled events, so a pause this many times as long follows it.
const REST_TIMES: u32 = 10;
const REST_MAX: Duration = Duration::from_secs(60);
