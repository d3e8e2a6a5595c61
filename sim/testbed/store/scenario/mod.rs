//! The complete description of a run: a list of operations, each with at most one fault.

mod draw;
mod file;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use crate::commands::Size;
use crate::files::fault::{Fault, FaultKind};
pub(super) use file::FILE_BYTES_MAX;

/// The operations and faults of one run.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Scenario {
    pub(super) seed: u64,
    pub(super) options: Vec<String>,
    pub(super) ignored: Vec<String>,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Step {
    pub(super) action: Action,
    pub(super) fault: Option<Fault>,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Action {
    /// Opens the store, and reads every key.
    Open,
    Commit(Transaction),
    Read,
    Compact,
    Close,
}

/// The size of the new value of each key. `None` deletes the key.
pub(super) type Transaction = BTreeMap<String, Option<usize>>;

/// The constants of a [`Store`](super::Store).
#[derive(Clone, Debug)]
pub(super) struct Profile {
    pub(super) options: &'static [&'static str],
    pub(super) faults: Vec<FaultKind>,
    pub(super) value_bytes_max: usize,
    pub(super) writes_max: usize,
}

impl Scenario {
    /// Returns the number of planned faults.
    pub fn faults(&self) -> usize {
        self.steps.iter().filter(|step| step.fault.is_some()).count()
    }

    /// Returns the number of planned transactions.
    pub fn commits(&self) -> usize {
        self.transactions().count()
    }

    pub(super) fn keys(&self) -> Vec<&str> {
        let keys: BTreeSet<&str> = self.transactions().flat_map(BTreeMap::keys).map(String::as_str).collect();
        keys.into_iter().collect()
    }

    pub(super) fn has(&self, option: &str) -> bool {
        self.options.iter().any(|name| name == option)
    }

    pub(super) fn size(&self) -> Size {
        let counts = vec![(self.steps.len(), "step"), (self.commits(), "commit"), (self.faults(), "fault")];
        Size { counts, options: self.options.clone() }
    }

    fn transactions(&self) -> impl Iterator<Item = &Transaction> {
        self.steps.iter().filter_map(|step| match &step.action {
            Action::Commit(transaction) => Some(transaction),
            Action::Open | Action::Read | Action::Compact | Action::Close => None,
        })
    }
}

impl Profile {
    /// Returns the store's options and those of the disk.
    pub(super) fn all_options(&self) -> Vec<&'static str> {
        [self.options, &[TORN_SECTORS, LOSSY_SYNC]].concat()
    }
}

impl From<Action> for Step {
    fn from(action: Action) -> Self {
        Self { action, fault: None }
    }
}

impl Action {
    pub(super) fn word(&self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Commit(_) => "commit",
            Self::Read => "read",
            Self::Compact => "compact",
            Self::Close => "close",
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::Commit(transaction) = self else { return f.write_str(self.word()) };
        if transaction.is_empty() {
            return f.write_str("commit (no writes)");
        }
        let writes = transaction.iter().map(|(key, size)| match size {
            Some(size) => format!("{key} = {size} bytes"),
            None => format!("delete {key}"),
        });
        write!(f, "commit ({})", writes.collect::<Vec<_>>().join(", "))
    }
}

pub(super) const TORN_SECTORS: &str = "torn-sectors";
pub(super) const LOSSY_SYNC: &str = "lossy-sync";
/// A value starts with the number of its transaction.
pub(super) const VALUE_BYTES_MIN: usize = 8;
pub(super) const VALUE_BYTES_MAX: usize = 16 << 20;
pub(super) const KEYS_MAX: usize = 1000;
const TRANSACTION_BYTES_MAX: usize = 64 << 20;
