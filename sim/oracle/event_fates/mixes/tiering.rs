//! Gives a mix a second execution whose rows move to disk. No reply, timer or query may differ (`ApplyPure`).

use chronon_core::kernel::runs::Tuning;
use chronon_core::kernel::{Executor, RunWriter};
use chronon_core::types::{Entry, EntryHeader, GroupInit, Timestamp};
use chronon_db::builtin::{Builtin, BuiltinQuery};
use chronon_db::events::{EventsQuery, KeptFrom, LogId, LogRead};

use super::samples::{MS, name};
use crate::oracle::event_fates::broken::Broken;
use crate::oracle::with_runs::WithRuns;
use crate::random::{Draw, Purpose, Randomness};

pub(super) struct Tiering {
    twin: WithRuns<Builtin>,
    writer: RunWriter,
    tuning: Tuning,
    draw: Draw,
}

/// A partition and its consumer groups, as the model knows them.
pub(super) struct Subject {
    pub log: LogId,
    pub groups: Vec<String>,
}

impl Tiering {
    pub(super) fn new(seed: u64, init: &GroupInit) -> Self {
        let mut draw = Randomness::new(seed, 0).draw(Purpose::Config, 0, &[]);
        let tuning = Tuning {
            hot_rows_max: Some(*draw.pick(&[0, 2, 6, 20])),
            block_bytes: *draw.pick(&[64, 256, 4096]),
            piece_bytes: *draw.pick(&[400, 4096, 1 << 16]),
            merge_runs: *draw.pick(&[2, 3, 8]),
            listed_rows: *draw.pick(&[5, 100]),
            ..Tuning::default()
        };
        Self { twin: WithRuns::new(Builtin, init), writer: RunWriter::default(), tuning, draw }
    }

    /// Returns the number of steps for the writer before the next entry. At times, the primary changes first.
    pub(super) fn draw_steps(&mut self, head: &EntryHeader) -> u64 {
        match self.draw.below(60) {
            0 => self.writer = RunWriter::default(),
            1 => self.writer.move_pieces_below(head.op()),
            _ => {}
        }
        *self.draw.pick(&[0, 0, 0, 0, 1, 2, STEPS_MAX])
    }

    /// Lets the writer take a step. Returns the entry after `head`, if that is complete.
    pub(super) fn step(&mut self, head: &EntryHeader) -> Option<Entry> {
        self.writer.step(&self.twin.executor, head, &|op| self.twin.change(op), &self.tuning)
    }

    /// Applies the entry that `in_memory` has just applied.
    pub(super) fn follow(&mut self, entry: &Entry, in_memory: &Executor<Builtin>) -> Result<(), Broken> {
        let followed = self.twin.follow(entry, in_memory.state(), in_memory.digest());
        followed.map_err(|what| Broken::new("ApplyPure", what))
    }

    /// Checks that a copy without any share of memory keeps at most `pinned_max` rows there.
    pub(super) fn check_rows_leave(&self, head: &EntryHeader, pinned_max: u64) -> Result<(), Broken> {
        let counted = self.twin.clone().count_pinned_rows(*head);
        let count = counted.map_err(|what| Broken::new("RowsLeave", what))?;
        if count <= pinned_max {
            return Ok(());
        }
        let what = format!(
            "expected at most {pinned_max} pinned rows after op {}, but {count} stay in memory",
            head.op()
        );
        Err(Broken::new("RowsLeave", what))
    }

    /// Asks both executions one query about a partition.
    pub(super) fn compare_answers(
        &mut self,
        subject: &Subject,
        now: Timestamp,
        in_memory: &Executor<Builtin>,
    ) -> Result<(), Broken> {
        let query = self.draw_query(subject, now);
        let expected = in_memory.query(query.clone());
        let found = self.twin.executor.query_with_runs(query.clone(), &|op| self.twin.change(op));
        if found == expected {
            return Ok(());
        }
        let op = in_memory.applied();
        let what = format!(
            "expected {query:?} to get {expected:?} after op {op}, but with rows on disk it gets {found:?}"
        );
        Err(Broken::new("ApplyPure", what))
    }

    /// A mix has too few rows to fill a page, so no page may end elsewhere.
    fn draw_query(&mut self, subject: &Subject, now: Timestamp) -> BuiltinQuery {
        let draw = &mut self.draw;
        let topic = subject.log.topic.clone();
        let group =
            if subject.groups.is_empty() { String::new() } else { draw.pick(&subject.groups).clone() };
        let number = draw.tailed(20);
        let event = name(&format!("m{number}"));
        let recent = Timestamp::from_nanos(now.as_nanos() - draw.tailed(1000 * MS));
        let query = match draw.below(14) {
            0 => EventsQuery::Kept { topic, group, from: KeptFrom::Seq(number) },
            1 => EventsQuery::Kept { topic, group, from: KeptFrom::Time(recent) },
            2 => EventsQuery::Dead { topic, group, from: 0 },
            3 => EventsQuery::Named { topic, event },
            4 => EventsQuery::Cancelled { topic, offsets: (number..number + 10).collect() },
            5 => EventsQuery::Outcome { topic, offset: number },
            6 => EventsQuery::Notices { after: 0 },
            7 => EventsQuery::GroupJobs { topic, group },
            8 => {
                let since_ms = draw.coin().then(|| (recent.as_nanos() / MS) as i64);
                let read = LogRead { log: subject.log.clone(), from: number, since_ms, bytes_max: u32::MAX };
                EventsQuery::Logs { reads: vec![read], bytes_max: u32::MAX }
            }
            9 => EventsQuery::Event { topic, event },
            10 => EventsQuery::Scheduled { topic, after: None },
            11 => EventsQuery::Past { topic, after: None },
            12 => EventsQuery::Endings { topic, from: number },
            _ => EventsQuery::Partition { topic },
        };
        BuiltinQuery::events(query)
    }
}

/// Enough for a freeze of several lanes.
pub(super) const STEPS_MAX: u64 = 12;
