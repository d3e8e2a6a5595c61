//! Draws the configuration of a seed.
//!
//! Some ranges of seeds always have one feature:
//!
//! | All seeds from | Have |
//! |---|---|
//! | `0xcafca00000000000` | Kafka users, with transactions and compaction |
//! | `0x91ac000000000000` | Placement, on nodes that are added, drained and destroyed |
//! | `0xb160000000000000` | Placement that grows to 30 nodes, and a topic of 1,000 partitions |
//! | `0xadd0000000000000` | An operator who adds, replaces and removes nodes through the brokers |

use std::num::NonZeroU32;

use chronon_core::collections::sorted::Order as _;
use chronon_core::engine::EngineConfig;
use chronon_core::node::{Limits, Timeouts, flush_bytes_least};
use chronon_core::types::{Archiving, ClusterId, GroupId, GroupInit, Nanos, NodeId};

use super::staged::draw_staged;
use super::{
    Asks, BEYOND_BUDGET, Build, ClientModel, ClockModel, EventsModel, GROUPS_MAX, Habits, LONG_COMMAND_BYTES,
    NODES_MAX, OPERATIONS_MIN, OperatorModel, RARE_KIND_EVERY, Setup, TopicModel,
};
use crate::env::disk::DiskModel;
use crate::env::net::NetModel;
use crate::env::sink::SinkModel;
use crate::faults::changes::{draw_changes, draw_replacement, draw_survival};
use crate::faults::plan::draw::draw_excess;
use crate::faults::plan::kind::{Fault, FaultKind, sort_plan};
use crate::faults::plan::{Damage, PlanShape};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MICROSECOND, MILLISECOND, SECOND, WorldTime};

impl Setup {
    /// Draws the run of `seed`, for a workload that runs on groups of `kinds`.
    ///
    /// # Panics
    /// If `kinds` is empty.
    #[cfg(test)]
    pub(crate) fn of_seed(seed: u64, kinds: &[&str]) -> Self {
        let mut setup = Self::drawn(Self::base_of_seed(seed, kinds));
        setup.draw_consensus(None);
        setup
    }

    /// Completes the base of a seed by drawing the other fields, except brokers and protocols.
    pub(crate) fn drawn(mut setup: Self) -> Self {
        let randomness = Randomness::new(setup.seed, 0);
        let draw = |key| randomness.draw(Purpose::Config, 0, &[key]);
        setup.plan.extend(draw_staged(&randomness, &setup));
        sort_plan(&mut setup.plan);
        setup.habits = Habits::draw(&mut draw(HABITS));
        let mut connections = draw(CONNECTIONS);
        setup.close_on_kill = connections.coin();
        setup.reset_every_ns = *connections.pick(&[0, 0, SECOND, 5 * SECOND]);
        setup.draw_hot_rows(false);
        let mut pacing = draw(PACING);
        if pacing.below(8) == 0 {
            setup.disk_writes_max = NonZeroU32::new(*pacing.pick(&[250, 500, 2_000]));
            // The clients of a seed are too slow for a node to detect the limit, so most get a gap.
            setup.flush_gap_ns = *pacing.pick(&[0, 500, 2_000, 2_000]) * MICROSECOND;
        }
        if setup.has_kind("events") {
            setup.topics = TopicModel::draw(&mut draw(TOPICS));
            let mut draw = draw(FURTHER_EVENTS);
            setup.events.together_ns = *draw.pick(&[0, 0, 0, 2 * SECOND]);
            setup.events.credits_after = *draw.pick(&[0, 0, 0, 20]);
            if draw.coin() {
                // Lower shares may select none of a few clients.
                setup.events.forward_ppm = 700_000;
            }
        }
        setup
    }

