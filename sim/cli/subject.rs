//! The run that `replay`, `shrink` and `explain` work on: a seed, a scenario file, or a fork of
//! one.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;
use clap::Args;

use crate::config::{Ahead, Feature, Focus, Search, Setup};
use crate::run::{Cause, Future, Report, Simulation};
use crate::scenario::Scenario;
use crate::scenario::files::current_path;
use crate::search::swarm::Record;
use crate::time::WorldTime;
use crate::units::{parse_seed, parse_span, plural, show_span};
use crate::workload::Workload;

/// The arguments that select a run.
#[derive(Clone, Debug, Args)]
pub(super) struct SubjectArgs {
    /// A seed (decimal or 0x hex) or a scenario file.
    // Only `replay --recording` may leave it out, because it conflicts with that option.
    #[arg(value_name = "SEED|FILE", required = true)]
    what: Option<String>,
    /// Run the scenario file with this seed instead of its own.
    #[arg(long, value_name = "S", value_parser = parse_seed)]
    seed: Option<u64>,
    /// Run all consensus groups under this protocol [default: as the seed draws or the file says, else vsr].
    #[arg(long, value_name = "vsr|raft")]
    consensus: Option<Protocol>,
    /// Run the seed in this search, as `swarm --search` does [default: as the seed draws].
    #[arg(long, value_name = "NAME", conflicts_with = "profile")]
    search: Option<Search>,
    /// Add this feature if the seed does not draw it, as `swarm --profile` does.
    #[arg(long, value_name = "NAME")]
    profile: Option<Feature>,
    /// Fork the run after STEP node steps, or just before a simulated time such as 2.5s.
    ///
    /// From there on all random choices differ, and so do the remaining faults of a seed. A
    /// scenario keeps its faults.
    #[arg(long, value_name = "STEP|TIME", requires = "ways", value_parser = ForkPoint::parse)]
    fork_at: Option<ForkPoint>,
    /// The branch to follow after the fork. Each number gives different random choices.
    #[arg(long, value_name = "B", requires = "fork_at", group = "ways")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    branch: Option<u64>,
}

/// The value of `--fork-at`.
#[derive(Clone, Copy, Debug)]
enum ForkPoint {
    Step(u64),
    Time(WorldTime),
}

impl ForkPoint {
    fn parse(text: &str) -> Result<Self, String> {
        if let Ok(step) = text.parse() {
            return Ok(Self::Step(step));
        }
        let time = parse_span(text).map_err(|error| format!("{error}; a step is a number without a unit"))?;
        Ok(Self::Time(WorldTime::from_nanos(time)))
    }

    /// Returns the number of node steps before this point. For a time, that takes a run up to it.
    fn step<A: ChrApplication, W: Workload<A>>(
        self,
        simulation: &Simulation<A, W>,
        config: &Setup,
    ) -> Result<u64, String> {
        let time = match self {
            Self::Step(step) => return Ok(step),
            Self::Time(time) => time,
        };
        let mut world = simulation
            .begin(config.clone(), Vec::new(), false)
            .map_err(|report| fork_past_end(0, &report))?;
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
}

/// The selected run.
#[derive(Debug)]
pub(super) struct Subject {
    /// Its name in messages.
    pub(super) name: String,
    /// Its configuration.
    pub(super) config: Setup,
    /// The step of `--fork-at`.
    pub(super) fork_step: Option<u64>,
    what: String,
    /// True if `--seed` replaced the scenario's seed.
    is_reseeded: bool,
    consensus: Option<Protocol>,
    focus: Focus,
    future: Option<Future>,
    scenario: Option<Scenario>,
}

impl SubjectArgs {
    fn what(&self) -> Result<&String, String> {
        self.what.as_ref().ok_or_else(|| "give a seed or a scenario file".to_owned())
    }

    /// Checks that no output file is the input file or another output file. `outputs` pairs each
    /// option with its path.
    ///
    /// # Errors
    /// A message that names the option with the clashing path.
    pub(super) fn check_distinct_files(&self, outputs: &[(&str, Option<&Path>)]) -> Result<(), String> {
        let read = Some(current_path(Path::new(self.what()?))?).filter(|what| what.exists());
        let read = read.map(|what| ("this is the input file".to_owned(), canonical_path(&what)));
        let mut taken = Vec::from_iter(read);
        for (option, path) in outputs.iter().filter_map(|(option, path)| Some((option, (*path)?))) {
            let place = canonical_path(path);
            if let Some((why, _)) = taken.iter().find(|(_, other)| *other == place) {
                return Err(format!("{option} {}: {why}; choose another file", path.display()));
            }
            taken.push((format!("{option} writes to the same file"), place));
        }
        Ok(())
    }

