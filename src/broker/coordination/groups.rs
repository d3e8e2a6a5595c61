//! Serves the calls about Kafka groups.
//!
//! Rights name a topic and a group, but a Kafka group's name is global. A caller therefore needs its right
//! for every topic that the group uses. Heartbeats are protected by their random member ids.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::node::Freshness;
use chronon_db::catalog::access::Action;
use chronon_db::coordinator::{
    Assigned, Coordinated, CoordinatorAnswer, CoordinatorCommand, CoordinatorError, CoordinatorQuery,
    Generation, GroupStep, KafkaGroup, TopicPartition,
};

use super::client::{ask, execute, summary, unwrap_answer};
use super::holds;
use crate::access::Viewer;
use crate::api::{
    CommitOffsets, DeleteKafkaGroup, DeleteOffsets, DescribeKafkaGroup, JoinKafkaGroup, KafkaGroupState,
    KafkaHeartbeat, LeaveKafkaGroup, Refused, SyncKafkaGroup, Verdict,
};
use crate::task::{Context, Next, Patience, Step};
use crate::topics;
use crate::units::nanos;

pub(crate) fn join(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    JoinKafkaGroup { group, join }: &JoinKafkaGroup,
) -> Step<Verdict<Generation>> {
    authorize(cx, viewer, Action::Consume, group)?;
    let prefix = join.member.instance.as_ref().unwrap_or(&join.client_id);
    let new_id = format!("{prefix:.50}-{:032x}", cx.once(|shared| shared.scheduler.random_id())?);
    unwrap_answer!(step(cx, group, GroupStep::Join(join.clone(), new_id))?, Joined)
}

pub(crate) fn sync(cx: &mut Context<'_>, viewer: &Viewer, call: &SyncKafkaGroup) -> Step<Verdict<Assigned>> {
    authorize(cx, viewer, Action::Consume, &call.group)?;
    unwrap_answer!(
        step(cx, &call.group, GroupStep::Sync(call.member.clone(), call.assignments.clone()))?,
        Synced
    )
}

/// Answers most heartbeats of a stable group from a read.
pub(crate) fn heartbeat(cx: &mut Context<'_>, call: &KafkaHeartbeat) -> Step<Verdict<()>> {
    let member = (call.group.clone(), call.member.id.clone());
    let query = CoordinatorQuery::Session(call.group.clone(), call.member.clone());
    let timeout = match ask(cx, Freshness::Linearizable, &query)? {
        Ok(CoordinatorAnswer::Session(Some(timeout))) => Duration::from_nanos(timeout.as_nanos()),
        _ => Duration::ZERO,
    };
    let now = cx.now()?;
    if cx.once(|shared| shared.heartbeats.defer(&member, timeout, now))? {
        return Ok(Ok(()));
    }
    let verdict = step(cx, &call.group, GroupStep::Heartbeat(call.member.clone()))?.map(drop);
    if verdict.is_ok() {
        cx.once(|shared| shared.heartbeats.recorded(&member, timeout, now))?;
    }
    Ok(verdict)
}

/// Records the deferred heartbeats of members that have fallen silent, with one command for each group.
pub(crate) fn record_heartbeats(cx: &mut Context<'_>) -> Step<()> {
    let due = cx.once(|shared| Arc::new(shared.heartbeats.due(shared.now())))?;
    let groups = Vec::from_iter(due.chunk_by(|((one, _), ..), ((next, _), ..)| one == next));
    cx.each(&groups, |cx, members| {
        let now = cx.now()?;
        let ages = members.iter().map(|((_, id), heard_at, _)| (id.clone(), nanos(now - *heard_at)));
        let ((group, _), ..) = &members[0];
        step(cx, group, GroupStep::Heard(ages.collect()))?.map_err(|error| Refused::unexpected(&error))?;
        cx.once(|shared| {
            members.iter().for_each(|(member, heard_at, timeout)| {
                shared.heartbeats.recorded(member, *timeout, *heard_at)
            })
        })
    })?;
    Ok(())
}

