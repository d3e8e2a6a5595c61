//! A reference model of record batches, transactions, truncation and key compaction.
//!
//! It follows each such command, checks the answer, and passes the effects on to the models of the
//! topics. A staged event or acknowledgement reaches those only when its transaction commits, so every
//! earlier effect, and every effect after an abort, breaks one of their invariants.
//!
//! The answer to a batch does not name its duplicates. If a topic may have forgotten a record's message id, the
//! model reads that one fact from the state.

mod batches;
mod cleaning;
mod producers;
mod staging;
mod times;
mod transactions;
mod uncommitted;

use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::{Op, Timestamp};
use chronon_db::events::{
    Cleaning, EventName, EventsAnswer, EventsCommand, EventsError, LogId, NameHash, PlacedEvent, Published,
    Refusal, Stored,
};
use chronon_db::model::PartitionName;

use super::Compared;
use super::arrivals::{Arrival, results};
use super::broken::Broken;
use super::reports::History;
use super::steps::{Act, Effect};
use super::times::Times;
use super::topic::Topic;
use crate::oracle::decode::events::JobFields;
use crate::oracle::time_step::StepBack;
use crate::workload::variant_name;
use producers::Producers;
pub(super) use times::audit_times;
use transactions::Transactions;
pub(super) use uncommitted::{ask_with_uncommitted, audit_listings};

/// The state behind the commands about logs, for all topics of one consensus group.
#[derive(Clone, Debug, Default)]
pub(super) struct Logs {
    /// The topics that such a command has named.
    logs: SortedMap<PartitionName, Log>,
    transactions: Transactions,
}

#[derive(Clone, Debug, Default)]
struct Log {
    producers: Producers,
    /// The staged events with their sizes, by transaction and offset.
    staged: SortedMap<(u64, u64), (Arrival, u64)>,
    /// The highest timestamp in the batch of each record that is not ready yet and has no due time, by offset.
    timestamps: SortedMap<u64, i64>,
    cleaning: Cleaning,
    /// The first position that Kafka groups hold, and the highest revision that has moved it.
    held_from: Option<u64>,
    hold_revision: u64,
}

/// One command about logs in its log entry.
pub(super) struct Logged<'a> {
    /// Its position in the entry.
    pub index: u32,
    pub command: &'a EventsCommand,
    pub field_sizes: &'a [(usize, u64)],
    pub result: &'a Result<EventsAnswer, EventsError>,
    /// Returns the event that holds a message id after the batch with this index. The answer to a batch
    /// does not name its duplicates, so the model asks this if the topic may have forgotten the id.
    pub holder_after: &'a dyn Fn(usize, &EventName) -> Option<u64>,
}

/// The models on which one command acts.
pub(super) struct Execution<'a> {
    pub logged: &'a Logged<'a>,
    pub fields: &'a JobFields,
    pub logs: &'a mut Logs,
    pub topics: &'a mut SortedMap<PartitionName, Topic>,
    pub histories: &'a mut SortedMap<PartitionName, History>,
    pub times: Times,
    pub compared: &'a mut Compared,
    /// The command's effects so far, by topic.
    pub acts: Vec<(PartitionName, Act)>,
}

/// The same, for one of the topics that the command names.
struct Target<'a> {
    log: &'a mut Log,
    topic: &'a mut Topic,
    history: &'a mut History,
    times: Times,
    compared: &'a mut Compared,
    effects: Vec<Effect>,
}

impl Logs {
    /// Drops the state of a deleted topic.
    pub(super) fn forget(&mut self, topic: &PartitionName) {
        self.logs.remove(topic);
    }

    /// Returns the first op that holds the payload of a staged event.
    pub(super) fn oldest_staged(&self) -> Option<Op> {
        self.logs.values().flat_map(|log| log.staged.values()).map(|(arrival, _)| arrival.stored.op).min()
    }

    /// Checks a command outside transactions against the message ids that they have staged.
    pub(super) fn check_staged_ids(
        &mut self,
        (name, topic): (&PartitionName, &mut Topic),
        command: &EventsCommand,
        answer: &EventsAnswer,
    ) -> Result<(), Broken> {
        if let (EventsCommand::Remember { names, .. }, EventsAnswer::Remembered(taken)) = (command, answer) {
            // A backup may bring an id that is staged. The staged event then shares it.
            for ((past, _), _) in names.iter().zip(taken).filter(|(_, offset)| offset.is_some()) {
                for (arrival, _) in
                    self.logs.get_mut(name).into_iter().flat_map(|log| log.staged.values_mut())
                {
                    if let Some(id) = arrival.name.as_ref().filter(|id| NameHash::of(id) == past.name) {
                        topic.names.remove(id);
                        topic.unsure.insert(id.clone());
                        arrival.shares_name = true;
                    }
                }
            }
        }
        let staged = || self.logs.get(name).into_iter().flat_map(|log| log.staged.values());
        for (event, result) in results(command, answer) {
            let mut namesakes = staged().filter(|(arrival, _)| arrival.name.as_ref() == Some(&event.name));
            let (invariant, expected) = match (result, namesakes.next()) {
                (Published::Accepted { .. }, Some((first, _)))
                    if !event.allow_duplicate
                        || !first.shares_name && !topic.unsure.contains(&event.name) =>
                {
                    ("DedupHolds", "to be refused, because a transaction has staged its message id")
                }
                (Published::Refused(Refusal::IdInTransaction), None)
                    if !topic.sources.repeats_refusal(command, &event.name) =>
                {
                    ("RefusalJustified", "not to wait, because no transaction has staged its message id")
                }
                _ => continue,
            };
            let what = format!("expected event {:?} {expected}, but the result is {result:?}", event.name);
            return Err(Broken::new(invariant, what));
        }
        Ok(())
    }

