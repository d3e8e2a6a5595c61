//! Gives a consumer group the same options in all partitions of its topic.
//!
//! Each partition creates the group by itself, so a call that ends early leaves it in only some. A later call copies
//! the options from one of those. Calls that find the group nowhere let the catalog decide, because the partitions
//! that have it may be down.

use std::sync::Arc;

use chronon_db::catalog::{ChangeAnswer, TopicChange};
use chronon_db::events::{GroupOptions, PartitionView, command, query};

use crate::api::{GroupRequest, KnownTopic, Partition, Refused};
use crate::task::{Catch, Context, Step, refused};
use crate::topics;

/// A partition that has a consumer group, and the group's options there.
#[derive(Clone)]
pub(super) struct Holder {
    pub partition: Partition,
    pub options: GroupOptions,
}

#[derive(Clone)]
enum Search {
    Found(Holder),
    /// No partition that answered has the group. A new one begins in this partition.
    Absent {
        founder: Partition,
        has_all_answers: bool,
    },
}

/// Returns the options with which a call creates a group in the partitions that lack it.
///
/// # Errors
/// [`Refused::Invalid`] if the group exists with other options than the request's. No partition has then changed.
pub(crate) fn agreed_options(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    group: &str,
    wanted: &GroupRequest,
) -> Step<GroupOptions> {
    Ok(resolve(wanted, agree(cx, topic, group, wanted, None)?.as_ref()))
}

pub(super) fn resolve(wanted: &GroupRequest, holder: Option<&Holder>) -> GroupOptions {
    wanted.resolve(holder.map(|holder| &holder.options))
}

/// Like [`agreed_options`], but returns the partition that decides. Returns `None` if the group could not be
/// created; the caller's own command then gets the reason. A consumer of `only` one partition creates it there.
pub(super) fn agree(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    group: &str,
    wanted: &GroupRequest,
    only: Option<&Partition>,
) -> Step<Option<Holder>> {
    let holder = match search(cx, topic, group)? {
        Search::Found(holder) => Some(holder),
        Search::Absent { founder, has_all_answers } => {
            let options = propose(cx, topic, group, wanted.resolve(None), has_all_answers)?;
            let founder = Holder { partition: only.cloned().unwrap_or(founder), options };
            match make(cx, &founder, group).catch()? {
                Ok(()) => Some(founder),
                Err(Refused::Invalid(_)) => {
                    let winner = find(cx, topic, group)?;
                    if winner.is_none() {
                        // Options that no partition takes must not bind the next call.
                        forget(cx, topic, group)?;
                    }
                    winner
                }
                Err(_) if is_same(&resolve(wanted, Some(&founder)), &founder.options) => Some(founder),
                Err(error) => return Err(error.into()),
            }
        }
    };
    let Some(holder) = holder else { return Ok(None) };
    let asked = Holder { partition: holder.partition.clone(), options: resolve(wanted, Some(&holder)) };
    if !is_same(&asked.options, &holder.options) {
        // The partition words the refusal. It accepts if the group has just been altered to match.
        make(cx, &asked, group)?;
    }
    Ok(Some(asked))
}

/// Returns a partition that has the group.
pub(super) fn find(cx: &mut Context<'_>, topic: &Arc<KnownTopic>, group: &str) -> Step<Option<Holder>> {
    Ok(match search(cx, topic, group)? {
        Search::Found(holder) => Some(holder),
        Search::Absent { .. } => None,
    })
}

/// Returns true if the options are equal, apart from the start.
pub(super) fn is_same(wanted: &GroupOptions, existing: &GroupOptions) -> bool {
    GroupOptions { start: existing.start, ..wanted.clone() } == *existing
}

/// Lets a later group of this name have other options.
pub(crate) fn forget(cx: &mut Context<'_>, topic: &KnownTopic, group: &str) -> Step<()> {
    if topic.topic.partitions == 1 {
        return Ok(());
    }
    let change = TopicChange::forget_group(topic.topic.number, group.to_owned());
    match cx.execute_in_catalog::<ChangeAnswer>(|| change.body())? {
        // Before schema 4, the catalog has nothing to forget.
        Err(failure) if !topics::is_malformed(&failure) => Err(refused(&failure).into()),
        _ => Ok(()),
    }
}

/// Returns the options with which a group begins that no answering partition has. The start is always the caller's.
fn propose(
    cx: &mut Context<'_>,
    topic: &KnownTopic,
    group: &str,
    options: GroupOptions,
    has_all_answers: bool,
) -> Step<GroupOptions> {
    if topic.topic.partitions == 1 {
        return Ok(options);
    }
    if !has_all_answers {
        topics::require_newest_schema(cx, cx.placement().catalog)?;
    }
    let change =
        TopicChange::found_group(topic.name.clone(), topic.topic.number, group.to_owned(), options.clone());
    match cx.execute_in_catalog(|| change.body())? {
        Ok((_, ChangeAnswer::GroupFounded(first))) => Ok(GroupOptions { start: options.start, ..first }),
        Ok((_, other)) => Err(Refused::unexpected(&other).into()),
        // Before schema 4, racing calls meet in the founder.
        Err(failure) if topics::is_malformed(&failure) => Ok(options),
        Err(failure) => {
            // The cache may hold an earlier topic of this name.
            topics::current(cx, topic)?;
            Err(refused(&failure).into())
        }
    }
}

pub(super) fn make(cx: &mut Context<'_>, Holder { partition, options }: &Holder, group: &str) -> Step<()> {
    let topic = partition.name();
    let command = command::MakeGroup { topic, group: group.to_owned(), options: options.clone() };
    topics::command(cx, partition, &command)
}

fn search(cx: &mut Context<'_>, topic: &Arc<KnownTopic>, group: &str) -> Step<Search> {
    let partitions = cx.placement().partitions(topic);
    let holder = |partition: &Partition, view: &Option<PartitionView>| {
        let existing = view.as_ref()?.groups.iter().find(|existing| existing.name == group)?;
        Some(Holder { partition: partition.clone(), options: existing.options.clone() })
    };
    let mut answered = Vec::new();
    let mut silent = Vec::new();
    // Most groups are in every partition, so the first usually answers.
    for some in [&partitions[..1], &partitions[1..]] {
        let views = topics::ask_promptly(cx, some, |partition| query::Partition { topic: partition.name() })?;
        for (partition, view) in some.iter().zip(views.iter()) {
            match view.as_ref().map(|view| holder(partition, view)) {
                Ok(Some(holder)) => return Ok(Search::Found(holder)),
                Ok(None) => answered.push(partition),
                Err(_) => silent.push(partition.clone()),
            }
        }
    }
    // The catalog knows of a group that only silent partitions have, unless it began before the topic's first split.
    if answered.is_empty() || !topic.layout.splits.is_empty() {
        let views = topics::partition_views(cx, &silent)?;
        let found = silent.iter().zip(views.iter()).find_map(|(partition, view)| holder(partition, view));
        if let Some(holder) = found {
            return Ok(Search::Found(holder));
        }
        answered = partitions.iter().collect();
    }
    // A group at `latest` has to begin in the children: see `joining::whole_topic_joins`.
    let child = answered.iter().find(|partition| partition.parent_id().is_some());
    let founder = (*child.unwrap_or(&answered[0])).clone();
    Ok(Search::Absent { founder, has_all_answers: answered.len() == partitions.len() })
}
