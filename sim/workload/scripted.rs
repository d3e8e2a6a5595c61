//! A built-in application that is driven entry by entry, without a cluster.

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::kernel::{Batch, Command, Executor, Outcome, Schema};
use chronon_core::types::{
    Archiving, Blob, ClientId, ClusterId, Entry, EntryHeader, EntryKind, GroupId, GroupInit, NoMarks, NodeId,
    RequestNumber, SessionId, Timestamp, View,
};
use chronon_db::builtin::Builtin;

/// The executor of one group, with one registered client.
pub(crate) struct Scripted {
    pub(crate) executor: Executor<Builtin>,
    /// The first entry, which registers the client.
    pub(crate) registration: Entry,
    head: EntryHeader,
    number: u64,
}

impl Scripted {
    pub(crate) fn new(init: &GroupInit) -> Self {
        let payload = batch(&[Command::register(CLIENT)]);
        let time = Timestamp::from_nanos(START_NS - 1);
        let registration = Entry::next(&init.genesis(), EntryKind::Commands, View::new(1), time, payload);
        let executor = Executor::new(Builtin, init.clone());
        let head = init.genesis();
        let mut scripted = Self { executor, registration: registration.clone(), head, number: 0 };
        scripted.apply(&registration);
        scripted
    }

    /// Executes a command `at_ns` after the start.
    pub(crate) fn execute(&mut self, at_ns: u64, body: &[u8]) -> (Entry, Outcome) {
        let (entry, mut outcomes) = self.execute_all(at_ns, vec![Blob::from(body.to_vec())]);
        (entry, outcomes.pop().expect("a command has an outcome"))
    }

    /// Executes several commands in one entry.
    pub(crate) fn execute_all(&mut self, at_ns: u64, bodies: Vec<Blob>) -> (Entry, Vec<Outcome>) {
        let mut commands = Vec::new();
        for body in bodies {
            self.number += 1;
            let number = RequestNumber::new(self.number);
            commands.push(Command { client: CLIENT, session: SessionId::new(1), number, body });
        }
        let entry = self.next(at_ns, EntryKind::Commands, batch(&commands));
        let outcomes = self.apply(&entry);
        (entry, outcomes)
    }

    /// Activates a schema `at_ns` after the start.
    pub(crate) fn activate(&mut self, at_ns: u64, schema: Schema) -> Entry {
        let entry = self.next(at_ns, EntryKind::Activation, codec::encode(&schema).into());
        self.apply(&entry);
        entry
    }

    /// Fires the timers that are due `at_ns` after the start, or sets the time back if that has passed.
    pub(crate) fn wake(&mut self, at_ns: u64) -> Entry {
        let payload =
            if self.is_past(at_ns) { codec::encode(&self.head.timestamp()).into() } else { Bytes::new() };
        let entry = self.next(at_ns, EntryKind::Wakeup, payload);
        self.apply(&entry);
        entry
    }

    pub(crate) fn head(&self) -> &EntryHeader {
        &self.head
    }

    pub(crate) fn is_past(&self, at_ns: u64) -> bool {
        START_NS + at_ns < self.head.timestamp().as_nanos()
    }

    fn next(&self, at_ns: u64, kind: EntryKind, payload: Bytes) -> Entry {
        Entry::next(&self.head, kind, View::new(1), Timestamp::from_nanos(START_NS + at_ns), payload)
    }

    pub(crate) fn apply(&mut self, entry: &Entry) -> Vec<Outcome> {
        let mut executed = Vec::new();
        self.executor.apply(entry, &mut executed, &mut NoMarks).expect("the application does not halt");
        self.head = *entry.header();
        executed.into_iter().map(|done| done.outcome).collect()
    }
}

/// Returns a group of one node.
pub(crate) fn lone_group(kind: &str) -> GroupInit {
    GroupInit {
        cluster: ClusterId::new(1),
        group: GroupId::new(1),
        kind: kind.to_owned(),
        voters: vec![NodeId::new(1)],
        sessions_max: 16,
        archive: (kind == "events").then_some(Archiving { chunk_bytes: 64 << 10, chunks_max: 1000 }),
    }
}

fn batch(commands: &[Command]) -> Bytes {
    let mut batch = Batch::with_room(0);
    commands.iter().for_each(|command| batch.push(command));
    batch.finish()
}

const CLIENT: ClientId = ClientId::new(1);
/// The log's time at the start: 2026-01-01T00:00:00Z.
pub(crate) const START_NS: u64 = 1_767_225_600_000_000_000;
