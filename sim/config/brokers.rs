//! The description of a run's brokers: their groups, their limits and the users who call them.

use chronon_core::node::flush_bytes_least;
use chronon_core::types::{Archiving, GroupId, GroupInit};

use super::cron::{Cron, SimZone};
use super::features::{Feature, Features};
use super::kafka::KafkaUser;
use super::{CalmTrial, GeneratorSetup, LONG_COMMAND_BYTES, NodeStep, PlacementSetup, Setup};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// The brokers of a run, one on each node, and their users. The default has no users.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct BrokerSetup {
    /// One `catalog` group and at least one `events` group, ascending. No client session uses them.
    pub groups: Vec<GroupId>,
    /// The placement of these groups. Without it, every node holds each of them.
    pub placement: Option<PlacementSetup>,
    /// True to take the nodes on trust, so that only the brokers' oracles run.
    pub has_ideal_log: bool,
    /// The seed of the brokers' limits, buffers and timeouts, and of the options of topics and
    /// consumers. Zero gives the brokers their shipped defaults.
    pub tuning: u32,
    /// True if half of the brokers that restart during the fault phase get limits and page sizes of 1 to 3.
    /// They restart without those when it ends.
    pub tight_limits: bool,
    /// True to give the brokers object storage for settled events. It fails at times during the fault phase.
    pub history: bool,
    /// The most rows in a page of the core's answers to brokers under faults. With zero, its own limits apply.
    pub page_rows: u32,
    /// The partitions of the main topics, which may exceed the `events` groups. With zero, the tuning
    /// gives each topic one partition, or one in each group.
    pub partitions: u32,
    /// The number of calls that split one or two partitions of the main topics during the fault phase.
    pub splits: u32,
    /// The mean time between two random publishes. Zero disables them.
    pub publish_every_ns: u64,
    /// Events that are published at fixed times, ascending.
    pub publishes: Vec<TimedPublish>,
    /// Recurring schedules, whose topic has one subscriber.
    pub schedules: Vec<Cron>,
    /// Subscribers that acknowledge at once.
    pub fast: u32,
    /// Subscribers that need time for each event. They have a consumer group of their own.
    pub slow: u32,
    /// Subscribers that never read their stream. They share the group of the fast ones.
    pub stuck: u32,
    /// Subscribers that disconnect with open deliveries. They share the group of the fast ones.
    pub vanishing: u32,
    /// Workers that claim events, and dead-letter some.
    pub workers: u32,
    /// True to add a subscriber whose consumer group has a filter.
    pub filter: bool,
    /// True to forward all events to a second topic, which has one subscriber.
    pub forward: bool,
    /// True to post all events to a webhook.
    pub webhook: bool,
    /// The share of posts that fail during the fault phase, in parts per million.
    pub webhook_fail_ppm: u32,
    /// The mean time between two random actions of the operator. Zero disables them.
    pub operator_every_ns: u64,
    /// True to write, read and back up a further topic, and to restore it after the fault phase.
    pub restore: bool,
    /// True to cancel, reschedule, replace and describe events, and to pause and backfill schedules.
    pub edits: bool,
    /// The mean time between two graceful restarts of a broker. Zero disables them.
    pub drain_every_ns: u64,
    /// The mean time between two periods in which the brokers' commands to one group, or the replies to
    /// them, are lost. Zero disables them.
    pub outage_every_ns: u64,
    /// The mean time between two deaths of a broker amid the steps of a call. Zero disables them.
    pub interrupt_every_ns: u64,
    /// The share of the nodes' replies to brokers that are held back under faults, in parts per million.
    pub slow_replies_ppm: u32,
    /// True to remove a node from the brokers' groups after the fault phase, if there are three.
    pub remove_node: bool,
    /// The changes of nodes that an operator asks the brokers for, ordered by time. With any, a node that
    /// is not a voter of the brokers' groups starts outside the cluster.
    pub node_changes: Vec<(WorldTime, NodeStep)>,
    /// The number of events that are at a limit of the validation, or one byte beyond it.
    pub edge_events: u32,
    /// True to enable access control, and to add tenants whose tokens come and go.
    pub access: bool,
    /// True to add a user of scheduled webhooks, schedule options and a pattern.
    pub customer: bool,
    /// The users of logs, Kafka groups and transactions.
    pub kafka: Vec<KafkaUser>,
    /// The share of their requests that they repeat while the first attempt is on its way, in parts per
    /// million.
    pub kafka_late_ppm: u32,
    /// The user who draws every call of the API at random.
    pub generator: Option<GeneratorSetup>,
    /// The trials that follow, in this order, once the brokers owe the other users nothing.
    pub calm: Vec<CalmTrial>,
}

/// An event that is published at a fixed time, or as soon as its topic exists.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct TimedPublish {
    /// The time of the first attempt.
    pub at: WorldTime,
    /// The time from `at` until the event is due.
    pub delay_ns: u64,
}

