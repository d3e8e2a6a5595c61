//! Decides whether the history of one object is linearizable.
//!
//! Methods are tried from cheapest to most expensive: the model's own fast algorithm, a beam search
//! with backtracking, a narrow search that tracks whether it dropped anything, a loose search, and
//! a full search. [`super::search`] says which verdicts each can give.
//!
//! The first verdict is final. A model's claims are verified first: an order is replayed, and a
//! conflict is searched again.

use super::evidence::{Evidence, of_few, of_search};
use super::model::{Limit, Limits, Model, Quick, Timed, Work};
use super::search::beam::explains;
use super::search::sweep::Effort;
use super::search::tail::Tail;
use super::search::timeline::Timeline;
use super::search::{Outcome, search};

/// A verdict on one object.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Judged {
    /// Some order of the operations explains every response.
    Linearizable,
    /// No order does.
    Violation(Evidence),
    /// The search reached this limit without a verdict.
    GaveUp(Limit),
}

/// Returns true if `order`, a list of indexes into `operations`, is a valid linearization.
///
/// Every answered operation must occur exactly once, within its real-time interval, and with the
/// result that the model gives. Unanswered operations are optional, and one that the model rejects
/// at its position has no effect.
pub fn proves<M: Model>(model: &M, operations: &[Timed<M::Op>], order: &[usize]) -> bool {
    let mut taken = vec![false; operations.len()];
    let mut state = model.initial();
    let mut now = 0;
    for &index in order {
        let Some(timed) = operations.get(index).filter(|_| !std::mem::replace(&mut taken[index], true))
        else {
            return false;
        };
        now = now.max(timed.invoked);
        match (model.step(&state, &timed.op), timed.returned) {
            (Some(next), returned) if returned.is_none_or(|at| now < at) => state = next,
            (None, None) => {}
            _ => return false,
        }
    }
    operations.iter().zip(taken).all(|(timed, taken)| taken || timed.returned.is_none())
}

/// Checks `operations`, which may be listed in any order, for linearizability.
pub fn judge<M: Model>(model: &M, operations: &[Timed<M::Op>], limits: Limits) -> Judged {
    model.as_searched(operations, Judge(limits))
}

/// The work of checking a history within these limits.
struct Judge(Limits);

impl Work for Judge {
    type Output = Judged;

    fn on<M: Model>(self, model: &M, operations: &[Timed<M::Op>]) -> Judged {
        match model.quick(operations) {
            Quick::Order(order) if proves(model, operations, &order) => return Judged::Linearizable,
            Quick::Conflict(few) => {
                if let Some(evidence) = model.as_in_conflict(operations, Confirm(few)) {
                    return Judged::Violation(evidence);
                }
            }
            Quick::Order(_) | Quick::Unknown => {}
        }
        match decide(&Tail::whole(model), operations, self.0) {
            Outcome::Linearizable => Judged::Linearizable,
            Outcome::GaveUp(limit) => Judged::GaveUp(limit),
            Outcome::Stuck { operation, states } => {
                Judged::Violation(of_search(model, operations, operation, &states))
            }
        }
    }
}

/// The work of confirming and minimizing a conflict that a model claims.
struct Confirm(Vec<usize>);

impl Work for Confirm {
    type Output = Option<Evidence>;

    fn on<M: Model>(self, model: &M, operations: &[Timed<M::Op>]) -> Option<Evidence> {
        of_few(model, operations, self.0)
    }
}

/// Runs searches of increasing effort until one gives a verdict.
fn decide<M: Model>(model: &M, operations: &[Timed<M::Op>], limits: Limits) -> Outcome<M::State> {
    if explains(&Timeline::new(model, operations), limits) {
        return Outcome::Linearizable;
    }
    let Limits { configurations_max, steps_max } = limits;
    let full = Effort { width: configurations_max, spare: None, loose: false, rough: false, steps_max };
    let narrow = Effort { width: NARROW.min(configurations_max), steps_max: steps_max / 8, ..full };
    let easy = STEPS_EASY + STEPS_EASY_EACH * operations.len() as u64;
    let lost = operations.iter().any(|timed| timed.returned.is_none());
    let efforts = [
        Some(Effort { steps_max: easy.min(steps_max), ..narrow }),
        lost.then_some(Effort { loose: true, ..narrow }),
    ];
    for effort in efforts.into_iter().flatten() {
        let found = search(model, operations, effort);
        if !matches!(found, Outcome::GaveUp(_)) {
            return found;
        }
    }
    search(model, operations, full)
}

/// Number of configurations that a narrow search retains.
const NARROW: usize = 256;

/// The step limit of the first search: a base, plus `STEPS_EASY_EACH` per operation.
const STEPS_EASY: u64 = 20_000;
const STEPS_EASY_EACH: u64 = 50;
