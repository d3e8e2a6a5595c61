//! Unstable: backups as `BackupRecord` messages, for gRPC, HTTP and the command line.
//!
//! The broker decides what a backup holds, encodes the records of format 2, and frames the files. A message of
//! format 2 only carries such a record. Format 1 has only the protobuf fields of version 0.1.0, so `first` and
//! `statuses` read the rest from those. It is no longer written.

mod contents;
mod file;
mod first;
mod head;
mod records;
mod restoring;
mod statuses;
mod stream;
#[cfg(test)]
mod tests;

pub use chronon_broker::format::backup::FileError;
pub(crate) use chronon_broker::format::backup::Format;
pub use contents::{AccessContents, Contents, TopicContents};
pub use file::{Decoder, Encoder};
pub use first::loss_warning;
pub use head::Head;
pub(crate) use records::{read_encoded, read_into};
pub use restoring::{Latest, Restoring, enables_access, is_event, topic_of};
pub(crate) use stream::RecordStream;