    pub(super) fn step_back(&mut self, step: StepBack) {
        for log in self.logs.values_mut() {
            log.producers.step_back(step);
            log.cleaning
                .grace
                .iter_mut()
                .for_each(|grace| grace.since = grace.since.min(Timestamp::from_nanos(step.to)));
            for (arrival, _) in log
                .staged
                .values_mut()
                .filter(|(arrival, _)| super::topic::nanos(arrival.due_ms) <= step.from)
            {
                arrival.due_ms = arrival.due_ms.min(step.to_ms());
            }
        }
    }
}

impl Execution<'_> {
    /// Records and checks the command. Returns its effects, by topic.
    pub(super) fn run(mut self) -> Result<Vec<(PartitionName, Act)>, Broken> {
        let Logged { command, result, .. } = *self.logged;
        let missing = logs_of(command).into_iter().find(|log| !self.has(log));
        match result {
            Ok(answer) => {
                if let Some(log) = missing {
                    let what = format!(
                        "expected the command {} to be refused, because {log:?} does not exist, but it was executed",
                        variant_name(command)
                    );
                    return Err(Broken::new("GenerationHolds", what));
                }
                self.execute(command, answer)?;
            }
            Err(error) => {
                if matches!(error, EventsError::UnknownTopic(_) | EventsError::OtherTopic { .. })
                    && missing.is_none()
                {
                    let what = format!(
                        "expected the command {} to find its topics, but it was refused: {error}",
                        variant_name(command)
                    );
                    return Err(Broken::new("RefusalJustified", what));
                }
            }
        }
        Ok(self.acts)
    }

    fn execute(&mut self, command: &EventsCommand, answer: &EventsAnswer) -> Result<(), Broken> {
        use {EventsAnswer as A, EventsCommand as C};
        match (command, answer) {
            (C::Append { log, transaction, batches, .. }, A::Appended { results, .. })
                if batches.len() == results.len() =>
            {
                self.append(log, *transaction, batches, results)
            }
            (C::Stage { transaction, parts }, _) => self.stage(*transaction, parts, answer),
            (C::Seal(transaction), _) => self.seal(*transaction, answer),
            (C::Resolve { decisions, floor }, A::Done) => self.resolve(decisions, *floor),
            (C::Truncate { log, below }, A::Truncated(start)) => {
                self.act_on(log, |target| target.truncate(*below, *start))
            }
            (C::Compact { log, superseded, tombstones, retention }, A::Compacted(lowest)) => {
                self.act_on(log, |target| target.compact(superseded, (tombstones, *retention), *lowest))
            }
            (C::Cleaned { log, below, has_tombstones, ended }, A::Done) => self.act_on(log, |target| {
                target.note_cleaned(*below, *has_tombstones, *ended);
                Ok(())
            }),
            (C::Hold { log, change, revision }, A::Done) => self.act_on(log, |target| {
                target.move_hold(*change, *revision);
                Ok(())
            }),
            (C::BoundLostTopics { .. } | C::RestoreSavings { .. }, A::Done) => Ok(()),
            (C::Readmit { log, producer_max }, A::Done) => self.act_on(log, |target| {
                target.log.producers.readmit(*producer_max);
                Ok(())
            }),
            (C::RestoreLog { log, events, end }, A::Published(results)) if events.len() == results.len() => {
                self.restore(log, events, *end, results)
            }
            _ => Err(misfit(command, answer)),
        }
    }

    fn restore(
        &mut self,
        log: &LogId,
        events: &[PlacedEvent],
        end: u64,
        results: &[Published],
    ) -> Result<(), Broken> {
        let restored = events.iter().map(|placed| (placed.restored.clone(), placed.statuses.clone()));
        let command = EventsCommand::Restore { topic: log.topic.clone(), events: restored.collect() };
        let answer = EventsAnswer::Published(results.to_vec());
        let topic = self.topics.get_mut(&log.topic).expect("the command's topics exist");
        self.logs.check_staged_ids((&log.topic, topic), &command, &answer)?;
        let first = self.first_item();
        let fields = self.fields;
        self.act_on(log, |target| {
            let counts_timestamps = target.is_log();
            let Target { topic, history, times, compared, effects, .. } = target;
            history.record((&command, &answer), times.now);
            for (item, (placed, result)) in (0..).zip(events.iter().zip(results)) {
                topic.order.skip_to(placed.seq);
                topic.restored(
                    (&placed.restored, result),
                    (Stored { item, ..first }, fields.get(item)),
                    times.now,
                    compared,
                )?;
                if let Published::Accepted { offset, .. } = result
                    && counts_timestamps
                    && !topic.waited.contains(offset)
                    && super::topic::nanos(placed.timestamp) > times.now
                {
                    topic.note_timestamp(*offset, placed.timestamp, times.now);
                }
                // The id of such a record was made up. It is free again once the record is ready.
                if let Published::Accepted { offset, .. } = result
                    && !placed.is_named
                    && !topic.waited.contains(offset)
                {
                    let known = topic.names.remove(&placed.restored.event.name);
                    topic.records.extend(known.map(|known| (*offset, known)));
                    history.untrack(*offset);
                }
            }
            topic.order.skip_to(end);
            effects.extend([Effect::Placed, Effect::Retained]);
            Ok(())
        })?;
        if !events.is_empty() {
            self.acts.push((log.topic.clone(), Act::Said(Box::new((command, Ok(answer))))));
        }
        Ok(())
    }

    /// Applies one step of the command to a topic that exists.
    fn act_on(
        &mut self,
        log: &LogId,
        step: impl FnOnce(&mut Target<'_>) -> Result<(), Broken>,
    ) -> Result<(), Broken> {
        let mut target = Target {
            log: self.logs.logs.entry(log.topic.clone()).or_default(),
            topic: self.topics.get_mut(&log.topic).expect("the command's topics exist"),
            history: self.histories.entry(log.topic.clone()).or_default(),
            times: self.times,
            compared: self.compared,
            effects: Vec::new(),
        };
        step(&mut target)?;
        self.acts.push((log.topic.clone(), Act::Log(target.effects)));
        Ok(())
    }

    fn has(&self, log: &LogId) -> bool {
        self.topics.get(&log.topic).is_some_and(|topic| topic.id == log.id)
    }

    fn first_item(&self) -> Stored {
        Stored { op: self.times.op, index: self.logged.index, item: 0 }
    }
}

