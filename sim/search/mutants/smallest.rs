//! Shrinks a mutant's failing run, using the mutated simulator.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use super::process::{Ended, Running};
use super::programs::Program;
use super::tree::Tree;
use super::verdict::{Finding, Smallest};
use crate::search::results_file::read_json;

/// Options for shrinking failing runs.
#[derive(Clone, Copy, Debug)]
pub struct Shrinking<'a> {
    /// Time limit per run.
    pub time: Duration,
    /// Folder for the shrunk scenarios, which are named after their mutants.
    pub dir: &'a Path,
}

impl Shrinking<'_> {
    /// Shrinks the run in which the mutant `name` was found.
    pub(super) fn smallest(
        &self,
        tree: &Tree,
        program: &Program,
        name: &str,
        finding: &Finding,
        stop: &AtomicBool,
    ) -> Result<Smallest, Ended> {
        let scenario = self.dir.join(format!("{name}.toml"));
        let out = tree.work().join("shrink.log");
        let failed = |error| Ended::Failed(format!("{}: {error}", out.display()));
        let mut command = program.command();
        command.args(["--json", "shrink", &finding.seed.to_string(), "--out"]).arg(scenario);
        command.args(["--for", &format!("{}ms", self.time.as_millis())]);
        command.args(["--consensus", program.seed_consensus().name()]);
        command.stdin(Stdio::null()).stderr(Stdio::null()).stdout(File::create(&out).map_err(failed)?);
        let status = Running::start(&mut command)?.wait(stop, None)?;
        let said = fs::read(&out).map_err(failed)?;
        let shrunk = read_json(said.trim_ascii_end()).map(Smallest::Run);
        Ok(shrunk.unwrap_or_else(|_| Smallest::Failed(format!("shrink ended with {status}"))))
    }
}
