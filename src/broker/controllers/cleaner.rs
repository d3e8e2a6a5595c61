//! Key compaction: removes each record whose key has a later one, and old tombstones.
//!
//! The state holds no keys. A pass reads the keys of the *dirty* records, which no pass has seen, and
//! then removes their predecessors from the whole log. Archive compaction frees the disk space later.
//!
//! A tombstone goes only after a grace period, which starts when the values before it are gone. A consumer
//! that has read one of those values thus has that long to reach the tombstone.

use std::sync::Arc;

use chronon_core::collections::PersistentMap;
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{GroupId, Hash, Nanos, Timestamp};
use chronon_db::events::{Grace, PartitionView, StablePage, command};

use crate::api::{LogSettings, Partition};
use crate::records::Record;
use crate::scheduler::id_of;
use crate::task::{Context, Next, Step};
use crate::units::{millis, signed, u32_of};
use crate::{logs, topics};

/// The offset of each dirty key's last record, by a 128-bit hash of the key.
type Latest = PersistentMap<u128, u64>;

/// One pass over one partition.
struct Pass<'a> {
    partition: &'a Partition,
    settings: LogSettings,
    now_ms: i64,
}

/// A pass that had to leave a record which a native consumer group needs. Another would read the whole log
/// and write a command in vain, until one of these changes.
#[derive(Clone)]
struct Blocked {
    view: Option<PartitionView>,
    cleaned_below: u64,
    /// The offset below which the grace period of tombstones had ended.
    graced_below: Option<u64>,
}

/// Compacts the logs of one group while this node leads it.
pub(super) fn run(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let interval = cx.config().timeouts.survey;
    cx.repeat((interval, Arc::new(SortedMap::<i32, Blocked>::new())), |cx, (pause, blocked)| {
        cx.sleep(*pause)?;
        let (began, partitions) = cx.once(|shared| {
            let configured = shared.catalog.topics().filter(|known| !known.layout.settings.is_empty());
            let compacted = configured
                .filter(|known| shared.status.leads(group) && LogSettings::of(known).is_compacted());
            let all = compacted.flat_map(|known| shared.placement.partitions(known));
            (shared.now(), all.filter(|partition| partition.group == group).collect::<Arc<[_]>>())
        })?;
        let outcomes = cx.each(&partitions, |cx, partition| {
            let outcome =
                cx.attempt("compact a log by key", |cx| clean(cx, partition, blocked.get(&partition.id)))?;
            Ok(outcome.flatten().map(|outcome| (partition.id, outcome)))
        })?;
        *blocked = Arc::new(outcomes.iter().flatten().cloned().collect());
        // Passes get a bounded share of the time.
        *pause = ((cx.now()? - began) * 3).clamp(interval, interval * 6);
        Ok(Next::Again)
    })?;
    Ok(())
}

fn clean(cx: &mut Context<'_>, partition: &Partition, last: Option<&Blocked>) -> Step<Option<Blocked>> {
    let head = topics::read_log(cx, partition.group, topics::log_read(partition, 0, 0))?;
    if head.cleaning.below.max(head.start) >= head.stable_end && head.cleaning.grace.is_none() {
        return Ok(None);
    }
    // The policy is read after the end of the log, so it is no older than any record of the pass.
    let current = topics::existing(cx, &partition.topic.name)?;
    let mut pass = Pass { partition, settings: LogSettings::of(&current), now_ms: cx.wall_ms()? };
    if !pass.settings.is_compacted() {
        return Ok(None);
    }
    let ended = |pass: &Pass<'_>| {
        head.cleaning
            .grace
            .filter(|grace| pass.is_older(grace.since.after(Nanos::from_millis(1)), "delete.retention.ms"))
    };
    let view = topics::partition_views(cx, std::slice::from_ref(partition))?.remove(0);
    let is_unchanged = |last: &&Blocked| {
        last.view == view
            && last.cleaned_below == head.cleaning.below
            && last.graced_below >= ended(&pass).map(|grace| grace.below)
    };
    if let Some(last) = last.filter(is_unchanged) {
        return Ok(Some(last.clone()));
    }
    if ended(&pass).is_some() {
        // The partition judges the grace period by its own time.
        pass.now_ms = topics::log_time_ms(cx, partition)?;
    }
    let ended = ended(&pass);
    if ended.is_none() && !pass.is_due(cx, &head)? {
        return Ok(None);
    }
    let (to, latest) = pass.read_dirty(cx, &head)?;
    let (first_left, has_tombstones) = pass.remove(cx, &latest, to, ended)?;
    // A record that a native consumer group still needs stays dirty.
    let below = first_left.unwrap_or(to).max(head.cleaning.below);
    if below > head.cleaning.below || ended.is_some() {
        let log = topics::log_id(partition);
        pass.send(
            cx,
            &command::Cleaned { log, below, has_tombstones: has_tombstones || first_left.is_some(), ended },
        )?;
    }
    // Records that were too young for this pass, or came during it, give the next one work.
    let is_blocked = first_left.is_some() && view.as_ref().is_some_and(|view| to >= view.next_seq);
    let graced_below = ended.map(|grace| grace.below);
    Ok(is_blocked.then_some(Blocked { view, cleaned_below: head.cleaning.below, graced_below }))
}

