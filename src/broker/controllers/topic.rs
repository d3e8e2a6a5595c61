//! The topic controller. The catalog holds the desired state of every topic, and this controller
//! brings the partitions to it.
//!
//! A call changes the catalog first and then each partition, and its broker may crash in between.
//! The primary of each partition therefore applies any newer configuration, and the catalog's primary
//! finishes any deletion.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::events::{EventsQuery, EventsView};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use crate::api::{Refused, topic_of};
use crate::report::{GroupSurvey, Report};
use crate::shared::Shared;
use crate::task::{Context, Next, Step};
use crate::topics;

/// Keeps the broker's cache of the catalog close to the local replica.
pub(super) fn follow_catalog(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(None, |cx, listed| {
        let applied = cx.once(|shared| applied_catalog_op(shared))?;
        if applied != *listed && cx.attempt("read the catalog", topics::list_stale)?.is_some() {
            *listed = applied;
        }
        cx.sleep(cx.config().timeouts.reconcile / 2)?;
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Finishes interrupted deletions while this node leads the catalog.
pub(super) fn finish_deletions(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(None, |cx, clean_at| {
        cx.sleep(cx.config().timeouts.reconcile * 2)?;
        let applied = cx.once(|shared| applied_catalog_op(shared))?;
        if applied == *clean_at || !cx.leads(cx.placement().catalog)? {
            return Ok(Next::Again);
        }
        let Some(all) = cx.attempt("read the catalog", topics::list_stale)? else { return Ok(Next::Again) };
        let deleting =
            cx.once(|_| all.iter().filter(|known| known.topic.is_going).cloned().collect::<Arc<[_]>>())?;
        cx.each(&deleting, |cx, topic| {
            cx.attempt("finish deleting a topic", |cx| topics::finish_deletion(cx, topic))
        })?;
        if deleting.is_empty() {
            *clean_at = applied;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Applies the catalog's configuration to the partitions of a group while this node leads it.
pub(super) fn reconcile_partitions(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    // A delayed command may open a partition with an old configuration, so check periodically too.
    cx.repeat((0, Duration::ZERO), |cx, (checked_version, due)| {
        cx.sleep(cx.config().timeouts.reconcile * 2)?;
        let (version, now) = cx.once(|shared| (shared.catalog.version(), shared.now()))?;
        if cx.leads(group)?
            && (version != *checked_version || now >= *due)
            && cx
                .attempt("apply a topic's configuration to a partition", |cx| reconcile(cx, group))?
                .is_some()
        {
            (*checked_version, *due) = (version, now + cx.config().timeouts.survey);
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Activates schema 2 in a group whenever this node leads it. Ends once the schema is active.
pub(super) fn activate_schema(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    cx.repeat((), |cx, ()| {
        cx.sleep(cx.config().timeouts.reconcile)?;
        let activate = |cx: &mut Context<'_>| topics::activate_schema(cx, group);
        let is_active = cx.leads(group)? && cx.attempt("activate schema 2", activate)? == Some(true);
        Ok(Next::again_if(!is_active))
    })
}

/// Reports the partitions of all local replicas periodically, for the metrics and the quotas.
pub(super) fn survey(cx: &mut Context<'_>) -> Step<()> {
    let groups = Arc::clone(&cx.placement().groups);
    cx.repeat((), |cx, ()| {
        cx.attempt("update the metrics of topics", |cx| {
            let surveys = cx.each(&groups, |cx, group| survey_group(cx, *group))?;
            cx.once(|shared| {
                shared.scheduler.report(Report::Survey(surveys.to_vec()));
                shared.survey = (shared.survey.0 + 1, surveys);
            })
        })?;
        cx.sleep(cx.config().timeouts.survey)?;
        Ok(Next::Again)
    })
}

fn reconcile(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let outdated = cx.scope(|cx| {
        let survey = survey_group(cx, group)?;
        cx.once(|shared| {
            let outdated = survey.partitions.iter().filter_map(|(name, view)| {
                let known = shared.catalog.get(topic_of(name));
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
            let (topic, revision) = (partition.topic.name.clone(), partition.topic.topic.config.revision);
            cx.report(Report::PartitionReconciled { topic, group, revision })
        })
    })?;
    if results.contains(&None) {
        return Err(Refused::Unavailable(format!("group {group} still has an outdated partition")).into());
    }
    Ok(())
}

fn survey_group(cx: &mut Context<'_>, group: GroupId) -> Step<GroupSurvey> {
    let ((_, next_alarm), partitions) = cx.collect((String::new(), None), |cx, (after, alarm), all| {
        let (_, view) =
            topics::read(cx, group, Freshness::Stale, EventsQuery::PartitionsAfter(after.clone()))?;
        let EventsView::Partitions { next_alarm, partitions } = &*view else {
            return Err(Refused::unexpected(&view).into());
        };
        *alarm = *next_alarm;
        let Some((last, _)) = partitions.last() else { return Ok(Next::Done) };
        after.clone_from(last);
        all.extend(partitions.iter().cloned());
        Ok(Next::Again)
    })?;
    Ok(GroupSurvey { group, next_alarm, partitions })
}

fn applied_catalog_op(shared: &Shared) -> Option<u64> {
    shared.status.group(shared.placement.catalog).map(|report| report.applied)
}
