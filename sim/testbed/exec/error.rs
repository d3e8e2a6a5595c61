//! The ways in which a program ends a run early.

use std::io;

use crate::exit::{GAVE_UP, STOPPED, WRONG_USAGE};
use crate::search::swarm::Failed;

/// A failure of a node's program. Each text is a sentence about the node.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
pub(super) enum NodeError {
    #[error("{0}")]
    Hangs(String),
    #[error("{0}")]
    Floods(String),
    #[error("{0}")]
    Exits(String),
    #[error("{0}")]
    Protocol(String),
    #[error("it starts a second thread, which the preloaded mode cannot schedule; use --mode real-time")]
    Thread,
    /// The program cannot start, or does not fit the mode or the scenario.
    #[error("{0}")]
    Configuration(String),
    /// A limit of the simulator or of the system was reached.
    #[error("{0}")]
    GaveUp(String),
}

impl NodeError {
    /// Returns the kind of the failure in a verdict, and its exit status.
    pub(super) fn class(&self) -> (&'static str, u8) {
        match self {
            Self::Hangs(_) => (Failed::HANGS, STOPPED),
            Self::Floods(_) => ("floods", STOPPED),
            Self::Exits(_) => ("exits", STOPPED),
            Self::Protocol(_) => ("protocol", STOPPED),
            Self::Thread | Self::Configuration(_) => ("configuration", WRONG_USAGE),
            Self::GaveUp(_) => ("gave up", GAVE_UP),
        }
    }
}

impl From<io::Error> for NodeError {
    fn from(error: io::Error) -> Self {
        Self::GaveUp(format!("the simulator cannot drive the program: {error}; try fewer --jobs"))
    }
}

impl From<rustix::io::Errno> for NodeError {
    fn from(error: rustix::io::Errno) -> Self {
        io::Error::from(error).into()
    }
}
