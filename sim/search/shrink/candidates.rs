//! Generators of smaller runs for the shrinker to try. Each returns its smallest candidate first.

use crate::broker::generator::kinds_of;
use crate::config::{Asks, BrokerSetup, ClientModel, Setup};
use crate::faults::plan::kind::{FaultKind, sort_plan};
use crate::scenario::quiet_run;
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// Returns runs whose fault phase ends at the failure, or right after the last fault starts.
pub(super) fn ends_at(config: &Setup, at: WorldTime) -> Vec<Setup> {
    let mut ended = config.clone();
    ended.plan.retain(|fault| fault.at <= at);
    let after = round_up(at.as_nanos() + 1);
    ended.changes.retain(|change| change.at <= at);
    end_by(&mut ended, after);
    // For a failure in the healing phase: start healing as soon as the last fault has begun.
    let last = last_start(config);
    let mut healed = config.clone();
    end_by(&mut healed, round_up(last + 1));
    healed.operations_min = 0;
    vec![healed, ended]
}

/// Returns the start time of the last fault, in nanoseconds.
fn last_start(config: &Setup) -> u64 {
    config.plan.last().map_or(0, |fault| fault.at.as_nanos())
}

/// Ends the fault phase by `ns`, and moves later changes before that end, as scenario files
/// require.
fn end_by(config: &mut Setup, ns: u64) {
    config.faults_ns = config.faults_ns.min(ns);
    let last = WorldTime::from_nanos(config.faults_ns.saturating_sub(1));
    config.changes.iter_mut().for_each(|change| change.at = change.at.min(last));
    let publishes = config.broker.iter_mut().flat_map(|broker| &mut broker.publishes);
    publishes.for_each(|publish| publish.at = publish.at.min(last));
    let node_changes = config.broker.iter_mut().flat_map(|broker| &mut broker.node_changes);
    node_changes.for_each(|(at, _)| *at = last.min(*at));
    if let Some(placement) = config.broker.as_mut().and_then(|broker| broker.placement.as_mut()) {
        let steps = placement.steps.iter_mut().map(|(at, _)| at);
        steps.chain([&mut placement.at, &mut placement.users_at]).for_each(|at| *at = last.min(*at));
    }
    config.plan.retain(|fault| match fault.what {
        FaultKind::Rerun { after_ns, .. } => fault.at.as_nanos() + after_ns <= config.faults_ns,
        _ => true,
    });
}

/// Returns runs with a single group, and then runs with one group removed.
pub(super) fn fewer_groups(config: &Setup) -> Vec<Setup> {
    let ids: Vec<_> = config.groups.iter().map(|init| init.group).collect();
    let alone = ids.iter().filter_map(|id| {
        let others = ids.iter().filter(|other| *other != id);
        others.into_iter().try_fold(config.clone(), |smaller, other| smaller.without_group(*other))
    });
    let mut tries: Vec<Setup> = alone.collect();
    if ids.len() > 2 {
        tries.extend(ids.iter().filter_map(|id| config.without_group(*id)));
    }
    tries.retain(|smaller| smaller.groups.len() < config.groups.len());
    tries
}

/// Returns runs with a single client, with one client removed, and with one session removed.
pub(super) fn fewer_clients(config: &Setup) -> Vec<Setup> {
    let ids = config.client_ids();
    let mut tries = Vec::new();
    if ids.len() > 1 {
        tries.extend(ids.iter().filter_map(|id| config.asked_by(|asks| asks.client == *id)));
        tries.extend(ids.iter().filter_map(|id| config.without_client(*id)));
    }
    if config.asking.len() > ids.len() {
        let one_less = |left_out: &Asks| config.asked_by(|asks| asks != left_out);
        tries.extend(config.asking.iter().filter_map(one_less));
    }
    tries
}

/// Returns runs with one node removed.
pub(super) fn fewer_nodes(config: &Setup) -> Vec<Setup> {
    if config.nodes.len() < 2 {
        return Vec::new();
    }
    config.nodes.iter().filter_map(|node| config.without_node(*node)).collect()
}

/// Returns runs with a prefix of the membership changes, and then runs with one change removed.
pub(super) fn fewer_changes(config: &Setup) -> Vec<Setup> {
    let with = |keeps: &dyn Fn(usize) -> bool| {
        let mut smaller = config.clone();
        let mut place = 0..;
        smaller.changes.retain(|_| place.next().is_some_and(keeps));
        smaller
    };
    let shorter = (0..config.changes.len()).map(|length| with(&|place| place < length));
    let one_less = (0..config.changes.len()).map(|left_out| with(&|place| place != left_out));
    shorter.chain(one_less).collect()
}

/// Returns runs in which the generator leaves out a family of calls, and then runs without one call.
pub(super) fn fewer_calls(config: &Setup) -> Vec<Setup> {
    let Some(setup) = config.broker.as_ref().and_then(|broker| broker.generator.as_ref()) else {
        return Vec::new();
    };
    let mut kinds = kinds_of(setup);
    kinds.retain(|kind| setup.without.iter().all(|name| name != kind.name));
    let families = kinds.chunk_by(|kind, next| kind.family == next.family).filter(|family| family.len() > 1);
    let mut tries = Vec::new();
    for left_out in families.chain(kinds.chunks(1)) {
        let mut smaller = config.clone();
        let generators = smaller.broker.iter_mut().flat_map(|broker| &mut broker.generator);
        generators.for_each(|setup| setup.without.extend(left_out.iter().map(|kind| kind.name.to_owned())));
        tries.push(smaller);
    }
    tries
}