    /// Loads the run. For a fork, this simulates the run up to the fork point.
    ///
    /// # Errors
    /// If the seed or file is invalid, or the run ends before the fork point.
    pub(super) fn find<A: ChrApplication, W: Workload<A>>(
        &self,
        simulation: &Simulation<A, W>,
    ) -> Result<Subject, String> {
        let what = self.what()?;
        let Self { seed, consensus, search, profile, fork_at, branch, .. } = *self;
        let focus = Focus { search, profile };
        let looks_like_a_file = Path::new(what).exists() || what.ends_with(".toml") || what.contains('/');
        if looks_like_a_file && focus != Focus::default() {
            let option = if profile.is_some() { "--profile" } else { "--search" };
            return Err(format!("{option} only applies to a seed, and `{what}` is a scenario file"));
        }
        let mut subject = if looks_like_a_file {
            let scenario = super::load_scenario(Path::new(what), simulation.kinds())?;
            let mut name = scenario.name.clone();
            let mut config = scenario.run_config_under(consensus);
            if let Some(seed) = seed {
                name = format!("{name}, seed {seed}");
                config.seed = seed;
            }
            let is_reseeded = seed.is_some();
            let scenario = Some(scenario);
            Subject {
                name,
                config,
                fork_step: None,
                what: what.clone(),
                is_reseeded,
                consensus,
                focus,
                future: None,
                scenario,
            }
        } else if seed.is_some() {
            return Err(format!("--seed only applies to a scenario file, and `{what}` is none"));
        } else {
            let seed = parse_seed(what).map_err(|error| format!("{error}; there is no such file either"))?;
            let name = format!("seed {seed}");
            let config = simulation.with_consensus(consensus).with_focus(focus)?.setup_of_seed(seed);
            Subject {
                name,
                config,
                fork_step: None,
                what: what.clone(),
                is_reseeded: false,
                consensus,
                focus,
                future: None,
                scenario: None,
            }
        };
        subject.fork_step = fork_at.map(|point| point.step(simulation, &subject.config)).transpose()?;
        if let Some(step) = subject.fork_step
            && let Some(branch) = branch
        {
            let future = Future { step, branch };
            let config = simulation.run_of_fork(subject.config.clone(), future, subject.ahead());
            subject.config = config.map_err(|report| fork_past_end(step, &report))?;
            subject.name = format!("{}, branch {branch} from step {step} on", subject.name);
            subject.future = Some(future);
        }
        Ok(subject)
    }
}

/// Returns the canonical path of a file that may not exist yet.
fn canonical_path(path: &Path) -> PathBuf {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let coming = || Some(fs::canonicalize(folder).ok()?.join(path.file_name()?));
    fs::canonicalize(path).ok().or_else(coming).unwrap_or_else(|| path.to_owned())
}

impl Subject {
    /// Returns the scenario's expectations as TOML, or an empty string for a seed.
    pub(super) fn expectations(&self) -> String {
        self.scenario.as_ref().map(Scenario::expectations).unwrap_or_default()
    }

    /// Returns true if `cause` is a missed minimum of the scenario, which a smaller run would miss too.
    pub(super) fn misses_a_minimum(&self, cause: &Cause) -> bool {
        self.scenario.as_ref().is_some_and(|scenario| scenario.misses_a_minimum(cause))
    }

    /// Returns the source of the faults after a fork.
    pub(super) fn ahead(&self) -> Ahead {
        if self.scenario.is_some() { Ahead::Planned } else { Ahead::Drawn }
    }

    /// Marks the report as failed if the run misses the scenario's expectations.
    pub(super) fn judge(&self, report: Report) -> Report {
        let report = Report { future: report.future.or(self.future), ..report };
        match &self.scenario {
            Some(scenario) => scenario.judge(report),
            None => report,
        }
    }

    /// Converts a report that [`Self::judge`] returned into a result record.
    pub(super) fn record(&self, report: &Report) -> Record {
        let record = match &self.scenario {
            Some(_) if self.is_reseeded => Record::of_scenario(report, &self.name, &self.what).reseeded(),
            Some(_) => Record::of_scenario(report, &self.name, &self.what),
            None => Record::of_seed(report),
        };
        record.under(self.consensus).with_focus(self.focus)
    }
}

/// Returns the error for a `--fork-at` step beyond the end of the run.
pub(super) fn fork_past_end(step: u64, report: &Report) -> String {
    let how = report.cause.as_ref().map_or_else(|| "all held".to_owned(), ToString::to_string);
    format!(
        "--fork-at {step}: the run ends after {} ({how}); choose an earlier step",
        plural(report.steps, "step")
    )
}
