//! The interface between the commands and the system that they simulate.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use serde_json::{Map, Value};

use crate::search::swarm::{Merge, RunRecord, SwarmOptions};
use crate::time::WorldTime;
use crate::units::plural;

/// A simulated system during one command. Every error is a message for the user.
pub trait System: Sized {
    /// The flags that change every run.
    type Choices;
    /// The further flags of `swarm`.
    type SwarmFlags;
    /// A selected run, with all that a verdict needs to name it.
    type Run;
    type Record: RunRecord;

    /// Returns the start of a printed command.
    fn program(&self) -> &str;
    /// Returns the command line that applies `command` to a scenario file.
    fn command(&self, command: &str, file: &str) -> String;
    fn is_json(&self) -> bool;
    fn with(self, choices: &Self::Choices) -> Result<Self, String>;
    /// Refuses `flag` if two runs of one seed may differ.
    fn require_repeatable(&self, _flag: &str) -> Result<(), String> {
        Ok(())
    }

    fn seed(&self, seed: u64) -> Result<Self::Run, String>;
    fn file(&self, path: &Path) -> Result<Self::Run, String>;
    /// Returns the file that [`Self::file`] reads for a path.
    fn locate(path: &Path) -> Result<PathBuf, String> {
        Ok(path.to_owned())
    }
    fn reseeded(&self, run: &Self::Run, seed: u64) -> Self::Run;
    fn name(run: &Self::Run) -> &str;
    /// Returns the run as a scenario file.
    fn to_toml(run: &Self::Run) -> String;

    /// Returns the number of steps before a fork.
    fn step_at(&self, run: &Self::Run, point: ForkPoint) -> Result<u64, String>;
    fn forked(&self, run: &Self::Run, step: u64, branch: u64) -> Result<Self::Run, String>;
    /// Runs branches 1 to `count` on `jobs` threads.
    fn forks(&self, run: &Self::Run, step: u64, count: u64, jobs: usize)
    -> Result<Vec<Self::Record>, String>;

    /// Runs it, and returns its record. The HTML report follows if one was asked for.
    fn replay(&self, run: &Self::Run, replay: Replay<'_>) -> (Self::Record, Option<String>);
    /// Prints the verdict of a run.
    fn print(&self, record: &Self::Record);
    /// Shrinks a failing run, and tells `progress` of each smaller one with the number of runs so far.
    /// Returns `None` if it was stopped before the run failed.
    fn shrink(
        &self,
        run: &Self::Run,
        limits: ShrinkLimits<'_>,
        progress: &mut dyn FnMut(Size, u64),
    ) -> Result<Option<Shrunk>, String>;
    /// Prints the explanation, and returns the exit status of the run.
    fn explain(&self, run: &Self::Run, jobs: usize) -> u8;

    /// Runs a swarm of seeds, or of `file` under each seed. Returns the exit status.
    fn swarm(
        &self,
        options: &SwarmOptions,
        flags: &Self::SwarmFlags,
        file: Option<Self::Run>,
    ) -> Result<u8, String>;
    fn merge(&self, dirs: &[PathBuf]) -> Result<Merged, String>;
    /// Returns the coverage marks that a file of known failures may list.
    fn marks(&self) -> Vec<&'static str>;
}

#[derive(Debug, Default, clap::Args)]
pub struct NoFlags {}

/// The value of `--fork-at`.
#[derive(Clone, Copy, Debug)]
pub enum ForkPoint {
    Step(u64),
    Time(WorldTime),
}

/// The wishes of `replay`.
pub struct Replay<'a> {
    /// Takes each line of the trace.
    pub trace: Option<&'a mut dyn FnMut(&str)>,
    /// True to run a passing plan twice too, and compare the runs.
    pub twice: bool,
    pub has_page: bool,
    pub jobs: usize,
}

/// The resources that shrinking may use.
#[derive(Clone, Copy)]
pub struct ShrinkLimits<'a> {
    pub jobs: usize,
    pub time: Duration,
    /// Set by Ctrl-C. The smallest run so far is still the result.
    pub stop: &'a AtomicBool,
}

/// The result of shrinking.
pub struct Shrunk {
    pub before: Size,
    pub after: Size,
    pub failure: FailureText,
    /// The smallest run, as a scenario file.
    pub scenario: String,
    pub tried: u64,
    /// True if no further reduction works.
    pub finished: bool,
    /// A last line for the text output.
    pub remark: Option<&'static str>,
    /// Further members of the JSON output.
    pub extra: Map<String, Value>,
}

/// The results of several swarms, with the system's own summary of them.
#[derive(Debug, PartialEq)]
pub struct Merged {
    pub merge: Merge,
    /// The start of the printed commands of those swarms.
    pub program: String,
    /// The summary as JSON, in a few lines, and in full.
    pub json: Value,
    pub brief: String,
    pub details: String,
    /// The amount of work, such as `3 simulated hours`.
    pub work: String,
    /// The coverage marks that no run has reached.
    pub unreached: Vec<String>,
}

/// The size of a plan.
pub struct Size {
    /// Each count has a singular noun, such as `fault`.
    pub counts: Vec<(usize, &'static str)>,
    /// The options that are on.
    pub options: Vec<String>,
}

impl std::fmt::Display for Size {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let counts: Vec<String> = self.counts.iter().map(|(count, noun)| plural(count, noun)).collect();
        f.write_str(&counts.join(", "))?;
        if !self.options.is_empty() {
            write!(f, ", with {}", self.options.join(", "))?;
        }
        Ok(())
    }
}

/// A failure in words. Failures with equal `exit`, `kind` and `site` count as one bug.
pub struct FailureText {
    pub exit: u8,
    pub kind: &'static str,
    pub site: String,
    /// The observation alone.
    pub what: String,
    /// One line with the moment, the kind and the observation.
    pub headline: String,
    /// The statement of the violated invariant.
    pub promise: Option<&'static str>,
    /// Further lines, each indented and with its newline.
    pub details: String,
}
