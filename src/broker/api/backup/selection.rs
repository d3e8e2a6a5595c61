//! Unstable: selects the records of a backup that a restore keeps, in two passes.
//!
//! Versions 0.1.0 and 0.2.0 record an event again if it changes during their backup, and only its last
//! record counts.

use std::collections::BTreeMap;

use crate::units::u64_of;

/// The facts about a record that the selection needs, in any backup format.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum RecordOutline<'a> {
    Topic(&'a str),
    Event {
        partition_id: i32,
        offset: u64,
    },
    /// The last record, which counts the others.
    End {
        records: u64,
    },
    /// A part of the access state.
    Access,
    Other,
}

/// The treatment of a record. It is exhaustive, so that no format can overlook a new one.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum RecordChoice {
    Keep,
    /// Keep it, and add a record that pauses this topic.
    KeepAndPause(String),
    /// Leave it out for the record at this index.
    SupersededBy(usize),
    /// Leave it out, as the operator has asked.
    Unwanted,
    /// Replace it with an end that has this count.
    End {
        records: u64,
    },
}

/// The first pass, which finds the last record of each event.
#[derive(Debug, Default)]
pub struct LatestRecords {
    next_index: usize,
    /// The index of the last record, by partition and offset.
    indexes: BTreeMap<(i32, u64), usize>,
}

/// The second pass.
#[derive(Debug)]
pub struct RecordSelection {
    latest: LatestRecords,
    pauses_topics: bool,
    keeps_access: bool,
    next_index: usize,
    /// The records added, less those left out.
    added: i64,
}

impl LatestRecords {
    pub fn note(&mut self, record: RecordOutline<'_>) {
        if let RecordOutline::Event { partition_id, offset } = record {
            self.indexes.insert((partition_id, offset), self.next_index);
        }
        self.next_index += 1;
    }

    /// Returns the number of distinct events.
    pub fn event_count(&self) -> u64 {
        u64_of(self.indexes.len())
    }

    /// Starts the second pass, once every record is noted.
    pub fn select(self, pauses_topics: bool) -> RecordSelection {
        RecordSelection { latest: self, pauses_topics, keeps_access: true, next_index: 0, added: 0 }
    }
}

impl RecordSelection {
    /// Leaves out identities, tokens and the issuer, and so does not turn access control on.
    pub fn leave_out_access(&mut self) {
        self.keeps_access = false;
    }

    /// Decides about the next record.
    pub fn choose(&mut self, record: RecordOutline<'_>) -> RecordChoice {
        let index = self.next_index;
        self.next_index += 1;
        match record {
            RecordOutline::Topic(topic) if self.pauses_topics => {
                self.added += 1;
                RecordChoice::KeepAndPause(topic.to_owned())
            }
            RecordOutline::Event { partition_id, offset } => {
                match self.latest.indexes.get(&(partition_id, offset)) {
                    Some(&last) if last > index => {
                        self.added -= 1;
                        RecordChoice::SupersededBy(last)
                    }
                    _ => RecordChoice::Keep,
                }
            }
            // The count is adjusted and not taken anew, so that a missing record still shows.
            RecordOutline::End { records } => {
                RecordChoice::End { records: records.saturating_add_signed(self.added) }
            }
            RecordOutline::Access if !self.keeps_access => {
                self.added -= 1;
                RecordChoice::Unwanted
            }
            RecordOutline::Topic(_) | RecordOutline::Access | RecordOutline::Other => RecordChoice::Keep,
        }
    }
}
