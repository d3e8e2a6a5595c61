//! Archive compaction. A pending event pins its archive chunk and all later ones. The gateway of
//! the group's leader appends such events again, so that the old chunks can be dropped.

mod plan;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronon_core::engine::Overlong;
use chronon_core::events::{Carried, EventsCommand, EventsQuery, EventsView, Held, HeldPlace, Holder};
use chronon_core::node::PinnedArchive;
use chronon_core::types::{GroupId, Op};
use plan::{Planner, Reason, Survey};
use tokio::time::sleep;

use super::payloads::Payloads;
use super::publishing::size;
use super::topics::{Partition, Refused, Topics};
use chronon_server::status_cell::StatusCell;

/// The task that compacts archives by re-appending old events.
#[derive(Debug)]
pub struct Compactor {
    pub topics: Arc<Topics>,
    pub payloads: Arc<Payloads>,
    pub status: StatusCell,
}

/// The totals of one compaction.
#[derive(Clone, Copy, Debug, Default)]
struct Done {
    events: usize,
    /// Settled events that were retained for replay and are now dropped.
    ended: usize,
}

/// The contents of the next command to one partition.
#[derive(Debug, Default)]
struct Batch {
    events: Vec<Carried>,
    bytes: usize,
    ended: Vec<u64>,
}

impl Compactor {
    /// Compacts the archive of one group, for as long as the gateway runs.
    pub async fn run(self: Arc<Self>, group: GroupId) {
        let Some(archiving) = self.topics.cluster.archiving(group) else { return };
        let mut planner = Planner::new(archiving);
        let mut pause = POLL_INTERVAL;
        loop {
            sleep(pause).await;
            pause = POLL_INTERVAL;
            let PinnedArchive { cuts, lacks_space, .. } =
                self.status.pinned_archive(group).unwrap_or_default();
            let overlong = self.status.overlong(group);
            let overlong =
                overlong.map(|report| Overlong { below: Op::new(report.below), chunks: report.chunks });
            let began = Instant::now();
            let Some(survey) = planner.plan(began, overlong, &cuts, lacks_space) else { continue };
            let reason = survey.reason;
            match self.compact(group, survey).await {
                Ok(Some((below, Done { events, ended }))) => {
                    planner.compacted(reason, below);
                    if events + ended > 0 {
                        tracing::info!(%group, %below, events, ended, ?reason, "compacted the archive: old events were appended to the log again, so their chunks can be deleted");
                    }
                    if reason == Reason::DiskStillFull && ended > 0 {
                        tracing::warn!(%group, ended, "the disk is full: the oldest settled events were dropped before their retention ended; add space or lower the topics' retention");
                    }
                }
                Ok(None) => {
                    tracing::debug!(%group, "skipped archive compaction: too many of the oldest events are still needed for \
                         it to be worthwhile")
                }
                Err(error) => {
                    tracing::debug!(%error, %group, "archive compaction failed, and will be retried")
                }
            }
            // A survey reads the whole state, so it gets a bounded share of the time.
            pause = POLL_INTERVAL.max(began.elapsed() * if lacks_space { 2 } else { 20 });
        }
    }

    /// Moves the events out of the prefix that the survey chooses. Returns the end of the prefix,
    /// or `None` if each one holds too much.
    async fn compact(&self, group: GroupId, mut survey: Survey) -> Result<Option<(Op, Done)>, Refused> {
        let mut after = None;
        while let Some(below) = survey.below() {
            let (held, next) = self.held(group, below, after).await?;
            held.iter().for_each(|held| survey.count(held.stored.op, held.bytes, held.ended));
            match next {
                Some(next) => after = Some(next),
                None => break,
            }
        }
        let Some(below) = survey.choice() else { return Ok(None) };
        let (mut done, mut after) = (Done::default(), None);
        loop {
            let (held, next) = self.held(group, below, after).await?;
            self.relocate(group, held, survey.reason, &mut done).await?;
            match next {
                Some(next) => after = Some(next),
                None => return Ok(Some((below, done))),
            }
        }
    }

    async fn held(
        &self,
        group: GroupId,
        below: Op,
        after: Option<HeldPlace>,
    ) -> Result<(Vec<Held>, Option<HeldPlace>), Refused> {
        match self.topics.stale_read(group, EventsQuery::Held { below, after }).await? {
            (_, EventsView::Held { held, next }) => Ok((held, next)),
            (_, other) => Err(Refused::Unavailable(format!("group {group} answered {other:?}"))),
        }
    }

    async fn relocate(
        &self,
        group: GroupId,
        mut held: Vec<Held>,
        reason: Reason,
        done: &mut Done,
    ) -> Result<(), Refused> {
        // Sort by log position, so that read-ahead is effective.
        held.sort_by_key(|held| (held.stored.op, held.stored.index, held.stored.item));
        let mut batches: BTreeMap<(String, u32), Batch> = BTreeMap::new();
        for Held { topic, id, holder, stored, ended, .. } in held {
            let of = (topic, id);
            let batch = batches.entry(of.clone()).or_default();
            match holder {
                Holder::Ready { seq } if ended && reason.drops_settled() => batch.ended.push(seq),
                _ => {
                    let (accepted_at, event) = self.payloads.next(group, stored).await?;
                    batch.bytes += size(&event);
                    batch.events.push(Carried { holder, accepted_at, event });
                }
            }
            if batch.bytes >= BATCH_BYTES {
                self.check_space(group, reason)?;
                let batch = std::mem::take(batch);
                self.send(group, of, batch, done).await?;
            }
        }
        for (of, batch) in batches {
            self.check_space(group, reason)?;
            self.send(group, of, batch, done).await?;
        }
        Ok(())
    }

    /// Ends a long move when the disk fills up: the rest of the journal is for acknowledgements.
    fn check_space(&self, group: GroupId, reason: Reason) -> Result<(), Refused> {
        let lacks_space = self.status.pinned_archive(group).is_some_and(|pinned| pinned.lacks_space);
        if lacks_space && matches!(reason, Reason::Overlong | Reason::Sparse) {
            return Err(Refused::Overloaded("the disk has filled up".to_owned()));
        }
        Ok(())
    }

    async fn send(
        &self,
        group: GroupId,
        (topic, id): (String, u32),
        batch: Batch,
        done: &mut Done,
    ) -> Result<(), Refused> {
        let Batch { events, ended, .. } = batch;
        if events.is_empty() && ended.is_empty() {
            return Ok(());
        }
        (done.events, done.ended) = (done.events + events.len(), done.ended + ended.len());
        let Some(partition) = self.partition(group, &topic).await? else { return Ok(()) };
        let carry = EventsCommand::Carry { topic, id, events, ended };
        self.topics.command(&partition, &carry).await.map(|_| ())
    }

    /// Returns the topic's partition in `group`, or `None` if the topic has been deleted.
    async fn partition(&self, group: GroupId, topic: &str) -> Result<Option<Partition>, Refused> {
        let Some(topic) = self.topics.find(topic).await? else { return Ok(None) };
        Ok(self.topics.partitions(&topic).into_iter().find(|partition| partition.group == group))
    }
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Size at which a batch is sent.
const BATCH_BYTES: usize = 1 << 20;
