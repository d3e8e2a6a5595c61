//! Measures how fast a journal is recovered at startup, in bytes per second. The baseline only
//! reads the same bytes from the journal's files.
//!
//! Each recovery continues the journal after the end that the previous one found.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::Context as _;
use chronon_core::engine::{EngineConfig, FileId, InspectedSegment};
use clap::Subcommand;
use serde_json::json;

use super::interleaved::Paired;
use super::open;
use super::raw::{self, Place};
use crate::report::Report;
use chronon_server::disk::backend::Backend;
use chronon_server::disk::{DataDirectory, inspect};

/// One measurement that a child process takes. The parent passes the journal's size or location,
/// because finding it out would read the entire journal.
#[derive(Debug, Subcommand)]
pub enum Turn {
    /// Time the recovery of a data directory whose journal has the given size.
    Start { disk: Backend, directory: PathBuf, bytes: u64 },
    /// Time raw reads of file ranges, given as JSON.
    Read { places: String },
}

/// Measures in this process, whose allocator reuses the memory of earlier recoveries.
pub(super) fn here(
    backend: Backend,
    directory: &Path,
    raw: fn(&[Place]) -> anyhow::Result<f64>,
) -> anyhow::Result<Paired> {
    Paired::measure(
        STARTS,
        || raw(&places(directory)?),
        || start(backend, directory, journal_bytes(directory)?),
    )
}

/// Measures each round in a new process. Getting fresh memory from the system can take longer than
/// the rest of the recovery.
pub(super) fn in_new_processes(backend: Backend, directory: &Path) -> anyhow::Result<Paired> {
    let program = std::env::current_exe().context("cannot find the path of the running program")?;
    let turn = |verb| {
        let mut command = Command::new(&program);
        command.args(["-o", "json", "bench", "journal-turn", verb]);
        command
    };
    Paired::measure(
        STARTS,
        || rate_of(turn("read").arg(serde_json::to_string(&places(directory)?)?)),
        || {
            rate_of(
                turn("start")
                    .arg(backend.to_string())
                    .arg(directory)
                    .arg(journal_bytes(directory)?.to_string()),
            )
        },
    )
}

/// Takes the measurement in the child process.
pub fn take(turn: &Turn) -> anyhow::Result<Report> {
    let rate = match turn {
        Turn::Start { disk, directory, bytes } => start(*disk, directory, *bytes)?,
        Turn::Read { places } => raw::kept_reads(&serde_json::from_str::<Vec<Place>>(places)?)?,
    };
    Ok(Report { text: format!("{rate:.0} B/s"), json: json!(rate) })
}

fn rate_of(turn: &mut Command) -> anyhow::Result<f64> {
    let output = turn.output().context("cannot start the process that measures journal recovery")?;
    let said = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(
        output.status.success(),
        "the process that measures journal recovery ended with {}: {}",
        output.status,
        said.trim()
    );
    serde_json::from_slice(&output.stdout)
        .context("the process that measures journal recovery printed no result")
}

fn start(backend: Backend, directory: &Path, bytes: u64) -> anyhow::Result<f64> {
    let began = Instant::now();
    let opened = open(backend, directory, EngineConfig::default())?;
    let took = began.elapsed();
    drop(opened);
    Ok(bytes as f64 / took.as_secs_f64())
}

fn places(directory: &Path) -> anyhow::Result<Vec<Place>> {
    let place = |segment: InspectedSegment| {
        let path = DataDirectory::place(directory, FileId::Segment(segment.slot));
        (path, segment.from..segment.end.unwrap_or(segment.bytes))
    };
    Ok(inspect(directory)?.segments.into_iter().map(place).collect())
}

fn journal_bytes(directory: &Path) -> anyhow::Result<u64> {
    Ok(places(directory)?.iter().map(|(_, place)| place.end - place.start).sum())
}

const STARTS: u32 = 9;
