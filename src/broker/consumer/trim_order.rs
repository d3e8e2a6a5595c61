//! Decides which granted deliveries a claim keeps if not all fit into its answer.
//!
//! The rest are released, and the group grants them again first. If a claim always kept the oldest,
//! events that fail again and again would fill every answer, and no new event would be delivered.

use chronon_core::events::Delivery;

/// Returns true if the deliveries have both events that have failed repeatedly and others.
pub(super) fn is_mixed(granted: &[Delivery]) -> bool {
    granted.iter().any(is_repeat) && !granted.iter().all(is_repeat)
}

/// Returns the deliveries in the order in which a claim keeps them: repeats alternate with the others.
/// The caller draws `repeats_lead`, because an answer may have room for only one.
pub(super) fn alternate(granted: Vec<Delivery>, repeats_lead: bool) -> Vec<Delivery> {
    let (leading, following): (Vec<_>, Vec<_>) =
        granted.into_iter().partition(|delivery| is_repeat(delivery) == repeats_lead);
    let mut following = following.into_iter();
    let mut order = Vec::with_capacity(leading.len() + following.len());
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
