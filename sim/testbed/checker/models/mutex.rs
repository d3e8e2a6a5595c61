//! The sequential specification of a mutex, for the linearizability checker: free or held. Any
//! process may release it.

use std::collections::BTreeSet;

use crate::checker::display::Shown;
use crate::checker::model::{Model, Quick, Timed};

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

    /// Finds a moment at which more calls of one kind have completed than the other kind allows.
    ///
    /// The conflict leaves out as many of the earliest acquires as of the earliest releases. Calls of
    /// one kind are interchangeable, so any linearization can start with those that completed first.
    fn quick(&self, operations: &[Timed<MutexOp>]) -> Quick {
        let acquires = Calls::of(MutexOp::Acquire, operations);
        let releases = Calls::of(MutexOp::Release, operations);
        let conflicts = [acquires.excess_over(&releases, 1), releases.excess_over(&acquires, 0)];
        conflicts.into_iter().flatten().min().map_or(Quick::Unknown, |(_, few)| Quick::Conflict(few))
    }

    fn matters_before(&self, first: &MutexOp, _owed: bool, then: &MutexOp, _hint: u64) -> bool {
        // Two equal operations are never legal in a row.
        first != then
    }
}

/// The events of all acquires or of all releases in order, each as a position and an operation's index.
struct Calls {
    invocations: Vec<(u64, usize)>,
    responses: Vec<(u64, usize)>,
}

impl Calls {
    fn of(kind: MutexOp, operations: &[Timed<MutexOp>]) -> Self {
        let mut calls = Self { invocations: Vec::new(), responses: Vec::new() };
        for (index, timed) in operations.iter().enumerate().filter(|(_, timed)| timed.op == kind) {
            calls.invocations.push((timed.invoked, index));
            calls.responses.extend(timed.returned.map(|at| (at, index)));
        }
        calls.invocations.sort();
        calls.responses.sort();
        calls
    }

    /// Finds the first response that puts these calls more than `lead_max` ahead of the invocations
    /// of `others`. Returns its position, and the calls that have not cancelled in pairs by then.
    fn excess_over(&self, others: &Self, lead_max: usize) -> Option<(u64, Vec<usize>)> {
        let count_until = |events: &[(u64, usize)], end: u64| events.partition_point(|(at, _)| *at <= end);
        let mut responses = self.responses.iter().zip(1..);
        let (&(end, _), count) =
            responses.find(|((at, _), count)| *count > count_until(&others.invocations, *at) + lead_max)?;
        let pairs = count_until(&others.responses, end);
        let cancelled: BTreeSet<usize> = others.responses[..pairs].iter().map(|(_, index)| *index).collect();
        let invoked = &others.invocations[..count_until(&others.invocations, end)];
        let calls = self.responses[pairs..count].iter().chain(invoked).map(|(_, index)| *index);
        Some((end, calls.filter(|index| !cancelled.contains(index)).collect()))
    }
}
