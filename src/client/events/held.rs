//! Keeps a change of token from showing a delivery twice.
//!
//! A resumed stream repeats the member's open deliveries. Tokens expire every few minutes, so a
//! subscription drops the repeats of those that the program held at that moment.

use std::collections::BTreeSet;
use std::sync::Weak;

use super::ack_stream::Cancellation;
use super::delivered::Delivered;

/// The deliveries that a subscription has passed on.
#[derive(Debug, Default)]
pub(super) struct Held {
    /// Their ids. The entries of dropped deliveries are removed whenever the list is full.
    passed: Vec<(String, Weak<Cancellation>)>,
    expected_repeats: BTreeSet<String>,
}

impl Held {
    /// Records a delivery. Returns false if it is an expected repeat.
    pub(super) fn admit(&mut self, delivered: &Delivered) -> bool {
        let id = &delivered.message().delivery_id;
        if self.expected_repeats.remove(id) {
            return false;
        }
        if self.passed.len() == self.passed.capacity() {
            self.forget_dropped();
            self.passed.reserve(self.passed.len());
        }
        self.passed.push((id.clone(), delivered.liveness()));
        true
    }

    /// Notes that the stream has ended with its token.
    pub(super) fn expect_repeats(&mut self) {
        self.forget_dropped();
        self.expected_repeats = self.passed.iter().map(|(id, _)| id.clone()).collect();
    }

    pub(super) fn expected_repeats(&self) -> u64 {
        self.expected_repeats.len() as u64
    }

    fn forget_dropped(&mut self) {
        self.passed.retain(|(_, liveness)| liveness.strong_count() > 0);
    }
}
