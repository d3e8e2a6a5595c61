//! Tests one mutant: builds it, searches for a failing run, and repeats that run without the
//! mutant's declared fault.

use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::process::Stdio;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use super::mutant::Mutant;
use super::process::{Ended, POLL_INTERVAL, Running, check_stop};
use super::programs::{Program, Programs};
use super::smallest::Shrinking;
use super::tree::Tree;
use super::verdict::{Exposed, Finding, Outcome, Smallest, Verdict};
use crate::config::{Focus, Search};
use crate::run::{ALL_HELD, GAVE_UP, NOTHING_COMPARED, WRONG_USAGE};
use crate::search::swarm::Record;

/// Limits on the search for one mutant.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// Number of seeds, unless the mutant sets its own.
    pub seeds: u64,
    /// Wall-clock limit of the search.
    pub time: Duration,
}

/// The search method that produced a verdict.
pub(super) enum Method<'m> {
    Swarm,
    Scenario(&'m str),
    Exhaust,
}

/// The settings with which mutants are tested.
pub struct Trial<'a> {
    /// The working copy that mutants are applied to.
    pub tree: &'a Tree,
    /// The search limits per mutant.
    pub budget: Budget,
    /// True to use the exhaustive crash search, instead of a swarm, for mutants with an `exhaust`
    /// key.
    pub exhaust: bool,
    /// True to leave out the repetition without the declared fault.
    pub only_measures: bool,
    /// The search of all seeds. Scenarios have none.
    pub(crate) search: Option<Search>,
    /// Options for shrinking failing runs. `None` disables shrinking.
    pub shrink: Option<Shrinking<'a>>,
    /// A flag that cancels the trial when set.
    pub stop: &'a AtomicBool,
}

/// The result of a search over a range of seeds.
#[derive(Default)]
pub(super) struct SearchResult {
    pub(super) runs: u64,
    /// The seed and the processor time of each finished run.
    pub(super) costs_us: Vec<(u64, u64)>,
    /// The failure with the lowest seed.
    pub(super) finding: Option<Finding>,
    pub(super) out_of_time: bool,
    /// Description of an inconclusive run, if any: one that checked nothing or gave up.
    pub(super) unjudged: Option<String>,
}

impl SearchResult {
    /// Records the result of one run.
    pub(super) fn note(&mut self, record: &Record) {
        self.costs_us.push((record.seed, record.processor_us()));
        match record.exit {
            ALL_HELD => {}
            // An unmet scenario expectation counts as finding the mutant.
            NOTHING_COMPARED | GAVE_UP | WRONG_USAGE if record.kind.as_deref() != Some("unexpected") => {
                let how = record.cause.as_deref().unwrap_or_default();
                self.unjudged = Some(format!("seed {}: {how}", record.seed));
            }
            _ => self.finding = lower(self.finding.take(), record),
        }
    }

    /// Returns the processor time of the runs up to the first failure, or of all. Later seeds ran only because a core was
    /// free.
    fn cpu_ms(&self) -> u64 {
        let last = self.finding.as_ref().map_or(u64::MAX, |finding| finding.seed);
        self.costs_us.iter().filter(|(seed, _)| *seed <= last).map(|(_, cost)| cost).sum::<u64>() / 1000
    }
}

