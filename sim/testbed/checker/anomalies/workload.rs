//! The workloads whose histories can be checked for anomalies, and the consistency levels.

use std::fmt;

/// The data type that the clients of a history used.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Workload {
    /// Transactions that read lists and append unique elements to them.
    ListAppend(Consistency),
    /// An eventually consistent set that only grows.
    Set,
    /// A sum of integers.
    Counter,
    /// A generator of ids that never repeat.
    UniqueIds,
}

/// A consistency level of transactions. Each level forbids all that the lower levels forbid.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Ord, PartialOrd, clap::ValueEnum)]
#[non_exhaustive]
pub enum Consistency {
    /// Transactions read and extend only committed data
    ReadCommitted,
    /// Each transaction reads one snapshot, and concurrent transactions write different keys
    SnapshotIsolation,
    /// Transactions appear to run one at a time
    Serializable,
    /// Transactions appear to run one at a time, in real-time order
    #[default]
    StrictSerializable,
}

impl Workload {
    /// Every workload, with its default level.
    pub const ALL: &[Self] =
        &[Self::ListAppend(Consistency::StrictSerializable), Self::Set, Self::Counter, Self::UniqueIds];

    /// Returns the workload with this [`name`](Self::name).
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|workload| workload.name() == name)
    }

    /// Returns the name that `check --model` takes.
    pub fn name(self) -> &'static str {
        match self {
            Self::ListAppend(_) => "list-append",
            Self::Set => "set",
            Self::Counter => "counter",
            Self::UniqueIds => "unique-ids",
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ListAppend(level) => write!(f, "{} at {level}", self.name()),
            Self::Set | Self::Counter | Self::UniqueIds => f.write_str(self.name()),
        }
    }
}

impl fmt::Display for Consistency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ReadCommitted => "read-committed",
            Self::SnapshotIsolation => "snapshot-isolation",
            Self::Serializable => "serializable",
            Self::StrictSerializable => "strict-serializable",
        })
    }
}