impl Log {
    /// Returns the transaction and the offset of the first staged event with this message id.
    fn staged_as(&self, name: &EventName) -> Option<(u64, u64)> {
        self.staged.iter().find(|(_, (arrival, _))| arrival.name.as_ref() == Some(name)).map(|(key, _)| *key)
    }
}

impl Target<'_> {
    /// Makes a committed event, or a record outside transactions, scheduled or ready.
    fn admit(&mut self, arrival: Arrival, bytes: u64) {
        let now = self.times.now;
        if let Some(timestamp) = self.log.timestamps.remove(&arrival.offset)
            && self.is_log()
        {
            self.topic.note_timestamp(arrival.offset, timestamp, now);
        }
        if let Some(name) = &arrival.name {
            self.topic.crowding.add(&self.topic.config, arrival.shares_name, now);
            self.history.admit(name, arrival.offset, arrival.due_ms, now);
        }
        self.effects.push(Effect::Admitted { arrival: Box::new(arrival.clone()), bytes });
        self.topic.admit(arrival, now, self.compared);
    }

    /// Holds an event aside until its transaction is decided.
    fn hold(&mut self, transaction: u64, arrival: Arrival, bytes: u64) {
        self.topic.unadmitted += 1;
        let earlier = self.log.staged.insert((transaction, arrival.offset), (arrival, bytes));
        assert!(earlier.is_none(), "each staged event has its own offset");
    }

    /// Returns true if `count` more scheduled events exceed the limit. Each staged event counts as one.
    fn exceeds_pending(&self, count: u64) -> bool {
        let pending = self.topic.order.scheduled() + self.log.staged.len() as u64;
        count > 0 && pending + count > self.topic.config.pending_max
    }

    /// Returns true if `count` more message ids may exceed the limit. Each staged event counts as one.
    fn may_exceed_ids(&self, count: u64) -> bool {
        let ids = self.topic.crowding.ids_max() + self.log.staged.len() as u64;
        count > 0 && ids + count > self.topic.config.dedup_ids_max
    }
}

fn logs_of(command: &EventsCommand) -> Vec<&LogId> {
    use EventsCommand as C;
    match command {
        C::Append { log, .. }
        | C::Truncate { log, .. }
        | C::Compact { log, .. }
        | C::Cleaned { log, .. }
        | C::Hold { log, .. }
        | C::Readmit { log, .. }
        | C::RestoreSavings { log, .. }
        | C::RestoreLog { log, .. } => vec![log],
        C::Stage { parts, .. } => parts.iter().map(|part| &part.log).collect(),
        _ => Vec::new(),
    }
}

#[track_caller]
fn misfit(command: &EventsCommand, answer: &EventsAnswer) -> Broken {
    let what =
        format!("expected an answer that fits the command {}, but it is {answer:?}", variant_name(command));
    Broken::new("FateIsTrue", what)
}
