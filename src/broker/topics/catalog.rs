//! Looks up and changes topics in the catalog, and keeps the broker's cache of it current.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, NODE_REPLICAS_MAX, Op};
use chronon_db::builtin::{BuiltinError, BuiltinQuery, BuiltinView};
use chronon_db::catalog::{
    CatalogCommand, CatalogError, CatalogQuery, ChangeAnswer, LayoutCommand, LayoutError, PARTITIONS_MAX,
    Topic, TopicChange, TopicEntry,
};
use chronon_db::events::{NAME_BYTES_MAX, TopicConfig};
use chronon_db::model::PartitionName;
use chronon_db::placement::PlacementError;

use super::schema::seek_newest_schema;
use crate::api::{Field, KnownTopic, Refused, error_text};
use crate::format::blamed_field;
use crate::scheduler::Failure;
use crate::shared::Shared;
use crate::task::{Context, Next, Step, refused};
use crate::units::{u64_of, usize_of};

/// Topics by name.
type Listing = Arc<Vec<Arc<KnownTopic>>>;

/// Returns a topic from the cache or the catalog, and creates it if the policy allows.
pub(crate) fn get(cx: &mut Context<'_>, name: &str) -> Step<Arc<KnownTopic>> {
    if let Some(known) = cx.once(|shared| shared.catalog.get(name).cloned())? {
        return Ok(known);
    }
    get_uncached(cx, name)
}

/// Like [`get`], for a call that must know every partition that exists when it begins.
pub(crate) fn get_uncached(cx: &mut Context<'_>, name: &str) -> Step<Arc<KnownTopic>> {
    check_name(name)?;
    if let Some(found) = find(cx, name)? {
        return Ok(found);
    }
    if !cx.config().policy.creates_topics {
        let why = format!("no such topic: {name}; create it with `chronon topic create`");
        return Err(Refused::NotFound(why).into());
    }
    create(cx, name, 0, cx.config().policy.config.clone())
}

/// Looks a topic up with a linearizable read.
pub(crate) fn find(cx: &mut Context<'_>, name: &str) -> Step<Option<Arc<KnownTopic>>> {
    Ok(find_entry(cx, name)?.filter(|known| !known.topic.is_going))
}

/// Like [`find`], but also returns a topic that is being deleted.
pub(crate) fn find_entry(cx: &mut Context<'_>, name: &str) -> Step<Option<Arc<KnownTopic>>> {
    let (op, found) = ask(cx, CatalogQuery::Topic(name.to_owned()), Freshness::Linearizable)?;
    cx.once(|shared| shared.catalog.note(op, name, found.first()))?;
    Ok(found.first().cloned())
}

/// Like [`find`], but a topic that does not exist is an error.
pub(crate) fn existing(cx: &mut Context<'_>, name: &str) -> Step<Arc<KnownTopic>> {
    Ok(find(cx, name)?.ok_or_else(|| Refused::no_topic(name))?)
}

/// Lists all topics of users with a linearizable read.
pub(crate) fn list(cx: &mut Context<'_>) -> Step<Listing> {
    cx.scope(|cx| {
        let all = list_as(cx, Freshness::Linearizable)?;
        Ok(Arc::new(all.iter().filter(|known| known.is_listed()).cloned().collect()))
    })
}

/// Lists the topics whose names go on after `prefix`, with a linearizable read.
pub(crate) fn list_with_prefix(cx: &mut Context<'_>, prefix: &str) -> Step<Listing> {
    let (_, found) = cx.collect(prefix.to_owned(), |cx, after, found| {
        let (_, page) = ask(cx, CatalogQuery::TopicsAfter(after.clone()), Freshness::Linearizable)?;
        let matching = page.iter().filter(|known| known.name.starts_with(prefix));
        found.extend(matching.filter(|known| !known.topic.is_going).cloned());
        let Some(last) = page.last().filter(|last| last.name.starts_with(prefix)) else {
            return Ok(Next::Done);
        };
        after.clone_from(&last.name);
        Ok(Next::Again)
    })?;
    Ok(found)
}

/// Lists the topics of the local replica, including those that are being deleted.
pub(crate) fn list_stale(cx: &mut Context<'_>) -> Step<Listing> {
    list_as(cx, Freshness::Stale)
}

