//! The general linearizability search, which advances a frontier of partial linearizations through
//! the history, one response at a time.
//!
//! A *configuration* is one way in which the operations so far may have taken effect. It has the
//! object's state, the open operations that may still take effect (*available*), those of them that
//! must (*owed*), and the count of each kind of unanswered (*lost*) operation that has taken
//! effect. At a response, each configuration that still owes the operation linearizes other
//! operations and then that one. Configurations that cannot are dropped. If none remains, the
//! history is not linearizable.
//!
//! These rules keep the frontier small:
//!
//! * Of two configurations with the same state, one dominates if it has more available, less owed
//!   and fewer lost operations used. Only that one is retained.
//! * A read-only operation takes effect as soon as the state allows, which excludes no
//!   continuation.
//! * A legal operation that would leave the state unchanged may have taken effect unobserved. So
//!   may any open blind operation, just before an overwrite. It is then no longer owed but still
//!   available, which covers both choices. The search chooses at its response, and only if a later
//!   operation may still depend on its effect.
//! * Before the returning operation, the search tries only those whose order matters to it (the
//!   transitive closure of [`Model::matters_before`]). The others can come later.
//! * Of two equal operations, the one that returns first goes first, and an answered one goes
//!   before a lost one.
//! * A lost operation is forgotten once nothing that depends on it can follow, or once all of its
//!   kind are used.
//!
//! Several levels of [`Effort`] share this code. A *full* search retains everything, so both of its
//! verdicts are sound. A *narrow* search drops the least promising configurations, and a *rough*
//! one also those that differ only in the kinds of lost operations used: their successes are sound.
//! A *loose* search lets a lost operation take effect repeatedly, which only adds behaviours: its
//! failures are sound.
//!
//! A narrow search first tries the model's guesses ([`Model::ways`]). They are applied like any
//! other operations, so a wrong guess only costs time.

pub(super) mod beam;
pub(super) mod bits;
pub(super) mod frontier;
pub(super) mod movers;
pub(super) mod sweep;
pub(super) mod tail;
pub(super) mod timeline;
pub(super) mod unanswered;

use super::model::{Limit, Model, Timed};
use super::search::sweep::{Effort, Passed, Sweep};
use super::search::timeline::Timeline;

/// The result of a search.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Outcome<S> {
    /// Some order of the operations explains every response.
    Linearizable,
    /// No order explains the response of this operation.
    Stuck {
        /// The index of the operation.
        operation: usize,
        /// The states that were possible just before its response.
        states: Vec<S>,
    },
    /// The search reached this limit without a verdict.
    GaveUp(Limit),
}

/// Searches for a linearization of `operations`, which may be listed in any order.
pub fn search<M: Model>(model: &M, operations: &[Timed<M::Op>], effort: Effort) -> Outcome<M::State> {
    let timeline = Timeline::new(model, operations);
    let mut sweep = Sweep::new(&timeline, effort);
    for event in &timeline.events {
        match sweep.pass(event) {
            Passed::On => {}
            Passed::StepLimit => return Outcome::GaveUp(Limit::Steps),
            // A dropped configuration might have explained the response.
            Passed::Unexplained(_) if !sweep.is_complete() => return Outcome::GaveUp(Limit::Configurations),
            Passed::Unexplained(states) => {
                return Outcome::Stuck { operation: event.operation, states };
            }
        }
    }
    // A success is invalid if a lost operation took effect twice, and tracking that needs more
    // configurations.
    if effort.loose && sweep.has_reused() {
        return Outcome::GaveUp(Limit::Configurations);
    }
    Outcome::Linearizable
}