impl Pass<'_> {
    /// Returns true if enough of the log is dirty, or the first dirty record is old.
    fn is_due(&self, cx: &mut Context<'_>, head: &StablePage) -> Step<bool> {
        let read = topics::log_read(self.partition, head.cleaning.below, 1);
        let mut page = topics::read_log(cx, self.partition.group, read)?;
        // A page of expired records is empty.
        if page.runs.is_empty() && page.next < head.stable_end {
            page = cx.repeat(page, |cx, page| {
                *page = self.page(cx, page.next)?;
                Ok(Next::again_if(page.runs.is_empty() && page.next < head.stable_end))
            })?;
        }
        Ok(page.runs.first().is_some_and(|first| {
            let is_much =
                (page.end - first.seq).saturating_mul(1000) >= page.kept * self.settings.dirty_permille();
            self.is_older(first.at, "min.compaction.lag.ms")
                && (is_much || self.is_older(first.at, "max.compaction.lag.ms"))
        }))
    }

    /// Returns the keys of the dirty records that are old enough, and the offset below which they lie.
    fn read_dirty(&self, cx: &mut Context<'_>, head: &StablePage) -> Step<(u64, Latest)> {
        // Small pages also make short passes.
        let keys_max = KEYS_MAX.min(cx.config().limits.page_bytes);
        cx.repeat((head.cleaning.below, Latest::default()), |cx, (from, latest)| {
            let page = self.page(cx, *from)?;
            let old = page.runs.partition_point(|run| {
                run.seq < head.stable_end && self.is_older(run.at, "min.compaction.lag.ms")
            });
            for (offset, (key, _)) in
                logs::map_records(cx, self.partition.group, &page.runs[..old], key_of)?.iter()
            {
                key.iter().for_each(|key| _ = latest.insert(*key, *offset));
            }
            *from = page.runs.get(old).map_or(page.next, |run| run.seq);
            Ok(Next::again_if(old == page.runs.len() && *from < head.stable_end && latest.len() < keys_max))
        })
    }

    /// Removes the obsolete records below `to`. Returns the first that stays, and true if a tombstone does.
    fn remove(
        &self,
        cx: &mut Context<'_>,
        latest: &Latest,
        to: u64,
        ended: Option<Grace>,
    ) -> Step<(Option<u64>, bool)> {
        let retention = Nanos::from_millis(1).times(self.settings.number("delete.retention.ms"));
        let (_, left, has_tombstones) =
            cx.repeat((0, None::<u64>, false), |cx, (from, left, has_tombstones)| {
                let page = self.page(cx, *from)?;
                let records = logs::map_records(cx, self.partition.group, &page.runs, key_of)?;
                let chunks: Vec<_> =
                    records.chunks(cx.config().limits.batch_bytes.div_ceil(8).min(4096)).collect();
                let results = cx.each(&chunks, |cx, records| {
                    let mut superseded = Vec::new();
                    let mut tombstones = Vec::new();
                    let mut keeps_tombstone = false;
                    for &(offset, (key, is_tombstone)) in records.iter().filter(|(offset, _)| *offset < to) {
                        if key.and_then(|key| latest.get(&key)).is_some_and(|last| *last > offset) {
                            superseded.push(offset);
                        } else if is_tombstone && ended.is_some_and(|grace| offset < grace.below) {
                            tombstones.push(offset);
                        } else {
                            keeps_tombstone |= is_tombstone;
                        }
                    }
                    if superseded.is_empty() && tombstones.is_empty() {
                        return Ok((None, keeps_tombstone));
                    }
                    let left = self.send(
                        cx,
                        &command::Compact {
                            log: topics::log_id(self.partition),
                            superseded,
                            tombstones,
                            retention,
                        },
                    )?;
                    Ok((left, keeps_tombstone))
                })?;
                results.iter().for_each(|(first, keeps)| {
                    (*left, *has_tombstones) = (left.or(*first), *has_tombstones || *keeps)
                });
                *from = page.next;
                Ok(Next::again_if(page.next < to))
            })?;
        Ok((left, has_tombstones))
    }

    fn page(&self, cx: &mut Context<'_>, from: u64) -> Step<Arc<StablePage>> {
        let bytes_max = u32_of(cx.config().limits.page_bytes.div_ceil(4));
        topics::read_log(cx, self.partition.group, topics::log_read(self.partition, from, bytes_max))
    }

    fn send<C: topics::TypedCommand>(&self, cx: &mut Context<'_>, command: &C) -> Step<C::Answer> {
        topics::log_command(cx, std::slice::from_ref(self.partition), || command.clone())
    }

    /// Returns true if the span that a setting gives has passed since `at`.
    fn is_older(&self, at: Timestamp, key: &str) -> bool {
        self.now_ms.saturating_sub(millis(at)).max(0) >= signed(self.settings.number(key))
    }
}

/// Returns the hash of a record's key, and true for a tombstone.
fn key_of(record: &Record<'_>) -> (Option<u128>, bool) {
    (record.key.map(|key| id_of(&Hash::of(key))), record.key.is_some() && record.value.is_none())
}

/// The keys after which a pass reads no further page. They take about 50 MB.
const KEYS_MAX: usize = 1_000_000;
