//! Unstable: the bytes of backup format 1, for gRPC, HTTP and the command line. The broker decides what
//! a backup holds and what a restore keeps.

mod file;
pub(crate) mod records;
mod restoring;
mod statuses;

pub use file::{Decoder, Encoder, FileError, decode};
pub use restoring::{Latest, Restoring};
