//! A node's log and state machine. They live in memory, and one append-only file records every change.
//!
//! Changes become durable in the order in which they were made, as openraft requires.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard};

use chronon_testbed::runtime::{File, Host, spawn};
use openraft::{EntryPayload, LogState};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::codec;
use crate::types::{Entry, LogId, Register, SnapshotMeta, StoredMembership, Types, Vote};

#[derive(Clone)]
pub struct Store {
    state: Arc<Mutex<State>>,
    writer: mpsc::Sender<(Record, OnDurable)>,
    saves_committed: bool,
}

type OnDurable = Box<dyn FnOnce() + Send>;

#[derive(Default)]
pub struct State {
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub snapshot: Option<Machine>,
    pub machine: Machine,
    /// The events that the invariants have not read yet.
    pub events: Vec<Event>,
    entries: BTreeMap<u64, Entry>,
    purged: Option<LogId>,
}

/// The state machine. A copy of it is a snapshot.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub struct Machine {
    pub applied: Option<LogId>,
    pub membership: StoredMembership,
    pub value: Register,
}

#[derive(Clone, Deserialize, Serialize)]
pub enum Record {
    Vote(Vote),
    Committed(Option<LogId>),
    Append(Vec<Entry>),
    TruncateFrom(u64),
    Purge(LogId),
    Snapshot(Machine),
}

pub enum Event {
    /// A membership entry was appended.
    Configured(StoredMembership),
    Durable(LogId),
    /// An entry was applied, and left this membership.
    Applied(LogId, StoredMembership),
}

impl Store {
    pub async fn open(host: &Host, saves_committed: bool) -> io::Result<Self> {
        let file = host.fs.open_or_create("log").await?;
        host.fs.sync_dir("/").await?;
        let bytes = file.read_all().await?;
        let mut state = State::default();
        let mut length = 0;
        while let Some((record, frame_length)) = codec::decode(&bytes[length..]) {
            state.report_durable(&record);
            state.change(record);
            length += frame_length;
        }
        // Records behind a torn one must not return, and those that survived a kill may be unsynced.
        file.set_len(length as u64).await?;
        file.sync().await?;
        state.machine = state.snapshot.clone().unwrap_or_default();

        let (writer, queue) = mpsc::channel(QUEUED_RECORDS_MAX);
        let store = Self { state: Arc::new(Mutex::new(state)), writer, saves_committed };
        spawn(store.clone().write_records(file, length as u64, queue));
        Ok(store)
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("a panic ends the run")
    }

    /// Makes a change readable, and calls `on_durable` later.
    pub async fn submit(&self, record: Record, on_durable: OnDurable) {
        let slot = self.writer.reserve().await.expect("the writer runs as long as the node");
        self.state().change(record.clone());
        slot.send((record, on_durable));
    }

    /// Makes a change, and waits until it is durable.
    pub async fn persist(&self, record: Record) {
        let (durable_tx, durable_rx) = oneshot::channel();
        // The caller may have been cancelled by then.
        self.submit(record, Box::new(|| durable_tx.send(()).unwrap_or(()))).await;
        durable_rx.await.expect("the writer runs as long as the node");
    }

    pub async fn persist_committed(&self, committed: Option<LogId>) {
        if self.saves_committed {
            self.persist(Record::Committed(committed)).await;
        }
    }

    pub async fn take_snapshot(&self) -> Machine {
        let machine = self.state().machine.clone();
        self.persist(Record::Snapshot(machine.clone())).await;
        machine
    }

    pub async fn install(&self, machine: Machine) {
        self.persist(Record::Snapshot(machine.clone())).await;
        self.state().machine = machine;
    }

    async fn write_records(
        self,
        file: File,
        mut length: u64,
        mut queue: mpsc::Receiver<(Record, OnDurable)>,
    ) {
        let mut batch = Vec::new();
        while queue.recv_many(&mut batch, QUEUED_RECORDS_MAX).await > 0 {
            let bytes: Vec<u8> = batch.iter().flat_map(|(record, _)| codec::encode(record)).collect();
            file.write_all_at(&bytes, length).await.expect("the log fits on the disk");
            file.sync().await.expect("this guest is not written for the fault `io_error`");
            length += bytes.len() as u64;
            for (record, on_durable) in batch.drain(..) {
                self.state().report_durable(&record);
                on_durable();
            }
        }
    }
}

