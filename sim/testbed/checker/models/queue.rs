//! The sequential specification of a FIFO queue, for the linearizability checker.

use super::operations::QueueOp;
use super::queue_order;
use crate::checker::display::Shown;
use crate::checker::model::{Model, Quick, Timed};

/// The model of an initially empty queue.
#[derive(Clone, Copy, Debug, Default)]
pub struct Queue;

impl Model for Queue {
    /// The values, front first.
    type State = Vec<u32>;
    type Op = QueueOp;

    fn initial(&self) -> Vec<u32> {
        Vec::new()
    }

    fn step(&self, state: &Vec<u32>, op: &QueueOp) -> Option<Vec<u32>> {
        match (op, state.split_first()) {
            (QueueOp::Enqueue(value), _) => Some(state.iter().copied().chain([*value]).collect()),
            (QueueOp::Dequeue(value), Some((front, rest))) if front == value => Some(rest.to_vec()),
            (QueueOp::DequeueAny, Some((_, rest))) => Some(rest.to_vec()),
            (QueueOp::Empty, None) => Some(Vec::new()),
            _ => None,
        }
    }

    fn show(&self, state: &Vec<u32>) -> Shown {
        Shown::listed("[", state.iter().copied().map(Shown::value), "]")
    }

    fn is_pure(&self, op: &QueueOp) -> bool {
        matches!(op, QueueOp::Empty)
    }

    fn is_blind(&self, op: &QueueOp) -> bool {
        matches!(op, QueueOp::Enqueue(_))
    }

    fn after_anything(&self, op: &QueueOp) -> Option<Vec<u32>> {
        (*op == QueueOp::Empty).then(Vec::new)
    }

    fn quick(&self, operations: &[Timed<QueueOp>]) -> Quick {
        queue_order::quick(operations)
    }

    fn family(&self, op: &QueueOp) -> Option<[u32; 2]> {
        match *op {
            QueueOp::Enqueue(value) | QueueOp::Dequeue(value) => Some([value, value]),
            // These operations may depend on any value.
            QueueOp::DequeueAny | QueueOp::Empty => None,
        }
    }

    fn matters_before(&self, first: &QueueOp, owed: bool, then: &QueueOp, _hint: u64) -> bool {
        use QueueOp::{Dequeue, DequeueAny, Empty, Enqueue};
        match (first, then) {
            (Enqueue(one), Enqueue(other)) => one != other,
            // If the values differ, the dequeued one was already at the front, so the two commute.
            (Enqueue(one), Dequeue(other)) => one == other,
            (Enqueue(_), DequeueAny) => true,
            (Dequeue(_) | DequeueAny, Enqueue(_)) => false,
            (Dequeue(one), Dequeue(other)) => one != other,
            (Dequeue(_) | DequeueAny, Dequeue(_) | DequeueAny | Empty) => true,
            (Empty, Enqueue(_)) => owed,
            // These pairs are never legal in a row, or neither changes the state.
            (Enqueue(_), Empty) | (Empty, Dequeue(_) | DequeueAny | Empty) => false,
        }
    }
}
