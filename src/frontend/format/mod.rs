//! Unstable: the bytes of backups, for gRPC, HTTP and the command line. The broker decides what a backup holds
//! and what a restore keeps.
//!
//! Both formats are sequences of `BackupRecord` messages. Format 2 begins with a header, and has a field for
//! everything. Format 1 has only the fields of version 0.1.0, so `first` hides the rest in those.

mod file;
mod first;
mod records;
mod restoring;
mod statuses;
mod stream;
#[cfg(test)]
mod tests;

use chronon_broker::api::internal::Refused;

pub use file::{Decoder, Encoder, FileError, decode};
pub(crate) use records::read_into;
pub use restoring::{Latest, Restoring};
pub(crate) use stream::RecordStream;

/// A backup format.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Format {
    First = 1,
    Second = 2,
}

impl Format {
    pub(crate) fn numbered(number: u32) -> Result<Self, Refused> {
        match number {
            1 => Ok(Self::First),
            2 => Ok(Self::Second),
            _ => Err(Refused::invalid(format!(
                "this version has the backup formats 1 and 2, and not {number}; use one of those, or a newer version"
            ))),
        }
    }
}
