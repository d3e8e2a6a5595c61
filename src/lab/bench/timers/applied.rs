//! Measures timers in one replica's state machine: the time to publish, cancel, reschedule and fire
//! events, their memory, and the time to write and restore their snapshot.
//!
//! The measured code is [`Executor::apply`]. It decodes the command, hashes its names, records the
//! message id, sets the timer and caches the reply. Building and hashing the entries is not
//! measured.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use chronon_core::codec::{self, ByteWriter};
use chronon_core::engine::EngineConfig;
use chronon_core::kernel::{Batch, ChrApplication, Command, Executed, Executor, Outcome, SnapshotReader};
use chronon_core::node::SNAPSHOT_PIECE_BYTES_MAX;
use chronon_core::types::{
    Blob, ClientId, ClusterId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, NoMarks, NodeId,
    RequestNumber, SessionId, Timestamp, View,
};
use chronon_db::events::{
    ALARMS_MAX, BATCH_MAX, Due, EventName, Events, EventsCommand, EventsQuery, EventsView, First, NewEvent,
    TopicConfig,
};
use serde_json::{Value, json};

use super::super::resident::Resident;
use super::drawn::{Drawn, NOW_MS, YEAR_MS};

/// The results, with `pending` timers in the state.
#[derive(Debug)]
pub(super) struct Applied {
    publish: Duration,
    cancel: Duration,
    reschedule: Duration,
    fire: Duration,
    changed: u64,
    pending: u64,
    /// The growth of the process's resident memory while the state was filled.
    resident_bytes: u64,
    snapshot_bytes: usize,
    written_in: Duration,
    restored_in: Duration,
    restore_step_max: Duration,
}

/// A group's executor, with the session of its only client.
struct Group {
    executor: Executor<Events>,
    last: EntryHeader,
    session: SessionId,
    number: u64,
    executed: Vec<Executed>,
    /// Time spent in the executor.
    spent: Duration,
}

/// Publishes `timers` events, then changes and fires some of them.
pub(super) fn measure(timers: u64) -> anyhow::Result<Applied> {
    let mut drawn = Drawn::new();
    let before = Resident::now()?;
    let mut group = Group::with_topic(timers)?;
    for numbers in batches(timers) {
        let events = numbers.map(|number| event(number, drawn.due_ms())).collect();
        group.apply(&[EventsCommand::Publish { topic: TOPIC.into(), events }])?;
    }
    let publish = group.taken();
    let resident_bytes = Resident::now()?.since(before);
    let (body, written_in, restore_steps) = group.saved_and_restored()?;
    // Each event is changed at most once: even numbers are cancelled, odd ones rescheduled.
    let changed = CHANGED_MAX.min(timers / 4);
    let mut order = drawn.scattered(timers / 2);
    for _ in batches(changed) {
        let cancel =
            |number: u64| EventsCommand::CancelHolder { topic: TOPIC.into(), event: name(2 * number) };
        let commands: Vec<_> = order.by_ref().take(BATCH).map(cancel).collect();
        group.apply(&commands)?;
    }
    let cancel = group.taken();
    let mut order = drawn.scattered(timers / 2);
    for _ in batches(changed) {
        let put_off = |number: u64| {
            let event = name(2 * number + 1);
            let due = Due::At(drawn.due_ms());
            EventsCommand::RescheduleHolder { topic: TOPIC.into(), event, due }
        };
        let commands: Vec<_> = order.by_ref().take(BATCH).map(put_off).collect();
        group.apply(&commands)?;
    }
    let reschedule = group.taken();
    let pending = group.pending()?;
    let end = Timestamp::from_nanos((NOW_MS + 2 * YEAR_MS) * NANOS_PER_MS);
    let entries = (changed / u64::from(ALARMS_MAX)).max(1);
    for turn in 0..entries {
        group.wake(Timestamp::from_nanos(end.as_nanos() + turn))?;
    }
    let fire = group.taken();
    let fired = pending - group.pending()?;
    anyhow::ensure!(
        fired == (entries * u64::from(ALARMS_MAX)).min(pending),
        "only {fired} of {pending} timers have fired"
    );
    let each = |total: Duration, count: u64| total / u32::try_from(count.max(1)).unwrap_or(u32::MAX);
    let changes = batches(changed).map(|batch| batch.end - batch.start).sum::<u64>().max(1);
    Ok(Applied {
        publish: each(publish, timers),
        cancel: each(cancel, changes),
        reschedule: each(reschedule, changes),
        fire: each(fire, fired),
        changed: changes,
        pending: timers,
        resident_bytes,
        snapshot_bytes: body,
        written_in,
        restored_in: restore_steps.iter().sum(),
        restore_step_max: restore_steps.into_iter().max().unwrap_or_default(),
    })
}

