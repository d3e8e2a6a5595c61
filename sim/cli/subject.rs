//! What a command runs once more: a seed, a scenario file, or a future of one.

use std::fs;
use std::path::{Path, PathBuf};

use chronon_core::kernel::ChrApplication;
use clap::Args;

use crate::config::{Ahead, WorldConfig};
use crate::run::{Future, Report, Simulation};
use crate::scenario::Scenario;
use crate::search::swarm::Record;
use crate::units::parse_seed;
use crate::workload::Workload;

/// How it is named on a command line.
#[derive(Clone, Debug, Args)]
pub(super) struct What {
    /// A seed (decimal or 0x hex) or a scenario file.
    #[arg(value_name = "SEED|FILE")]
    what: String,
    /// Go on in another way once nodes have taken so many steps: what comes is drawn anew, and so are a seed's later faults.
    #[arg(long, value_name = "STEP", requires = "ways")]
    pub(super) fork_at: Option<u64>,
    /// In which way.
    #[arg(long, value_name = "B", requires = "fork_at", group = "ways")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    branch: Option<u64>,
}

/// What was found under that name.
#[derive(Debug)]
pub(super) struct Subject {
    /// What it is called.
    pub(super) name: String,
    /// The run.
    pub(super) config: WorldConfig,
    what: String,
    future: Option<Future>,
    scenario: Option<Scenario>,
}

impl What {
    /// Refuses to write to the file that is read, or twice to one; `outputs` are the options that name files, and what they name.
    ///
    /// # Errors
    /// Which option names a file that is taken.
    pub(super) fn refuse_one_file_twice(&self, outputs: &[(&str, Option<&Path>)]) -> Result<(), String> {
        let read = Some(Path::new(&self.what)).filter(|what| what.exists());
        let read = read.map(|what| ("this is what is read".to_owned(), place_of(what)));
        let mut taken = Vec::from_iter(read);
        for (option, path) in outputs.iter().filter_map(|(option, path)| Some((option, (*path)?))) {
            let place = place_of(path);
            if let Some((why, _)) = taken.iter().find(|(_, other)| *other == place) {
                return Err(format!("{option} {}: {why}; name another file", path.display()));
            }
            taken.push((format!("{option} writes there as well"), place));
        }
        Ok(())
    }

    /// Reads it; a future is run up to its fork.
    ///
    /// # Errors
    /// What cannot be read, or a run that is over before its fork.
    pub(super) fn find<A: ChrApplication, W: Workload<A>>(
        &self,
        simulation: &Simulation<A, W>,
    ) -> Result<Subject, String> {
        let Self { what, fork_at, branch } = self;
        let looks_like_a_file = Path::new(what).exists() || what.ends_with(".toml") || what.contains('/');
        let mut subject = if looks_like_a_file {
            let scenario = Scenario::load(Path::new(what), simulation.kinds())?;
            let (name, config) = (scenario.name.clone(), scenario.config.clone());
            Subject { name, config, what: what.clone(), future: None, scenario: Some(scenario) }
        } else {
            let seed = parse_seed(what).map_err(|error| format!("{error}; and there is no such file"))?;
            let (name, config) = (format!("seed {seed}"), simulation.config_of_seed(seed));
            Subject { name, config, what: what.clone(), future: None, scenario: None }
        };
        if let (Some(step), Some(branch)) = (*fork_at, *branch) {
            let future = Future { step, branch };
            let config = simulation.config_of_future(subject.config.clone(), future, subject.ahead());
            subject.config = config.map_err(|report| over(step, &report))?;
            subject.name = format!("{}, branch {branch} from step {step} on", subject.name);
            subject.future = Some(future);
        }
        Ok(subject)
    }
}

/// Where a file lies, or is going to, by whatever name it goes.
fn place_of(path: &Path) -> PathBuf {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let coming = || Some(fs::canonicalize(folder).ok()?.join(path.file_name()?));
    fs::canonicalize(path).ok().or_else(coming).unwrap_or_else(|| path.to_owned())
}

impl Subject {
    /// What a scenario expects of its run, as its file says it; nothing of a seed.
    pub(super) fn expectations(&self) -> String {
        self.scenario.as_ref().map(Scenario::expectations).unwrap_or_default()
    }

    /// The faults of its futures.
    pub(super) fn ahead(&self) -> Ahead {
        if self.scenario.is_some() { Ahead::Planned } else { Ahead::Drawn }
    }

    /// The report, failed if the run lacks what a scenario expects.
    pub(super) fn judge(&self, report: Report) -> Report {
        let report = Report { future: report.future.or(self.future), ..report };
        match &self.scenario {
            Some(scenario) => scenario.judge(report),
            None => report,
        }
    }

    /// What is kept of a run of it that was judged.
    pub(super) fn record(&self, report: &Report) -> Record {
        match &self.scenario {
            Some(_) => Record::of_scenario(report, &self.name, &self.what),
            None => Record::of_seed(report),
        }
    }
}

/// There is no such step.
pub(super) fn over(step: u64, report: &Report) -> String {
    let how = report.cause.as_ref().map_or_else(|| "all held".to_owned(), ToString::to_string);
    format!("--fork-at {step}: the run is over after {} steps: {how}", report.steps)
}
