//! Decides how many deliveries a claim asks of a partition whose events are large.
//!
//! A group grants by count, and an answer is limited in bytes. Releasing the surplus costs a commit, and hides
//! those events from other workers meanwhile. So a claim expects events of the size that the partition last gave.

use crate::units::usize_of;

/// The mean size of the deliveries of one grant.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct DeliverySize(usize);

impl DeliverySize {
    /// Returns `None` for a grant without deliveries.
    pub(crate) fn mean(bytes: usize, count: usize) -> Option<Self> {
        bytes.checked_div(count).map(|mean| Self(mean.max(1)))
    }

    /// Returns the number of such deliveries that fit into `room` bytes.
    pub(crate) fn count_in(self, room: usize) -> usize {
        room / self.0
    }

    /// Returns true if a claim for `count` such deliveries would be trimmed.
    pub(crate) fn overfills(self, count: u32, page_bytes: usize) -> bool {
        self.count_in(page_bytes) < usize_of(count)
    }
}

/// Returns how many of the `missing` deliveries to ask for. It is never none, because the next event may be small.
pub(crate) fn count_to_ask(missing: usize, room: usize, expected: Option<DeliverySize>) -> usize {
    expected.map_or(missing, |size| size.count_in(room).clamp(1, missing))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_asks_for_what_fits_and_for_at_least_one() {
        let size = DeliverySize::mean(900, 3);
        assert_eq!(count_to_ask(10, 1000, size), 3);
        assert_eq!(count_to_ask(2, 1000, size), 2);
        assert_eq!(count_to_ask(10, 100, size), 1);
        assert_eq!(count_to_ask(10, 100, DeliverySize::mean(0, 0)), 10);
    }
}
