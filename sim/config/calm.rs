//! The trials of the calm phase, and the seeds that have them.

use super::Setup;
use crate::random::{Draw, Purpose, Randomness};

/// A part of the calm phase, which follows once the brokers owe their other users nothing.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum CalmTrial {
    /// Nobody calls, and the cluster must stop writing.
    Rest,
    /// One tenant's events fall due in random order, and their bytes are counted.
    Cost,
    /// Some tenants make trouble, which must delay no other.
    Neighbours,
    /// One tenant has more events than a page of a query, or a step of the core, takes.
    Crowd,
    /// Receivers that never answer take a node's slots for posts.
    HangingReceivers,
    /// One `events` group answers no broker for a time.
    SilentGroup,
    /// The catalog answers no broker for a time.
    SilentCatalog,
}

impl CalmTrial {
    pub(crate) const WORDS: [(Self, &'static str); 7] = [
        (Self::Rest, "rest"),
        (Self::Cost, "cost"),
        (Self::Neighbours, "neighbours"),
        (Self::Crowd, "crowd"),
        (Self::HangingReceivers, "hanging-receivers"),
        (Self::SilentGroup, "silent-group"),
        (Self::SilentCatalog, "silent-catalog"),
    ];

    /// Returns true if runs of a few rows or tiny objects, each with its own entries, would dominate the trial's budget.
    fn needs_real_sizes(self) -> bool {
        matches!(self, Self::Cost | Self::Crowd)
    }

    pub(crate) fn word(self) -> &'static str {
        Self::WORDS[self as usize].1
    }
}

impl Setup {
    /// Gives a third of the whole clusters a rest, and those with few nodes a trial with tenants.
    pub(super) fn draw_calm(&mut self) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[CALM]);
        if draw.below(3) == 0 && self.nodes.len() <= super::NODES_MAX as usize {
            self.broker.iter_mut().for_each(|broker| broker.calm.push(CalmTrial::Rest));
        }
        if self.nodes.len() <= NODES_MAX {
            self.add_trials(&[self.draw_trial(&mut draw)]);
        }
    }

    pub(super) fn draw_trials(&mut self, draw: &mut Draw) {
        self.add_trials(&[(); TRIALS].map(|()| self.draw_trial(draw)));
    }

    fn draw_trial(&self, draw: &mut Draw) -> CalmTrial {
        let broker = self.broker.as_ref().expect("a trial has brokers");
        match draw.below(20) {
            0..=2 if !broker.access && broker.placement.is_none() => CalmTrial::SilentCatalog,
            0 => CalmTrial::SilentCatalog,
            3 => CalmTrial::Cost,
            4..=6 => CalmTrial::HangingReceivers,
            7..=11 if broker.groups.len() > 2 => CalmTrial::SilentGroup,
            12..=14 if self.nodes.len() == 1 => CalmTrial::Crowd,
            _ => CalmTrial::Neighbours,
        }
    }

    pub(super) fn add_trials(&mut self, trials: &[CalmTrial]) {
        let Some(broker) = &mut self.broker else { return };
        broker.calm.extend(trials);
        if broker.calm.iter().any(|trial| trial.needs_real_sizes()) {
            self.hot_rows = None;
            broker.history = false;
        }
        // Tenants measure delays, so the nodes themselves must be quick.
        self.limits.batch_commands_max = self.limits.batch_commands_max.max(8);
        self.limits.queue_requests_max = self.limits.queue_requests_max.max(256);
        // The tenants add an entry in each round trip, so a backup that repairs only one never catches up.
        self.limits.repair_entries_max = self.limits.repair_entries_max.max(4);
        self.disk.allocate_ns = self.disk.barrier_ns;
        self.disk_writes_max = None;
    }

    pub(super) fn drop_trials_of_size(&mut self) {
        self.broker.iter_mut().for_each(|broker| broker.calm.retain(|trial| !trial.needs_real_sizes()));
    }
}

/// Each further node adds much to the time of a trial, and little to what it can find.
const NODES_MAX: usize = 4;
/// The trials of a seed that has nothing else.
const TRIALS: usize = 2;
/// Draw key for the calm phase.
const CALM: u64 = 0xba;
