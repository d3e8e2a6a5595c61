//! The names of the topics, consumer groups and endpoints that simulated users create.

use crate::config::BrokerSetup;

/// The topic of all publishers.
pub(super) const ORDERS: &str = "orders";
/// The topic to which [`ORDERS`] is forwarded.
pub(super) const MIRROR: &str = "mirror";
/// The topic of the recurring schedules.
pub(super) const TICKS: &str = "ticks";
/// The topic that is backed up and restored. Its events are never due.
pub(super) const VAULT: &str = "vault";
/// The topic that the operator creates and deletes at random.
pub(super) const SCRATCH: &str = "scratch";

/// The consumer group of fast, stuck and vanishing subscribers.
pub(super) const SHARED: &str = "shared";
pub(super) const SLOW: &str = "slow";
pub(super) const WORKERS: &str = "workers";
/// The consumer group that takes only events with the meta pair [`RED`].
pub(super) const FILTERED: &str = "filtered";
pub(super) const RED: (&str, &str) = ("color", "red");

/// The webhook endpoint.
pub(super) const HOOK: &str = "hook";
/// The forwarding endpoint.
pub(super) const COPY: &str = "copy";

/// Returns the topic and name of each consumer group that has a working consumer.
pub(super) fn served_groups(
    setup: &BrokerSetup,
) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
    let all = [
        (setup.fast > 0, ORDERS, SHARED),
        (setup.slow > 0, ORDERS, SLOW),
        (setup.workers > 0, ORDERS, WORKERS),
        (setup.filter, ORDERS, FILTERED),
        (setup.forward, MIRROR, SHARED),
        (!setup.schedules.is_empty(), TICKS, SHARED),
    ];
    all.into_iter().filter(|(exists, ..)| *exists).map(|(_, topic, group)| (topic, group))
}

/// Returns the name of the schedule with this index.
pub(super) fn schedule(index: usize) -> String {
    format!("cron-{index}")
}