/// Returns one existing topic, or all.
pub(crate) fn named_or_all(cx: &mut Context<'_>, name: Option<&str>) -> Step<Listing> {
    match name {
        Some(name) => Ok(Arc::new(vec![existing(cx, name)?])),
        None => list(cx),
    }
}

/// Creates a topic, or returns the existing one. With 0 `partitions`, it gets the default.
pub(crate) fn create(
    cx: &mut Context<'_>,
    name: &str,
    partitions: u32,
    config: TopicConfig,
) -> Step<Arc<KnownTopic>> {
    let partitions = check_new(cx, name, partitions)?;
    change(cx, name, &CatalogCommand::Create { name: name.to_owned(), partitions, config })
}

/// Checks the name and the partition count of a new topic. Returns the count, with the default for 0.
pub(crate) fn check_new(cx: &mut Context<'_>, name: &str, partitions: u32) -> Step<u32> {
    check_name(name)?;
    let partitions = if partitions == 0 { cx.placement().default_partitions() } else { partitions };
    check_partitions(cx, name, partitions).map(|()| partitions)
}

/// Checks that the groups can name and hold the partitions of a new topic.
pub(crate) fn check_partitions(cx: &mut Context<'_>, name: &str, count: u32) -> Step<()> {
    let formatted = cx.placement().groups.len();
    let last_partition = PartitionName { topic: String::new(), position: Some(PARTITIONS_MAX - 1) };
    let name_bytes_max = usize_of(NAME_BYTES_MAX) - last_partition.stored_bytes();
    let (groups, topics, held) = cx.once(|Shared { catalog, placed, .. }| {
        let others = || catalog.topics().filter(|known| known.name != name);
        let mut held = SortedMap::<GroupId, usize>::new();
        others().flat_map(|known| &known.routes).for_each(|(group, _)| *held.entry(*group).or_default() += 1);
        (
            placed.map.shared_groups().count().max(formatted),
            others().count(),
            held.into_values().max().unwrap_or(0),
        )
    })?;
    let wanted = usize_of(count).div_ceil(groups);
    // The catalog limits the topics, which suffices while each has one partition in a group.
    let is_full = held + wanted > GROUP_PARTITIONS_MAX.max(topics + 1);
    let (field, why) = if count > PARTITIONS_MAX {
        (Field::Partitions, format!("cannot create {count} partitions: a topic has at most {PARTITIONS_MAX}"))
    } else if let Some(reserved) = PartitionName::reserved_in(name) {
        (Field::Topic, format!("a topic's name must not contain {reserved:?}"))
    } else if usize_of(count) > formatted && name.len() > name_bytes_max {
        (
            Field::Topic,
            format!(
                "a topic with more than {formatted} partitions has a name of at most {name_bytes_max} bytes; use a shorter one"
            ),
        )
    } else if is_full {
        (
            Field::Partitions,
            format!(
                "cannot create {count} partitions: each of the {groups} groups of kind `events` holds at most \
             {GROUP_PARTITIONS_MAX}, and up to {held} are in use; ask for fewer, or delete a topic"
            ),
        )
    } else {
        return Ok(());
    };
    Err(Refused::invalid_field(field, why).into())
}

/// Executes a catalog command, and returns the topic as it is afterwards.
pub(crate) fn change(cx: &mut Context<'_>, name: &str, command: &CatalogCommand) -> Step<Arc<KnownTopic>> {
    let (op, answer) = submit(cx, &command.clone().into())?.map_err(|failure| refused(&failure))?;
    remember(cx, op, changed_entry(name, answer)?)
}

/// Like [`change`], for a command about splits, settings or dedicated groups.
pub(crate) fn change_layout(
    cx: &mut Context<'_>,
    name: &str,
    command: &LayoutCommand,
) -> Step<Arc<KnownTopic>> {
    let (op, answer) = submit(cx, &command.clone().into())?.map_err(|failure| refused(&failure))?;
    remember(cx, op, changed_entry(name, answer)?)
}

/// Returns true if the catalog's schema lacks the command, which came with schema 4.
pub(crate) fn is_malformed(failure: &Failure) -> bool {
    let Failure::Refused(error) = failure else { return false };
    matches!(codec::decode(error.as_slice()), Ok(BuiltinError::Catalog(CatalogError::Malformed)))
}

