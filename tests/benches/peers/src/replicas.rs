//! The benchmark driver for Chronon's bare replicas: consensus, the cluster clock, hashing,
//! sessions and execution.
//!
//! A record is durable as soon as it is appended, as in the other systems' storage, so this
//! compares consensus with consensus. Full nodes add disk encoding, snapshots, and routing between
//! groups and clients.

use std::collections::BTreeMap;

use chronon_core::consensus::{
    self, Beat, ClockSample, ClusterClock, Context, GroupMessage, Limits, Timeouts,
};
use chronon_core::engine::{LogWriter, RecoveredLog};
use chronon_core::kernel::{Batch, COMMAND_OVERHEAD_BYTES, Command, Executed, Executor, Outcome};
use chronon_core::types::{EntryKind, Membership, Monotonic, Nanos, NoMarks, NodeId, Now, Ordinal, Prng};

use crate::system::{COMMANDS_KEPT, Load, NS_A_COMMAND, System};
use crate::tally::{Client, Tally, at, founding};

/// Three replicas, of which the first leads, and a client for each command of a window.
pub struct Replicas {
    load: Load,
    replicas: Vec<Replica>,
    inboxes: Vec<Vec<(NodeId, GroupMessage)>>,
    clients: Vec<Client>,
    queue: Vec<Command>,
    now_ns: u64,
    next_beat: Monotonic,
    since_cut: usize,
    sent: u64,
    messages: u64,
}

struct Replica {
    id: NodeId,
    vsr: consensus::Replica,
    executor: Executor<Tally>,
    executed: Vec<Executed>,
    lent: Lent,
}

/// The resources that a node normally provides to its replicas.
struct Lent {
    journal: LogWriter,
    prng: Prng,
    heard: BTreeMap<NodeId, Monotonic>,
    clock: ClusterClock,
    limits: Limits,
    timeouts: Timeouts,
    out: Vec<(NodeId, GroupMessage)>,
    marks: NoMarks,
}

impl Replicas {
    /// Returns a group in its first view, with registered clients.
    pub fn new(load: Load) -> Self {
        let mut group = Self {
            load,
            replicas: founding().voters.into_iter().map(Replica::begin).collect(),
            inboxes: vec![Vec::new(); 3],
            clients: Vec::new(),
            queue: Vec::new(),
            now_ns: 0,
            next_beat: Monotonic::default(),
            since_cut: 0,
            sent: 0,
            messages: 0,
        };
        group.run();
        group.beat();
        group.queue.extend(Client::ids(load).map(Command::register));
        group.commit();
        let registered = group.replicas[0].executed.drain(..);
        group.clients = registered.map(|done| Client::registered(done.client, &done.outcome)).collect();
        group
    }

    /// Commits the queued commands and executes them on the primary.
    fn commit(&mut self) {
        for commands in self.queue.chunks(self.load.batch) {
            self.replicas[0].propose(at(self.now_ns), commands);
        }
        self.queue.clear();
        self.run();
    }

    /// Delivers messages until none is left.
    fn run(&mut self) {
        (0..3).for_each(|index| self.burst(index));
        while let Some(index) = self.inboxes.iter().position(|inbox| !inbox.is_empty()) {
            self.burst(index);
        }
    }

    /// Gives a replica all its messages, then handles its timers, its journal and its committed
    /// entries.
    fn burst(&mut self, index: usize) {
        let Replica { id, vsr, executor, executed, lent } = &mut self.replicas[index];
        let turn = &mut lent.turn(at(self.now_ns));
        for (from, message) in self.inboxes[index].drain(..) {
            vsr.receive(turn, from, message).expect("no message is late");
        }
        if vsr.deadline().is_some_and(|due| due <= turn.now.monotonic) {
            vsr.fire_timers(turn);
        }
        if turn.journal.durable() < turn.journal.last() {
            turn.journal.take(turn.journal.staged()).for_each(drop);
            turn.journal.mark_durable(turn.journal.last());
            vsr.advance_durable(turn);
        }
        while let Some(entry) = vsr.next_to_apply() {
            executor.apply(&entry, executed, turn.marks).expect("a tally never panics");
            vsr.mark_applied();
        }
        if index > 0 {
            executed.clear();
        }
        for (to, message) in lent.out.drain(..) {
            self.messages += 1;
            self.inboxes[to.get() as usize - 1].push((*id, message));
        }
    }

