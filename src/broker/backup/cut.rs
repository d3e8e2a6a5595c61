//! Takes the *cut* that a backup reads: the states of the catalog and of
//! the topics' consensus groups, frozen at one instant. [`FreezeRequest`] explains how that instant is found.
//!
//! The catalog is paused first, so no further transaction is decided. The groups then apply the decisions that
//! they still lack, before they are paused too. Each transaction is thus in all frozen states or in none.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::codec;
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::kernel::{FREEZES_MAX, FreezeAnswer, FreezeId, FreezeRequest};
use chronon_core::types::{GroupId, NodeId, Op, Timestamp};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::catalog::CatalogQuery;
use chronon_db::coordinator::{CoordinatorAnswer, CoordinatorQuery};
use chronon_db::events::{RecurringView, StagedAckRow, StagedPage, query};
use chronon_db::model::PartitionName;

use crate::api::{
    Backup, CallId, Coverage, INTENT_TOPIC_PREFIX, KnownTopic, LeftOutPartitions, Partition, Refused,
};
use crate::schedules::{self, ScheduleRecord};
use crate::shared::{Placement, Shared};
use crate::task::{Catch, Context, Next, Step, encoded};
use crate::topics::{Outage, TypedQuery};
use crate::units::{millis, nanos};
use crate::{coordination, topics};

/// The frozen states of some groups.
pub(super) struct Cut {
    id: FreezeId,
    /// The node that has each state.
    nodes: SortedMap<GroupId, NodeId>,
    /// The consensus time of each group whose clocks agreed.
    times: SortedMap<GroupId, Timestamp>,
    /// The groups that a partial backup leaves out.
    pub outage: Outage,
}

pub(super) type Topics = Arc<Vec<Arc<KnownTopic>>>;

