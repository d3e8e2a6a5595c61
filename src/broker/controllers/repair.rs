//! The repair controller. It makes an events group agree with the catalog again, after a rebuild has lost the end of
//! either log. A cluster without a rebuild never has such a difference.
//!
//! | Difference | Lost | Repair |
//! |---|---|---|
//! | Staged work of a transaction that the coordinator lacks | Its begin, or its resolution | Abort it |
//! | A partition of a topic that the catalog lacks | The creation, or the partition's deletion | Delete it |
//! | A fence of a split that the catalog lacks | The split | Split again |
//! | A split without its fence or its inherited consumer groups | That step | Take it again |
//! | A gap before the first event of every new partition | Perhaps its opening | Name the highest topic id so far |
//!
//! A change in progress looks the same for a moment. So the controller reads the group, then the catalog, and then the
//! group again, and acts only on a difference that no order of these reads explains.

use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::catalog::{LayoutCommand, Split};
use chronon_db::events::{KeyHalf, PartitionFacts, answer, command, query};
use chronon_db::model::PartitionName;

use crate::api::{KnownTopic, Partition};
use crate::coordination;
use crate::report::{Repair, Report};
use crate::shared::{Placement, Shared};
use crate::task::{Context, Next, Step};
use crate::topics;

/// A consensus group's partitions by name, and its unresolved transactions.
#[derive(Debug, Default)]
struct Contents {
    group: GroupId,
    partitions: SortedMap<PartitionName, PartitionFacts>,
    transactions: Vec<u64>,
    unbounded_rebuild: Option<u64>,
}

