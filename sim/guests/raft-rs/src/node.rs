//! A replicated register on a `RawNode`, driven through its asynchronous `Ready` interface.
//!
//! Writes go through the log. Reads use `ReadOnlyOption::Safe`, unless the option `reads-in-log`
//! sends them through the log too. Followers forward both to the leader.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use chronon_testbed::process::{Boot, Call, Draw, Effects, Input, Now, Value};
use raft::eraftpb::{Entry, Message};
use raft::storage::MemStorage;
use raft::{Config, RawNode, ReadOnlyOption};

use crate::wal::Wal;

pub struct Node {
    pub raw: RawNode<MemStorage>,
    /// The time of the next tick, or `None` while the recovered log is being synced.
    pub next_tick: Option<Duration>,
    pub value: Value,
    /// The term and request id of each applied entry. The id of a leader's empty entry is zero.
    pub applied: Vec<[u64; 2]>,
    is_recovered: bool,
    reads_in_log: bool,
    wal: Wal,
    entropy: Draw,
    election_ticks: usize,
    /// For each sync in flight: the last `Ready` that it covers, and the messages that wait for it.
    unsynced: VecDeque<(u64, Vec<Message>)>,
    /// The applied requests. The network may repeat a forwarded proposal.
    executed: BTreeSet<u64>,
    /// The requests that this node has yet to answer.
    waiting: BTreeSet<u64>,
    /// The read index and request id of each confirmed read.
    reads: Vec<(u64, u64)>,
}

impl Node {
    pub fn recover(boot: &Boot) -> Self {
        let storage = MemStorage::new_with_conf_state((boot.nodes.clone(), Vec::new()));
        let wal = Wal::recover(boot, &mut storage.wl());
        let config = Config {
            election_tick: ELECTION_TICKS,
            heartbeat_tick: 2,
            max_size_per_msg: 1024,
            pre_vote: boot.has("pre-vote"),
            check_quorum: boot.has("check-quorum"),
            read_only_option: ReadOnlyOption::Safe,
            ..Config::new(boot.id)
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        Self {
            raw: RawNode::new(&config, storage, &logger).expect("the configuration is valid"),
            next_tick: Some(boot.now.monotonic),
            value: Value::Null,
            applied: Vec::new(),
            is_recovered: false,
            reads_in_log: boot.has("reads-in-log"),
            wal,
            entropy: boot.entropy.clone(),
            election_ticks: ELECTION_TICKS,
            unsynced: VecDeque::new(),
            executed: BTreeSet::new(),
            waiting: BTreeSet::new(),
            reads: Vec::new(),
        }
    }

    pub fn handle(&mut self, now: Now, input: Input<Message>, out: &mut Effects<Message>) {
        if !self.is_recovered {
            return self.sync_recovered_log(now, &input, out);
        }
        match input {
            Input::Timeout => self.tick(now),
            Input::Message(_, message) => match self.raw.step(message) {
                // The client of a dropped proposal times out.
                Ok(()) | Err(raft::Error::ProposalDropped) => {}
                Err(error) => panic!("raft-rs refuses a peer's message: {error}"),
            },
            Input::Synced(_) => {
                let (number, messages) = self.unsynced.pop_front().expect("each sync was queued");
                self.persisted(number, messages, out);
            }
            Input::Request(id, call) => self.request(id, &call, out),
            _ => {}
        }
        while self.raw.has_ready() {
            self.handle_ready(out);
        }
    }

    /// Waits for one sync, because the log of a killed process may be readable but not durable.
    fn sync_recovered_log(&mut self, now: Now, input: &Input<Message>, out: &mut Effects<Message>) {
        match input {
            Input::Timeout => {
                self.next_tick = None;
                out.sync(0);
            }
            Input::Synced(_) => (self.is_recovered, self.next_tick) = (true, Some(now.monotonic + TICK)),
            Input::Request(id, _) => out.refuse(*id, "recovering"),
            _ => {}
        }
    }

    fn tick(&mut self, now: Now) {
        // raft-rs draws this timeout from the thread's generator, so overwrite it before each use.
        if self.raw.raft.election_elapsed == 0 {
            self.election_ticks = ELECTION_TICKS + self.entropy.below(ELECTION_TICKS as u64) as usize;
        }
        self.raw.raft.set_randomized_election_timeout(self.election_ticks);
        self.raw.tick();
        self.next_tick = Some(now.monotonic + TICK);
    }

    fn request(&mut self, id: u64, call: &Call, out: &mut Effects<Message>) {
        let context = id.to_le_bytes().to_vec();
        let command = match call.value.as_u64() {
            Some(value) => [b"w".as_slice(), &value.to_le_bytes()].concat(),
            None if self.reads_in_log => b"r".to_vec(),
            None => {
                self.waiting.insert(id);
                return self.raw.read_index(context);
            }
        };
        match self.raw.propose(context, command) {
            Ok(()) => drop(self.waiting.insert(id)),
            Err(error) => out.refuse(id, &error.to_string()),
        }
    }

    fn handle_ready(&mut self, out: &mut Effects<Message>) {
        let mut ready = self.raw.ready();
        assert!(ready.snapshot().is_empty(), "no node compacts its log, so none sends a snapshot");
        ready.take_messages().into_iter().for_each(|message| out.send(message.to, message));
        self.wal.append(ready.entries(), ready.hs(), &mut self.raw.store().wl(), out);
        let confirmed = ready.take_read_states().into_iter();
        self.reads.extend(confirmed.map(|read| (read.index, number(&read.request_ctx))));
        ready.take_committed_entries().iter().for_each(|entry| self.apply(entry, out));
        let applied = self.applied.len() as u64;
        for (_, id) in self.reads.extract_if(.., |(index, _)| *index <= applied) {
            if self.waiting.remove(&id) {
                out.reply(id, self.value.clone());
            }
        }
        let (number, must_sync, messages) =
            (ready.number(), ready.must_sync(), ready.take_persisted_messages());
        self.raw.advance_append_async(ready);
        self.raw.advance_apply_to(applied);
        if must_sync {
            self.unsynced.push_back((number, messages));
            out.sync(number);
        } else if let Some((covered, waiting)) = self.unsynced.back_mut() {
            *covered = number;
            waiting.extend(messages);
        } else {
            self.persisted(number, messages, out);
        }
    }

    fn persisted(&mut self, number: u64, messages: Vec<Message>, out: &mut Effects<Message>) {
        self.raw.on_persist_ready(number);
        messages.into_iter().for_each(|message| out.send(message.to, message));
    }

    fn apply(&mut self, entry: &Entry, out: &mut Effects<Message>) {
        let id = if entry.context.is_empty() { 0 } else { number(&entry.context) };
        self.applied.push([entry.term, id]);
        assert_eq!(entry.index, self.applied.len() as u64, "entries are applied in order");
        if id == 0 || !self.executed.insert(id) {
            return;
        }
        if let Some(value) = entry.data.strip_prefix(b"w") {
            self.value = Value::Int(number(value) as i64);
        }
        if self.waiting.remove(&id) {
            out.reply(id, self.value.clone());
        }
    }
}

/// Decodes a request id or a value.
pub fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("a number has 8 bytes"))
}

const TICK: Duration = Duration::from_millis(20);
const ELECTION_TICKS: usize = 10;
