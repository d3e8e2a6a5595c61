//! The names of the topics, consumer groups and endpoints that simulated users create.

use chronon_core::types::{Hash, NodeId};

use crate::config::{BrokerSetup, PlacementSetup};
use crate::env::clock::SimClock;
use crate::time::{MILLISECOND, WorldTime};

/// The topic of all publishers.
pub(super) const ORDERS: &str = "orders";
/// The topic to which [`ORDERS`] is forwarded.
pub(super) const MIRROR: &str = "mirror";
/// The topic of the recurring schedules.
pub(super) const TICKS: &str = "ticks";
/// The ordering keys of its schedules and of its single events. With the first, a schedule's name is its key.
pub(super) const TICK_KEYS: [&str; 5] = ["", "a", "b", "c", "cron-0"];
/// The topic that is read, backed up and restored. Nobody finishes its events.
pub(super) const VAULT: &str = "vault";
/// The topic that the operator creates and deletes at random.
pub(super) const SCRATCH: &str = "scratch";
/// The topic without events whose endpoint the operator changes at random.
pub(super) const QUIET: &str = "quiet";
/// The topics and consumer groups on which tenants may have rights.
pub(super) const TENANT_TOPICS: [&str; 2] = ["tenant-a", "tenant-b"];
pub(super) const TENANT_GROUPS: [&str; 2] = ["first", "second"];

/// The consumer group of fast, stuck and vanishing subscribers.
pub(super) const SHARED: &str = "shared";
pub(super) const SLOW: &str = "slow";
pub(super) const WORKERS: &str = "workers";
/// The consumer group that takes only events with the meta pair [`RED`].
pub(super) const FILTERED: &str = "filtered";
pub(super) const RED: (&str, &str) = ("color", "red");

/// The webhook endpoint, and its URL.
pub(super) const HOOK: &str = "hook";
pub(super) const RECEIVER: &str = "http://receiver.invalid/";
/// The topic whose events wait for a rate, and its receiver, which never fails.
pub(super) const CAMPAIGN: &str = "campaign";
pub(super) const CAMPAIGN_URL: &str = "http://campaign.invalid/";
/// The forwarding endpoint.
pub(super) const COPY: &str = "copy";
/// The consumer group of the webhook endpoint.
pub(super) const HOOK_GROUP: &str = "endpoint:hook";
/// The topics of the writers who saturate the cluster, and of the events at the limits.
pub(super) const LOAD: &str = "load";
pub(super) const EDGES: &str = "edges";

/// The customer's origins: one that answers, one that never does, and that of an ordinary endpoint.
pub(super) const LIVE_ORIGIN: &str = "http://customer-live.invalid:8";
pub(super) const DEAD_ORIGIN: &str = "http://customer-dead.invalid:8";
pub(super) const FIXED_URL: &str = "http://customer-fixed.invalid:8/in";
/// The topics of the first two.
pub(super) const LIVE_TOPIC: &str = "webhook.http.customer-live.invalid.8";
const DEAD_TOPIC: &str = "webhook.http.customer-dead.invalid.8";
/// The customer's topic with an ordinary endpoint, which its pattern does not match.
pub(super) const FIXED_TOPIC: &str = "feeder";
/// The pattern, the topics that it matches, and the consumer group of its subscription.
pub(super) const FEED_PATTERN: &str = "feed.*";
pub(super) const FEEDS: [&str; 2] = ["feed.early", "feed.late"];
pub(super) const FEED_GROUP: &str = "feeds";

/// The logs that keep everything. Transformers and workers read the first and write the second.
pub(super) const INPUT: &str = "kafka.input";
pub(super) const OUTPUT: &str = "kafka.output";
/// The compacted log and the log with retention. Each has one partition.
pub(super) const TABLE: &str = "kafka.table";
pub(super) const WINDOW: &str = "kafka.window";
/// The sizes of the records of [`WINDOW`].
pub(super) const WINDOW_RECORD_BYTES: std::ops::Range<u64> = 200..280;
/// The Kafka groups.
pub(super) const MEMBERS: &str = "members";
pub(super) const TRANSFORMERS: &str = "transformers";

/// The start of the names of the generator's topics, identities and transactions.
pub(super) const MIX_PREFIX: &str = "mix-";
pub(super) const MIX_TOPICS: [&str; 3] = ["mix-a", "mix-b", "mix-c"];
/// The receiver of the generator's endpoints, and the origin of its scheduled webhooks.
pub(super) const MIX_RECEIVER: &str = "http://mix-receiver.invalid:8";
pub(super) const MIX_ORIGIN: &str = "http://mix-hooks.invalid:8";
/// The topic of [`MIX_ORIGIN`].
pub(super) const MIX_HOOK_TOPIC: &str = "webhook.http.mix-hooks.invalid.8";
/// The tenant of webhooks, its topic, and the hosts that only it posts to.
pub(super) const MIX_TENANT: &str = "mix";
pub(super) const MIX_TENANT_TOPIC: &str = "webhook.tenant.mix";
pub(super) const MIX_TENANT_ORIGINS: [&str; 2] =
    ["http://mix-shop-a.invalid:8", "http://mix-shop-b.invalid:8"];