    /// Changes one group to `kind`, in one of [`RARE_KIND_EVERY`] seeds.
    pub(crate) fn draw_rare_kind(&mut self, kind: &str) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[RARE_KIND]);
        if draw.below(RARE_KIND_EVERY) == 0 {
            let group = draw.below(self.groups.len() as u64) as usize;
            let before = std::mem::replace(&mut self.groups[group].kind, kind.to_owned());
            self.forget_unused(&before);
        }
    }

    /// Draws the cluster, clients, environment and timed faults of `seed`, with groups of `kinds`.
    ///
    /// # Panics
    /// If `kinds` is empty.
    pub(crate) fn base_of_seed(seed: u64, kinds: &[&str]) -> Self {
        let randomness = Randomness::new(seed, 0);
        let mut draw = randomness.draw(Purpose::Config, 0, &[]);
        let nodes = *draw.pick(&[1, 2, 3, 3, 3, 3, 4, 5, 5, 6, 7]);
        let group_count = if draw.below(10) < 4 { 1 } else { draw.between(2, u64::from(GROUPS_MAX)) as u32 };
        let cluster = ClusterId::new(u128::from(draw.word()));
        let mut groups: Vec<GroupInit> =
            (1..=group_count).map(|group| draw_group(&mut draw, cluster, group, nodes, kinds)).collect();
        let faults_ns = draw.between(60 * SECOND, 75 * SECOND);
        let (count, clients) = draw_clients(&mut draw, group_count, faults_ns);
        let mut engine = draw_engine(&mut draw);
        let mut limits = draw_limits(&mut draw);
        if randomness.draw(Purpose::Config, 0, &[LENGTH]).below(4) == 0 {
            limits.command_bytes_max = LONG_COMMAND_BYTES;
            limits.batch_bytes_max = 16 << 10;
        }
        draw_snapshots(&mut engine, &mut randomness.draw(Purpose::Config, 0, &[SNAPSHOTS]));
        draw_large_segment_mode(&mut engine, &mut randomness.draw(Purpose::Config, 0, &[LARGE_SEGMENTS]));
        // Some journals use the smallest legal flush size, so that one step's records need several
        // flushes.
        if randomness.draw(Purpose::Config, 0, &[FLUSH]).below(4) == 0 {
            engine.flush_bytes_max = flush_bytes_least(&limits) as u32;
        }
        let mut scrub = randomness.draw(Purpose::Config, 0, &[SCRUB]);
        engine.scrub_every = Nanos::from_millis(scrub.between(500, 15_000));
        engine.scrub_bytes_per_second = *scrub.pick(&[64 << 10, 512 << 10, 4 << 20]);
        // Some runs change membership, with one extra node that can join.
        let mut members = randomness.draw(Purpose::Config, 0, &[MEMBERS]);
        // Some two-node runs lose one node permanently, and force a reconfiguration to the
        // survivor.
        let mut survival = randomness.draw(Purpose::Config, 0, &[SURVIVAL]);
        let is_excessive = BEYOND_BUDGET.contains(&seed);
        let loses_one = nodes == 2 && survival.coin() && !is_excessive;
        // Some larger runs lose a disk permanently, and replace its node with a new one.
        let mut replacement = randomness.draw(Purpose::Config, 0, &[REPLACEMENT]);
        let replaces_one = (3..NODES_MAX).contains(&nodes) && replacement.below(6) == 0 && !is_excessive;
        let changes_members = members.below(5) == 0 && !is_excessive || loses_one || replaces_one;
        let all = if changes_members { (nodes + 1).min(NODES_MAX) } else { nodes };
        let node_ids: Vec<NodeId> = (1..=u64::from(all)).map(NodeId::new).collect();
        // Some further runs only transfer leadership.
        let hands_over = changes_members || members.below(4) == 0;
        let mut changes = Vec::new();
        for init in groups.iter().filter(|_| hands_over && !loses_one && !replaces_one && members.coin()) {
            let mut draw = randomness.draw(Purpose::Config, u64::from(init.group.get()), &[MEMBERS]);
            changes.extend(draw_changes(&mut draw, init, &node_ids, (changes_members, faults_ns)));
        }
        let mut loss = Vec::new();
        let mut beyond_budget =
            is_excessive || !changes_members && randomness.draw(Purpose::Config, 0, &[BUDGET]).below(16) == 0;
        if beyond_budget {
            loss.extend(draw_excess(&randomness, PlanShape { nodes, clients: count, until_ns: faults_ns }));
        }
        if loses_one {
            groups.iter_mut().for_each(|init| init.voters = node_ids[..2].to_vec());
            let (lost, at, fault) = draw_loss(&mut survival, &node_ids[..2], faults_ns);
            for init in &groups {
                let of = (lost, node_ids[2]);
                changes.extend(draw_survival(&mut survival, init, of, (at, faults_ns)));
            }
            // Sometimes the survivor has lost data too.
            if survival.below(6) == 0 {
                beyond_budget = true;
                let survivor = node_ids[usize::from(lost == node_ids[0])];
                loss.extend(draw_corruption_and_crash(&mut survival, survivor, fault.at));
            }
            loss.push(fault);
        }
        if replaces_one {
            let founders = &node_ids[..nodes as usize];
            let (lost, at, fault) = draw_loss(&mut replacement, founders, faults_ns);
            loss.push(fault);
            for init in groups.iter_mut().filter(|init| init.voters.contains(&lost)) {
                // A group of fewer than three voters would lose its quorum.
                if init.voters.len() < 3 {
                    init.voters = founders.to_vec();
                }
                let of = (lost, node_ids[nodes as usize]);
                changes.extend(draw_replacement(&mut replacement, init, of, (at, faults_ns)));
            }
        }
        changes.order_by_key(|change| change.at);
        for init in &mut groups {
            let about = [ARCHIVE, u64::from(init.group.get())];
            init.archive = draw_archive(&mut randomness.draw(Purpose::Config, 0, &about));
        }
        let mut config = Self {
            seed,
            nodes: node_ids,
            asking: Asks::everything(count, &groups),
            groups,
            engine,
            limits,
            timeouts: Timeouts {
                clock_tolerance: draw_tolerance(&mut randomness.draw(Purpose::Config, 0, &[TOLERANCE])),
                clock_leap: draw_leap(&mut randomness.draw(Purpose::Config, 0, &[LEAP])),
                ..draw_timeouts(&mut draw)
            },
            disk: draw_disk(&mut draw, &mut randomness.draw(Purpose::Config, 0, &[ALLOCATION])),
            net: draw_net(&mut draw),
            sinks: SinkModel {
                refuse_ppm: draw_refusals(&mut randomness.draw(Purpose::Config, 0, &[REFUSALS])),
                ..draw_sinks(&mut randomness.draw(Purpose::Config, 0, &[SINKS]))
            },
            operator: draw_operator(&mut randomness.draw(Purpose::Config, 0, &[OPERATOR])),
            events: draw_events(&mut randomness.draw(Purpose::Config, 0, &[EVENTS])),
            clocks: draw_clocks(&mut draw),
            clients,
            bytes_on_the_wire: draw.coin(),
            faults_ns,
            operations_min: OPERATIONS_MIN,
            changes,
            beyond_budget,
            ..Self::default()
        };
        kinds.iter().for_each(|kind| config.forget_unused(kind));
        config.plan = config.plan_of_branch(0);
        config.plan.extend(loss);
        config.plan.extend(draw_wrong_boot(&mut randomness.draw(Purpose::Config, 0, &[WRONG_BOOT]), &config));
        sort_plan(&mut config.plan);
        config.build = first_build(&config.plan);
        config
    }
}