impl Applied {
    /// Returns the table rows: each operation and its mean time in nanoseconds.
    pub(super) fn lines(&self) -> [(&'static str, u128); 4] {
        [
            ("publish", self.publish.as_nanos()),
            ("cancel", self.cancel.as_nanos()),
            ("reschedule", self.reschedule.as_nanos()),
            ("fire", self.fire.as_nanos()),
        ]
    }

    pub(super) fn bytes_each(&self) -> f64 {
        self.resident_bytes as f64 / self.pending as f64
    }

    pub(super) fn words(&self) -> String {
        format!(
            "memory for a scheduled event with its message id: {:.0} bytes resident; a snapshot of all events: {:.1} MB, \
             written in {:.2} s, restored in {:.2} s, in steps of up to {:.1} ms",
            self.bytes_each(),
            self.snapshot_bytes as f64 / 1e6,
            self.written_in.as_secs_f64(),
            self.restored_in.as_secs_f64(),
            self.restore_step_max.as_secs_f64() * 1e3,
        )
    }

    pub(super) fn json(&self) -> Value {
        let [publish, cancel, reschedule, fire] = self.lines().map(|(_, ns)| ns as f64);
        json!({
            "pending": self.pending,
            "changed": self.changed,
            "publish_ns": publish,
            "cancel_ns": cancel,
            "reschedule_ns": reschedule,
            "fire_ns": fire,
            "resident_bytes_each": self.bytes_each(),
            "snapshot_bytes": self.snapshot_bytes,
            "snapshot_written_s": self.written_in.as_secs_f64(),
            "snapshot_restored_s": self.restored_in.as_secs_f64(),
            "restore_step_max_s": self.restore_step_max.as_secs_f64(),
        })
    }
}

impl Group {
    fn with_topic(timers: u64) -> anyhow::Result<Self> {
        let init = GroupInit {
            cluster: ClusterId::new(1),
            group: GroupId::new(1),
            kind: "events".to_owned(),
            voters: vec![NodeId::new(1)],
            sessions_max: 1000,
            archive: None,
        };
        let last = init.genesis();
        let mut group = Self {
            executor: Executor::new(Events, init),
            last,
            session: SessionId::default(),
            number: 0,
            executed: Vec::new(),
            spent: Duration::ZERO,
        };
        let schema = codec::encode(&Events::SCHEMA).into();
        group.apply_entry(&Entry::next(
            &last,
            EntryKind::Activation,
            View::new(1),
            last.timestamp().next(),
            schema,
        ))?;
        group.apply_commands(&[Command::register(CLIENT)])?;
        if let Some(Executed { outcome: Outcome::Registered { session }, .. }) = group.executed.pop() {
            group.session = session;
        }
        let config = TopicConfig { pending_max: timers, dedup_ids_max: timers, ..TopicConfig::default() };
        group.apply(&[EventsCommand::Open { topic: TOPIC.into(), config, id: 1 }])?;
        group.taken();
        Ok(group)
    }

    /// Applies one entry with these commands. Fails unless all succeed.
    fn apply(&mut self, commands: &[EventsCommand]) -> anyhow::Result<()> {
        let command = |command: &EventsCommand| {
            self.number += 1;
            let body = command.body();
            Command { client: CLIENT, session: self.session, number: RequestNumber::new(self.number), body }
        };
        let commands: Vec<Command> = commands.iter().map(command).collect();
        self.apply_commands(&commands)?;
        let refused = self.executed.drain(..).find(|executed| !matches!(executed.outcome, Outcome::Done(_)));
        anyhow::ensure!(refused.is_none(), "a command of the timer benchmark failed: {refused:?}");
        Ok(())
    }