/// A function that resets one setting of a run to its default.
type Reset = fn(&Setup) -> Setup;

/// Returns the simplifications that change `config`. Each resets a setting or rounds its numbers.
pub(super) fn resets(config: &Setup) -> Vec<Reset> {
    let all: &[Reset] = &[
        |config| with(config, |own, _| own.broker = None),
        |config| {
            with_brokers(config, |brokers| brokers.placement.iter_mut().for_each(|plan| _ = plan.steps.pop()))
        },
        |config| {
            with_brokers(config, |brokers| {
                brokers.placement.iter_mut().for_each(|plan| plan.dedicated = false)
            })
        },
        // One node change stays, because without any every node would have to be a founder.
        |config| {
            with_brokers(config, |brokers| {
                if brokers.node_changes.len() > 1 {
                    brokers.node_changes.pop();
                }
            })
        },
        |config| {
            with_brokers(config, |brokers| {
                if brokers.node_changes.len() > 1 {
                    brokers.node_changes.remove(0);
                }
            })
        },
        |config| with_brokers(config, |brokers| _ = brokers.calm.pop()),
        |config| with_brokers(config, |brokers| brokers.calm = Vec::from_iter(brokers.calm.pop())),
        |config| with_brokers(config, |brokers| brokers.generator = None),
        |config| {
            with_brokers(config, |brokers| brokers.generator.iter_mut().for_each(|plan| plan.favours.clear()))
        },
        |config| {
            with_brokers(config, |brokers| brokers.generator.iter_mut().for_each(|plan| plan.habits = false))
        },
        |config| with_brokers(config, |brokers| brokers.edge_events = 0),
        |config| with_brokers(config, |brokers| brokers.tight_limits = false),
        |config| with_brokers(config, |brokers| brokers.history = false),
        |config| with_brokers(config, |brokers| brokers.page_rows = 0),
        |config| with_brokers(config, |brokers| brokers.interrupt_every_ns = 0),
        |config| with_brokers(config, |brokers| brokers.slow_replies_ppm = 0),
        |config| with_brokers(config, |own| own.splits = 0),
        |config| with_brokers(config, |own| own.tuning = 0),
        |config| with_brokers(config, |own| own.publish_every_ns = 0),
        |config| with_brokers(config, |own| own.schedules.clear()),
        |config| with_brokers(config, |own| own.slow = 0),
        |config| with_brokers(config, |own| own.stuck = 0),
        |config| with_brokers(config, |own| own.vanishing = 0),
        |config| with_brokers(config, |own| own.workers = 0),
        |config| with_brokers(config, |own| own.filter = false),
        |config| with_brokers(config, |own| own.forward = false),
        |config| with_brokers(config, |own| own.webhook = false),
        |config| with_brokers(config, |own| own.webhook_fail_ppm = 0),
        |config| with_brokers(config, |own| own.operator_every_ns = 0),
        |config| with_brokers(config, |own| own.restore = false),
        |config| with_brokers(config, |own| own.edits = false),
        |config| with_brokers(config, |own| own.drain_every_ns = 0),
        |config| with_brokers(config, |own| own.outage_every_ns = 0),
        |config| with_brokers(config, |own| own.remove_node = false),
        |config| with_brokers(config, |own| own.access = false),
        |config| with_brokers(config, |own| own.customer = false),
        |config| with_brokers(config, |own| own.kafka_late_ppm = 0),
        |config| with_brokers(config, |own| _ = own.kafka.pop()),
        |config| with_brokers(config, |own| own.partitions = 0),
        |config| with(config, |own, _| own.forks.clear()),
        |config| with(config, |own, _| own.snapshot_threshold = None),
        |config| with(config, |own, _| own.close_on_kill = false),
        |config| with(config, |own, _| own.reset_every_ns = 0),
        |config| with(config, |own, usual| own.net = usual.net),
        |config| with(config, |own, _| own.net.loss_ppm = 0),
        |config| with(config, |own, _| own.net.duplicate_ppm = 0),
        |config| with(config, |own, usual| own.net.delay_ns = usual.net.delay_ns),
        |config| with(config, |own, _| own.distances.clear()),
        |config| with(config, |own, usual| own.sinks = usual.sinks),
        |config| with(config, |own, usual| own.operator = usual.operator),
        |config| with(config, |own, usual| own.events = usual.events),
        |config| with(config, |own, usual| own.topics = usual.topics),
        |config| with(config, |own, usual| own.habits = usual.habits),
        |config| with(config, |own, _| own.habits.restart_ppm = 0),
        |config| with(config, |own, _| own.habits.stray_ppm = 0),
        |config| with(config, |own, _| own.habits.unusual_ppm = 0),
        |config| {
            with(config, |own, usual| {
                own.sinks.fail_ppm = usual.sinks.fail_ppm;
                own.sinks.down_ppm = usual.sinks.down_ppm;
            })
        },
        |config| with(config, |own, usual| own.clocks = usual.clocks),
        |config| with(config, |own, usual| own.disk = usual.disk),
        |config| with(config, |own, _| own.disk_writes_max = None),
        |config| with(config, |own, _| own.flush_gap_ns = 0),
        |config| with(config, |own, _| own.hot_rows = None),
        |config| with(config, |own, _| own.mixes /= 2),
        |config| with(config, |own, _| own.drills /= 2),
        |config| with(config, |own, usual| (own.engine, own.limits) = (usual.engine, usual.limits)),
        |config| with(config, |own, usual| own.timeouts = usual.timeouts),
        |config| with(config, reset_clients),
        |config| with(config, |own, usual| own.clients.repeat_ppm = usual.clients.repeat_ppm),
        |config| with(config, |own, usual| own.clients.give_up_ns = usual.clients.give_up_ns),
        |config| with(config, |own, usual| own.bytes_on_the_wire = usual.bytes_on_the_wire),
        |config| with(config, |own, usual| own.operations_min = usual.operations_min),
        |config| with(config, reset_groups),
        |config| with(config, |own, _| round_all([&mut own.disk.write_ns, &mut own.disk.read_ns])),
        |config| with(config, |own, _| round_all([&mut own.disk.barrier_ns, &mut own.disk.allocate_ns])),
        |config| with(config, |own, _| round_all([&mut own.net.delay_ns, &mut own.clocks.offset_ns])),
        |config| with(config, |own, _| round_all([&mut own.clients.think_ns, &mut own.clients.resend_ns])),
    ];
    all.iter().copied().filter(|usual| usual(config) != *config).collect()
}