/// Draws the permanent loss of one node's disk. Returns the node, the time and the fault.
fn draw_loss(draw: &mut Draw, nodes: &[NodeId], faults_ns: u64) -> (NodeId, u64, Fault) {
    let node = *draw.pick(nodes);
    let at = draw.between(5 * SECOND, faults_ns / 2);
    let what = FaultKind::Wipe { node, down_ns: draw.tailed(400 * MILLISECOND) };
    (node, at, Fault { at: WorldTime::from_nanos(at), what })
}

/// Corrupts a recent flush of `node`, and crashes the node so that it loses its copy in memory.
fn draw_corruption_and_crash(draw: &mut Draw, node: NodeId, at: WorldTime) -> [Fault; 2] {
    let rot = FaultKind::Rot { node, how: Damage::Block, nth: draw.between(1, 4) };
    let crash = FaultKind::Crash { node, down_ns: draw.tailed(400 * MILLISECOND) };
    [rot, crash].map(|what| Fault { at, what })
}

/// In some runs, all machines boot with clocks that are far ahead. That looks like a long outage, so the logs follow.
fn draw_wrong_boot(draw: &mut Draw, config: &Setup) -> Vec<Fault> {
    if draw.below(16) > 0 {
        return Vec::new();
    }
    let at = WorldTime::from_nanos(draw.below(config.faults_ns));
    let by_ns = draw.between(60 * SECOND, 900 * SECOND) as i64;
    let faults = |&node: &NodeId| {
        [FaultKind::ClockJump { node, by_ns }, FaultKind::Crash { node, down_ns: 100 * MILLISECOND }]
    };
    config.nodes.iter().flat_map(faults).map(|what| Fault { at, what }).collect()
}

