//! What a person sees of work that takes long.

use std::fmt;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

/// Tells a terminal how far it has come, once a second.
pub(super) struct Progress(Instant);

impl Default for Progress {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Progress {
    pub(super) fn tell(&mut self, how_far: fmt::Arguments<'_>) {
        if self.0.elapsed() >= Duration::from_secs(1) && std::io::stderr().is_terminal() {
            self.0 = Instant::now();
            eprintln!("{how_far} ...");
        }
    }
}
