//! Chooses the most exact mode in which a program answers `init`.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::adapter::{Adapter, opts_in};
use super::child::Child;
use super::error::NodeError;
use super::program::{Mode, Program};
use super::protocol::{Output, node_name};
use crate::process::Now;

/// Starts the program once or twice, as the first of `nodes` nodes. Without a `chosen_timeout`, the time
/// of the first start limits the second.
pub(super) fn detect(
    program: &Program,
    nodes: u64,
    chosen_timeout: Option<Duration>,
) -> Result<Mode, String> {
    let start = Instant::now();
    match greet(program.in_mode(Mode::Stepped)?, nodes) {
        Ok(outputs) if !opts_in(&outputs) => {}
        Err(NodeError::Configuration(cause) | NodeError::GaveUp(cause)) => return Err(cause),
        // A run repeats a failure, and reports it in full.
        Ok(_) | Err(_) => return Ok(Mode::Stepped),
    }
    // A static program does not load the library, which only its silence shows.
    let step_timeout = chosen_timeout.unwrap_or(program.step_timeout.min(start.elapsed() * 10 + PATIENCE));
    let preloaded = program.in_mode(Mode::Preloaded).and_then(|program| {
        greet(Program { step_timeout, ..program }, nodes).map_err(|error| match error {
            NodeError::Hangs(_) => "it does not wait for input through a shared C library".to_owned(),
            NodeError::Thread => "it starts a second thread".to_owned(),
            other => other.to_string(),
        })
    });
    let Err(cause) = preloaded else { return Ok(Mode::Preloaded) };
    eprintln!("the program runs in real time, because {cause}");
    Ok(Mode::RealTime)
}

fn greet(program: Program, nodes: u64) -> Result<Vec<Output>, NodeError> {
    let init = Adapter::new(1, nodes, program.mode).init(0, &[]);
    Child::spawn(&Arc::new(program), &node_name(1), NOW, 0)?.greet(NOW, &init)
}

const PATIENCE: Duration = Duration::from_secs(3);
/// The start of 2026, as in a run.
const NOW: Now = Now { monotonic: Duration::from_secs(1), wall: Duration::from_secs(1_767_225_600) };
