//! Derives the brokers' configuration from [`BrokerSetup::tuning`]. The values are small enough for
//! a run of a few hundred short events to reach them.

use std::time::Duration;

use chronon_broker::config::{Buffers, Config, KeyHash, Limits, Timeouts, TopicPolicy};
use chronon_core::types::NodeId;

use super::pages::scheduled_rows;
use crate::config::{BrokerSetup, Setup};
use crate::random::{Draw, Purpose, Randomness};

/// Returns the configuration of the broker on `node`.
pub(crate) fn config(setup: &BrokerSetup, world: &Setup, node: NodeId) -> Config {
    let groups = world.groups.iter().filter(|init| setup.groups.contains(&init.group));
    let mut config = Config::new(node, groups.cloned().collect(), TopicPolicy::default());
    if setup.tuning != 0 {
        let draw = &mut draw(setup, 0);
        config.policy.key_hash = *draw.pick(&[KeyHash::Blake3, KeyHash::Fnv1a]);
        config.policy.numbers_from_zero = draw.coin() && setup.partitions == 0 && setup.splits == 0;
        config.buffers = Buffers::of(*draw.pick(&[16 << 10, 64 << 10, 1 << 20]));
        (config.limits, config.timeouts) = (limits(draw), timeouts(draw));
        // These count once for each partition, and are drawn for three.
        let scale = setup.partitions_max().div_ceil(3) as usize;
        config.limits.members *= scale;
        config.limits.long_polls *= scale;
        if setup.customer {
            // Each post to the dead origin takes 10 s. A single slot would leave the other endpoints
            // too little time to catch up before the run ends.
            config.limits.posts = config.limits.posts.max(4);
        }
    }
    // Dedicated topics have up to two partitions, and ChronosDB's ids allow only one for each events group.
    if setup.placement.as_ref().is_some_and(|placement| placement.dedicated) {
        config.policy.numbers_from_zero &= config.groups_of("events").len() > 1;
    }
    if setup.generator.is_some() {
        // It names partitions only by their own ids.
        config.policy.numbers_from_zero = false;
        // Its topics have up to 18 partitions, each with two endpoints and some consumers.
        config.limits.members += 100;
    }
    if world.nodes.len() == 1 && setup.generator.as_ref().is_some_and(|generator| generator.steady_ns > 0) {
        // Calls wait beyond these limits, which `NothingWaits` does not allow.
        config.limits.long_polls = config.limits.long_polls.max(1000);
        config.buffers = Buffers::of(64 << 20);
    }
    (config.timeouts.access_refresh, config.timeouts.access_age_max) = (ACCESS_REFRESH, ACCESS_AGE_MAX);
    if !setup.kafka.is_empty() {
        // ChronosDB's partition ids allow neither more partitions than groups nor growth.
        config.policy.numbers_from_zero = false;
        // Key compaction runs at this interval, and a tombstone needs several passes.
        config.timeouts.survey /= 3;
        if !setup.access {
            config.timeouts.access_refresh = ACCESS_AGE_MAX / 2;
        }
    }
    config.timeouts.balance = balance(setup).unwrap_or(config.timeouts.balance);
    if setup.page_rows > 0 {
        config.limits.batch_items = config.limits.batch_items.min(scheduled_rows(setup.page_rows as usize));
    }
    // A simulated node takes much shorter commands than a real one.
    let fitting = world.limits.command_bytes_max as usize / 2;
    config.limits.batch_bytes = config.limits.batch_bytes.min(fitting);
    config
}

/// Lowers each limit to 1, 2 or 3 with a chance of a third. Such a broker may refuse most of its work.
pub(crate) fn tighten(limits: &mut Limits, draw: &mut Draw) {
    // No field is left out, so a new limit does not compile until it is listed.
    let Limits {
        calls,
        sessions,
        lookups,
        read_ahead_bytes,
        batch_items,
        batch_bytes,
        settlements,
        members,
        long_polls,
        event_watchers,
        posts,
        stream_window_bytes,
        page_bytes,
    } = limits;
    let counts =
        [calls, sessions, lookups, batch_items, settlements, members, long_polls, event_watchers, posts];
    for limit in counts.into_iter().chain([batch_bytes, stream_window_bytes, page_bytes]) {
        if draw.below(3) == 0 {
            *limit = draw.between(1, 3) as usize;
        }
    }
    if draw.below(3) == 0 {
        *read_ahead_bytes = draw.between(1, 3) as u32;
    }
}

