//! Draws the seeds whose nodes join as self-managed ones do.

use chronon_core::collections::sorted::Order as _;

use super::{LARGE, PlacementStep, Setup};
use crate::random::{Purpose, Randomness};
use crate::time::WorldTime;

impl Setup {
    /// Turns the additions of most placements into enrolments, and adds the steps that go with those.
    pub(super) fn draw_enrolments(&mut self) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[ENROLMENTS]);
        let broker = self.broker.as_mut().filter(|broker| broker.node_changes.is_empty());
        let Some(placement) = broker.and_then(|broker| broker.placement.as_mut()) else { return };
        // The operator adds nodes only after an upgrade, but enrolments begin with the run.
        let has_upgrade = self.plan.iter().any(|fault| fault.what.installs());
        if has_upgrade || LARGE.contains(&self.seed) || draw.below(4) == 0 {
            return;
        }
        let steps = &mut placement.steps;
        for (_, step) in steps.iter_mut() {
            if let PlacementStep::Add(node) = *step {
                *step = PlacementStep::Enrol(node);
            }
        }
        let departure = steps.iter().find_map(|&(at, step)| match step {
            PlacementStep::Decommission(node) | PlacementStep::Destroy(node) => Some((at, node)),
            _ => None,
        });
        let successor = steps.iter().rposition(|(_, step)| {
            let step_count = steps.iter().filter(|(_, other)| other.node() == step.node()).count();
            matches!(step, PlacementStep::Enrol(_)) && step_count == 1
        });
        if let Some((at, former)) = departure {
            if let Some(index) = successor {
                steps[index].0 = at;
                steps.retain(|(_, step)| *step != PlacementStep::Decommission(former));
                steps.push((at, PlacementStep::Decommission(former)));
            }
            // The cluster must not take the id back.
            steps.push((WorldTime::from_nanos(self.faults_ns), PlacementStep::Enrol(former)));
        }
        let moved_at = WorldTime::from_nanos(draw.between(self.faults_ns / 2, self.faults_ns - 1));
        steps.push((moved_at, PlacementStep::Readdress(*draw.pick(&self.nodes))));
        steps.order_by_key(|(at, _)| *at);
    }
}

/// Draw key for the enrolments.
const ENROLMENTS: u64 = 0xe401;