/// Returns the previous build if the plan installs another one.
pub(super) fn first_build(plan: &[Fault]) -> Build {
    let installs = plan.iter().any(|fault| fault.what.installs());
    if installs { Build::Previous } else { Build::Current }
}

fn draw_group(draw: &mut Draw, cluster: ClusterId, group: u32, nodes: u32, kinds: &[&str]) -> GroupInit {
    let mut voters: Vec<NodeId> = (1..=u64::from(nodes)).map(NodeId::new).collect();
    if draw.below(4) == 0 {
        draw.shuffle(&mut voters);
        voters.truncate(draw.between(1, u64::from(nodes)) as usize);
        voters.order();
    }
    // With a limit of six, seven clients evict each other constantly. Fewer clients evict only
    // abandoned sessions.
    let sessions_max = *draw.pick(&[6, 32, 256, 256]);
    GroupInit {
        cluster,
        group: GroupId::new(group),
        kind: (*draw.pick(kinds)).to_owned(),
        voters,
        sessions_max,
        archive: None,
    }
}

/// Two in three groups get an archive, with small chunks and often few retained.
fn draw_archive(draw: &mut Draw) -> Option<Archiving> {
    let chunk_bytes = *draw.pick(&[1 << 10, 4 << 10, 16 << 10, 64 << 10]);
    let chunks_max = *draw.pick(&[2, 8, 1000]);
    (draw.below(3) < 2).then_some(Archiving { chunk_bytes, chunks_max })
}

/// Draws the number of clients and their behaviour.
fn draw_clients(draw: &mut Draw, groups: u32, faults_ns: u64) -> (u32, ClientModel) {
    let count = draw.between(2, 8) as u32;
    let requests = draw.between(500, 1400);
    let model = ClientModel {
        think_ns: faults_ns * u64::from(count) * u64::from(groups) / requests,
        resend_ns: draw.between(100 * MILLISECOND, 800 * MILLISECOND),
        give_up_ns: if draw.coin() { draw.between(3 * SECOND, 20 * SECOND) } else { 60 * SECOND },
        repeat_ppm: if draw.coin() { draw.between(10_000, 200_000) as u32 } else { 0 },
        requests_max: u64::MAX,
    };
    (count, model)
}

fn draw_engine(draw: &mut Draw) -> EngineConfig {
    // Small segments roll over often. Each must fit the largest flush, which may be twice its
    // limit.
    let (segment_bytes, flush_bytes_max) = *draw.pick(&[
        (112 << 10, 32 << 10),
        (160 << 10, 64 << 10),
        (320 << 10, 128 << 10),
        (1 << 20, 64 << 10),
    ]);
    EngineConfig {
        segment_bytes,
        flush_bytes_max,
        flushes_in_flight_max: draw.between(1, 4) as u32,
        sealed_segments_target: draw.between(1, 4) as u32,
        idle_mark_after: Nanos::from_millis(draw.between(1, 40)),
        ..EngineConfig::default()
    }
}

