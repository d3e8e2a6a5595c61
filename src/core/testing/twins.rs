//! Gives the same entries to two executors: one keeps all rows in memory, and one has runs. Every reply must agree.
//!
//! No entry stays in memory, so each block comes through a read. The archive drops a piece as soon as no run lists it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::codec;
use crate::kernel::runs::{self, BlockCache, Builder, Reads, Source, Tuning};
use crate::kernel::{Applied, Applier, Batch, ChrApplication, Command, Cursor, Executor, Outcome};
use crate::types::slices::{frame_contents, put_frame};
use crate::types::{
    ClientId, ClusterId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, NoMarks, NodeId, Op, Prng,
    RequestNumber, SessionId, StoredKind, Timestamp, View, usize_of,
};

pub struct Twins<A: ChrApplication> {
    pub plain: Executor<A>,
    pub tiered: Executor<A>,
    pub now_ms: u64,
    pub change_count: u64,
    pub read_count: u64,
    /// True to let the executor with runs take more wake-ups for its work.
    pub may_lag: bool,
    draw: Prng,
    tuning: Tuning,
    pub(crate) builder: Builder,
    cache: BlockCache,
    /// A change that is built, and waits while other entries overtake it.
    built: Option<Bytes>,
    archive: BTreeMap<Op, Bytes>,
    head: EntryHeader,
    request_count: u64,
}

impl<A: ChrApplication> Twins<A> {
    /// Draws tiny sizes.
    pub fn new(application: A, kind: &str, seed: u8) -> Self {
        let mut draw = Prng::from_key([!seed; 32]);
        let mut pick = |sizes: [usize; 3]| sizes[usize_of(draw.below(3))];
        let tuning = Tuning {
            hot_rows_max: Some([0, 3, 8][pick([0, 1, 2])]),
            slack_rows: 0,
            cache_bytes: pick([0, 1000, 1 << 20]),
            block_bytes: pick([40, 200, 4096]),
            piece_bytes: pick([100, 400, 1 << 16]),
            fitting_bytes: usize::MAX,
            merge_runs: pick([2, 3, 8]),
            listed_rows: pick([1, 5, 100]),
            ..Tuning::default()
        };
        Self::with_tuning(application, kind, seed, tuning)
    }

    pub fn with_tuning(application: A, kind: &str, seed: u8, tuning: Tuning) -> Self {
        let init = GroupInit {
            cluster: ClusterId::new(1),
            group: GroupId::new(1),
            kind: kind.to_string(),
            voters: vec![NodeId::new(1)],
            sessions_max: 4,
            archive: None,
        };
        let mut twins = Self {
            plain: Executor::new(application.clone(), init.clone()),
            tiered: Executor::new(application, init.clone()),
            now_ms: 1_000_000,
            change_count: 0,
            read_count: 0,
            may_lag: false,
            draw: Prng::from_key([seed; 32]),
            tuning,
            builder: Builder::default(),
            cache: BlockCache::default(),
            built: None,
            archive: BTreeMap::new(),
            head: init.genesis(),
            request_count: 0,
        };
        twins.cache.resize(tuning.cache_bytes);
        let mut batch = Batch::default();
        batch.push(&Command::register(CLIENT));
        twins.apply(&twins.entry(EntryKind::Commands, batch.finish()));
        twins.apply(&twins.entry(EntryKind::Activation, codec::encode(&A::SCHEMA).into()));
        twins
    }

    pub fn commands_entry(&mut self, bodies: &[Vec<u8>]) -> Entry {
        let mut batch = Batch::default();
        for body in bodies {
            self.request_count += 1;
            let number = RequestNumber::new(self.request_count);
            batch.push(&Command {
                client: CLIENT,
                session: SessionId::new(1),
                number,
                body: body.clone().into(),
            });
        }
        self.entry(EntryKind::Commands, batch.finish())
    }

    /// Executes commands in one entry.
    pub fn execute(&mut self, bodies: &[Vec<u8>]) -> Vec<Outcome> {
        let entry = self.commands_entry(bodies);
        self.apply(&entry)
    }

    /// Advances the time, and fires the timers that are then due.
    pub fn pass(&mut self, ms: u64) {
        self.now_ms += ms;
        while self.tiered.next_wakeup().is_some_and(|at| at <= self.next_timestamp()) {
            self.apply(&self.entry(EntryKind::Wakeup, Bytes::new()));
        }
    }

    pub fn set_time_back(&mut self, ms: u64) {
        self.now_ms -= ms;
        let from = codec::encode(&self.head.timestamp()).into();
        let to = Timestamp::from_nanos(self.now_ms * MS);
        self.apply(&Entry::next(&self.head, EntryKind::Wakeup, View::new(1), to, from));
    }

    pub fn query(&mut self, request: &A::QueryRequest) -> A::QueryResponse {
        let response = self.query_tiered(request);
        assert!(codec::encode(&response) == codec::encode(&self.plain.query(request.clone()).unwrap()));
        response
    }

    /// Like [`Self::query`], for an answer whose pages may end elsewhere.
    pub fn query_tiered(&mut self, request: &A::QueryRequest) -> A::QueryResponse {
        let mut state = self.tiered.state().clone();
        if let Some(mut search) = self.tiered.search_for_query(request) {
            let tables = self.tiered.application().tiered_mut(&mut state).unwrap();
            while !search.advance(tables, &mut Source { cache: &mut self.cache, log: &|_| None }) {
                self.read_count += serve(&mut search.reads, &self.archive, Some(&mut self.cache));
            }
            search.admit_to_copy(tables);
        }
        self.tiered.query_state(&state, self.tiered.applied(), request.clone()).unwrap()
    }

