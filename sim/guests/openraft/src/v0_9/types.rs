//! The type configuration and the runtime of openraft 0.9.

use chronon_testbed::runtime;
use openraft::async_runtime::TokioOneShotSender;
use openraft::{AsyncRuntime, EmptyNode, OptionalSend, TokioRuntime};
use rand_0_8::SeedableRng;
use rand_0_8::rngs::StdRng;
use tokio::sync::oneshot;

use crate::clock::{Instant, tasks_and_timers};
use crate::codec::Command;

openraft::declare_raft_types!(
    pub Types: D = Command, R = Register, Node = EmptyNode, SnapshotData = Register, AsyncRuntime = Simulated
);

pub type AppendResponse = openraft::raft::AppendEntriesResponse<u64>;
pub type Entry = openraft::Entry<Types>;
pub type LogId = openraft::LogId<u64>;
pub type Register = Option<u64>;
pub type SnapshotMeta = openraft::SnapshotMeta<u64, EmptyNode>;
pub type StoredMembership = openraft::StoredMembership<u64, EmptyNode>;
pub type Vote = openraft::Vote<u64>;
pub type VoteRequest = openraft::raft::VoteRequest<u64>;
pub type VoteResponse = openraft::raft::VoteResponse<u64>;

#[derive(Debug, Default, Eq, PartialEq)]
pub struct Simulated;

impl AsyncRuntime for Simulated {
    tasks_and_timers!();

    type OneshotSender<T: OptionalSend> = TokioOneShotSender<T>;
    type OneshotReceiver<T: OptionalSend> = oneshot::Receiver<T>;
    type OneshotReceiverError = oneshot::error::RecvError;

    fn oneshot<T: OptionalSend>() -> (TokioOneShotSender<T>, oneshot::Receiver<T>) {
        TokioRuntime::oneshot()
    }
}

impl openraft::Instant for Instant {
    fn now() -> Self {
        Self(runtime::Instant::now())
    }
}
