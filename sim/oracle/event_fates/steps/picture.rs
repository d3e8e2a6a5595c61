//! The state of a topic between two log entries, as its queries report it.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::kernel::Schema;
use chronon_core::types::Op;
use chronon_db::events::{
    DeliveryState, EventsQuery, EventsView, KeptFrom, KeptView, LogId, PartitionView, Start, TopicConfig,
};
use chronon_db::model::PartitionName;

use super::Ask;
use super::acts::{Act, Effect, Said};
use crate::oracle::event_fates::topic::Topic;

/// One log entry, and the states around it.
pub(in crate::oracle::event_fates) struct Step<'a> {
    pub op: Op,
    pub now: u64,
    /// The highest schema that the log has activated.
    pub schema: Schema,
    /// True for a timer wake-up.
    pub wakes: bool,
    /// True if a timer is still due after the entry.
    pub is_timer_due: bool,
    /// True if the entry has left work to a wake-up that follows without delay.
    pub wakes_at_once: bool,
    /// Queries the state before the entry.
    pub ask_before: Ask<'a>,
    /// Queries the state after the entry.
    pub ask: Ask<'a>,
    /// Returns true if a long poll with this query ends in the state after the entry.
    pub is_ready: &'a dyn Fn(EventsQuery) -> bool,
    /// Returns the start of a log after the entry.
    pub log_start: &'a dyn Fn(LogId) -> u64,

    /// The history of each topic, with the entry.
    pub topics: &'a SortedMap<PartitionName, Topic>,
}

/// The effect of one entry on one topic.
pub(super) struct Change<'a> {
    pub topic: &'a PartitionName,
    /// The configuration that the commands asked for.
    pub config: &'a TopicConfig,
    /// The highest position below which the log was truncated.
    pub floor: u64,
    /// The first position that Kafka groups hold. An entry that moves it has no other command, or no `before`.
    pub held_from: Option<u64>,
    pub acts: &'a [Act],
    /// `None` if the two states cannot be compared.
    pub before: Option<&'a Picture>,
    pub after: &'a Picture,
    pub step: &'a Step<'a>,
}

#[derive(Clone)]
pub(super) struct Picture {
    pub view: PartitionView,
    /// By the history, no consumer gets an event from this position on.
    pub stable_end: u64,
    /// False if the topic has too many events to list them after every entry.
    pub is_whole: bool,
    /// The retained events, in sequence order.
    pub rows: Vec<KeptView>,
    /// The state of each row, for each consumer group of `view`.
    pub states: Vec<Vec<DeliveryState>>,
}

impl Change<'_> {
    pub(super) fn said(&self) -> impl Iterator<Item = &Said> {
        self.acts.iter().filter_map(Act::said)
    }

    /// Returns the topic's history, with the entry.
    pub(super) fn history(&self) -> &Topic {
        &self.step.topics[self.topic]
    }

    /// Returns true if the entry has cancelled this ready event.
    pub(super) fn has_cancelled(&self, row: &KeptView) -> bool {
        self.history().jobs.revoked.contains(&row.offset)
    }

    pub(super) fn effects(&self) -> impl Iterator<Item = &Effect> {
        self.acts.iter().flat_map(Act::effects)
    }
}

impl Picture {
    /// Returns `None` if the topic does not exist, which the audits report.
    pub(super) fn take(topic: &PartitionName, step: &Step<'_>) -> Option<Self> {
        let ask = step.ask;
        let EventsView::Partition(view) = ask(EventsQuery::Partition { topic: topic.clone() }) else {
            return None;
        };
        let list = |group: &str| {
            let topic = topic.clone();
            let group = group.to_owned();
            match ask(EventsQuery::Kept { topic, group, from: KeptFrom::Seq(0) }) {
                EventsView::Kept { rows, .. } => rows,
                _ => Vec::new(),
            }
        };
        let is_whole = view.kept <= ROWS_MAX;
        let mut rows = Vec::new();
        let mut states = Vec::new();
        if is_whole {
            for group in &view.groups {
                rows = list(&group.name);
                states.push(rows.iter_mut().filter_map(|row| row.delivery.take()).collect());
            }
            if view.groups.is_empty() {
                rows = list("");
            }
        }
        Some(Self { stable_end: step.topics.get(topic)?.stable_end(), view, is_whole, rows, states })
    }

    pub(super) fn row(&self, seq: u64) -> Option<&KeptView> {
        self.rows.binary_search_by_key(&seq, |row| row.seq).ok().map(|index| &self.rows[index])
    }

    /// Returns the retained events that a consumer group with this start receives first, as the
    /// lowest sequence number among them, or the next one if there is none.
    pub(super) fn first_from(&self, start: Start) -> u64 {
        let is_for = |row: &&KeptView| match start {
            Start::Earliest => true,
            Start::Latest => row.seq >= self.stable_end,
            Start::At(seq) => row.seq >= seq,
            Start::Since(at) => row.at >= at,
        };
        self.rows.iter().find(is_for).map_or(self.view.next_seq, |row| row.seq)
    }
}

/// The most events of a topic that are listed after every entry.
const ROWS_MAX: u64 = 128;
