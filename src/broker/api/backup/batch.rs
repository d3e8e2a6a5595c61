//! Unstable: groups the records of a restore into calls, and tells a whole backup from a damaged one.

use super::{BackupRecord, Restore, RestoreProgress};

/// The records that wait for the next call of a restore.
#[derive(Debug, Default)]
pub struct RestoreBatch {
    records: Vec<BackupRecord>,
    bytes: usize,
    /// The records so far, with those of earlier calls.
    total: u64,
}

/// The reason why a restore must not finish, and so must not start its schedules.
#[derive(Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum DamagedBackup {
    #[error(
        "the backup is truncated after {0} records, so the restore is incomplete; restore the complete backup, or \
         delete the restored topics"
    )]
    Truncated(u64),
    #[error("the backup is damaged: it should have {claimed} records, but has {found}")]
    WrongCount { claimed: u64, found: u64 },
}

impl RestoreBatch {
    pub fn push(&mut self, record: BackupRecord, encoded_bytes: usize) {
        self.records.push(record);
        self.bytes += encoded_bytes + DECODED_BYTES;
        self.total += 1;
    }

    pub fn total(&self) -> u64 {
        self.total
    }

    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES
    }

    /// Judges the end of a stream. `claimed` is the count in its end record, if it had one.
    pub fn check_end(&self, claimed: Option<u64>) -> Result<(), DamagedBackup> {
        match claimed {
            Some(claimed) if claimed == self.total => Ok(()),
            Some(claimed) => Err(DamagedBackup::WrongCount { claimed, found: self.total }),
            None => Err(DamagedBackup::Truncated(self.total)),
        }
    }

    /// Empties the batch into a call. `progress` is the reply to the previous call.
    pub fn take(&mut self, progress: RestoreProgress, is_last: bool) -> Restore {
        self.bytes = 0;
        Restore { progress, records: std::mem::take(&mut self.records), is_last }
    }
}

/// The size of the records in one call of a restore, unless a single one is larger.
const BATCH_BYTES: usize = 1 << 20;
/// The memory of a decoded record beside its encoded size.
const DECODED_BYTES: usize = 256;
