//! Drives the real executor and the oracle with the same entries, without a cluster.

use chronon_core::kernel::{ChrApplication, Cursor, Outcome, Schema};
use chronon_core::types::{Blob, Entry};
use chronon_db::builtin::BuiltinState;
use chronon_db::events::{
    Encoding, Events, EventsCommand, EventsQuery, EventsState, EventsView, FieldTable, GroupView, JobOptions,
    LogId, OptionalFields,
};

use super::tiering::{STEPS_MAX, Subject, Tiering};
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::event_fates::{Compared, Ledger, ask};
use crate::workload::scripted::{Scripted, lone_group};

/// A command with the options of each of its events, if they have any.
#[derive(Clone, Debug)]
pub(in super::super) struct Order {
    pub command: EventsCommand,
    pub jobs: Vec<JobOptions>,
}

/// A log entry. Without commands, it is a wake-up.
#[derive(Clone, Debug)]
pub(in super::super) struct Line {
    /// Its time after the start.
    pub at_ns: u64,
    pub orders: Vec<Order>,
}

pub(in super::super) struct Run {
    pub scripted: Scripted,
    pub(in super::super) ledger: Ledger,
    pub compared: Compared,
    tiering: Option<Tiering>,
}

impl Run {
    /// Starts a group under schema 3.
    #[cfg(test)]
    pub(in super::super) fn new() -> Self {
        Self::start(Schema(3), None)
    }

    pub(super) fn start(schema: Schema, tiering: Option<Tiering>) -> Self {
        let init = &lone_group("events");
        let mut run = Self {
            scripted: Scripted::new(init),
            ledger: Ledger::new(init),
            compared: Compared::default(),
            tiering,
        };
        run.judge(&run.scripted.registration.clone()).expect("an empty group breaks nothing");
        let activation = run.scripted.activate(0, schema);
        run.judge(&activation).expect("an empty group breaks nothing");
        run
    }

    /// Moves some rows to disk before the entry at `at_ns`, if this run does so. Each change takes a nanosecond.
    pub(super) fn write_runs(&mut self, at_ns: u64) -> Result<(), Broken> {
        let has_time = !self.scripted.is_past(at_ns.saturating_sub(STEPS_MAX + 1));
        let Some(tiering) = self.tiering.as_mut().filter(|_| has_time) else { return Ok(()) };
        for _ in 0..tiering.draw_steps(self.scripted.head()) {
            if let Some(entry) = self.tiering.as_mut().and_then(|tiering| tiering.step(self.scripted.head()))
            {
                self.scripted.apply(&entry);
                self.judge(&entry)?;
            }
        }
        Ok(())
    }

    /// Checks that the rows on disk change no answer about any partition.
    pub(super) fn compare_answers(&mut self) -> Result<(), Broken> {
        let Some(tiering) = &mut self.tiering else { return Ok(()) };
        let executor = &self.scripted.executor;
        for (topic, known) in self.ledger.model.topics.iter() {
            let EventsView::Partition(view) = ask(executor, EventsQuery::Partition { topic: topic.clone() })
            else {
                continue;
            };
            let log = LogId { topic: topic.clone(), id: known.id };
            let groups = view.groups.into_iter().map(|group| group.name).collect();
            tiering.compare_answers(&Subject { log, groups }, self.scripted.head().timestamp(), executor)?;
        }
        Ok(())
    }

    /// Checks that only rows which the manual calls pinned cannot move to disk, after some entries.
    pub(super) fn check_rows_leave(&mut self) -> Result<(), Broken> {
        let is_due = self.scripted.head().op().get().is_multiple_of(FREEZE_EVERY);
        let Some(tiering) = self.tiering.as_ref().filter(|_| is_due) else { return Ok(()) };
        self.compared.freezes += 1;
        let mut pinned_max = 0;
        for (name, topic) in self.ledger.model.topics.iter() {
            let EventsView::Partition(view) = self.ask(EventsQuery::Partition { topic: name.clone() }) else {
                continue;
            };
            let floor = view.groups.iter().map(|group| group.floor).min().unwrap_or(view.next_seq);
            // A redriven letter waits below its group's floor.
            let redriven = |group: &GroupView| group.lag.saturating_sub(view.next_seq - group.floor);
            let waiting: u64 = view
                .groups
                .iter()
                .map(|group| group.dead + group.resting + group.open + redriven(group))
                .sum();
            let wanted =
                if topic.config.retain_bytes.is_some() { view.kept } else { view.next_seq - floor + waiting };
            let singletons = topic.jobs.options.values().filter(|job| !job.singleton.is_empty()).count();
            let ready = view.kept.min(wanted + singletons as u64);
            // An expired event has a second row for its id.
            pinned_max += ready + ready.min(topic.expires.len() as u64) + topic.shared_count;
        }
        tiering.check_rows_leave(self.scripted.head(), pinned_max)
    }

    /// Executes an entry without showing it to the oracle.
    pub(in super::super) fn execute(&mut self, line: &Line) -> (Entry, Vec<Outcome>) {
        if line.orders.is_empty() || self.scripted.is_past(line.at_ns) {
            return (self.scripted.wake(line.at_ns), Vec::new());
        }
        let bodies = line.orders.iter().map(Order::body).collect();
        self.scripted.execute_all(line.at_ns, bodies)
    }

    pub(in super::super) fn judge(&mut self, entry: &Entry) -> Result<(), Broken> {
        self.ledger.apply(entry, &mut self.compared)?;
        self.tiering.iter_mut().try_for_each(|tiering| tiering.follow(entry, &self.scripted.executor))
    }

    pub(in super::super) fn audit(&mut self) -> Result<(), Broken> {
        self.ledger.audit(&mut self.compared)
    }

    /// Checks that a snapshot restores exactly the state.
    pub(super) fn check_snapshot(&mut self) -> Result<(), Broken> {
        self.compared.snapshots += 1;
        let executor = &self.scripted.executor;
        let BuiltinState::Events(state) = executor.state() else { unreachable!("the group has events") };
        let mut restored = EventsState::default();
        let mut next = Some(Cursor::START);
        while let Some(cursor) = next {
            let mut slice = Vec::new();
            next = Events.snapshot(state, cursor, &mut slice);
            Events.restore(&mut restored, executor.schema(), &slice).expect("a build reads its own snapshot");
        }
        if restored != *state {
            let what = format!(
                "expected a snapshot to restore the state after op {}, but it differs",
                executor.applied()
            );
            return Err(Broken::new("SnapshotRestores", what));
        }
        Ok(())
    }

    pub(in super::super) fn ask(&self, question: EventsQuery) -> EventsView {
        ask(&self.scripted.executor, question)
    }
}

impl Order {
    fn body(&self) -> Blob {
        let mut fields = FieldTable::default();
        for (item, job) in (0..).zip(&self.jobs).filter(|(_, job)| **job != JobOptions::default()) {
            let mut row = Box::<OptionalFields>::default();
            row.job = Some(job.clone());
            fields.push(item, row);
        }
        Encoding::default().encode_with(self.command.clone(), fields)
    }
}

impl From<EventsCommand> for Order {
    fn from(command: EventsCommand) -> Self {
        Self { command, jobs: Vec::new() }
    }
}

/// The ops between two checks of the pinned rows.
const FREEZE_EVERY: u64 = 32;
