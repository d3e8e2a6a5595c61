//! The file format of the flight recorder, which the server writes and the simulator replays.
//!
//! A file holds one state machine, a node or a broker, from its construction on.
//!
//! ```text
//! file   "CHRONREC" | format version u32 | frame ...
//! frame  body length u32 | checksum of the length u32 | checksum of the body u64 | record ...
//! order  Origin, NodeCreated or BrokerCreated, (input, Effects) ..., End
//! ```
//!
//! Both checksums are XXH3, seeded with the frame's index, so a lost or moved frame is detected. An
//! input is recorded before its step runs, so the input that crashes a process is in its file. Any
//! prefix of a file is a valid recording.
//!
//! Inputs and effects use the derived encodings of their types, which may differ between builds.
//! The framing and [`Origin`] change only with the format version.
//! See `docs/simulator/overview.md`.

mod batch;
mod decoder;
mod digest;
mod encodings;
mod frame;
mod record;
#[cfg(test)]
mod tests;

pub use batch::{Batch, RecordTooLong};
pub use decoder::{Decoder, FormatError};
pub use digest::EffectDigest;
pub use encodings::{BrokerInput, NodeInput};
pub use frame::{FRAME_HEADER_BYTES, frame_header, preamble};
pub use record::{Ending, Machine, Origin, Record, RecordOf, RecordRef};

/// The extension of a recording's file name.
pub const EXTENSION: &str = "rec";