pub(super) const MIX_HOOK_TOPICS: [&str; 2] = [MIX_HOOK_TOPIC, MIX_TENANT_TOPIC];
/// The users' custom header, and the keys of their meta.
pub(super) const MIX_HEADER: &str = "X-Mix";
pub(super) const MIX_META_KEYS: [&str; 2] = ["color", "content-type"];
/// A page token and a setting of a log that a broker must refuse.
pub(super) const BAD_PAGE: &str = "no token";
pub(super) const BAD_SETTING: &str = "no.such.setting";
pub(super) const BAD_METHOD: &str = "TRACE";

/// The starts of the topics and of the URLs of the calm phase.
pub(super) const CALM_PREFIX: &str = "calm-";
pub(super) const CALM_URLS: &str = "http://calm-";

/// The start of every run, in milliseconds since the Unix epoch.
pub(super) const START_MS: i64 = 1_767_225_600_000;
/// A due time in 2030, which no run reaches.
pub(super) const NEVER_MS: i64 = 1_900_000_000_000;
pub(super) const HOUR_MS: i64 = 3_600_000;

/// Returns the true time in milliseconds since the Unix epoch.
pub(crate) fn wall_ms(now: WorldTime) -> i64 {
    (SimClock::new(0, 0, 0).now(now).wall.as_nanos() / MILLISECOND) as i64
}

/// Returns false for the topics whose users have oracles of their own. The model only reads those.
pub(super) fn is_modelled(topic: &str) -> bool {
    ![INPUT, OUTPUT, TABLE, WINDOW, LOAD, EDGES].contains(&topic)
}

/// Returns false for the topics that have a user of their own, which the operator leaves alone.
pub(super) fn is_operated(topic: &str) -> bool {
    topic != VAULT && !is_generated(topic)
}

/// Returns true for the topics that the generator changes.
pub(super) fn is_generated(topic: &str) -> bool {
    topic.starts_with(MIX_PREFIX) || MIX_HOOK_TOPICS.contains(&topic)
}

/// Returns the origin of a URL if it is one of the tenant's.
pub(super) fn tenant_origin(url: &str) -> Option<&'static str> {
    MIX_TENANT_ORIGINS.into_iter().find(|origin| url.starts_with(origin))
}

/// Returns the topic of a scheduled webhook.
pub(super) fn hook_topic(url: &str) -> &'static str {
    match url {
        _ if url.starts_with(LIVE_ORIGIN) => LIVE_TOPIC,
        _ if url.starts_with(DEAD_ORIGIN) => DEAD_TOPIC,
        _ if tenant_origin(url).is_some() => MIX_TENANT_TOPIC,
        _ => MIX_HOOK_TOPIC,
    }
}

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

/// Returns the peer address that operators give for a node.
pub(super) fn address(node: NodeId) -> String {
    format!("node-{node}:1")
}

/// Returns the address of a node that has moved.
pub(super) fn later_address(node: NodeId) -> String {
    format!("node-{node}:2")
}

/// Returns the zone that the operator of placement gives a node.
pub(super) fn zone(setup: &PlacementSetup, node: NodeId) -> String {
    format!("zone-{}", setup.zone_of(node))
}

/// Returns the hash of the administrator's token.
pub(super) fn admin_token() -> Hash {
    Hash::from_bytes([0xad; 32])
}

/// Returns the name of the tenant with this number.
pub(super) fn tenant(number: u64) -> String {
    format!("tenant-{number}")
}

/// Returns the hash of a tenant's token.
pub(super) fn tenant_token(number: u64) -> Hash {
    Hash::of(&number.to_le_bytes())
}

/// Describes a due time in the time of the run.
pub(super) fn due_text(due_ms: i64) -> String {
    match due_ms {
        NEVER_MS.. => "due long after the run".to_owned(),
        ..START_MS => "due at once".to_owned(),
        _ => format!("due at {:.3} s", (due_ms - START_MS) as f64 / 1000.0),
    }
}

/// Rules in UTC that do not fire within a run, each with its next three instants by the calendar.
pub(super) const DISTANT_RULES: [(&str, [&str; 3]); 7] = [
    ("30 2 L FEB,APR *", ["2026-02-28T02:30Z", "2026-04-30T02:30Z", "2027-02-28T02:30Z"]),
    ("0 9 * MAR MON#2", ["2026-03-09T09:00Z", "2027-03-08T09:00Z", "2028-03-13T09:00Z"]),
    ("0 9 15W 2-4 *", ["2026-02-16T09:00Z", "2026-03-16T09:00Z", "2026-04-15T09:00Z"]),
    ("0 0 10 2 FRI", ["2026-02-06T00:00Z", "2026-02-10T00:00Z", "2026-02-13T00:00Z"]),
    ("cron(30 2 ? 3 6L *)", ["2026-03-27T02:30Z", "2027-03-26T02:30Z", "2028-03-31T02:30Z"]),
    ("0 30 2 ? JUN SAT-MON 2027", ["2027-06-05T02:30Z", "2027-06-06T02:30Z", "2027-06-07T02:30Z"]),
    ("0 22-2/2 1 7 *", ["2026-07-01T00:00Z", "2026-07-01T02:00Z", "2026-07-01T22:00Z"]),
];
/// Rules that cannot be read, or never fire.
pub(super) const BAD_RULES: [&str; 5] = ["60 * * * *", "0 0 0 * *", "*/0 * * * *", "* * *", "0 0 30 2 *"];
