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

use std::num::{NonZeroU32, NonZeroU64};
use std::ops::{Deref, DerefMut};

use chronon_core::types::Protocols;

use super::staged::draw_staged;
use super::{BrokerSetup, Habits, PlacementSetup, TopicModel, WorldConfig};
use crate::faults::staged::StagedFault;
use crate::random::{Purpose, Randomness};
use crate::time::{MICROSECOND, SECOND};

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
    /// The faults that unfold in several steps, ordered by start time.
    pub staged: Vec<StagedFault>,
    /// The inconvenient behaviour of clients, workers and sinks.
    pub habits: Habits,
    /// The configuration of topics and consumer groups.
    pub topics: TopicModel,
    /// The consensus protocol of each group.
    pub consensus: Protocols,
    /// Number of applied entries after which a Raft group takes a snapshot.
    pub snapshot_threshold: Option<NonZeroU64>,
    /// True if the peers of a killed process see its connections close.
    pub close_on_kill: bool,
    /// Mean time between spurious resets of connections between nodes, or 0 for none.
    pub reset_every_ns: u64,
    /// Number of writes a second beyond which a node's disk stalls.
    pub disk_writes_max: Option<NonZeroU32>,
    /// The gap that nodes keep between small flushes even if their disks never stall.
    pub flush_gap_ns: u64,
}

impl Setup {
    /// Draws the run of `seed`, for a workload that runs on groups of `kinds`.
    ///
    /// # Panics
    /// If `kinds` is empty.
    pub fn of_seed(seed: u64, kinds: &[&str]) -> Self {
        let mut setup = Self::drawn(WorldConfig::of_seed(seed, kinds));
        setup.draw_consensus(None);
        setup
    }

    /// Completes the configuration of a seed by drawing the other fields, except brokers and protocols.
    pub(crate) fn drawn(world: WorldConfig) -> Self {
        let randomness = Randomness::new(world.seed, 0);
        let draw = |key| randomness.draw(Purpose::Config, 0, &[key]);
        let mut setup = Self::from(world);
        setup.staged = draw_staged(&randomness, &setup.world);
        setup.habits = Habits::draw(&mut draw(HABITS));
        let mut connections = draw(CONNECTIONS);
        setup.close_on_kill = connections.coin();
        setup.reset_every_ns = *connections.pick(&[0, 0, SECOND, 5 * SECOND]);
        let mut pacing = draw(PACING);
        if pacing.below(8) == 0 {
            setup.disk_writes_max = NonZeroU32::new(*pacing.pick(&[250, 500, 2_000]));
            // The clients of a seed are too slow for a node to detect the limit, so most get a gap.
            setup.flush_gap_ns = *pacing.pick(&[0, 500, 2_000, 2_000]) * MICROSECOND;
        }
        if setup.has_kind("events") {
            setup.topics = TopicModel::draw(&mut draw(TOPICS));
            let mut draw = draw(EVENTS);
            setup.events.together_ns = *draw.pick(&[0, 0, 0, 2 * SECOND]);
            setup.events.credits_after = *draw.pick(&[0, 0, 0, 20]);
            if draw.coin() {
                // Lower shares may select none of a few clients.
                setup.events.forward_ppm = 700_000;
            }
        }
        setup
    }

    /// Returns true if some group is of `kind`.
    pub(crate) fn has_kind(&self, kind: &str) -> bool {
        self.groups.iter().any(|init| init.kind == kind)
    }

    /// Returns the number of faults. Those of `plan` are numbered first, then those of `staged`.
    pub fn fault_count(&self) -> usize {
        self.plan.len() + self.staged.len()
    }

    /// Returns the placement of the brokers' groups, if the run has one.
    pub fn placement(&self) -> Option<&PlacementSetup> {
        self.broker.as_ref()?.placement.as_ref()
    }

    /// Gives the run brokers if its seed draws them.
    pub(crate) fn draw_brokers(&mut self) {
        self.broker = BrokerSetup::draw(&mut self.world);
        self.draw_placement();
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
        Self {
            world,
            broker: None,
            staged: Vec::new(),
            habits: Habits::default(),
            topics: TopicModel::default(),
            consensus: Protocols::default(),
            snapshot_threshold: None,
            close_on_kill: false,
            reset_every_ns: 0,
            disk_writes_max: None,
            flush_gap_ns: 0,
        }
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

/// Draw key for the habits. Keys below 100 belong to [`WorldConfig::of_seed`].
const HABITS: u64 = 100;
/// Draw key for the configuration of topics.
const TOPICS: u64 = 101;
/// Draw key for the further settings of the event workload.
const EVENTS: u64 = 102;
/// Draw key for the closes and resets of connections.
const CONNECTIONS: u64 = 155;
/// Draw key for the disks' limit on writes and the gap between flushes.
const PACING: u64 = 123;