/// In half of the clusters a lagging replica soon needs a snapshot. Chunks are small, because
/// states are.
fn draw_snapshots(engine: &mut EngineConfig, draw: &mut Draw) {
    let spare = if draw.coin() { draw.between(0, 2) } else { draw.between(4, 40) };
    engine.sealed_segments_max = engine.sealed_segments_target + spare as u32;
    engine.snapshot_chunk_bytes = *draw.pick(&[4 << 10, 4 << 10, 8 << 10, 64 << 10]);
}

/// Simulated clients are slow and send short commands, so the thresholds are lowered. A third of
/// the runs can enter large-segment mode, and in a third a few commands count as a long flush.
fn draw_large_segment_mode(engine: &mut EngineConfig, draw: &mut Draw) {
    let within_ms = *draw.pick(&[0, 0, 0, 0, 0, 0, 500, 2_000, 10_000]);
    engine.segment_hurried_within = Nanos::from_millis(within_ms);
    if within_ms > 0 {
        engine.segment_calm_after = Nanos::from_millis(within_ms * draw.between(2, 12));
    }
    if draw.below(3) == 0 {
        engine.long_flush_bytes = *draw.pick(&[1, 64, 256]);
    }
}

fn draw_limits(draw: &mut Draw) -> Limits {
    let side_effects_max = *draw.pick(&[1, 4, 64]);
    Limits {
        pipeline_entries_max: *draw.pick(&[1, 2, 4, 8, 16, 32]),
        batch_commands_max: *draw.pick(&[1, 2, 8, 64, 4096]),
        batch_bytes_max: *draw.pick(&[1200, 2 << 10, 8 << 10, 16 << 10]),
        command_bytes_max: 1 << 10,
        queue_requests_max: *draw.pick(&[1, 4, 64, 1024]),
        repair_entries_max: *draw.pick(&[1, 4, 32, 256]),
        repair_bytes_max: *draw.pick(&[4 << 10, 16 << 10]),
        side_effects_max,
        outbox_bytes_max: *draw.pick(&[64, 4 << 10, 64 << 10]),
        // Small enough for a slow sink to drain the outbox before the final checks.
        outbox_max: side_effects_max * draw.pick(&[2, 16]),
    }
}

fn draw_timeouts(draw: &mut Draw) -> Timeouts {
    // One unit scales all timeouts, so fast and slow clusters keep the same proportions.
    let unit = draw.between(MILLISECOND, 3 * MILLISECOND);
    let span = |draw: &mut Draw, low: u64, high: u64| Nanos::from_nanos(unit * draw.between(low, high));
    Timeouts {
        heartbeat: span(draw, 60, 110),
        primary_silence: span(draw, 350, 700),
        view_change: span(draw, 400, 900),
        resend: span(draw, 80, 200),
        abdicate: span(draw, 1500, 3000),
        attempt: span(draw, 300, 2000),
        disk_patience: span(draw, 1500, 6000),
        ..Timeouts::default()
    }
}

/// Covers drift and an initial offset of half a second. A clock jump may or may not exceed it.
fn draw_tolerance(draw: &mut Draw) -> Nanos {
    Nanos::from_nanos(draw.between(600 * MILLISECOND, 2 * SECOND))
}

/// Half of the clusters follow every clock jump immediately.
fn draw_leap(draw: &mut Draw) -> Nanos {
    Nanos::from_nanos(if draw.coin() { draw.between(SECOND, 8 * SECOND) } else { 0 })
}