    /// Exchanges heartbeats and clock samples between all replicas.
    fn beat(&mut self) {
        let now = at(self.now_ns);
        self.next_beat = now.monotonic.after(Timeouts::default().heartbeat);
        for index in 0..3 {
            let (from, beat) = (self.replicas[index].id, self.replicas[index].beat());
            for Replica { vsr, lent, .. } in self.replicas.iter_mut().filter(|replica| replica.id != from) {
                let sample =
                    ClockSample { taken: now.monotonic, wall: now.wall, round_trip: Nanos::default() };
                lent.clock.hear(from, sample, lent.timeouts.trust());
                lent.heard.insert(from, now.monotonic);
                vsr.receive_beat(&mut lent.turn(now), from, beat);
                self.messages += 1;
            }
        }
        self.run();
        let digest = self.replicas[0].executor.digest();
        assert!(
            self.replicas.iter().all(|replica| replica.executor.digest() == digest),
            "all have executed all"
        );
    }

    /// Periodically truncates the applied log.
    fn cut(&mut self) {
        self.since_cut += self.load.window;
        if self.since_cut >= COMMANDS_KEPT {
            self.since_cut = 0;
            self.replicas.iter_mut().for_each(|Replica { vsr, .. }| vsr.forget_to(vsr.applied()));
        }
    }
}

impl System for Replicas {
    fn round(&mut self) -> usize {
        self.now_ns += self.load.window as u64 * NS_A_COMMAND;
        if self.next_beat.as_nanos() <= self.now_ns {
            self.beat();
        }
        for client in &mut self.clients {
            self.sent += 1;
            self.queue.push(client.next(self.sent));
        }
        self.commit();
        self.cut();
        let answered = self.replicas[0].executed.len();
        for (client, done) in self.clients.iter().zip(self.replicas[0].executed.drain(..)) {
            let is_done = matches!(done.outcome, Outcome::Done(_));
            assert!(is_done && client.asked(done.client, done.number), "not the outcome: {done:?}");
        }
        answered
    }

    fn messages(&self) -> u64 {
        self.messages
    }
}

impl Replica {
    fn begin(id: NodeId) -> Self {
        let init = founding();
        let base = (init.genesis(), Membership::founding(&init));
        let vsr = consensus::Replica::recover(init.clone(), id, base, &RecoveredLog::default(), &mut NoMarks);
        let mut vsr = vsr.expect("an empty journal can be read");
        let mut lent = Lent {
            journal: LogWriter::after(Ordinal::default()),
            prng: Prng::from_key([id.get() as u8; 32]),
            heard: BTreeMap::new(),
            clock: ClusterClock::default(),
            limits: Limits::default(),
            timeouts: Timeouts::default(),
            out: Vec::new(),
            marks: NoMarks,
        };
        vsr.start(&mut lent.turn(at(0)));
        Self { id, vsr, executor: Executor::new(Tally, init), executed: Vec::new(), lent }
    }

    fn propose(&mut self, now: Now, commands: &[Command]) {
        let bytes = commands.iter().map(|command| COMMAND_OVERHEAD_BYTES + command.body.as_slice().len());
        let mut batch = Batch::with_room(bytes.sum());
        for command in commands {
            assert!(self.executor.answered(command).is_none(), "nobody asks twice");
            batch.push(command);
        }
        let turn = &mut self.lent.turn(now);
        let time = self.vsr.next_timestamp(now, turn.clock, turn.timeouts).expect("all clocks agree");
        self.vsr.propose_entry(turn, time, EntryKind::Commands, batch.finish());
    }

    fn beat(&self) -> Beat {
        let vsr = &self.vsr;
        let ((view, _), released, complete_to) = (vsr.views(), vsr.released(), vsr.complete_to());
        Beat { view, leads: vsr.leads(), commit: vsr.commit(), head: vsr.head(), released, complete_to }
    }
}

impl Lent {
    fn turn(&mut self, now: Now) -> Context<'_> {
        let Self { journal, prng, heard, clock, limits, timeouts, out, marks } = self;
        Context { now, journal, prng, heard, clock, limits, timeouts, out, marks }
    }
}
