//! Validates the request of a subscription, and finds the partitions that it joins.

use chronon_core::collections::sorted::SortedSet;
use chronon_db::events::{CREDITS_MAX, MemberId, Start, WORKER_BYTES_MAX};

use super::joining::{Join, Lookup, member_id, whole_topic_joins};
use super::{founding, topic_set};
use crate::api::{Field, GroupRequest, Refused, Subscribe, SubscribeTopics};
use crate::report::Report;
use crate::task::{Catch, Context, Next, Step};
use crate::topics;
use crate::units::usize_of;

/// Validates a request, and returns its member in each partition.
pub(super) fn resolve(cx: &mut Context<'_>, request: &Subscribe) -> Step<Vec<Join>> {
    let Subscribe { topic, group, .. } = request;
    check(request)?;
    let mut topic = topics::get(cx, topic)?;
    if topics::some_partitions(cx, &topic, request.partition_id).is_err() {
        // The partition may be newer than the cache.
        topic = topics::existing(cx, &topic.name)?;
    }
    let partitions = topics::some_partitions(cx, &topic, request.partition_id)?;
    let member = member_id(cx, &request.subscription_id)?;
    if topics::means_all(cx.config(), request.partition_id) {
        return whole_topic_joins(cx, &topic, (group, &request.options), member, Lookup::First);
    }
    let holder = founding::agree(cx, &topic, group, &request.options, partitions.first())?;
    let options = founding::resolve(&request.options, holder.as_ref());
    Ok(partitions
        .into_iter()
        .map(|partition| Join::new(partition, group.clone(), member, options.clone()))
        .collect())
}

/// Waits until the broker knows topics that match a pattern and are not `joined`. Returns the member
/// in each of their partitions.
pub(super) fn await_matches(
    cx: &mut Context<'_>,
    request: &SubscribeTopics,
    member: MemberId,
    joined: &SortedSet<u32>,
) -> Step<Vec<Join>> {
    // All events of a new topic are later than the subscription, also those from before the join.
    let start =
        request.options.start.map(|start| if start == Start::Latest { Start::Earliest } else { start });
    let options = GroupRequest { start, ..request.options.clone() };
    let (_, joins) = cx.collect(None, |cx, searched, joins| {
        cx.sleep(cx.config().timeouts.reconcile / 2)?;
        let (version, found) = cx.once(|shared| {
            let version = Some(shared.catalog.version());
            let all = (version != *searched).then(|| shared.catalog.topics()).into_iter().flatten();
            let new = all.filter(|known| {
                known.is_listed()
                    && !joined.contains(&known.topic.number)
                    && topic_set::matches_pattern(&request.topics, &known.name)
            });
            (version, new.cloned().collect::<Vec<_>>())
        })?;
        match topic_set::joins(cx, &found, (&request.group, &options), member, Lookup::First).catch()? {
            Ok(found) => {
                joins.extend(found);
                *searched = version;
            }
            Err(error @ Refused::Invalid(_)) => return Err(error.into()),
            Err(error) => {
                cx.report(Report::Retrying { action: "join a topic that matches a subscription", error })?
            }
        }
        Ok(Next::again_if(joins.is_empty()))
    })?;
    Ok(joins.to_vec())
}

pub(super) fn check(request: &Subscribe) -> Result<(), Refused> {
    if request.group.is_empty() {
        return Err(Refused::invalid_field(Field::Group, "consumer_group is required".to_owned()));
    }
    if request.worker.len() > WORKER_BYTES_MAX {
        let why = format!("worker has {} bytes; the limit is {WORKER_BYTES_MAX}", request.worker.len());
        return Err(Refused::invalid_field(Field::Worker, why));
    }
    check_credits(request.credits).map(drop)
}

pub(super) fn check_credits(credits: u32) -> Result<usize, Refused> {
    if !(1..=CREDITS_MAX).contains(&credits) {
        return Err(Refused::invalid_field(
            Field::Credits,
            format!("the credits are {credits}: they must be 1 to {CREDITS_MAX}"),
        ));
    }
    Ok(usize_of(credits))
}