/// Returns the cut for a backup, and its topics in that cut.
pub(super) fn choose(cx: &mut Context<'_>, call: CallId, request: &Backup) -> Step<(Arc<Cut>, Topics)> {
    let names = &request.topics;
    let (_, chosen) = cx.repeat((0, None), |cx, (attempts, chosen)| {
        let current = if names.is_empty() {
            topics::list(cx)?
        } else {
            cx.each(names, |cx, name| topics::existing(cx, name))?
        };
        let outage = outage_of(cx, &current)?;
        outage.require_consent(request.coverage, BACKUP_OFFER)?;
        let groups: Arc<[GroupId]> =
            cx.once(|shared| groups_of(shared, &current, &outage).into_iter().collect())?;
        let pause = PAUSES[*attempts];
        *attempts += 1;
        // A group that has lost its quorum unnoticed fails here, before any other group is paused.
        let located = locate(cx, &groups).catch()?;
        if located.is_err() && *attempts < PAUSES.len() && outage_of(cx, &current)?.exceeds(&outage) {
            return Ok(Next::Again);
        }
        let primaries = located?;
        let cut = take(cx, call, &primaries, pause, outage);
        let cut = cut.and_then(|cut| without_edits(cx, cut, request.coverage));
        match cut.and_then(|cut| with_topics(cx, cut, names)).catch()? {
            Ok(taken) => *chosen = Some(taken),
            Err(Refused::Unavailable(_)) if *attempts < PAUSES.len() => {
                cx.once(|shared| shared.router.release_frozen(&mut shared.scheduler, call))?;
                // The commands that have waited get at least as much time as the attempt has cost them.
                cx.sleep(pause)?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(Next::again_if(chosen.is_none()))
    })?;
    Ok(chosen.expect("the loop ends only with a choice"))
}

impl Cut {
    /// Returns false for a partition that a partial backup leaves out.
    pub(super) fn covers(&self, partition: &Partition) -> bool {
        self.outage.spares(partition)
    }

    /// Returns the partitions of a topic that the backup reads.
    pub(super) fn partitions(&self, placement: &Placement, known: &Arc<KnownTopic>) -> Vec<Partition> {
        let mut partitions = placement.partitions(known);
        partitions.retain(|partition| self.covers(partition));
        partitions
    }

    pub(super) fn left_out(&self, placement: &Placement, topics: &Topics) -> LeftOutPartitions {
        let rows = topics.iter().map(|known| {
            let down = placement.partitions(known).into_iter().filter(|partition| !self.covers(partition));
            (known.name.clone(), Vec::from_iter(down.map(|partition| partition.shown_id)))
        });
        LeftOutPartitions { topics: rows.filter(|(_, ids)| !ids.is_empty()).collect() }
    }

    /// Queries a partition. Also returns the op that the answer reflects.
    pub(super) fn ask<Q: TypedQuery>(
        &self,
        cx: &mut Context<'_>,
        partition: &Partition,
        query: Q,
    ) -> Step<(Op, Option<Arc<Q::Answer>>)> {
        let query = BuiltinQuery::events(query);
        let request = |group: &GroupId| self.request(*group, &query);
        let select = |op, answer| Ok((op, topics::answer_in::<Q>(view_in(answer)?)?.map(Arc::new)));
        Ok(cx.ask_frozen_each(&[partition.group], request, select)?[0].clone())
    }

    /// Queries many partitions at once.
    pub(super) fn ask_all<Q: TypedQuery>(
        &self,
        cx: &mut Context<'_>,
        partitions: &[Partition],
        query: impl Fn(PartitionName) -> Q,
    ) -> Step<Arc<Vec<Option<Q::Answer>>>> {
        cx.ask_frozen_each(
            partitions,
            |partition| self.request(partition.group, &BuiltinQuery::events(query(partition.name()))),
            |_, answer| topics::answer_in::<Q>(view_in(answer)?),
        )
    }

    /// Lists the schedules of a partition.
    pub(super) fn schedule_rows(
        &self,
        cx: &mut Context<'_>,
        partition: &Partition,
    ) -> Step<Arc<Vec<RecurringView>>> {
        schedules::all_schedules(cx, &partition.name(), &|cx, query| Ok(self.ask(cx, partition, query)?.1))
    }

    /// Returns the records that define a topic's schedules.
    pub(super) fn schedules(
        &self,
        cx: &mut Context<'_>,
        known: &Arc<KnownTopic>,
    ) -> Step<Arc<Vec<ScheduleRecord>>> {
        cx.scope(|cx| {
            let partitions = self.partitions(cx.placement(), known);
            let records = cx.each(&partitions, |cx, partition| {
                let rows = self.schedule_rows(cx, partition)?;
                cx.each(&rows, |cx, row| ScheduleRecord::of(cx, partition, row))
            })?;
            let records: Vec<&ScheduleRecord> = records.iter().flat_map(|records| records.iter()).collect();
            let home_of = |name: &str| cx.placement().partition_of(known, name);
            let mut defining = schedules::defining_records(&records, |name| home_of(name).position());
            // A schedule goes on running in the partition of its key while its home is down.
            let homeless = records
                .into_iter()
                .filter(|record| record.is_running() && !self.covers(&home_of(&record.view.name)));
            defining.extend(homeless.cloned());
            Ok(Arc::new(defining))
        })
    }

    /// Returns the time of a partition's log. A frozen state has none if the clocks disagreed.
    pub(super) fn time_ms(&self, partition: &Partition) -> Option<i64> {
        self.times.get(&partition.group).copied().map(millis)
    }

    pub(super) fn ask_coordinator(
        &self,
        cx: &mut Context<'_>,
        query: &CoordinatorQuery,
    ) -> Step<CoordinatorAnswer> {
        let catalog = cx.placement().catalog;
        let (_, view) = self.read(cx, catalog, &BuiltinQuery::coordinator(query))?;
        Ok(view.coordinator().and_then(Result::ok).ok_or_else(|| Refused::unexpected(&view))?)
    }

    /// Reads a page of the deliveries that a transaction acknowledges in a group.
    pub(super) fn staged_acks(
        &self,
        cx: &mut Context<'_>,
        group: GroupId,
        transaction: u64,
        after: Option<(u32, u32, u64)>,
    ) -> Step<Arc<Vec<StagedAckRow>>> {
        if !self.nodes.contains_key(&group) {
            return Ok(Arc::default());
        }
        cx.scope(|cx| {
            let (_, view) =
                self.read(cx, group, &BuiltinQuery::events(query::StagedAcks { transaction, after }))?;
            Ok(Arc::new(topics::answer_in::<query::StagedAcks>(view)?.unwrap_or_default()))
        })
    }

    /// Reads a page of a transaction's work. Returns `None` for a group outside the cut.
    pub(super) fn staged(
        &self,
        cx: &mut Context<'_>,
        group: GroupId,
        transaction: u64,
        after: Option<(u32, u64)>,
    ) -> Step<Option<Arc<StagedPage>>> {
        if !self.nodes.contains_key(&group) {
            return Ok(None);
        }
        cx.scope(|cx| {
            let (_, view) =
                self.read(cx, group, &BuiltinQuery::events(query::Staged { transaction, after }))?;
            Ok(topics::answer_in::<query::Staged>(view)?.map(Arc::new))
        })
    }

    /// Lists the topics that a query selects, with those that are being deleted.
    fn topics(&self, cx: &mut Context<'_>, query: &CatalogQuery) -> Step<Vec<Arc<KnownTopic>>> {
        let catalog = cx.placement().catalog;
        let (_, view) = self.read(cx, catalog, &BuiltinQuery::topic_entries(query))?;
        let entries = view.topic_entries().ok_or_else(|| Refused::unexpected(&view))?;
        Ok(entries.into_iter().map(|entry| cx.placement().resolve(entry)).collect())
    }

    fn read(&self, cx: &mut Context<'_>, group: GroupId, query: &BuiltinQuery) -> Step<(Op, BuiltinView)> {
        let views = cx.ask_frozen_each(
            &[group],
            |group| self.request(*group, query),
            |op, answer| Ok((op, view_in(answer)?)),
        )?;
        Ok(views[0].clone())
    }

    fn request(&self, group: GroupId, query: &BuiltinQuery) -> ((GroupId, NodeId), FreezeRequest) {
        ((group, self.nodes[&group]), FreezeRequest::Read(self.id, encoded(query)))
    }
}

fn outage_of(cx: &mut Context<'_>, topics: &Topics) -> Step<Outage> {
    cx.scope(|cx| {
        let partitions = Vec::from_iter(topics.iter().flat_map(|known| cx.placement().partitions(known)));
        Outage::among(cx, &partitions)
    })
}

/// Returns the consensus groups of some topics that are up.
fn groups_of(shared: &Shared, topics: &Topics, outage: &Outage) -> SortedSet<GroupId> {
    topics
        .iter()
        .flat_map(|known| shared.placement.partitions(known))
        .filter(|partition| outage.spares(partition))
        .map(|partition| partition.group)
        .collect()
}

/// Returns the primary of the catalog, and then that of each group.
fn locate(cx: &mut Context<'_>, groups: &[GroupId]) -> Step<Arc<[(GroupId, NodeId)]>> {
    let all = [&[cx.placement().catalog][..], groups].concat();
    let primaries = cx.locate_each(&all)?;
    Ok(all.into_iter().zip(primaries.iter().copied()).collect())
}

/// Makes one attempt to freeze the catalog and the groups at one instant.
fn take(
    cx: &mut Context<'_>,
    call: CallId,
    primaries: &Arc<[(GroupId, NodeId)]>,
    pause: Duration,
    outage: Outage,
) -> Step<Cut> {
    let id = cx.once(|shared| {
        let id = FreezeId(shared.scheduler.random_id());
        shared.router.keep_frozen(&shared.scheduler, call, id, Arc::clone(primaries));
        id
    })?;
    let freeze = |cx: &mut Context<'_>, replicas: &[(GroupId, NodeId)]| {
        let request =
            |replica: &(GroupId, NodeId)| (*replica, FreezeRequest::Take { id, pause: nanos(pause) });
        cx.ask_frozen_each(replicas, request, |_, answer| match answer {
            FreezeAnswer::Frozen(time) => Ok(time),
            FreezeAnswer::TooMany => Err(Refused::Overloaded(format!(
                "the cluster has reached its limit of {FREEZES_MAX} running backups; retry when one has ended"
            ))),
            _ => Err(disturbed()),
        })
    };
    let mut cut = Cut { id, nodes: primaries.iter().copied().collect(), times: SortedMap::new(), outage };
    let (catalog, groups) = primaries.split_at(1);

    freeze(cx, catalog)?;
    match cut.ask_coordinator(cx, &CoordinatorQuery::Decided)? {
        CoordinatorAnswer::Decided(None) => {}
        CoordinatorAnswer::Decided(Some(decisions)) if decisions.may_be_partial() => {
            return Err(disturbed().into());
        }
        CoordinatorAnswer::Decided(Some(decisions)) => {
            coordination::resolve_in(cx, &decisions, |group| cut.nodes.contains_key(&group))?;
        }
        other => return Err(Refused::unexpected(&other).into()),
    }
    let times = freeze(cx, groups)?;
    cut.times
        .extend(groups.iter().zip(times.iter()).filter_map(|((group, _), time)| Some((*group, (*time)?))));

    // No confirmation may begin before every group has answered. The instant of the cut lies here.
    cx.ask_frozen_each(
        primaries,
        |replica| (*replica, FreezeRequest::Confirm(id)),
        |_, answer| if answer == FreezeAnswer::Done { Ok(()) } else { Err(disturbed()) },
    )?;
    Ok(cut)
}

/// Refuses a cut that may lie between an edit under an older schema and its repair, unless the backup may be partial.
fn without_edits(cx: &mut Context<'_>, cut: Cut, coverage: Coverage) -> Step<Cut> {
    if coverage == Coverage::Partial {
        return Ok(cut);
    }
    let next = cut.topics(cx, &CatalogQuery::TopicsAfter(INTENT_TOPIC_PREFIX.to_owned()))?;
    if !next.iter().any(|known| known.name.starts_with(INTENT_TOPIC_PREFIX) && !known.topic.is_going) {
        return Ok(cut);
    }
    let why = "the edit of a schedule from before schema 3 is unfinished, so a backup could lack an occurrence; try again \
               in a minute, or pass --partial";
    Err(Refused::Unavailable(why.to_owned()).into())
}

/// Reads the topics from the frozen catalog.
fn with_topics(cx: &mut Context<'_>, cut: Cut, names: &[String]) -> Step<(Arc<Cut>, Topics)> {
    let topics = if names.is_empty() {
        let (_, all) = cx.collect(String::new(), |cx, after, all| {
            let page = cut.topics(cx, &CatalogQuery::TopicsAfter(after.clone()))?;
            let Some(last) = page.last() else { return Ok(Next::Done) };
            after.clone_from(&last.name);
            all.extend(page.into_iter().filter(|known| known.is_listed()));
            Ok(Next::Again)
        })?;
        all
    } else {
        cx.each(names, |cx, name| {
            let found = cut.topics(cx, &CatalogQuery::Topic(name.clone()))?;
            Ok(found
                .into_iter()
                .find(|known| !known.topic.is_going)
                .ok_or_else(|| Refused::no_topic(name))?)
        })?
    };
    // A topic was created or split after the groups were chosen, and has a partition in another one.
    if !cx.once(|shared| {
        groups_of(shared, &topics, &cut.outage).iter().all(|group| cut.nodes.contains_key(group))
    })? {
        return Err(disturbed().into());
    }
    Ok((Arc::new(cut), topics))
}

fn view_in(answer: FreezeAnswer) -> Result<BuiltinView, Refused> {
    let FreezeAnswer::View(body) = answer else {
        let why = "a node has lost the state that the backup reads, because it has restarted or the backup has \
                   stalled; start the backup again";
        return Err(Refused::Unavailable(why.to_owned()));
    };
    codec::decode(body.as_slice()).map_err(|error| Refused::Unavailable(error.to_string()))
}

fn disturbed() -> Refused {
    let why = "the backup could not pause all consensus groups at one instant, because one is slow or has changed \
               its primary; check `chronon cluster status`, and try again";
    Refused::Unavailable(why.to_owned())
}

/// The longest pause in each attempt. A healthy group is paused for only a few round trips.
const PAUSES: [Duration; 4] =
    [Duration::from_millis(500), Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(2)];
const BACKUP_OFFER: &str = "to back up the other partitions, pass --partial, or ask for format 2 with the header \
    `chronon-allow-partial: true`";