pub(super) fn submit(
    cx: &mut Context<'_>,
    change: &TopicChange,
) -> Step<Result<(Op, ChangeAnswer), Failure>> {
    seek_newest_schema(cx, cx.placement().catalog)?;
    cx.execute_in_catalog(|| change.body())
}

pub(super) fn changed_entry(name: &str, answer: ChangeAnswer) -> Result<TopicEntry, Refused> {
    match answer {
        ChangeAnswer::Changed(entry) => Ok(*entry),
        ChangeAnswer::Refused(error) => Err(layout_refusal(name, error)),
        other => Err(Refused::unexpected(&other)),
    }
}

pub(crate) fn catalog_refusal(error: CatalogError) -> Refused {
    let why = error_text::of_catalog(&error);
    Refused::blaming(blamed_field(&error.into()), why)
}

fn layout_refusal(name: &str, error: LayoutError) -> Refused {
    match error {
        LayoutError::Catalog(CatalogError::UnknownTopic(_)) => Refused::no_topic(name),
        LayoutError::Catalog(error) => catalog_refusal(error),
        LayoutError::Pending | LayoutError::OtherRevision => Refused::Unavailable(error.to_string()),
        LayoutError::Placement(PlacementError::NoRoom { groups, replicas, nodes })
            if nodes >= u64::from(replicas)
                && groups * u64::from(replicas) <= nodes * u64_of(NODE_REPLICAS_MAX) =>
        {
            Refused::invalid(format!(
                "cannot give each partition a group of its own: too few nodes are ready for {replicas} replicas, because a \
             node has just joined or has lost its disk, or a zone is full; see `chronon cluster status`, and try again"
            ))
        }
        other => Refused::invalid(other.to_string()),
    }
}

pub(super) fn remember(cx: &mut Context<'_>, op: Op, entry: TopicEntry) -> Step<Arc<KnownTopic>> {
    cx.once(|shared| {
        let known = shared.placement.resolve(entry);
        shared.catalog.note(op, &known.name, Some(&known));
        known
    })
}

pub(super) fn execute(cx: &mut Context<'_>, name: &str, command: &CatalogCommand) -> Step<Topic> {
    let (_, answer) = submit(cx, &command.clone().into())?.map_err(|failure| refused(&failure))?;
    Ok(changed_entry(name, answer)?.topic)
}

fn list_as(cx: &mut Context<'_>, freshness: Freshness) -> Step<Listing> {
    let ((first_op, _), all) = cx.collect((None, String::new()), |cx, (first_op, after), all| {
        let (op, page) = ask(cx, CatalogQuery::TopicsAfter(after.clone()), freshness)?;
        first_op.get_or_insert(op);
        let Some(last) = page.last() else { return Ok(Next::Done) };
        after.clone_from(&last.name);
        all.extend(page.iter().cloned());
        Ok(Next::Again)
    })?;
    cx.once(|shared| shared.catalog.note_listing(first_op.unwrap_or_default(), &all))?;
    Ok(all)
}

fn ask(cx: &mut Context<'_>, query: CatalogQuery, freshness: Freshness) -> Step<(Op, Listing)> {
    let placement = cx.placement().clone();
    let resolve = |entries: Vec<TopicEntry>| -> Listing {
        Arc::new(entries.into_iter().map(|entry| placement.resolve(entry)).collect())
    };
    let select =
        |view: BuiltinView| view.topic_entries().map(resolve).ok_or_else(|| Refused::unexpected(&view));
    cx.query((placement.catalog, freshness), || BuiltinQuery::topic_entries(&query), select)
}

fn check_name(name: &str) -> Result<(), Refused> {
    if name.is_empty() {
        return Err(Refused::invalid_field(Field::Topic, "topic is required".to_owned()));
    }
    if name.len() > usize_of(NAME_BYTES_MAX) {
        return Err(Refused::invalid_field(
            Field::Topic,
            format!("topic exceeds {NAME_BYTES_MAX} characters"),
        ));
    }
    Ok(())
}

/// The partitions that the state of one group can hold.
pub(crate) const GROUP_PARTITIONS_MAX: usize = 10_000;
