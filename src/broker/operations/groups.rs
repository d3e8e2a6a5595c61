//! Administers a consumer group across all partitions of its topic.
//!
//! Each call is one command per partition. The commands are idempotent, so a call that fails halfway
//! can be repeated.

use std::sync::Arc;

use chronon_db::catalog::{ENDPOINT_GROUP_PREFIX, Endpoint};
use chronon_db::events::{EventsCommand, EventsError, GroupOptions, GroupView, Start, answer, command};
use chronon_db::model::PartitionName;

use crate::api::{
    AlterGroup, CallId, CreateGroup, DeleteGroup, DeletedGroup, KnownTopic, Partition, PauseGroup, Refused,
    SeekGroup, Sought, WEBHOOK_ENDPOINT, WEBHOOK_TOPIC_PREFIX, error_text,
};
use crate::task::{Context, Step};
use crate::topics::Outage;
use crate::{consumer, topics};

pub(crate) fn create(cx: &mut Context<'_>, CreateGroup { topic, group, options }: &CreateGroup) -> Step<()> {
    // A child that the call finds only later counts as younger than the group, and begins at its first event.
    let topic = cx.scope(|cx| {
        let topic = topics::get_uncached(cx, topic)?;
        topics::finish_split(cx, &topic)
    })?;
    let options = consumer::agreed_options(cx, &topic, group, options)?;
    topics::across_splits(cx, &topic, |cx, partitions| make_or_extend(cx, partitions, group, &options))
}

pub(crate) fn alter(cx: &mut Context<'_>, AlterGroup { topic, group, change }: &AlterGroup) -> Step<()> {
    let known = topics::existing(cx, topic)?;
    check_no_endpoint(&known, group)?;
    let alter = |topic| EventsCommand::AlterGroup { topic, group: group.clone(), change: *change };
    change_everywhere(cx, &known, group, &alter)
}

pub(crate) fn pause(cx: &mut Context<'_>, PauseGroup { topic, group, pauses }: &PauseGroup) -> Step<()> {
    let known = topics::existing(cx, topic)?;
    let pause = |topic| EventsCommand::PauseGroup { topic, group: group.clone(), pauses: *pauses };
    change_everywhere(cx, &known, group, &pause)
}

/// A client retries a failed seek, and each retry would deliver the events of the healthy partitions again. During an
/// outage a seek therefore either moves nothing, or succeeds in part on request.
pub(crate) fn seek(cx: &mut Context<'_>, call: CallId, request: &SeekGroup) -> Step<Vec<Sought>> {
    let SeekGroup { topic, group, to, partition_id, coverage } = request;
    let known = topics::existing(cx, topic)?;
    let all = cx.placement().partitions(&known);
    let mut partitions = match *partition_id {
        Some(id) => topics::some_partitions(cx, &known, id)?,
        None => all.clone(),
    };
    let outage = Outage::among(cx, &all)?;
    if outage.is_empty() {
        everywhere(cx, &known, group)?;
    } else {
        let spared = outage.spared(&partitions);
        if spared.is_empty() {
            outage.refuse()?;
        }
        if spared.len() < partitions.len() {
            outage.require_consent(*coverage, SEEK_OFFER)?;
            outage.name_in_reply(cx, call)?;
        }
        partitions = spared;
        let views = views_in(cx, outage.spared(&all), group)?;
        let Some(first) = views.iter().find_map(|(_, view)| view.as_ref()) else {
            return Err(Refused::partitions_down(outage.partition_ids()).into());
        };
        let mut lacking = having(&views, false);
        lacking.retain(|partition| partitions.iter().any(|sought| sought.id == partition.id));
        make_or_extend(cx, &lacking, group, &first.options)?;
    }
    let answers =
        topics::commands(cx, &partitions, |topic| command::Seek { topic, group: group.clone(), to: *to })?;
    let sought = partitions.iter().zip(answers).map(|(partition, answer::Sought { seq, closed })| {
        Ok(Sought { partition_id: partition.shown_id, seq, closed })
    });
    sought.collect()
}

