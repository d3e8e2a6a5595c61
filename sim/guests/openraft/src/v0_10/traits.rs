//! The storage and network traits of openraft 0.10.

use std::ops::RangeBounds;

use futures_util::{Stream, TryStreamExt};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse};
use openraft::rt::WatchReceiver;
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{RaftLogReader, RaftMetrics, RaftNetworkV2, RaftSnapshotBuilder, ReadPolicy};

use crate::rpc::{Client, Message};
use crate::store::{Machine, Record, Store, log_storage_items, state_machine_items};
use crate::types::{
    Entry, LogId, Register, SnapshotMeta, StoredMembership, Types, Vote, VoteRequest, VoteResponse,
};

pub type Raft = openraft::Raft<Types, Store>;
type Snapshot = openraft::type_config::alias::SnapshotOf<Types, Register>;
type Stored<T> = std::io::Result<T>;
type Called<T> = Result<T, RPCError<Types>>;

pub fn with_metrics<T>(raft: &Raft, read: impl FnOnce(&RaftMetrics<Types>) -> T) -> T {
    read(&raft.metrics().borrow_watched())
}

/// Returns false if no quorum confirms that this node leads.
pub async fn wait_for_read_index(raft: &Raft) -> bool {
    raft.ensure_linearizable(ReadPolicy::ReadIndex).await.is_ok()
}

impl From<Machine> for Snapshot {
    fn from(machine: Machine) -> Self {
        let meta = SnapshotMeta { last_log_id: machine.applied, last_membership: machine.membership };
        Self { meta, snapshot: machine.value }
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Stored<Vec<Entry>> {
        Ok(self.state().entries(range))
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote>> {
        Ok(self.state().vote)
    }
}

impl RaftLogStorage<Types> for Store {
    log_storage_items!();

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        flushed: IOFlushed<Types>,
    ) -> Stored<()> {
        let record = Record::Append(Vec::from_iter(entries));
        self.submit(record, Box::new(|| flushed.io_completed(Ok(())))).await;
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Stored<()> {
        self.persist(Record::TruncateFrom(last.map_or(0, |id| id.index + 1))).await;
        Ok(())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = Register;

    state_machine_items!();

    async fn apply<S>(&mut self, mut entries: S) -> Stored<()>
    where
        S: Stream<Item = Stored<EntryResponder<Types>>> + Unpin,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let value = self.state().apply(entry);
            if let Some(responder) = responder {
                responder.send(value);
            }
        }
        Ok(())
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, value: Register) -> Stored<()> {
        self.install(Machine::from_snapshot(meta, value)).await;
        Ok(())
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = Register;

    async fn build_snapshot(&mut self) -> Stored<Snapshot> {
        Ok(self.take_snapshot().await.into())
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = Register;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Called<AppendResult<Types>> {
        match self.call(Message::Append(request)).await.map_err(|error| Unreachable::new(&error))? {
            Message::Appended(response) => Ok(response.into_result()),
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
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let machine = Machine::from_snapshot(&snapshot.meta, snapshot.snapshot);
        let vote = self.send_snapshot(vote, machine).await.map_err(|error| Unreachable::new(&error))?;
        Ok(SnapshotResponse::new(vote))
    }
}