impl BrokerSetup {
    /// Draws the brokers and the users of `features`, and adds their groups to `world`.
    pub(super) fn draw(world: &mut Setup, features: &Features) -> Self {
        let mut draw = Randomness::new(world.seed, 0).draw(Purpose::Config, 0, &[BROKERS]);
        make_room(world);
        let groups = add_groups(world, &mut draw);
        let rivals = [Feature::Placement, Feature::NodeChanges, Feature::Wipes, Feature::Corruption];
        let may_remove = world.nodes.len() >= 3 && !rivals.iter().any(|feature| features.has(*feature));
        let remove_node = draw.below(3) == 0 && may_remove;
        if remove_node {
            // The fault budget could leave the only intact copy of an entry on that node.
            world.plan.retain(|fault| fault.what.keeps_data());
        }
        let schedule_count = if features.has(Feature::Cron) { draw.between(1, 2) } else { 0 };
        let schedules = (0..schedule_count).map(|_| draw_cron(&mut draw)).collect();
        let kafka =
            KafkaUser::draw(&mut draw, features.has(Feature::Kafka), features.has(Feature::Transactions));
        let mut setup = Self {
            placement: None,
            groups,
            has_ideal_log: false,
            partitions: 0,
            splits: 0,
            tuning: if draw.below(5) == 0 { 0 } else { draw.between(1, 999_999) as u32 },
            tight_limits: draw.below(4) == 0,
            publish_every_ns: draw.between(400, 2000) * MILLISECOND,
            publishes: Vec::new(),
            schedules,
            fast: draw.between(1, 2) as u32,
            slow: draw.below(2) as u32,
            stuck: *draw.pick(&[0, 0, 1, 3]),
            vanishing: draw.below(2) as u32,
            workers: draw.below(3) as u32,
            filter: draw.coin(),
            forward: draw.coin(),
            webhook: features.has(Feature::Webhooks),
            webhook_fail_ppm: *draw.pick(&[0, 100_000, 500_000]),
            operator_every_ns: *draw.pick(&[0, SECOND, 4 * SECOND]),
            restore: features.has(Feature::Backup) || features.has(Feature::Restore),
            edits: draw.below(4) > 0,
            drain_every_ns: *draw.pick(&[0, 0, 10 * SECOND]),
            outage_every_ns: *draw.pick(&[0, 0, 5 * SECOND, 20 * SECOND]),
            remove_node,
            node_changes: Vec::new(),
            edge_events: 0,
            access: features.has(Feature::Access),
            customer: draw.below(4) == 0,
            kafka_late_ppm: if kafka.is_empty() { 0 } else { *draw.pick(&[20_000, 100_000, 250_000]) },
            kafka,
            generator: None,
            calm: Vec::new(),
            page_rows: 0,
            history: features.has(Feature::History),
            interrupt_every_ns: 0,
            slow_replies_ppm: 0,
        };
        if draw.below(3) == 0 {
            setup.partitions = setup.groups.len() as u32 + draw.below(4) as u32;
        }
        if features.has(Feature::Splits) {
            setup.splits = draw.between(2, 4) as u32;
        }
        if setup.partitions > 0 || setup.splits > 0 {
            world.limits.queue_requests_max =
                world.limits.queue_requests_max.max(64 * setup.partitions_max());
        }
        if draw.below(5) == 0 {
            setup.page_rows = draw.between(1, 3) as u32;
        }
        setup.interrupt_every_ns = *draw.pick(&[0, 0, 2 * SECOND]);
        setup.slow_replies_ppm = *draw.pick(&[0, 0, 50_000, 200_000]);
        setup
    }

    /// Returns true if the generator has taken the place of the users of the main topics, and of those topics.
    pub(crate) fn is_left_to_generator(&self) -> bool {
        self.generator.as_ref().is_some_and(|generator| generator.habits) && !self.has_scripted_users()
    }

    pub(crate) fn has_scripted_users(&self) -> bool {
        *self != self.without_scripted_users()
    }

    pub(super) fn without_scripted_users(&self) -> Self {
        Self {
            partitions: 0,
            splits: 0,
            publish_every_ns: 0,
            publishes: Vec::new(),
            schedules: Vec::new(),
            fast: 0,
            slow: 0,
            stuck: 0,
            vanishing: 0,
            workers: 0,
            filter: false,
            forward: false,
            webhook: false,
            operator_every_ns: 0,
            restore: false,
            edits: false,
            access: false,
            customer: false,
            ..self.clone()
        }
    }

    /// Returns the partitions of a main topic that spreads over the `events` groups.
    pub(crate) fn spread_partitions(&self) -> u32 {
        // One of the groups is the catalog.
        if self.partitions == 0 { self.groups.len() as u32 - 1 } else { self.partitions }
    }

    /// Returns an upper bound on the partitions of a main topic in up to three `events` groups.
    pub(crate) fn partitions_max(&self) -> u32 {
        self.partitions.max(3) + 2 * self.splits
    }

