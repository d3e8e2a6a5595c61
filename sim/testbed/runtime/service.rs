//! The [`Service`] trait, which async code implements to run in the simulator.

use std::collections::BTreeMap;
use std::io;

use super::fs::Fs;
use crate::process::{Call, Invariant, Role, Settings, Value};

/// One node of an async system. A crash drops the value and its tasks, and only its files survive.
///
/// Only `start`, `serve` and the tasks that they spawn may use the [runtime](super).
pub trait Service: Sized + 'static {
    /// Starts a node, for the first time or after a crash. Until it returns, the node refuses
    /// requests, and invariants do not see the node. An error fails the run.
    fn start(host: Host) -> impl Future<Output = io::Result<Self>>;

    /// Serves a client's request, in a task of its own. The task goes on if the client times out.
    fn serve(&self, call: Call) -> impl Future<Output = Result<Value, ServeError>>;

    /// Changes the cluster sizes, faults, options, workload or model. The links must stay ordered.
    fn configure(_settings: &mut Settings) {}

    /// Describes the bytes of one TCP write in a line, whose first word is the message's kind.
    fn describe(data: &[u8]) -> String {
        format!("Data of {} bytes", data.len())
    }

    /// Creates the invariants for one run. They are checked whenever a node's tasks become idle.
    fn invariants() -> Vec<Invariant<Self>> {
        Vec::new()
    }

    /// Like [`Process::settled`](crate::process::Process::settled), once every node has started.
    fn settled(_nodes: &[&Self]) -> Result<(), String> {
        Ok(())
    }

    /// Like [`Process::role`](crate::process::Process::role).
    fn role(&self) -> Option<Role> {
        None
    }

    /// Like [`Process::state`](crate::process::Process::state).
    fn state(&self) -> String {
        String::new()
    }
}

/// The machine on which a service starts.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Host {
    /// The node's id, from 1.
    pub id: u64,
    /// The ids of all nodes, including this one, in ascending order.
    pub nodes: Vec<u64>,
    /// The node's files.
    pub fs: Fs,
    /// Every declared option, and true if it is on.
    pub(super) options: BTreeMap<String, bool>,
}

/// The reason why a request has no result.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The request has not taken effect and never will. A `cas` that found another value has the
    /// reason `mismatch`.
    #[error("refused: {0}")]
    Refused(String),
    /// The request may take effect. The client times out, and the trace shows the reason.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
}

impl Host {
    /// Returns true if `option` is on in this run.
    ///
    /// # Panics
    /// If `Settings::options` does not list it.
    #[track_caller]
    pub fn has(&self, option: &str) -> bool {
        assert!(self.options.contains_key(option), "the option `{option}` is not in Settings::options");
        self.options[option]
    }
}

impl From<io::Error> for ServeError {
    fn from(error: io::Error) -> Self {
        Self::Unknown(error.to_string())
    }
}
