//! The released functions that convert between scenarios and descriptions of a run.

use chronon_core::types::{NodeId, Protocol};

use super::config::{Setup, WorldConfig};
use crate::scenario::{Scenario, quiet_run, text_of_run};

impl Scenario {
    /// Returns the run that the file describes, with any changes made to [`Self::config`].
    pub fn setup(&self) -> Setup {
        self.setup_under(None)
    }

    /// Like [`Self::setup`], with all groups under `consensus` if that is given.
    pub fn setup_under(&self, consensus: Option<Protocol>) -> Setup {
        Setup::of(&self.run_config_under(consensus))
    }
}

/// Returns the default configuration of a scenario: no faults, and one group per kind with all
/// nodes as voters.
pub fn quiet_config(nodes: &[NodeId], kinds: &[&str]) -> WorldConfig {
    WorldConfig::of(&quiet_run(nodes, kinds))
}

/// Returns the text of the scenario file that reproduces `config`.
pub fn text_of_setup(name: &str, config: impl Into<Setup>) -> String {
    text_of_run(name, &config.into().to_run())
}

/// Like [`text_of_setup`], for a configuration without later settings.
pub fn text_of(name: &str, config: &WorldConfig) -> String {
    text_of_setup(name, config)
}
