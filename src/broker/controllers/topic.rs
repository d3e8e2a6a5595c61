//! The topic controller. The catalog holds the desired state of every topic, and this controller
//! brings the partitions to it.
//!
//! A call changes the catalog first and then each partition, and its broker may crash in between.
//! The primary of each partition therefore applies any newer configuration, and the catalog's primary
//! finishes any deletion or split.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Op};
use chronon_db::builtin::BuiltinQuery;
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery, Summary};
use chronon_db::events::{query, view};
use chronon_db::model::{Feature, PartitionName};

use crate::api::{KnownTopic, Refused};
use crate::report::{GroupSurvey, Report};
use crate::task::{Context, Next, Step};
use crate::topics;

/// Keeps the broker's cache of the catalog close to the local replica.
pub(super) fn follow_catalog(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat((None, Seen::default()), |cx, (listed, seen)| {
        let applied = catalog_version(cx, seen)?;
        if applied != *listed && cx.attempt("read the catalog", topics::list_stale)?.is_some() {
            // A replica that lags is read again.
            let (wanted_op, _) = *seen;
            if Some(cx.once(|shared| shared.catalog.version())?) >= wanted_op {
                *listed = applied;
            }
        }
        cx.sleep(cx.config().timeouts.reconcile / 2)?;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Finishes interrupted deletions and splits while this node leads the catalog.
pub(super) fn finish_changes(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat((None, Seen::default()), |cx, (clean_at, seen)| {
        cx.sleep(cx.config().timeouts.reconcile * 2)?;
        let applied = catalog_version(cx, seen)?;
        if applied == *clean_at || !cx.leads(cx.placement().catalog)? {
            return Ok(Next::Again);
        }
        let Some(all) = cx.attempt("read the catalog", topics::list_stale)? else { return Ok(Next::Again) };
        let deleting =
            cx.once(|_| all.iter().filter(|known| known.topic.is_going).cloned().collect::<Arc<[_]>>())?;
        cx.each(&deleting, |cx, topic| {
            cx.attempt("finish deleting a topic", |cx| topics::finish_deletion(cx, topic))
        })?;
        let is_splitting =
            |known: &&Arc<KnownTopic>| !known.topic.is_going && !known.layout.pending.is_empty();
        let splitting = cx.once(|_| all.iter().filter(is_splitting).cloned().collect::<Arc<[_]>>())?;
        cx.each(&splitting, |cx, topic| {
            cx.attempt("finish splitting a topic", |cx| topics::settled(cx, topic))
        })?;
        if deleting.is_empty() && splitting.is_empty() {
            *clean_at = applied;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Applies the catalog's configuration to the partitions of a group while this node leads it.
pub(super) fn reconcile_partitions(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    // A delayed command may open a partition with an old configuration, so check periodically too.
    cx.repeat((0, Duration::ZERO, None), |cx, (checked_version, due, clean_at)| {
        cx.sleep(cx.config().timeouts.reconcile * 2)?;
        let (version, now) = cx.once(|shared| (shared.catalog.version(), shared.now()))?;
        if cx.leads(group)?
            && (version != *checked_version || now >= *due)
            && cx
                .attempt("apply a topic's configuration to a partition", |cx| {
                    let state = Some((version, topics::applied_op(cx, group)?));
                    if state != *clean_at {
                        reconcile(cx, group)?;
                        *clean_at = state;
                    }
                    Ok(())
                })?
                .is_some()
        {
            (*checked_version, *due) = (version, now + cx.config().timeouts.survey);
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Reads partitions periodically: those of the local replicas for the metrics, and all for the quotas. A
/// group that is unchanged or unavailable keeps its last survey.
pub(super) fn survey(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(Arc::new(SortedMap::<GroupId, (Op, GroupSurvey)>::new()), |cx, last| {
        let (local, groups) = cx.once(|shared| {
            let has_quotas = shared.access.state.is_enabled();
            (
                shared.local_event_groups(),
                if has_quotas { shared.event_groups() } else { shared.local_event_groups() },
            )
        })?;
        let surveys = cx.each(&groups, |cx, group| {
            let known = last.get(group);
            let newer = cx.attempt("update the metrics of topics", |cx| {
                let op = topics::applied_op(cx, *group)?;
                if known.is_some_and(|(at, _)| *at == op) {
                    return Ok(None);
                }
                Ok(Some((op, survey_group(cx, *group)?)))
            })?;
            Ok(newer.flatten().or_else(|| known.cloned()))
        })?;
        *last = cx.once(|shared| {
            let all: Vec<_> = surveys.iter().flatten().map(|(_, survey)| survey.clone()).collect();
            let own = all.iter().filter(|survey| local.contains(&survey.group));
            shared.scheduler.report(Report::Survey(own.cloned().collect()));
            shared.survey = (shared.survey.0 + 1, Arc::new(all));
            Arc::new(surveys.iter().flatten().map(|known| (known.1.group, known.clone())).collect())
        })?;
        cx.sleep(cx.config().timeouts.survey)?;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// The catalog's op that the last result of [`catalog_version`] reflects, and that result.
type Seen = (Option<u64>, Option<(bool, u64)>);

/// Returns a value that changes soon after any topic does. That is the catalog's op, until the heartbeats
/// and offsets of Kafka groups begin to raise it all the time.
fn catalog_version(cx: &mut Context<'_>, (op, version): &mut Seen) -> Step<Option<(bool, u64)>> {
    let (applied, asks) = cx.once(|shared| (shared.catalog_op(), shared.access.is_active))?;
    if *op < applied {
        let summary = if asks { cx.attempt("read the catalog", stale_summary)? } else { None };
        *op = applied;
        *version = applied.map(|op| (false, op));
        if let Some((read_at, summary)) = summary.filter(|(_, summary)| summary.revision > 0) {
            // Under placement, `applied` may be that of a replica that is ahead of the one which has answered.
            *op = Some(read_at.get());
            *version = Some((true, summary.catalog_changes));
        }
    }
    Ok(*version)
}

fn stale_summary(cx: &mut Context<'_>) -> Step<(Op, Summary)> {
    let query = || BuiltinQuery::coordinator(&CoordinatorQuery::Summary);
    cx.query((cx.placement().catalog, Freshness::Stale), query, |view| match view.coordinator() {
        Some(Ok(CoordinatorAnswer::Summary(summary))) => Ok(summary),
        _ => Err(Refused::unexpected(&view)),
    })
}

fn reconcile(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let outdated = cx.scope(|cx| {
        let survey = survey_group(cx, group)?;
        cx.once(|shared| {
            let outdated = survey.partitions.iter().filter_map(|(name, view)| {
                let known = shared.catalog.get(&name.topic);
                let newer = known.filter(|known| known.topic.config.revision > view.config.revision)?;
                // The cache may still hold an earlier topic of that name, which lived elsewhere.
                shared.placement.partition_in(newer, group, name)
            });
            outdated.collect::<Arc<[_]>>()
        })
    })?;
    let results = cx.each(&outdated, |cx, partition| {
        cx.attempt("apply a topic's configuration to a partition", |cx| {
            topics::open(cx, partition)?;
            let topic = partition.topic.name.clone();
            let revision = partition.topic.topic.config.revision;
            cx.report(Report::PartitionReconciled { topic, group, revision })
        })
    })?;
    if results.contains(&None) {
        return Err(Refused::Unavailable(format!("group {group} still has an outdated partition")).into());
    }
    Ok(())
}

fn survey_group(cx: &mut Context<'_>, group: GroupId) -> Step<GroupSurvey> {
    let ((_, next_alarm), partitions) =
        cx.collect((PartitionName::default(), None), |cx, (after, alarm), all| {
            let page = topics::ask_group(cx, group, Freshness::Stale, query::PartitionsAfter(after.clone()))?;
            let view::Partitions { next_alarm, partitions } = &*page;
            *alarm = *next_alarm;
            let Some((last, _)) = partitions.last() else { return Ok(Next::Done) };
            after.clone_from(last);
            all.extend(partitions.iter().cloned());
            Ok(Next::Again)
        })?;
    let forgotten_ids = topics::ask_group(cx, group, Freshness::Stale, query::ForgottenIds)?;
    let has_workloads =
        topics::local_schema(cx, group)?.is_some_and(|schema| schema.has(Feature::SafeDefaults));
    let workloads = if has_workloads {
        let consumed = partitions.iter().filter(|(_, view)| !view.groups.is_empty());
        topics::workloads(
            cx,
            group,
            Freshness::Stale,
            &Vec::from_iter(consumed.map(|(name, _)| name.clone())),
        )?
    } else {
        Vec::new()
    };
    Ok(GroupSurvey { group, next_alarm, partitions, forgotten_ids, workloads: Arc::new(workloads) })
}
