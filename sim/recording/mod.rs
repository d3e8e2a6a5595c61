//! Replays the files of `chronon serve --record`: feeds each node and broker its recorded inputs,
//! and compares the digest of its effects after every step.
//!
//! Each file replays on its own. The files are interleaved by wall-clock time only for the trace,
//! the page, and the choice of the first failure. See `docs/simulator/overview.md`.

mod files;
mod page;
mod player;
mod replay;
mod step;

pub(crate) use files::{Recording, RecordingFile};
pub(crate) use page::page;
pub(crate) use player::{End, FileReport};
pub(crate) use replay::{Report, replay};
pub(crate) use step::Event;
