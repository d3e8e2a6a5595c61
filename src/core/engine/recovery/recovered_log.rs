//! Replays the journal's records into each group's log and hard state.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::engine::journal::flush::Found;
use crate::engine::journal::record::Record;
use crate::types::{CommitIndex, Entry, EntryHeader, GroupId, Op, Ordinal};

/// One group's state, recovered from the journal.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct RecoveredLog {
    /// The newest hard state and its ordinal.
    pub hard_state: Option<(Ordinal, Bytes)>,
    /// The newest record of each op that was not truncated, with its ordinal.
    pub entries: BTreeMap<Op, (Ordinal, RecoveredEntry)>,
    /// A lower bound on the commit index.
    pub commit: CommitIndex,
}

/// A recovered log entry.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum RecoveredEntry {
    /// The entry is intact.
    Whole(Entry),
    /// The entry was durable and may have been acknowledged, but its payload is corrupt.
    Faulty(EntryHeader),
}

impl RecoveredEntry {
    /// Returns the entry's header.
    pub fn header(&self) -> &EntryHeader {
        match self {
            Self::Whole(entry) => entry.header(),
            Self::Faulty(header) => header,
        }
    }
}

/// Returns the result of recovering these records if all are intact.
#[cfg(test)]
pub(crate) fn recovered(records: Vec<(Ordinal, Record)>) -> BTreeMap<GroupId, RecoveredLog> {
    let found = records.into_iter().map(|(ordinal, record)| (ordinal, Found::Whole(record)));
    fold(found.collect(), BTreeMap::new()).expect("nothing is lost")
}

/// Replays the records in ordinal order, regardless of their position on disk.
///
/// # Errors
/// If a group's newest hard state is lost.
pub(in crate::engine) fn fold(
    mut records: Vec<(Ordinal, Found)>,
    commits: BTreeMap<GroupId, CommitIndex>,
) -> Result<BTreeMap<GroupId, RecoveredLog>, String> {
    records.sort_by_key(|(ordinal, _)| *ordinal);
    let mut groups: BTreeMap<GroupId, RecoveredLog> = BTreeMap::new();
    let mut lost: BTreeMap<GroupId, Ordinal> = BTreeMap::new();
    for (group, commit) in commits {
        groups.entry(group).or_default().commit = commit;
    }
    for (ordinal, found) in records {
        match found {
            Found::Whole(Record::Entry(entry)) => {
                let log = groups.entry(entry.header().group()).or_default();
                log.entries.insert(entry.op(), (ordinal, RecoveredEntry::Whole(entry)));
            }
            Found::FaultyEntry(header) | Found::Whole(Record::FaultyEntry(header)) => {
                let log = groups.entry(header.group()).or_default();
                log.entries.insert(header.op(), (ordinal, RecoveredEntry::Faulty(header)));
            }
            Found::Whole(Record::Truncation { group, above }) => {
                groups.entry(group).or_default().entries.split_off(&above.next());
            }
            Found::Whole(Record::HardState { group, state }) => {
                lost.remove(&group);
                groups.entry(group).or_default().hard_state = Some((ordinal, state));
            }
            Found::LostHardState(group) => {
                lost.insert(group, ordinal);
            }
        }
    }
    match lost.first_key_value() {
        None => Ok(groups),
        Some((group, _)) => Err(format!(
            "the newest promise of group {group} is rotten in both copies; replace the node by a new one"
        )),
    }
}
