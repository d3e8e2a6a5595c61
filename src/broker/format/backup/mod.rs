//! Unstable: the bytes of backups. It has the records of format 2, and the files of both formats.
//!
//! The records of format 1 are protobuf messages, which the front ends convert.

mod file;
mod records;
mod source;
#[cfg(test)]
mod tests;
mod values;

pub use file::{FileError, FileReader, FileWriter, Format};
pub use records::{RecordError, decode, encode, left_out, outline};
pub use source::Source;