/// Repairs a group while this node leads it.
pub(super) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    cx.repeat((None, Arc::<Vec<u64>>::default()), |cx, (clean_at, earlier_transactions)| {
        cx.sleep(cx.config().timeouts.survey)?;
        if !cx.leads(group)? {
            return Ok(Next::Again);
        }
        let round = cx.attempt("compare a consensus group with the catalog", |cx| {
            let state = Some((cx.once(|shared| shared.catalog.version())?, topics::applied_op(cx, group)?));
            if state == *clean_at {
                return Ok((state, Arc::default()));
            }
            let contents = read(cx, group, Freshness::Stale)?;
            bound_lost_topics(cx, &contents)?;
            abort_orphans(cx, &contents, earlier_transactions)?;
            let suspects = cx.once(|shared| Arc::new(contents.suspect_topics(shared)))?;
            repair_topics(cx, &contents, &suspects)?;
            let is_clean = contents.transactions.is_empty() && suspects.is_empty();
            Ok((state.filter(|_| is_clean), Arc::new(contents.transactions.clone())))
        })?;
        if let Some(round) = round {
            (*clean_at, *earlier_transactions) = round;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

fn read(cx: &mut Context<'_>, group: GroupId, freshness: Freshness) -> Step<Arc<Contents>> {
    cx.scope(|cx| {
        let (_, pages) = cx.collect(PartitionName::default(), |cx, after, pages| {
            let page = topics::ask_group(cx, group, freshness, query::InventoryAfter(after.clone()))?;
            pages.push(Arc::clone(&page));
            let Some(last) = page.partitions.last() else { return Ok(Next::Done) };
            after.clone_from(&last.name);
            Ok(Next::Again)
        })?;
        let partitions = pages.iter().flat_map(|page| &page.partitions);
        Ok(Arc::new(Contents {
            group,
            partitions: partitions.map(|facts| (facts.name.clone(), facts.clone())).collect(),
            transactions: pages[0].transactions.clone(),
            unbounded_rebuild: pages[0].unbounded_rebuild,
        }))
    })
}

/// The catalog is read after the rebuild, so it has each topic that a lost entry has opened and that still exists.
fn bound_lost_topics(cx: &mut Context<'_>, contents: &Contents) -> Step<()> {
    let Some(first_seq) = contents.unbounded_rebuild else { return Ok(()) };
    let topic_id_max = topics::list(cx)?.iter().map(|known| known.topic.number).max().unwrap_or(0);
    topics::group_command(cx, contents.group, &command::BoundLostTopics { first_seq, topic_id_max })
}

/// Most transactions end within a round, so only those of the earlier round cost a read of the coordinator.
fn abort_orphans(cx: &mut Context<'_>, contents: &Contents, earlier: &[u64]) -> Step<()> {
    let group = contents.group;
    let mut orphans = contents.transactions.clone();
    orphans.retain(|number| earlier.binary_search(number).is_ok());
    if orphans.is_empty() {
        return Ok(());
    }
    let unfinished = coordination::unfinished_among(cx, &orphans)?;
    orphans.retain(|number| unfinished.binary_search(number).is_err());
    if orphans.is_empty() {
        return Ok(());
    }
    // The coordinator completes a transaction only after its groups have resolved it.
    let later = read(cx, group, Freshness::Linearizable)?;
    orphans.retain(|number| later.transactions.binary_search(number).is_ok());
    if orphans.is_empty() {
        return Ok(());
    }
    coordination::abort_in(cx, group, &orphans)?;
    cx.report(Report::Repaired { group, repair: Repair::TransactionsAborted(orphans.len()) })
}

fn repair_topics(cx: &mut Context<'_>, before: &Contents, names: &[String]) -> Step<()> {
    if names.is_empty() {
        return Ok(());
    }
    let found = cx.each(names, |cx, name| Ok((name.clone(), topics::find_entry(cx, name)?)))?;
    let after = read(cx, before.group, Freshness::Linearizable)?;
    cx.each(&found, |cx, (name, known)| {
        cx.attempt("repair a topic after a rebuild", |cx| {
            delete_orphans(cx, (before, &after), name, known.as_deref())?;
            match known {
                Some(known) if !known.topic.is_going => repair_splits(cx, (before, &after), known),
                _ => Ok(()),
            }
        })
    })?;
    Ok(())
}

/// A topic leaves the catalog only after its partitions are deleted, and enters it before they are opened.
fn delete_orphans(
    cx: &mut Context<'_>,
    (before, after): (&Contents, &Contents),
    topic: &str,
    known: Option<&KnownTopic>,
) -> Step<()> {
    let is_orphan = |facts: &&PartitionFacts| {
        known.is_none_or(|known| known.topic.number != facts.topic_id)
            && after.partitions.get(&facts.name).is_some_and(|later| later.topic_id == facts.topic_id)
    };
    let orphans = Vec::from_iter(before.partitions_of(topic).filter(is_orphan));
    cx.each(&orphans, |cx, facts| {
        let close = command::Close { topic: facts.name.clone(), id: facts.topic_id };
        let answer::Closed { scheduled, ready, dead } = topics::group_command(cx, before.group, &close)?;
        let repair = Repair::PartitionDeleted { topic: topic.to_owned(), scheduled, ready, dead };
        cx.report(Report::Repaired { group: before.group, repair })
    })?;
    Ok(())
}

/// A split enters the catalog before its fence is set, and is in force only after all of its steps.
fn repair_splits(
    cx: &mut Context<'_>,
    (before, after): (&Contents, &Contents),
    known: &Arc<KnownTopic>,
) -> Step<()> {
    let report = Report::Repaired { group: before.group, repair: Repair::SplitRepeated(known.name.clone()) };
    let incomplete = after.incomplete_splits(cx.placement(), known);
    if !incomplete.is_empty() {
        // A deletion of the topic since it was read would explain the difference.
        topics::current(cx, known)?;
        cx.each(&incomplete, |cx, split| topics::take_split_steps(cx, known, std::slice::from_ref(split)))?;
        return cx.report(report);
    }
    let Some((parent, half)) = before.unknown_fence(cx.placement(), known) else { return Ok(()) };
    let begin = LayoutCommand::BeginSplit {
        name: known.name.clone(),
        number: known.topic.number,
        from: known.topic.partitions,
        parents: vec![parent],
        moves_keys: half.moves_keys,
    };
    let splitting = topics::change_layout(cx, &known.name, &begin)?;
    topics::finish_split(cx, &splitting)?;
    cx.report(report)
}

impl Contents {
    /// Returns the topics that differ from the broker's cache of the catalog, which may lag.
    fn suspect_topics(&self, shared: &Shared) -> Vec<String> {
        let mut names = SortedSet::new();
        for facts in self.partitions.values() {
            let name = &facts.name.topic;
            if shared.catalog.get(name).is_none_or(|known| known.topic.number != facts.topic_id) {
                names.insert(name.to_owned());
            }
        }
        for known in shared.catalog.topics() {
            if !self.incomplete_splits(&shared.placement, known).is_empty()
                || self.unknown_fence(&shared.placement, known).is_some()
            {
                names.insert(known.name.clone());
            }
        }
        names.into_iter().collect()
    }

    fn partitions_of<'a>(&'a self, topic: &'a str) -> impl Iterator<Item = &'a PartitionFacts> {
        let later = self.partitions.range(PartitionName::from(topic)..).map(|(_, facts)| facts);
        later.take_while(move |facts| facts.name.topic == topic)
    }

    /// Returns the splits in force of which this group lacks a step.
    fn incomplete_splits(&self, placement: &Placement, known: &Arc<KnownTopic>) -> Vec<Split> {
        let lacks = |position, has_step: &dyn Fn(&PartitionFacts) -> bool| {
            let partition = placement.nth(known, position);
            partition.group == self.group && !self.facts_of(&partition).is_some_and(has_step)
        };
        let is_incomplete = |split: &&Split| {
            lacks(split.parent, &|facts| facts.fence.contains(&split.half))
                || lacks(split.child, &|facts| facts.has_inherited)
        };
        known.layout.splits.iter().filter(is_incomplete).copied().collect()
    }

    /// Returns the position of a partition, and the keys of its next split, if it has handed those over already.
    fn unknown_fence(&self, placement: &Placement, known: &Arc<KnownTopic>) -> Option<(u32, KeyHalf)> {
        if !known.layout.pending.is_empty() {
            return None;
        }
        let mut fenced = self.partitions_of(&known.name).filter(|facts| !facts.fence.is_empty());
        fenced.find_map(|facts| {
            let partition = placement.partition_in(known, self.group, &facts.name)?;
            let next_bit = known.layout.depth(partition.position());
            let half = self.facts_of(&partition)?.fence.iter().find(|half| half.bit == next_bit)?;
            Some((partition.position(), *half))
        })
    }

    fn facts_of(&self, partition: &Partition) -> Option<&PartitionFacts> {
        let facts = self.partitions.get(&partition.name());
        facts.filter(|facts| facts.topic_id == partition.topic.topic.number)
    }
}
