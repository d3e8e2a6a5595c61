//! The pause history of a topic or consumer group, by op.

use chronon_core::types::Op;

/// The current pause and all finished ones.
#[derive(Clone, Debug, Default)]
pub(super) struct Pauses {
    /// The op at which the current pause began.
    since: Option<Op>,
    /// The start and end op of each finished pause.
    over: Vec<(Op, Op)>,
}

impl Pauses {
    /// Records the pause state from `op` on. Returns true if a new pause begins.
    pub(super) fn set_paused(&mut self, op: Op, pauses: bool) -> bool {
        if !pauses {
            self.over.extend(self.since.take().map(|since| (since, op)));
            return false;
        }
        let is_new = self.since.is_none();
        self.since.get_or_insert(op);
        is_new
    }

    pub(super) fn pauses(&self) -> bool {
        self.since.is_some()
    }

    /// Returns true if a pause forbids grants at op `granted`. The entry that starts or ends a
    /// pause is exempt, because it may hold other commands before and after that one.
    pub(super) fn hold(&self, granted: Op) -> bool {
        self.since.is_some_and(|since| granted > since)
            || self.over.iter().any(|(since, until)| granted > *since && granted < *until)
    }
}
