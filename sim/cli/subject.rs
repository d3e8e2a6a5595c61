//! A selected run of the cluster: a seed, a scenario file, or a fork of either.

use std::path::Path;

use chronon_core::kernel::ChrApplication;
use chronon_core::types::Protocol;

use crate::config::{Ahead, Focus, Setup};
use crate::run::{Cause, Future, Report, Simulation};
use crate::scenario::Scenario;
use crate::search::swarm::Record;
use crate::search::swarm::record::program;
use crate::workload::Workload;

#[derive(Clone, Debug)]
pub(super) struct Subject {
    /// Its name in messages.
    pub name: String,
    pub config: Setup,
    /// The scenario, and the path that the user gave for it.
    file: Option<(Scenario, String)>,
    /// True if another seed has replaced the scenario's.
    is_reseeded: bool,
    consensus: Option<Protocol>,
    focus: Focus,
    future: Option<Future>,
}

impl Subject {
    pub(super) fn of_seed<A: ChrApplication, W: Workload<A>>(
        simulation: &Simulation<A, W>,
        seed: u64,
    ) -> Self {
        Self {
            name: format!("seed {seed}"),
            config: simulation.setup_of_seed(seed),
            file: None,
            is_reseeded: false,
            consensus: simulation.consensus(),
            focus: simulation.focus(),
            future: None,
        }
    }

    pub(super) fn of_scenario(scenario: Scenario, path: &Path, consensus: Option<Protocol>) -> Self {
        Self {
            name: scenario.name.clone(),
            config: scenario.run_config_under(consensus),
            file: Some((scenario, path.display().to_string())),
            is_reseeded: false,
            consensus,
            focus: Focus::default(),
            future: None,
        }
    }

    /// Returns a scenario's run under the protocol of a resumed swarm.
    pub(super) fn under(self, consensus: Option<Protocol>) -> Self {
        let config = self.scenario().expect("the run has a file").run_config_under(consensus);
        Self { config, consensus, ..self }
    }

    pub(super) fn reseeded(&self, seed: u64) -> Self {
        let mut subject =
            Self { name: format!("{}, seed {seed}", self.name), is_reseeded: true, ..self.clone() };
        subject.config.seed = seed;
        subject
    }

    pub(super) fn forked(&self, config: Setup, future: Future) -> Self {
        let name = format!("{}, branch {} from step {} on", self.name, future.branch, future.step);
        Self { name, config, future: Some(future), ..self.clone() }
    }

    pub(super) fn scenario(&self) -> Option<&Scenario> {
        self.file.as_ref().map(|(scenario, _)| scenario)
    }

    /// Returns the scenario's expectations as TOML, or an empty string for a seed.
    pub(super) fn expectations(&self) -> String {
        self.scenario().map(Scenario::expectations).unwrap_or_default()
    }

    /// Returns true if `cause` is a missed minimum of the scenario, which a smaller run would miss too.
    pub(super) fn misses_a_minimum(&self, cause: &Cause) -> bool {
        self.scenario().is_some_and(|scenario| scenario.misses_a_minimum(cause))
    }

    /// Returns the source of the faults after a fork.
    pub(super) fn ahead(&self) -> Ahead {
        if self.file.is_some() { Ahead::Planned } else { Ahead::Drawn }
    }

    /// Marks the report as failed if the run misses the scenario's expectations.
    pub(super) fn judge(&self, report: Report) -> Report {
        let report = Report { future: report.future.or(self.future), ..report };
        match self.scenario() {
            Some(scenario) => scenario.judge(report),
            None => report,
        }
    }

    /// Converts a report that [`Self::judge`] returned into a result record.
    pub(super) fn record(&self, report: &Report) -> Record {
        let record = match &self.file {
            Some((_, path)) if self.is_reseeded => Record::of_scenario(report, &self.name, path).reseeded(),
            Some((_, path)) => Record::of_scenario(report, &self.name, path),
            None => Record::of_seed(report),
        };
        record.under(self.consensus).with_focus(self.focus)
    }
}

/// Reads a scenario file that is to run, and prints its note.
pub(super) fn load_scenario(path: &Path, kinds: &[&str]) -> Result<Scenario, String> {
    let scenario = Scenario::load(path, kinds)?;
    if let Some(note) = scenario.note() {
        eprintln!("{}: note: {}: {note}", program(), path.display());
    }
    Ok(scenario)
}
