//! Unstable: the bytes of backup format 1, for gRPC, HTTP and the command line. The broker decides what
//! a backup holds and what a restore keeps.

mod file;
mod records;
mod restoring;
mod statuses;
mod stream;

pub use file::{Decoder, Encoder, FileError, decode};
pub(crate) use records::read_into;
pub use restoring::{Latest, Restoring};
pub(crate) use stream::RecordStream;
