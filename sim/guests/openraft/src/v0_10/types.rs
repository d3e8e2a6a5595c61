//! The type configuration and the runtime of openraft 0.10.

use std::time::Duration;
use std::{fmt, io};

use chronon_testbed::runtime;
use openraft::raft::{AppendError, AppendResult, ConflictHint};
use openraft::type_config::alias;
use openraft::{AsyncRuntime, EmptyNode, OptionalSend};
use rand_0_10::SeedableRng;
use rand_0_10::rngs::StdRng;
use serde::{Deserialize, Serialize};

use crate::clock::{Instant, tasks_and_timers};
use crate::codec::Command;

openraft::declare_raft_types!(pub Types: D = Command, R = Register, Node = EmptyNode, AsyncRuntime = Simulated);

pub type Entry = alias::EntryOf<Types>;
pub type LogId = alias::LogIdOf<Types>;
pub type Register = Option<u64>;
pub type SnapshotMeta = alias::SnapshotMetaOf<Types>;
pub type StoredMembership = alias::StoredMembershipOf<Types>;
pub type Vote = alias::VoteOf<Types>;
pub type VoteRequest = openraft::raft::VoteRequest<Types>;
pub type VoteResponse = openraft::raft::VoteResponse<Types>;

/// The wire form of [`AppendResult`], which openraft leaves to the transport.
#[derive(Deserialize, Serialize)]
pub enum AppendResponse {
    Matches(Option<LogId>),
    Conflict { log_id: LogId, hint: Option<Vec<LogId>> },
    HigherVote(Vote),
}

#[derive(Debug)]
pub struct Simulated;

impl AsyncRuntime for Simulated {
    tasks_and_timers!();

    type Mpsc = openraft_rt_tokio::TokioMpsc;
    type Watch = openraft_rt_tokio::TokioWatch;
    type Oneshot = openraft_rt_tokio::TokioOneshot;
    type Mutex<T: OptionalSend + 'static> = openraft_rt_tokio::TokioMutex<T>;

    fn new(_threads: usize) -> Self {
        Self
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, _: F) -> T {
        panic!("a simulated node cannot block");
    }

    /// The default starts a thread.
    async fn spawn_blocking<F: FnOnce() -> T + Send, T>(work: F) -> io::Result<T> {
        Ok(work())
    }
}

impl openraft::Instant for Instant {
    fn now() -> Self {
        Self(runtime::Instant::now())
    }

    fn checked_add(&self, span: Duration) -> Option<Self> {
        self.0.checked_add(span).map(Self)
    }

    fn checked_sub(&self, span: Duration) -> Option<Self> {
        self.0.checked_sub(span).map(Self)
    }
}

impl From<AppendResult<Types>> for AppendResponse {
    fn from(result: AppendResult<Types>) -> Self {
        match result {
            Ok(last) => Self::Matches(last),
            Err(AppendError::Conflict { log_id, hint }) => {
                Self::Conflict { log_id, hint: hint.map(|hint| hint.log_ids) }
            }
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendResponse {
    pub fn into_result(self) -> AppendResult<Types> {
        match self {
            Self::Matches(last) => Ok(last),
            Self::Conflict { log_id, hint } => {
                Err(AppendError::Conflict { log_id, hint: hint.map(ConflictHint::new) })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        }
    }
}

impl fmt::Display for AppendResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Matches(None) => f.write_str("nothing"),
            Self::Matches(Some(last)) => write!(f, "up to {last}"),
            Self::Conflict { log_id, .. } => write!(f, "conflict at {log_id}"),
            Self::HigherVote(vote) => write!(f, "higher vote {vote}"),
        }
    }
}
