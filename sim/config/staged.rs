//! Draws the staged faults of a seed.

use chronon_core::types::MembershipChange;

use super::Setup;
use crate::faults::changes::Wanted;
use crate::faults::plan::kind::{Fault, FaultKind};
use crate::faults::staged::{Moment, Strike, Target};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// Draws the staged faults of a seed, unsorted. Each kind occurs in about half of all seeds.
pub(super) fn draw_staged(randomness: &Randomness, world: &Setup) -> Vec<Fault> {
    let mut faults = Vec::new();
    for (key, draw_one) in (KINDS_KEY..).zip(KINDS) {
        let mut draw = randomness.draw(Purpose::Plan, key, &[]);
        let count = if draw.coin() { draw.between(1, FAULTS_A_KIND_MAX) } else { 0 };
        for index in 0..count {
            let mut draw = randomness.draw(Purpose::Plan, key, &[index]);
            let at = draw.below(world.faults_ns);
            let what = draw_one(&mut draw, world, world.faults_ns - at);
            faults.push(Fault { at: WorldTime::from_nanos(at), what });
        }
    }
    // Changes are rare, so half of them get a fault of their own.
    for (index, change) in (0..).zip(&world.changes) {
        let moment = match change.what {
            Wanted::Lead(_) => Moment::Transfer,
            Wanted::Members(MembershipChange::Promote { .. } | MembershipChange::Replace { .. }) => {
                Moment::Promotion
            }
            Wanted::Members(_) => Moment::Reconfiguration,
        };
        let mut draw = randomness.draw(Purpose::Plan, CHANGES_KEY, &[index]);
        if draw.coin() && change.at.as_nanos() < world.faults_ns {
            let at = WorldTime::from_nanos(change.at.as_nanos().saturating_sub(1));
            faults.push(Fault { at, what: aimed_at(moment, &mut draw) });
        }
    }
    faults
}

/// Draws a fault that is armed `left_ns` before the fault phase ends.
type DrawOne = fn(&mut Draw, &Setup, u64) -> FaultKind;

/// Most power losses come before recovery has synced its own writes.
fn kill(draw: &mut Draw, world: &Setup, _left_ns: u64) -> FaultKind {
    let most = *draw.pick(&[4, 4, 4, 30]);
    let node = *draw.pick(&world.nodes);
    let nth = draw.between(1, most);
    FaultKind::Kill { node, down_ns: draw.tailed(100 * MILLISECOND), nth }
}

fn rerun(draw: &mut Draw, world: &Setup, left_ns: u64) -> FaultKind {
    let node = (draw.below(4) > 0).then(|| *draw.pick(&world.nodes));
    let for_ns = draw.between(200 * MILLISECOND, 3 * SECOND);
    FaultKind::Rerun { node, for_ns, after_ns: draw.between(1, left_ns) }
}

fn aimed(draw: &mut Draw, _world: &Setup, _left_ns: u64) -> FaultKind {
    use Moment::{Commit, Read, SideEffect, Snapshot, ViewChange, ViewStart};
    aimed_at(*draw.pick(&[Read, Read, Commit, ViewChange, ViewStart, Snapshot, SideEffect]), draw)
}

/// Some strikes are short, and some outlast a view change.
pub(super) fn aimed_at(moment: Moment, draw: &mut Draw) -> FaultKind {
    let target = draw.pick(Target::WORDS).0;
    let strike = draw.pick(Strike::WORDS).0;
    let most = *draw.pick(&[300 * MILLISECOND, 4 * SECOND, 4 * SECOND]);
    FaultKind::Aimed { moment, target, strike, for_ns: draw.between(most / 4, most) }
}

/// A kind's index is part of the key of its draws, so add new kinds at the end.
const KINDS: [DrawOne; 3] = [kill, rerun, aimed];
/// The draw key of the faults that are aimed at planned changes.
const CHANGES_KEY: u64 = 2000;
/// The draw key of the first kind.
const KINDS_KEY: u64 = 2001;
/// The most faults of one kind in a seed.
const FAULTS_A_KIND_MAX: u64 = 6;
