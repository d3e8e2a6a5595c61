//! Runs the mixes and the drills of a run, which need no part of its own world.

use crate::config::Setup;
use crate::oracle::{Counts, Violation, coordinator, event_fates, placement_mix};
use crate::random::{Purpose, Randomness};
use crate::workload::DrillOutcome;

/// Returns the checks that they have made, or the first violation.
pub(super) fn run(setup: &Setup, drill: &dyn Fn(u64) -> Vec<DrillOutcome>) -> Result<Counts, Violation> {
    let draw_seed =
        |index: u32, key| Randomness::new(setup.seed, 0).draw(Purpose::Config, index.into(), &[key]).word();
    let mut counts = Counts::default();
    for index in 0..setup.mixes {
        let seed = draw_seed(index, MIXES);
        let compared = event_fates::mixes::run_mix(seed)?;
        compared.of_jobs().into_iter().for_each(|(invariant, count)| counts.add(invariant, count));
        counts.add("SnapshotRestores", compared.snapshots);
        counts.add("RowsLeave", compared.freezes);
        counts.add(coordinator::INVARIANT, coordinator::run_mix(seed)?);
        counts.merge(&placement_mix::run_mix(seed)?);
    }
    for index in 0..setup.drills {
        // The kept seeds name their drill by the seed of the run.
        let seed = if index == 0 { setup.seed } else { draw_seed(index, DRILLS) >> 1 };
        for (invariant, result) in drill(seed) {
            result.map_err(|what| Violation::new(invariant, format!("in a drill, expected {what}")))?;
            counts.add(invariant, 1);
        }
    }
    Ok(counts)
}

/// Draw key for the seeds of the mixes.
const MIXES: u64 = 0xbb;
/// Draw key for the seeds of the drills.
const DRILLS: u64 = 0xc2;