    fn apply_commands(&mut self, commands: &[Command]) -> anyhow::Result<()> {
        let mut batch = Batch::default();
        commands.iter().for_each(|command| batch.push(command));
        let time = self.last.timestamp().next().max(Timestamp::from_nanos(NOW_MS * NANOS_PER_MS));
        self.apply_entry(&Entry::next(&self.last, EntryKind::Commands, View::new(1), time, batch.finish()))
    }

    fn wake(&mut self, at: Timestamp) -> anyhow::Result<()> {
        self.apply_entry(&Entry::next(&self.last, EntryKind::Wakeup, View::new(1), at, Bytes::new()))
    }

    fn apply_entry(&mut self, entry: &Entry) -> anyhow::Result<()> {
        let began = Instant::now();
        let applied = self.executor.apply(entry, &mut self.executed, &mut NoMarks);
        self.spent += began.elapsed();
        self.last = *entry.header();
        applied.map_err(|halt| anyhow::anyhow!("the application halted: {}", halt.what))
    }

    fn taken(&mut self) -> Duration {
        std::mem::take(&mut self.spent)
    }

    fn pending(&self) -> anyhow::Result<u64> {
        match self.executor.query(First(EventsQuery::Partition { topic: TOPIC.into() })) {
            Ok(First(EventsView::Partition(partition))) => Ok(partition.scheduled),
            other => anyhow::bail!("cannot query the partition: {other:?}"),
        }
    }

    /// Returns the size of a snapshot, the time to write it, and the times of the steps that restore
    /// it, one for each chunk of a transfer.
    fn saved_and_restored(&self) -> anyhow::Result<(usize, Duration, Vec<Duration>)> {
        let mut body = ByteWriter::default();
        let began = Instant::now();
        let mut writer = self.executor.snapshot(self.last);
        while writer.go_on(SNAPSHOT_PIECE_BYTES_MAX, &mut body) {}
        let written_in = began.elapsed();
        drop(writer);
        let mut reader = SnapshotReader::new(Events, self.executor.init().clone());
        let mut steps = Vec::new();
        let failed = "cannot restore the snapshot that was just written";
        for end in (0..body.as_slice().len()).step_by(EngineConfig::default().snapshot_chunk_bytes as usize) {
            let began = Instant::now();
            reader = reader.advance(&body.as_slice()[..end], usize::MAX).context(failed)?;
            steps.push(began.elapsed());
        }
        let began = Instant::now();
        let (restored, _) = reader.finish(body.as_slice()).context(failed)?;
        steps.push(began.elapsed());
        anyhow::ensure!(
            restored.state() == self.executor.state(),
            "the state restored from the benchmark's snapshot differs from the original"
        );
        Ok((body.as_slice().len(), written_in, steps))
    }
}

/// Splits `0..count` into batches.
fn batches(count: u64) -> impl Iterator<Item = std::ops::Range<u64>> {
    (0..count).step_by(BATCH).map(move |from| from..(from + BATCH_MAX).min(count))
}

fn name(number: u64) -> EventName {
    EventName { partition_key: String::new(), message_id: format!("timer-{number}") }
}

fn event(number: u64, due_ms: i64) -> NewEvent {
    NewEvent {
        name: name(number),
        ordering_key: String::new(),
        due: Due::At(due_ms),
        expires: None,
        payload: Blob::default(),
        meta: Vec::new(),
        allow_duplicate: false,
    }
}

const CLIENT: ClientId = ClientId::new(1);
const TOPIC: &str = "bench";
/// The number of events, or changes to events, in one entry.
const BATCH: usize = BATCH_MAX as usize;
/// The limit of events for each operation: cancel, reschedule and fire.
const CHANGED_MAX: u64 = 1_000_000;
const NANOS_PER_MS: u64 = 1_000_000;
