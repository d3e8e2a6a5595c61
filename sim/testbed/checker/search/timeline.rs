//! Preprocesses a history of invocations and responses into the form that the linearizability
//! search reads.

use super::unanswered::{Event, Kinds, LastUses, events};
use crate::checker::model::{Model, Timed};

/// The model, the operations and the tables derived from them.
pub struct Timeline<'a, M: Model> {
    /// The specification of the object.
    pub model: &'a M,
    /// The operations of the history.
    pub operations: &'a [Timed<M::Op>],
    /// The events, in the order in which the search processes them.
    pub events: Vec<Event>,
    /// The last time at which each effect can matter.
    pub uses: LastUses,
    /// The kinds of unanswered operations.
    pub kinds: Kinds<'a, M::Op>,
}

impl<'a, M: Model> Timeline<'a, M> {
    /// Preprocesses `operations`.
    pub fn new(model: &'a M, operations: &'a [Timed<M::Op>]) -> Self {
        let uses = LastUses::new(model, operations);
        let events = events(model, operations, &uses);
        Self { model, operations, events, uses, kinds: Kinds::new(operations) }
    }
}
