//! A beam search for one linearization, which backtracks and widens when it gets stuck.
//!
//! One valid order proves a history linearizable, so the search may drop most configurations. If
//! the retained ones all fail, it returns to an earlier checkpoint and retries with more. Each
//! further failure near the same event goes back further and retains more.

use super::sweep::{Effort, Passed, Sweep, SweepState};
use super::timeline::Timeline;
use crate::checker::model::{Limits, Model};

/// Returns true if it finds a linearization. False proves nothing.
pub fn explains<M: Model>(timeline: &Timeline<'_, M>, limits: Limits) -> bool {
    let narrow =
        Effort { width: WIDTH, spare: Some(0), loose: false, rough: true, steps_max: limits.steps_max };
    let mut sweep = Sweep::new(timeline, narrow);
    let mut checkpoints = Checkpoints { all: vec![(0, sweep.position.clone())], configurations: 0 };
    // The furthest event at which the search got stuck, and the number of failures near it.
    let mut hard = 0;
    let mut failures = 0_u32;
    let mut at = 0;
    while let Some(event) = timeline.events.get(at) {
        match sweep.pass(event) {
            Passed::On => {}
            Passed::StepLimit => return false,
            Passed::Unexplained(_) => {
                failures = if at > hard + STRIDE { 1 } else { failures + 1 };
                hard = hard.max(at);
                let width = WIDTH << failures;
                if width > WIDTH_MAX.min(limits.configurations_max) {
                    return false;
                }
                let spare = Some(failures);
                sweep.effort = Effort { width, rough: failures < FAILURES_ROUGH, spare, ..narrow };
                (at, sweep.position) = checkpoints.back_to(hard.saturating_sub(STRIDE << failures));
                continue;
            }
        }
        at += 1;
        if at > hard + STRIDE {
            sweep.effort = narrow;
        }
        if at % STRIDE == 0 {
            checkpoints.push(at, &sweep.position, limits.configurations_max);
        }
    }
    true
}

/// Saved sweep states, each with the number of events processed. The first is the start.
struct Checkpoints<S> {
    all: Vec<(usize, SweepState<S>)>,
    /// Number of configurations in all checkpoints but the first.
    configurations: usize,
}

impl<S: Clone + Ord> Checkpoints<S> {
    /// Adds a checkpoint. Drops the oldest ones, except the start, to stay within both limits.
    fn push(&mut self, at: usize, position: &SweepState<S>, configurations_max: usize) {
        self.all.push((at, position.clone()));
        self.configurations += position.width();
        while self.all.len() > CHECKPOINTS_MAX
            || (self.all.len() > 1 && self.configurations > configurations_max)
        {
            let (_, forgotten) = self.all.remove(1);
            self.configurations -= forgotten.width();
        }
    }

    /// Returns the last checkpoint at or before event `place`, and drops all later ones.
    fn back_to(&mut self, place: usize) -> (usize, SweepState<S>) {
        while self.all.len() > 1 && self.all[self.all.len() - 1].0 > place {
            if let Some((_, forgotten)) = self.all.pop() {
                self.configurations -= forgotten.width();
            }
        }
        self.all[self.all.len() - 1].clone()
    }
}

/// The initial beam width. Each failure doubles it, up to `WIDTH_MAX`.
const WIDTH: usize = 16;
const WIDTH_MAX: usize = 16_384;

/// The number of failures from which unanswered operations of different kinds are distinguished.
const FAILURES_ROUGH: u32 = 3;

/// Number of events between checkpoints. The first failure goes back twice this far, and each
/// further one doubles the distance.
const STRIDE: usize = 64;
const CHECKPOINTS_MAX: usize = 256;
