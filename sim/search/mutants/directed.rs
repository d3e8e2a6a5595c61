//! Directed search for a mutant: runs the scenario or the exhaustive crash search that its file
//! names.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use super::mutant::Mutant;
use super::process::{Ended, Running};
use super::programs::Program;
use super::trial::{Method, SearchResult, Trial, record_of};
use crate::run::ALL_HELD;

impl Trial<'_> {
    /// Searches for a mutant with its scenario if it has one, and with a swarm otherwise. Its
    /// `exhaust` arguments are used if the swarm finds nothing, or at once under `--exhaust`.
    ///
    /// A scenario runs under its own seed and then as a swarm, because any change to the code
    /// changes what a seed does.
    pub(super) fn search<'m>(
        &self,
        program: &Program,
        mutant: &'m Mutant,
        until: Instant,
        swarm: impl FnOnce(Option<&str>) -> Result<SearchResult, Ended>,
    ) -> Result<(SearchResult, Method<'m>), Ended> {
        let exhaust = |words: &str| {
            let words: Vec<&str> = ["exhaust"].into_iter().chain(words.split_whitespace()).collect();
            Ok((self.search_with_arguments(program, &words, until)?, Method::Exhaust))
        };
        match (&mutant.exhaust, &mutant.scenario) {
            (Some(words), _) if self.exhaust => exhaust(words),
            (_, Some(file)) => match self.search_with_arguments(program, &["replay", file], until)? {
                SearchResult { finding: None, unjudged: None, out_of_time: false, .. } => {
                    Ok((swarm(Some(file))?, Method::Scenario(file)))
                }
                result => Ok((result, Method::Scenario(file))),
            },
            (words, None) => match (swarm(None)?, words) {
                (SearchResult { finding: None, unjudged: None, out_of_time: false, .. }, Some(words)) => {
                    exhaust(words)
                }
                (hunt, _) => Ok((hunt, Method::Swarm)),
            },
        }
    }

    /// Runs the mutated simulator with these arguments and reads its first result line.
    fn search_with_arguments(
        &self,
        program: &Program,
        words: &[&str],
        until: Instant,
    ) -> Result<SearchResult, Ended> {
        let out = self.tree.work().join("directed.jsonl");
        let log = self.tree.work().join("directed.log");
        let file = |path: &Path| {
            File::create(path).map_err(|error| Ended::Failed(format!("{}: {error}", path.display())))
        };
        let mut command = program.command();
        command.arg("--json").args(words).current_dir(self.tree.copied());
        if let Some(protocol) = program.consensus.filter(|_| !words.contains(&"--consensus")) {
            command.args(["--consensus", protocol.name()]);
        }
        command.stdin(Stdio::null()).stdout(file(&out)?).stderr(file(&log)?);
        let mut hunt = SearchResult::default();
        let status = match Running::start(&mut command)?.wait(self.stop, Some(until)) {
            Err(Ended::OutOfTime) => return Ok(SearchResult { out_of_time: true, ..hunt }),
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
