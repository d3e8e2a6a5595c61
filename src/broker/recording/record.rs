//! The records of a recording.

use std::num::NonZeroU64;

use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::node::{self, NodeConfig};
use chronon_core::types::{Assignment, ClusterId, Monotonic, NodeId, Now, Wall};

use super::encodings::{BrokerInput, NodeInput};
use crate::config::Config;
use crate::io::Input;

/// A record as it is read.
pub type Record = RecordOf<NodeInput<node::NodeInput>, BrokerInput>;
/// A record as it is written.
pub type RecordRef<'a> = RecordOf<NodeInput<&'a node::NodeInput>, &'a Input>;

/// A record. The types of its inputs are parameters, so that a writer can borrow them.
#[derive(Clone, Debug, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum RecordOf<N, B> {
    Origin(Origin),
    /// The arguments that constructed a node.
    NodeCreated {
        config: Box<NodeConfig>,
        entropy: [u8; 32],
    },
    /// The arguments that constructed a broker.
    BrokerCreated {
        config: Box<Config>,
        entropy: [u8; 32],
    },
    /// A call of [`node::Node::with_snapshot_threshold`].
    SnapshotThreshold(NonZeroU64),
    /// A call of [`node::Node::hold_archives`] that changed the value.
    HoldArchives(bool),
    NodeInput(Now, N),
    BrokerInput(Now, B),
    /// The [`super::EffectDigest`] after the step of the preceding input.
    Effects(u64),
    End(Ending),
    /// A call of [`node::Node::connection_closed`].
    ConnectionClosed(Monotonic, NodeId),
    /// A call of [`node::Node::assign`].
    Assigned(Box<Assignment>),
    /// A call of [`node::Node::set_memory`].
    Memory(u64),
}

/// The first record of a file: the process that wrote it.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Origin {
    /// The program's version and commit, as `-V` prints them.
    pub build: String,
    /// The name of the program, if it serves a custom application.
    pub custom_program: Option<String>,
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The number of this start among the node's recordings in the directory, from 1.
    pub start: u64,
    pub started: Wall,
    pub machine: Machine,
}

/// The state machine that a file records.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Machine {
    Node,
    Broker,
}

/// The reason why a recording ended. A process that is killed records none.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Ending {
    /// The node stopped or halted.
    Shutdown,
    SizeLimit,
    /// The recording's disk was too slow.
    Backlog,
    /// Writing the process's other file failed.
    WriteFailed,
    /// An input did not fit into a frame.
    InputTooLong,
}

impl Machine {
    pub fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Broker => "broker",
        }
    }
}
