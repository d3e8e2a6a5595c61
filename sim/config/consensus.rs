//! The choice of a consensus protocol for each group of a run.

use std::num::NonZeroU64;

use chronon_core::types::Protocol;

use super::Setup;
use crate::faults::plan::kind::FaultKind;
use crate::random::{Purpose, Randomness};

impl Setup {
    /// Returns this run with all its groups under `protocol`.
    #[must_use]
    pub fn under(mut self, protocol: Protocol) -> Self {
        self.consensus = self.groups.iter().map(|init| (init.group, protocol)).collect();
        self.forget_unused_consensus();
        self
    }

    /// Returns the protocol of all groups, or `None` if they differ.
    pub(crate) fn common_consensus(&self) -> Option<Protocol> {
        let is_common =
            |protocol: &Protocol| self.groups.iter().all(|init| self.consensus.of(init.group) == *protocol);
        Protocol::ALL.iter().copied().find(is_common)
    }

    /// Draws the snapshot threshold, and the protocols unless one is `chosen`. A third of the seeds
    /// run VSR, a third run Raft, and the rest draw for each group.
    pub(crate) fn draw_consensus(&mut self, chosen: Option<Protocol>) {
        let randomness = Randomness::new(self.seed, 0);
        let mut draw = randomness.draw(Purpose::Config, 0, &[CONSENSUS]);
        self.snapshot_threshold = NonZeroU64::new(*draw.pick(&[0, 0, 0, 0, 0, 0, 4, 16, 64]));
        let common = chosen.or(*draw.pick(&[Some(Protocol::Vsr), Some(Protocol::Raft), None]));
        let groups = self.groups.iter().map(|init| (init.group, common.unwrap_or(*draw.pick(Protocol::ALL))));
        self.consensus = groups.collect();
        self.forget_unused_consensus();
    }

    /// Drops the protocols of groups that do not exist, and Raft's settings if no group runs Raft.
    pub(crate) fn forget_unused_consensus(&mut self) {
        self.consensus = self.groups.iter().map(|init| (init.group, self.consensus.of(init.group))).collect();
        if self.consensus.are_all_vsr() {
            self.snapshot_threshold = None;
            self.plan.retain(|fault| !matches!(fault.what, FaultKind::DropRaft { .. }));
        }
    }
}

/// Draw key for the protocols and the snapshot threshold.
const CONSENSUS: u64 = 110;

#[cfg(test)]
mod tests {

    use chronon_core::collections::sorted::SortedSet;

    use super::{Protocol, Setup};

    #[test]
    fn seeds_run_vsr_raft_or_both_and_some_have_a_threshold() {
        let setups = (0..60).map(|seed| Setup::of_seed(seed, &["bank"]));
        let drawn: SortedSet<_> =
            setups.map(|setup| (setup.common_consensus(), setup.snapshot_threshold.is_some())).collect();
        let vsr = Some(Protocol::Vsr);
        let raft = Some(Protocol::Raft);
        assert_eq!(drawn, [(vsr, false), (raft, false), (raft, true), (None, false), (None, true)].into());
    }

    #[test]
    fn choosing_a_protocol_changes_nothing_else_of_a_seed() {
        for seed in 0..20 {
            let mut setup = Setup::of_seed(seed, &["bank"]);
            setup.draw_consensus(Some(Protocol::Raft));
            assert_eq!(setup.common_consensus(), Some(Protocol::Raft));
            assert_eq!(Setup::drawn(Setup::base_of_seed(seed, &["bank"])), setup.under(Protocol::Vsr));
        }
    }
}
