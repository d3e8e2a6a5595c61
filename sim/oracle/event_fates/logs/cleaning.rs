//! Checks truncation, key compaction, and the log that Kafka clients read.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Nanos, Timestamp};
use chronon_db::events::{
    EventsQuery, EventsView, Grace, HoldChange, KeptFrom, KeptView, LogId, LogRun, StablePage, Stored,
};
use chronon_db::model::PartitionName;

use super::{Log, Logs, Target};
use crate::oracle::event_fates::Compared;
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::steps::Effect;
use crate::oracle::event_fates::times::Times;
use crate::oracle::event_fates::topic::{Content, Topic};

impl Target<'_> {
    /// Records and checks a truncation whose answer is `start`.
    pub(super) fn truncate(&mut self, below: Option<u64>, start: Option<u64>) -> Result<(), Broken> {
        let end = self.topic.order.next_seq();
        let below = below.unwrap_or(end);
        self.compared.refusals += 1;
        if start.is_some() != (below <= end) {
            let what = format!(
                "expected a truncation below {below} to be refused exactly if that is beyond the log's end at {end}, but the new start is {start:?}"
            );
            return Err(Broken::new("RefusalJustified", what));
        }
        if let Some(start) = start {
            self.topic.deleted_below = self.topic.deleted_below.max(below);
            self.effects.extend([Effect::Truncated { below, start }, Effect::Retained]);
        }
        Ok(())
    }

    pub(super) fn move_hold(&mut self, change: HoldChange, revision: u64) {
        let log = &mut *self.log;
        log.held_from = match change {
            HoldChange::Set(_) if revision < log.hold_revision => log.held_from,
            HoldChange::Set(from) => from,
            HoldChange::Lower(from) => log.held_from.into_iter().chain([from]).min(),
        };
        log.hold_revision = log.hold_revision.max(revision);
        self.effects.extend([Effect::Held { from: log.held_from }, Effect::Retained]);
    }

    /// Checks that key compaction names only obsolete events. `lowest` is the answer.
    pub(super) fn compact(
        &mut self,
        superseded: &[u64],
        (tombstones, retention): (&[u64], Nanos),
        lowest: Option<u64>,
    ) -> Result<(), Broken> {
        let content = |offset: &u64| self.topic.contents.get(offset).copied();
        let content_at = |seq: &u64| self.topic.ready.get(seq).and_then(content);
        let has_successor = |seq: &u64| {
            let key = content_at(seq).and_then(|content| content.key);
            let later = self
                .topic
                .ready
                .range(seq + 1..)
                .filter(|(seq, _)| !self.topic.uncommitted.contains_key(seq));
            key.is_some() && later.filter_map(|(_, offset)| content(offset)).any(|other| other.key == key)
        };
        let is_tombstone =
            |seq: &u64| matches!(content_at(seq), Some(Content { key: Some(_), may_be_tombstone: true }));
        let last = superseded.iter().find(|seq| !has_successor(seq));
        if let Some(seq) = last.or_else(|| tombstones.iter().find(|seq| !is_tombstone(seq))) {
            let what = format!(
                "expected key compaction to keep event {seq}, the last value of its key, but it removes {superseded:?} and the tombstones {tombstones:?}"
            );
            return Err(Broken::new("LastValueKept", what));
        }
        let has_ended = |grace: &Grace| self.times.now - grace.since.as_nanos() >= retention.as_nanos();
        let old_below = self.log.cleaning.grace.filter(has_ended).map_or(0, |grace| grace.below);
        let old = tombstones.iter().filter(|seq| **seq < old_below);
        if self.topic.has_had_share_group() {
            // The records expire for a share group that has not settled them.
            let end = superseded.iter().chain(old.clone()).max().map_or(0, |seq| seq + 1);
            self.topic.deleted_below = self.topic.deleted_below.max(end);
        }
        self.effects.push(Effect::Compacted {
            obsolete: superseded.iter().chain(old).copied().collect(),
            named: [superseded, tombstones].concat(),
            lowest,
        });
        Ok(())
    }

    /// Records the end of a pass of key compaction.
    pub(super) fn note_cleaned(&mut self, below: u64, has_tombstones: bool, ended: Option<Grace>) {
        let cleaning = &mut self.log.cleaning;
        // A pass that another has overtaken may have missed tombstones.
        let needs_grace = has_tombstones || below < cleaning.below;
        cleaning.below = cleaning.below.max(below.min(self.topic.order.next_seq()));
        if cleaning.grace.is_none() || cleaning.grace == ended {
            let since = Timestamp::from_nanos(self.times.now);
            cleaning.grace = needs_grace.then_some(Grace { below: cleaning.below, since });
        }
    }
}