/// Returns the draw for one part of the tuning. It is the same in every branch of a run.
pub(super) fn draw(setup: &BrokerSetup, part: u64) -> Draw {
    Randomness::new(u64::from(setup.tuning), 0).draw(Purpose::Config, part, &[])
}

/// Returns the balancer's interval, unless it is the shipped one.
pub(super) fn balance(setup: &BrokerSetup) -> Option<Duration> {
    (setup.tuning != 0).then(|| Duration::from_millis(draw(setup, 2).between(500, 2000)))
}

/// Returns the webhook's concurrency, and its rate limit or 0.
pub(super) fn hook(setup: &BrokerSetup) -> (u32, u32) {
    let mut draw = draw(setup, 3);
    (*draw.pick(&[1, 2, 8]), *draw.pick(&[0, 0, 8, 20]))
}

/// Returns the rate of the campaign's endpoint, if the run has one.
pub(super) fn campaign_rate(setup: &BrokerSetup) -> Option<u32> {
    (*draw(setup, 79).pick(&[None, Some(5), Some(8)])).filter(|_| setup.webhook && setup.tuning != 0)
}

/// The settings of the Kafka users' topics.
#[derive(Clone, Copy)]
pub(crate) struct LogTuning {
    /// The initial partitions of the input and of the output.
    pub partitions: u32,
    pub retention: Retention,
    /// The time for which tombstones stay.
    pub grace_ms: i64,
    /// True if the workers get each key in order.
    pub is_ordered: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Retention {
    Bytes(u64),
    Millis(i64),
}

pub(super) fn logs(setup: &BrokerSetup) -> LogTuning {
    let mut draw = draw(setup, 57);
    LogTuning {
        partitions: *draw.pick(&[2, 2, 3]),
        retention: *draw.pick(&[Retention::Bytes(2000), Retention::Millis(2500)]),
        grace_ms: *draw.pick(&[0, 700, 2000]),
        is_ordered: draw.below(4) == 0,
    }
}

fn limits(draw: &mut Draw) -> Limits {
    Limits {
        calls: *draw.pick(&[16, 1000]),
        sessions: *draw.pick(&[1, 2, 16]),
        lookups: *draw.pick(&[1, 4]),
        read_ahead_bytes: *draw.pick(&[0, 2 << 10, 64 << 10]),
        batch_items: *draw.pick(&[1, 3, 1024]),
        batch_bytes: *draw.pick(&[256, 4 << 10]),
        settlements: *draw.pick(&[8, 1000]),
        members: *draw.pick(&[40, 1000]),
        long_polls: *draw.pick(&[3, 1000]),
        event_watchers: *draw.pick(&[1, 1000]),
        posts: *draw.pick(&[1, 4, 1024]),
        stream_window_bytes: *draw.pick(&[512, 4 << 10, 256 << 10]),
        page_bytes: *draw.pick(&[1 << 10, 1 << 20]),
    }
}

fn timeouts(draw: &mut Draw) -> Timeouts {
    let mut millis = |low, high| Duration::from_millis(draw.between(low, high));
    Timeouts {
        request: millis(3000, 8000),
        attempt: millis(400, 2000),
        long_poll: millis(500, 3000),
        member_lease: millis(6000, 15_000),
        cut_off: millis(500, 4000),
        stalled_stream: millis(300, 3000),
        reconcile: millis(300, 1000),
        survey: millis(2000, 6000),
        review: millis(3000, 30_000),
        ..Timeouts::default()
    }
}

pub(super) const ACCESS_REFRESH: Duration = Duration::from_millis(300);
/// Shorter than a node takes to find that it is cut off, which would hide a stale copy.
pub(super) const ACCESS_AGE_MAX: Duration = Duration::from_secs(2);
