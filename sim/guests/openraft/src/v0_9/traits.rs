//! The storage and network traits of openraft 0.9.

use std::ops::RangeBounds;

use openraft::error::{Fatal, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, SnapshotResponse};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{EmptyNode, RaftLogReader, RaftMetrics, RaftNetwork, RaftSnapshotBuilder};

use crate::rpc::{Client, Message};
use crate::store::{Machine, Record, Store, log_storage_items, state_machine_items};
use crate::types::{
    AppendResponse, Entry, LogId, Register, SnapshotMeta, StoredMembership, Types, Vote, VoteRequest,
    VoteResponse,
};

pub type Raft = openraft::Raft<Types>;
type Snapshot = openraft::Snapshot<Types>;
type Stored<T> = Result<T, openraft::StorageError<u64>>;
type Called<T> = Result<T, RPCError<u64, EmptyNode, RaftError<u64>>>;

pub fn with_metrics<T>(raft: &Raft, read: impl FnOnce(&RaftMetrics<u64, EmptyNode>) -> T) -> T {
    read(&raft.metrics().borrow())
}

/// Returns false if no quorum confirms that this node leads.
pub async fn wait_for_read_index(raft: &Raft) -> bool {
    raft.ensure_linearizable().await.is_ok()
}

impl From<Machine> for Snapshot {
    fn from(machine: Machine) -> Self {
        let snapshot_id = machine.applied.map(|id| id.to_string()).unwrap_or_default();
        let meta =
            SnapshotMeta { last_log_id: machine.applied, last_membership: machine.membership, snapshot_id };
        Self { meta, snapshot: Box::new(machine.value) }
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Stored<Vec<Entry>> {
        Ok(self.state().entries(range))
    }
}

impl RaftLogStorage<Types> for Store {
    log_storage_items!();

    async fn read_vote(&mut self) -> Stored<Option<Vote>> {
        Ok(self.state().vote)
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        flushed: LogFlushed<Types>,
    ) -> Stored<()> {
        let record = Record::Append(Vec::from_iter(entries));
        self.submit(record, Box::new(|| flushed.log_io_completed(Ok(())))).await;
        Ok(())
    }

    async fn truncate(&mut self, first: LogId) -> Stored<()> {
        self.persist(Record::TruncateFrom(first.index)).await;
        Ok(())
    }
}

impl RaftStateMachine<Types> for Store {
    state_machine_items!();

    async fn apply<I: IntoIterator<Item = Entry>>(&mut self, entries: I) -> Stored<Vec<Register>> {
        let mut values = Vec::new();
        for entry in entries {
            values.push(self.state().apply(entry));
        }
        Ok(values)
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Register>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, value: Box<Register>) -> Stored<()> {
        self.install(Machine::from_snapshot(meta, *value)).await;
        Ok(())
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    async fn build_snapshot(&mut self) -> Stored<Snapshot> {
        Ok(self.take_snapshot().await.into())
    }
}

impl RaftNetwork<Types> for Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Called<AppendResponse> {
        match self.call(Message::Append(request)).await.map_err(|error| Unreachable::new(&error))? {
            Message::Appended(response) => Ok(response),
            other => unreachable!("entries got the response {other}"),
        }
    }

    async fn vote(&mut self, request: VoteRequest, _: RPCOption) -> Called<VoteResponse> {
        Ok(self.request_vote(request).await.map_err(|error| Unreachable::new(&error))?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        _: impl Future<Output = ReplicationClosed>,
        _: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        let machine = Machine::from_snapshot(&snapshot.meta, *snapshot.snapshot);
        let vote = self.send_snapshot(vote, machine).await.map_err(|error| Unreachable::new(&error))?;
        Ok(SnapshotResponse::new(vote))
    }
}