impl Logs {
    /// Compares a read of each whole log with the model and with the listing of its retained events.
    pub(in crate::oracle::event_fates) fn audit(
        &self,
        topics: &SortedMap<PartitionName, Topic>,
        ask: impl Fn(EventsQuery) -> EventsView,
        read: impl Fn(LogId) -> StablePage,
        times: Times,
        compared: &mut Compared,
    ) -> Result<(), Broken> {
        for (name, log) in &self.logs {
            let topic = topics.get(name).expect("a log is dropped with its topic");
            let page = read(LogId { topic: name.clone(), id: topic.id });
            compared.kept += 1;
            log.check_head(topic, &page)?;
            let from = KeptFrom::Seq(page.start);
            if let EventsView::Kept { rows, is_end, .. } =
                ask(EventsQuery::Kept { topic: name.clone(), group: String::new(), from })
            {
                let below = if is_end { page.end } else { rows.last().map_or(0, |row| row.seq) };
                check_runs(topic, &page, (&rows, below.min(page.next)), times)?;
            }
        }
        Ok(())
    }
}

impl Log {
    fn check_head(&self, topic: &Topic, page: &StablePage) -> Result<(), Broken> {
        let end = topic.order.next_seq();
        let stable_end = topic.stable_end().max(page.start);
        if page.stable_end != stable_end
            || page.runs.iter().any(|run| run.seq + u64::from(run.count) > stable_end)
        {
            return Err(Broken::new(
                "KeptInOrder",
                format!("expected a read to stop at the last stable offset {stable_end}, but it is {page:?}"),
            ));
        }
        if page.end != end || page.cleaning != self.cleaning || page.is_paused != topic.config.is_paused {
            let what = format!(
                "expected the log to end at {end}, with {:?} and paused = {}, but it ends at {}, with {:?} and paused = {}",
                self.cleaning, topic.config.is_paused, page.end, page.cleaning, page.is_paused
            );
            return Err(Broken::new("KeptInOrder", what));
        }
        Ok(())
    }
}

/// Checks that a read has exactly the retained events below `below` that have not expired.
fn check_runs(
    topic: &Topic,
    page: &StablePage,
    (rows, below): (&[KeptView], u64),
    times: Times,
) -> Result<(), Broken> {
    let events = |run: &LogRun| {
        let LogRun { seq, stored, count, .. } = *run;
        (0..count).map(move |index| (seq + u64::from(index), Stored { item: stored.item + index, ..stored }))
    };
    let mut read = page.runs.iter().flat_map(events).take_while(|(seq, _)| *seq < below).peekable();
    let mut wrong = None;
    for row in rows.iter().take_while(|row| row.seq < below) {
        let is_read = read.next_if_eq(&(row.seq, row.stored)).is_some();
        let expires = topic.expires.get(&row.offset).copied().unwrap_or(u64::MAX);
        let is_right =
            if is_read { expires.max(row.at.as_nanos()) > times.woken } else { expires <= times.now };
        if !is_right {
            wrong = Some(row.seq);
            break;
        }
    }
    let Some(seq) = wrong.or_else(|| read.next().map(|(seq, _)| seq)) else { return Ok(()) };
    let what = format!(
        "expected a read of the log to have the retained events that have not expired, but it differs at position {seq}: {:?}",
        page.runs
    );
    Err(Broken::new("KeptInOrder", what))
}