pub(crate) fn leave(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &LeaveKafkaGroup,
) -> Step<Verdict<Vec<Verdict<()>>>> {
    authorize(cx, viewer, Action::Consume, &call.group)?;
    unwrap_answer!(step(cx, &call.group, GroupStep::Leave(call.members.clone()))?, Each)
}

pub(crate) fn commit(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &CommitOffsets,
) -> Step<Verdict<Vec<Verdict<()>>>> {
    authorize(cx, viewer, Action::Consume, &call.group)?;
    let earlier = cx.attempt(holds::ACTION, |cx| offsets_to_hold(cx, call))?.unwrap_or_default();
    let answer = step(cx, &call.group, GroupStep::Commit(call.member.clone(), call.offsets.clone()))?;
    if answer.is_ok() && !earlier.is_empty() {
        // The controller would follow within seconds. A failure here leaves it at that.
        cx.attempt(holds::ACTION, |cx| {
            let revision = summary(cx, Freshness::Linearizable)?.revision;
            holds::lower(cx, &earlier, revision)
        })?;
    }
    unwrap_answer!(answer, Each)
}

/// Selects the offsets in queues that are the group's first there, or lower than its last.
fn offsets_to_hold(cx: &mut Context<'_>, call: &CommitOffsets) -> Step<Vec<(TopicPartition, u64)>> {
    holds::learn_queues(cx, &Vec::from_iter(call.offsets.iter().map(|(at, _)| at)))?;
    let in_queues =
        cx.once(|shared| call.offsets.iter().any(|(at, _)| holds::queue_at(shared, at).is_some()))?;
    if !in_queues {
        return Ok(Vec::new());
    }
    cx.scope(|cx| {
        let known = match ask(cx, Freshness::Stale, &CoordinatorQuery::Group(call.group.clone()))? {
            Ok(CoordinatorAnswer::Group(group)) => group.offsets,
            _ => BTreeMap::new(),
        };
        let earlier = call.offsets.iter().filter_map(|(at, committed)| {
            let is_earlier = known.get(at).is_none_or(|last| committed.offset < last.offset);
            Some((at.clone(), u64::try_from(committed.offset).ok().filter(|_| is_earlier)?))
        });
        Ok(earlier.collect())
    })
}

pub(crate) fn delete_offsets(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    DeleteOffsets { group, partitions }: &DeleteOffsets,
) -> Step<Verdict<Vec<Verdict<()>>>> {
    authorize(cx, viewer, Action::Manage, group)?;
    let command = CoordinatorCommand::Group(group.clone(), GroupStep::DeleteOffsets(partitions.clone()));
    unwrap_answer!(execute(cx, &command)?, Each)
}

pub(crate) fn delete(cx: &mut Context<'_>, viewer: &Viewer, call: &DeleteKafkaGroup) -> Step<Verdict<()>> {
    authorize(cx, viewer, Action::Manage, &call.group)?;
    if find(cx, &call.group)?.is_none() {
        return Ok(Err(CoordinatorError::UnknownGroup));
    }
    Ok(step(cx, &call.group, GroupStep::Delete)?.map(drop))
}