pub(crate) fn delete(
    cx: &mut Context<'_>,
    DeleteGroup { topic, group, force }: &DeleteGroup,
) -> Step<DeletedGroup> {
    let known = topics::existing(cx, topic)?;
    check_no_endpoint(&known, group)?;
    if topic.starts_with(WEBHOOK_TOPIC_PREFIX)
        && group.strip_prefix(ENDPOINT_GROUP_PREFIX) == Some(WEBHOOK_ENDPOINT)
    {
        let why = format!(
            "without consumer group {group}, the next webhook would post all retained ones again; delete the topic instead"
        );
        return Err(Refused::invalid(why).into());
    }
    let views = views(cx, &known, group)?;
    let members = views.iter().filter_map(|(_, view)| Some(view.as_ref()?.members)).max();
    let Some(members) = members else {
        // An interrupted creation may have left only the catalog's record.
        consumer::forget_options(cx, &known, group)?;
        return Err(unknown(topic, group).into());
    };
    if members > 0 && !force {
        // Check this before any partition deletes the group.
        let error = EventsError::HasMembers { group: group.clone(), members };
        return Err(Refused::invalid(error_text::of_events(&error)).into());
    }
    consumer::forget_options(cx, &known, group)?;
    let delete = |topic| command::DeleteGroup { topic, group: group.clone(), force: *force };
    let mut deleted = DeletedGroup::default();
    for result in topics::try_commands(cx, &having(&views, true), delete)? {
        match result {
            Ok(answer::GroupDeleted { closed, dead }) => {
                deleted.closed += closed;
                deleted.dead += dead;
            }
            // A concurrent call deleted it first.
            Err(Refused::NotFound(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    // The child of a concurrent split may have inherited the group.
    topics::across_splits(cx, &known, |cx, partitions| {
        let added = &partitions[partitions.partition_point(|of| of.position() < known.topic.partitions)..];
        let mut errors = topics::try_commands(cx, added, delete)?.into_iter().filter_map(Result::err);
        errors.find(|error| !matches!(error, Refused::NotFound(_))).map_or(Ok(()), |error| Err(error.into()))
    })?;
    Ok(deleted)
}

/// Executes a command in every partition. If some are down, the others still get it before the call fails.
fn change_everywhere(
    cx: &mut Context<'_>,
    topic: &Arc<KnownTopic>,
    group: &str,
    command: &dyn Fn(PartitionName) -> EventsCommand,
) -> Step<()> {
    let partitions = cx.placement().partitions(topic);
    let outage = Outage::among(cx, &partitions)?;
    if let Err(unavailable) = outage.refuse() {
        let mut errors = topics::try_commands(cx, &outage.spared(&partitions), command)?
            .into_iter()
            .filter_map(Result::err);
        return Err(errors
            .find(|error| !matches!(error, Refused::NotFound(_)))
            .unwrap_or(unavailable)
            .into());
    }
    everywhere(cx, topic, group)?;
    topics::across_splits(cx, topic, |cx, partitions| topics::commands(cx, partitions, command).map(drop))
}

/// Creates a group in some partitions. Where it exists, it must have these options.
pub(crate) fn make(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    group: &str,
    options: &GroupOptions,
) -> Step<()> {
    let make = |topic| command::MakeGroup { topic, group: group.to_owned(), options: options.clone() };
    topics::commands(cx, partitions, make).map(drop)
}

/// Like [`make`], for a group that a consumer may have created during a split.
///
/// It keeps the rule of `consumer::joining`: a group at `latest` is made in the children first, so a child
/// that lacks the group of an original partition is younger than the group, and begins at its first event.
fn make_or_extend(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    group: &str,
    options: &GroupOptions,
) -> Step<()> {
    let (children, originals): (Vec<_>, Vec<_>) =
        partitions.iter().cloned().partition(|partition| partition.parent_id().is_some());
    // The call that sets an endpoint follows the splits itself, and its members join in any order.
    if options.start != Start::Latest || children.is_empty() || group.starts_with(ENDPOINT_GROUP_PREFIX) {
        return make(cx, partitions, group, options);
    }
    let holders = having(&views(cx, &children[0].topic, group)?, true);
    let is_in_original = holders.iter().any(|partition| partition.parent_id().is_none());
    let start = if is_in_original { Start::Earliest } else { Start::Latest };
    make(cx, &children, group, &GroupOptions { start, ..options.clone() })?;
    make(cx, &originals, group, options)
}

/// Refuses a new endpoint if an earlier one of its name has left a group with another ordering mode. The
/// endpoint would post in that group's mode.
pub(crate) fn check_left_over(cx: &mut Context<'_>, topic: &str, endpoint: &Endpoint) -> Step<()> {
    let known = topics::existing(cx, topic)?;
    let group = endpoint.group();
    let mode = endpoint.group_options().mode;
    let views = views(cx, &known, &group)?;
    if views.iter().filter_map(|(_, view)| view.as_ref()).all(|view| view.options.mode == mode) {
        return Ok(());
    }
    Err(Refused::invalid(format!(
        "consumer group {group} is left from an earlier endpoint with another ordering mode; delete the group \
         first, or choose another name"
    ))
    .into())
}

/// Returns the partitions that have the group, or those that lack it.
fn having(views: &Views, has_group: bool) -> Vec<Partition> {
    let chosen = views.iter().filter(|(_, view)| view.is_some() == has_group);
    chosen.map(|(partition, _)| partition.clone()).collect()
}

/// Returns a topic's partitions after creating the group in those that lack it, so that a call
/// applies to all of them.
pub(crate) fn everywhere(cx: &mut Context<'_>, topic: &Arc<KnownTopic>, group: &str) -> Step<Vec<Partition>> {
    let views = views(cx, topic, group)?;
    let first =
        views.iter().find_map(|(_, view)| view.as_ref()).ok_or_else(|| unknown(&topic.name, group))?;
    make_or_extend(cx, &having(&views, false), group, &first.options)?;
    Ok(cx.placement().partitions(topic))
}

/// A topic's partitions, each with the group's state if it has the group.
type Views = Arc<Vec<(Partition, Option<GroupView>)>>;

pub(crate) fn views(cx: &mut Context<'_>, topic: &Arc<KnownTopic>, group: &str) -> Step<Views> {
    cx.scope(|cx| {
        let partitions = cx.placement().partitions(topic);
        Outage::among(cx, &partitions)?.refuse()?;
        views_in(cx, partitions, group)
    })
}

fn views_in(cx: &mut Context<'_>, partitions: Vec<Partition>, group: &str) -> Step<Views> {
    let states = topics::partition_views(cx, &partitions)?.into_iter();
    let groups = states.map(|state| state?.groups.into_iter().find(|known| known.name == group));
    Ok(Arc::new(partitions.into_iter().zip(groups).collect()))
}

/// Rejects changes to an endpoint's consumer group, whose settings come from the endpoint.
fn check_no_endpoint(topic: &KnownTopic, group: &str) -> Result<(), Refused> {
    match topic.topic.endpoints.iter().find(|endpoint| endpoint.group() == group) {
        Some(endpoint) => Err(Refused::invalid(format!(
            "consumer group {group} belongs to the topic's endpoint {}; change or remove the endpoint instead",
            endpoint.name
        ))),
        None => Ok(()),
    }
}

fn unknown(topic: &str, group: &str) -> Refused {
    Refused::NotFound(format!("topic {topic} has no consumer group {group}"))
}

const SEEK_OFFER: &str = "nothing has moved; to move the other partitions, pass --partial, or send the header \
    `chronon-allow-partial: true`";
