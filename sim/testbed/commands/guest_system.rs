//! Makes any guest a system for the commands.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use chronon_text::escape_line;
use serde_json::{Map, json};

use super::explanation::Explanation;
use super::guest::{Guest, RunOptions, shrinkable};
use super::guest_swarm;
use super::record::Record;
use super::session::{Origin, Overrides, Selected, Session};
use super::system::{ForkPoint, Merged, NoFlags, Replay, ShrinkLimits, Shrunk, Size, System};
use crate::input::{self, Limit};
use crate::search::forks::run_branches;
use crate::search::shrink::{self, Smallest};
use crate::search::swarm::SwarmOptions;
use crate::units::{plural, quoted};

impl<G: Guest> System for Session<G> {
    type Choices = Overrides;
    type SwarmFlags = NoFlags;
    type Run = Selected<G::Plan>;
    type Record = Record;

    fn program(&self) -> &str {
        &self.program
    }

    fn command(&self, command: &str, file: &str) -> String {
        self.command_line(command, file)
    }

    fn is_json(&self) -> bool {
        self.json
    }

    fn with(mut self, overrides: &Overrides) -> Result<Self, String> {
        for (flag, names) in
            [("with", &overrides.with), ("without", &overrides.without), ("ignore", &overrides.ignore)]
        {
            for name in names {
                let guest = match flag {
                    "ignore" => self.guest.ignoring(name),
                    _ => self.guest.with_option(name, flag == "with"),
                };
                self.guest = guest.map_err(|error| format!("--{flag}: {error}"))?;
                self.flags += &format!(" --{flag} {}", quoted(name));
            }
        }
        Ok(self)
    }

    fn require_repeatable(&self, flag: &str) -> Result<(), String> {
        match self.guest.is_repeatable() {
            true => Ok(()),
            false => Err(format!("{flag} needs runs that repeat exactly, and these do not; leave it out")),
        }
    }

    fn seed(&self, seed: u64) -> Result<Self::Run, String> {
        self.draw(seed)
    }

    fn file(&self, path: &Path) -> Result<Self::Run, String> {
        let word = path.to_string_lossy();
        let text =
            Limit::toml(G::FILE_BYTES_MAX).read_text(path).map_err(|error| format!("{word}: {error}"))?;
        let plan = self.guest.parse(&text).map_err(|error| format!("{word}: {}", input::abridged(&error)))?;
        let origin = if input::is_saved_scenario(&text) { Origin::SavedFile } else { Origin::WrittenFile };
        Ok(Selected {
            name: escape_line(&word).into_owned(),
            replay: self.replay_command(&word),
            plan,
            origin,
        })
    }

    fn reseeded(&self, run: &Self::Run, seed: u64) -> Self::Run {
        self.with_seed(run, seed)
    }

    fn name(run: &Self::Run) -> &str {
        &run.name
    }

    fn to_toml(run: &Self::Run) -> String {
        G::to_toml(&run.plan)
    }

    fn step_at(&self, run: &Self::Run, point: ForkPoint) -> Result<u64, String> {
        let ForkPoint::Step(step) = point else {
            return Err("--fork-at: a guest forks only at a step; `replay --trace` numbers them".to_owned());
        };
        self.forked(run, step, 1)?;
        let steps = G::verdict(&run.plan, &self.guest.run(&run.plan, RunOptions::default())).steps;
        if step >= steps {
            let steps = plural(steps, "step");
            return Err(format!("--fork-at {step}: the run ends after {steps}; choose an earlier step"));
        }
        Ok(step)
    }

    fn forked(&self, run: &Self::Run, step: u64, branch: u64) -> Result<Self::Run, String> {
        Ok(Selected {
            name: format!("{}, branch {branch} from step {step} on", run.name),
            replay: self.extended(&run.replay, &format!(" --fork-at {step} --branch {branch}")),
            plan: G::fork(&run.plan, step, branch)
                .ok_or("--fork-at: this guest has no forks; use `swarm FILE` to vary a run")?,
            origin: run.origin,
        })
    }

    /// A guest's state cannot be copied, so each branch replays the steps before the fork.
    fn forks(&self, run: &Self::Run, step: u64, count: u64, jobs: usize) -> Result<Vec<Record>, String> {
        let run_branch = |(): &(), branch| {
            let fork = self.forked(run, step, branch)?;
            Ok(self.record(&fork, &self.guest.run(&fork.plan, RunOptions::default())))
        };
        run_branches(count, jobs, &|| Ok::<_, String>(()), &run_branch, &Result::is_err)?
            .into_iter()
            .collect()
    }

    fn replay(&self, run: &Self::Run, replay: Replay<'_>) -> (Record, Option<String>) {
        let options =
            RunOptions { is_detailed: replay.trace.is_some() || replay.has_page, twice: replay.twice };
        let report = self.guest.run(&run.plan, options);
        if let Some(tell) = replay.trace {
            G::trace(&report).for_each(|line| tell(&line));
        }
        let title = run.name.clone() + &self.labels().mode_text();
        let page = replay.has_page.then(|| G::page(&title, &run.replay, &run.plan, &report));
        (self.record(run, &report), page)
    }

    fn print(&self, record: &Record) {
        self.print_record(record);
    }

    fn shrink(
        &self,
        run: &Self::Run,
        limits: ShrinkLimits<'_>,
        progress: &mut dyn FnMut(Size, u64),
    ) -> Result<Option<Shrunk>, String> {
        let failure = shrinkable(&self.guest, &run.plan).map_err(|error| format!("{}: {error}", run.name))?;
        let began = Instant::now();
        let is_over = || limits.stop.load(Ordering::Relaxed) || began.elapsed() >= limits.time;
        let tell = &mut |plan: &G::Plan, tried| progress(G::size(plan), tried);
        let Smallest { plan, failure, tried, finished } =
            shrink::shrink(&self.guest, run.plan.clone(), failure, limits.jobs, &is_over, tell);
        let mut extra = Map::new();
        if let Some(mode) = self.mode {
            extra.insert("mode".to_owned(), json!(mode));
            extra.insert("replayable".to_owned(), json!(self.guest.is_repeatable()));
        }
        Ok(Some(Shrunk {
            before: G::size(&run.plan),
            after: G::size(&plan),
            failure: G::describe(&failure),
            scenario: G::to_toml(&plan),
            tried,
            finished,
            remark: None,
            extra,
        }))
    }

    fn explain(&self, run: &Self::Run, jobs: usize) -> u8 {
        let explanation = Explanation::of(&self.guest, &run.plan, jobs);
        let record = self.record(run, &explanation.report);
        if self.json {
            println!("{}", explanation.into_json(json!(record)));
        } else {
            self.print(&record);
            println!("{}", explanation.text());
        }
        record.exit
    }

    fn swarm(&self, options: &SwarmOptions, _: &NoFlags, file: Option<Self::Run>) -> Result<u8, String> {
        guest_swarm::run(self, options, file)
    }

    fn merge(&self, dirs: &[PathBuf]) -> Result<Merged, String> {
        guest_swarm::merge(self, dirs)
    }

    fn marks(&self) -> Vec<&'static str> {
        self.guest.marks()
    }
}