pub(crate) fn describe(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &DescribeKafkaGroup,
) -> Step<Option<KafkaGroupState>> {
    let Some(group) = find(cx, &call.group)? else { return Ok(None) };
    if !sees(viewer, &group) {
        return Err(denied(Action::Read, &call.group).into());
    }
    let names: Vec<&String> = group.topics.iter().filter(|_| call.with_bounds).collect();
    let bounds = cx.each(&names, |cx, name| {
        let partitions =
            topics::find(cx, name)?.map(|topic| cx.placement().partitions(&topic)).unwrap_or_default();
        let reads: Vec<_> = partitions.iter().map(|of| (of.group, topics::log_read(of, 0, 0))).collect();
        let pages = (0..).zip(topics::read_logs(cx, &reads, 0, Patience::Full)?);
        // A topic that is deleted meanwhile has no bounds, like one that was deleted before.
        pages
            .filter(|(_, page)| !matches!(page, Err(Refused::NotFound(_))))
            .map(|(position, page)| {
                Ok((((*name).clone(), position), page.map(|page| (page.start, page.end))?))
            })
            .collect::<Step<Vec<_>>>()
    })?;
    Ok(Some(KafkaGroupState { bounds: BTreeMap::from_iter(bounds.concat()), group }))
}

pub(crate) fn list(cx: &mut Context<'_>, viewer: &Viewer) -> Step<Vec<KafkaGroup>> {
    let (_, all) = cx.collect(String::new(), |cx, after, all| {
        let page = match ask(cx, Freshness::Linearizable, &CoordinatorQuery::GroupsAfter(after.clone()))? {
            Ok(CoordinatorAnswer::Groups(page)) => page,
            other => return Err(Refused::unexpected(&other).into()),
        };
        let Some(last) = page.last() else { return Ok(Next::Done) };
        after.clone_from(&last.name);
        all.extend(page.into_iter().filter(|group| sees(viewer, group)));
        Ok(Next::Again)
    })?;
    Ok(all.to_vec())
}

pub(super) fn authorize(cx: &mut Context<'_>, viewer: &Viewer, action: Action, name: &str) -> Step<()> {
    let Some((_, identity)) = viewer.caller().filter(|(_, of)| !of.may_everywhere(action, Some(name))) else {
        return Ok(());
    };
    let topics = cx.scope(|cx| Ok(find(cx, name)?.unwrap_or_default().topics))?;
    if topics.iter().all(|topic| identity.may(action, topic, Some(name))) {
        Ok(())
    } else {
        Err(denied(action, name).into())
    }
}

/// Takes a step, and waits for the other members if it has to.
fn step(cx: &mut Context<'_>, group: &str, step: GroupStep) -> Step<Coordinated> {
    let answer = execute(cx, &CoordinatorCommand::Group(group.to_owned(), step))?;
    let patience = nanos(cx.config().timeouts.long_poll);
    // Long polls alternate with linearizable reads, so that a replica that is cut off ends the wait.
    let (answer, _) = cx.repeat((answer, true), |cx, (answer, polls)| {
        let Ok(CoordinatorAnswer::Waiting(ticket)) = &*answer else { return Ok(Next::Done) };
        let freshness = if *polls { Freshness::Awaited { patience } } else { Freshness::Linearizable };
        (*answer, *polls) = (ask(cx, freshness, &CoordinatorQuery::Resume(ticket.clone()))?, !*polls);
        Ok(Next::Again)
    })?;
    Ok(answer)
}

fn find(cx: &mut Context<'_>, name: &str) -> Step<Option<KafkaGroup>> {
    match ask(cx, Freshness::Linearizable, &CoordinatorQuery::Group(name.to_owned()))? {
        Ok(CoordinatorAnswer::Group(group)) => Ok(Some(group)),
        Err(CoordinatorError::UnknownGroup) => Ok(None),
        other => Err(Refused::unexpected(&other).into()),
    }
}

fn sees(viewer: &Viewer, group: &KafkaGroup) -> bool {
    let sees_name = viewer.caller().is_none_or(|(_, identity)| {
        [Action::Consume, Action::Read]
            .into_iter()
            .any(|action| identity.may_somewhere(action, Some(&group.name)))
    });
    sees_name && group.topics.iter().all(|topic| viewer.sees_group(topic, &group.name))
}

fn denied(action: Action, group: &str) -> Refused {
    Refused::Denied(format!(
        "the caller lacks the right `{}` on a topic of Kafka group {group:.255}",
        action.word()
    ))
}