impl Trial<'_> {
    /// Builds a mutant and tries to find it. `tell` receives progress messages.
    ///
    /// # Errors
    /// [`Ended`] if the trial is stopped or fails before a verdict.
    pub fn judge(
        &self,
        programs: &Programs<'_>,
        mutant: &Mutant,
        tell: &dyn Fn(String),
    ) -> Result<Verdict, Ended> {
        let verdict = |outcome, seeds, times| Verdict::new(mutant, outcome, seeds, times);
        tell(format!("{}: building", mutant.name));
        let began = Instant::now();
        let built = programs.of(mutant, self.stop)?;
        let build_ms = millis(began);
        let program = match built {
            Ok(program) => program,
            Err(what) => {
                let outcome = Outcome::DoesNotBuild(what);
                return Ok(verdict(outcome, 0, [build_ms, 0, 0]));
            }
        };
        let began = Instant::now();
        let seeds = mutant.seeds.unwrap_or(self.budget.seeds);
        let until = began + self.budget.time;
        let progress = |runs| tell(format!("{}: {runs} seeds", mutant.name));
        let swarm = |scenario: Option<&str>| self.hunt(&program, scenario, (1, seeds), until, &progress);
        let (hunt, way) = match self.search(&program, mutant, until, swarm) {
            Ok(searched) => searched,
            Err(Ended::Failed(what)) => {
                return Ok(verdict(Outcome::Broke(what), 0, [build_ms, millis(began), 0]));
            }
            Err(ended) => return Err(ended),
        };
        let times = [build_ms, millis(began), hunt.cpu_ms()];
        let Some(finding) = hunt.finding else {
            let outcome = match hunt.unjudged {
                Some(unjudged) => Outcome::Broke(unjudged),
                None if hunt.out_of_time => Outcome::OutOfTime,
                None => Outcome::Survived,
            };
            return Ok(verdict(outcome, hunt.runs, times));
        };
        tell(format!("{}: without {}", mutant.name, mutant.fault));
        let exposed = match way {
            _ if self.only_measures || mutant.equivalent.is_some() => Exposed::NotAsked,
            Method::Swarm => self.exposed(&program, &mutant.fault, &finding, seeds, until)?,
            Method::Scenario(file) => self.exposed_in(&program, &mutant.fault, &finding, file, until)?,
            Method::Exhaust => Exposed::NotAsked,
        };
        if !matches!(way, Method::Swarm) {
            let mut verdict = verdict(Outcome::Found(finding), 0, times);
            verdict.exposed = exposed;
            return Ok(verdict);
        }
        tell(format!("{}: shrinking seed {}", mutant.name, finding.seed));
        let smallest = match self.shrink {
            Some(shrink) if mutant.equivalent.is_none() => {
                shrink.smallest(self.tree, &program, &mutant.name, &finding, self.stop)?
            }
            _ => Smallest::NotAsked,
        };
        let seed = finding.seed;
        let mut verdict = verdict(Outcome::Found(finding), seed, times);
        (verdict.exposed, verdict.smallest) = (exposed, smallest);
        Ok(verdict)
    }

    pub(super) fn focus(&self) -> Focus {
        Focus { search: self.search, profile: None }
    }

    /// Runs a swarm over seeds `first..=last`, until one fails and all lower seeds have finished.
    /// The expectations of a `scenario` are ignored, since they may need its own seed.
    pub(super) fn hunt(
        &self,
        program: &Program,
        scenario: Option<&str>,
        (first, last): (u64, u64),
        until: Instant,
        tell: &dyn Fn(u64),
    ) -> Result<SearchResult, Ended> {
        let count = last - first + 1;
        let log = self.tree.work().join("swarm.log");
        let errors =
            File::create(&log).map_err(|error| Ended::Failed(format!("{}: {error}", log.display())))?;
        let mut command = program.command();
        command.args(["--json", "swarm", "--start", &first.to_string(), "--seeds", &count.to_string()]);
        let consensus = scenario.map_or(Some(program.seed_consensus()), |_| program.consensus);
        command.args(consensus.iter().flat_map(|protocol| ["--consensus", protocol.name()]));
        if scenario.is_none() {
            command.args(self.focus().to_string().split_whitespace());
        }
        command.args(scenario).current_dir(self.tree.copied());
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(errors);
        let mut running = Running::start(&mut command)?;
        let lines = lines_of(&mut running)?;
        let mut hunt = SearchResult::default();
        let mut below: Vec<u64> = Vec::new();
        loop {
            match lines.recv_timeout(POLL_INTERVAL) {
                Ok(line) => {
                    let Some(record) = record_of(&line)? else { continue };
                    hunt.runs += 1;
                    below.push(record.seed);
                    if scenario.is_none() || record.exit != NOTHING_COMPARED {
                        hunt.note(&record);
                    }
                    tell(hunt.runs);
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            if let Some(finding) = &hunt.finding {
                below.retain(|seed| *seed < finding.seed);
                if below.len() as u64 == finding.seed - first {
                    return Ok(hunt);
                }
            }
            match check_stop(self.stop, Some(until)) {
                Ok(()) => {}
                Err(Ended::OutOfTime) => return Ok(SearchResult { out_of_time: true, ..hunt }),
                Err(ended) => return Err(ended),
            }
        }
        let status = running.wait(self.stop, None)?;
        if hunt.finding.is_none() && hunt.runs < count {
            let log = fs::read_to_string(&log).unwrap_or_default();
            let said = log.lines().last().unwrap_or("no error output");
            return Err(Ended::Failed(format!(
                "the swarm ended with {status} after {} seeds: {said}",
                hunt.runs
            )));
        }
        Ok(hunt)
    }
}

/// Returns a channel with the lines of the process's standard output.
fn lines_of(running: &mut Running) -> Result<mpsc::Receiver<Vec<u8>>, Ended> {
    let output = running.child.stdout.take();
    let output = output.ok_or_else(|| Ended::Failed("cannot read the output of the swarm".to_owned()))?;
    // A bounded channel blocks the swarm instead of buffering without limit.
    let (sender, lines) = mpsc::sync_channel(LINES_WAITING_MAX);
    // The thread ends when the pipe closes or the receiver is dropped.
    thread::spawn(move || {
        let read = BufReader::new(output).split(b'\n').map_while(Result::ok);
        for line in read {
            if sender.send(line).is_err() {
                break;
            }
        }
    });
    Ok(lines)
}

/// Parses a JSON line. Returns `None` if it is not the result of a run.
pub(super) fn record_of(line: &[u8]) -> Result<Option<Record>, Ended> {
    let failed = |what: String| {
        Ended::Failed(format!(
            "cannot parse the output of the mutated simulator, which may be of another version: {what}"
        ))
    };
    let value: serde_json::Value = serde_json::from_slice(line).map_err(|error| failed(error.to_string()))?;
    if value["type"] != "run" {
        return Ok(None);
    }
    Record::read(line).map(Some).map_err(|(column, what)| failed(format!("column {column}: {what}")))
}

/// Returns the finding with the lower seed.
fn lower(found: Option<Finding>, record: &Record) -> Option<Finding> {
    if found.as_ref().is_some_and(|found| found.seed < record.seed) {
        return found;
    }
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    let [kind, site, cause] = [&record.kind, &record.site, &record.cause].map(text);
    Some(Finding { seed: record.seed, exit: record.exit, kind, site, cause })
}

pub(super) fn millis(since: Instant) -> u64 {
    u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX)
}