impl State {
    pub fn entries(&self, range: impl RangeBounds<u64>) -> Vec<Entry> {
        self.entries.range(range).map(|(_, entry)| entry.clone()).collect()
    }

    pub fn log_state(&self) -> LogState<Types> {
        let last = self.entries.last_key_value().map(|(_, entry)| entry.log_id);
        LogState { last_purged_log_id: self.purged, last_log_id: last.or(self.purged) }
    }

    pub fn apply(&mut self, entry: Entry) -> Register {
        let machine = &mut self.machine;
        let next_index = machine.applied.map_or(0, |id| id.index + 1);
        assert_eq!(entry.log_id.index, next_index, "entries are applied once and in order");
        machine.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Normal(command) => machine.value = command.write.or(machine.value),
            EntryPayload::Membership(members) => {
                machine.membership = StoredMembership::new(machine.applied, members)
            }
            EntryPayload::Blank => {}
        }
        self.events.push(Event::Applied(entry.log_id, machine.membership.clone()));
        machine.value
    }

    fn change(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Committed(committed) => self.committed = committed,
            Record::Append(entries) => {
                for entry in entries {
                    if let EntryPayload::Membership(members) = &entry.payload {
                        let membership = StoredMembership::new(Some(entry.log_id), members.clone());
                        self.events.push(Event::Configured(membership));
                    }
                    self.entries.insert(entry.log_id.index, entry);
                }
            }
            Record::TruncateFrom(first) => self.entries.retain(|index, _| *index < first),
            Record::Purge(last) => {
                self.entries.retain(|index, _| *index > last.index);
                self.purged = Some(last);
            }
            // A snapshot that this node builds can lose a race with one that it installs.
            Record::Snapshot(machine) => {
                if self.snapshot.as_ref().is_none_or(|current| current.applied <= machine.applied) {
                    self.snapshot = Some(machine);
                }
            }
        }
    }

    fn report_durable(&mut self, record: &Record) {
        if let Record::Append(entries) = record {
            self.events.extend(entries.iter().map(|entry| Event::Durable(entry.log_id)));
        }
    }
}

impl Machine {
    pub fn from_snapshot(meta: &SnapshotMeta, value: Register) -> Self {
        Self { applied: meta.last_log_id, membership: meta.last_membership.clone(), value }
    }
}

const QUEUED_RECORDS_MAX: usize = 256;

/// The items of `RaftLogStorage` that differ between the versions only in the caller's `Stored`.
macro_rules! log_storage_items {
    () => {
        type LogReader = Self;

        async fn get_log_reader(&mut self) -> Self {
            self.clone()
        }

        async fn get_log_state(&mut self) -> Stored<openraft::LogState<Types>> {
            Ok(self.state().log_state())
        }

        async fn save_vote(&mut self, vote: &Vote) -> Stored<()> {
            self.persist(Record::Vote(*vote)).await;
            Ok(())
        }

        async fn save_committed(&mut self, committed: Option<LogId>) -> Stored<()> {
            self.persist_committed(committed).await;
            Ok(())
        }

        async fn read_committed(&mut self) -> Stored<Option<LogId>> {
            Ok(self.state().committed)
        }

        async fn purge(&mut self, last: LogId) -> Stored<()> {
            self.persist(Record::Purge(last)).await;
            Ok(())
        }
    };
}

/// Likewise for `RaftStateMachine`.
macro_rules! state_machine_items {
    () => {
        type SnapshotBuilder = Self;

        async fn get_snapshot_builder(&mut self) -> Self {
            self.clone()
        }

        async fn applied_state(&mut self) -> Stored<(Option<LogId>, StoredMembership)> {
            let machine = &self.state().machine;
            Ok((machine.applied, machine.membership.clone()))
        }

        async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot>> {
            Ok(self.state().snapshot.clone().map(Snapshot::from))
        }
    };
}

pub(crate) use {log_storage_items, state_machine_items};