fn draw_disk(draw: &mut Draw, allocation: &mut Draw) -> DiskModel {
    let mut model = DiskModel {
        atomic_unit: if draw.coin() { 512 } else { 4096 },
        write_ns: draw.between(20 * MICROSECOND, 400 * MICROSECOND),
        read_ns: draw.between(20 * MICROSECOND, 400 * MICROSECOND),
        barrier_ns: draw.between(50 * MICROSECOND, 3 * MILLISECOND),
        allocate_ns: 0,
    };
    // Some disks preallocate so slowly that a segment fills before the next one is ready.
    let slow = allocation.below(4) == 0;
    model.allocate_ns =
        if slow { allocation.between(20 * MILLISECOND, 200 * MILLISECOND) } else { model.barrier_ns };
    model
}

fn draw_net(draw: &mut Draw) -> NetModel {
    let mut share = |low: u64, high: u64| if draw.coin() { draw.between(low, high) as u32 } else { 0 };
    let loss_ppm = share(1_000, 40_000);
    let duplicate_ppm = share(1_000, 60_000);
    NetModel { delay_ns: draw.between(50 * MICROSECOND, 5 * MILLISECOND), loss_ppm, duplicate_ppm }
}

fn draw_sinks(draw: &mut Draw) -> SinkModel {
    let mut share = |most: u64| if draw.coin() { draw.below(most) as u32 } else { 0 };
    let fail_ppm = share(500_000);
    let silent_ppm = share(300_000);
    let lie_ppm = share(300_000);
    let down_ppm = share(600_000);
    let delay_ns = *draw.pick(&[MILLISECOND, 20 * MILLISECOND, 300 * MILLISECOND]);
    SinkModel { delay_ns, fail_ppm, silent_ppm, lie_ppm, down_ppm, refuse_ppm: 0 }
}

/// In one of three clusters, sinks sometimes refuse a side effect that they would otherwise accept.
fn draw_refusals(draw: &mut Draw) -> u32 {
    if draw.below(3) == 0 { draw.between(50_000, 500_000) as u32 } else { 0 }
}

/// Half of the clusters have an operator who handles dead letters.
fn draw_operator(draw: &mut Draw) -> OperatorModel {
    if draw.coin() {
        return OperatorModel::default();
    }
    OperatorModel {
        every_ns: draw.between(300 * MILLISECOND, 6 * SECOND),
        redrive_ppm: draw.between(50_000, 900_000) as u32,
        discard_ppm: if draw.coin() { draw.between(10_000, 300_000) as u32 } else { 0 },
    }
}

/// Half of the clusters keep most defaults of the event workload.
fn draw_events(draw: &mut Draw) -> EventsModel {
    if draw.coin() {
        let administer_ppm = *draw.pick(&[0, 50_000]);
        let forward_ppm = *draw.pick(&[0, 300_000]);
        return EventsModel { administer_ppm, forward_ppm, ..EventsModel::default() };
    }
    EventsModel {
        publish_ppm: draw.between(150_000, 600_000) as u32,
        batch: draw.between(1, 6) as u32,
        delay_ns: *draw.pick(&[100 * MILLISECOND, SECOND, 20 * SECOND]),
        again_ppm: draw.between(50_000, 500_000) as u32,
        poison_ppm: if draw.coin() { draw.between(20_000, 200_000) as u32 } else { 0 },
        expires_ppm: if draw.coin() { draw.between(20_000, 500_000) as u32 } else { 0 },
        change_ppm: draw.between(20_000, 200_000) as u32,
        past_ppm: draw.between(0, 300_000) as u32,
        leave_ppm: draw.between(0, 60_000) as u32,
        attach_after: if draw.below(4) == 0 { draw.below(60) } else { 0 },
        credits_after: 0,
        together_ns: 0,
        ack_timeout_ns: *draw.pick(&[200 * MILLISECOND, 900 * MILLISECOND, 4 * SECOND]),
        administer_ppm: if draw.coin() { draw.between(20_000, 300_000) as u32 } else { 0 },
        forward_ppm: if draw.coin() { draw.between(100_000, 800_000) as u32 } else { 0 },
    }
}