    /// Returns true if the operator removes a node from a cluster of this size.
    pub(crate) fn removes_one_of(&self, nodes: usize) -> bool {
        self.remove_node && nodes >= 3
    }

    /// Returns the brokers that remain in a `world` with fewer groups, if they have the groups that
    /// they need.
    pub(crate) fn within(&self, world: &Setup) -> Option<Self> {
        let own = || world.groups.iter().filter(|init| self.groups.contains(&init.group));
        let is_whole = ["catalog", "events"].iter().all(|kind| own().any(|init| init.kind == *kind));
        let groups = own().map(|init| init.group).collect();
        let remove_node = self.removes_one_of(world.nodes.len());
        let placement = self.placement.as_ref().map(|placement| placement.within(world));
        let mut node_changes = self.node_changes.clone();
        node_changes.retain(|(_, step)| step.joining().is_none_or(|node| world.nodes.contains(&node)));
        // Only placement and node changes give a node that does not vote the brokers' groups.
        let has_replicas =
            placement.is_some() || !node_changes.is_empty() || own().all(|init| init.voters == world.nodes);
        (is_whole && has_replicas).then(|| Self {
            groups,
            placement,
            remove_node,
            node_changes,
            ..self.clone()
        })
    }
}

impl Setup {
    /// Gives a quarter of the seeds with brokers an event on each side of every limit.
    pub(super) fn draw_edge_events(&mut self) {
        let mut draw = Randomness::new(self.seed, 0).draw(Purpose::Config, 0, &[EDGE_EVENTS]);
        if let Some(broker) = &mut self.broker
            && draw.below(4) == 0
        {
            broker.edge_events = 14;
        }
    }
}

/// Drops groups beyond the first few, and raises the limits that a broker's commands would exceed.
fn make_room(world: &mut Setup) {
    let before = world.groups.len() as u64;
    let dropped = world.groups.split_off(world.groups.len().min(CLIENT_GROUPS_MAX));
    dropped.iter().for_each(|init| world.forget_unused(&init.kind));
    let is_kept = |group: GroupId| dropped.iter().all(|init| init.group != group);
    world.asking.retain(|asks| is_kept(asks.group));
    world.changes.retain(|change| is_kept(change.group));
    world.clients.think_ns = world.clients.think_ns * world.groups.len() as u64 / before;
    world.limits.command_bytes_max = LONG_COMMAND_BYTES;
    world.limits.batch_bytes_max = 16 << 10;
    // The long polls of consumers wait in this queue, and must leave room for other queries.
    world.limits.queue_requests_max = world.limits.queue_requests_max.max(64);
    let least = flush_bytes_least(&world.limits) as u32;
    world.engine.flush_bytes_max = world.engine.flush_bytes_max.max(least);
    world.heal_ns = HEAL_NS;
}

fn add_groups(world: &mut Setup, draw: &mut Draw) -> Vec<GroupId> {
    let first = world.groups.len() as u32 + 1;
    let cluster = world.groups[0].cluster;
    let groups: Vec<GroupId> = (first..=first + draw.between(1, 3) as u32).map(GroupId::new).collect();
    for group in &groups {
        let is_catalog = group.get() == first;
        // Each chunk costs an allocation. Small chunks on a slow disk cannot even carry the consumers' renewals.
        let least_bytes = if world.disk.allocate_ns > SLOW_ALLOCATION_NS { 16 << 10 } else { 0 };
        let chunk_bytes = u32::max(*draw.pick(&[4 << 10, 16 << 10]), least_bytes);
        let archive = Archiving { chunk_bytes, chunks_max: *draw.pick(&[8, 1000]) };
        world.groups.push(GroupInit {
            cluster,
            group: *group,
            kind: if is_catalog { "catalog" } else { "events" }.to_owned(),
            voters: world.nodes.clone(),
            sessions_max: *draw.pick(&[16, 256]),
            archive: (!is_catalog).then_some(archive),
        });
    }
    groups
}

fn draw_cron(draw: &mut Draw) -> Cron {
    let rules = [
        "* * * * * *",
        "*/5 * * * * *",
        "*/2 0 12,13 * * *",
        "10,30,40 0 11,12,13 * * *",
        "15,45 * 11,13 * * *",
    ];
    let zone = *draw.pick(&[SimZone::Forward, SimZone::Back]);
    let rule = *draw.pick(&rules);
    Cron::parse(rule, zone).expect("the rules above are valid")
}

/// Draw key for the brokers.
const BROKERS: u64 = 0xb0;
/// Draw key for the events at the limits.
const EDGE_EVENTS: u64 = 0xb3;
/// The most groups with client sessions in a seed that has brokers.
const CLIENT_GROUPS_MAX: usize = 3;
/// Leaves consumers the time to work off the events of the whole fault phase.
const HEAL_NS: u64 = 150 * SECOND;
/// The time of an allocation beyond which the brokers' groups get large chunks.
const SLOW_ALLOCATION_NS: u64 = 50 * MILLISECOND;