    /// Takes a few steps of the builder, and at times restarts, changes the primary or moves the pieces.
    pub fn disturb(&mut self) {
        match self.draw.below(60) {
            0 => self.builder = Builder::default(),
            1 => self.restart(),
            2 => self.builder.move_below = self.head.op(),
            3..=9 => self.recount_pins(3),
            _ => {}
        }
        for _ in 0..self.draw.below(12) {
            self.build();
        }
    }

    pub fn build_all(&mut self) {
        while self.build() {}
    }

    /// Builds all that an idle node would, after commands of this size.
    pub fn rest(&mut self, command_bytes: u64) {
        self.builder.note_applied(command_bytes);
        self.builder.is_resting = true;
        self.build_all();
        self.recount_pins(10);
        self.build_all();
        self.builder.is_resting = false;
    }

    /// Counts the pinned rows again, as this many heartbeats would.
    pub fn recount_pins(&mut self, heartbeats: u32) {
        for _ in 0..heartbeats {
            self.builder.recount_pins(self.tiered.tiered().unwrap(), self.head.op(), &self.tuning);
        }
    }

    pub fn snapshot_bytes(&self) -> usize {
        slices(self.tiered.application(), self.tiered.state()).iter().map(Vec::len).sum()
    }

    pub fn assert_equal_states(&self) {
        let application = self.tiered.application();
        let mut state = self.tiered.state().clone();
        runs::admit_all(application.tiered_mut(&mut state).unwrap(), &|op| self.archive.get(&op).cloned());
        assert!(slices(application, &state) == slices(application, self.plain.state()), "the states differ");
    }

    /// Returns false if there was nothing to do.
    pub fn build(&mut self) -> bool {
        if let Some(payload) = self.built.take() {
            let entry = self.entry(StoredKind::Run, payload);
            self.archive.insert(entry.op(), entry.payload().clone());
            self.builder.proposed(entry.op());
            self.apply(&entry);
            self.builder.follow(entry.op());
            self.change_count += 1;
            return true;
        }
        let state = self.tiered.tiered().unwrap();
        self.builder.survey(state, &self.tuning);
        for reads in self.builder.reads().filter(|reads| reads.is_waiting()) {
            self.read_count += serve(reads, &self.archive, None);
        }
        let has_work = self.builder.has_work();
        if has_work {
            self.built = self.builder.step(state, &|_| None, &self.tuning);
        }
        has_work
    }

    pub fn restart(&mut self) {
        let application = self.tiered.application().clone();
        let mut state = application.genesis(self.tiered.init());
        for slice in slices(&application, self.tiered.state()) {
            assert!(application.restore(&mut state, A::SCHEMA, &slice).is_ok());
        }
        self.tiered.state = state;
        self.builder = Builder::default();
        self.cache.retain(|_| false);
    }

    fn apply(&mut self, entry: &Entry) -> Vec<Outcome> {
        let mut expected = Vec::new();
        self.plain.apply(entry, &mut expected, &mut NoMarks).unwrap();
        let mut executed = Vec::new();
        let mut applier = Applier::default();
        loop {
            let source = &mut Source { cache: &mut self.cache, log: &|_| None };
            if applier.apply(&mut self.tiered, entry, source, &mut executed, &mut NoMarks).unwrap()
                == Applied::Now
            {
                break;
            }
            self.read_count += serve(applier.reads().unwrap(), &self.archive, Some(&mut self.cache));
        }
        assert_eq!(executed, expected, "op {}", entry.op());
        if !self.may_lag {
            assert_eq!(self.tiered.next_wakeup(), self.plain.next_wakeup(), "op {}", entry.op());
            assert_eq!(self.tiered.oldest_referenced_op(), self.plain.oldest_referenced_op());
        }
        let live: BTreeSet<Op> =
            self.tiered.tiered().into_iter().flat_map(runs::pieces).map(|(op, _)| op).collect();
        assert_eq!(self.tiered.oldest_piece(), live.first().copied());
        self.archive.retain(|op, _| live.contains(op));
        self.head = *entry.header();
        executed.into_iter().map(|done| done.outcome).collect()
    }

    fn entry(&self, kind: impl Into<StoredKind>, payload: Bytes) -> Entry {
        Entry::next_of_kind(&self.head, kind.into(), View::new(1), self.next_timestamp(), payload)
    }

    fn next_timestamp(&self) -> Timestamp {
        Timestamp::from_nanos(self.now_ms * MS).max(self.head.timestamp().next())
    }
}

/// Returns the number of reads. A piece that is gone gives nothing, as for a merge that has become needless.
fn serve(reads: &mut Reads, archive: &BTreeMap<Op, Bytes>, mut cache: Option<&mut BlockCache>) -> u64 {
    let missing = reads.missing().to_vec();
    reads.send(0);
    let mut read_count = 0;
    for wanted in missing {
        let Some(payload) = archive.get(&wanted.first.op) else {
            assert!(cache.is_none(), "a search needs a piece that no run lists");
            continue;
        };
        let mut frames = Vec::new();
        for (_, block) in
            (0..).zip(frame_contents(payload)).filter(|(frame, _)| wanted.items().contains(frame))
        {
            put_frame(&mut frames, &block);
        }
        reads.take(wanted.first.op, wanted.first.item, &frames.into(), cache.as_deref_mut());
        read_count += 1;
    }
    reads.end_round();
    read_count
}

fn slices<A: ChrApplication>(application: &A, state: &A::State) -> Vec<Vec<u8>> {
    let mut slices = Vec::new();
    let mut next = Some(Cursor::START);
    while let Some(cursor) = next {
        let mut slice = Vec::new();
        next = application.snapshot(state, cursor, &mut slice);
        slices.push(slice);
    }
    slices
}

const CLIENT: ClientId = ClientId::new(1);
const MS: u64 = 1_000_000;
