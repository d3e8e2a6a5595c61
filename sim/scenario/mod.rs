//! Scenario files: TOML descriptions of a simulated run, with its cluster, workload, timed faults and expectations.
//!
//! `docs/simulator/scenarios.md` explains them. Each key is stated once, from `file::keys` down, and that statement
//! reads it, saves it and documents it.

pub(crate) mod aliases;
mod brokers;
mod changes;
mod cluster;
mod consensus;
mod expect;
mod faults;
mod file;
pub(crate) mod files;
mod forms;
mod groups;
mod links;
mod placement;
mod strikes;
mod workloads;

use std::path::Path;

use chronon_core::types::{ClusterId, GroupId, GroupInit, NodeId, Protocol};
use chronon_testbed::dialect::{self, Description, Mistakes};
use chronon_testbed::input::{Limit, is_saved_scenario};

use crate::config::{Asks, Setup};
use crate::run::{Cause, Report, Unmet};
use aliases::RENAMED;
use consensus::Choice;
use expect::Expect;
pub use files::files_of;

/// A parsed and validated scenario.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The scenario's title. It does not affect the run.
    pub name: String,
    config: Setup,
    expect: Expect,
    is_for_both: bool,
    choice: Option<Choice>,
    ignored_keys: Vec<&'static str>,
}

impl Scenario {
    /// Reads a scenario file. `kinds` lists the group kinds that it may use.
    ///
    /// If `path` does not exist and its folder's `scenarios.index` records it as moved, reads the
    /// moved file.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message has each mistake with its line and column.
    pub fn load(path: &Path, kinds: &[&str]) -> Result<Self, String> {
        let path = &files::current_path(path)?;
        let text = Limit::TOML.read_text(path).map_err(|error| format!("{}: {error}", path.display()))?;
        Self::parse(&text, kinds).map_err(|error| error.show(&path.display().to_string(), &text))
    }

    pub(crate) fn parse(text: &str, kinds: &[&str]) -> Result<Self, Mistakes> {
        let mut scenario = Self::usual();
        dialect::read(dialect::parse(text)?, RENAMED, |table| file::keys(table, &mut scenario, kinds))?;
        // A saved file holds the faults of a seed, which draws them without regard to whether they can strike.
        if !scenario.config.plan.is_empty() && !is_saved_scenario(text) {
            scenario.expect.all_faults.get_or_insert(true);
        }
        Ok(scenario)
    }

    /// Returns the defaults of a file. It is as long as can be, so that a wrong length causes no further mistakes.
    fn usual() -> Self {
        Self {
            name: String::new(),
            config: Setup { faults_ns: forms::SPAN_NS_MAX, ..quiet_run(&nodes_up_to(1), &[]) },
            expect: Expect::default(),
            is_for_both: false,
            choice: None,
            ignored_keys: Vec::new(),
        }
    }

    fn describe(mut self, kinds: &[&str]) -> Description {
        dialect::describe(RENAMED, |table| file::keys(table, &mut self, kinds))
    }

    /// Returns a note for the user if the file has keys without effect.
    pub(crate) fn note(&self) -> Option<String> {
        if self.ignored_keys.is_empty() {
            return None;
        }
        Some(format!(
            "{}: no effect, because no node runs a version before 0.3.0; for an upgrade from that version, set \
             `build = \"previous\"` in [cluster]",
            self.ignored_keys.join(", ")
        ))
    }

    /// Returns the run that the file describes.
    pub(crate) fn run_config(&self) -> Setup {
        self.run_config_under(None)
    }

    /// Like [`Self::run_config`], with all groups under `consensus` if that is given.
    pub(crate) fn run_config_under(&self, consensus: Option<Protocol>) -> Setup {
        let setup = self.config.clone();
        match consensus.or(self.is_for_both.then_some(Protocol::Vsr)) {
            Some(protocol) => setup.under(protocol),
            None => setup,
        }
    }

    /// Returns the run in the form in which `replay --save` writes it.
    pub fn saved_text(&self) -> String {
        text_of_run(&self.name, &self.config)
    }

    /// Returns true if the scenario is meant for both protocols: it says so, or it names no protocol
    /// and none of a protocol's messages or marks. Its own run then uses VSR.
    pub fn is_for_both_protocols(&self) -> bool {
        self.is_for_both
    }

    /// Returns true if the expectations were written for a run under `consensus`. A file that names
    /// no protocol may predate Raft, and depend on VSR's order of primaries.
    pub(crate) fn has_expectations_for(&self, consensus: Option<Protocol>) -> bool {
        consensus != Some(Protocol::Raft) || !self.is_for_both || self.choice.is_some()
    }

    /// Returns the scenario's `[expect]` table as TOML, to append to a saved run.
    pub fn expectations(&self) -> String {
        self.expect.text()
    }

    /// Returns true if `cause` includes an expectation that asks for more than the run did.
    pub(crate) fn misses_a_minimum(&self, cause: &Cause) -> bool {
        matches!(cause, Cause::Unexpected { unmet } if unmet.iter().any(|unmet| !self.expect.is_maximum(&unmet.key)))
    }

    pub(crate) fn unmet(&self, report: &Report) -> Vec<Unmet> {
        self.expect.unmet(&self.run_config(), report)
    }

    /// Returns the report, marked as failed if the run misses an expectation.
    pub fn judge(&self, mut report: Report) -> Report {
        let unmet = self.unmet(&report);
        if report.cause.is_none() && !unmet.is_empty() {
            report.cause = Some(Cause::Unexpected { unmet });
        }
        report
    }
}

/// Returns every key of a file for these kinds of group, with its default.
pub(crate) fn keys(kinds: &[&str]) -> Description {
    Scenario::usual().describe(kinds)
}

/// Returns the text of the scenario file that reproduces `config`: the same draws and the same trace.
pub(crate) fn text_of_run(name: &str, config: &Setup) -> String {
    // Without the key, `run` would try both protocols.
    let choice = config.common_consensus().map(Choice::Only);
    let scenario = Scenario { name: name.to_owned(), config: config.clone(), choice, ..Scenario::usual() };
    scenario.describe(&[]).text(&keys(&[]))
}

/// Returns the default configuration of a scenario: no faults, and one group per kind with all
/// nodes as voters.
pub(crate) fn quiet_run(nodes: &[NodeId], kinds: &[&str]) -> Setup {
    let cluster = ClusterId::new(1);
    let kinds = if kinds.is_empty() { &["register"] } else { kinds };
    let groups: Vec<GroupInit> = (1..)
        .zip(kinds)
        .map(|(group, kind)| GroupInit {
            cluster,
            group: GroupId::new(group),
            kind: (*kind).to_owned(),
            voters: nodes.to_vec(),
            sessions_max: 1024,
            archive: None,
        })
        .collect();
    Setup {
        nodes: nodes.to_vec(),
        asking: Asks::everything(CLIENTS_DEFAULT, &groups),
        groups,
        // A file states its length. Programs that set none get that of the default seed.
        faults_ns: Setup::base_of_seed(1, &["register"]).faults_ns,
        ..Setup::default()
    }
}

/// Default number of clients.
const CLIENTS_DEFAULT: u32 = 3;

/// Returns the node ids 1 to `count`.
pub fn nodes_up_to(count: u32) -> Vec<NodeId> {
    (1..=u64::from(count)).map(NodeId::new).collect()
}

#[cfg(test)]
mod tests;
