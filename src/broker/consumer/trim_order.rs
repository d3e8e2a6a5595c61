//! Decides which granted deliveries a claim keeps if not all fit into its answer.
//!
//! The rest are released, and the group grants them again first. If a claim always kept the oldest,
//! events that fail again and again would fill every answer, and no new event would be delivered.

use chronon_db::events::Delivery;

/// Returns true if the deliveries have both events that have failed repeatedly and others.
pub(super) fn is_mixed(granted: &[Delivery]) -> bool {
    granted.iter().any(is_repeat) && !granted.iter().all(is_repeat)
}

/// Returns the deliveries in the order in which a claim keeps them. First retries lead, and then repeats
/// alternate with new events. The caller draws `repeats_lead`, because an answer may have room for only one.
///
/// New events wait for the group's first retries. If those took turns with repeats, the wait would double.
pub(super) fn alternate(granted: Vec<Delivery>, repeats_lead: bool) -> Vec<Delivery> {
    let (mut order, others): (Vec<_>, Vec<_>) =
        granted.into_iter().partition(|delivery| delivery.attempt == FIRST_RETRY);
    let (leading, following): (Vec<_>, Vec<_>) =
        others.into_iter().partition(|delivery| is_repeat(delivery) == repeats_lead);
    let mut following = following.into_iter();
    for delivery in leading {
        order.push(delivery);
        order.extend(following.next());
    }
    order.extend(following);
    order
}

fn is_repeat(delivery: &Delivery) -> bool {
    delivery.attempt > FIRST_RETRY
}

/// The number of the last attempt that a group grants ahead of new events.
const FIRST_RETRY: u32 = 2;

#[cfg(test)]
mod tests {
    use chronon_core::types::{Op, Timestamp};
    use chronon_db::events::{GrantId, Stored};

    use super::*;

    /// Returns the offsets of deliveries with these attempts, in the order in which a claim keeps them.
    fn kept_offsets(attempts: &[u32], repeats_lead: bool) -> Vec<u64> {
        let op = Op::new(1);
        let delivery = |(offset, attempt): (u64, &u32)| Delivery {
            grant: GrantId { op, seq: offset },
            attempt: *attempt,
            until: Timestamp::default(),
            offset,
            due_ms: 0,
            stored: Stored { op, index: 0, item: 0 },
        };
        let granted = (0..).zip(attempts).map(delivery).collect();
        alternate(granted, repeats_lead).iter().map(|kept| kept.offset).collect()
    }

    #[test]
    fn first_retries_lead_and_repeats_alternate_with_new_events() {
        let attempts = [3, 5, 4, 2, 2, 1, 1];
        assert_eq!(kept_offsets(&attempts, true), [3, 4, 0, 5, 1, 6, 2]);
        assert_eq!(kept_offsets(&attempts, false), [3, 4, 5, 0, 6, 1, 2]);
    }
}
