//! The tables of a scenario that describe the clients, sinks and operators of the built-in applications.

use chronon_testbed::dialect::{Table, flag, number, share};

use super::forms::{count, large_count, span, timer};
use crate::config::{EventsModel, Habits, OperatorModel, TopicModel};
use crate::env::sink::SinkModel;

pub(super) fn sinks(table: &mut Table<'_>, sinks: &mut SinkModel) {
    table.key("delay", span(), &mut sinks.delay_ns, "typical latency from a node to a sink, and back");
    for (name, ppm, meaning) in [
        ("fail", &mut sinks.fail_ppm, "fraction of side-effect attempts that fail without effect"),
        ("silent", &mut sinks.silent_ppm, "fraction of attempts whose reply is lost, with or without effect"),
        ("lie", &mut sinks.lie_ppm, "fraction of attempts that take effect but report a failure"),
        ("down", &mut sinks.down_ppm, "fraction of time for which a sink is down"),
        ("refuse", &mut sinks.refuse_ppm, "fraction of time for which a sink refuses; one sink always does"),
    ] {
        table.key(name, share(), ppm, meaning);
    }
}

pub(super) fn operator(table: &mut Table<'_>, operator: &mut OperatorModel) {
    let meaning = "interval between inspections of dead-lettered side effects";
    table.key("every", timer().or(0), &mut operator.every_ns, meaning).usually("never");
    table.key("redrive", share(), &mut operator.redrive_ppm, "fraction of those that the operator retries");
    table.key(
        "discard",
        share(),
        &mut operator.discard_ppm,
        "fraction of the others that the operator discards",
    );
}

pub(super) fn events(table: &mut Table<'_>, events: &mut EventsModel) {
    for (name, ppm, meaning) in [
        ("publish", &mut events.publish_ppm, "fraction of client requests that publish events"),
        ("again", &mut events.again_ppm, "fraction of events that reuse an earlier message id"),
        ("poison", &mut events.poison_ppm, "fraction of events that no consumer can process"),
        ("expires", &mut events.expires_ppm, "fraction of events that expire some time after they are due"),
        ("change", &mut events.change_ppm, "fraction of requests that cancel or reschedule an event"),
        ("past", &mut events.past_ppm, "fraction of events' new due times that are in the past"),
        (
            "leave",
            &mut events.leave_ppm,
            "fraction of requests in which a consumer leaves its consumer group",
        ),
        (
            "administer",
            &mut events.administer_ppm,
            "fraction of requests that change or delete a consumer group",
        ),
        (
            "forward",
            &mut events.forward_ppm,
            "fraction of clients that forward their deliveries to another topic",
        ),
    ] {
        table.key(name, share(), ppm, meaning);
    }
    // A client builds the events of a publish all at once.
    table.key("batch", number(1..=65_536), &mut events.batch, "maximum events per publish request");
    table.key("delay", span(), &mut events.delay_ns, "maximum time from publishing an event until it is due");
    table.key(
        "attach_after",
        large_count(),
        &mut events.attach_after,
        "requests before a client joins a group",
    );
    table.key(
        "credits_after",
        large_count(),
        &mut events.credits_after,
        "requests before it accepts deliveries",
    );
    table.key(
        "together",
        span(),
        &mut events.together_ns,
        "rounds due times up to a multiple of this, unless 0s",
    );
    table.key(
        "ack_timeout",
        span(),
        &mut events.ack_timeout_ns,
        "a delivery fails unless acknowledged in this time",
    );
}

pub(super) fn topics(table: &mut Table<'_>, topics: &mut TopicModel) {
    // A publish of such a payload must fit the smallest command.
    table.key(
        "payload_bytes",
        number(8..=600),
        &mut topics.payload_bytes_max,
        "maximum size of a payload, 8 to 600",
    );
    table.key("pending_max", large_count(), &mut topics.pending_max, "maximum scheduled events");
    table.key(
        "dedup_window",
        span(),
        &mut topics.dedup_window_ns,
        "time for which a message id is remembered",
    );
    table.key(
        "dedup_ids_max",
        large_count(),
        &mut topics.dedup_ids_max,
        "maximum message ids that are remembered",
    );
    table.key(
        "strict",
        flag(),
        &mut topics.strict,
        "refuses events at `dedup_ids_max`, instead of evicting ids",
    );
    table.key("kept_max", large_count(), &mut topics.kept_max, "maximum finished events that are retained");
    table.key("dead_max", count(u32::MAX), &mut topics.dead_max, "maximum dead letters per consumer group");
    table.key(
        "retain_age",
        span(),
        &mut topics.retain_age_ns,
        "retention age of the second of the two topics",
    );
    table.key("retain_bytes", large_count(), &mut topics.retain_bytes, "retention size of the second topic");
    let meaning = "the second topic's retention also removes unacknowledged events";
    table.key("expire_unsettled", flag(), &mut topics.expires_unsettled, meaning);
    let meaning = "delivery attempts before an event is dead-lettered; 0 is unlimited";
    table.key("attempts_max", count(u32::MAX), &mut topics.attempts_max, meaning);
    table.key(
        "backoff",
        span(),
        &mut topics.backoff_ns,
        "wait after a failed delivery, which doubles each time",
    );
    table.key("backoff_max", span(), &mut topics.backoff_max_ns, "longest wait after a failed delivery");
    // One reply lists that many deliveries.
    table.key("credits", number(1..=1000), &mut topics.credits, "open deliveries per consumer, 1 to 1000");
}

pub(super) fn habits(table: &mut Table<'_>, habits: &mut Habits) {
    for (name, ppm, meaning) in [
        (
            "restart",
            &mut habits.restart_ppm,
            "fraction of requests before which a client abandons its session",
        ),
        ("stray", &mut habits.stray_ppm, "fraction of requests that come with an invalid one"),
        (
            "roam",
            &mut habits.roam_ppm,
            "fraction of leases whose worker follows the primary and renews repeatedly",
        ),
        (
            "long_reply",
            &mut habits.long_reply_ppm,
            "fraction of a sink's replies that are too long for the log",
        ),
        ("unusual", &mut habits.unusual_ppm, "fraction of requests with a rare option or a value at a limit"),
    ] {
        table.key(name, share(), ppm, meaning);
    }
    let meaning = "client ids share their high or low half, as in the Rust client's pools";
    table.key("pooled_ids", flag(), &mut habits.pooled_ids, meaning);
}
