//! A mutant judged as its file says and not by a swarm: by every crash there can be, or by a scenario.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use super::mutant::Mutant;
use super::process::{Ended, Running};
use super::programs::Program;
use super::trial::{Hunt, Trial, Way, record_of};
use crate::run::ALL_HELD;

impl Trial<'_> {
    /// Looks for a mutant in the way that its file says, else by a swarm, and by every crash there can be if that finds nothing.
    pub(super) fn search<'m>(
        &self,
        program: &Program,
        mutant: &'m Mutant,
        until: Instant,
        swarm: impl FnOnce() -> Result<Hunt, Ended>,
    ) -> Result<(Hunt, Way<'m>), Ended> {
        let exhaust = |words: &str| {
            let words: Vec<&str> = ["exhaust"].into_iter().chain(words.split_whitespace()).collect();
            Ok((self.hunt_by(program, &words, until)?, Way::Exhaust))
        };
        match (&mutant.exhaust, &mutant.scenario) {
            (Some(words), _) if self.exhaust => exhaust(words),
            (_, Some(file)) => Ok((self.hunt_by(program, &["replay", file], until)?, Way::Scenario(file))),
            (words, None) => match (swarm()?, words) {
                (Hunt { finding: None, unjudged: None, out_of_time: false, .. }, Some(words)) => {
                    exhaust(words)
                }
                (hunt, _) => Ok((hunt, Way::Swarm)),
            },
        }
    }

    /// Runs the simulator with these arguments.
    fn hunt_by(&self, program: &Program, words: &[&str], until: Instant) -> Result<Hunt, Ended> {
        let (out, log) = (self.tree.work().join("directed.jsonl"), self.tree.work().join("directed.log"));
        let file = |path: &Path| {
            File::create(path).map_err(|error| Ended::Failed(format!("{}: {error}", path.display())))
        };
        let mut command = program.command();
        command.arg("--json").args(words).current_dir(self.tree.copied());
        command.stdin(Stdio::null()).stdout(file(&out)?).stderr(file(&log)?);
        let mut hunt = Hunt { runs: 0, finding: None, out_of_time: false, unjudged: None };
        let status = match Running::start(&mut command)?.wait(self.stop, Some(until)) {
            Err(Ended::OutOfTime) => return Ok(Hunt { out_of_time: true, ..hunt }),
            ended => ended?,
        };
        let read = |path| fs::read_to_string(path).map_err(|error| Ended::Failed(error.to_string()));
        let said = read(&out)?;
        let record = said.lines().next().map_or(Ok(None), |line| record_of(line.as_bytes()))?;
        match record {
            Some(record) => hunt.note(&record),
            None if status.code() == Some(i32::from(ALL_HELD)) => {}
            None => {
                return Err(Ended::Failed(format!("{}: {status}: {}", words.join(" "), read(&log)?.trim())));
            }
        }
        Ok(hunt)
    }
}
