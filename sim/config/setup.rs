//! The complete description of a run: a [`WorldConfig`], and the settings that it cannot hold.
//!
//! Programs construct `WorldConfig` and match `FaultKind`, so neither can grow. A new setting is a
//! field of [`Setup`], and needs a line in each of these places:
//!
//! | Place | Purpose |
//! |---|---|
//! | `From<WorldConfig>` | Its default, which must leave existing scenarios unchanged |
//! | `Setup::drawn` | Its draw for a seed |
//! | `scenario`: `parse`, `save.rs`, `descriptions.rs` | Its key in scenario files |
//! | `search/shrink/candidates.rs`: `resets` | Its removal from a failing run |
//! | `search/edit.rs` | Its adjustment when a node, group or client is removed, if it names one |

use std::ops::{Deref, DerefMut};

use super::{BrokerSetup, WorldConfig};

/// The complete description of one run. Dereferences to its [`WorldConfig`].
///
/// Functions that start a run also accept a `WorldConfig`, and use defaults for the other fields.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Setup {
    /// The cluster, its clients, its environment and its timed faults.
    pub world: WorldConfig,
    /// The brokers and their users. Only the built-in applications can have them.
    pub broker: Option<BrokerSetup>,
}

impl Setup {
    /// Draws the run of `seed`, for a workload that runs on groups of `kinds`.
    ///
    /// # Panics
    /// If `kinds` is empty.
    pub fn of_seed(seed: u64, kinds: &[&str]) -> Self {
        Self::drawn(WorldConfig::of_seed(seed, kinds))
    }

    /// Completes the configuration of a seed by drawing the other fields.
    pub(crate) fn drawn(world: WorldConfig) -> Self {
        Self::from(world)
    }

    /// Gives the run brokers if its seed draws them.
    pub(crate) fn draw_brokers(&mut self) {
        self.broker = BrokerSetup::draw(&mut self.world);
    }

    /// Returns this run with `world` in place of its own.
    #[must_use]
    pub fn with_world(&self, world: WorldConfig) -> Self {
        let mut changed = self.clone();
        changed.world = world;
        changed
    }
}

impl From<WorldConfig> for Setup {
    fn from(world: WorldConfig) -> Self {
        Self { world, broker: None }
    }
}

impl From<&WorldConfig> for Setup {
    fn from(world: &WorldConfig) -> Self {
        world.clone().into()
    }
}

impl From<&Self> for Setup {
    fn from(setup: &Self) -> Self {
        setup.clone()
    }
}

impl Deref for Setup {
    type Target = WorldConfig;

    fn deref(&self) -> &WorldConfig {
        &self.world
    }
}

impl DerefMut for Setup {
    fn deref_mut(&mut self) -> &mut WorldConfig {
        &mut self.world
    }
}