const LINES_WAITING_MAX: usize = 64;

#[cfg(test)]
pub(super) mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;
    use std::path::PathBuf;
    use std::sync::atomic::AtomicBool;
    use std::time::{Duration, Instant};

    use super::{Budget, Ended, Program, SearchResult, Trial};
    use crate::search::mutants::Tree;

    /// Returns a shell command that prints a run's result line.
    pub(in crate::search::mutants) fn run(seed: u64, exit: u8) -> String {
        let rest = match exit {
            0 => r#""kind":null,"site":null,"cause":null"#,
            _ => r#""kind":"StateSafety","site":"a.rs:1","cause":"op 7""#,
        };
        let tally = serde_json::to_string(&crate::record::tally::Tally::default()).expect("plain data");
        format!(
            "echo '{{\"type\":\"run\",\"seed\":{seed},\"exit\":{exit},{rest},\"trace\":\"aa\",\"steps\":1,\
             \"simulated_ns\":2,\"wall_us\":3,\"nodes\":3,\"groups\":1,\"tally\":{tally},\"compared\":{{}},\
             \"marks\":{{}},\"replay\":\"r\"}}'\n"
        )
    }

    /// Searches `seeds` with a shell script standing in for the simulator.
    fn hunt(script: &str, seeds: (u64, u64), time: Duration) -> Result<SearchResult, Ended> {
        hunt_in(None, script, seeds, time)
    }

    fn hunt_in(
        scenario: Option<&str>,
        script: &str,
        seeds: (u64, u64),
        time: Duration,
    ) -> Result<SearchResult, Ended> {
        let root = tempfile::tempdir().expect("a folder");
        let work = tempfile::tempdir().expect("a folder");
        let tree = Tree::copy(root.path(), work.path()).unwrap_or_else(|error| panic!("{error}"));
        let program: PathBuf = root.path().join("program");
        fs::write(&program, format!("#!/bin/sh\n{script}\n")).expect("a file");
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).expect("a program");
        let stop = AtomicBool::new(false);
        let budget = Budget { seeds: 1, time };
        Trial {
            tree: &tree,
            budget,
            exhaust: false,
            only_measures: false,
            search: None,
            shrink: None,
            stop: &stop,
        }
        .hunt(
            &Program { path: program, chosen: None, consensus: None },
            scenario,
            seeds,
            Instant::now() + time,
            &|_| {},
        )
    }

    const LONG: Duration = Duration::from_secs(50);

    #[test]
    fn a_search_ends_at_the_lowest_failing_seed_once_lower_seeds_have_finished() {
        let began = Instant::now();
        let script = [run(12, 0), run(13, 10), run(11, 10), run(14, 10), "sleep 60".to_owned()].concat();
        let hunt = hunt(&script, (11, 20), LONG).unwrap_or_else(|ended| panic!("{ended:?}"));
        assert_eq!((hunt.runs, hunt.finding.as_ref().map(|finding| finding.seed)), (3, Some(11)));
        assert_eq!(hunt.costs_us, [(12, 3), (13, 3), (11, 3)]);
        let costly = SearchResult { costs_us: vec![(12, 5000), (10, 2000), (11, 1000)], ..hunt };
        assert_eq!(costly.cpu_ms(), 3);
        assert!(began.elapsed() < LONG, "the search ends without waiting for later seeds");
    }

    #[test]
    fn a_scenario_under_other_seeds_is_judged_by_its_invariants_alone() {
        let unmet = run(1, super::NOTHING_COMPARED).replace("StateSafety", "unexpected");
        let script = ["[ \"$7\" = a.toml ] || exit 2\n".to_owned(), unmet, run(2, 10)].concat();
        let hunt = hunt_in(Some("a.toml"), &script, (1, 2), LONG).unwrap_or_else(|ended| panic!("{ended:?}"));
        assert_eq!((hunt.finding.map(|finding| finding.seed), hunt.unjudged), (Some(2), None));
    }

    #[test]
    fn a_search_without_a_finding_ran_all_seeds_or_reports_why_not() {
        let both = [run(2, 0), run(1, 0), "echo '{\"type\":\"summary\"}'".to_owned()].concat();
        let held = hunt(&both, (1, 2), LONG).unwrap_or_else(|ended| panic!("{ended:?}"));
        assert_eq!((held.runs, held.finding, held.out_of_time), (2, None, false));
        let late = hunt(&(run(1, 0) + "sleep 60"), (1, 2), Duration::from_secs(1));
        assert!(late.is_ok_and(|hunt| hunt.finding.is_none() && hunt.out_of_time));
        let early = hunt(&(run(1, 0) + "echo overflow >&2\nexit 134"), (1, 2), LONG).map(|hunt| hunt.runs);
        let Err(Ended::Failed(what)) = early else { panic!("{early:?}") };
        assert!(what.contains("134") && what.contains("after 1 seeds: overflow"), "{what}");
        let strange = hunt("echo hello", (1, 2), LONG).map(|hunt| hunt.runs);
        assert!(matches!(strange, Err(Ended::Failed(_))), "{strange:?}");
    }
}
