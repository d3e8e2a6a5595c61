//! Archives that are too long, for old events wait still: a gateway whose node leads a group has the log have these once more, so that
//! the chunks in which they lay can go.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chronon_core::events::{Carried, EventsCommand, EventsQuery, EventsView, Held, HeldPlace, Holder};
use chronon_core::types::{Archiving, GroupId, Op};
use tokio::time::sleep;

use super::payloads::Payloads;
use super::publishing::size;
use super::topics::{Partition, Refused, Topics};
use crate::server::status::{OverlongReport, StatusCell};

/// Carries events forward.
#[derive(Debug)]
pub(super) struct Carrying {
    pub topics: Arc<Topics>,
    pub payloads: Arc<Payloads>,
    pub status: StatusCell,
}

/// What was carried.
#[derive(Clone, Copy, Debug, Default)]
struct Done {
    events: usize,
    /// Events that had ended and were kept for others.
    ended: usize,
}

/// Commands to one partition.
#[derive(Debug, Default)]
struct Batch {
    events: Vec<Carried>,
    bytes: usize,
    ended: Vec<u64>,
}

impl Carrying {
    /// Sees to the archive of one group, as long as the gateway runs.
    pub(super) async fn run(self: Arc<Self>, group: GroupId) {
        let Some(archiving) = self.topics.cluster.archiving(group) else { return };
        // Below this nothing is held, and the archive grows shorter with its next chunks.
        let mut free_below = 0;
        let mut pause = LOOK_EACH;
        loop {
            sleep(pause).await;
            pause = LOOK_EACH;
            let Some(OverlongReport { below, chunks }) = self.status.overlong(group) else { continue };
            if below <= free_below || chunks < least(archiving) {
                continue;
            }
            let (began, worth) = (Instant::now(), chunks * u64::from(archiving.chunk_bytes) / 2);
            match self.carry(group, Op::new(below), worth).await {
                Ok(Some(Done { events, ended })) => {
                    free_below = below;
                    tracing::info!(%group, below, events, ended, "old events were written to the log once more: their part of the archive can go");
                }
                Ok(None) => {
                    tracing::debug!(%group, below, "too much of the archive is needed to write it once more")
                }
                Err(error) => tracing::debug!(%error, %group, "old events stay where they are for now"),
            }
            // Who looks reads the whole state: that is to take no more than a twentieth of the time.
            pause = LOOK_EACH.max(20 * began.elapsed());
        }
    }

    /// Has the log have once more what it has below an op and is needed, unless that is more than it is `worth` in bytes.
    async fn carry(&self, group: GroupId, below: Op, worth: u64) -> Result<Option<Done>, Refused> {
        let (mut bytes, mut after) = (0, None);
        loop {
            let (held, next) = self.held(group, below, after).await?;
            bytes += held.iter().filter(|held| !held.ended).map(|held| u64::from(held.bytes)).sum::<u64>();
            if bytes > worth {
                return Ok(None);
            }
            match next {
                Some(next) => after = Some(next),
                None => break,
            }
        }
        let (mut done, mut after) = (Done::default(), None);
        loop {
            let (held, next) = self.held(group, below, after).await?;
            self.carry_some(group, held, &mut done).await?;
            match next {
                Some(next) => after = Some(next),
                None => return Ok(Some(done)),
            }
        }
    }

    async fn held(
        &self,
        group: GroupId,
        below: Op,
        after: Option<HeldPlace>,
    ) -> Result<(Vec<Held>, Option<HeldPlace>), Refused> {
        match self.topics.glance(group, EventsQuery::Held { below, after }).await? {
            (_, EventsView::Held { held, next }) => Ok((held, next)),
            (_, other) => Err(Refused::Unavailable(format!("group {group} answered {other:?}"))),
        }
    }

    async fn carry_some(&self, group: GroupId, mut held: Vec<Held>, done: &mut Done) -> Result<(), Refused> {
        // In the order of the log, which is read in passing.
        held.sort_by_key(|held| (held.stored.op, held.stored.index, held.stored.item));
        let mut batches: BTreeMap<(String, u32), Batch> = BTreeMap::new();
        for Held { topic, id, holder, stored, ended, .. } in held {
            let of = (topic, id);
            let batch = batches.entry(of.clone()).or_default();
            match holder {
                Holder::Ready { seq } if ended => batch.ended.push(seq),
                _ => {
                    let (accepted_at, event) = self.payloads.next(group, stored).await?;
                    batch.bytes += size(&event);
                    batch.events.push(Carried { holder, accepted_at, event });
                }
            }
            if batch.bytes >= BATCH_BYTES {
                let batch = std::mem::take(batch);
                self.send(group, of, batch, done).await?;
            }
        }
        for (of, batch) in batches {
            self.send(group, of, batch, done).await?;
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

    /// None of a topic that was deleted meanwhile.
    async fn partition(&self, group: GroupId, topic: &str) -> Result<Option<Partition>, Refused> {
        let Some(topic) = self.topics.find(topic).await? else { return Ok(None) };
        Ok(self.topics.partitions(&topic).into_iter().find(|partition| partition.group == group))
    }
}

/// An archive is looked at once it is a sixteenth too long.
fn least(archiving: Archiving) -> u64 {
    u64::from(archiving.chunks_max / 16).max(1)
}

const LOOK_EACH: Duration = Duration::from_secs(1);
/// Of a command.
const BATCH_BYTES: usize = 1 << 20;
