//! Chronon's cluster as a system for the shared commands.

use std::path::{Path, PathBuf};
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;
use chronon_testbed::commands::{ForkPoint, Merged, Replay, ShrinkLimits, Shrunk, Size, System};
use chronon_testbed::search::swarm::SwarmOptions;
use clap::Args;

use super::subject::{Subject, load_scenario};
use super::swarm::SwarmFlags;
use super::verdict::print_record;
use super::{explain, shrink, swarm};
use crate::config::{Feature, Focus, Search};
use crate::record::marks::AnyMark;
use crate::report::explain::find_no_return;
use crate::report::html::watch_run;
use crate::run::{Future, Report, Simulation};
use crate::scenario::files::current_path;
use crate::scenario::text_of_run;
use crate::search::swarm::record::program;
use crate::search::swarm::{Record, merge};
use crate::units::{as_file, plural, quoted, show_span};
use crate::workload::Workload;

#[derive(Debug, Args)]
pub(super) struct Choices {
    /// Run all consensus groups under this protocol [default: as the seed draws or the file says, else vsr].
    #[arg(long, value_name = "vsr|raft")]
    consensus: Option<Protocol>,
    /// Run each seed in this search, which tests some layers [default: each seed draws one].
    #[arg(long, value_name = "NAME", conflicts_with = "profile")]
    search: Option<Search>,
    /// Run whole clusters, and add this feature to those that do not draw it. They draw the other features as usual.
    #[arg(long, value_name = "NAME")]
    profile: Option<Feature>,
}

pub(super) struct Cluster<A, W> {
    pub simulation: Simulation<A, W>,
    pub json: bool,
}

impl<A: ChrApplication, W: Workload<A>> System for Cluster<A, W>
where
    Simulation<A, W>: Sync,
{
    type Choices = Choices;
    type SwarmFlags = SwarmFlags;
    type Run = Subject;
    type Record = Record;

    fn program(&self) -> &str {
        program()
    }

    fn command(&self, command: &str, file: &str) -> String {
        let trace = if command == "replay" { " --trace" } else { "" };
        format!("{} {command} {}{trace}", program(), quoted(&as_file(file)))
    }

    fn is_json(&self) -> bool {
        self.json
    }

    fn with(self, choices: &Choices) -> Result<Self, String> {
        let focus = Focus { search: choices.search, profile: choices.profile };
        Ok(Self { simulation: self.simulation.with_consensus(choices.consensus).with_focus(focus)?, ..self })
    }

    fn seed(&self, seed: u64) -> Result<Subject, String> {
        Ok(Subject::of_seed(&self.simulation, seed))
    }

    fn file(&self, path: &Path) -> Result<Subject, String> {
        let focus = self.simulation.focus();
        if focus != Focus::default() {
            let option = if focus.profile.is_some() { "--profile" } else { "--search" };
            return Err(format!(
                "{option} only applies to a seed, and `{}` is a scenario file",
                path.display()
            ));
        }
        Ok(Subject::of_scenario(
            load_scenario(path, self.simulation.kinds())?,
            path,
            self.simulation.consensus(),
        ))
    }

    fn locate(path: &Path) -> Result<PathBuf, String> {
        current_path(path)
    }

    fn reseeded(&self, run: &Subject, seed: u64) -> Subject {
        run.reseeded(seed)
    }

    fn name(run: &Subject) -> &str {
        &run.name
    }

    fn to_toml(run: &Subject) -> String {
        text_of_run(&run.name, &run.config) + &run.expectations()
    }

    fn step_at(&self, run: &Subject, point: ForkPoint) -> Result<u64, String> {
        let time = match point {
            ForkPoint::Step(step) => return Ok(step),
            ForkPoint::Time(time) => time,
        };
        let world = self.simulation.begin(run.config.clone(), Vec::new(), false);
        let mut world = world.map_err(|report| fork_past_end(0, &report))?;
        let mut step = 0;
        let report = world.run_while(Instant::now(), &mut None, |world| {
            if world.now() < time {
                step = world.steps();
            }
            world.now() < time
        });
        if report.simulated < time {
            let asked = show_span(time.as_nanos());
            return Err(format!(
                "--fork-at {asked}: the run ends at {}; choose an earlier time",
                report.simulated
            ));
        }
        Ok(step)
    }

    fn forked(&self, run: &Subject, step: u64, branch: u64) -> Result<Subject, String> {
        let future = Future { step, branch };
        let config = self.simulation.run_of_fork(run.config.clone(), future, run.ahead());
        Ok(run.forked(config.map_err(|report| fork_past_end(step, &report))?, future))
    }

    fn forks(&self, run: &Subject, step: u64, count: u64, jobs: usize) -> Result<Vec<Record>, String> {
        let reports =
            self.simulation.execute_forks(&run.config, (step, count), run.ahead(), jobs, &|_| false);
        let reports = reports.map_err(|report| fork_past_end(step, &report))?;
        Ok(reports.into_iter().map(|report| run.record(&run.judge(report))).collect())
    }

    fn replay(&self, run: &Subject, replay: Replay<'_>) -> (Record, Option<String>) {
        let simulation = &self.simulation;
        let config = || run.config.clone();
        // Each wish takes a run of its own, and the strictest gives the verdict.
        let traced = replay
            .trace
            .map(|tell| simulation.confirm_failure(simulation.run(config(), Some(tell)), config()));
        let repeated = replay.twice.then(|| simulation.execute_twice(config()));
        let (watched, picture) = replay.has_page.then(|| watch_run(simulation, config())).unzip();
        let report =
            repeated.or(traced).or(watched).unwrap_or_else(|| simulation.execute_and_confirm(config()));
        let report = run.judge(report);
        let record = run.record(&report);
        let page = picture.map(|picture| {
            let no_return = find_no_return(simulation, &run.config, &report, replay.jobs);
            picture.page(&run.name, &record.replay, &report, no_return.as_ref())
        });
        (record, page)
    }

    fn print(&self, record: &Record) {
        print_record(record, self.json);
    }

    fn shrink(
        &self,
        run: &Subject,
        limits: ShrinkLimits<'_>,
        progress: &mut dyn FnMut(Size, u64),
    ) -> Result<Option<Shrunk>, String> {
        shrink::run(&self.simulation, run, limits, progress)
    }

    fn explain(&self, run: &Subject, jobs: usize) -> u8 {
        explain::run(&self.simulation, run, jobs, self.json)
    }

    fn swarm(&self, options: &SwarmOptions, flags: &SwarmFlags, file: Option<Subject>) -> Result<u8, String> {
        swarm::run(&self.simulation, options, flags, file, self.json)
    }

    fn merge(&self, dirs: &[PathBuf]) -> Result<Merged, String> {
        merge(dirs).map_err(|error| error.to_string())
    }

    fn marks(&self) -> Vec<&'static str> {
        AnyMark::all().map(AnyMark::text).collect()
    }
}

/// Returns the error for a `--fork-at` step beyond the end of the run.
fn fork_past_end(step: u64, report: &Report) -> String {
    let how = report.cause.as_ref().map_or_else(|| "all held".to_owned(), ToString::to_string);
    format!(
        "--fork-at {step}: the run ends after {} ({how}); choose an earlier step",
        plural(report.steps, "step")
    )
}