fn with(config: &Setup, change: fn(&mut Setup, &Setup)) -> Setup {
    let mut changed = config.clone();
    change(&mut changed, &quiet_run(&config.nodes, &[]));
    changed
}

fn with_brokers(config: &Setup, change: fn(&mut BrokerSetup)) -> Setup {
    let mut changed = config.clone();
    changed.broker.iter_mut().for_each(change);
    changed
}

/// Rounds spans to two significant digits, for readability.
fn round_all<const N: usize>(spans: [&mut u64; N]) {
    spans.into_iter().for_each(|ns| *ns = round_up(*ns));
}

/// Keeps `requests_max`: [`fewer_requests`] lowers it, and a reset would undo that in every round.
fn reset_clients(own: &mut Setup, usual: &Setup) {
    own.clients = ClientModel { requests_max: own.clients.requests_max, ..usual.clients };
}

fn reset_groups(own: &mut Setup, usual: &Setup) {
    for init in &mut own.groups {
        init.voters.clone_from(&own.nodes);
        init.sessions_max = usual.groups[0].sessions_max;
        init.cluster = usual.groups[0].cluster;
    }
}

/// Returns runs with a lower limit of requests per session.
pub(super) fn fewer_requests(config: &Setup) -> Vec<Setup> {
    let bounds = [1, 2, 3, 5, 10, 20, 50, 100, 200, 500, 1000];
    let fewer = bounds.into_iter().filter(|bound| *bound < config.clients.requests_max);
    fewer
        .map(|bound| {
            let mut changed = config.clone();
            changed.clients.requests_max = bound;
            changed.operations_min = 0;
            changed
        })
        .collect()
}

/// Returns runs with a shorter gap before one timed fault. All later faults move with it.
pub(super) fn earlier(config: &Setup) -> Vec<Setup> {
    let mut tries = Vec::new();
    for (place, fault) in config.timed_faults() {
        let before = previous_start(config, place);
        let gap = fault.at.as_nanos() - before.unwrap_or(0);
        for keep in [gap / 10, gap / 2] {
            let keep = round_up(keep.max(if before.is_none() { SECOND } else { 0 }));
            if keep < gap && gap - keep >= 10 * MILLISECOND {
                tries.push(sooner(config, place, gap - keep));
            }
        }
    }
    tries
}

/// Returns the start time of the last timed fault before index `place`, in nanoseconds.
pub(super) fn previous_start(config: &Setup, place: usize) -> Option<u64> {
    config.plan[..place].iter().rfind(|fault| !fault.what.is_staged()).map(|fault| fault.at.as_nanos())
}

/// Moves the faults from index `place` on, and the end of the fault phase, earlier by `by`.
fn sooner(config: &Setup, place: usize, by: u64) -> Setup {
    let mut changed = config.clone();
    for fault in &mut changed.plan[place..] {
        fault.at = WorldTime::from_nanos(fault.at.as_nanos() - by);
    }
    sort_plan(&mut changed.plan);
    let last = last_start(&changed);
    end_by(&mut changed, config.faults_ns.saturating_sub(by).max(last + 1));
    changed
}

/// Rounds up to two significant digits.
pub(super) fn round_up(ns: u64) -> u64 {
    let unit = 10_u64.pow(ns.max(1).ilog10().saturating_sub(1));
    ns.div_ceil(unit) * unit
}
