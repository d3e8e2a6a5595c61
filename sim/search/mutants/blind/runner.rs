//! Runs one seed or scenario in a child process, with limits on processor time and memory.

use std::fmt;
use std::fs::{self, File};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::atomic::AtomicBool;

use chronon_core::collections::sorted::SortedMap;
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::instrument::{REACH_VARIABLE, REACHED};
use crate::run::{ALL_HELD, GAVE_UP};
use crate::search::mutants::process::{Ended, Running};
use crate::search::mutants::schemata::MUTANT_VARIABLE;
use crate::search::mutants::trial::record_of;
use crate::search::swarm::Record;

/// A seed or a scenario file.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Subject {
    Seed(u64),
    Scenario(String),
}

/// A subject's run without any mutant.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Baseline {
    pub subject: Subject,
    /// The failure, if the run fails even without a mutant. Such a subject tests no mutant.
    pub failure: Option<Failure>,
    pub(super) steps: u64,
    pub(super) wall_us: u64,
    /// The hashes of the traces. A scenario has one for each protocol.
    pub(super) traces: Vec<String>,
    /// The index of each reached site, and the number of binary digits in its hit count.
    pub(super) reached: Vec<(usize, u32)>,
}

/// The way in which a run failed.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub(crate) struct Failure {
    /// The invariant, or another kind of failure.
    pub kind: String,
    pub cause: String,
    /// True if the run exceeded a limit on time, memory or steps before any check failed.
    pub is_limit: bool,
}

/// A simulator binary with mutants compiled in.
pub(super) struct Runner<'a> {
    pub program: PathBuf,
    /// The root of the tree, to which the paths of scenarios are relative.
    pub root: PathBuf,
    /// The folder for the output of a run.
    pub work: &'a Path,
    /// The number of the thread, which has output files of its own.
    pub job: usize,
    pub stop: &'a AtomicBool,
}

/// The output of a run.
struct Output {
    records: Vec<Record>,
    errors: String,
    failure: Option<Failure>,
}

impl Runner<'_> {
    /// Runs `subject` without a mutant, and records the sites that it reaches.
    pub(super) fn baseline(&self, subject: Subject) -> Result<Baseline, Ended> {
        let Output { records, errors, failure } =
            self.run(&subject, (REACH_VARIABLE, "1"), BASELINE_SECS_MAX)?;
        let mut reached = SortedMap::new();
        for index in errors.lines().filter_map(|line| line.strip_prefix(REACHED)) {
            let index =
                index.parse().map_err(|_| Ended::Failed(format!("`{index}` is not a site's index")))?;
            *reached.entry(index).or_default() += 1;
        }
        Ok(Baseline {
            subject,
            failure,
            steps: records.iter().map(|record| record.steps).sum(),
            wall_us: records.iter().map(|record| record.wall_us).sum(),
            traces: records.into_iter().map(|record| record.trace).collect(),
            reached: reached.into_iter().collect(),
        })
    }

    /// Repeats a run with a mutant. Returns its failure, and true if its trace has changed.
    pub(super) fn mutated(
        &self,
        baseline: &Baseline,
        mutant: &str,
    ) -> Result<(Option<Failure>, bool), Ended> {
        let secs_max = SPARE_SECS + (baseline.wall_us * SLOWDOWN_MAX).div_ceil(1_000_000);
        let output = self.run(&baseline.subject, (MUTANT_VARIABLE, mutant), secs_max)?;
        Ok((output.failure, output.records.iter().map(|record| &record.trace).ne(&baseline.traces)))
    }

    fn run(
        &self,
        subject: &Subject,
        (variable, value): (&str, &str),
        secs_max: u64,
    ) -> Result<Output, Ended> {
        let out = self.work.join(format!("blind-run-{}.jsonl", self.job));
        let log = out.with_extension("log");
        let failed = |path: &Path, error| Ended::Failed(format!("{}: {error}", path.display()));
        let create = |path| File::create(path).map_err(|error| failed(path, error));
        let read = |path| fs::read_to_string(path).map_err(|error| failed(path, error));
        // Other systems do not enforce a limit on the address space.
        let memory =
            if cfg!(target_os = "linux") { format!("ulimit -v {MEMORY_KIB_MAX} && ") } else { String::new() };
        let script = format!("ulimit -c 0 && ulimit -S -t {secs_max} && {memory}exec \"$0\" --json \"$@\"");
        let mut command = Command::new("sh");
        command.args(["-c", &script]).arg(&self.program).current_dir(&self.root);
        match subject {
            Subject::Seed(seed) => command.args(["replay", &seed.to_string()]),
            Subject::Scenario(file) => command.args(["run", file]),
        };
        command.env_remove(MUTANT_VARIABLE).env_remove(REACH_VARIABLE).env(variable, value);
        command.stdin(Stdio::null()).stdout(create(&out)?).stderr(create(&log)?);
        let status = Running::start(&mut command)?.wait(self.stop, None)?;
        let records =
            read(&out)?.lines().map(|line| record_of(line.as_bytes())).collect::<Result<Vec<_>, _>>();
        let records: Vec<Record> = records?.into_iter().flatten().collect();
        let errors = read(&log)?;
        let failure = failure_of(status, &records, &errors)
            .map_err(|what| Ended::Failed(format!("{subject} with {variable}={value}: {what}")))?;
        Ok(Output { records, errors, failure })
    }
}

/// Classifies the end of a run. An end that a mutant cannot cause, such as a kill, is an error.
fn failure_of(status: ExitStatus, records: &[Record], errors: &str) -> Result<Option<Failure>, String> {
    let failure = |kind: &str, cause: &str, is_limit| {
        Ok(Some(Failure { kind: kind.to_owned(), cause: cause.to_owned(), is_limit }))
    };
    let said = errors.lines().filter(|line| !line.starts_with(REACHED)).collect::<Vec<_>>().join(" ");
    if let Some(Record { exit, kind: Some(kind), cause: Some(cause), .. }) =
        records.iter().find(|record| record.exit != ALL_HELD)
    {
        return failure(kind, cause, *exit == GAVE_UP);
    }
    match status.signal().and_then(Signal::from_named_raw) {
        Some(Signal::XCPU) => failure("hang", "the run exceeded its limit on processor time", true),
        Some(Signal::ABORT) if said.contains("memory allocation of") => failure("memory", &said, true),
        Some(Signal::ABORT) => failure("abort", &said, false),
        _ if status.code() == Some(PANICKED) => failure("panic", &said, false),
        _ if status.success() && !records.is_empty() => Ok(None),
        _ => Err(format!("the simulator gave no verdict ({status}): {said}")),
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seed(seed) => write!(f, "seed {seed}"),
            Self::Scenario(file) => f.write_str(file),
        }
    }
}

/// A mutant's run may take this many times as long as its baseline, plus [`SPARE_SECS`].
const SLOWDOWN_MAX: u64 = 5;
const SPARE_SECS: u64 = 5;
const BASELINE_SECS_MAX: u64 = 600;
const MEMORY_KIB_MAX: u64 = 4 << 20;
/// The exit status of a Rust program whose main thread panics.
const PANICKED: i32 = 101;
