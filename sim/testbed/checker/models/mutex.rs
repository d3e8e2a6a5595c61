//! The sequential specification of a mutex, for the linearizability checker: free or held. Any
//! process may release it.

use crate::checker::display::Shown;
use crate::checker::model::Model;

/// A successful call on a mutex.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd)]
pub enum MutexOp {
    /// It was free and is held now.
    Acquire,
    /// It was held and is free now.
    Release,
}

/// The model of an initially free mutex.
#[derive(Clone, Copy, Debug, Default)]
pub struct Mutex;

impl Model for Mutex {
    /// True if the mutex is held.
    type State = bool;
    type Op = MutexOp;

    fn initial(&self) -> bool {
        false
    }

    fn step(&self, held: &bool, op: &MutexOp) -> Option<bool> {
        match op {
            MutexOp::Acquire => (!held).then_some(true),
            MutexOp::Release => held.then_some(false),
        }
    }

    fn show(&self, held: &bool) -> Shown {
        Shown::text(if *held { "held" } else { "free" })
    }

    fn is_pure(&self, _op: &MutexOp) -> bool {
        false
    }

    fn after_anything(&self, op: &MutexOp) -> Option<bool> {
        Some(*op == MutexOp::Acquire)
    }

    fn matters_before(&self, first: &MutexOp, _owed: bool, then: &MutexOp, _hint: u64) -> bool {
        // Two equal operations are never legal in a row.
        first != then
    }
}
