//! The program under test, and the mode in which it runs.

use std::path::PathBuf;
use std::time::Duration;

use super::preload::Library;

pub(super) struct Program {
    /// The executable and its arguments.
    pub(super) words: Vec<String>,
    /// The simulator's own executable, which supervises the program.
    pub(super) simulator: PathBuf,
    pub(super) mode: Mode,
    /// The library of the preloaded mode.
    pub(super) library: Option<Library>,
    /// The real time that a start or a step may take.
    pub(super) step_timeout: Duration,
    /// The resolution of a preloaded program's timers.
    pub(super) tick: Duration,
    pub(super) shows_stderr: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq, clap::ValueEnum)]
pub(super) enum Mode {
    /// The program takes its time from its inputs, and ends each step with `idle`.
    Stepped,
    /// A library simulates time for a single-threaded, dynamically linked Linux program.
    Preloaded,
    /// Any program runs on the real clock. Its runs cannot be replayed.
    RealTime,
}

impl Program {
    pub(super) fn in_mode(&self, mode: Mode) -> Result<Self, String> {
        let library = (mode == Mode::Preloaded).then(Library::load).transpose();
        let library = library.map_err(|error| format!("the preloaded mode is not available: {error}"))?;
        Ok(Self { words: self.words.clone(), simulator: self.simulator.clone(), mode, library, ..*self })
    }
}

impl Mode {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Stepped => "stepped",
            Self::Preloaded => "preloaded",
            Self::RealTime => "real-time",
        }
    }
}