fn draw_clocks(draw: &mut Draw) -> ClockModel {
    ClockModel {
        drift_ppm: if draw.coin() { draw.between(1, 500) as u32 } else { 0 },
        offset_ns: if draw.coin() { draw.tailed(500 * MILLISECOND) } else { 0 },
    }
}

/// Draw key for the latency of file allocation.
const ALLOCATION: u64 = 1;
/// Draw key for the snapshot settings.
const SNAPSHOTS: u64 = 4;
/// Draw key for the thresholds of large-segment mode.
const LARGE_SEGMENTS: u64 = 17;
/// Draw key for the flush size.
const FLUSH: u64 = 2;
/// Draw key for exceeding the fault budget.
const BUDGET: u64 = 3;
/// Draw key for a group's archive settings.
const ARCHIVE: u64 = 5;
/// Draw key for the behaviour of sinks.
const SINKS: u64 = 6;
/// Draw key for the refusal rate of sinks.
const REFUSALS: u64 = 8;
/// Draw key for the behaviour of the operator.
const OPERATOR: u64 = 9;
/// Draw key for the event workload.
const EVENTS: u64 = 10;
/// Draw key for the clock tolerance.
const TOLERANCE: u64 = 7;
/// Draw key for the time that a clock jump must persist before the cluster follows it.
const LEAP: u64 = 15;
/// Draw key for membership changes and leadership transfers.
const MEMBERS: u64 = 13;
/// Draw key for the loss of one of two nodes.
const SURVIVAL: u64 = 11;
/// Draw key for the permanent loss of a disk and the replacement of its node.
const REPLACEMENT: u64 = 14;
/// Draw key for the interval and rate of scrubbing.
const SCRUB: u64 = 12;
/// Draw key for the maximum command length.
const LENGTH: u64 = 18;
/// Draw key for the group of the rare kind.
const RARE_KIND: u64 = 16;
/// Draw key for a boot of all machines with wrong clocks.
const WRONG_BOOT: u64 = 40;
/// Draw key for the habits. Keys below 100 belong to [`Setup::base_of_seed`].
const HABITS: u64 = 100;
/// Draw key for the configuration of topics.
const TOPICS: u64 = 101;
/// Draw key for the further settings of the event workload.
const FURTHER_EVENTS: u64 = 102;
/// Draw key for the closes and resets of connections.
const CONNECTIONS: u64 = 155;
/// Draw key for the disks' limit on writes and the gap between flushes.
const PACING: u64 = 123;

#[cfg(test)]
mod tests {
    use crate::config::{CLIENTS_MAX, GROUPS_MAX, NODES_MAX, Setup};

    #[test]
    fn seed_configurations_differ_and_stay_within_bounds() {
        let configs: Vec<_> = (0..400).map(|seed| Setup::base_of_seed(seed, &["bank", "register"])).collect();
        for config in &configs {
            assert!((1..=NODES_MAX as usize).contains(&config.nodes.len()));
            assert!((1..=GROUPS_MAX as usize).contains(&config.groups.len()));
            assert!((2..=CLIENTS_MAX as usize).contains(&config.client_ids().len()));
            for group in &config.groups {
                assert_eq!(group.validate(), Ok(()));
            }
            assert_eq!(config.engine.validate(config.groups.len()), Ok(()));
            assert_eq!(config.node(config.nodes[0]).validate(), Ok(()));
        }
        let several = configs.iter().filter(|config| config.groups.len() > 1).count();
        assert!(several >= 200, "{several} of 400 seeds have several groups");
        assert!(
            configs.iter().any(|config| config.nodes.len() == 1)
                && configs.iter().any(|config| config.nodes.len() == 7)
        );
    }

    #[test]
    fn a_seed_draws_the_same_configuration_every_time() {
        let config = || Setup::base_of_seed(42, &["bank", "register"]);
        assert_eq!(config(), config());
    }
}
